//! `-v`, `-vv` and `-vvv`: more details on standard error, but never a secret.

use serde_json::Value;

use crate::support::{Fixture, install_fake_sudo};

const RUNBOOK: &str = "\
runbook NAME {
  about \"Writes a note.\"
  edition 1

  param dir: path \"where\"
  param password: secret? \"of a step that no host takes\"

  target hosts = group(web)
  target nobody = group(ungrouped) expect any

  step \"Write\" on hosts parallel {
    template \"note.j2\" to \"{dir}/{host.name}.note\" mode 0640
  }
  step \"Say\" on hosts parallel {
    shell \"echo hello-from-here\" changes nothing
  }
  step \"Lock\" on nobody {
    template \"lock.j2\" to \"/srv/lock\" mode 0600
  }
}
";

const HOSTS: &str = "[web]\nh1\nh2\n\n[web:vars]\nansible_connection=local\n";

fn fixture(inventory: &str) -> Fixture {
    let fixture = Fixture::new("verbose", RUNBOOK, inventory);
    std::fs::create_dir(fixture.sandbox.path().join("templates")).unwrap();
    fixture.sandbox.write("templates/note.j2", b"one\n");
    fixture.sandbox.write("templates/lock.j2", b"{{ password }}\n");
    fixture.sandbox.write("h2.note", b"one\n");
    fixture
}

const EXEC: [&str; 6] = ["exec", "own.etcdrb", "-i", "web.inv", "-e", "dir=."];

#[test]
fn each_level_shows_more() {
    let stderr_of = |more: &[&str]| {
        let fixture = fixture(HOSTS);
        let output = fixture.sandbox.runbook(&[&EXEC[..], more].concat());
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
        assert_eq!(output.stdout, "");
        output.stderr
    };
    let none = stderr_of(&[]);
    let one = stderr_of(&["-v"]);
    let two = stderr_of(&["-vv"]);
    let three = stderr_of(&["-vvv"]);
    let results = "h1: changed    write ";
    for (text, is_shown) in [(&none, false), (&one, true), (&two, true), (&three, true)] {
        assert_eq!(text.contains(results), is_shown, "{text}");
        assert_eq!(text.contains("(absent -> "), is_shown, "{text}");
        let printed = text.matches("h1: | hello-from-here").count();
        assert_eq!(printed, usize::from(is_shown), "{text}");
    }
    for words in ["h1: $ sh -c echo hello-from-here", "step 1 took "] {
        for (text, is_shown) in [(&one, false), (&two, true), (&three, true)] {
            assert_eq!(text.contains(words), is_shown, "`{words}`: {text}");
        }
    }
    for (text, is_shown) in [(&two, false), (&three, true)] {
        assert_eq!(text.contains("h1: a shell on the control node"), is_shown, "{text}");
    }
}

#[test]
fn verbosity_does_not_change_standard_output() {
    let kinds = |more: &[&str]| {
        let fixture = fixture(HOSTS);
        let words = [&EXEC[..], &["--format", "jsonl"], more].concat();
        let output = fixture.sandbox.runbook(&words);
        assert_eq!(output.code, 0, "{}", output.stderr);
        let kind = |line: &str| {
            let line: Value = serde_json::from_str(line).unwrap();
            line["event"]["event"].as_str().unwrap().to_owned()
        };
        let mut kinds: Vec<_> = output.stdout.lines().map(kind).collect();
        // The order of these events depends on which host answers first.
        kinds.retain(|k| !["output", "action-started"].contains(&k.as_str()));
        kinds
    };
    assert_eq!(kinds(&[]), kinds(&["-vvv"]));
}

#[test]
fn never_shows_secrets() {
    let inventory = format!("{HOSTS}ansible_become=true\nansible_become_password=canary-5d1\n");
    let fixture = fixture(&inventory);
    let path = install_fake_sudo(&fixture.sandbox);
    let words = [&EXEC[..], &["-e", "password=canary-77e1", "-vvvv"]].concat();
    let output = fixture.sandbox.runbook_with(&[("PATH", path.as_str())], &words);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(output.stderr.contains("h1: sudo to root, with a password"), "{}", output.stderr);
    for secret in ["canary-5d1", "canary-77e1"] {
        assert!(!output.stderr.contains(secret), "{}", output.stderr);
        assert!(!output.stdout.contains(secret), "{}", output.stdout);
    }
}

/// Nothing listens on that port. The arguments of ssh are shown, with secrets masked.
#[test]
fn shows_ssh_arguments_without_secrets() {
    let inventory = "\
[web]
h1 ansible_host=127.0.0.1 ansible_port=1 ansible_user=ann ansible_ssh_common_args='-o SetEnv=TOKEN=canary-9 -o LogLevel=ERROR'
";
    let fixture = fixture(inventory);
    let output =
        fixture.sandbox.runbook(&["plan", "own.etcdrb", "-i", "web.inv", "-e", "dir=.", "-vvv"]);
    assert_eq!(output.code, 4, "{}{}", output.stdout, output.stderr);
    let line = output.stderr.lines().find(|l| l.starts_with("h1: ssh "));
    let line = line.unwrap_or_else(|| panic!("{}", output.stderr));
    for words in ["-p 1", "-l ann", "SetEnv=********", "-- 127.0.0.1"] {
        assert!(line.contains(words), "`{words}`: {line}");
    }
    assert!(!output.stderr.contains("canary-9"), "{}", output.stderr);
}
