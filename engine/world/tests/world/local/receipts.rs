//! Receipts: what a host reports about an earlier order.

use std::path::Path;
use std::sync::Arc;

use runbook_run::world::Receipt;

use super::*;

fn shell(script: String) -> Action {
    Action::Shell {
        script,
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    }
}

/// A script that waits for the file `go`, and then writes a line to `log`.
fn wait_then_log(lab: &Lab, line: &str) -> Action {
    let go = lab.path("go");
    shell(format!(
        "while [ ! -e '{go}' ]; do sleep 0.02; done; echo '{line}' >>'{}'",
        lab.path("log")
    ))
}

fn start(lab: &Arc<Lab>, order: &Order) -> tokio::task::JoinHandle<Vec<Outcome>> {
    let lab = lab.clone();
    let order = order.clone();
    tokio::spawn(async move { lab.apply(order).await.unwrap() })
}

async fn receipt(lab: &Lab, order: &Order) -> Receipt {
    lab.world.receipt(&lab.host, order).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_orders_before_during_and_after_their_run() {
    let lab = Arc::new(Lab::local().locked("r1").await);
    let order = order("r1", vec![wait_then_log(&lab, "done"), shell("exit 7".into())]);
    assert_eq!(receipt(&lab, &order).await, Receipt::Never);
    assert!(!Path::new(&lab.path("log")).exists());
    let running = start(&lab, &order);
    while receipt(&lab, &order).await == Receipt::Never {}
    assert_eq!(receipt(&lab, &order).await, Receipt::Running);
    std::fs::write(lab.path("go"), "").unwrap();
    let outcomes = running.await.unwrap();
    assert!(matches!(outcomes[1], Outcome::Failed { .. }), "{outcomes:?}");
    assert_eq!(receipt(&lab, &order).await, Receipt::Ended(outcomes));
    assert_eq!(std::fs::read_to_string(lab.path("log")).unwrap(), "done\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn f05_a_killed_order_is_unknown() {
    let lab = Arc::new(Lab::local().locked("r1").await);
    let order = order("r1", vec![wait_then_log(&lab, "never")]);
    let running = start(&lab, &order);
    while receipt(&lab, &order).await != Receipt::Running {}
    let started = std::fs::read_to_string(lab.path("state/c/h1/runs/r1/1-1/started")).unwrap();
    let pid = started.split(' ').next().unwrap();
    let killed = std::process::Command::new("kill").args(["-KILL", pid]).status();
    assert!(killed.unwrap().success());
    let outcomes = running.await.unwrap();
    assert!(matches!(outcomes[..], [Outcome::Unknown { .. }]), "{outcomes:?}");
    assert_eq!(receipt(&lab, &order).await, Receipt::Ended(outcomes));
    std::fs::write(lab.path("go"), "").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_waits_for_its_forward_order() {
    let lab = Arc::new(Lab::local().locked("r1").await);
    let forward = order("r1", vec![wait_then_log(&lab, "forward")]);
    let undo = Order {
        undo: true,
        ..order("r1", vec![shell(format!("echo undo >>'{}'", lab.path("log")))])
    };
    let running = start(&lab, &forward);
    while receipt(&lab, &forward).await != Receipt::Running {}
    let undoing = start(&lab, &undo);
    // The undo was sent, but it must not start yet.
    for _ in 0..5 {
        assert_eq!(receipt(&lab, &undo).await, Receipt::Never);
    }
    std::fs::write(lab.path("go"), "").unwrap();
    running.await.unwrap();
    assert_eq!(undoing.await.unwrap(), [done(true)]);
    assert_eq!(std::fs::read_to_string(lab.path("log")).unwrap(), "forward\nundo\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_gives_up_if_its_forward_order_never_ends() {
    let lab = Arc::new(Lab::local().locked("r1").await);
    let forward = order("r1", vec![wait_then_log(&lab, "forward")]);
    let undo = Order {
        undo: true,
        timeout_ms: 300,
        ..order("r1", vec![shell(format!("echo undo >>'{}'", lab.path("log")))])
    };
    let running = start(&lab, &forward);
    while receipt(&lab, &forward).await != Receipt::Running {}
    let outcomes = lab.apply(undo.clone()).await.unwrap();
    assert!(failed(&outcomes[0]).1.contains("still runs"), "{outcomes:?}");
    assert_eq!(receipt(&lab, &undo).await, Receipt::Never);
    std::fs::write(lab.path("go"), "").unwrap();
    running.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn resumes_an_interrupted_upload() {
    let lab = Lab::local().locked("r1").await;
    std::fs::write(lab.path("small"), "small").unwrap();
    std::fs::File::create(lab.path("large")).unwrap().set_len(200 << 20).unwrap();
    let upload = |name: &str| Action::Upload {
        source: lab.path(name).into(),
        dest: lab.path(&format!("up/{name}")),
        sha256: None,
        size: None,
        access: Access::default(),
        secret: false,
        without_leases_s: None,
        lease_evidence: None,
        defragment: false,
        bump: None,
    };
    let order = order("r1", vec![upload("small"), upload("large")]);
    let (tx, mut seen) = tokio::sync::mpsc::unbounded_channel();
    let other = lab.new_world();
    let sending = tokio::spawn({
        let host = lab.host.clone();
        let order = order.clone();
        async move { other.apply(&host, order, tx).await }
    });
    while !matches!(seen.recv().await.unwrap(), Progress::Transfer(..)) {}
    sending.abort();
    assert!(sending.await.unwrap_err().is_cancelled());
    let half = Receipt::Ended(vec![done(true), Outcome::NotStarted]);
    assert_eq!(receipt(&lab, &order).await, half);
    assert_eq!(lab.apply(order.clone()).await.unwrap(), [done(true), done(true)]);
    let whole = Receipt::Ended(vec![done(true), done(true)]);
    assert_eq!(receipt(&lab, &order).await, whole);

    // What a power cut may leave: records that are empty, and later ones that are missing.
    let record = |name: &str| lab.path(&format!("state/c/h1/runs/r1/1-1/{name}"));
    let order = super::order("r1", vec![upload("small")]);
    for (empty, missing) in [
        ("started live exit nonce", ""),
        ("started", ""),
        ("live", ""),
        ("live", "started exit"),
        ("nonce live", "started exit"),
    ] {
        for name in empty.split_whitespace() {
            std::fs::write(record(name), "").unwrap();
        }
        for name in missing.split_whitespace() {
            std::fs::remove_file(record(name)).unwrap();
        }
        let Receipt::Ended(outcomes) = receipt(&lab, &order).await else {
            panic!("no outcome with empty {empty}");
        };
        assert!(failed(&outcomes[0]).1.contains("may have been replaced"));
        assert_eq!(lab.apply(order.clone()).await.unwrap(), [done(true)]);
    }
}

/// A change of the cluster leaves no receipt on the host. If nothing came after it, it may have
/// been made, so its undo must not be skipped.
#[tokio::test]
async fn an_interrupted_cluster_change_counts_as_failed() {
    let lab = Lab::local().locked("r1").await;
    let write = |name: &str| Action::WriteFile {
        path: lab.path(name),
        content: "x".into(),
        access: Access::default(),
    };
    let change = || Action::ChangeCluster {
        change: runbook_model::change::ClusterChange::Compact { keep: 1, all_above: None },
        cluster_id: None,
        through: vec![],
    };
    let assert_interrupted = |outcome: &Outcome| {
        let (_, reason, _) = failed(outcome);
        assert_eq!(reason, "it was interrupted: the cluster may have been changed");
    };
    let first = order("r1", vec![change(), write("a")]);
    let Receipt::Ended(outcomes) = receipt(&lab, &first).await else {
        panic!("a change may have been made");
    };
    assert_interrupted(&outcomes[0]);
    assert_eq!(outcomes[1..], [Outcome::NotStarted]);

    // This order is the same as the first part of the next one.
    lab.apply(order("r1", vec![write("a")])).await.unwrap();
    let middle = order("r1", vec![write("a"), change(), write("b")]);
    let Receipt::Ended(outcomes) = receipt(&lab, &middle).await else {
        panic!("its first part has a receipt");
    };
    assert_eq!(outcomes[0], done(true));
    assert_interrupted(&outcomes[1]);
    assert_eq!(outcomes[2], Outcome::NotStarted);
}
