//! Data directories and services without systemd, with etcd's real tools.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::{etcd, hosts};

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use hosts::{Lab, done, failed, order, whoami};
use runbook_model::action::{Access, Action, Outcome, ProcessSpec, ServiceState};
use runbook_model::facts::{DataDirOrigin, HostFacts, ProbeRequest, ServiceQuery};
use runbook_model::host::ServiceManager;
use runbook_run::world::{Observe, Order};
use sha2::{Digest as _, Sha256};

fn tool(name: &str) -> String {
    etcd::bin_dir("3.4.23").join(name).display().to_string()
}

/// Unpacks a real snapshot into the lab's directory.
fn snapshot(lab: &Lab) -> String {
    let fixture =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/snapshots/3.4.23/plain.db.gz");
    let path = lab.path("snapshot.db");
    let out = std::fs::File::create(&path).unwrap();
    let unpacked =
        Command::new("gzip").args(["-dc", fixture]).stdout(Stdio::from(out)).status().unwrap();
    assert!(unpacked.success());
    path
}

fn origin(run: &str) -> DataDirOrigin {
    DataDirOrigin {
        run: run.into(),
        snapshot_sha256: "ab".into(),
        token: "t'1".into(),
        cluster_id: "cd".into(),
        revision: 7,
        given_up: None,
    }
}

fn restore(lab: &Lab, dir: &str, run: &str) -> Action {
    Action::RestoreDataDir {
        trial: None,
        is_bumped_by_upload: false,
        tool: tool("etcdctl"),
        snapshot: lab.path("snapshot.db"),
        data_dir: dir.into(),
        wal_dir: None,
        name: "e1".into(),
        initial_cluster: "e1=http://127.0.0.1:2380".into(),
        token: "t1".into(),
        peer_url: "http://127.0.0.1:2380".into(),
        bump: None,
        owner: whoami(),
        skip_hash_check: false,
        origin: origin(run),
    }
}

fn trial(lab: &Lab, scratch: &str) -> Action {
    Action::TrialRestore {
        kept_for: None,
        tool: tool("etcdctl"),
        snapshot: lab.path("snapshot.db"),
        scratch: scratch.into(),
        name: "e1".into(),
        skip_hash_check: false,
    }
}

fn archive(dir: &str, aside: &str) -> Action {
    Action::ArchiveDataDir { data_dir: dir.into(), aside: aside.into() }
}

fn reinstate(dir: &str) -> Action {
    Action::ReinstateDataDir {
        data_dir: dir.into(),
        aside: format!("{dir}.r1"),
        failed: format!("{dir}.r1.failed"),
    }
}

fn step(step: usize, actions: Vec<Action>) -> Order {
    Order { step, ..order("r1", actions) }
}

async fn probe(lab: &Lab, dir: &str) -> HostFacts {
    let request = ProbeRequest {
        data_dirs: vec![dir.into()],
        tools: true,
        bin_dirs: vec![etcd::bin_dir("3.4.23").display().to_string()],
        ..ProbeRequest::default()
    };
    lab.world.probe(&lab.host, &request).await.unwrap()
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn a_trial_restore_leaves_nothing() {
    let lab = Lab::local().locked("r1").await;
    let scratch = lab.path("etcd.trial-r1");
    snapshot(&lab);
    assert_eq!(lab.apply(step(1, vec![trial(&lab, &scratch)])).await.unwrap(), [done(false)]);
    assert!(!Path::new(&scratch).exists());
    let mut bytes = std::fs::read(lab.path("snapshot.db")).unwrap();
    bytes[5000] ^= 1;
    std::fs::write(lab.path("snapshot.db"), bytes).unwrap();
    let outcomes = lab.apply(step(2, vec![trial(&lab, &scratch)])).await.unwrap();
    let (_, reason, output) = failed(&outcomes[0]);
    assert!(
        reason.contains("cannot be restored on this host") && output.contains("sha256"),
        "{reason}: {output}"
    );
    assert!(!Path::new(&scratch).exists());
    std::fs::create_dir(&scratch).unwrap();
    let outcomes = lab.apply(step(3, vec![trial(&lab, &scratch)])).await.unwrap();
    assert!(failed(&outcomes[0]).1.contains("was not created by a trial"));
}

/// Works with a directory, and with a link to one (which can't be renamed, like a mount point).
/// Only a hash shows a changed byte after the database's last page.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn a_trial_checks_the_hash_of_a_large_snapshot_beside_the_tool() {
    let lab = Lab::local().locked("r1").await;
    let path = snapshot(&lab);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.truncate(bytes.len() - 32);
    bytes.resize(16 << 20, 0);
    let hash = Sha256::digest(&bytes);
    bytes.extend(hash);

    let wrapper = lab.path("etcdctl");
    let calls = lab.path("calls");
    let script = format!("#!/bin/sh\necho \"$*\" >>{calls}\nexec {} \"$@\"\n", tool("etcdctl"));
    std::fs::write(&wrapper, script).unwrap();
    std::fs::set_permissions(&wrapper, Permissions::from_mode(0o755)).unwrap();
    let mut action = trial(&lab, &lab.path("etcd.trial-r1"));
    if let Action::TrialRestore { tool, .. } = &mut action {
        *tool = wrapper;
    }

    std::fs::write(&path, &bytes).unwrap();
    let outcomes = lab.apply(step(1, vec![action.clone()])).await.unwrap();
    assert_eq!(outcomes, [done(false)]);
    let called = std::fs::read_to_string(&calls).unwrap();
    assert_eq!(called.lines().count(), 1, "{called}");
    assert!(called.contains("--skip-hash-check"), "{called}");

    bytes[15 << 20] ^= 1;
    std::fs::write(&path, &bytes).unwrap();
    let outcomes = lab.apply(step(2, vec![action])).await.unwrap();
    let (_, reason, output) = failed(&outcomes[0]);
    assert!(
        reason.contains("cannot be restored on this host") && output.contains("sha256"),
        "{reason}: {output}"
    );
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn archives_restores_and_reinstates_data() {
    for linked in [false, true] {
        let lab = Lab::local().locked("r1").await;
        snapshot(&lab);
        let dir = lab.path("etcd");
        if linked {
            std::fs::create_dir(lab.path("disk")).unwrap();
            std::os::unix::fs::symlink(lab.path("disk"), &dir).unwrap();
        }
        std::fs::create_dir_all(format!("{dir}/member/old")).unwrap();
        let old = || Path::new(&format!("{dir}/member/old")).exists();
        let aside = format!("{dir}.r1");

        let outcomes = lab.apply(step(1, vec![restore(&lab, &dir, "r1")])).await.unwrap();
        assert!(failed(&outcomes[0]).1.contains("is not empty"), "{outcomes:?}");
        assert!(old());

        assert_eq!(
            lab.apply(step(2, vec![archive(&dir, &aside), restore(&lab, &dir, "r1")]))
                .await
                .unwrap(),
            [done(true), done(true)]
        );
        let facts = probe(&lab, &dir).await;
        let data_dir = &facts.data_dirs[&dir];
        assert!(
            data_dir.exists && data_dir.has_member && !data_dir.empty && !old(),
            "{data_dir:?}"
        );
        assert_eq!(data_dir.mount_point, linked);
        assert_eq!(data_dir.origin, Some(origin("r1")));
        assert_eq!(data_dir.aside.len(), 1, "{data_dir:?}");
        assert!(data_dir.bytes > 10_000, "{data_dir:?}");
        assert!(
            !Path::new(&format!("{dir}.runbook-new")).exists()
                && !Path::new(&format!("{dir}/.runbook-new")).exists()
        );

        check_second_restore(&lab, &dir).await;
        assert_eq!(lab.apply(step(4, vec![reinstate(&dir)])).await.unwrap(), [done(true)]);
        assert!(old(), "linked: {linked}");
        let facts = probe(&lab, &dir).await;
        assert_eq!(facts.data_dirs[&dir].origin, None);
        assert_eq!(facts.data_dirs[&dir].aside.len(), 1, "the failed run's data is kept");
        assert_eq!(lab.apply(step(5, vec![reinstate(&dir)])).await.unwrap(), [done(false)]);
    }
}

/// The log may be inside the data directory, on another disk, or in a link to one.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn restores_the_log_to_its_own_directory() {
    for (name, linked) in [("etcd/wal", false), ("log/etcd", false), ("log", true)] {
        let lab = Lab::local().locked("r1").await;
        snapshot(&lab);
        let dir = lab.path("etcd");
        let log = lab.path(name);
        if linked {
            std::fs::create_dir(lab.path("disk")).unwrap();
            std::os::unix::fs::symlink(lab.path("disk"), &log).unwrap();
        }
        let mut with_log = restore(&lab, &dir, "r1");
        let Action::RestoreDataDir { wal_dir, .. } = &mut with_log else { unreachable!() };
        *wal_dir = Some(log.clone());
        let restored = lab.apply(step(1, vec![with_log.clone()])).await;
        assert_eq!(restored.unwrap(), [done(true)], "{name}");
        let segment = format!("{log}/0000000000000000-0000000000000000.wal");
        assert!(Path::new(&segment).exists(), "{name}");
        assert!(!Path::new(&format!("{dir}/member/wal")).exists(), "{name}");

        // As if the host had failed before the data directory was there.
        std::fs::remove_dir_all(&dir).unwrap();
        let again = lab.apply(step(2, vec![with_log.clone()])).await;
        assert_eq!(again.unwrap(), [done(true)], "{name}");
        assert!(Path::new(&segment).exists(), "{name}");

        if name != "etcd/wal" {
            // The log of another member.
            std::fs::remove_dir_all(&dir).unwrap();
            std::fs::remove_file(format!("{log}/.runbook-restored")).unwrap();
            let refused = lab.apply(step(3, vec![with_log])).await.unwrap();
            assert!(failed(&refused[0]).1.contains("archive it first"));
            assert!(Path::new(&segment).exists(), "{name}");
        }
    }
}

async fn check_second_restore(lab: &Lab, dir: &str) {
    let again = Order { attempt: 2, ..step(2, vec![restore(lab, dir, "r1")]) };
    assert_eq!(lab.apply(again).await.unwrap(), [done(false)]);
    let outcomes = lab.apply(step(3, vec![restore(lab, dir, "r2")])).await.unwrap();
    assert!(failed(&outcomes[0]).1.contains("is not empty"), "{outcomes:?}");
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn f36_refuses_protected_directories() {
    let lab = Lab::local().locked("r1").await;
    let link = lab.path("link");
    std::os::unix::fs::symlink("/etc", &link).unwrap();
    let inner = lab.path("inner");
    std::os::unix::fs::symlink("/", &inner).unwrap();
    let home = std::env::var("HOME").unwrap();
    let bad = [
        "/",
        "/etc",
        "/etc/ssh",
        "/usr/bin",
        "/var/lib",
        "/home",
        "/tmp",
        &home,
        &link,
        &format!("{inner}/etc"),
        "/proc/1",
        "//var//lib//",
    ];
    for (at, dir) in bad.into_iter().enumerate() {
        let outcomes = lab.apply(step(at, vec![archive(dir, &lab.path("aside"))])).await.unwrap();
        let (_, reason, _) = failed(&outcomes[0]);
        assert!(
            reason.contains("no run may touch") || reason.contains("home directory"),
            "{dir}: {reason}"
        );
        let outcomes = lab.apply(step(100 + at, vec![trial(&lab, dir)])).await.unwrap();
        assert!(matches!(outcomes[..], [Outcome::Failed { .. }]), "{dir}: {outcomes:?}");
    }
}

/// Actions for a member that runs without systemd. The settings file contains shell syntax that
/// must not be run.
struct MemberActions {
    write_settings: Action,
    start: Action,
    stop: Action,
}

fn member(lab: &Lab, address: &str, dir: &str) -> MemberActions {
    let config = format!(
        "# a comment\nETCD_NAME=e1\nETCD_DATA_DIR=\"{dir}\"\nETCD_LISTEN_CLIENT_URLS=http://{address}:9379\nETCD_ADVERTISE_CLIENT_URLS=http://{address}:9379\n\
         ETCD_LISTEN_PEER_URLS=http://{address}:9380\nETCD_INITIAL_ADVERTISE_PEER_URLS='http://{address}:9380'\nETCD_INITIAL_CLUSTER=e1=http://{address}:9380\n\
         UNUSED=\"\\$(touch {0}) \\\\ \\\"q\\\" $(touch {0})\"\nnot a line\n",
        lab.path("canary")
    );
    let write_settings = Action::WriteFile {
        path: lab.path("etcd.conf"),
        content: config.into(),
        access: Access::default(),
    };
    let service = |state| Action::Service {
        unit: "e1".into(),
        manager: ServiceManager::Process,
        process: Some(ProcessSpec {
            binary: tool("etcd"),
            config: lab.path("etcd.conf"),
            run_dir: lab.path("run"),
        }),
        state,
        enabled: None,
        wait_s: 10,
    };
    MemberActions {
        write_settings,
        start: service(ServiceState::Running),
        stop: service(ServiceState::Stopped),
    }
}

fn service_request(lab: &Lab) -> ProbeRequest {
    let query = ServiceQuery {
        unit: "e1".into(),
        manager: ServiceManager::Process,
        run_dir: Some(lab.path("run")),
    };
    ProbeRequest {
        services: vec![query],
        ports: vec![9379],
        tools: true,
        bin_dirs: vec![etcd::bin_dir("3.4.23").display().to_string()],
        ..ProbeRequest::default()
    }
}

/// The second probe doesn't run the tools again, since their files are the same.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn reports_versions_and_abilities_of_tools() {
    let lab = Lab::local();
    for _ in 0..2 {
        let facts = lab.world.probe(&lab.host, &service_request(&lab)).await.unwrap();
        let tools: Vec<_> = facts
            .tools
            .iter()
            .map(|t| (t.name.as_str(), t.version.as_str(), t.can_restore, t.restore_bump))
            .collect();
        assert_eq!(
            tools[..2],
            [("etcd", "3.4.23", false, false), ("etcdctl", "3.4.23", true, false)]
        );
    }
}

/// The next command uses the saved version of a tool while its file is the same. The path always
/// comes from the host.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn remembers_tools_until_their_files_change() {
    let mut lab = Lab::local();
    let file = lab.path("tools.json");
    let dir = lab.path("bin");
    std::fs::create_dir(&dir).unwrap();
    let tool = format!("{dir}/etcd");
    let install = |version: &str| {
        // The same inode, size and time would hide the change.
        let new = format!("{tool}.new");
        crate::binary::write_binary(&new, &format!("echo etcd Version: {version}"));
        std::fs::rename(new, &tool).unwrap();
    };
    install("3.5.1");
    lab.update_settings(|settings| settings.tools_file = Some(file.clone().into()));
    let request = ProbeRequest { tools: true, bin_dirs: vec![dir], ..ProbeRequest::default() };
    let found = async |lab: &Lab| {
        let facts = lab.world.probe(&lab.host, &request).await.unwrap();
        let tool = facts.tools.into_iter().find(|t| t.name == "etcd").unwrap();
        (tool.version, tool.path)
    };
    assert_eq!(found(&lab).await, ("3.5.1".to_owned(), tool.clone()));
    lab.update_settings(|_| ());
    let text = std::fs::read_to_string(&file).unwrap();
    let altered = text
        .replace("\"3.5.1\"", "\"remembered\"")
        .replace(&format!("\"path\":\"{tool}\""), "\"path\":\"/elsewhere/etcd\"");
    assert!(altered.contains("/elsewhere/etcd"));
    std::fs::write(&file, altered).unwrap();
    lab.update_settings(|_| ());
    assert_eq!(found(&lab).await, ("remembered".to_owned(), tool.clone()));
    install("3.5.16");
    assert_eq!(found(&lab).await, ("3.5.16".to_owned(), tool.clone()));
    std::fs::write(&file, "{ no JSON").unwrap();
    lab.update_settings(|_| ());
    assert_eq!(found(&lab).await, ("3.5.16".to_owned(), tool));
}

/// etcdctl isn't run if etcdutl can restore. It isn't remembered either, so it's run once it is
/// needed.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn runs_a_skipped_tool_when_it_is_needed() {
    let mut lab = Lab::local();
    let file = lab.path("tools.json");
    let dir = lab.path("bin");
    let ran = lab.path("ran");
    std::fs::create_dir(&dir).unwrap();
    for tool in ["etcdutl", "etcdctl"] {
        let command = format!(
            "echo {tool} >>{ran}; echo --initial-cluster-token --bump-revision --mark-compacted"
        );
        crate::binary::write_binary(format!("{dir}/{tool}"), &command);
    }
    lab.update_settings(|settings| settings.tools_file = Some(file.into()));
    let request =
        ProbeRequest { tools: true, bin_dirs: vec![dir.clone()], ..ProbeRequest::default() };
    let restores = async |lab: &Lab| {
        let facts = lab.world.probe(&lab.host, &request).await.unwrap();
        let able = facts.tools.into_iter().filter(|t| t.can_restore);
        able.map(|t| t.path).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        assert_eq!(restores(&lab).await, [format!("{dir}/etcdutl")]);
        // The old world saves its tools when it's dropped, which is after the new one has read
        // them. So only the world after that knows them.
        lab.update_settings(|_| ());
        lab.update_settings(|_| ());
    }
    assert_eq!(std::fs::read_to_string(&ran).unwrap(), "etcdutl\n");
    std::fs::remove_file(format!("{dir}/etcdutl")).unwrap();
    assert_eq!(restores(&lab).await, [format!("{dir}/etcdctl")]);
}

/// An etcd that exits while it's examined must not look like one in another directory.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn ignores_members_that_are_exiting() {
    let lab = Lab::local();
    let program = lab.path("etcd");
    std::fs::copy("/bin/sleep", &program).unwrap();
    // The loops end when the lab removes its directory.
    let restarts = r#"while [ -e "$0" ]; do ETCD_DATA_DIR=/data "$0" "$1" & echo $! >>"$0.pids"; wait; done 2>/dev/null"#;
    let loops = ["0.01", "0.01", "0.01", "0.3"].map(|lifetime| {
        let mut shell = Command::new("sh");
        shell.args(["-c", restarts, &program, lifetime]);
        shell.spawn().unwrap()
    });
    let mut found = BTreeSet::new();
    for _ in 0..60 {
        let request = service_request(&lab);
        // The machine may run other etcds, and gives them process ids that the loops had earlier.
        std::fs::write(lab.path("etcd.pids"), "").unwrap();
        let facts = lab.world.probe(&lab.host, &request).await.unwrap();
        let pids = std::fs::read_to_string(lab.path("etcd.pids")).unwrap_or_default();
        let all = facts.etcd_processes.into_iter();
        let own = all.filter(|p| pids.lines().any(|pid| pid.parse() == Ok(p.pid)));
        found.extend(own.map(|p| p.data_dir));
    }
    // Without its variables, an etcd would seem to use the default directory.
    assert_eq!(found, BTreeSet::from([Some("/data".to_owned())]));
    drop(lab);
    for mut shell in loops {
        shell.wait().unwrap();
    }
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn starts_and_stops_a_service_without_systemd() {
    let lab = Lab::local().locked("r1").await;
    let address = etcd::unique_address();
    let dir = lab.path("a dir");
    let MemberActions { write_settings, start, stop } = member(&lab, &address, &dir);
    assert_eq!(
        lab.apply(step(1, vec![write_settings, start.clone()])).await.unwrap(),
        [done(true), done(true)]
    );
    let request = service_request(&lab);
    let facts = lab.world.probe(&lab.host, &request).await.unwrap();
    let service = &facts.services["e1"];
    assert!(service.exists && service.is_running() && service.pid > 0, "{service:?}");
    let process = facts.etcd_processes.iter().find(|p| p.pid == service.pid).unwrap();
    assert_eq!(process.data_dir.as_deref(), Some(dir.as_str()));
    let environ = std::fs::read(format!("/proc/{}/environ", service.pid)).unwrap();
    // Of its environment, only etcd's settings are kept.
    let settings = &process.settings;
    assert_eq!(settings.get("data-dir"), Some(dir.as_str()));
    assert!(settings.get("listen-peer-urls").is_some(), "{settings:?}");
    assert_eq!(settings.get("unused"), None);
    let expected = format!("UNUSED=$(touch {0}) \\ \"q\" $(touch {0})\0", lab.path("canary"));
    assert!(
        String::from_utf8_lossy(&environ).contains(&expected),
        "{}",
        String::from_utf8_lossy(&environ)
    );
    assert!(!Path::new(&lab.path("canary")).exists());
    assert_eq!(lab.apply(step(2, vec![start])).await.unwrap(), [done(false)]);
    let outcomes = lab.apply(step(3, vec![archive(&dir, &lab.path("aside"))])).await.unwrap();
    assert!(failed(&outcomes[0]).1.contains("still uses"), "{outcomes:?}");
    assert_eq!(
        lab.apply(step(4, vec![stop.clone(), archive(&dir, &lab.path("aside"))])).await.unwrap(),
        [done(true), done(true)]
    );
    let facts = lab.world.probe(&lab.host, &request).await.unwrap();
    assert!(!facts.services["e1"].is_running());
    assert_eq!(lab.apply(step(5, vec![stop])).await.unwrap(), [done(false)]);
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn never_kills_a_process_with_a_reused_id() {
    let lab = Lab::local().locked("r1").await;
    let stop = member(&lab, "127.0.0.1", &lab.path("d")).stop;
    let mut other = Command::new("sleep").arg("60").spawn().unwrap();
    std::fs::create_dir(lab.path("run")).unwrap();
    std::fs::write(lab.path("run/e1.pid"), format!("{} 12345\n", other.id())).unwrap();
    assert_eq!(lab.apply(step(1, vec![stop])).await.unwrap(), [done(false)]);
    assert_eq!(other.try_wait().unwrap(), None);
    other.kill().unwrap();
    other.wait().unwrap();
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn reports_the_log_of_a_service_that_exits() {
    let lab = Lab::local().locked("r1").await;
    let start = member(&lab, "127.0.0.1", &lab.path("d")).start;
    // Other tests see this process, and take the default data directory for a misread one.
    let settings = format!("ETCD_DATA_DIR={}\nETCD_LISTEN_CLIENT_URLS=nonsense\n", lab.path("d"));
    std::fs::write(lab.path("etcd.conf"), settings).unwrap();
    let outcomes = lab.apply(step(1, vec![start])).await.unwrap();
    let (_, reason, output) = failed(&outcomes[0]);
    assert!(
        reason.contains("exited right after it started") && output.contains("nonsense"),
        "{reason}: {output}"
    );
}
