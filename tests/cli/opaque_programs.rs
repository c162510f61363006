//! Programs whose effects are unknown: plans show them in full, and runs ask for confirmation
//! first.

use crate::support::{CommandOutput, Fixture};

const RUNBOOK: &str = r##"
runbook NAME {
  about "Runs a program."
  edition 1

  param dir: path "where"

  target hosts = group(web)

  step "Note" on hosts parallel {
    shell "# on every host\necho {host.name} >>{dir}/note"
  }
}
"##;

const HOSTS: &str = "[web]\nh1 ansible_connection=local\n";
const EXEC: [&str; 6] = ["exec", "own.etcdrb", "-i", "web.inv", "-e", "dir=."];

fn fixture() -> Fixture {
    Fixture::new("opaque", RUNBOOK, HOSTS)
}

fn exec(fixture: &Fixture, more: &[&str]) -> CommandOutput {
    fixture.sandbox.runbook(&[&EXEC, more].concat())
}

#[test]
fn asks_for_confirmation_first() {
    let fixture = fixture();
    exec(&fixture, &[]).assert_stderr(64, &["needs confirmation", "--yes"]);
    assert!(!fixture.has_file("note"));

    let question = "Run the shell command of step 1? What it changes isn't known.";
    let mut terminal = fixture.sandbox.on_terminal(&[], &EXEC);
    terminal.wait_for(question);
    terminal.wait_for("anything else to stop: ");
    terminal.type_line("no");
    assert_eq!(terminal.wait().0, 3);
    assert!(!fixture.has_file("note"));

    let mut terminal = fixture.sandbox.on_terminal(&[], &EXEC);
    terminal.wait_for(question);
    terminal.wait_for("anything else to stop: ");
    terminal.type_line(&fixture.name);
    assert_eq!(terminal.wait().0, 0);
    assert!(fixture.has_file("note"));

    assert_eq!(exec(&fixture, &["--yes"]).code, 0);
}

#[test]
fn plans_show_the_whole_program() {
    let fixture = fixture();
    for format in ["human", "markdown", "html"] {
        let output = exec(&fixture, &["--dry-run", "--format", format]);
        assert_eq!(output.code, 0, "{}", output.stderr);
        // Without quotes, which HTML escapes.
        for line in ["# on every host", "echo h1 ", "note"] {
            assert!(output.stdout.contains(line), "{format}: no `{line}`: {}", output.stdout);
        }
        assert!(!output.stdout.contains("no changes"), "{format}: {}", output.stdout);
        assert!(output.stdout.contains("1 OPAQUE command"), "{format}: {}", output.stdout);
    }
    assert!(!fixture.has_file("note"));
}

/// A run on a member's host takes the lock of its cluster, even if the runbook doesn't mention
/// etcd.
#[test]
fn programs_on_member_hosts_take_the_cluster_lock() {
    // Only used for its unique name, and to clean up.
    let other = Fixture::new("cluster", "", "");
    let cluster = &other.name;
    let hosts = format!(
        "[web]\nh1\nh2\n\n[etcd]\nh2\nh3\n\n[etcd:vars]\netcd_cluster={cluster}\n\n[all:vars]\nansible_connection=local\n"
    );
    let fixture = Fixture::new("opaque", RUNBOOK, &hosts);
    let locks = fixture.sandbox.path().join("state/runs/.locks");
    std::fs::create_dir_all(&locks).unwrap();
    let lock = std::fs::File::create(locks.join(format!("{cluster}.lock"))).unwrap();
    lock.lock().unwrap();
    exec(&fixture, &["--yes"]).assert_stderr(7, &["locked"]);
    assert!(!fixture.has_file("note"));
    // h1 isn't a member's host.
    assert_eq!(exec(&fixture, &["--yes", "-l", "h1"]).code, 0);
    lock.unlock().unwrap();
    assert_eq!(exec(&fixture, &["--yes"]).code, 0);
}
