//! Secrets in templates.

use runbook_model::facts::sha256;

use crate::support::Fixture;

const OLD: &str = "key=canary-old";
const NEW: &str = "key=canary-new";

/// Writes `key=SECRET` to `h1.key` and `h2.key`, unless the file `stop` exists.
fn fixture() -> Fixture {
    let fixture = Fixture::with_lines(
        "secret",
        r#"
        param key: secret
        step "Check" on web { shell "test ! -e {dir}/stop" changes nothing }
        step "Write" on web { template "key.j2" to "{dir}/{host.name}.key" mode 0600 }"#,
    );
    fixture.sandbox.write("templates/key.j2", b"key={{ key }}");
    fixture
}

#[track_caller]
fn assert_no_secret(text: &str) {
    for part in ["canary".to_owned(), sha256(OLD.as_bytes()), sha256(NEW.as_bytes())] {
        assert!(!text.contains(&part), "{part} is in {text}");
    }
}

#[test]
fn plans_and_journals_have_neither_text_nor_digest() {
    let fixture = fixture();
    let sandbox = &fixture.sandbox;
    sandbox.write("h1.key", OLD.as_bytes());
    let refused = fixture.own("exec", &["-e", NEW, "--diff"]);
    refused.assert_stderr(3, &["runbook didn't write"]);
    assert_no_secret(&refused.stderr);
    let words = ["-e", NEW, "--diff", "--override", "replace-files", "--reason", "test"];
    for format in ["human", "markdown", "html", "json"] {
        let plan = fixture.own("plan", &[&words[..], &["--format", format]].concat());
        assert!(plan.stdout.contains("secret"), "{}", plan.stderr);
        assert_no_secret(&plan.stdout);
    }
    fixture.own("plan", &[&words[..], &["-o", "a.plan"]].concat());
    assert_no_secret(&fixture.text_of("a.plan"));

    sandbox.runbook(&["exec", "a.plan", "-e", "key=other"]).assert_stderr(8, &["fingerprint"]);
    let run = sandbox.runbook(&["exec", "a.plan", "-e", NEW, "-vvv"]);
    run.assert_stderr(0, &[]);
    assert_no_secret(&run.stderr);
    assert_eq!(fixture.text_of("h1.key"), NEW);
    let mut files = sandbox.tree().into_iter();
    let (_, journal) = files.find(|(path, _)| path.ends_with("journal.jsonl")).unwrap();
    assert_no_secret(&String::from_utf8(journal).unwrap());

    // The host remembers that the file is secret, for runbooks that don't know.
    let plain = fixture.text_of("own.etcdrb").replace(": secret", ": string");
    sandbox.write("own.etcdrb", plain.as_bytes());
    fixture.own("plan", &["-e", "key=none", "-o", "b.plan"]);
    assert_no_secret(&fixture.text_of("b.plan"));
}

#[test]
fn resume_needs_the_same_secret() {
    let fixture = fixture();
    fixture.sandbox.write("stop", b"");
    fixture.own("exec", &["-e", NEW]).assert_stderr(2, &[]);
    std::fs::remove_file(fixture.sandbox.path().join("stop")).unwrap();
    let resume = |words: &[&str]| fixture.sandbox.runbook(&[&["resume", "last"], words].concat());
    resume(&[]).assert_stderr(10, &["needs the secret `key`", "-e @FILE"]);
    resume(&["-e", OLD]).assert_stderr(10, &["isn't the one"]);
    resume(&["-e", NEW, "-e", "dir=/"]).assert_stderr(64, &["`dir` isn't a secret"]);
    resume(&["-e", NEW]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("h2.key"), NEW);
}

#[test]
fn hosts_can_have_their_own_secrets_in_the_inventory() {
    let fixture = fixture();
    let hosts = fixture.text_of("web.inv").replace("h1\nh2", &format!("h1 {OLD}\nh2 {NEW}"));
    fixture.sandbox.write("web.inv", hosts.as_bytes());
    fixture.own("plan", &["-o", "a.plan"]);
    assert_no_secret(&fixture.text_of("a.plan"));
    fixture.sandbox.runbook(&["exec", "a.plan"]).assert_stderr(0, &[]);
    assert_eq!([fixture.text_of("h1.key"), fixture.text_of("h2.key")], [OLD, NEW]);
}

#[test]
fn only_the_last_change_can_be_rolled_back() {
    let fixture = fixture();
    let runs = ["key=first", OLD, NEW].map(|key| {
        let output = fixture.own("exec", &["-e", key, "--format", "plain"]);
        output.assert_stderr(0, &[]);
        let text = output.stdout + &output.stderr;
        let id = text.split_whitespace().find(|word| word.contains("Z-secret"));
        id.unwrap().to_owned()
    });
    let files = fixture.sandbox.tree();
    assert!(files.values().all(|bytes| bytes != b"key=first"));
    let roll_back = |run: &str| fixture.sandbox.runbook(&["rollback", run]);
    roll_back(&runs[2]).assert_stderr(5, &[]);
    assert_eq!(fixture.text_of("h1.key"), OLD);
    // The file that was put back still counts as one that runbook wrote.
    fixture.own("plan", &["-e", NEW]).assert_stderr(0, &[]);
    roll_back(&runs[1]).assert_stderr(9, &["no longer has a copy"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_borrowed_ca_key_is_never_written_and_its_successor_stays() {
    let cluster = crate::local_cluster::LocalCluster::new(3, 1);
    let sandbox = &cluster.sandbox;
    let own = sandbox.path().join("pki/ca.key");
    let on_host = sandbox.path().join("e1/pki/ca.key");
    let key = std::fs::read_to_string(&own).unwrap();
    std::fs::rename(&own, &on_host).unwrap();
    let copies = || {
        let line = key.lines().nth(1).unwrap();
        let mut files = sandbox.tree_where(|path| !path.contains("/data"));
        files.retain(|_, bytes| String::from_utf8_lossy(bytes).contains(line));
        files.into_keys().collect::<Vec<_>>()
    };
    sandbox.write(
        "grow.etcdrb",
        br#"runbook grow {
          about "Adds members, and then replaces the CA."
          edition 1
          confirm "Go on?"
          run "scale-up.etcdrb"
          run "rotate-ca.etcdrb"
          on failure { pause }
        }"#,
    );
    let words = "exec grow.etcdrb -i 3.inv --override replace-files --reason test";
    let mut terminal = sandbox.on_terminal(&[], &words.split(' ').collect::<Vec<_>>());
    terminal.wait_for("Read the key?");
    terminal.type_line("y");
    terminal.wait_for("anything else to stop: ");
    terminal.kill();
    assert_eq!(copies(), [on_host.display().to_string()]);

    std::fs::remove_file(&on_host).unwrap();
    sandbox.runbook(&["resume", "last", "--yes"]).assert_stderr(10, &["needs the CA's key"]);
    assert_eq!(cluster.voters().len(), 1);

    std::fs::write(&on_host, &key).unwrap();
    sandbox.runbook(&["resume", "last", "--yes"]).assert_stderr(3, &["give the new `ca.crt`"]);
    sandbox.runbook(&["resume", "last", "--yes"]).assert_stderr(3, &["Drop the old CA"]);
    cluster.succeeds(&["resume", "last", "--yes"]);
    assert_eq!(cluster.voters().len(), 3);
    assert!(copies().iter().all(|path| path.contains("/e1/") || path.contains("/.local/")));
    assert_ne!(std::fs::read_to_string(own).unwrap(), key);
}
