//! Planned changes of real clusters: they are idempotent, never change another cluster, and are
//! read back if there was no answer.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::{etcd as support, hosts};

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, Client};
use hosts::{Lab, done, failed, order};
use runbook_model::action::{Access, Action};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberQuery, MemberStatus};
use runbook_model::facts::HostError;
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_run::{ChangeError, ChangeTarget};
use runbook_world::etcd::{CredentialFiles, Members, NoForward};
use support::{ClusterOptions, TestCluster, free_port, versions};
use tokio::time::Instant;

const LIMIT: Duration = Duration::from_secs(30);

/// A cluster that is changed like an order does it.
struct ClusterUnderTest {
    specs: BTreeMap<HostName, MemberSpec>,
    through: Vec<HostName>,
    id: Option<String>,
}

impl ClusterUnderTest {
    /// The members that don't run come first, so that they are asked first.
    fn of(cluster: &TestCluster) -> Self {
        let (up, down): (Vec<_>, Vec<_>) =
            (cluster.members.iter()).partition(|m| m.process.is_some());
        Self {
            specs: cluster.specs().into_iter().map(|s| (s.host.clone(), s)).collect(),
            through: down.into_iter().chain(up).map(|m| m.spec.host.clone()).collect(),
            id: None,
        }
    }

    async fn change(&self, change: &ClusterChange, limit: Duration) -> Result<bool, ChangeError> {
        let target = ChangeTarget {
            id: self.id.as_deref(),
            through: &self.through,
            deadline: Instant::now() + limit,
        };
        let members = Members::new(NoForward, CredentialFiles::default());
        members.change(&self.specs, target, change).await
    }

    /// Returns whether anything was changed.
    async fn apply(&self, change: &ClusterChange) -> bool {
        let changed = self.change(change, LIMIT).await;
        changed.unwrap_or_else(|e| panic!("{change:?}: {e}"))
    }
}

async fn connect(spec: &MemberSpec) -> Client {
    let members = Members::new(NoForward, CredentialFiles::default());
    let credentials = members.credentials(spec).unwrap();
    let connecting = members.routes().connect(spec, &credentials, LIMIT);
    connecting.await.unwrap().client()
}

async fn status(spec: &MemberSpec) -> MemberStatus {
    let members = Members::new(NoForward, CredentialFiles::default());
    let query = MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: 5000 };
    match members.probe(spec, query).await {
        MemberProbe::Serving(status) => *status,
        silent => panic!("{silent:?}"),
    }
}

fn add(spec: &MemberSpec) -> ClusterChange {
    ClusterChange::AddMember {
        name: spec.name.clone(),
        peer_urls: vec![spec.peer_url()],
        learner: true,
    }
}

fn remove(spec: &MemberSpec, id: Option<String>) -> ClusterChange {
    ClusterChange::RemoveMember { name: spec.name.clone(), id, peer_urls: vec![spec.peer_url()] }
}

fn promote(spec: &MemberSpec) -> ClusterChange {
    ClusterChange::PromoteMember {
        member: spec.host.clone(),
        peer_urls: vec![spec.peer_url()],
        lag: 100,
    }
}

async fn leader(target: &ClusterUnderTest, cluster: &TestCluster) -> MemberSpec {
    let lead = status(&cluster.specs()[0]).await.leader;
    let mut leader = None;
    for known in target.specs.values() {
        if status(known).await.member_id == lead {
            leader = Some(known.clone());
        }
    }
    leader.unwrap()
}

/// Only the leader hands over leadership.
async fn check_move_leader(target: &ClusterUnderTest, cluster: &TestCluster) {
    let lead = status(&cluster.specs()[0]).await.leader;
    let hand_over = ClusterChange::MoveLeader { from: leader(target, cluster).await.host };
    assert!(target.apply(&hand_over).await);
    assert_ne!(status(&cluster.specs()[0]).await.leader, lead);
    assert!(!target.apply(&hand_over).await);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn adds_promotes_and_removes_a_member() {
    for version in versions() {
        let mut cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        let new = cluster.prepare_member();
        let spec = cluster.members[new].spec.clone();
        let mut target = ClusterUnderTest::of(&cluster);
        assert_eq!(target.through[0], spec.host, "the member that isn't running is asked first");

        target.id = Some("beef".to_owned());
        let other = target.change(&add(&spec), LIMIT).await.unwrap_err();
        assert!(matches!(&other, ChangeError::OtherCluster { expected, .. } if expected == "beef"));
        assert_eq!(cluster.etcdctl(0, &["member", "list"]).lines().count(), 3);

        target.id = Some(format!("{:x}", status(&cluster.specs()[0]).await.cluster_id));
        assert!(target.apply(&add(&spec)).await);
        assert!(!target.apply(&add(&spec)).await, "it is listed");

        let early = target.change(&promote(&spec), Duration::from_secs(1)).await;
        let early = early.unwrap_err().to_string();
        assert!(early.starts_with("`e4` can't be promoted yet: "), "{early}");
        let listed = status(&cluster.specs()[0]).await.members.unwrap();
        let member = listed.iter().find(|m| m.peer_urls == [spec.peer_url()]).unwrap();
        let id = format!("{:x}", member.id);
        let update = |peer_urls| ClusterChange::UpdateMember {
            name: spec.name.clone(),
            id: id.clone(),
            peer_urls,
        };
        let other_url = vec!["https://127.0.0.1:1".to_owned()];
        let learner = target.change(&update(other_url.clone()), LIMIT).await;
        assert!(matches!(learner, Err(ChangeError::Learner { .. })), "{learner:?}");

        cluster.start_member(new, "existing");
        assert!(target.apply(&promote(&spec)).await, "once it keeps up");
        assert!(!target.apply(&promote(&spec)).await, "it votes");
        assert!(!target.apply(&update(vec![spec.peer_url()])).await);
        assert!(target.apply(&update(vec![spec.peer_url(), other_url[0].clone()])).await);
        assert!(target.apply(&update(vec![spec.peer_url()])).await);

        check_move_leader(&target, &cluster).await;

        assert!(!target.apply(&remove(&spec, Some("beef".to_owned()))).await, "another id");
        assert!(target.apply(&remove(&spec, None)).await);
        assert!(!target.apply(&remove(&spec, Some(id))).await);
        assert!(!target.apply(&remove(&spec, None)).await);
        assert_eq!(cluster.etcdctl(0, &["member", "list"]).lines().count(), 3);
        let missing = target.change(&promote(&spec), LIMIT).await.unwrap_err();
        assert_eq!(missing.to_string(), "the cluster has no member `e4`");
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn replaces_a_single_member() {
    for version in versions() {
        let mut cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let new = cluster.prepare_member();
        let old = cluster.specs().remove(0);
        let spec = cluster.members[new].spec.clone();
        let mut target = ClusterUnderTest::of(&cluster);
        assert!(target.apply(&add(&spec)).await);
        cluster.start_member(new, "existing");
        assert!(target.apply(&promote(&spec)).await);
        // Until it knows about its promotion, it can't become the leader.
        cluster.wait_for(new, "/metrics", |m| m.contains("etcd_server_is_learner 0"));
        let from = old.host.clone();
        assert!(target.apply(&ClusterChange::MoveLeader { from }).await);
        target.through = vec![spec.host.clone()];
        assert!(target.apply(&remove(&old, None)).await);
        assert_eq!(status(&spec).await.members.unwrap().len(), 1);
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn compacts_and_defragments() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        let target = ClusterUnderTest::of(&cluster);
        let hand_over = ClusterChange::MoveLeader { from: spec.host.clone() };
        assert!(!target.apply(&hand_over).await, "an only voter");

        for _ in 0..20 {
            cluster.etcdctl(0, &["put", "key", &"x".repeat(100_000)]);
        }
        assert_eq!(status(&spec).await.revision, 21);
        assert!(
            !target.apply(&ClusterChange::Compact { keep: 20, all_above: None }).await,
            "nothing is older"
        );
        let compact = ClusterChange::Compact { keep: 5, all_above: None };
        assert!(target.apply(&compact).await);
        assert!(!target.apply(&compact).await, "nothing was written since");
        cluster.etcdctl(0, &["get", "key", "--rev", "16"]);

        let defragment = |above| ClusterChange::Defragment { member: spec.host.clone(), above };
        assert!(!target.apply(&defragment(1 << 40)).await, "less is free");
        let before = status(&spec).await.db_size;
        assert!(target.apply(&defragment(1)).await);
        assert!(status(&spec).await.db_size < before);
    }
}

/// The leader hands over before it is defragmented, but not if there is nothing to defragment.
#[runbook_test::needs(server)]
#[tokio::test]
async fn moves_leadership_before_defragmenting() {
    for version in versions() {
        let cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        let target = ClusterUnderTest::of(&cluster);
        let leader = leader(&target, &cluster).await;
        let defragment = |above| ClusterChange::Defragment { member: leader.host.clone(), above };
        let leads = |s: &MemberStatus| s.leader == s.member_id;
        assert!(!target.apply(&defragment(1 << 40)).await, "less is free");
        assert!(leads(&status(&leader).await), "nothing was rewritten");
        cluster.etcdctl(0, &["put", "key", &"x".repeat(100_000)]);
        cluster.etcdctl(0, &["del", "key"]);
        assert!(target.apply(&ClusterChange::Compact { keep: 0, all_above: None }).await);
        // Only the member that was asked has compacted by now. The others follow on their own, and
        // report the freed space after their next write.
        let deadline = Instant::now() + LIMIT;
        let free = |s: MemberStatus| s.db_size - s.db_size_in_use;
        while free(status(&leader).await) < 100_000 {
            assert!(Instant::now() < deadline, "the leader frees no space");
            cluster.etcdctl(0, &["put", "other", "x"]);
        }
        assert!(target.apply(&defragment(1)).await);
        assert!(!leads(&status(&leader).await));
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn frees_a_full_database() {
    for version in versions() {
        let cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            flags: &["--quota-backend-bytes", "16777216"],
            ..ClusterOptions::default()
        });
        let spec = cluster.specs().remove(0);
        let target = ClusterUnderTest::of(&cluster);
        let mut client = connect(&spec).await;
        while client.put("big", vec![7_u8; 1_000_000], None).await.is_ok() {}
        let full = status(&spec).await;
        assert_eq!(full.alarms.len(), 1);

        let compact = ClusterChange::Compact { keep: 0, all_above: None };
        assert!(target.apply(&compact).await);
        assert!(!target.apply(&compact).await, "etcd refuses it");
        let compacted = status(&spec).await.db_size;
        assert!(compacted >= full.db_size, "compaction alone frees nothing");
        let member = spec.host.clone();
        let defragment = ClusterChange::Defragment { member, above: 1 };
        assert!(target.apply(&defragment).await);
        assert!(status(&spec).await.db_size < full.db_size / 4);
        let member = spec.host.clone();
        assert!(target.apply(&ClusterChange::DisarmNospace { member }).await);
        assert_eq!(status(&spec).await.alarms, []);
        client.put("big", "small", None).await.unwrap();
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn prepares_and_cancels_a_downgrade() {
    let cluster =
        TestCluster::start(&ClusterOptions { version: "3.6.17", ..ClusterOptions::default() });
    let spec = cluster.specs().remove(0);
    let target = ClusterUnderTest::of(&cluster);
    let wait_for_data_of = async |version: &str| {
        let deadline = Instant::now() + LIMIT;
        while status(&spec).await.storage_version.as_deref() != Some(version) {
            assert!(Instant::now() < deadline, "the data isn't of {version}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    wait_for_data_of("3.6.0").await;
    let enable = ClusterChange::EnableDowngrade { version: "3.5.36".to_owned() };
    assert!(target.apply(&enable).await);
    assert!(!target.apply(&enable).await);
    wait_for_data_of("3.5.0").await;
    assert!(!target.apply(&enable).await);
    assert!(target.apply(&ClusterChange::CancelDowngrade).await);
    assert!(!target.apply(&ClusterChange::CancelDowngrade).await);
    assert_eq!(status(&spec).await.downgrade_to, None);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn disarms_only_nospace() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        let target = ClusterUnderTest::of(&cluster);
        let disarm = ClusterChange::DisarmNospace { member: spec.host.clone() };
        assert!(!target.apply(&disarm).await);
        let mut client = connect(&spec).await;
        for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
            let id = status(&spec).await.member_id;
            let options = etcd_client::AlarmOptions::new();
            let mut options = options;
            options.with_member(id);
            client.alarm(AlarmAction::Activate, alarm, Some(options)).await.unwrap();
        }
        assert!(target.apply(&disarm).await);
        let left: Vec<_> = (status(&spec).await.alarms.into_iter()).map(|a| a.kind).collect();
        assert_eq!(left, ["CORRUPT"]);
        assert!(!target.apply(&disarm).await);
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn disarms_the_alarm_of_another_member() {
    let cluster = TestCluster::start(&ClusterOptions { members: 3, ..ClusterOptions::default() });
    let first = &cluster.specs()[0];
    let third = &cluster.specs()[2];
    let mut client = connect(first).await;
    let mut options = etcd_client::AlarmOptions::new();
    options.with_member(status(third).await.member_id);
    let on = AlarmAction::Activate;
    let nospace = AlarmType::Nospace;
    client.alarm(on, nospace, Some(options)).await.unwrap();
    client.put("a", "b", None).await.unwrap_err();

    let member = first.host.clone();
    let target = ClusterUnderTest::of(&cluster);
    assert!(target.apply(&ClusterChange::DisarmNospace { member }).await);
    client.put("a", "b", None).await.unwrap();
}

/// A CORRUPT alarm blocks writes to the whole cluster until it is cleared, so it's cleared with its
/// member.
#[runbook_test::needs(server)]
#[tokio::test]
async fn clears_alarms_of_a_removed_member() {
    for version in versions() {
        let cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        let first = &cluster.specs()[0];
        let third = &cluster.specs()[2];
        let mut client = connect(first).await;
        let id = status(third).await.member_id;
        let mut options = etcd_client::AlarmOptions::new();
        options.with_member(id);
        let on = AlarmAction::Activate;
        let corrupt = AlarmType::Corrupt;
        client.alarm(on, corrupt, Some(options)).await.unwrap();
        client.put("a", "b", None).await.unwrap_err();
        let target = ClusterUnderTest::of(&cluster);
        assert!(target.apply(&remove(third, Some(format!("{id:x}")))).await);
        assert_eq!(status(first).await.alarms, []);
        client.put("a", "b", None).await.unwrap();
    }
}

/// What a proxy does when it sees the given bytes.
#[derive(Clone, Copy, PartialEq)]
enum ProxyFault {
    /// Forwards them, but loses the answer.
    LoseAnswer,
    /// Loses them, and everything after them.
    LoseAll,
}

/// Starts a proxy that works until a client sends these bytes. Returns its port.
fn proxy(target: (String, u16), needle: Vec<u8>, fault: ProxyFault) -> u16 {
    let port = free_port(&target.0);
    let listener = TcpListener::bind((target.0.as_str(), port)).unwrap();
    let found_needle = Arc::new(AtomicBool::new(false));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            if fault == ProxyFault::LoseAll && found_needle.load(Ordering::SeqCst) {
                continue;
            }
            let server = TcpStream::connect((target.0.as_str(), target.1)).unwrap();
            let cut = Arc::new(AtomicBool::new(false));
            let mut from = client.try_clone().unwrap();
            let mut to = server.try_clone().unwrap();
            let needle = needle.clone();
            let found_needle = found_needle.clone();
            let cutting = cut.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 16_384];
                while let Ok(n @ 1..) = from.read(&mut bytes) {
                    let found = bytes[..n].windows(needle.len()).any(|w| w == needle);
                    if found && !found_needle.swap(true, Ordering::SeqCst) {
                        cutting.store(true, Ordering::SeqCst);
                        if fault == ProxyFault::LoseAll {
                            break;
                        }
                    }
                    if to.write_all(&bytes[..n]).is_err() {
                        break;
                    }
                }
                let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
            });
            let mut from = server;
            let mut to = client;
            std::thread::spawn(move || {
                let mut bytes = [0; 16_384];
                while let Ok(n @ 1..) = from.read(&mut bytes) {
                    // An answer is longer than a frame acknowledgement.
                    if cut.load(Ordering::SeqCst) {
                        if n > 64 {
                            break;
                        }
                    } else if to.write_all(&bytes[..n]).is_err() {
                        break;
                    }
                }
                let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
            });
        }
    });
    port
}

/// Encodes a number as protobuf does.
fn varint(mut n: u64) -> Vec<u8> {
    let mut out = Vec::new();
    while n >= 0x80 {
        out.push(u8::try_from(n & 0x7f).unwrap() | 0x80);
        n >>= 7;
    }
    out.push(u8::try_from(n).unwrap());
    out
}

/// The first member behind a proxy, and no other member to ask.
fn behind_proxy(cluster: &TestCluster, needle: Vec<u8>, fault: ProxyFault) -> ClusterUnderTest {
    let mut target = ClusterUnderTest::of(cluster);
    let first = target.specs.get_mut(&HostName::new("e1")).unwrap();
    first.client_port = proxy((first.address.clone(), first.client_port), needle, fault);
    target.through = vec![first.host.clone()];
    target
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reads_back_changes_without_an_answer() {
    for version in versions() {
        let mut cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            scheme: Scheme::Http,
            ..ClusterOptions::default()
        });
        let new = cluster.prepare_member();
        let spec = cluster.members[new].spec.clone();
        let url = spec.peer_url().into_bytes();
        let lost = behind_proxy(&cluster, url.clone(), ProxyFault::LoseAll);
        // Too short for a second attempt.
        let short = Duration::from_secs(11);
        let lost = lost.change(&add(&spec), short).await.unwrap_err();
        assert!(matches!(lost, ChangeError::Unknown { .. }), "{lost:?}");
        let message = lost.to_string();
        assert!(message.ends_with("; it's unknown whether it took effect"), "{message}");
        assert_eq!(cluster.etcdctl(0, &["member", "list"]).lines().count(), 3);

        let without_answer = behind_proxy(&cluster, url, ProxyFault::LoseAnswer);
        assert!(without_answer.apply(&add(&spec)).await);
        let listed = status(&cluster.specs()[0]).await.members.unwrap();
        let member = listed.iter().find(|m| m.peer_urls == [spec.peer_url()]).unwrap();
        assert!(member.is_learner);
        let without_answer = behind_proxy(&cluster, varint(member.id), ProxyFault::LoseAnswer);
        assert!(without_answer.apply(&remove(&spec, None)).await);
        assert_eq!(cluster.etcdctl(0, &["member", "list"]).lines().count(), 3);
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn an_order_changes_the_cluster() {
    let mut cluster =
        TestCluster::start(&ClusterOptions { members: 3, ..ClusterOptions::default() });
    let new = cluster.prepare_member();
    let spec = cluster.members[new].spec.clone();
    let target = ClusterUnderTest::of(&cluster);
    let mut lab = Lab::local().locked("r1").await;
    lab.update_settings(|settings| settings.members.clone_from(&target.specs));
    let actions = |change| {
        let write = |name: &str| Action::WriteFile {
            path: lab.path(name),
            content: "x".into(),
            access: Access::default(),
        };
        let change =
            Action::ChangeCluster { change, cluster_id: None, through: target.through.clone() };
        vec![write("before"), change, write("after")]
    };
    let count = || cluster.etcdctl(0, &["member", "list"]).lines().count();

    let mut alone = order("r2", actions(add(&spec))[1..].to_vec());
    let fenced = lab.apply(alone.clone()).await;
    assert!(matches!(fenced, Err(HostError::Fenced { lock: Some(_), .. })), "{fenced:?}");
    assert_eq!(count(), 3);
    assert!(!std::path::Path::new(&lab.path("after")).exists());

    let whole = lab.apply(order("r1", actions(add(&spec)))).await.unwrap();
    assert_eq!(whole, [done(true), done(true), done(true)]);
    assert_eq!(count(), 4);
    alone.run = "r1".to_owned();
    alone.attempt = 2;
    assert_eq!(lab.apply(alone).await.unwrap(), [done(false), done(false)]);

    // A failure ends the order.
    let mut next = order("r1", actions(promote(&spec)));
    (next.step, next.timeout_ms) = (2, 2_000);
    let ended = lab.apply(next).await.unwrap();
    assert!(failed(&ended[1]).1.starts_with("`e4` can't be promoted yet: "));
    assert_eq!(ended[2], runbook_model::action::Outcome::NotStarted);
}
