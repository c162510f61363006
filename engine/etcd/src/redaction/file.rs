//! Hides everything in a file but its names and etcd's public settings. Comments are hidden, too.

use std::ops::Range;

use super::{MASK, assignments, first_word, has_login, is_name_char, is_public, is_variable};
use crate::{Format, SettingsFile, StaticPod, environment_file, flags};

const FORMATS: [Format; 4] =
    [Format::Environment, Format::Unit, Format::ConfigFile, Format::Manifest];

/// Whether a text is an environment file, a unit, a manifest or etcd's configuration file. Such
/// files often have secrets even if every user of the host can read them.
pub fn configures_service(text: &str) -> bool {
    assignments(text).any(|(name, _)| is_variable(name))
        || ["[Service]", "containers:"].iter().any(|mark| text.contains(mark))
        || !public_values(text).is_empty()
}

/// Whether a line has no public value in any file, and can't change how other lines are read. A file
/// of such lines configures a service if one of them does, and its lines can be redacted one by one.
/// When in doubt, this is false.
pub fn is_self_contained(line: &str) -> bool {
    const MARKS: [&str; 5] =
        ["ETCD_", "[Service]", "containers", "-transport-security", "socket-options"];
    if line.contains(['\r', '\\']) || MARKS.iter().any(|mark| line.contains(mark)) {
        return false;
    }
    let is_comment = line.trim_start_matches(' ').starts_with("# ");
    let mut words = line.split(|c| !is_name_char(c));
    let has_key = !is_comment && words.any(flags::is_known);
    let with_break = format!("{line}\n");
    let mut variables = environment_file::variables(&with_break);
    !has_key && variables.all(|variable| variable.value_at.end <= line.len())
}

/// The text with a mask in place of each of its [`hidden_ranges`]. It has the same lines.
pub fn redact_file(text: &str, shown_flag: Option<&str>) -> String {
    let mut redacted = String::new();
    let mut at = 0;
    for range in hidden_ranges(text, shown_flag) {
        redacted.extend([&text[at..range.start], MASK]);
        at = range.end;
    }
    redacted + &text[at..]
}

/// The bytes that must stay on the host, in order. No range has a line break. `shown_flag` is a flag
/// of another program whose value is no secret.
pub fn hidden_ranges(text: &str, shown_flag: Option<&str>) -> Vec<Range<usize>> {
    let mut shown = public_values(text);
    shown.extend(names(text));
    shown.extend(shown_flag.iter().flat_map(|flag| values_of(text, flag)));
    shown.extend(text.match_indices(['\n', '\r']).map(|(at, _)| at..at + 1));
    shown.push(text.len()..text.len());
    shown.sort_by_key(|range| range.start);
    let mut hidden = Vec::new();
    let mut at = 0;
    for range in shown {
        let gap = text.get(at..range.start).unwrap_or_default();
        let gap = gap.trim_start();
        let gap = gap.strip_prefix("# ").unwrap_or(gap).trim_start();
        if !gap.chars().all(is_syntax) {
            let start = range.start - gap.len();
            hidden.push(start..start + gap.trim_end().len());
        }
        at = at.max(range.end);
    }
    hidden
}

fn is_syntax(c: char) -> bool {
    c.is_whitespace() || "-\\\"',:=[]{}".contains(c)
}

/// Where etcd's public settings and its image are written. A runbook can name any file, so each
/// format is tried.
fn public_values(text: &str) -> Vec<Range<usize>> {
    let mut all = Vec::new();
    for format in FORMATS {
        let file = SettingsFile::new("", format, text);
        // In an environment file, a comment or a missing quote makes what follows part of the value.
        let is_alone = |range: &Range<usize>| {
            let written = &text[range.clone()];
            let has_more_words = format == Format::Environment
                && written.contains([' ', '\t'])
                && !(written.starts_with(['"', '\'']) && written.ends_with(['"', '\'']));
            !written.contains(['\n', '#']) && !has_more_words
        };
        all.extend(file.value_ranges(is_public).into_iter().filter(is_alone));
    }
    if let Ok(pod) = StaticPod::read(&SettingsFile::new("", Format::Manifest, text)) {
        let places = text.match_indices(&pod.image);
        let places =
            places.filter(|(at, _)| text[..*at].trim_end_matches(is_syntax).ends_with("image"));
        all.extend(places.map(|(at, image)| at..at + image.len()));
    }
    all
}

fn values_of(text: &str, flag: &str) -> Vec<Range<usize>> {
    let mut all = Vec::new();
    for (at, line) in code_lines(text) {
        let own = assignments(line).filter(|(name, _)| name.strip_prefix("--") == Some(flag));
        for (name, start) in own {
            let value = first_word(&line[start..]);
            if !has_login(value) {
                all.push(at + start - name.len() - 1..at + start + value.len());
            }
        }
    }
    all
}

/// The name that starts each line, and the names of etcd's settings anywhere.
fn names(text: &str) -> Vec<Range<usize>> {
    let values = environment_file::variables(text).map(|variable| variable.value_at);
    let quoted: Vec<_> = values.filter(|at| text[at.start..].starts_with(['"', '\''])).collect();
    let mut all = Vec::new();
    for (mut at, line) in code_lines(text) {
        let next = quoted.get(quoted.partition_point(|value| value.end <= at));
        if !next.is_some_and(|value| value.contains(&at)) {
            all.extend(leading_name(line).map(|end| at..at + end));
        }
        for part in line.split_inclusive(|c| !is_name_char(c)) {
            let word = part.trim_end_matches(|c| !is_name_char(c));
            let flag = crate::flag_of(word);
            if word.strip_prefix("--").or(flag.as_deref()).is_some_and(flags::is_known) {
                all.push(at..at + word.len() + usize::from(part.ends_with('=')));
            }
            at += part.len();
        }
    }
    all
}

/// The lines that aren't comments, with their offsets.
fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.split_inclusive('\n').scan(0, |at, line| {
        *at += line.len();
        Some((*at - line.len(), line.trim_end()))
    });
    lines.filter(|(_, line)| !line.trim_start().starts_with(['#', ';']))
}

/// The end of `NAME=`, `- --name=`, `name:` or a unit's section at the start of a line.
fn leading_name(line: &str) -> Option<usize> {
    if ["[Unit]", "[Service]", "[Install]"].contains(&line) {
        return Some(line.len());
    }
    let name = line.trim_start_matches([' ', '\t', '-', '"']);
    let name = name.strip_prefix("export ").unwrap_or(name);
    let rest = name.trim_start_matches(|c| is_name_char(c) || c == '.');
    let rest = rest.trim_start_matches(['"', ' ']);
    // Base64 may end in `=`, also in a CSV file, and `user:password` has no space.
    let value = match rest.split_at_checked(1)? {
        ("=", value) if !value.chars().all(is_syntax) && !value.starts_with(['=', ',']) => value,
        (":", value) if value.is_empty() || value.starts_with(' ') => value,
        _ => return None,
    };
    Some(line.len() - value.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What must be hidden is between `<` and `>`.
    const FILES: [&str; 6] = [
        "# <root's is tiger>\nETCD_NAME=a\nETCD_SITE=<tiger>\nexport COLOR=<'ti ger'>\r\nETCD_DISCOVERY_TOKEN=<tiger>\n",
        "ETCD_NAME=<a # tiger>\nETCD_CORS=<http://u:tiger@h>\nKEY=<\"one>\n<ti=ger>\n<two\">\n<dGlnZXI=>\n<root:tiger>",
        "ETCD_DATA_DIR=\"/a b\"\nETCD_NAME=<\"a>\n<COLOR=tiger>\n",
        "[Service]\nEnvironment=<A=tiger> ETCD_NAME=a <B=tigér>\nExecStartPre=</bin/login> --name <tiger>\nExecStart=</bin/etcd> --max-wals 5 \\\n  --discovery-password <tiger> --data-dir=/d\n",
        "name: a # <tiger>\nsite: <|>\n  <tiger>\npeer-transport-security:\n  cert-file: /c\n",
        "spec:\n  containers:\n  - command:\n    <- etcd>\n    - --name=a\n    env:\n    - name: <COLOR>\n      value: <tiger>\n    - name: ETCD_MAX_WALS\n      value: '5'\n    image: etcd:3.5.1\n",
    ];

    #[test]
    fn shows_only_names_and_public_settings() {
        for marked in FILES {
            let text = marked.replace(['<', '>'], "");
            let shown: Vec<_> = marked.split(['<', '>']).step_by(2).collect();
            assert_eq!(redact_file(&text, None), shown.join(MASK));
            assert!(configures_service(&text), "{text}");
        }
        assert!(!configures_service("10.0.0.1 etcd1\nvm.swappiness = 1\n"));
    }

    #[test]
    fn a_line_is_self_contained_unless_it_may_have_a_setting_or_continue() {
        for line in ["", "# it's a name", "10.0.0.1 db", "KEY=\"a b\"", "[Journal]", "a: b"] {
            assert!(is_self_contained(line), "{line}");
        }
        for line in ["ETCD_NAME=a", "name: a", "[Service]", "KEY=\"a", "KEY=a\\", "a\rb"] {
            assert!(!is_self_contained(line), "{line}");
        }
    }

    #[test]
    fn shows_one_flag_of_another_program() {
        assert_eq!(
            redact_file("ExecStart=/bin/api --site=tiger --v=2 --w=3", Some("v")),
            "ExecStart=******** --v=2 ********"
        );
    }
}
