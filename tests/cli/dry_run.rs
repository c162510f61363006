//! `exec --dry-run`.

use crate::local_cluster::LocalCluster;
use crate::support::Sandbox;

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write(
        "own.etcdrb",
        b"runbook own {\n  about \"Says hello.\"\n  edition 1\n  target hosts = group(web) expect any\n  step \"Say it\" on hosts parallel { shell \"echo hello\" changes nothing }\n}\n",
    );
    let hosts = b"[web]\nh1\nh2\n[web:vars]\nansible_connection=local\n";
    sandbox.write("web.inv", hosts);
    sandbox
}

#[test]
fn shows_the_same_plan_as_plan_in_every_format() {
    let sandbox = sandbox();
    let args = ["own.etcdrb", "-i", "web.inv"];
    for format in ["human", "markdown", "json", "html"] {
        let planned = sandbox.runbook(&[&["plan"], &args[..], &["--format", format]].concat());
        let dry = sandbox.runbook(&[&["exec"], &args[..], &["-C", "--format", format]].concat());
        assert_eq!((planned.code, dry.code), (0, 0), "{}", dry.stderr);
        assert_eq!(planned.stdout, dry.stdout, "{format}");
        assert!(dry.stdout.len() > 100, "{}", dry.stdout);
    }
    let json = sandbox.runbook(&[&["exec"], &args[..], &["-C", "--format", "json"]].concat());
    let json: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(json["runbook"], "own");
}

#[test]
fn shows_a_saved_plan_with_the_command_that_runs_it() {
    let sandbox = sandbox();
    let save = ["plan", "own.etcdrb", "-i", "web.inv", "-o", "a.plan"];
    let output = sandbox.runbook(&save);
    assert_eq!(output.code, 0, "{}", output.stderr);
    let command = output.stderr.lines().find_map(|l| l.trim().strip_prefix("run it  "));
    let command = command.unwrap().to_owned();
    for format in ["markdown", "html"] {
        let dry = sandbox.runbook(&["exec", "a.plan", "-C", "--format", format]);
        assert_eq!(dry.code, 0, "{}", dry.stderr);
        assert!(dry.stdout.contains(&command), "{}", dry.stdout);
    }
    let dry = sandbox.runbook(&["exec", "a.plan", "-C", "--format", "json"]);
    let mut plan: serde_json::Value = serde_json::from_str(&dry.stdout).unwrap();
    let impact = plan.as_object_mut().unwrap().remove("impact").unwrap();
    assert_eq!(impact["does"]["text"], "changes nothing");
    let saved = std::fs::read_to_string(sandbox.path().join("a.plan")).unwrap();
    let saved = runbook_plan::read_plan_file(&saved).unwrap().saved;
    let reviewed = serde_json::to_value(&saved.plan).unwrap();
    assert_eq!(plan, reviewed, "the reviewed plan is shown");
}

#[test]
fn format_requires_dry_run() {
    sandbox()
        .runbook(&["exec", "own.etcdrb", "-i", "web.inv", "--format", "json"])
        .assert_stderr(64, &["--dry-run"]);
}

#[runbook_test::needs(server)]
#[test]
fn exits_as_refused_if_a_guard_is_certain_to_stop_the_run() {
    let cluster = LocalCluster::new(1, 1);
    let write = |otherwise: &str| {
        let text = format!(
            r#"runbook own {{
              about "Needs what it has stopped."
              edition 1
              target members = group(etcd)
              outage "a test" {{ step "Stop" on members {{ service etcd stopped }} }}
              step "Need" on members {{
                require all-serving(members) {otherwise}
                service etcd running
              }}
            }}"#
        );
        cluster.sandbox.write("own.etcdrb", text.as_bytes());
    };
    for (otherwise, code) in [("", 3), ("else \"Start it by hand.\"", 0)] {
        write(otherwise);
        for command in [&["plan"][..], &["exec", "--dry-run"]] {
            let words = [command, &["own.etcdrb", "-i", "1.inv"]].concat();
            cluster.sandbox.runbook(&words).assert_stderr(code, &[]);
        }
    }
}
