//! An option has one name in every command.

use crate::documents::{COMMANDS, help, options};
use crate::support::{Fixture, Sandbox};

#[test]
fn an_option_has_the_same_name_everywhere() {
    let sandbox = Sandbox::new();
    for command in COMMANDS {
        let text = help(&sandbox, command);
        // `snapshot salvage --output` is a file, not a format.
        assert!(
            !options(&text).contains("--output") || command.contains(&"salvage"),
            "{command:?}"
        );
        if text.contains(", --dry-run") || text.contains("      --dry-run") {
            assert!(text.contains("-C, --dry-run"), "{command:?}");
            assert!(text.contains("--check"), "{command:?}");
        }
        let can_be_quiet = text.contains("quiet");
        assert_eq!(can_be_quiet, text.contains("-q, --quiet"), "{command:?}");
    }
}

#[test]
fn status_accepts_etcdctls_name_for_the_format() {
    let output = Sandbox::new().runbook(&["status", "-w", "json", "--help"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
}

#[test]
fn format_of_exec_chooses_the_progress_of_a_run() {
    let step = "step \"Make\" on web {\ndirectory \"{dir}/{host.name}\"\n}";
    let fixture = Fixture::with_lines("format", step);
    for (words, message) in [
        (&["--format", "jsonl", "-C"][..], "a dry run has no events"),
        (&["--format", "jsonl", "-q"], "given twice"),
    ] {
        fixture.own("exec", words).assert_stderr(64, &[message]);
    }
    assert!(!fixture.has_file("h1"));
    let output = fixture.own("exec", &["--format", "jsonl"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stdout.contains("\"run-ended\""), "{}", output.stdout);
}
