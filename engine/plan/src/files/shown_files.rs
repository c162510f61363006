//! What a plan shows of the files on hosts.
//!
//! Neither a file's mode nor its writer shows that it has no password. So a plan only stores the
//! runbook's own text, the names of a service's settings, and the values of etcd's known settings.
//! Other text is only in the diff that `--diff` shows.

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::Settings;
use runbook_etcd::environment_file::variables;
use runbook_etcd::redaction::{MASK, configures_service, redact_file};
use runbook_model::facts::{FileFacts, FileKind};
use runbook_model::plan::Change;
use runbook_model::secret::SecretText;
use runbook_text::diff::{self, LineDiff};

use crate::excerpts::Excerpt;

#[derive(Default)]
pub(crate) struct FileDiff {
    pub stored: Option<String>,
    pub unstored: Option<SecretText>,
}

/// The real texts, and how many lines the file has above them.
#[derive(Clone, Copy)]
struct Compared<'a> {
    old: &'a str,
    new: &'a str,
    skipped: usize,
}

impl FileDiff {
    /// `old` is the file's text as it may be stored and as `--diff` shows it. `new` is its new text as
    /// it may be stored.
    fn new(path: &str, texts: Compared<'_>, old: (&str, &str), new: &str) -> Self {
        let diff = LineDiff::new(texts.old, texts.new);
        let stored = show(path, &diff, texts.skipped, old.0, new);
        let requested = show(path, &diff, texts.skipped, old.1, new);
        Self {
            unstored: (requested != stored).then(|| SecretText::new(requested)),
            stored: Some(stored),
        }
    }

    fn of_whole_file(path: &str, found: &FileFacts, new: &str, new_shown: &str) -> Self {
        let old = text(found);
        let texts = Compared { old, new, skipped: 0 };
        Self::new(path, texts, (&stored_text(old), &requested_text(found)), new_shown)
    }

    pub fn into_change(self, summary: String) -> Change {
        Change::Changes { summary, diff: self.stored, unstored_diff: self.unstored }
    }
}

/// The diff of a file that is replaced by a text from the runbook.
pub(crate) fn replacement_diff(path: &str, found: &FileFacts, new: &str) -> FileDiff {
    FileDiff::of_whole_file(path, found, new, new)
}

/// Whether a file is text without a key.
pub(crate) fn is_plain_text(text: &str) -> bool {
    !text.contains('\0') && !has_private_key(text)
}

pub(crate) fn has_private_key(text: &str) -> bool {
    let marks = ["PRIVATE KEY", "SECRET-KEY", "client-key-data"];
    marks.iter().any(|mark| text.contains(mark))
}

/// The diff that `--diff` shows of an upload. The values of variables are masked even there.
pub(crate) fn upload_diff(path: &str, found: &FileFacts, new: String) -> Option<SecretText> {
    let is_shown = found.kind == FileKind::Absent
        || is_world_readable(found) && found.content.as_deref().is_some_and(is_plain_text);
    let [old, new] = [text(found).to_owned(), new].map(|text| FileFacts {
        mode: 0o644,
        content: Some(text),
        ..FileFacts::default()
    });
    let diff =
        masked_diff(path, (text(&old), &requested_text(&old)), (text(&new), &uploaded_text(&new)));
    (is_shown && !diff.is_empty()).then(|| SecretText::new(diff))
}

/// A unit's other directives are what its reviewer has to see.
fn uploaded_text(file: &FileFacts) -> String {
    let is_directive = |line: &str| {
        let name = line.split_once('=').map_or("", |(name, _)| name);
        name.starts_with(|c: char| c.is_ascii_uppercase())
            && name.ends_with(|c: char| c.is_ascii_alphabetic())
            && name.contains(|c: char| c.is_ascii_lowercase())
            && !["Environment", "SetCredential"].contains(&name)
    };
    let is_unit = text(file).contains("[Service]");
    let masked = requested_text(file);
    let lines = text(file).split_inclusive('\n').zip(masked.split_inclusive('\n'));
    lines.map(|(real, masked)| if is_unit && is_directive(real) { real } else { masked }).collect()
}

/// The diff of an edit, whose result has the file's secrets, too. `flag` is a flag of the API server
/// to which the runbook gives a value.
pub(crate) fn patch_diff(path: &str, old: &str, new: &str, flag: Option<&str>) -> String {
    let old_flag = flag.filter(|flag| flag.starts_with("etcd-"));
    masked_diff(path, (old, &redact_file(old, old_flag)), (new, &redact_file(new, flag)))
}

/// The diff of a file that loses lines, or gains the runbook's `line`. Empty unless all users of
/// the host can read the file. With an `excerpt` of the change, the rest of the file isn't read.
pub(crate) fn line_diff(
    path: &str,
    found: &FileFacts,
    new: &str,
    line: Option<&str>,
    excerpt: Option<Excerpt<'_>>,
) -> FileDiff {
    if found.kind != FileKind::Absent && (found.content.is_none() || !is_world_readable(found)) {
        return FileDiff::default();
    }
    let Some(excerpt) = excerpt.filter(|_| !is_as_written(found)) else {
        let shown = reveal(line, new, &stored_text(new));
        return FileDiff::of_whole_file(path, found, new, &shown);
    };

    let Excerpt { old, new, skipped, .. } = excerpt;
    let stored = masked(old, excerpt.old_configures_service);
    let requested = if excerpt.old_configures_service { &stored } else { old };
    let shown = reveal(line, new, &masked(new, excerpt.new_configures_service));
    FileDiff::new(path, Compared { old, new, skipped }, (&stored, requested), &shown)
}

/// The masked text, with the runbook's own `line` in the clear.
fn reveal(line: Option<&str>, real: &str, masked: &str) -> String {
    let lines = real.split_inclusive('\n').zip(masked.split_inclusive('\n'));
    lines.map(|(real, masked)| if real.lines().next() == line { real } else { masked }).collect()
}

/// The lines of a file that `new` lacks. A variable that keeps its value isn't lost, however the
/// two files quote it.
pub(crate) fn lost_lines(found: &FileFacts, new: &str) -> Vec<String> {
    let old = text(found);
    let new_lines: BTreeSet<_> = new.lines().map(str::trim_end).collect();
    let new_values: BTreeMap<_, _> = variables(new).map(|set| (set.name, set.value)).collect();
    let unchanged: BTreeSet<_> = variables(old)
        .filter(|set| new_values.get(set.name) == Some(&set.value))
        .map(|set| set.line)
        .collect();

    let shown = stored_text(old);
    let mut lost = Vec::new();
    for (number, (line, shown)) in (1..).zip(old.lines().zip(shown.lines())) {
        let line = line.trim_end();
        if !line.is_empty() && !new_lines.contains(line) && !unchanged.contains(&number) {
            lost.push(shown.to_owned());
        }
    }
    lost
}

fn text(found: &FileFacts) -> &str {
    found.content.as_deref().unwrap_or_default()
}

/// Whether runbook has written the whole file, and nothing has changed it since.
const fn is_as_written(found: &FileFacts) -> bool {
    found.ours && !found.edited
}

const fn is_world_readable(found: &FileFacts) -> bool {
    found.mode & 0o004 != 0
}

/// A file's lines as a plan stores them. In a list of tokens, even what looks like a name is a secret.
fn stored_text(text: &str) -> String {
    masked(text, configures_service(text))
}

fn masked(text: &str, is_of_service: bool) -> String {
    if is_of_service {
        return redact_file(text, None);
    }
    let mask = |line: &str| match line.trim() {
        "" => line.to_owned(),
        content => line.replacen(content, MASK, 1),
    };
    text.split_inclusive(['\n', '\r']).map(mask).collect()
}

/// A file's lines as `--diff` shows them.
fn requested_text(found: &FileFacts) -> String {
    let text = text(found);
    // Of runbook's own files, a member's settings and its manifest take over what hosts had.
    let is_from_runbook = is_as_written(found)
        && Settings::from_environment_file(text, "").is_empty()
        && !text.contains("containers");
    if is_from_runbook || is_world_readable(found) && !configures_service(text) {
        text.to_owned()
    } else {
        redact_file(text, None)
    }
}

/// Each side is a real text, which is compared, and a text with as many lines, which is shown.
fn masked_diff(
    path: &str,
    (old, old_shown): (&str, &str),
    (new, new_shown): (&str, &str),
) -> String {
    show(path, &LineDiff::new(old, new), 0, old_shown, new_shown)
}

fn show(path: &str, diff: &LineDiff<'_>, skipped: usize, old: &str, new: &str) -> String {
    let old_lines = diff::lines(old);
    let new_lines = diff::lines(new);
    let hunks = diff.hunks_with(skipped, |line| {
        let shown = line.new.and_then(|at| new_lines.get(at));
        let shown = shown.or_else(|| old_lines.get(line.old?));
        shown.copied().unwrap_or("\n")
    });
    if hunks.is_empty() {
        return hunks;
    }
    format!("--- {path} (now)\n+++ {path} (then)\n{hunks}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str, mode: u32) -> FileFacts {
        FileFacts {
            kind: FileKind::File,
            mode,
            content: Some(text.to_owned()),
            ..FileFacts::default()
        }
    }

    #[test]
    fn a_setting_that_keeps_its_value_is_not_lost() {
        let old = "ETCD_NAME=\"a\"\nETCD_DATA_DIR = '/d'\nETCD_METRICS=\"basic\"\n";
        let new = "ETCD_NAME=a\nETCD_DATA_DIR=/d\nETCD_METRICS=extensive\n";
        let lost = lost_lines(&file(old, 0o644), new);
        assert_eq!(lost, ["ETCD_METRICS=\"basic\""]);
    }

    #[test]
    fn stores_only_known_settings_whatever_the_mode_is() {
        for (text, mode, stored, requested) in [
            ("10.0.0.1 db", 0o644, "********", "10.0.0.1 db"),
            ("10.0.0.1 db", 0o640, "********", "********"),
            ("tiger: admin", 0o644, "********", "tiger: admin"),
            ("dGlnZXI=,admin", 0o644, "********", "dGlnZXI=,admin"),
            ("ORUWOZI=,admin", 0o644, "********", "********"),
            ("ORUWO=== # key", 0o644, "********", "********"),
            ("COLOR=tiger", 0o644, "COLOR=********", "COLOR=********"),
            ("ETCD_NAME=a", 0o600, "ETCD_NAME=a", "ETCD_NAME=a"),
        ] {
            assert_eq!(lost_lines(&file(text, mode), ""), [stored]);
            let diff = replacement_diff("/f", &file(text, mode), "");
            let in_plan = diff.stored.unwrap();
            let shown = diff.unstored.as_ref().map_or(&*in_plan, SecretText::expose);
            assert!(in_plan.contains(&format!("\n-{stored}\n")), "{in_plan}");
            assert!(shown.contains(&format!("\n-{requested}\n")), "{shown}");
        }
    }

    #[test]
    fn hides_the_values_around_a_line() {
        let found = file("a: tiger\nb: 1\n", 0o644);
        let diff = line_diff("/f", &found, "a: tiger\nb: 2\n", Some("b: 2"), None);
        let diff = diff.unstored.as_ref().unwrap().expose();
        assert!(diff.ends_with("@@\n ********\n-b: 1\n+b: 2\n"), "{diff}");
    }

    #[test]
    fn an_excerpt_gives_the_same_diff_as_the_whole_file() {
        let lines = [
            "",
            "# it's a name",
            "10.0.0.1 db",
            "[Journal]",
            "a: tiger",
            "KEY=\"tiger\"",
            "Size=1G",
            "KEY=\"one",
            "ti=ger\"",
            "ETCD_NAME=a",
            "name: a",
            "[Service]",
            "B=\\",
            "é\r",
            "x --name=a",
        ];
        let mut excerpts = 0;
        let known = crate::excerpts::EditedFiles::default();
        for (top, bottom, line) in (0..lines.len().pow(2)).map(|n| (n % 15, n / 15, n * 7 % 13)) {
            let filler: String = (0..20).flat_map(|n| ["k".repeat(n), "=v\n".into()]).collect();
            let mut old = format!("{}\n{filler}{}", lines[top], lines[bottom]);
            let line = Some(lines[line]);
            for (line, pattern) in
                [(line, None), (None, Some("^k{9}=")), (line, Some("^k{3}=|KEY"))]
            {
                let new = runbook_model::line::with_line(&old, line, pattern);
                let excerpt =
                    known.excerpt(&runbook_model::host::HostName::new("a"), "/f", &old, &new);
                excerpts += usize::from(excerpt.is_some());
                let [short, whole] = [excerpt, None].map(|excerpt| {
                    let diff = line_diff("/f", &file(&old, 0o644), &new, line, excerpt);
                    (diff.stored, diff.unstored.map(|text| text.expose().to_owned()))
                });
                assert_eq!(short, whole, "{old:?} to {new:?}");
                old = new;
            }
        }
        assert!(excerpts > 100, "{excerpts}");
    }
}
