//! Locks follow the member, and a host obeys only the latest process of a run.

use runbook_model::facts::LockFacts;
use runbook_model::history::RunSummary;
use runbook_model::host::MemberSpec;
use runbook_run::world::JournalUpdate;
use runbook_world::{LockTarget, RealWorld};

use super::*;

/// The lab's host as an inventory sees it that calls the cluster `cluster`.
fn named(lab: &Lab, cluster: &str, data_dir: &str) -> RealWorld {
    let spec = MemberSpec {
        host: lab.host.clone(),
        cluster: cluster.to_owned(),
        data_dir: lab.path(data_dir),
        ..MemberSpec::default()
    };
    lab.world.with_members([(lab.host.clone(), spec)].into())
}

fn update(turn: u32, offset: usize, text: &str) -> JournalUpdate {
    JournalUpdate { turn, offset, text: text.to_owned(), summary: String::new() }
}

#[tokio::test]
async fn a_lock_counts_under_every_name_of_its_member() {
    let lab = Lab::local();
    std::os::unix::fs::symlink(lab.path("data"), lab.path("link")).unwrap();
    let take = async |cluster: &str, data_dir: &str, run: &str| {
        let world = named(&lab, cluster, data_dir);
        let none = JournalUpdate::default();
        let taken = world.lock(&lab.host, cluster, &lock_facts(run), &none).await;
        taken.unwrap()
    };
    assert_eq!(take("etcd", "data", "r1").await, Ok(()));
    assert_eq!(take("prod", "data", "r2").await, Err(lock_facts("r1")));
    assert_eq!(take("prod", "link", "r2").await, Err(lock_facts("r1")));
    assert_eq!(take("events", "other", "r3").await, Ok(()));

    let prod = named(&lab, "prod", "data");
    let request = ProbeRequest { cluster: Some("prod".into()), ..ProbeRequest::default() };
    let facts = prod.probe(&lab.host, &request).await.unwrap();
    assert_eq!(facts.lock, Some(lock_facts("r1")));
    let target = LockTarget { host: &lab.host, cluster: "prod", run: "r1" };
    let summary = RunSummary::default();
    let paths = [lab.root(), lab.path("gone")];
    let broken = prod.break_lock(target, &summary, &paths).await.unwrap();
    assert!(broken.was_held && broken.other.is_none(), "{broken:?}");
    assert_eq!(broken.left, [lab.root()]);
    assert_eq!(take("prod", "data", "r2").await, Ok(()));
}

#[tokio::test]
async fn a_later_turn_shuts_out_the_earlier_one_for_good() {
    let lab = Lab::local();
    let world = &lab.world;
    let host = &lab.host;
    let ann = lock_facts("r1");
    let bob = LockFacts { holder: "bob".into(), ..lock_facts("r1") };
    let taken = world.lock(host, "c", &ann, &update(0, 0, "it's $(one)\n")).await;
    assert_eq!(taken.unwrap(), Ok(()));
    let with_records = |journal| Order {
        journal,
        ..order("r1", vec![Action::RemoveFile { keeps_nothing: false, path: lab.path("x") }])
    };
    // The same records may arrive twice, and a shorter update after a longer one.
    lab.apply(with_records(update(0, 12, "two\nthree\n"))).await.unwrap();
    world.keep_journal(host, "c", "r1", &update(0, 12, "two\n")).await.unwrap();
    let taken = world.lock(host, "c", &bob, &update(0, 0, "")).await;
    assert_eq!(taken.unwrap(), Err(ann.clone()), "the same saved plan");
    assert_eq!(world.lock(host, "c", &bob, &update(1, 0, "")).await.unwrap(), Ok(()));
    assert_eq!(world.lock(host, "c", &ann, &update(1, 0, "")).await.unwrap(), Err(bob.clone()));

    let fenced = HostError::Fenced { host: host.clone(), lock: Some(bob.clone()) };
    let late = update(0, 22, "late\n");
    assert_eq!(lab.apply(with_records(late.clone())).await, Err(fenced.clone()));
    assert_eq!(world.keep_journal(host, "c", "r1", &late).await, Err(fenced.clone()));
    assert_eq!(world.unlock(host, "c", "r1", 0).await, Err(fenced));
    let kept = world.kept_run(host, "c", "r1").await.unwrap();
    assert_eq!((kept.turn, kept.lock), (Some(1), Some(bob.clone())));
    assert_eq!(kept.journals.len(), 1);
    assert_eq!(kept.journals[0].text, b"it's $(one)\ntwo\nthree\n");

    world.unlock(host, "c", "r1", 1).await.unwrap();
    assert_eq!(world.lock(host, "c", &ann, &late).await.unwrap(), Err(bob));
}

#[tokio::test]
async fn a_host_keeps_twenty_journals_and_every_summary() {
    let lab = Lab::local();
    let world = &lab.world;
    let host = &lab.host;
    let large = "x".repeat(9 << 20);
    for number in 1..=22 {
        let run = format!("r{number}");
        let journal = JournalUpdate {
            summary: format!("{{\"run\":\"{run}\"}}"),
            ..update(0, 0, if number == 22 { &large } else { "small" })
        };
        world.lock(host, "c", &lock_facts(&run), &journal).await.unwrap().unwrap();
        world.unlock(host, "c", &run, 0).await.unwrap();
    }
    let journals = std::fs::read_dir(lab.path("state/c/h1/journals")).unwrap();
    assert_eq!(journals.count(), 20);
    let kept = world.kept_run(host, "c", "r22").await.unwrap();
    assert!(kept.journals[0].text == large.as_bytes());
    let kept = world.kept_history(host, "c").await.unwrap();
    let history = kept.files.concat();
    let unreadable = kept.unreadable;
    assert_eq!((history.len(), unreadable), (22, 0));
}
