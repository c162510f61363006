//! Every guard in many states of a cluster, and what each guard has observed for it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use runbook_model::cluster::{Alarm, Member, MemberProbe, SilentCause};
use runbook_model::container::{ContainerFacts, ContainerObstacle};
use runbook_model::facts::{DataDirFacts, EtcdProcess, FileFacts, FileKind, Listener};
use runbook_model::guard::{Guard, PlannedVerdict, Verdict, all_queried, evaluate, needs};
use runbook_model::host::{Scheme, ServiceManager};
use runbook_model::peer_tls::RefusedCertificate;
use runbook_model::view::{Coverage, SnapshotFacts, View};
use serde_json::{Value, json};

use crate::support::*;

/// Each guard takes the arguments that it has, and ignores the others.
fn guards() -> Vec<(&'static str, Guard)> {
    const NAMES: &str = "reachable quorum-safe quorum-lost snapshot-verified snapshot-fits \
        snapshot-hashed snapshot-owned snapshot-uncorrupted snapshot-within-quota \
        snapshot-grants-access one-cluster room-to-defragment disk-free cluster-healthy same-hash \
        all-stopped data-dir-empty ports-free clocks-agree no-alarm cluster-formed cluster-absent \
        installation-matches safe-to-restart definition-kept files-usable access-granted \
        foreign-files-kept restored-from tools-present any-serving revision-at-least certs-valid \
        certs-renewable certificates-usable certificates-served membership-settled removal-safe \
        all-unlisted data-present data-readable data-kept below-quota furthest-ahead \
        inventory-matches chosen all-serving no-corruption version-runs same-version \
        no-known-faults upgradable downgradable members-startable data-fits writable fits-size \
        fsync-within revision-bumps peers-reachable etcd-servers-match old-voters-stopped";
    let hosts = all(3);
    let third = [host(3)];
    let mut json = json!({
        "members": hosts, "hosts": hosts, "apis": third, "watchers": third, "installs": third,
        "stopping": third, "leaving": third, "joining": third, "chosen": third, "host": host(3),
        "snapshot": {"from": "file", "path": "s.db"}, "quotas": {"etcd3": 1 << 20},
        "stake": {"hosts": third, "kept": {"data": "others"}}, "accepts_certificates": true,
        "files": [{"host": host(3), "path": "/etc/etcd.env", "lost": ["A=1"]}],
        "bytes": 1 << 20, "revision": 10, "within_s": 86_400, "limit_ms": 10, "bump": 1,
        "tools": ["etcdctl"], "version": "3.5.16", "versions": ["3.5.36"], "size": "small",
        "run": "r1", "change": "its image", "problem": "etcd can't read it", "value": true,
    });
    let guard = |name| {
        json["guard"] = json!(name);
        json["path"] = json!((name != "disk-free").then_some("s.db"));
        (name, serde_json::from_value(json.clone()).unwrap())
    };
    NAMES.split(' ').map(guard).collect()
}

type State = (&'static str, fn(&mut View));

fn each_status(view: &mut View, change: impl Fn(&mut runbook_model::cluster::MemberStatus)) {
    for probe in view.cluster.members.values_mut() {
        if let MemberProbe::Serving(status) = probe {
            change(status);
        }
    }
}

fn relist(view: &mut View, change: impl Fn(&mut Vec<Member>)) {
    each_status(view, |status| change(status.members.as_mut().unwrap()));
}

fn raise(view: &mut View, kind: &str, member_id: u64) {
    let kind = kind.to_owned();
    let alarm = Alarm { member_id, kind };
    each_status(view, |status| status.alarms.push(alarm.clone()));
}

fn add_stranger(view: &mut View, name: &str, is_learner: bool) {
    let stranger = Member {
        id: 9,
        name: name.to_owned(),
        peer_urls: vec!["https://198.18.0.19:2380".to_owned()],
        client_urls: Vec::new(),
        is_learner,
    };
    relist(view, |members| members.push(stranger.clone()));
}

fn make_learner(view: &mut View, n: usize) {
    relist(view, |members| members[n - 1].is_learner = true);
    let own = status(view, n);
    (own.is_learner, own.members, own.hash) = (true, None, None);
}

fn lose_leader(view: &mut View) {
    each_status(view, |status| status.leader = 0);
}

fn saved(view: &mut View) -> &mut SnapshotFacts {
    view.snapshots.get_mut("s.db").unwrap()
}

fn dir(view: &mut View, n: usize) -> &mut DataDirFacts {
    facts(view, n).data_dirs.get_mut(DATA).unwrap()
}

#[rustfmt::skip]
const FAILURES: &[State] = &[
    ("etcd2 is stopped", |v| stop(v, 2)),
    ("etcd3 is stopped", |v| stop(v, 3)),
    ("etcd2 is cut off", |v| cut_off(v, 2)),
    ("etcd2 refuses the certificate", |v| silence(v, 2, SilentCause::CertificateRefused)),
    ("etcd2 listens elsewhere", |v| silence(v, 2, SilentCause::Elsewhere)),
    ("etcd2 has no leader", |v| status(v, 2).leader = 0),
    ("etcd3 has no leader", |v| status(v, 3).leader = 0),
    ("etcd2 has another leader", |v| status(v, 2).leader = 2),
    ("etcd3 has another leader", |v| status(v, 3).leader = 3),
    ("etcd2 reports an error", |v| status(v, 2).errors.push("slow disk".into())),
    ("nobody has a leader", lose_leader),
    ("two are stopped", |v| { stop(v, 2); stop(v, 3); lose_leader(v) }),
    ("two are stopped, etcd1 hasn't noticed", |v| { stop(v, 2); stop(v, 3) }),
    ("one is stopped, one cut off", |v| { stop(v, 2); cut_off(v, 3); lose_leader(v) }),
    ("one is stopped, one has no route", |v| { stop(v, 2); silence(v, 3, SilentCause::NoRoute); lose_leader(v) }),
    ("all are stopped", all_down),
    ("two are cut off, etcd1 hasn't noticed", |v| { cut_off(v, 2); cut_off(v, 3) }),
    ("etcd2 wasn't queried", |v| drop(v.cluster.members.remove(&host(2)))),
    ("only etcd1 was queried", |v| v.cluster.members.retain(|own, _| *own == host(1))),
    ("etcd2 denies access", |v| {
        let own = status(v, 2);
        (own.denied, own.members, own.hash) = (Some("no user".into()), None, None);
    }),
];

#[rustfmt::skip]
const MEMBERSHIPS: &[State] = &[
    ("etcd3 isn't a member", |v| { wipe(v, 3); relist(v, |m| m.truncate(2)) }),
    ("etcd3 answers, but isn't listed", |v| relist(v, |m| m.truncate(2))),
    ("etcd2 never started", |v| { wipe(v, 2); relist(v, |m| m[1].name.clear()) }),
    ("etcd3 never started", |v| { wipe(v, 3); relist(v, |m| m[2].name.clear()) }),
    ("etcd2 is a learner", |v| make_learner(v, 2)),
    ("etcd3 is a learner", |v| make_learner(v, 3)),
    ("etcd2 is a permanent learner", |v| { make_learner(v, 2); v.specs.get_mut(&host(2)).unwrap().is_learner = true }),
    ("etcd2 should be a learner", |v| v.specs.get_mut(&host(2)).unwrap().is_learner = true),
    ("etcd2 has another name", |v| relist(v, |m| m[1].name = "other".into())),
    ("etcd2 has another peer URL", |v| relist(v, |m| m[1].peer_urls = vec!["https://old:2380".into()])),
    ("there is a fourth voter", |v| add_stranger(v, "etcd9", false)),
    ("there is an unstarted learner", |v| add_stranger(v, "", true)),
    ("of four voters, one is stopped and one unknown", |v| { add_stranger(v, "etcd9", false); stop(v, 3); lose_leader(v) }),
    ("etcd2 is in another cluster", |v| status(v, 2).cluster_id = 0xc2),
    ("etcd3 is in another cluster", |v| status(v, 3).cluster_id = 0xc2),
    ("etcd2 lags by 5000", |v| status(v, 1).raft_index = 5000),
    ("etcd2 lags by 5001", |v| { status(v, 1).raft_index = 5001; status(v, 1).raft_applied_index = 5001 }),
];

#[rustfmt::skip]
const CONTENTS: &[State] = &[
    ("NOSPACE on etcd3", |v| raise(v, "NOSPACE", 3)),
    ("NOSPACE on etcd3, which is stopped", |v| { stop(v, 3); raise(v, "NOSPACE", 3) }),
    ("CORRUPT on etcd3", |v| { raise(v, "CORRUPT", 3); status(v, 3).hash.as_mut().unwrap().hash = 8 }),
    ("CORRUPT on nobody, etcd2 differs", |v| { raise(v, "CORRUPT", 0); status(v, 2).hash.as_mut().unwrap().hash = 8 }),
    ("CORRUPT on nobody", |v| raise(v, "CORRUPT", 0)),
    ("a new alarm on a former member", |v| raise(v, "OTHER", 0xf)),
    ("etcd2 is a revision behind", |v| status(v, 2).revision = 9),
    ("etcd2 is a revision ahead", |v| status(v, 2).revision = 11),
    ("etcd2 is below its receipt", |v| status(v, 2).revision = 8),
    ("etcd2 has no receipt", |v| dir(v, 2).origin = None),
    ("nobody has a receipt", |v| (1..=3).for_each(|n| dir(v, n).origin = None)),
    ("etcd2 uses nine tenths of its quota", |v| { status(v, 2).quota = Some(10 << 20); status(v, 2).db_size = 9 << 20 }),
    ("etcd2 uses a byte more", |v| { status(v, 2).quota = Some(10 << 20); status(v, 2).db_size = (9 << 20) + 1 }),
    ("etcd2 has 960 MiB in use", |v| status(v, 2).db_size_in_use = 960 << 20),
    ("etcd2 has 961 MiB in use", |v| status(v, 2).db_size_in_use = 961 << 20),
    ("etcd2 runs 3.6", |v| status(v, 2).version = "3.6.17".into()),
    ("all run 3.4", |v| each_status(v, |s| s.version = "3.4.23".into())),
    ("all run 3.6", |v| each_status(v, |s| s.version = "3.6.17".into())),
    ("all run 3.7", |v| each_status(v, |s| s.version = "3.7.4".into())),
    ("all run 3.6, and downgrade", |v| each_status(v, |s| (s.version, s.downgrade_to) = ("3.6.17".into(), Some("3.5.0".into())))),
    ("etcd2 has data of 3.4", |v| status(v, 2).storage_version = Some("3.4.0".into())),
    ("etcd2 has data of 3.5", |v| status(v, 2).storage_version = Some("3.5.0".into())),
    ("the snapshot wasn't read", |v| v.snapshots.clear()),
    ("it is another snapshot", |v| saved(v).sha256 = "cd".repeat(32)),
    ("the snapshot has no hash", |v| saved(v).has_hash = false),
    ("the snapshot is of 3.5", |v| saved(v).needs_version = Some("3.5".into())),
    ("the snapshot is of 3.6", |v| saved(v).needs_version = Some("3.6".into())),
    ("the snapshot nearly fills the quota", |v| saved(v).size = 896 << 10),
    ("the snapshot has 7 MiB", |v| saved(v).size = 7 << 20),
    ("the snapshot has five faults", |v| saved(v).refused = (1..=5).map(|n| n.to_string()).collect()),
    ("the snapshot has seven faults", |v| saved(v).refused = (1..=7).map(|n| n.to_string()).collect()),
    ("a write has failed", |v| v.written = [(all(3), Err("timeout".into()))].into()),
];

#[rustfmt::skip]
const HOSTS: &[State] = &[
    ("etcd2 has 1 MiB free", |v| facts(v, 2).disks.get_mut(DATA).unwrap().available = 1 << 20),
    ("etcd2 has less", |v| facts(v, 2).disks.get_mut(DATA).unwrap().available = 1 << 19),
    ("etcd2's clock is 1 s ahead", |v| facts(v, 2).clock_offset_ms = 1000),
    ("etcd2's clock is more behind", |v| facts(v, 2).clock_offset_ms = -1001),
    ("clocks are 1 s apart", |v| facts(v, 2).clock_offset_ms = -970),
    ("clocks are more apart", |v| facts(v, 2).clock_offset_ms = -971),
    ("etcd2 has no etcdctl", |v| facts(v, 2).tools.truncate(1)),
    ("etcd2 has no etcd", |v| drop(facts(v, 2).tools.remove(0))),
    ("etcd2 has the newest known etcd", |v| facts(v, 2).tools[0].version = "3.7.4".into()),
    ("etcd2 has a newer one", |v| facts(v, 2).tools[0].version = "3.8.0".into()),
    ("runbook wrote the replaced file", |v| replace_file(v, true, false)),
    ("someone has edited it", |v| replace_file(v, true, true)),
    ("someone else wrote it", |v| replace_file(v, false, false)),
    ("etcd2 can't bump", |v| facts(v, 2).tools[1].restore_bump = false),
    ("another process has a port", |v| drop(facts(v, 2).ports.insert(2380, Some(Listener { command: String::new(), pid: 7 })))),
    ("a listener's process is hidden", |v| drop(facts(v, 2).ports.insert(2380, Some(Listener::default())))),
    ("etcd1 is in a container", |v| contain(v, false)),
    ("that container should be stopped", |v| contain(v, true)),
    ("etcd1 is in a container, without root", |v| { contain(v, false); facts(v, 1).user = "ops".into() }),
    ("a certificate expires in a day", |v| status(v, 2).certificate_not_after = Some(1_086_400)),
    ("two have just expired", |v| (2..=3).for_each(|n| status(v, n).certificate_not_after = Some(1_000_000))),
    ("the client's has expired", |v| v.client_not_after = Some(1)),
    ("the files of stopped etcd2 have expired", |v| {
        stop(v, 2);
        let files = spec(2).certificate_files().into_iter();
        facts(v, 2).certificate_ends = files.map(|(_, path)| (path, 1)).collect();
    }),
    ("etcd1 refuses etcd2's certificate", |v| v.refused_certificates.push(RefusedCertificate {
        verifier: host(1), owner: host(2), file: "peer.crt".into(), why: "has another CA".into(), is_unfit: false,
    })),
    ("all serve their certificates", |v| serve(v, "1", Some("1"), false)),
    ("all serve old certificates", |v| serve(v, "1", Some("2"), true)),
    ("all serve another tool's", |v| serve(v, "1", None, true)),
    ("the control node has lost theirs", |v| serve(v, "1", None, false)),
    ("there is no TLS", |v| v.specs.values_mut().for_each(|spec| (spec.scheme, spec.peer_scheme) = (Scheme::Http, Some(Scheme::Https)))),
];

/// These start from a cluster whose members are all stopped.
#[rustfmt::skip]
const OUTAGES: &[State] = &[
    ("all are wiped", |v| (1..=3).for_each(|n| wipe(v, n))),
    ("all directories are empty", |v| for n in 1..=3 { (dir(v, n).empty, dir(v, n).has_member) = (true, false) }),
    ("two are wiped, one cut off", |v| { wipe(v, 1); wipe(v, 2); cut_off(v, 3) }),
    ("two are cut off", |v| { cut_off(v, 2); cut_off(v, 3) }),
    ("the inventory may lack members", |v| v.coverage = Coverage::Unknown),
    ("etcd2 has a listener", |v| drop(facts(v, 2).ports.insert(2380, Some(Listener::default())))),
    ("etcd2 has a hidden etcd", |v| facts(v, 2).etcd_processes.push(EtcdProcess::default())),
    ("the same without root", |v| { facts(v, 2).etcd_processes.push(EtcdProcess::default()); facts(v, 2).user = "ops".into() }),
    ("an engine doesn't respond", |v| {
        let what = "docker doesn't respond".into();
        let help = "start it".into();
        facts(v, 2).container_obstacle = Some(ContainerObstacle { what, help, explains_silence: false });
    }),
];

fn replace_file(view: &mut View, ours: bool, edited: bool) {
    let found = FileFacts { kind: FileKind::File, ours, edited, ..FileFacts::default() };
    facts(view, 3).files.insert("/etc/etcd.env".into(), found);
}

fn contain(view: &mut View, is_held: bool) {
    let mut found = ContainerFacts::default();
    (found.container.name, found.is_held) = ("box".into(), is_held);
    facts(view, 1).container = Some(Box::new(found));
}

fn serve(view: &mut View, served: &str, issued: Option<&str>, has_other_ca: bool) {
    each_status(view, |status| {
        status.certificate_serial = Some(served.to_owned());
        status.certificate_issued = issued.map(str::to_owned);
        status.has_other_ca = has_other_ca;
    });
}

fn describe(verdict: &Verdict) -> String {
    let word = match verdict {
        Verdict::Holds { .. } => "holds",
        Verdict::Violated { .. } => "violated",
        Verdict::Unknown { .. } => "unknown",
    };
    // The first words tell the hints apart.
    let help = verdict.help().map(|help| format!(" [{help:.40}]"));
    format!("{word}: {}{}", verdict.headline(), help.unwrap_or_default())
}

/// What `status` and the observation ask about quorum.
fn quorum_line(view: &View) -> String {
    format!(
        "quorum: {:?}, stale leader: {}, to ask again: {}, all queried: {}\n",
        view.has_quorum(),
        view.has_stale_leader(),
        view.unconfirmed_led_members().len(),
        all_queried(view)
    )
}

/// For each state, the verdicts that differ from those on the cluster before.
fn changed_verdicts(before: &View, states: &[State]) -> String {
    let guards = guards();
    let mut text = String::new();
    for (state, change) in states {
        let mut view = before.clone();
        change(&mut view);
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, guard) in &guards {
            let verdict = evaluate(guard, &view);
            if verdict != evaluate(guard, before) {
                names.entry(describe(&verdict)).or_default().push(*name);
            }
        }
        writeln!(text, "== {state}").unwrap();
        if quorum_line(&view) != quorum_line(before) {
            text += &quorum_line(&view);
        }
        for (verdict, names) in names {
            writeln!(text, "{}: {verdict}", names.join(", ")).unwrap();
        }
    }
    text
}

#[test]
fn on_a_healthy_cluster() {
    let view = healthy_cluster(3);
    let line = |(name, guard)| format!("{name}: {}\n", describe(&evaluate(&guard, &view)));
    let lines: String = guards().into_iter().map(line).collect();
    insta::assert_snapshot!(quorum_line(&view) + &lines);
}

#[test]
fn when_members_fail() {
    insta::assert_snapshot!(changed_verdicts(&healthy_cluster(3), FAILURES));
}

#[test]
fn when_the_membership_differs() {
    insta::assert_snapshot!(changed_verdicts(&healthy_cluster(3), MEMBERSHIPS));
}

#[test]
fn when_data_and_versions_differ() {
    insta::assert_snapshot!(changed_verdicts(&healthy_cluster(3), CONTENTS));
}

#[test]
fn when_hosts_and_certificates_differ() {
    insta::assert_snapshot!(changed_verdicts(&healthy_cluster(3), HOSTS));
}

#[test]
fn when_all_are_stopped() {
    insta::assert_snapshot!(changed_verdicts(&three(all_down), OUTAGES));
}

/// Leaves out what isn't asked for.
fn asked(mut json: Value) -> Value {
    let nothing = [json!(null), json!(false), json!(0), json!([]), json!({})];
    let fields = json.as_object_mut().unwrap();
    fields.retain(|_, value| !nothing.contains(value));
    json
}

/// A guard that asks for too little is unknown on real hosts, or holds without evidence.
#[test]
fn what_each_guard_observes() {
    let mut specs = healthy_cluster(3).specs;
    let third = specs.get_mut(&host(3)).unwrap();
    (third.bin_dir, third.manager) = (Some("/opt".into()), ServiceManager::Process);
    let mut text = String::new();
    for (name, guard) in guards() {
        let found = needs(&guard, &specs);
        let all = json!({
            "hosts": found.hosts.len(),
            "members": found.members.len(),
            "query": asked(json!(found.query)),
            "snapshots": found.snapshots,
            "disks": (found.disks != Default::default()).then_some(found.disks),
            "disks_of_replicas": found.disks_of_replicas,
            "compared_bytes": found.compared_bytes,
        });
        writeln!(text, "{name}: {}", asked(all)).unwrap();
        if let Some(request) = found.hosts.get(&host(3)) {
            writeln!(text, "  {}", asked(json!(request))).unwrap();
        }
    }
    insta::assert_snapshot!(text);
}

#[test]
fn a_predicted_verdict_says_so() {
    let view = healthy_cluster(3);
    let [holds, violated] = [true, false].map(|value| evaluate(&Guard::Chosen { value }, &view));
    let planned = |verdict: &Verdict| PlannedVerdict::observed(verdict.clone());
    let cases = [
        (planned(&holds), None, false),
        (planned(&violated).predicted(), Some("the condition is false"), false),
        (planned(&holds).expected(), Some("the condition is true"), false),
        (planned(&violated).expected(), None, true),
    ];
    for (verdict, prediction, is_later) in cases {
        assert_eq!(verdict.prediction(), prediction);
        assert_eq!(verdict.is_checked_later(), is_later);
        let stored: PlannedVerdict = serde_json::from_value(json!(verdict)).unwrap();
        assert_eq!(stored, verdict);
    }

    // What a host has said decides nothing, whatever its words.
    assert!(!planned(&Verdict::unknown("decided during the run")).is_checked_later());
    assert_eq!((holds.negate().holds(), violated.negate().holds()), (false, true));
    let long = Verdict::unknown("first\nsecond\nthird");
    assert_eq!((long.headline(), long.table()), ("first", Some("second\nthird")));
}

#[test]
fn a_batch_only_changes_guards_about_its_hosts() {
    let guard = |stopping| Guard::QuorumSafe { members: all(3), stopping };
    assert_eq!(guard(all(1)).for_batch(&all(2)), guard(all(2)));
    assert_eq!(guard(all(1)).for_batch(&[host(4)]), guard(all(1)));
}
