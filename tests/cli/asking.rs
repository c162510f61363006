//! One rule for asking: on a terminal, a run that changes a member or a host asks once.

use crate::support::{Fixture, Terminal};

const EXEC: [&str; 6] = ["exec", "own.etcdrb", "-i", "web.inv", "-e", "dir=."];
const WORK: &str = r#"step "Work" on web { directory "{dir}/{host.name}.done" }"#;
const YES_OR_NO: &str = "(y/N) ";
const TYPE_NAME: &str = "anything else to stop: ";

fn on_terminal(fixture: &Fixture, more: &[&str]) -> Terminal {
    fixture.sandbox.on_terminal(&[], &[&EXEC, more].concat())
}

fn dry_run(fixture: &Fixture) -> String {
    let output = fixture.sandbox.runbook(&[&EXEC[..], &["-C"]].concat());
    output.stderr.lines().last().unwrap().to_owned()
}

/// Answers one question, and returns the screen up to it. A second question would get no answer.
#[track_caller]
fn answer(mut terminal: Terminal, question: &str, answer: &str, expected: i32) -> String {
    let before = terminal.wait_for(question);
    terminal.type_line(answer);
    let (code, rest) = terminal.wait();
    assert_eq!(code, expected, "{before}{rest}");
    before
}

#[test]
fn a_change_is_shown_and_confirmed_on_a_terminal() {
    let fixture = Fixture::with_lines("asks", WORK);
    let expected = "On a terminal, the run asks first. Without one, it doesn't need `--yes`.";
    assert_eq!(dry_run(&fixture), expected);
    for more in [&[][..], &["--quiet"]] {
        let screen = answer(on_terminal(&fixture, more), YES_OR_NO, "n", 3);
        assert!(screen.contains(".done"), "{screen}");
        assert!(!fixture.has_file("h1.done"));
    }
    answer(on_terminal(&fixture, &[]), YES_OR_NO, "y", 0);
    assert!(fixture.has_file("h1.done"));

    // Now there is nothing to change.
    assert_eq!(on_terminal(&fixture, &[]).wait().0, 0);
}

#[test]
fn yes_and_scripts_are_not_asked() {
    let fixture = Fixture::with_lines("yes", WORK);
    assert_eq!(on_terminal(&fixture, &["--yes"]).wait().0, 0);
    assert!(fixture.has_file("h1.done"));

    let fixture = Fixture::with_lines("script", WORK);
    fixture.sandbox.runbook(&EXEC).assert_stderr(0, &[]);
    assert!(fixture.has_file("h1.done"));
}

#[test]
fn a_run_that_changes_no_host_is_not_asked() {
    let lines = r#"step "Look" on web { shell "true" changes nothing }
        step "Note" on here { shell "touch {dir}/note" creates "{dir}/note" }"#;
    let fixture = Fixture::with_lines("reads", lines);
    let expected = "The run asks nothing, and doesn't need `--yes`.";
    assert_eq!(dry_run(&fixture), expected);
    assert_eq!(on_terminal(&fixture, &[]).wait().0, 0);
    assert!(fixture.has_file("note"));
}

#[test]
fn opening_prompts_are_the_only_question() {
    let lines = format!("confirm \"First?\"\nconfirm \"Second?\"\n{WORK}");
    let fixture = Fixture::with_lines("prompts", &lines);
    let expected = "On a terminal, the run asks first. Without one, it needs `--yes`.";
    assert_eq!(dry_run(&fixture), expected);
    let screen = answer(on_terminal(&fixture, &[]), TYPE_NAME, &fixture.name, 0);
    assert!(screen.contains("First? Second?"), "{screen}");
    assert!(fixture.has_file("h1.done"));
}

#[test]
fn a_saved_plan_asks_before_it_is_used_up() {
    let fixture = Fixture::with_lines("saved", WORK);
    let saved = fixture.own("plan", &["-e", "dir=.", "-o", "a.plan"]);
    saved.assert_stderr(0, &[]);
    for (typed, code) in [("n", 3), ("y", 0)] {
        let terminal = fixture.sandbox.on_terminal(&[], &["exec", "a.plan"]);
        answer(terminal, YES_OR_NO, typed, code);
        assert_eq!(fixture.has_file("h1.done"), code == 0);
    }
}

#[test]
fn resume_and_rollback_show_their_work_and_ask() {
    let check = r#"step "Check" on web { shell "test -e {dir}/go" changes nothing }"#;
    let fixture = Fixture::with_lines("continues", &format!("{check}\n{WORK}"));
    fixture.sandbox.runbook(&EXEC).assert_stderr(2, &[]);
    fixture.sandbox.write("go", b"");

    for (command, done_code, is_there) in [("resume", 0, true), ("rollback", 5, false)] {
        let terminal = || fixture.sandbox.on_terminal(&[], &[command, "last"]);
        let screen = answer(terminal(), YES_OR_NO, "n", 3);
        assert!(screen.contains(".done"), "{screen}");
        assert_eq!(fixture.has_file("h1.done"), !is_there);
        answer(terminal(), YES_OR_NO, "y", done_code);
        assert_eq!(fixture.has_file("h1.done"), is_there);
    }
}
