//! No run gives up confirmed writes silently. etcd itself says which keys are left.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value as Json;

use crate::incidents::start;
use crate::local_cluster::LocalCluster;
use crate::support::{CommandOutput, Terminal};
use crate::transcripts::assert_shown;
use crate::versions::fill;

fn run(cluster: &LocalCluster, line: &str) -> CommandOutput {
    let line = format!("{line} -i {}.inv", cluster.ports.len());
    cluster.sandbox.runbook(&line.split(' ').collect::<Vec<_>>())
}

/// Returns all that the command has printed, on one line.
#[track_caller]
pub fn ends_with(code: i32, cluster: &LocalCluster, line: &str) -> String {
    let output = run(cluster, line);
    let text = output.stdout + &output.stderr;
    assert_eq!(output.code, code, "{line}: {text}");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

pub fn deployed(count: usize, variables: &str) -> LocalCluster {
    let cluster = LocalCluster::prepare(count, variables);
    ends_with(0, &cluster, "exec deploy --yes");
    cluster
}

pub fn put(cluster: &LocalCluster, prefix: &str, count: usize) {
    cluster.wait_for_leader();
    for n in 0..count {
        cluster.etcdctl(&["put", &format!("{prefix}{n}"), "v"]);
    }
}

pub fn count(cluster: &LocalCluster, prefix: &str) -> usize {
    let keys = cluster.etcdctl(&["get", prefix, "--prefix", "--keys-only"]);
    keys.split_whitespace().count()
}

pub fn file(cluster: &LocalCluster, n: usize, name: &str) -> PathBuf {
    cluster.sandbox.path().join(format!("e{n}/data/member/{name}"))
}

/// The cluster keeps its id.
pub fn start_empty(cluster: &LocalCluster, members: &[usize]) {
    members.iter().for_each(|n| cluster.kill(*n));
    for n in members {
        fs::remove_dir_all(file(cluster, *n, "")).unwrap();
        let config = cluster.sandbox.path().join(format!("e{n}/etcd.conf"));
        let text = fs::read_to_string(&config).unwrap();
        fs::write(config, text.replace("STATE=existing", "STATE=new")).unwrap();
        start(cluster, *n);
    }
}

/// A restore of a member that is down waits at its question, and the member takes more writes.
fn written_during_question() -> (LocalCluster, Terminal, String) {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup");
    cluster.kill(1);
    let mut terminal = cluster.sandbox.on_terminal(&[], &["exec", "restore", "-i", "1.inv", "-q"]);
    terminal.wait_for(" to continue");
    start(&cluster, 1);
    put(&cluster, "new", 3);
    let name = cluster.name();
    (cluster, terminal, name)
}

#[runbook_test::needs(server)]
#[test]
fn a_restore_is_not_resumed_over_a_cluster_that_has_healed() {
    let (cluster, terminal, _) = written_during_question();
    terminal.kill();
    let pid = cluster.pid(1);
    let status = run(&cluster, "status").stdout;
    assert!(status.contains("runbook rollback") && !status.contains("runbook resume"), "{status}");
    assert!(ends_with(5, &cluster, "resume last --yes").contains("quorum-lost"));
    assert_eq!((cluster.pid(1), count(&cluster, "new")), (pid, 3));
}

#[runbook_test::needs(server)]
#[test]
fn a_restore_loses_only_what_its_plan_has_shown() {
    let (cluster, mut terminal, name) = written_during_question();
    cluster.kill(1);
    terminal.type_line(&name);
    let (code, screen) = terminal.wait();
    assert_eq!(code, 5, "{screen}");
    ends_with(0, &cluster, "repair --yes");
    assert_eq!(count(&cluster, "new"), 3);
}

#[runbook_test::needs(server)]
#[test]
fn overrides_for_a_cluster_that_was_down_do_not_discard_its_new_writes() {
    let cluster = deployed(3, "");
    put(&cluster, "old", 3);
    (1..=3).for_each(|n| cluster.kill(n));
    let command = "exec recover-majority -i 3.inv -q -e survivor=etcd1 --override attested-dead --override behind-another --override discard-data --reason outage";
    let words: Vec<_> = command.split(' ').collect();
    let mut terminal = cluster.sandbox.on_terminal(&[], &words);
    terminal.wait_for(" to continue");
    (2..=3).for_each(|n| start(&cluster, n));
    start(&cluster, 1);
    put(&cluster, "new", 3);
    terminal.type_line(&cluster.name());
    let (code, screen) = terminal.wait();
    assert_eq!((code, count(&cluster, "new")), (5, 3), "{screen}");
}

/// Writes `restore.etcdrb` as a user's runbook that pauses on failure, with one more step.
fn own_restore(cluster: &LocalCluster, before: &str, program: &str) {
    let shipped = cluster.succeeds(&["view", "restore"]).stdout;
    let before = format!("step \"{before}\"");
    let root = cluster.sandbox.path().display();
    let step = format!(
        "step \"Own\" on members rolling 1 {{\nshell \"cd {root}; {program}\"\n}}\n{before}"
    );
    let text = shipped
        .replace(&before, &step)
        .replace("rollback before irreversible, else pause", "pause");
    cluster.sandbox.write("own.etcdrb", text.as_bytes());
}

#[runbook_test::needs(server)]
#[test]
fn a_refusal_after_the_stop_starts_the_members_again() {
    let cluster = deployed(3, "");
    ends_with(0, &cluster, "exec backup");
    put(&cluster, "new", 3);
    cluster.etcdctl(&["defrag", "--cluster"]);
    cluster.kill(2);
    cluster.kill(3);
    fs::rename(file(&cluster, 2, ""), cluster.sandbox.path().join("member")).unwrap();
    own_restore(&cluster, "Move old data away", "test ! -e member || mv member e2/data");
    let pid = cluster.pid(1);
    let text = ends_with(5, &cluster, "exec own.etcdrb --yes -q");
    assert!(text.contains("`etcd2` is at revision 6"), "{text}");
    assert!(![None, pid].contains(&cluster.pid(1)), "{text}");
    start(&cluster, 2);
    put(&cluster, "later", 1);
    assert_eq!(count(&cluster, "new"), 3);
}

#[runbook_test::needs(server)]
#[test]
fn repair_counts_the_data_that_a_failed_run_has_moved_away() {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup");
    put(&cluster, "new", 3);
    own_restore(&cluster, "Restore", "false");
    ends_with(2, &cluster, "exec own.etcdrb --yes --override restore-over-live --reason test");
    assert!(ends_with(3, &cluster, "repair --yes").contains("--override discard-data"));
    ends_with(5, &cluster, "rollback last --yes");
    put(&cluster, "later", 1);
    assert_eq!(count(&cluster, "new"), 3);
}

#[runbook_test::needs(server)]
#[test]
fn repair_offers_the_data_that_an_unlocked_run_has_moved_away() {
    let cluster = deployed(3, "");
    ends_with(0, &cluster, "exec backup");
    put(&cluster, "new", 3);
    own_restore(&cluster, "Restore", "false");
    ends_with(2, &cluster, "exec own.etcdrb --yes --override restore-over-live --reason test");
    ends_with(0, &cluster, "unlock last");

    let text = ends_with(3, &cluster, "repair --yes");
    let first = text.split("choice: runbook ").nth(1).unwrap_or_default();
    let command = first.split(" returns to the data").next().unwrap_or_default();
    assert!(command.contains("snapshot=etcd1:") && !command.contains("--override"), "{text}");
    ends_with(0, &cluster, &format!("{} --yes", command.replace(" -i 3.inv", "")));
    assert_eq!(count(&cluster, "new"), 3);
}

#[runbook_test::needs(server)]
#[test]
fn the_undo_of_a_deploy_spares_the_keys_of_clients() {
    let cluster = deployed(1, "");
    put(&cluster, "new", 1);
    assert!(ends_with(3, &cluster, "rollback last --yes").contains("--override discard-data"));
    assert_eq!(count(&cluster, "new"), 1);
    ends_with(5, &cluster, "rollback last --yes --override discard-data --reason test");
    assert_eq!(cluster.pid(1), None);
}

#[runbook_test::needs(server)]
#[test]
fn a_locked_database_is_not_moved() {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup");
    cluster.kill(1);
    let path = file(&cluster, 1, "snap/db");
    let database = fs::File::open(&path).unwrap();
    database.lock().unwrap();
    assert!(ends_with(3, &cluster, "exec restore --yes").contains("holds the lock"));
    run(&cluster, "exec restore --yes --override restore-over-live --reason test");
    assert!(fs::File::open(path).unwrap().try_lock().is_err());
}

#[runbook_test::needs(server)]
#[test]
fn prune_keeps_the_last_backup_before_a_loss() {
    let cluster = deployed(1, "backup_keep=daily 1d\n");
    put(&cluster, "old", 2);
    ends_with(0, &cluster, "exec backup");
    start_empty(&cluster, &[1]);
    // Neither the id nor the revision shows the loss.
    put(&cluster, "new", 8);
    // Backups of the same second are kept together, whether or not there was a loss.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert!(ends_with(2, &cluster, "exec backup").contains("was saved, but"));
    assert!(ends_with(0, &cluster, "backups prune").contains("2 kept, removed 0"));
    let forced = ends_with(0, &cluster, "backups prune --override discard-data --reason test");
    assert!(forced.contains("1 kept, removed 1"), "{forced}");
}

/// Each case has the number of a choice, and how many old and new keys it leaves.
fn check_choices(cases: &[(usize, usize, usize)]) {
    for &(choice, old, new) in cases {
        let cluster = deployed(3, "");
        put(&cluster, "old", 3);
        cluster.etcdctl(&["defrag", "--cluster"]);
        cluster.kill(3);
        start_empty(&cluster, &[1, 2]);
        put(&cluster, "new", 12);
        for line in ["repair --yes", "exec replace -e member=etcd3 --yes", "exec start"] {
            assert!(ends_with(3, &cluster, line).contains("`etcd3` is at revision 6"));
        }
        let text = run(&cluster, "status")
            .stdout
            .replace("3.inv", "prod.inv")
            .replace("=etcd3 --", "=etcd3\n    --");
        // What a choice loses has revisions, which vary.
        let shown = |line: &str| match line.split_once("; loses ") {
            Some((keeps, _)) => Some(format!("{keeps}; loses ...")),
            None if line.starts_with("choice:") || line.starts_with("    --") => {
                Some(line.to_owned())
            }
            None => None,
        };
        let choices: Vec<_> = text.lines().filter_map(shown).collect();
        let choices = choices.join("\n");
        assert_shown("docs/guides/troubleshoot.md", "choices", &choices);
        let status: Json =
            serde_json::from_str(&run(&cluster, "status --format json").stdout).unwrap();
        let command = status["advice"]["choices"][choice]["exec_command"].as_str().unwrap();
        cluster.succeeds(&command.split(' ').skip(1).chain(["--yes"]).collect::<Vec<_>>());
        assert_eq!((count(&cluster, "old"), count(&cluster, "new")), (old, new));
        assert_eq!(cluster.voters().len(), 3);
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_person_can_choose_the_old_data() {
    check_choices(&[(1, 3, 0)]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_person_can_choose_the_old_data"))]
#[test]
fn a_person_chooses_between_an_emptied_majority_and_the_old_data() {
    check_choices(&[(0, 0, 12), (1, 3, 0)]);
}

/// Three incidents, each on the cluster that the one before has left.
fn replays_the_log(version: &str) {
    let variables = "etcd_install=archive\netcd_archive=archives\netcd_extra={\"ETCD_SNAPSHOT_COUNT\": \"3\"}\n";
    let cluster = LocalCluster::prepare(1, variables);
    fill(&cluster.sandbox.path().join("archives"), &[version]);
    ends_with(0, &cluster, "exec deploy --yes");
    let incidents = [
        ("rm db", "an empty database"),
        ("truncate -s 9000 db", "snapshot.db.zst"),
        ("cp ../stale db", "more writes in its WAL"),
    ];
    for (n, (damage, base)) in incidents.into_iter().enumerate() {
        put(&cluster, &format!("key{n}/early"), 2);
        cluster.etcdctl(&["defrag"]);
        fs::copy(file(&cluster, 1, "snap/db"), file(&cluster, 1, "stale")).unwrap();
        if n == 1 {
            ends_with(0, &cluster, "exec backup");
        }
        put(&cluster, &format!("key{n}/late"), 9);
        cluster.etcdctl(&["del", &format!("key{n}/early0")]);
        cluster.kill(1);
        let shell =
            Command::new("sh").args(["-c", damage]).current_dir(file(&cluster, 1, "snap")).status();
        assert!(shell.unwrap().success());
        let text = ends_with(0, &cluster, "repair --yes -q");
        assert!(text.contains(base), "{text}");
        assert_eq!(count(&cluster, "key"), 10 * (n + 1), "{text}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn replays_the_log_onto_any_database_of_its_history() {
    replays_the_log("3.7.4");
}

#[runbook_test::needs(
    server,
    etcd_3_4,
    full_run(same_rule_as = "replays_the_log_onto_any_database_of_its_history")
)]
#[test]
fn replays_the_logs_of_older_versions() {
    ["3.4.23", "3.5.36", "3.6.17"].into_iter().for_each(replays_the_log);
}
