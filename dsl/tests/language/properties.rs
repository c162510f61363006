//! Property tests: no text makes the parser, the checker or the formatter panic.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use proptest::prelude::*;
use runbook_dsl::checked::SourceText;
use runbook_dsl::{check, format, parse};

use crate::any_text::{SameText, exercise};
use crate::common;

const WORDS: &[&str] = &[
    "runbook",
    "about",
    "edition",
    "param",
    "target",
    "let",
    "done",
    "when",
    "require",
    "warn",
    "ensure",
    "else",
    "override",
    "within",
    "step",
    "on",
    "rolling",
    "parallel",
    "quorum-safe",
    "leader",
    "last",
    "timeout",
    "retry",
    "every",
    "unreachable",
    "wait",
    "skip",
    "outage",
    "for",
    "in",
    "confirm",
    "irreversible",
    "failure",
    "rollback",
    "before",
    "pause",
    "undo",
    "and",
    "or",
    "not",
    "union",
    "except",
    "expect",
    "any",
    "true",
    "members",
    "group",
    "etcd",
    "service",
    "stopped",
    "running",
    "archive",
    "data-dir",
    "restore",
    "from",
    "to",
    "mode",
    "0644",
    "5m",
    "64MiB",
    "1",
    "-1",
    "3.5",
    "x.y",
    "\"a {run.id} b\"",
    "\"{\"",
    "\"\"\"\n  x\n  y\n\"\"\"",
    "\"é{x}漢\"",
    "{",
    "}",
    "(",
    ")",
    "[",
    "]",
    ",",
    ":",
    "=",
    "|",
    "+",
    "- ",
    "*",
    "/",
    "==",
    "<",
    "?",
    "#c",
    "# }\n",
    "\n",
    "\n\n",
    "\r\n",
    "\t",
    "\"",
    "“",
    "\u{1b}",
    "template",
    "\"t.j2\"",
    "configure",
    "member",
    "state",
    "new",
    "shell",
    "import",
    "procedure",
    "restart",
    "restart(",
    "x: target",
    "target?",
    "\"lib/x.etcdrb\"",
    "test",
    "given",
    "is",
    "down",
    "cluster",
    "of",
    "refused",
    "by",
    "param",
    "var",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn handles_any_text(text in "\\PC{0,200}") {
        exercise(&text);
    }

    #[test]
    fn handles_any_sequence_of_words(
        words in proptest::collection::vec((proptest::sample::select(WORDS), any::<bool>()), 0..60),
        in_runbook in any::<bool>(),
    ) {
        let mut text = String::new();
        for (word, blank) in words {
            text.push_str(word);
            if blank {
                text.push(' ');
            }
        }
        if in_runbook {
            text = format!("runbook x {{\n about \"x\"\n edition 1\n{text}\n}}\n");
        }
        exercise(&text);
    }

    #[test]
    fn handles_damaged_runbooks(
        which in 0usize..6,
        cut in any::<prop::sample::Index>(),
        length in 0usize..40,
        put in "\\PC{0,6}",
    ) {
        let texts = [
            include_str!("../format/canonical.etcdrb"),
            include_str!("../format/ugly.etcdrb"),
            include_str!("../../../playbooks/restore.etcdrb"),
            include_str!("../../../playbooks/rolling-restart.etcdrb"),
            include_str!("../../../playbooks/lib/members.etcdrb"),
            include_str!("../../../playbooks/lib/membership.etcdrb"),
        ];
        let text = texts[which];
        let at: Vec<usize> = text.char_indices().map(|(i, _)| i).collect();
        let start = cut.index(at.len());
        let end = (start + length).min(at.len() - 1);
        let damaged = format!("{}{put}{}", &text[..at[start]], &text[at[end]..]);
        exercise(&damaged);
    }
}

#[runbook_test::needs(full_run(only_checks = "the parser's limits on nesting"))]
#[test]
fn handles_deep_nesting() {
    for bomb in [
        "(".repeat(100_000),
        "{".repeat(100_000),
        "[".repeat(50_000) + &"]".repeat(50_000),
        format!("runbook x {{ let a = {}1{} }}", "(".repeat(5_000), ")".repeat(5_000)),
        format!("runbook x {{ let a = {}1 }}", "not ".repeat(100_000)),
        format!("runbook x {{ let a = 1{} }}", " + 1".repeat(100_000)),
        format!("runbook x {{ let a = x{} }}", ".y".repeat(100_000)),
        format!("runbook x {{ confirm \"{{a{}}}\" }}", ".y".repeat(100_000)),
        format!("runbook x {{ {} }}", "outage \"a\" { ".repeat(30)),
        format!("runbook x {{\n{}{}\n}}", "outage \"a\" {\n".repeat(30), "}\n".repeat(30)),
        format!("runbook x {{\n{}{}\n}}", "step a {\n".repeat(30), "}\n".repeat(30)),
        format!("runbook x {{\n param p: {}int{}\n}}", "list(".repeat(30), ")".repeat(30)),
        "\"".repeat(100_000),
        "#\n".repeat(100_000),
        "runbook x {\n".to_owned() + &"nonsense here\n".repeat(20_000) + "}\n",
    ] {
        exercise(&bomb);
    }
}

#[test]
fn accepts_crlf_and_byte_order_marks() {
    let text = include_str!("../../../playbooks/restore.etcdrb");
    let foreign = format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
    assert_eq!(parse(&foreign).unwrap().lines, parse(text).unwrap().lines);
    assert_eq!(format(&foreign).unwrap(), text);
}

#[test]
fn generated_runbooks_are_valid_and_formatted() {
    let text = common::generate_runbook(20);
    let source = SourceText { name: "generated".to_owned(), text: text.clone() };
    let (runbook, warnings) = check(source, &SameText(String::new())).unwrap();
    assert!(warnings.is_empty());
    assert_eq!(runbook.body().len(), 20);
    assert_eq!(format(&text).unwrap(), text);
}
