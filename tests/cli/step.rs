//! `--step` and `--start-at-step`.

use std::time::{Duration, Instant};

use crate::support::{CommandOutput, Fixture, Terminal};

const RUNBOOK: &str = "\
runbook NAME {
  about \"Writes thrice.\"
  edition 1

  param dir: path \"where\"

  target hosts = group(web)

  step \"First\" on hosts parallel {
    template \"note.j2\" to \"{dir}/{host.name}.1\" mode 0644
  }
  step \"Second\" on hosts parallel {
    template \"note.j2\" to \"{dir}/{host.name}.2\" mode 0644
  }
  step \"Third\" on hosts parallel {
    template \"note.j2\" to \"{dir}/{host.name}.3\" mode 0644
  }
}
";

const HOSTS: &str = "[web]\nh1\nh2\n\n[web:vars]\nansible_connection=local\n";
const EXEC: [&str; 6] = ["exec", "own.etcdrb", "-i", "web.inv", "-e", "dir=."];
const QUESTION: &str = "(c)ontinue without asking: ";

fn fixture() -> Fixture {
    let fixture = Fixture::new("step", RUNBOOK, HOSTS);
    std::fs::create_dir(fixture.sandbox.path().join("templates")).unwrap();
    fixture.sandbox.write("templates/note.j2", b"one\n");
    fixture
}

fn exec_with_steps(fixture: &Fixture, more: &[&str]) -> Terminal {
    let words = [&EXEC[..], &["--step"], more].concat();
    fixture.sandbox.on_terminal(&[], &words)
}

#[test]
fn answering_no_stops_and_resume_continues() {
    // Anything but y or c means no, even an empty line.
    for answer in ["n", "", "what"] {
        let fixture = fixture();
        let mut terminal = exec_with_steps(&fixture, &[]);
        let screen = terminal.wait_for(QUESTION);
        assert!(screen.contains("step 1 of 3: First, on h1, h2"), "{screen}");
        assert!(screen.contains("`resume` continues"), "{screen}");
        assert!(!fixture.has_file("h1.1"), "nothing is done before the answer");
        terminal.type_line("y");
        terminal.wait_for("step 2 of 3: Second");
        terminal.wait_for(QUESTION);
        terminal.type_line(answer);
        let (code, screen) = terminal.wait();
        assert_eq!(code, 130, "{screen}");
        assert!(screen.contains("runbook resume "), "{screen}");
        assert!(fixture.has_file("h1.1") && fixture.has_file("h2.1"), "{screen}");
        assert!(!fixture.has_file("h1.2") && !fixture.has_file("h1.3"), "{screen}");
        let screen = fixture.sandbox.runbook(&["resume", "last"]);
        assert_eq!(screen.code, 0, "{}{}", screen.stdout, screen.stderr);
        assert!(fixture.has_file("h2.3"));
    }
}

#[test]
fn answering_continue_asks_no_more() {
    for format in ["human", "plain", "quiet", "jsonl"] {
        let fixture = fixture();
        let mut terminal = exec_with_steps(&fixture, &["--format", format]);
        terminal.wait_for(QUESTION);
        terminal.type_line("n");
        assert_eq!(terminal.wait().0, 130);
        let words = ["resume", "last", "--step", "--format", format];
        let mut terminal = fixture.sandbox.on_terminal(&[], &words);
        terminal.wait_for("step 1 of 3");
        terminal.wait_for(QUESTION);
        terminal.type_line("c");
        let (code, screen) = terminal.wait();
        assert_eq!(code, 0, "{screen}");
        assert!(!screen.contains("(N)o"), "{screen}");
        assert!(fixture.has_file("h1.3"));
    }
}

#[test]
fn ctrl_c_works_at_a_question() {
    let fixture = fixture();
    let mut terminal = exec_with_steps(&fixture, &[]);
    terminal.wait_for(QUESTION);
    let start = Instant::now();
    terminal.interrupt();
    let (code, screen) = terminal.wait();
    assert_eq!(code, 130, "{screen}");
    assert!(start.elapsed() < Duration::from_secs(20), "{screen}");
    assert!(screen.contains("runbook resume "), "{screen}");
    assert!(!fixture.has_file("h1.1"));
}

#[test]
fn requires_a_terminal() {
    let fixture = fixture();
    let step = |more: &[&str]| fixture.sandbox.runbook(&[&EXEC[..], &["--step"], more].concat());
    step(&[]).assert_stderr(64, &["--step", "no terminal"]);
    step(&["-C"]).assert_stderr(64, &["cannot be used with"]);
    let resume = fixture.sandbox.runbook(&["resume", "last", "--step"]);
    resume.assert_stderr(64, &["--step", "no terminal"]);
    assert!(!fixture.has_file("h1.1"));
}

fn start_at(fixture: &Fixture, step: &str, more: &[&str]) -> CommandOutput {
    let words = [&EXEC[..], &["--start-at-step", step, "-q"], more].concat();
    fixture.sandbox.runbook(&words)
}

#[test]
fn starts_at_a_step_only_if_earlier_steps_are_done() {
    let fixture = fixture();
    for name in ["h1.1", "h2.1", "h1.2"] {
        fixture.sandbox.write(name, b"one\n");
    }
    let before = fixture.sandbox.tree();
    for step in ["Third", "3"] {
        for more in [&[][..], &["-C"]] {
            let messages = ["step 3 `Third`", "step 2 `Second`", "still has changes to make on h2"];
            let screen = start_at(&fixture, step, more);
            screen.assert_stderr(3, &messages);
            screen.assert_stderr(3, &["`runbook resume RUN`", "nothing was changed"]);
        }
    }
    let mut after = fixture.sandbox.tree();
    after.retain(|path, _| before.contains_key(path));
    assert!(!fixture.has_file("h2.2") && after == before, "something was written");
    let screen = start_at(&fixture, "Second", &[]);
    assert_eq!(screen.code, 0, "{}", screen.stderr);
    assert!(fixture.has_file("h2.2") && fixture.has_file("h2.3"));
}

#[test]
fn suggests_a_similar_step() {
    let fixture = fixture();
    start_at(&fixture, "Secnd", &[]).assert_stderr(
        10,
        &["no step `Secnd`", "did you mean `Second`?", "1 First, 2 Second, 3 Third"],
    );
    start_at(&fixture, "7", &[]).assert_stderr(10, &["no step `7`"]);
    assert!(!fixture.has_file("h1.1"));
}

#[test]
fn ctrl_c_at_a_confirmation_cleans_up_as_no_does() {
    for (policy, is_interrupted, expected) in
        [("rollback", false, 5), ("rollback", true, 130), ("pause", false, 2), ("pause", true, 130)]
    {
        let lines = r#"step "Prepare" on web { directory "{dir}/{host.name}.work" }
            confirm "Go on?"
            step "Work" on web { directory "{dir}/{host.name}.done" }
            finally { step "Tidy" on web { directory "{dir}/{host.name}.tidy" } }"#;
        let fixture = Fixture::with_lines("prompt", &format!("{lines}\non failure {{ {policy} }}"));
        let mut terminal = fixture.sandbox.on_terminal(&[], &EXEC);
        terminal.wait_for("(y/N) ");
        terminal.type_line("y");
        terminal.wait_for("anything else to stop: ");
        if is_interrupted {
            terminal.interrupt();
        } else {
            terminal.type_line("no");
        }

        let (code, screen) = terminal.wait();
        let is_paused = policy == "pause";
        assert_eq!(code, expected, "{screen}");
        assert!(fixture.has_file("h1.tidy") && !fixture.has_file("h1.done"), "{screen}");
        assert_eq!(fixture.has_file("h1.work"), is_paused, "{screen}");
        assert_eq!(screen.contains("runbook resume"), is_paused, "{screen}");
        assert!(!screen.contains("cause") && !screen.contains("failed"), "{screen}");
        if is_paused {
            fixture.sandbox.runbook(&["resume", "last", "--yes"]).assert_stderr(0, &[]);
            assert!(fixture.has_file("h1.done"));
        }
    }
}
