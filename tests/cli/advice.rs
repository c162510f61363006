//! Every command, option, parameter and runbook that a message, help text or document mentions
//! exists.
//!
//! Messages are read from the source code: all string literals, and the doc comments that clap
//! shows as help. So new ones are checked too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use runbook_text::command::Subcommand;

use crate::documents::{COMMANDS, help, options};
use crate::support::Sandbox;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Options of other programs that texts mention.
const FOREIGN_OPTIONS: [&str; 52] = [
    "--encryption-provider-config",
    "--etcd-servers-overrides",
    "--kubernetes-version",
    "--apiserver-advertise-address",
    "--apiserver-cert-extra-sans",
    "--ignore-not-found",
    "--purge",
    "--decrypt",
    "--cascade",
    "--abort-on-container-exit",
    "--exit-code-from",
    "--restart",
    "--backup",
    "--config",
    "--peer-urls",
    "--pid",
    "--all-namespaces",
    "--for",
    "--patch-file",
    "--patches",
    "--subresource",
    "--type",
    "--consistency",
    "--cluster-reset",
    "--cluster-reset-restore-path",
    "--config-file",
    "--control-plane",
    "--data-dir",
    "--endpoints",
    "--etcd-cafile",
    "--etcd-certfile",
    "--etcd-keyfile",
    "--etcd-s3",
    "--etcd-servers",
    "--graph",
    "--initial-advertise-peer-urls",
    "--initial-cluster",
    "--inodes",
    "--learner",
    "--list",
    "--norc",
    "--rm",
    "--secure-port",
    "--server",
    "--cacert",
    "--expiry",
    "--no-block",
    "--now",
    "--peer-address",
    "--role",
    "--skip-hash-check",
    "--token-file",
];

/// A text that users may read, and its file.
struct Text {
    file: String,
    text: String,
}

#[runbook_test::needs(time)]
#[test]
fn every_mentioned_command_is_valid() {
    let sandbox = Sandbox::new();
    let mut seen = BTreeSet::new();
    let mut wrong = Vec::new();
    for Text { file, text } in all_texts() {
        for command in commands(&text) {
            if !seen.insert(command.clone()) {
                continue;
            }
            // With --help, clap still checks the arguments before it, but nothing is run.
            let words = command.iter().map(String::as_str).chain(["--help"]);
            let output = sandbox.runbook(&words.collect::<Vec<_>>());
            if output.code != 0 {
                wrong.push(format!("{file}: runbook {}\n{}", command.join(" "), output.stderr));
            }
        }
    }
    assert!(seen.len() > 100, "only {} commands", seen.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[runbook_test::needs(time)]
#[test]
fn every_mentioned_runbook_and_parameter_exists() {
    let shipped = shipped();
    let mut named = 0;
    let mut given = 0;
    let mut wrong = Vec::new();
    for Text { file, text } in all_texts() {
        // Parameters belong to the runbook that was mentioned last.
        let mut runbook = None;
        let mut after_e = false;
        for word in words(&text) {
            let word = word.trim_start_matches("embedded:");
            if let Some(name) = word.strip_suffix(".etcdrb").filter(|name| !name.is_empty()) {
                named += 1;
                runbook = shipped.get(word);
                if runbook.is_none() && !is_example(name) {
                    wrong.push(format!("{file}: `{word}` is not shipped"));
                }
            }
            if let (true, Some((name, _)), Some(known)) = (after_e, word.split_once('='), runbook) {
                given += 1;
                if !known.contains(name) {
                    wrong.push(format!("{file}: no parameter `{name}`: {text}"));
                }
            }
            after_e = word == "-e";
        }
    }
    assert!(named > 100 && given > 20, "{named} runbooks, {given} parameters");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[runbook_test::needs(time)]
#[test]
fn every_mentioned_option_exists() {
    let sandbox = Sandbox::new();
    let known = COMMANDS.iter().flat_map(|c| options(&help(&sandbox, c)));
    let explain = |topic| sandbox.runbook(&["explain", topic]).stdout;
    let hidden = explain("ansible-options") + &explain("fleet-options");
    let hidden =
        hidden.lines().filter(|line| line.starts_with('-')).flat_map(|line| line.split(", "));
    let known = known.chain(hidden.map(|option| {
        let tried = ["exec", "plan"].map(|command| sandbox.runbook(&[command, option]).stderr);
        let is_known = |said: &String| !said.contains("unexpected argument");
        assert!(tried.iter().any(is_known), "{tried:?}");
        option.to_owned()
    }));
    let known: BTreeSet<String> = known.chain(FOREIGN_OPTIONS.map(str::to_owned)).collect();
    let mut seen = 0;
    let mut wrong = Vec::new();
    // Documents mention options of many other programs. Their runbook commands are checked above.
    let shown = all_texts().into_iter();
    for Text { file, text } in shown.filter(|text| !text.file.ends_with(".md")) {
        // A literal that is only an option is an argument of some program.
        for word in words(&text).filter(|_| text.trim().contains(' ')) {
            let option = word.split(['=', '{']).next().unwrap_or_default();
            let letters = option.strip_prefix("--").unwrap_or_default();
            let is_arrow = word.ends_with('>') || text.contains(&format!("{option}("));
            if letters.starts_with(|c: char| c.is_ascii_lowercase()) && !is_arrow {
                seen += 1;
                if !known.contains(option) {
                    wrong.push(format!("{file}: {option}: {}", text.trim()));
                }
            }
        }
    }
    assert!(seen > 50, "only {seen} options");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Help texts, and texts that tell about a command without suggesting it.
const SPELLS_COMMANDS: [&str; 9] = [
    "engine/cli/src/args/ansible.rs",
    "engine/cli/src/command/explain",
    "engine/cli/src/help/",
    "engine/cli/src/main.rs",
    "engine/cli/src/topics.rs",
    "engine/diagnosis/src/explain/",
    "engine/model/src/plans/saved_plan.rs",
    "engine/monitor/src/alert.rs",
    "engine/sim/src/campaign/",
];

#[test]
fn only_the_printer_spells_out_a_command_for_a_cluster() {
    let mut wrong = Vec::new();
    for (file, source) in files("engine", "rs") {
        let is_test = file.contains("/tests")
            || file.contains("/recordings")
            || file.ends_with("/printed_commands.rs");
        if is_test || SPELLS_COMMANDS.iter().any(|start| file.starts_with(start)) {
            continue;
        }
        literals(source.parse().unwrap(), false, &mut |text| {
            let is_help = file.starts_with("engine/cli/")
                && (text.starts_with(' ') || text.contains("Examples:"));
            let spells = |subcommand: &Subcommand| {
                let command = subcommand.on("").to_string();
                text.starts_with(&command)
                    || text.contains(&format!("`{command}"))
                    || text.contains(&format!(": {command}"))
            };
            if !is_help && Subcommand::ALL.iter().any(spells) {
                wrong.push(format!("{file}: {text}"));
            }
        });
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Whether a name is an example of a user's own runbook.
fn is_example(name: &str) -> bool {
    const EXAMPLES: [&str; 7] =
        ["FILE", "NAME", "my-own", "new", "nothing", "own", "restart-nodes"];
    let name = name.rsplit('/').next().unwrap_or(name);
    let in_manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples");
    let file = std::path::Path::new(in_manual).join(format!("{name}.etcdrb"));
    EXAMPLES.contains(&name) || name.contains(['{', '*']) || file.exists()
}

/// The words of a text, without quotes and punctuation.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c.is_whitespace() || "`'\"()[],;|".contains(c);
    let words = text.split(is_separator).map(|word| word.trim_end_matches(['.', ':']));
    words.filter(|word| !word.is_empty())
}

/// Parameters of the shipped runbooks, by file name.
fn shipped() -> BTreeMap<String, BTreeSet<String>> {
    let parameter = |line: &str| {
        let (name, _) = line.trim().strip_prefix("param ")?.split_once(':')?;
        Some(name.to_owned())
    };
    let files = files("playbooks", "etcdrb").into_iter();
    files
        .map(|(path, text)| {
            let name = path.trim_start_matches("playbooks/").to_owned();
            (name, text.lines().filter_map(parameter).collect())
        })
        .collect()
}

/// Command lines in a text: at the start of a line, or in backticks.
fn commands(text: &str) -> Vec<Vec<String>> {
    let continued = text.split("\\\n").map(str::trim_start);
    let text: String = continued.collect();
    let quoted = text.split('`').skip(1).step_by(2);
    let lines = text.lines().map(|line| line.trim().trim_start_matches("$ "));
    quoted.chain(lines).filter_map(command).collect()
}

/// The arguments after `runbook`. None if the text isn't a command line.
fn command(text: &str) -> Option<Vec<String>> {
    let text = text.strip_prefix("runbook ")?;
    // Comments and shell operators end the command.
    let ends = ["  ", " # ", " > ", " | ", " && ", "; ", "\n"];
    let end = ends.iter().filter_map(|mark| text.find(mark)).min();
    let text = fill_placeholders(&text[..end.unwrap_or(text.len())]);
    let mut words: Vec<String> = Vec::new();
    for (at, part) in text.split(['\'', '"']).enumerate() {
        match at % 2 {
            0 => words.extend(part.split_whitespace().map(str::to_owned)),
            _ => words.push(part.to_owned()),
        }
    }
    // `...` is an option's value, or stands for more arguments; `list|graph` is a choice.
    for at in 1..words.len() {
        if words[at] == "..." && words[at - 1].starts_with("--") {
            words[at] = "x".to_owned();
        }
    }
    words.retain(|word| word != "...");
    for word in &mut words {
        if let Some((first, _)) = word.split_once('|') {
            *word = first.to_owned();
        }
    }
    // Skip prose about runbook, and `runbook NAME { ... }` in the language.
    let first = words.first()?;
    let is_command = first.chars().all(|c| c.is_ascii_lowercase()) || first.starts_with('-');
    let is_prose = PROSE.contains(&first.as_str()) || words.iter().any(|w| w.starts_with('{'));
    (is_command && !is_prose).then_some(words)
}

/// Words that follow `runbook` in prose, and the placeholder for values.
const PROSE: [&str; 9] = ["can", "didn", "files", "is", "never", "sets", "writes", "wrote", "x"];

/// Replaces the values of a format string by `x`. A value directly after a word stands for optional
/// flags, so it's removed.
fn fill_placeholders(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((head, tail)) = rest.split_once('{') {
        let Some((_, tail)) = tail.split_once('}').filter(|(name, _)| !name.contains(' ')) else {
            break;
        };
        out += head;
        let is_argument = out.ends_with([' ', '=', '/', '\'', '"']) || out.is_empty();
        out += if is_argument { "x" } else { "" };
        rest = tail;
    }
    out + rest
}

/// The commands that a source file mentions with further words, as in `KEYS.with("list PREFIX")`.
fn mentions(source: &str) -> impl Iterator<Item = String> {
    Subcommand::ALL.into_iter().flat_map(move |subcommand| {
        let call = format!("{}.with(\"", subcommand.name().to_uppercase());
        let calls: Vec<_> = source.split(&call).skip(1).collect();
        calls.into_iter().filter_map(move |rest| Some(subcommand.with(rest.split_once('"')?.0)))
    })
}

/// All texts that users read.
fn all_texts() -> Vec<Text> {
    let mut out = Vec::new();
    for (file, source) in ["engine", "dsl/src"].iter().flat_map(|dir| files(dir, "rs")) {
        if file.contains("/tests/")
            || file.ends_with("/tests.rs")
            || file.ends_with("/printed_commands.rs")
        {
            continue;
        }
        out.extend(mentions(&source).map(|text| Text { file: file.clone(), text }));
        let tokens: TokenStream = source.parse().unwrap();
        literals(tokens, false, &mut |text| {
            let file = file.clone();
            out.push(Text { file, text });
        });
    }
    let documents = files("docs", "md").into_iter();
    let documents = documents.chain(files("playbooks", "etcdrb"));
    let documents = documents.chain(files("engine", "etcdrb"));
    let more = ["README.md", "CONTRIBUTING.md", "inventories/README.md"];
    let more = more.map(|name| {
        let text = std::fs::read_to_string(Path::new(ROOT).join(name));
        (name.to_owned(), text.unwrap())
    });
    for (file, text) in documents.chain(more) {
        // Backticks are paired within a paragraph.
        out.extend(
            text.split("\n\n").map(|text| Text { file: file.clone(), text: text.to_owned() }),
        );
    }
    out
}

/// The files with an extension in a directory of the project, by path.
pub fn files(dir: &str, extension: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(Path::new(ROOT).join(&dir)).unwrap() {
            let entry = entry.unwrap();
            let path = format!("{dir}/{}", entry.file_name().into_string().unwrap());
            if entry.file_type().unwrap().is_dir() {
                dirs.push(path);
            } else if path.ends_with(&format!(".{extension}")) {
                found.insert(path, std::fs::read_to_string(entry.path()).unwrap());
            }
        }
    }
    found
}

/// Finds all string literals, except for those in `mod tests`. Doc comments are included if clap
/// shows them as help: those in the body of a type that derives one of its traits.
fn literals(tokens: TokenStream, is_help: bool, found: &mut impl FnMut(String)) {
    const CLAP_TRAITS: [&str; 4] = ["Args", "Parser", "Subcommand", "ValueEnum"];
    let mut before = [String::new(), String::new()];
    let mut derives_clap = false;
    for token in tokens {
        match &token {
            TokenTree::Group(group) if before != ["mod", "tests"] => {
                let is_body = group.delimiter() == Delimiter::Brace;
                literals(group.stream(), is_help || (is_body && derives_clap), found);
                let text = group.stream().to_string();
                if is_body {
                    derives_clap = false;
                } else if text.starts_with("derive") {
                    let mut names = text.split(|c: char| !c.is_alphanumeric());
                    derives_clap = names.any(|name| CLAP_TRAITS.contains(&name));
                }
            }
            TokenTree::Literal(literal) if is_help || before != ["doc", "="] => {
                if let Some(text) = string_text(&literal.to_string()) {
                    found(text);
                }
            }
            _ => {}
        }
        let [_, last] = before;
        before = [last, token.to_string()];
    }
}

/// The text of a string literal. None for other literals.
fn string_text(literal: &str) -> Option<String> {
    if let Some(raw) = literal.strip_prefix('r') {
        let raw = raw.trim_matches('#');
        return Some(raw.strip_prefix('"')?.strip_suffix('"')?.to_owned());
    }
    let inner = literal.strip_prefix('"')?.strip_suffix('"')?;
    let mut out = String::new();
    let mut chars = inner.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, (c == '\\').then(|| chars.next()).flatten()) {
            (_, None) => out.push(c),
            (_, Some('n')) => out.push('\n'),
            // A backslash skips the line break and the next line's indentation.
            (_, Some('\n')) => while chars.next_if(|c| c.is_whitespace()).is_some() {},
            (_, Some(escaped)) => out.push(escaped),
        }
    }
    Some(out)
}
