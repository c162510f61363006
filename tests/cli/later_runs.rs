//! `then run`: runbooks that are planned after this one has finished.

use std::fs;

use crate::composition::logs;
use crate::fleet::LocalFleet;
use crate::support::{CommandOutput, Fixture};

/// The first runbook fetches a word, and the second one writes it to the log after `second_lines`.
fn two_runbooks(first_lines: &str, second_lines: &str) -> Fixture {
    let fixture = Fixture::with_lines(
        "later",
        &format!(
            r#"step "Fetch" on first(web) {{
                 shell "echo first >> {{dir}}/log; echo 'it is $new'" leaves etcd gives word
               }}
               {first_lines}
               then run "second.etcdrb" with word = word"#
        ),
    );
    let second = format!(
        r#"runbook {}-second {{
             about "A test."
             edition 1
             param dir: path = "."
             param word: string
             target web = group(web)
             {second_lines}
             step "Write" on first(web) {{ shell "echo {{word}} >> {{dir}}/log" leaves etcd }}
           }}"#,
        fixture.name
    );
    fixture.sandbox.write("second.etcdrb", second.as_bytes());
    fixture
}

/// Runs the command that a screen says comes next.
fn follow(fixture: &Fixture, screen: &str) {
    let line = screen
        .lines()
        .rfind(|line| line.contains("runbook exec ") && line.contains("second.etcdrb"));
    let (_, words) =
        line.and_then(|line| line.split_once("runbook ")).unwrap_or_else(|| panic!("{screen}"));
    let words = shlex::split(words).unwrap();
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    fixture.sandbox.runbook(&words).assert_stderr(0, &[]);
}

const GATE: &str = r#"step "Gate" on first(web) { shell "test -e {dir}/go" changes nothing }"#;
const BOTH: &str = "first\nit is $new\n";

#[test]
fn the_second_run_gets_an_output_of_the_first() {
    let fixture = two_runbooks("", "");

    let plan = fixture.own("exec", &["--dry-run"]);
    assert!(plan.stdout.contains("second.etcdrb"), "{}", plan.stdout);
    assert!(!fixture.has_file("log"));

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn a_declined_prompt_leaves_the_command() {
    let fixture = two_runbooks("", "confirm \"Write the word?\"");

    let mut terminal = fixture.sandbox.on_terminal(&[], &["exec", "own.etcdrb", "-i", "web.inv"]);
    // Each run asks once.
    terminal.wait_for("(y/N) ");
    terminal.type_line("y");
    terminal.wait_for("anything else to stop: ");
    terminal.type_line("no");
    let (code, screen) = terminal.wait();

    assert_ne!(code, 0, "{screen}");
    assert_eq!(fixture.text_of("log"), "first\n");
    assert!(screen.contains("exec second.etcdrb -i web.inv"), "{screen}");
}

#[test]
fn ctrl_c_keeps_the_next_run_from_starting() {
    let waits = r#"step "Wait" on here timeout 30s {
        shell "touch {dir}/waiting; until test -e {dir}/go; do sleep 0.1; done" changes nothing
    }"#;
    let fixture = two_runbooks(waits, "");

    let words = ["exec", "own.etcdrb", "-i", "web.inv", "--yes"];
    let mut terminal = fixture.sandbox.on_terminal(&[], &words);
    terminal.wait_for("Fetch");
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while !fixture.has_file("waiting") {
        assert!(std::time::Instant::now() < deadline, "the step never began");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    terminal.interrupt();
    fixture.sandbox.write("go", b"");
    let (code, screen) = terminal.wait();

    assert_eq!(code, 130, "{screen}");
    assert_eq!(fixture.text_of("log"), "first\n");
}

#[test]
fn resume_continues_with_the_later_runs() {
    let fixture = two_runbooks(GATE, "");
    fixture.own("exec", &["--yes"]).assert_stderr(2, &[]);
    fixture.sandbox.write("go", b"");

    let resumed = fixture.sandbox.runbook(&["resume", "last", "--yes"]);

    resumed.assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn resume_leaves_the_later_runs_of_a_saved_plan() {
    let fixture = two_runbooks(GATE, "");
    let plan = fixture.own("plan", &["-o", "saved.plan"]);
    plan.assert_stderr(0, &[]);
    let run = fixture.sandbox.runbook(&["exec", "saved.plan", "--yes"]);
    run.assert_stderr(2, &[]);
    fixture.sandbox.write("go", b"");

    let resumed = fixture.sandbox.runbook(&["resume", "last", "--yes"]);

    resumed.assert_stderr(3, &[]);
    assert_eq!(fixture.text_of("log"), "first\n");
    follow(&fixture, &(resumed.stdout + &resumed.stderr));
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn resume_only_starts_a_later_run_with_its_secret() {
    let uses = r#"param key: secret
        step "Use" on first(web) { shell "echo $k > {dir}/key" leaves etcd with k = key }"#;
    let given = format!("key={WORD}");
    for (again, code, log) in [(&["-e", &given][..], 0, BOTH), (&[], 3, "first\n")] {
        let fixture = two_runbooks(GATE, uses);
        let run = fixture.own("exec", &["--yes", "-e", &given]);
        run.assert_stderr(2, &[]);
        fixture.sandbox.write("go", b"");

        let words = [&["resume", "last", "--yes"], again].concat();
        let resumed = fixture.sandbox.runbook(&words);

        resumed.assert_stderr(code, &[]);
        assert_eq!(fixture.text_of("log"), log);
        assert_hidden(&fixture, &resumed);
    }
}

#[test]
fn a_resumed_cleanup_does_not_repeat_the_later_runs() {
    let cleanup = r#"finally {
        step "Tidy" on first(web) on failure warn { shell "test -e {dir}/go" leaves etcd }
    }"#;
    let fixture = two_runbooks(cleanup, "");
    let run = fixture.own("exec", &["--yes", "--format", "jsonl"]);
    run.assert_stderr(0, &[]);
    let started: serde_json::Value =
        serde_json::from_str(run.stdout.lines().next().unwrap()).unwrap();
    let first = started["event"]["plan"]["run"].as_str().unwrap();
    fixture.sandbox.write("go", b"");

    let resumed = fixture.sandbox.runbook(&["resume", first, "--yes"]);

    resumed.assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn a_saved_plan_prints_the_next_command() {
    let fixture = two_runbooks("", "");
    fixture.own("plan", &["-o", "saved.plan"]).assert_stderr(0, &[]);

    let run = fixture.sandbox.runbook(&["exec", "saved.plan", "-i", "web.inv", "--yes"]);

    run.assert_stderr(3, &[]);
    assert_eq!(fixture.text_of("log"), "first\n");
    follow(&fixture, &(run.stdout + &run.stderr));
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn a_caller_gets_the_runs_that_are_left() {
    let fixture = two_runbooks("", "require succeeds(web, \"test -e {dir}/go\")");

    let run = fixture.own("exec", &["--yes", "--format", "jsonl"]);

    assert_eq!(run.code, 3, "{}", run.stderr);
    let last: serde_json::Value = serde_json::from_str(run.stdout.lines().last().unwrap()).unwrap();
    fixture.sandbox.write("go", b"");
    follow(&fixture, last["exit"]["then"][0]["command"].as_str().unwrap());
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn a_condition_is_checked_when_its_turn_has_come() {
    let lines = r#"then run "second.etcdrb" with word = "skipped" when word == "other"
        then run "second.etcdrb" with word = "seen" when succeeds(web, "test -e {dir}/log")"#;
    let fixture = two_runbooks(lines, "");

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);

    assert_eq!(fixture.text_of("log"), "first\nseen\nit is $new\n");
}

/// A hook that writes to the log before and after each run.
fn with_hook() -> Fixture {
    let fixture = two_runbooks("", "");
    let hook = format!(
        "edition 1\nprocedure tell(dir: path = \".\") around run {{\n{}finally {{ {} }}\n}}\n",
        logs("begin", "here"),
        logs("end", "here")
    );
    fixture.sandbox.write("site.etcdrb", hook.as_bytes());
    let inventory =
        fixture.text_of("web.inv") + "[etcd]\ne1 ansible_connection=local etcd_hooks=site.etcdrb\n";
    fixture.sandbox.write("web.inv", inventory.as_bytes());
    fixture
}

#[test]
fn a_hook_surrounds_each_run() {
    let fixture = with_hook();

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);

    assert_eq!(fixture.text_of("log"), "begin\nfirst\nend\nbegin\nit is $new\nend\n");
}

#[test]
fn a_removed_hook_is_in_the_plan_and_in_the_journal() {
    const WARNING: &str = "skips the hooks in";
    let fixture = with_hook();
    assert!(!fixture.own("plan", &["--format", "json"]).stdout.contains(WARNING));

    let plan = fixture.own("plan", &["--format", "json", "-e", "etcd_hooks="]);
    assert!(plan.stdout.contains(WARNING), "{}{}", plan.stdout, plan.stderr);
    fixture.own("exec", &["--yes", "-e", "etcd_hooks="]).assert_stderr(0, &[]);

    assert_eq!(fixture.text_of("log"), BOTH);
    let files = fixture.sandbox.tree().into_values();
    let mentions = files.filter(|bytes| String::from_utf8_lossy(bytes).contains(WARNING));
    assert!(mentions.count() >= 2, "each run has a journal");
}

#[runbook_test::needs(server)]
#[test]
fn a_fleet_prints_the_next_command_of_each_cluster() {
    let fleet = LocalFleet::prepare(&["a", "b"], "");
    let runbook = r#"runbook first {
          about "A test."
          edition 1
          run "deploy.etcdrb"
          then run "backup.etcdrb" with to = "{cluster}.db"
        }"#;
    fleet.sandbox().write("first.etcdrb", runbook.as_bytes());

    let plan = fleet.all(&["plan", "first.etcdrb", "-o", "fleet.plan"]);
    plan.assert_stderr(0, &[]);

    // A job that is simply repeated must not turn green.
    for _ in 0..2 {
        let run = fleet.sandbox().runbook(&["exec", "fleet.plan", "--yes"]);

        run.assert_stderr(3, &[]);
        let screen = run.stdout + &run.stderr;
        for name in &fleet.names {
            let file = format!("{name}.db");
            let is_next = |line: &&str| line.contains("exec backup.etcdrb") && line.contains(&file);
            assert_eq!(screen.lines().filter(is_next).count(), 1, "{screen}");
            assert!(fs::metadata(fleet.sandbox().path().join(file)).is_err());
        }
    }

    // Now the clusters have nothing else to do.
    let runbook = runbook.replace("run \"deploy.etcdrb\"", "require cluster-healthy(group(etcd))");
    fleet.sandbox().write("first.etcdrb", runbook.as_bytes());
    let run = fleet.all(&["exec", "first.etcdrb", "--yes"]);
    run.assert_stderr(3, &[]);
    for line in run.stderr.lines() {
        if let Some(words) =
            line.strip_prefix("next: runbook ").or(line.strip_prefix("then: runbook "))
        {
            let words = shlex::split(words).unwrap();
            fleet.succeeds(&words.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }
    for name in &fleet.names {
        assert!(fleet.sandbox().path().join(format!("{name}.db")).exists(), "{}", run.stderr);
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_repeated_wave_succeeds_once_its_later_runs_are_no_longer_due() {
    let fleet = LocalFleet::prepare(&["a"], "");
    let sandbox = fleet.sandbox();
    let file = sandbox.path().join("a.db");
    let runbook = r#"runbook first {
          about "A test."
          edition 1
          run "deploy.etcdrb"
          then run "backup.etcdrb" with to = "FILE" when not succeeds(first(group(etcd)), "test -e FILE")
        }"#;
    let runbook = runbook.replace("FILE", file.to_str().unwrap());
    sandbox.write("first.etcdrb", runbook.as_bytes());
    let plan = fleet.all(&["plan", "first.etcdrb", "-o", "fleet.plan"]);
    plan.assert_stderr(0, &[]);
    let wave = || sandbox.runbook(&["exec", "fleet.plan", "--yes", "--wave", "1"]);

    wave().assert_stderr(3, &["exec backup.etcdrb"]);
    wave().assert_stderr(3, &["exec backup.etcdrb"]);
    fs::write(file, "").unwrap();
    wave().assert_stderr(0, &[]);
}

const WORD: &str = "canary-7f3";

/// Only the first runbook has the secret `key`. The inventory makes `dsn` from it.
fn with_secret_in_template(second_lines: &str) -> Fixture {
    let first_lines = r#"param key: secret
        step "Use" on first(web) { shell "echo $k > {dir}/key" leaves etcd with k = key }"#;
    let fixture = two_runbooks(first_lines, second_lines);
    let inventory = fixture.text_of("web.inv") + "dsn=\"db:{{ key }}\"\n";
    fixture.sandbox.write("web.inv", inventory.as_bytes());
    fixture
}

/// Checks the screen, and every file that runbook has written.
fn assert_hidden(fixture: &Fixture, output: &CommandOutput) {
    let screen = format!("{}{}", output.stdout, output.stderr);
    assert!(!screen.contains(WORD), "{screen}");
    for (path, bytes) in fixture.sandbox.tree() {
        let is_own = path.ends_with("key") || path.ends_with("secrets.yml");
        let has_word = String::from_utf8_lossy(&bytes).contains(WORD);
        assert!(is_own || !has_word, "{path} has the secret");
    }
}

#[test]
fn a_secret_that_the_inventory_uses_stays_one_in_the_later_run() {
    let prints = r#"step "Print" on first(web) { shell "cat {dir}/key" changes nothing }"#;
    for given in [format!("key={WORD}"), "@secrets.yml".to_owned()] {
        let fixture = with_secret_in_template(prints);
        let file = format!("key: {WORD}\n");
        fixture.sandbox.write("secrets.yml", file.as_bytes());

        let run = fixture.own("exec", &["--yes", "-v", "-e", &given]);

        run.assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("log"), BOTH);
        assert_hidden(&fixture, &run);
    }
}

#[test]
fn a_later_run_shows_nothing_that_is_made_from_a_secret() {
    let shows = r#"param dsn: string
        step "Show" on first(web) { shell "echo {dsn}" changes nothing }"#;
    let fixture = with_secret_in_template(shows);

    let given = format!("key={WORD}");
    let run = fixture.own("exec", &["--yes", "--format", "jsonl", "-e", &given]);

    run.assert_stderr(10, &["`dsn`", "plans and journals would show it"]);
    assert!(run.stdout.contains("-e 'key=********'"), "{}", run.stdout);
    assert_hidden(&fixture, &run);
}

#[test]
fn a_later_run_with_an_inherited_secret_is_resumed() {
    let fixture = with_secret_in_template(GATE);
    let given = format!("key={WORD}");
    let run = fixture.own("exec", &["--yes", "-e", &given]);
    run.assert_stderr(2, &[]);
    assert_hidden(&fixture, &run);
    fixture.sandbox.write("go", b"");

    let resume = ["resume", "last", "--yes"];
    fixture.sandbox.runbook(&resume).assert_stderr(64, &["-e key"]);
    let resumed = fixture.sandbox.runbook(&[&resume[..], &["-e", &given]].concat());

    resumed.assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), BOTH);
    assert_hidden(&fixture, &resumed);
}

#[test]
fn the_command_after_a_saved_plan_masks_the_secret_that_the_inventory_uses() {
    let fixture = with_secret_in_template("");
    let given = format!("key={WORD}");
    let plan = fixture.own("plan", &["-o", "saved.plan", "-e", &given]);
    plan.assert_stderr(0, &[]);

    let run = fixture.sandbox.runbook(&["exec", "saved.plan", "--yes", "-e", &given]);

    run.assert_stderr(3, &[]);
    assert_hidden(&fixture, &run);
    let screen = run.stdout + &run.stderr;
    assert!(screen.contains("-e 'key=********'"), "{screen}");
    follow(&fixture, &screen.replace("********", WORD));
    assert_eq!(fixture.text_of("log"), BOTH);
}

#[test]
fn the_secret_of_a_skipped_runbook_is_dropped() {
    let skipped = r#"param extra: bool = false
        then run "third.etcdrb" when extra"#;
    let fixture = two_runbooks(skipped, "");
    let third = r#"runbook third {
        about "A test."
        edition 1
        param key: secret
        step "Use" on here { shell "test -n \"$k\"" changes nothing with k = key }
    }"#;
    fixture.sandbox.write("third.etcdrb", third.as_bytes());

    let run = fixture.own("exec", &["--yes", "-e", &format!("key={WORD}")]);

    run.assert_stderr(0, &[]);
    assert_hidden(&fixture, &run);
}

#[test]
fn the_password_in_a_url_is_neither_printed_nor_stored() {
    let given = format!("key=https://ann:{WORD}@proxy.example");
    for format in ["plain", "jsonl"] {
        let fixture = two_runbooks("", "require succeeds(web, \"test -e {dir}/go\")");
        let inventory = fixture.text_of("web.inv") + "proxy=\"{{ key }}\"\n";
        fixture.sandbox.write("web.inv", inventory.as_bytes());

        let run = fixture.own("exec", &["--yes", "--format", format, "-e", &given]);

        run.assert_stderr(3, &[]);
        assert_hidden(&fixture, &run);
        let screen = run.stdout + &run.stderr;
        assert!(screen.contains("key=********"), "{screen}");
    }
}

#[test]
fn a_url_with_a_password_needs_a_secret_parameter() {
    let lines = r#"param hook: url = "http://localhost"
        step "Call" on first(web) { shell "echo {hook}" changes nothing }"#;
    let url = format!("https://ann:{WORD}@chat.example");
    let fixture = two_runbooks("", lines);

    let run = fixture.own("exec", &["--yes", "--format", "jsonl", "-e", &format!("hook={url}")]);

    run.assert_stderr(10, &["`hook` has a URL with a password"]);
    assert!(!fixture.has_file("log"));
    assert_hidden(&fixture, &run);

    let inventory = fixture.text_of("web.inv") + &format!("hook={url}\n");
    fixture.sandbox.write("web.inv", inventory.as_bytes());
    let words = ["exec", "second.etcdrb", "-i", "web.inv", "-e", "word=a"];
    let run = fixture.sandbox.runbook(&words);
    run.assert_stderr(10, &["`hook` has a URL with a password"]);
    assert!(!run.stderr.contains(WORD), "{}", run.stderr);
}

#[test]
fn an_output_with_a_password_in_a_url_is_a_secret() {
    let lines = r#"step "Read" on first(web) { shell "cat {dir}/key" leaves etcd gives url }
        step "Use" on first(web) { shell "echo {url} | cmp - {dir}/key" changes nothing }"#;
    let fixture = two_runbooks(lines, "");
    let url = format!("https://ann:{WORD}@db.example\n");
    fixture.sandbox.write("key", url.as_bytes());

    let run = fixture.own("exec", &["--yes", "-v"]);

    run.assert_stderr(0, &[]);
    assert_hidden(&fixture, &run);
}
