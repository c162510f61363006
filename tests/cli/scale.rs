//! `scale-up.etcdrb` and `scale-down.etcdrb` with real members.

use std::fs;

use crate::local_cluster::LocalCluster;

#[runbook_test::needs(server, full_run(same_rule_as = "operations::growing-3.7"))]
#[test]
fn grows_to_five_members_and_shrinks_to_three() {
    let cluster = LocalCluster::new(5, 3);
    cluster.etcdctl(&["put", "key", "kept"]);
    let up = ["exec", "scale-up", "-i", "5.inv", "--yes"];
    // Adds one of two new hosts, and doesn't touch the other.
    cluster.succeeds(&[&up[..], &["-e", "new=etcd5"]].concat());
    assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3", "etcd5"]);
    assert!(!cluster.sandbox.path().join("e4").exists());
    cluster.succeeds(&up);
    let all = ["etcd1", "etcd2", "etcd3", "etcd4", "etcd5"];
    assert_eq!(cluster.voters(), all);
    let again = cluster.succeeds(&up);
    let text = format!("{}{}", again.stdout, again.stderr);
    assert!(text.contains("Nothing to do: 5 members, as in the inventory"), "{text}");
    let conf = |n: usize| {
        fs::read_to_string(cluster.sandbox.path().join(format!("e{n}/etcd.conf"))).unwrap()
    };
    let initial = |n| {
        let lines = conf(n);
        lines.lines().find(|l| l.starts_with("ETCD_INITIAL_CLUSTER=")).unwrap().to_owned()
    };
    assert!((2..=5).all(|n| initial(n) == initial(1)));

    let down = ["exec", "scale-down", "-i", "5.inv", "-e", "member=etcd4,etcd5", "--yes"];
    cluster.succeeds(&down);
    assert_eq!(cluster.voters(), all[..3]);
    assert_eq!(cluster.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");
    assert!(
        (4..=5).all(|n| cluster.pid(n).is_none() && !initial(1).contains(&format!("etcd{n}=")))
    );
    let entries = fs::read_dir(cluster.sandbox.path().join("e4")).unwrap();
    let names = entries.map(|e| e.unwrap().file_name().into_string().unwrap());
    assert_eq!(names.filter(|n| n.starts_with("data")).count(), 1, "moved, not deleted");
    let again = cluster.succeeds(&down);
    assert!(format!("{}{}", again.stdout, again.stderr).contains("no changes were needed"));

    // They can be added again, in spite of their old certificates and data.
    cluster.succeeds(&up);
    assert_eq!(cluster.voters(), all);
}

#[runbook_test::needs(server)]
#[test]
fn refuses_invalid_changes() {
    let cluster = LocalCluster::new(6, 3);
    let down = |leaving: &str, messages: &[&str], code| {
        let leaving = format!("member={leaving}");
        let words = ["exec", "scale-down", "-i", "3.inv", "-e", &leaving, "--yes"];
        cluster.assert_refuses(code, &words, messages);
    };
    down("etcd9", &["the inventory has no host `etcd9`"], 10);
    down("etcd1,etcd2,etcd3", &["the target `rest` is empty"], 10);

    // A data directory that isn't empty.
    fs::create_dir_all(cluster.sandbox.path().join("e4/data/member")).unwrap();
    let up = |inventory: &str, messages: &[&str]| {
        cluster.assert_refuses(3, &["exec", "scale-up", "-i", inventory, "--yes"], messages);
    };
    up("4.inv", &["refused by data-dir-empty", "on `etcd4` holds"]);
    fs::remove_dir_all(cluster.sandbox.path().join("e4/data")).unwrap();

    // `new` must name hosts of the group that aren't members yet.
    let named = |host: &str, messages: &[&str], code| {
        let new = format!("new={host}");
        cluster.assert_refuses(
            code,
            &["exec", "scale-up", "-i", "4.inv", "-e", &new, "--yes"],
            messages,
        );
    };
    let listed = "`etcd2` is already a member of the cluster";
    named("etcd2", &[listed, "`-e new=HOST`. Without `new`"], 3);
    named("etcd9", &["the inventory has no host `etcd9`"], 10);
    named("", &["is not a list of hosts of the group `etcd`"], 10);

    // A member that isn't in the inventory.
    let foreign = "member `etcd3` is on none of the known hosts";
    up("2.inv", &[foreign, "set `etcd_name` there to its name"]);

    // The plan warns of an even number of members.
    let plan = cluster.succeeds(&["plan", "scale-up", "-i", "4.inv"]);
    let flat = plan.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    let even =
        "4 members afterwards tolerate the loss of 1, as 3 would: an even number adds no safety";
    assert!(flat.contains(even), "{}", plan.stdout);
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "refuses_bad_states_before_any_change, operations::growing-3.7")
)]
#[test]
fn requires_a_healthy_cluster() {
    let cluster = LocalCluster::new(6, 3);
    let down = |leaving: &str, messages: &[&str], code| {
        let leaving = format!("member={leaving}");
        let words = ["exec", "scale-down", "-i", "3.inv", "-e", &leaving, "--yes"];
        cluster.assert_refuses(code, &words, messages);
    };
    let up = |inventory: &str, messages: &[&str]| {
        cluster.assert_refuses(3, &["exec", "scale-up", "-i", inventory, "--yes"], messages);
    };
    // A learner that someone else added.
    let url = format!("--peer-urls=https://127.0.0.1:{}", cluster.ports[3].1);
    cluster.etcdctl(&["member", "add", "etcd4", &url, "--learner"]);
    let learner = "is a learner that was never promoted";
    up("4.inv", &[learner, "repair the cluster first"]);
    up("5.inv", &[learner]);
    cluster.succeeds(&["exec", "scale-down", "-i", "4.inv", "-e", "member=etcd4", "--yes"]);
    assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3"]);

    // A member that is already down.
    cluster.kill(3);
    cluster.wait_for_leader();
    down(
        "etcd1",
        &["without `etcd1`, 1 of 2 voters are healthy, 2 needed for quorum", "remove fewer"],
        3,
    );
    up("4.inv", &["`etcd3` is down", "repair the cluster first"]);
    cluster.succeeds(&["exec", "scale-down", "-i", "3.inv", "-e", "member=etcd3", "--yes"]);
    assert_eq!(cluster.voters(), ["etcd1", "etcd2"]);
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "removes_a_new_member_if_it_fails_to_start, deploy_leads_to_scale_up_which_copies_the_binaries"
    )
)]
#[test]
fn rolls_back_to_a_single_member() {
    let cluster = LocalCluster::new(3, 1);
    cluster.etcdctl(&["put", "key", "kept"]);
    // The second new member can't start. By then, the first one is a voter: it's removed before its
    // process stops.
    let (client, _) = cluster.ports[2];
    let text = fs::read_to_string(cluster.sandbox.path().join("3.inv")).unwrap();
    let broken = text.replace(
        &format!("etcd_client_port={client}"),
        &format!(
            "etcd_client_port={client} etcd_extra='{{\"ETCD_LISTEN_METRICS_URLS\": \"nonsense\"}}'"
        ),
    );
    cluster.sandbox.write("broken.inv", broken.as_bytes());
    let output = cluster.sandbox.runbook(&["exec", "scale-up", "-i", "broken.inv", "--yes"]);
    assert_ne!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert_eq!(cluster.voters(), ["etcd1"], "{}{}", output.stdout, output.stderr);
    cluster.etcdctl(&["put", "key", "kept on"]);
    assert!((2..=3).all(|n| cluster.pid(n).is_none()));
    cluster.succeeds(&["exec", "scale-up", "-i", "3.inv", "--yes"]);
    assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_declared_learner_is_not_deployed_as_a_voter() {
    let cluster = LocalCluster::prepare(4, "");
    let sandbox = &cluster.sandbox;
    let text = fs::read_to_string(sandbox.path().join("4.inv")).unwrap();
    sandbox.write("4.inv", text.replace("etcd4 ", "etcd4 etcd_learner=true ").as_bytes());
    sandbox
        .runbook(&["exec", "deploy", "-i", "4.inv", "--yes"])
        .assert_stderr(10, &["`etcd4` has `etcd_learner`", "scale-up"]);
    assert!(!sandbox.path().join("e1").exists());
}

#[runbook_test::needs(server)]
#[test]
fn a_declared_learner_gets_no_vote() {
    let cluster = LocalCluster::new(3, 1);
    for name in ["2.inv", "3.inv"] {
        let text = fs::read_to_string(cluster.sandbox.path().join(name)).unwrap();
        cluster.sandbox.write(name, text.replace("etcd2 ", "etcd2 etcd_learner=true ").as_bytes());
    }
    cluster.succeeds(&["exec", "scale-up", "-i", "2.inv", "--yes"]);
    cluster.succeeds(&["repair", "-i", "2.inv", "--yes"]);
    assert_eq!(cluster.voters(), ["etcd1"]);
    assert!(cluster.etcdctl(&["member", "list"]).contains(", started, etcd2, "));

    let up = ["exec", "scale-up", "-i", "3.inv", "--yes"];
    cluster.assert_refuses(10, &up, &["has to join as a learner"]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_declared_learner_gets_no_vote"))]
#[test]
fn a_declared_learner_joins_and_stays_one() {
    let cluster = LocalCluster::new(5, 3);
    let sandbox = &cluster.sandbox;
    for name in ["4.inv", "5.inv"] {
        let text = fs::read_to_string(sandbox.path().join(name)).unwrap();
        sandbox.write(
            &format!("learner-{name}"),
            text.replace("etcd4 ", "etcd4 etcd_learner=true ").as_bytes(),
        );
    }
    let run =
        |words: &[&str]| cluster.succeeds(&[words, &["-i", "learner-4.inv", "--yes"]].concat());
    let assert_is_learner = || {
        assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3"]);
        assert!(cluster.etcdctl(&["member", "list"]).contains(", started, etcd4, "));
        cluster.succeeds(&["status", "-i", "learner-4.inv"]);
    };
    run(&["exec", "scale-up"]);
    run(&["exec", "deploy"]);
    assert_is_learner();
    let undeclared = sandbox.runbook(&["repair", "-i", "4.inv", "--dry-run"]);
    assert!(undeclared.stdout.contains("can't vote yet"), "{}", undeclared.stdout);

    let before = cluster.pid(4);
    run(&["repair"]);
    run(&["exec", "maintain", "-e", "reclaim=0"]);
    assert_eq!(cluster.pid(4), before);
    run(&["exec", "rolling-restart"]);
    assert_ne!(cluster.pid(4), before);
    run(&["exec", "configure", "-e", "set=snapshot-count=5000"]);
    cluster.kill(4);
    run(&["repair"]);
    assert_is_learner();

    // etcd allows one learner by default, and each new member is one at first.
    for words in [
        &["exec", "scale-up", "-i", "learner-5.inv"][..],
        &["exec", "replace", "-i", "learner-4.inv", "-e", "member=etcd2"],
    ] {
        cluster.assert_refuses(
            10,
            &[words, &["--yes"]].concat(),
            &["has to join as a learner", "ETCD_MAX_LEARNERS=2"],
        );
    }
    run(&["exec", "replace", "-e", "member=etcd4"]);
    assert_is_learner();
}

#[runbook_test::needs(server)]
#[test]
fn a_limit_that_leaves_out_a_newcomer_is_refused_before_any_change() {
    let cluster = LocalCluster::new(5, 3);
    let up = ["exec", "scale-up", "-i", "5.inv", "--yes", "-l", "!etcd5"];
    let output = cluster.sandbox.runbook(&up);
    let text = format!("{}{}", output.stdout, output.stderr);
    assert_eq!(output.code, 3, "{text}");
    assert!(text.contains("in vain") && text.contains("new=HOST"), "{text}");
    assert_eq!(cluster.voters().len(), 3);
    assert!(!cluster.sandbox.path().join("e4").exists());
}

#[runbook_test::needs(server)]
#[test]
fn a_limit_leaves_no_half_of_a_replacement() {
    let cluster = LocalCluster::new(4, 3);
    let replace = "replace -i 4.inv -e member=etcd2";
    for (words, code, text) in [
        (format!("{replace} -e with=etcd4 -l !etcd4"), 10, "keeps etcd4 from joining"),
        (format!("{replace} -l etcd2"), 10, "doesn't remove etcd2"),
        (format!("{replace} -l etcd4 -e with=etcd4"), 10, "doesn't remove etcd2"),
        ("scale-down -i 4.inv -e member=etcd2 -l !etcd2".to_owned(), 10, "doesn't remove etcd2"),
        ("scale-up -i 4.inv -l !etcd4".to_owned(), 3, "in vain"),
    ] {
        let words = format!("exec {words} --yes");
        let output = cluster.sandbox.runbook(&words.split(' ').collect::<Vec<_>>());
        let screen = format!("{}{}", output.stdout, output.stderr);
        assert!(output.code == code && screen.contains(text), "{words}: {}: {screen}", output.code);
    }
    assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_limit_drops_no_compaction() {
    let cluster = LocalCluster::new(3, 3);
    for host in ["etcd1", "etcd2", "etcd3"] {
        let answer = cluster.etcdctl(&["put", "key", "old", "-w", "json"]);
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        (0..3).for_each(|_| drop(cluster.etcdctl(&["put", "key", "new"])));
        let words = format!("exec maintain -i 3.inv -e compact=true -e keep=1 -l {host}");
        cluster.succeeds(&words.split(' ').collect::<Vec<_>>());

        let status = cluster.etcdctl(&["endpoint", "hashkv", "-w", "json"]);
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        let compacted = status[0]["HashKV"]["compact_revision"].as_i64();
        assert!(compacted > answer["header"]["revision"].as_i64(), "{host}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_restore_names_the_member_that_a_short_inventory_leaves_behind() {
    let cluster = LocalCluster::new(3, 3);
    cluster.write_inventory("short.inv", &[1, 2], "");
    let backup = cluster.succeeds(&["exec", "backup", "-i", "short.inv", "-e", "to=b.db"]);
    assert!(!backup.stderr.contains("even number"), "{}", backup.stderr);

    let restore = "exec restore -i short.inv -e snapshot=b.db --yes --override restore-over-live --reason test";
    let mut words: Vec<_> = restore.split(' ').collect();
    let refused = cluster.sandbox.runbook(&words);
    refused.assert_stderr(3, &["old-voters-stopped", "also has `etcd3`"]);

    words.extend(["--override", "attested-dead"]);
    let output = cluster.succeeds(&words);
    output.assert_stderr(0, &["(3 -> 2 members)", "to do: stop etcd on `etcd3`"]);
    assert!(cluster.pid(3).is_some(), "etcd3 no longer runs");
}
