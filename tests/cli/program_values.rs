//! Outputs and secrets of programs, on hosts and on `here`.

use std::process::Command;

use crate::support::Fixture;

const PLACES: [&str; 2] = ["here", "first(web)"];

#[test]
fn an_output_reaches_later_programs_exactly_also_after_a_resume() {
    for place in PLACES {
        let lines = r#"
            step "Ask" on PLACE { shell "cat {dir}/value; echo as''ide >&2" changes nothing gives id }
            step "Use" on hosts("h2") union web { shell "test -e {dir}/go && printf %s {id} > {dir}/{host.name}" leaves etcd }"#;
        let fixture = Fixture::with_lines("gives", &lines.replace("PLACE", place));
        let value = "it's $(false) *\n\"two\"";
        fixture.sandbox.write("value", format!("{value}\n").as_bytes());
        fixture.own("exec", &["-v"]).assert_stderr(2, &["| aside", "id = it's"]);
        fixture.sandbox.write("value", &[b'x'; 5000]);
        fixture.sandbox.write("go", b"");
        fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("h2"), value);
        assert!(fixture.sandbox.runbook(&["show", "last"]).stdout.contains("| aside"));
        fixture.own("exec", &[]).assert_stderr(2, &["gave more than 4096 bytes"]);
    }
}

#[test]
fn a_secret_is_in_no_file_even_if_the_program_prints_it() {
    for place in PLACES {
        let lines = r#"
            param url: secret
            step "Work" on web { shell "true" leaves etcd }
            finally {
              step "Tell" on PLACE {
                shell "echo \"to $u.\"; echo \"$u\" | tr a-z A-Z > {dir}/sent; test -e {dir}/go" leaves etcd with u = url
              }
            }"#;
        let fixture = Fixture::with_lines("secret", &lines.replace("PLACE", place));
        let secret = ["-e", "url=hush*hush"];
        fixture.own("exec", &secret).assert_stderr(2, &["to ********."]);
        fixture.sandbox.write("go", b"");
        fixture.sandbox.write("sent", b"");
        let rollback =
            |more: &[&str]| fixture.sandbox.runbook(&[&["rollback", "last"], more].concat());
        rollback(&[]).assert_stderr(10, &["needs the secret `url`"]);
        rollback(&secret).assert_stderr(5, &[]);
        assert_eq!(fixture.text_of("sent"), "HUSH*HUSH\n");
        assert_not_stored(&fixture, "hush*hush");
    }
}

fn assert_not_stored(fixture: &Fixture, secret: &str) {
    let receipts = format!("/var/lib/runbook/{}", fixture.name);
    let found = Command::new("grep")
        .args(["-rlsF", secret, &receipts])
        .arg(fixture.sandbox.path())
        .output();
    assert_eq!(String::from_utf8_lossy(&found.unwrap().stdout), "");
}

#[test]
fn an_output_with_a_secret_arrives_whole_and_is_never_stored() {
    for place in PLACES {
        let lines = r#"
            param word: secret
            step "Make" on PLACE { shell "echo app:$w@db; echo x >> {dir}/runs" leaves etcd gives address with w = word }
            step "Count" on PLACE { shell "printf %s $w | wc -c" changes nothing gives size with w = word }
            step "Use" on web { shell "echo {address} {size} | tr a-z A-Z > {dir}/{host.name}; echo {address}; test -e {dir}/go" leaves etcd }"#;
        let fixture = Fixture::with_lines("whole", &lines.replace("PLACE", place));
        let first = fixture.own("exec", &["-v", "-e", "word=hush-hush"]);
        first.assert_stderr(2, &["address is secret", "size = 9"]);
        assert!(!first.stderr.contains("hush-hush"));
        assert_eq!(fixture.text_of("h2"), "APP:HUSH-HUSH@DB 9\n");

        fixture.sandbox.write("go", b"");
        fixture.sandbox.write("h2", b"");
        let resume = |more: &[&str]| fixture.sandbox.runbook(&[&["resume", "last"], more].concat());
        resume(&[]).assert_stderr(10, &["needs the secret `word`"]);
        resume(&["-e", "word=hush-hush"])
            .assert_stderr(2, &["`address` is secret", "--repeat-unknown"]);
        assert_eq!(fixture.text_of("runs") + &fixture.text_of("h2"), "x\n");
        resume(&["-e", "word=hush-hush", "--repeat-unknown"]).assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("runs") + &fixture.text_of("h2"), "x\nx\nAPP:HUSH-HUSH@DB 9\n");
        assert_not_stored(&fixture, "hush-hush");
    }
}

#[test]
fn a_marked_output_is_fetched_again_for_a_resume_and_an_undo() {
    for place in PLACES {
        let lines = r#"
            step "Fetch" on PLACE { shell "set -e; t=$(tr A-Z a-z < {dir}/source); echo \"got $t\" >&2; echo \"$t\"" changes nothing gives ticket as secret }
            step "Wrap" on PLACE { shell "echo [{ticket}]" changes nothing gives header }
            step "Use" on first(web) {
              shell "touch {dir}/used" creates "{dir}/used" undo { shell "echo {header} | tr a-z A-Z > {dir}/undone" }
            }
            step "Fail" on first(web) { shell "echo {header} | tr a-z A-Z > {dir}/seen; false" changes nothing }"#;
        let fixture = Fixture::with_lines("marked", &lines.replace("PLACE", place));
        let sandbox = &fixture.sandbox;
        sandbox.write("source", b"HUSH-1 'A' *\nHUSH-B");
        let first = fixture.own("exec", &["-v", "--yes"]);
        first.assert_stderr(2, &["got ********"]);
        assert!(!first.stderr.contains("hush-"));
        assert_eq!(fixture.text_of("seen"), "[HUSH-1 'A' *\nHUSH-B]\n");

        std::fs::remove_file(sandbox.path().join("source")).unwrap();
        sandbox.runbook(&["resume", "last"]).assert_stderr(2, &["didn't give it again"]);
        sandbox.write("source", b"HUSH-2");
        sandbox.runbook(&["resume", "last"]).assert_stderr(2, &["runs again"]);
        sandbox.runbook(&["rollback", "last"]).assert_stderr(5, &[]);
        assert_eq!(fixture.text_of("seen") + &fixture.text_of("undone"), "[HUSH-2]\n[HUSH-2]\n");
        assert_not_stored(&fixture, "hush-");
    }
}

#[test]
fn here_has_the_operators_environment_and_a_time_limit() {
    let fixture = Fixture::with_lines(
        "here",
        r#"
        require reachable(web)
        step "Hang" on here timeout 1s on failure warn { shell "sleep 600" changes nothing }
        step "Note" on here { shell "echo $KUBECONFIG > note" creates "{dir}/note" }"#,
    );
    fixture.own("plan", &["-o", "saved.plan"]).assert_stderr(0, &[]);
    fixture
        .sandbox
        .runbook_with(&[("KUBECONFIG", "mine")], &["exec", "saved.plan"])
        .assert_stderr(0, &["time limit of 1 s"]);
    assert_eq!(fixture.text_of("note"), "mine\n");
}

#[test]
fn a_secret_is_masked_even_if_the_program_was_not_given_it() {
    for place in PLACES {
        let lines = r#"
            param word: secret
            step "Skip" on web when chosen(false) { shell "echo $w" leaves etcd with w = word }
            step "Print" on PLACE { shell "cat {dir}/found" leaves etcd }
            step "Fail" on PLACE { shell "cat {dir}/found; false" leaves etcd }"#;
        let fixture = Fixture::with_lines("masked", &lines.replace("PLACE", place));
        fixture.sandbox.write("found", b"is hush-hush.\n");
        let secret = ["-v", "-e", "word=hush-hush"];
        let first = fixture.own("exec", &secret);
        first.assert_stderr(2, &["is ********."]);
        let again = fixture.sandbox.runbook(&[&["resume", "last"][..], &secret].concat());
        again.assert_stderr(2, &["is ********."]);
        let journals =
            fixture.sandbox.tree().into_iter().filter(|(path, _)| path.contains("state/runs/"));
        let journals = String::from_iter(
            journals.map(|(_, bytes)| String::from_utf8_lossy(&bytes).into_owned()),
        );
        assert!(journals.contains("is ********."));
        assert!(!(journals + &first.stderr + &again.stderr).contains("hush-hush"));
    }
}
