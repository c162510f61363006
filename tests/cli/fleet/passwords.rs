//! Each cluster of a fleet has its own etcd password.

use super::{FLEET, LocalFleet, row};
use crate::pinned_etcd;

const PROMPT: &str = "password of the etcd user root in ";

const RUNBOOK: &str = r#"runbook mark {
  about "Create a directory."
  edition 1
  target members = group(etcd)
  require cluster-healthy(members)
  step "Mark" on members { directory "{member.data_dir}.marked" }
}
"#;

/// The password of each cluster's user `root` is `pw-` and the cluster's name.
fn fleet_with_passwords() -> LocalFleet {
    let fleet = LocalFleet::new(&["east", "west"], "etcd_scheme=http\n");
    for (at, name) in fleet.names.iter().enumerate() {
        for words in
            [&format!("user add root:pw-{name}"), "user grant-role root root", "auth enable"]
        {
            let output = pinned_etcd::etcdctl()
                .arg(format!("--endpoints=127.0.0.1:{}", fleet.members.ports[at].0))
                .args(words.split(' '))
                .output()
                .unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        fleet.append(at, "etcd_username=root\n");
    }
    fleet
}

/// Answers one question for each cluster, and returns the output after them.
fn answering(fleet: &LocalFleet, words: &[&str]) -> String {
    let mut terminal = fleet.sandbox().on_terminal(&[], words);
    for _ in &fleet.names {
        let before = terminal.wait_for("password of");
        assert!(!before.contains("waiting"), "the view draws over the question: {before}");
        let question = "password of".to_owned() + &terminal.wait_for(": ");
        assert!(question.starts_with(PROMPT), "{question}");
        let cluster = &question[PROMPT.len()..];
        terminal.type_line(&format!("pw-{}", cluster.trim_end_matches(": ")));
    }
    let (code, output) = terminal.wait();
    assert!(code == 0 && !output.contains("pw-"), "{output}");
    output
}

#[runbook_test::needs(server)]
#[test]
fn asks_once_for_each_cluster() {
    let fleet = fleet_with_passwords();
    let output = answering(&fleet, &[&["exec", "backup"][..], &FLEET].concat());
    assert!(output.contains("2 clusters: 2 ok"), "{output}");

    fleet.sandbox().write("mark.etcdrb", RUNBOOK.as_bytes());
    let plan = ["plan", "mark.etcdrb", "-o", "mark.plan"];
    answering(&fleet, &[&plan[..], &FLEET].concat());
    answering(&fleet, &["exec", "mark.plan", "--yes"]);
    for member in ["e1", "e2"] {
        assert!(fleet.sandbox().path().join(member).join("data.marked").is_dir());
    }

    // One password for all is the operator's choice.
    let password = format!("pw-{}", fleet.names[0]);
    let output = fleet.sandbox().runbook_with(
        &[("ETCDCTL_PASSWORD", &password)],
        &[&["exec", "backup"][..], &FLEET].concat(),
    );
    assert!(row(&output, &fleet.names[0]).contains(" ok "));
    assert!(row(&output, &fleet.names[1]).contains(" FAILED "));
}
