//! A value works wherever a constant does, or the error says why not.

use runbook_dsl::Diagnostic;
use runbook_dsl::catalogue::{Argument, ArgumentType, FUNCTIONS, GUARDS, SimpleType, VERBS};
use runbook_dsl::codes::Severity;

use crate::reference::problems;

const DECLARATIONS: &str = "param yes: bool\nparam count: int\nparam bits: mode\nparam size: bytes
param time: duration\nparam word: string\nparam words: list(string)\nparam release: version
param password: secret\nparam passwords: map(secret)\nparam names: map(string)\nparam one: host
target members = group(etcd)\nlet snap = snapshot.inspect(word)";

fn errors(lines: &str) -> Vec<Diagnostic> {
    let text = format!("runbook own {{\nabout \"x\"\nedition 1\n{DECLARATIONS}\n{lines}\n}}\n");
    let mut found = problems(&text);
    found.retain(|d| d.severity() == Severity::Error && !d.code().as_str().contains("unused"));
    found
}

fn says_why(error: &Diagnostic) -> bool {
    let help = error.help_text();
    help.is_some_and(|help| help.contains("has to know this, because"))
}

/// A constant, followed by values that may have the same content.
fn samples(ty: ArgumentType) -> Vec<String> {
    let text = r#""{word}-1""#;
    let sha256 = format!("\"{}\"", "ab".repeat(32));
    let samples = match ty {
        ArgumentType::Value(types) => match types[0] {
            SimpleType::Bool => vec!["true", "yes", "count > 1"],
            SimpleType::Int => vec!["1", "count", "count + 1"],
            SimpleType::Mode => vec!["0600", "bits"],
            SimpleType::Bytes => vec!["1MiB", "size", "2 * size"],
            SimpleType::Duration => vec!["1s", "time", "2 * time"],
            SimpleType::Text | SimpleType::Path => vec!["\"/a\"", "word", text, "one.name"],
            SimpleType::Sha256 => vec![&sha256, "word", text, "snap.sha256"],
            SimpleType::Version | SimpleType::Versions => {
                vec!["\"3.5.16\"", "release", "word", r#""3.5.{count}""#]
            }
            SimpleType::Names => vec!["[\"a\"]", "words", "[word]"],
            SimpleType::Snapshot => vec!["snap"],
            SimpleType::Map => vec!["names"],
            SimpleType::Secret => vec!["password", "lookup(passwords, word)"],
        },
        ArgumentType::Word(words) | ArgumentType::Words(words) => vec![words[0], "word", text],
        ArgumentType::WordOrText => vec!["a", text, "one.name", "lookup(names, word)"],
        ArgumentType::Target => vec!["group(etcd)", "members", "one", "hosts(word)"],
        ArgumentType::Template => vec!["\"etcd.service.j2\"", "word", text],
    };
    samples.into_iter().map(str::to_owned).collect()
}

/// The arguments that a call needs in order to have `value` at this index.
fn arguments_with(all: &[Argument], index: usize, value: &str) -> Vec<String> {
    let needed = all.iter().enumerate().filter(|(at, argument)| {
        let comes_first = *at < index && argument.label.is_none() && all[index].label.is_none();
        *at == index || !argument.optional || comes_first
    });
    let written = needed.map(|(at, argument)| {
        let constant = samples(argument.ty).remove(0);
        let value = if at == index { value } else { &constant };
        format!("{} {value}", argument.label.unwrap_or_default())
    });
    written.collect()
}

#[test]
fn every_argument_takes_a_value_or_says_why_not() {
    type Line = fn(&str, &[String]) -> String;
    let verb: Line = |name, all| format!("step \"x\" on members {{\n{name} {}\n}}", all.join(" "));
    let guard: Line = |name, all| {
        let all = all.join(", ");
        format!("step \"x\" on members {{\nrequire {name}({all})\ndirectory \"/x\"\n}}")
    };
    let function: Line = |name, all| format!("let value = {name}({})", all.join(", "));
    let verbs = VERBS.iter().map(|e| (e.name, e.arguments, verb));
    let guards = GUARDS.iter().map(|e| (e.name, e.arguments, guard));
    let functions = FUNCTIONS.iter().map(|e| (e.name, e.arguments, function));

    let mut tried = 0;
    let mut failures = Vec::new();
    for (name, arguments, line) in verbs.chain(guards).chain(functions) {
        // `gives` declares a name.
        for index in (0..arguments.len()).filter(|at| arguments[*at].name != "gives") {
            let samples = samples(arguments[index].ty);
            let with = |value| line(name, &arguments_with(arguments, index, value));
            // A line by itself may break safety rules, with a constant as with a value.
            let of_constant = errors(&with(&samples[0]));
            let is_syntax = |error: &Diagnostic| error.code().as_str().contains("parse");
            assert!(!of_constant.iter().any(is_syntax), "{}", with(&samples[0]));
            for value in &samples[1..] {
                let mut added = errors(&with(value));
                added.retain(|new| of_constant.iter().all(|old| old.code() != new.code()));
                if !added.is_empty() && !added.iter().any(says_why) {
                    failures.push(format!("{}\n{}", with(value), added[0].message()));
                }
                tried += 1;
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(tried > 500, "{tried}");
}

#[test]
fn a_steps_head_and_run_lines_take_values() {
    let step = |head: &str, line: &str| format!("step \"x\" on members {head} {{\n{line}\n}}");
    let service = "for unit in words { service \"{unit}\" stopped }";
    for lines in [
        step("rolling count + 1 leader last timeout 2 * time", service),
        step("retry count every time on unreachable wait time", service),
        step("on failure warn", service),
        step("", "ensure reachable(members) within time + 1s"),
        format!("{}\nfinally {{ {} }}", step("", service), step("", service)),
        r#"run "restore.etcdrb" with snapshot = "{word}.db", revision = count - 1, leases = word, sha256 = word"#.to_owned(),
        r#"run "upgrade.etcdrb" with version = "3.6.{count}""#.to_owned(),
        r#"run "scale-down.etcdrb" with member = leader(members)"#.to_owned(),
        r#"for m in members { run "replace.etcdrb" with member = m }"#.to_owned(),
        r#"for name in words { run "backup.etcdrb" with to = "{name}.db" }"#.to_owned(),
    ] {
        let found = errors(&lines);
        assert!(found.is_empty(), "{lines}\n{found:#?}");
    }
}

#[test]
fn what_cannot_be_a_value_says_why() {
    for (lines, expected) in [
        ("param other: int = count", "a default must be a constant"),
        (
            r#"for name in words { run "restore.etcdrb" with snapshot = name }"#,
            "once for the whole run",
        ),
        (
            r#"step "x" on members { for unit in ["nginx", "etcd"] { service "{unit}" stopped } }"#,
            "nothing protects quorum",
        ),
        (
            "step \"x\" on members rolling count {\nrequire quorum-safe(members)\ndefragment\n}",
            "nothing protects quorum",
        ),
    ] {
        let found = errors(lines);
        let is_expected = |error: &Diagnostic| error.message().contains(expected);
        assert!(found.iter().any(is_expected), "{lines}\n{found:#?}");
    }
}
