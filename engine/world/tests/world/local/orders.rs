//! An order runs once, under the lock of its run, and ends at its first failure or its time limit.

use super::*;

#[tokio::test]
async fn an_order_needs_its_runs_lock() {
    let lab = Lab::local();
    let write = || {
        vec![Action::WriteFile {
            path: lab.path("x"),
            content: "x".into(),
            access: Access::default(),
        }]
    };
    let refused = lab.apply(order("r1", write())).await;
    assert!(matches!(refused, Err(HostError::Fenced { lock: None, .. })), "{refused:?}");
    assert_eq!(
        lab.world.lock(&lab.host, "c", &lock_facts("r1"), &Default::default()).await.unwrap(),
        Ok(())
    );
    assert_eq!(
        lab.world.lock(&lab.host, "c", &lock_facts("r1"), &Default::default()).await.unwrap(),
        Ok(())
    );
    assert_eq!(
        lab.world.lock(&lab.host, "c", &lock_facts("r2"), &Default::default()).await.unwrap(),
        Err(lock_facts("r1"))
    );
    let refused = lab.apply(order("r2", write())).await;
    assert!(
        matches!(refused, Err(HostError::Fenced { lock: Some(held), .. }) if held == lock_facts("r1"))
    );
    assert!(!std::path::Path::new(&lab.path("x")).exists());
    assert_eq!(lab.apply(order("r1", write())).await.unwrap(), [done(true)]);
    lab.world.unlock(&lab.host, "c", "r2", 0).await.unwrap();
    let facts = lab
        .world
        .probe(&lab.host, &ProbeRequest { cluster: Some("c".into()), ..ProbeRequest::default() })
        .await
        .unwrap();
    assert_eq!(facts.lock, Some(lock_facts("r1")));
    lab.world.unlock(&lab.host, "c", "r1", 0).await.unwrap();
    assert_eq!(
        lab.world.lock(&lab.host, "c", &lock_facts("r2"), &Default::default()).await.unwrap(),
        Ok(())
    );
}

#[tokio::test]
async fn encodes_names_in_state_paths() {
    let lab = Lab::local();
    let named = Order { cluster: "../../c".into(), ..order("../r1", vec![]) };
    let lock = runbook_model::facts::LockFacts { run: "../r1".into(), ..lock_facts("r1") };
    assert_eq!(
        lab.world.lock(&lab.host, &named.cluster, &lock, &Default::default()).await.unwrap(),
        Ok(())
    );
    assert!(std::path::Path::new(&lab.path("state/%2e.%2f..%2fc/h1/lock")).exists());
}

#[tokio::test]
async fn the_same_order_runs_once() {
    let lab = Lab::local().locked("r1").await;
    let count = lab.path("count");
    let shell = || {
        vec![Action::Shell {
            script: format!("echo x >>{count}"),
            env: vec![],
            creates: None,
            check: None,
            read_only: false,
            late: Default::default(),
        }]
    };
    for _ in 0..3 {
        assert_eq!(lab.apply(order("r1", shell())).await.unwrap(), [done(true)]);
    }
    assert_eq!(std::fs::read_to_string(&count).unwrap(), "x\n");
    let both = tokio::join!(lab.apply(attempt(2, shell())), lab.apply(attempt(2, shell())));
    assert_eq!((both.0.unwrap(), both.1.unwrap()), (vec![done(true)], vec![done(true)]));
    assert_eq!(std::fs::read_to_string(&count).unwrap(), "x\nx\n");
}

#[tokio::test]
async fn a_failure_ends_the_order() {
    let lab = Lab::local().locked("r1").await;
    let shell = |script: &str| Action::Shell {
        script: script.into(),
        env: vec![("V".into(), "'; $(id)\n\"".into())],
        creates: None,
        check: None,
        read_only: true,
        late: Default::default(),
    };
    let (outcomes, progress) = lab
        .apply_with_progress(order(
            "r1",
            vec![shell("printf '%s' \"$V\""), shell("echo oops >&2; exit 7"), shell("true")],
        ))
        .await;
    let outcomes = outcomes.unwrap();
    assert_eq!(outcomes[0], done(false));
    assert_eq!(failed(&outcomes[1]), (Some(7), "the script exited with status 7", "oops\n"));
    assert_eq!(outcomes[2], Outcome::NotStarted);
    assert!(progress.contains(&Progress::Started(1)), "{progress:?}");
}

/// A script runs only if its check fails. Both get the same variables.
#[tokio::test]
async fn a_check_decides_whether_a_script_runs() {
    let lab = Lab::local().locked("r1").await;
    let file = lab.path("made");
    let shell = || Action::Shell {
        script: "echo x >>\"$F\"".into(),
        env: vec![("F".into(), file.clone())],
        creates: None,
        check: Some("echo noise; test -e \"$F\"".into()),
        read_only: false,
        late: Default::default(),
    };
    let outcomes = lab.apply(order("r1", vec![shell(), shell()])).await;
    assert_eq!(outcomes.unwrap(), [done(true), done(false)]);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "x\n");
}

/// F12: the script and its child processes are killed at the time limit, and the outcome is
/// unknown.
#[tokio::test]
async fn f12_kills_an_endless_script() {
    let lab = Lab::local().locked("r1").await;
    let pids = lab.path("pids");
    let script = format!(
        "trap '' TERM; sh -c 'trap \"\" TERM; echo $$ >>{pids}; while :; do sleep 0.1; done' & echo $$ >>{pids}; wait; while :; do sleep 0.1; done"
    );
    let endless = Action::Shell {
        script,
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    };
    let outcomes = lab
        .apply(Order { timeout_ms: 500, ..order("r1", vec![endless, Action::DaemonReload]) })
        .await
        .unwrap();
    assert!(
        matches!(&outcomes[..], [Outcome::Unknown { reason }, Outcome::NotStarted] if reason.contains("time limit")),
        "{outcomes:?}"
    );
    let pids = std::fs::read_to_string(&pids).unwrap();
    assert_eq!(pids.lines().count(), 2);
    for pid in pids.lines() {
        let state = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        assert!(
            state.is_empty() || state.contains(") Z "),
            "process {pid} is still running: {state}"
        );
    }
}

#[tokio::test]
async fn a_command_that_changes_nothing_has_failed_at_its_time_limit() {
    let lab = Lab::local().locked("r1").await;
    let waiting = Action::Shell {
        script: "sleep 60".to_owned(),
        env: vec![],
        creates: None,
        check: None,
        read_only: true,
        late: Default::default(),
    };
    let order = Order { timeout_ms: 500, ..order("r1", vec![waiting, Action::DaemonReload]) };
    let outcomes = lab.apply(order).await.unwrap();
    assert!(
        matches!(&outcomes[..], [Outcome::Failed { reason, .. }, Outcome::NotStarted] if reason.contains("time limit")),
        "{outcomes:?}"
    );
}

#[tokio::test]
async fn reuses_a_shell_and_replaces_a_dead_one() {
    let lab = Lab::local().locked("r1").await;
    let shell_of = async |step: usize| {
        let file = lab.path(&format!("shell-{step}"));
        // Walks up from the script to the process whose parent is this test.
        let script = format!(
            "p=$$; while :; do read -r _ _ _ parent _ </proc/$p/stat; [ \"$parent\" = {} ] && break; p=$parent; done; echo $p >{file}",
            std::process::id()
        );
        let action = Action::Shell {
            script,
            env: vec![],
            creates: None,
            check: None,
            read_only: false,
            late: Default::default(),
        };
        let order = Order { step, ..order("r1", vec![action]) };
        assert_eq!(lab.apply(order).await.unwrap(), [done(true)]);
        std::fs::read_to_string(&file).unwrap().trim().to_owned()
    };
    let first = shell_of(1).await;
    lab.world.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
    assert_eq!(shell_of(2).await, first);
    let kill = |pid: &str| {
        let killed = std::process::Command::new("kill").args(["-9", pid]).status();
        assert!(killed.unwrap().success());
    };
    kill(&first);
    let second = shell_of(3).await;
    assert_ne!(second, first);
    kill(&second);
    lab.world.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
}

#[tokio::test]
async fn records_of_a_newer_release_stay_as_they_are() {
    let lab = Lab::local();
    let first = lock_facts("r1");
    let second = lock_facts("r2");
    lab.world.lock(&lab.host, "c", &first, &Default::default()).await.unwrap().unwrap();
    let records = lab.world.settings().host_state_root.clone().unwrap();
    let format = format!("{records}/.format");
    assert_eq!(std::fs::read_to_string(&format).unwrap(), "2\n");
    std::fs::write(&format, "3\n").unwrap();
    let before = walk(&records);
    for error in [
        lab.world.lock(&lab.host, "d", &second, &Default::default()).await.unwrap_err(),
        lab.world.unlock(&lab.host, "c", "r1", 0).await.unwrap_err(),
    ] {
        assert!(error.to_string().contains("written by a newer runbook"), "{error}");
    }
    assert_eq!(walk(&records), before);
}
