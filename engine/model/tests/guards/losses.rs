//! What a plan puts at stake, what it loses, and whether that loss is still the accepted one.

use runbook_model::action::Action;
use runbook_model::auth::{AuthState, AuthUser};
use runbook_model::data::{Gap, Kept, Loss, Mark, Stage, Stake, StoredUsers, UserLoss};
use runbook_model::keys::KeyName;
use runbook_model::plan::{
    Change, HostWork, OnFailure, OnUnreachable, Plan, PlanItem, PlanStep, PlannedAction, Strategy,
};
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::{DiskReading, StoredLog};
use runbook_model::view::View;
use serde_json::json;

use crate::support::*;

fn action(word: &str) -> Action {
    let mut json = json!({
        "unit": "etcd", "manager": "systemd", "wait_s": 1, "data_dir": DATA, "aside": "/aside",
        "source": "s.db", "dest": "/up", "access": {"mode": 384}, "secret": false, "member": "etcd2",
        "tool": "etcdutl", "snapshot": "/up", "name": "n", "initial_cluster": "", "token": "t",
        "peer_url": "", "owner": "etcd", "skip_hash_check": false, "state": "running",
        "origin": running(1).data_dirs[DATA].origin,
    });
    let (name, field, value) = match word {
        "start" | "join" | "started" => ("service", "state", "running"),
        "stop" => ("service", "state", "stopped"),
        "start-other" => ("service", "unit", "nginx"),
        "archive" => ("archive-data-dir", "data_dir", DATA),
        "restore" => ("restore-data-dir", "data_dir", DATA),
        "upload" => ("upload", "dest", "/up"),
        "upload-other" => ("upload", "dest", "/other"),
        "save" => ("save-snapshot", "dest", "s.db"),
        "save-other" => ("save-snapshot", "dest", "other.db"),
        other => panic!("no action `{other}`"),
    };
    (json["action"], json[field]) = (json!(name), json!(value));
    serde_json::from_value(json).unwrap()
}

/// Steps such as `stop 12, start 1`: an action, and its hosts. `started` finds the member running,
/// and `join` starts a new one, whose undo moves its data away.
fn plan(steps: &str) -> Plan {
    let view = healthy_cluster(3);
    let step = |(number, text): (usize, &str)| {
        let (word, hosts) = text.split_once(' ').unwrap();
        let found = String::new();
        let planned = PlannedAction {
            action: action(word),
            summary: String::new(),
            change: if word == "started" { Change::None { found } } else { Change::Opaque },
            undo: (word == "join").then(|| action("archive")).into_iter().collect(),
            place: Default::default(),
        };
        let work = |digit: u8| HostWork {
            host: host((digit - b'0').into()),
            actions: vec![planned.clone()],
        };
        let json = json!({
            "number": number, "title": word, "place": planned.place, "strategy": Strategy::Parallel,
            "leader_last": false, "timeout_ms": 1, "retries": 0, "retry_pause_ms": 0,
            "on_unreachable": OnUnreachable::Fail, "requires": [], "ensures": [],
            "work": hosts.bytes().map(work).collect::<Vec<_>>(), "quorum_after": view.quorum(),
        });
        PlanItem::Step(Box::new(serde_json::from_value::<PlanStep>(json).unwrap()))
    };
    let json = json!({
        "version": 1, "tool": "", "run": "", "runbook": "", "about": "", "sources": [], "cluster": "",
        "parameters": [], "targets": {}, "members": view.specs, "quorum_before": view.quorum(),
        "requires": [], "items": (1..).zip(steps.split(", ")).map(step).collect::<Vec<_>>(),
        "on_failure": OnFailure::Pause, "failure_steps": [], "warnings": [],
    });
    serde_json::from_value(json).unwrap()
}

fn stake(hosts: &[usize], kept: Kept) -> Stake {
    let hosts = hosts.iter().copied().map(host).collect();
    Stake { hosts, kept }
}

fn snapshot_file() -> Kept {
    let path = Some("s.db".to_owned());
    Kept::Snapshot { path }
}

fn survivor(path: &str) -> Kept {
    let host = host(2);
    let path = path.to_owned();
    Kept::Survivor { host, path }
}

#[test]
fn the_stake_follows_from_the_actions() {
    let unknown_file = Kept::Snapshot { path: None };
    for (steps, hosts, kept) in [
        ("stop 1, start 1", &[][..], Kept::Elected),
        ("start-other 1, started 2, join 3", &[], Kept::Elected),
        ("start 12", &[1, 2], Kept::Elected),
        ("stop 3, archive 3, start 3", &[3], Kept::Others),
        ("start 1, archive 3", &[3], Kept::Others),
        ("archive 123", &[1, 2, 3], Kept::Nothing),
        ("upload-other 1, archive 1, restore 1", &[1], unknown_file),
        ("save-other 1, upload 1, archive 12, restore 1", &[1, 2], snapshot_file()),
        ("save 1, upload 1, archive 12, restore 1", &[1, 2], survivor("s.db")),
    ] {
        let expected = (!hosts.is_empty()).then(|| stake(hosts, kept));
        assert_eq!(Stake::of(&plan(steps)), expected, "{steps}");
    }
}

#[test]
fn a_start_before_a_move_begins_a_new_stage() {
    let stages = Stage::all(&plan("archive 2, start 2, stop 3, archive 3, start 3"));
    let stage = |steps, n| Stage { steps, stake: stake(&[n], Kept::Others) };
    assert_eq!(stages, [stage(0..3, 2), stage(3..usize::MAX, 3)]);
    let at_risk = |view: View| [0, 1].map(|n| stages[n].stake_before_run(&view).hosts.len());
    assert_eq!(at_risk(healthy_cluster(3)), [1, 0]);
    assert_eq!(at_risk(three(|view| stop(view, 3))), [1, 1]);
    let restore = plan("archive 2, restore 2, start 2, archive 3");
    assert_eq!(Stage::all(&restore).len(), 1);
}

#[test]
fn each_stake_reads_what_it_compares() {
    let specs = healthy_cluster(3).specs;
    let quick = DiskReading::QUICK_BYTES;
    for (stake, replicas, bytes, is_chosen, file) in [
        (stake(&[1], Kept::Others), false, u64::MAX, false, None),
        (stake(&[1, 2, 3], Kept::Others), true, u64::MAX, false, None),
        (stake(&[1, 2, 3], Kept::Nothing), false, 0, true, None),
        (stake(&[1], Kept::Elected), false, quick, false, None),
        (stake(&[1], snapshot_file()), false, u64::MAX, true, Some("s.db")),
        (stake(&[1], survivor("x.db")), true, u64::MAX, false, Some("x.db")),
    ] {
        let needs = stake.needs(&specs);
        assert_eq!((needs.disks_of_replicas, needs.compared_bytes), (replicas, bytes));
        assert_eq!(needs.query.hash_at.is_some(), stake.kept == Kept::Others);
        assert_eq!((stake.is_chosen(), stake.snapshot()), (is_chosen, file));
    }
}

/// Stopped members with these databases, and a snapshot with `ab`.
fn with_disks(keys: [&str; 3]) -> View {
    let mut view = three(all_down);
    for (n, keys) in (1..).zip(keys) {
        view.stored.insert(host(n), Ok(disk(database(keys), None)));
    }
    view.snapshot_data.insert("s.db".into(), database("ab"));
    view
}

fn add_backup(view: &mut View, path: &str, keys: &str) {
    view.backups.push(KnownBackup {
        id: keys.to_owned(),
        path: path.to_owned(),
        database: Some(database(keys)),
        ..KnownBackup::default()
    });
}

#[test]
fn gaps_say_what_is_lost() {
    let mut view = with_disks(["abc", "abcd", ""]);
    add_backup(&mut view, "s.db", "abcdef");
    add_backup(&mut view, "b.db", "abcde");
    let risks = |kept| -> Vec<_> {
        let gaps = stake(&[1, 3], kept).gaps(&view);
        gaps.iter().map(Gap::consequence).collect()
    };
    assert_eq!(
        risks(snapshot_file()),
        [
            "`etcd1` is at revision 4, the snapshot at revision 3: 1 revision is lost",
            "the backup abcde is at revision 6, the snapshot at revision 3: 3 revisions are lost"
        ]
    );
    assert_eq!(risks(survivor("s.db")), risks(snapshot_file()));
    assert_eq!(risks(survivor("unsaved.db")).len(), 2, "only the backups");
    assert!(risks(Kept::Others).is_empty());
    assert_eq!(
        risks(Kept::Nothing)[0],
        "`etcd1` is at revision 4, and no member keeps its data: 3 revisions are lost"
    );
    assert_eq!(
        risks(Kept::Snapshot { path: None }),
        ["`etcd1` may have newer data: the data that replaces it couldn't be read"]
    );
}

#[test]
fn a_restore_over_a_working_cluster_names_the_cluster() {
    let gaps = stake(&[2], snapshot_file()).gaps(&healthy_cluster(3));
    assert_eq!(gaps[0].host, Some(host(2)));
    assert!(gaps[0].risk().starts_with("the cluster is at revision 10"));
}

#[test]
fn a_loss_is_counted_against_the_newest_copy_of_each_history() {
    let counted = |view: &View, kept| -> Vec<_> {
        let stake = stake(&[1, 2, 3], kept);
        let copies = stake.counted_copies(view);
        copies.iter().map(|copy| copy.source.to_string()).collect()
    };
    let mut view = with_disks(["abc", "abcd", "ab"]);
    assert_eq!(counted(&view, snapshot_file()), ["`etcd2`"]);
    assert!(counted(&view, Kept::Others).is_empty());
    add_backup(&mut view, "x.db", "xyz");
    assert_eq!(counted(&view, snapshot_file()), ["`etcd2`", "the backup xyz"]);
    add_backup(&mut view, "b.db", "abcde");
    let backups = ["the backup xyz", "the backup abcde"];
    assert_eq!(counted(&view, snapshot_file()), backups);
    // Clients may still write to a cluster that is empty now.
    let empty = three(|view| (1..=3).for_each(|n| status(view, n).revision = 1));
    assert_eq!(counted(&empty, snapshot_file()), ["`etcd1`"]);
    assert!(counted(&empty, survivor("s.db")).is_empty());
}

#[test]
fn a_missing_volume_may_have_data() {
    let mut view = with_disks(["a", "a", ""]);
    let dir = facts(&mut view, 3).data_dirs.get_mut(DATA).unwrap();
    dir.missing_mount = Some("/var/lib".into());
    let stake = stake(&[2, 3], Kept::Others);
    let why = "its volume /var/lib isn't mounted".to_owned();
    assert_eq!(stake.unread_disks(&view).collect::<Vec<_>>(), [(&host(3), why)]);
    let gaps = stake.gaps(&view);
    assert!(gaps[0].is_unknown() && !gaps[0].is_other_history() && gaps[0].needs_consent);
}

#[test]
fn a_member_only_joins_a_cluster_that_has_its_confirmed_writes() {
    let long = "abcdefghijkl";
    for (started, cluster_id, gaps) in [(3, CLUSTER, 1), (3, 0xc2, 0), (2, CLUSTER, 0)] {
        let own_log = StoredLog { cluster_id, ..log(long, 2, 12) };
        let mut view = three(|view| stop(view, 3));
        let stored = disk(database(long), Some(own_log));
        view.stored.insert(host(3), Ok(stored));
        assert_eq!(stake(&[started], Kept::Elected).gaps(&view).len(), gaps);
    }
}

#[test]
fn an_accepted_loss_ends_with_the_last_write_that_the_plan_saw() {
    let state = |applied: &str, logged: Option<&str>| {
        let mut view = three(all_down);
        let stored = disk(database(applied), logged.map(|keys| log(keys, 2, 1)));
        view.stored.insert(host(1), Ok(stored));
        view
    };
    let loss = Loss {
        is_read_in_run: false,
        host: host(1),
        lacks: None,
        until: Some(Mark::of(&host(1), &state("a", Some("ab")))),
    };
    for (applied, logged, holds, is_unchanged) in [
        ("a", Some("ab"), true, true),
        ("ab", Some("ab"), true, true),
        ("a", None, true, false),
        ("", None, true, false),
        ("a", Some("abc"), false, false),
        ("x", Some("ab"), false, false),
        ("ab", None, false, false),
    ] {
        let view = state(applied, logged);
        let found = (loss.still_holds(&view), loss.is_unchanged(&view));
        assert_eq!(found, (holds, is_unchanged), "{applied} {logged:?}");
    }
}

#[test]
fn an_unreadable_disk_only_goes_if_the_plan_said_so() {
    let mut view = three(all_down);
    view.stored.insert(host(1), Err("input/output error".into()));
    let seen = Mark::of(&host(1), &with_disks(["a"; 3]));
    for (lacks, until, holds) in [
        (None, None, true),
        (Some("unknown"), Some(Mark::default()), true),
        (None, Some(Mark::default()), false),
        (Some("1 revision"), Some(seen), false),
    ] {
        let host = host(1);
        let lacks = lacks.map(str::to_owned);
        let loss = Loss { is_read_in_run: false, host, lacks, until };
        assert_eq!(loss.still_holds(&view), holds, "{loss:?}");
    }
}

#[test]
fn passwords_only_differ_between_revisions() {
    let sums = |text: &str| {
        let entry = |word: &str| (KeyName(word[..1].into()), word[1..].parse().ok());
        text.split(' ').map(entry).collect()
    };
    let users = |revision, users, passwords, roles| StoredUsers {
        is_enabled: true,
        revision: Some(revision),
        users: sums(users),
        passwords: sums(passwords),
        roles: sums(roles),
    };
    let kept = users(1, "a1 b1 c1 d1", "a1 c1", "r1 s1");
    for (revision, changed) in [(1, "b"), (2, "bc")] {
        let mut loss = UserLoss::default();
        loss.add(&kept, &users(revision, "a1 b2 c1 e1", "a1 c2", "r1 s2 t1"));
        let lost =
            [loss.users, loss.deleted_users, loss.changed_users, loss.roles, loss.changed_roles];
        let lost = lost.map(|names| names.into_iter().collect::<String>());
        assert_eq!(lost, ["e", "d", changed, "t", "s"]);
    }
    let mut state = AuthState::default();
    assert!(StoredUsers::from(&state).is_empty());
    state.users.insert("a".into(), AuthUser::default());
    let named = StoredUsers::from(&state);
    assert!(!named.is_empty() && named.users == sums("a") && named.revision.is_none());
}

#[test]
fn a_disk_that_only_the_run_reads_never_goes_unread() {
    let mut view = three(all_down);
    view.stored.insert(host(1), Err("I/O error".into()));
    let loss = Loss {
        is_read_in_run: true,
        host: host(1),
        lacks: Some("unknown".to_owned()),
        until: Some(Mark::default()),
    };
    assert!(!loss.still_holds(&view));
}

#[test]
fn the_loss_of_a_pod_ends_with_the_revision_that_the_plan_saw() {
    let view = with_disks(["ab"; 3]);
    let revision = view.held_data(&host(1)).unwrap().database.revision;
    for (later, holds, is_unchanged) in [(-1, false, false), (0, true, true), (1, true, false)] {
        let until = Mark { revision: Some(revision + later), ..Mark::default() };
        let loss = Loss { is_read_in_run: false, host: host(1), lacks: None, until: Some(until) };
        let found = (loss.still_holds(&view), loss.is_unchanged(&view));
        assert_eq!(found, (holds, is_unchanged), "{later}");
    }
}

#[test]
fn only_the_first_entry_of_a_term_needs_no_replay() {
    for (keys, last_index, terms, has_applied_all) in [
        ("ab", 2, vec![1], true),
        ("ab", 3, vec![1, 3], true),
        ("ab", 3, vec![1], false),
        ("ab", 4, vec![1, 3], false),
        ("abc", 3, vec![1, 3], false),
    ] {
        let own_log = StoredLog {
            last_index,
            terms: terms.iter().copied().zip(2..).collect(),
            ..log(keys, 2, 2)
        };
        let mut view = three(all_down);
        view.stored.insert(host(1), Ok(disk(database("ab"), Some(own_log))));
        let first = host(1);
        let copy = view.held_data(&first).unwrap();
        assert_eq!(copy.has_applied_all(), has_applied_all, "{keys} {terms:?}");
    }
}
