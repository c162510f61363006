//! Runs on a real host with systemd and sudo. Started by the lab, not by `cargo test` alone:
//!
//!     tests/lab/lab up 1 --etcd 3.5.16 --packages 3.4.23
//!     tests/lab/lab run cargo test --offline --workspace --all-features --test lab_world -- --test-threads=1
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

#[path = "../../../tests/support/hosts.rs"]
mod hosts;
#[path = "../../../tests/support/time_limit.rs"]
mod time_limit;

use std::process::Command;
use std::time::Instant;

use hosts::{Lab, done, failed, lock_facts, order};
use runbook_model::action::{Access, Action, Outcome, ServiceState};
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::facts::{HostError, ProbeRequest, ServiceQuery};
use runbook_model::host::{
    Become, Connection, HostName, Install, MemberSpec, Scheme, ServiceManager,
};
use runbook_run::world::{Observe, Order, World};

/// Runs a command of the lab and returns its output.
fn lab(arguments: &[&str]) -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/lab");
    let out = Command::new(script).args(arguments).output().unwrap();
    assert!(out.status.success(), "lab {arguments:?}: {}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8(out.stdout).unwrap().trim().to_owned()
}

fn set_sudo_password(settings: &mut runbook_world::WorldSettings, password: &str) {
    let passwords = runbook_model::host::Passwords {
        sudo: Some(runbook_model::secret::SecretText::new(password.to_owned())),
        ..Default::default()
    };
    let hosts = settings.connections.keys();
    settings.passwords = hosts.map(|host| (host.clone(), passwords.clone())).collect();
    settings.known_logins = runbook_world::KnownLogins::default();
}

fn connection(user: &str) -> Connection {
    let known = lab(&["path", "known_hosts"]);
    let option = |o: String| ["-o".to_owned(), o];
    Connection {
        address: "198.18.0.11".into(),
        user: Some(user.into()),
        private_key_file: Some(lab(&["path", "key"])),
        ssh_args: ["-F".to_owned(), "/dev/null".to_owned()]
            .into_iter()
            .chain(option(format!("UserKnownHostsFile={known}")))
            .chain(option("IdentitiesOnly=yes".to_owned()))
            .collect(),
        r#become: Some(Become { user: "root".into(), flags: vec![], program: vec![] }),
        ..Connection::default()
    }
}

/// Each test has its own state directory on the host.
fn host(user: &str, name: &str) -> Lab {
    let mut lab = Lab::with_connection(connection(user));
    let root = format!("/var/tmp/state-{name}-{}", std::process::id());
    lab.update_settings(|settings| settings.host_state_root = Some(root));
    lab
}

async fn root(name: &str) -> Lab {
    host("ops", name).locked("r1").await
}

fn step(step: usize, actions: Vec<Action>) -> Order {
    Order { step, timeout_ms: 120_000, ..order("r1", actions) }
}

fn unit(name: &str, text: &str) -> Action {
    let content = format!("[Service]\n{text}\n[Install]\nWantedBy=multi-user.target\n");
    Action::WriteFile {
        path: format!("/etc/systemd/system/{name}.service"),
        content: content.into(),
        access: Access::default(),
    }
}

fn service(name: &str, state: ServiceState, enabled: Option<bool>) -> Action {
    Action::Service {
        unit: name.into(),
        manager: ServiceManager::Systemd,
        process: None,
        state,
        enabled,
        wait_s: 20,
    }
}

async fn facts_of(lab: &Lab, name: &str) -> runbook_model::facts::ServiceFacts {
    let query = ServiceQuery { unit: name.into(), manager: ServiceManager::Systemd, run_dir: None };
    let request = ProbeRequest { services: vec![query], ..ProbeRequest::default() };
    lab.world.probe(&lab.host, &request).await.unwrap().services[name].clone()
}

#[tokio::test]
async fn f13_detects_that_sudo_needs_a_password() {
    let lab = host("nopass", "sudo");
    let began = Instant::now();
    let refused = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
    assert!(matches!(refused, Err(HostError::SudoPassword { .. })), "{refused:?}");
    let refused = lab.world.lock(&lab.host, "c", &lock_facts("r1"), &Default::default()).await;
    assert!(matches!(refused, Err(HostError::SudoPassword { .. })), "{refused:?}");
    let refused = lab.apply(step(1, vec![Action::DaemonReload])).await;
    assert!(matches!(refused, Err(HostError::SudoPassword { .. })), "{refused:?}");
    time_limit::time_limit(began, 8000);
}

#[tokio::test]
async fn sends_the_sudo_password_only_on_stdin() {
    let mut lab = host("nopass", "password");
    lab.update_settings(|settings| set_sudo_password(settings, "lab-password"));
    let lab = lab.locked("r1").await;
    let facts = lab.world.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
    assert_eq!(facts.user, "root");
    let look = "! cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ 2>/dev/null | tr '\\0' '\\n' | grep -q 'lab-pass[w]ord'";
    let look = Action::Shell {
        script: look.into(),
        env: vec![],
        creates: None,
        check: None,
        read_only: true,
        late: Default::default(),
    };
    assert_eq!(lab.apply(step(1, vec![look])).await.unwrap(), [done(false)]);
}

#[tokio::test]
async fn reports_a_wrong_password() {
    let mut lab = host("nopass", "wrong");
    lab.update_settings(|settings| set_sudo_password(settings, "wrong"));
    let refused = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
    assert!(
        matches!(&refused, Err(HostError::Sudo { detail, .. }) if detail.to_string().contains("wrong")),
        "{refused:?}"
    );
}

#[tokio::test]
async fn controls_a_systemd_unit() {
    let lab = root("unit").await;
    let start = || service("rb-a", ServiceState::Running, Some(true));
    let actions = vec![unit("rb-a", "ExecStart=/bin/sleep inf"), Action::DaemonReload, start()];
    let outcomes = lab.apply(step(1, actions)).await.unwrap();
    // systemd hadn't read the new unit file yet.
    assert_eq!(outcomes, [done(true), done(true), done(true)], "{outcomes:?}");
    let facts = facts_of(&lab, "rb-a").await;
    assert!(facts.exists && facts.enabled && facts.is_running() && facts.pid > 0, "{facts:?}");
    assert_eq!(facts.sources, ["/etc/systemd/system/rb-a.service"]);
    assert_eq!(lab.apply(step(2, vec![start()])).await.unwrap(), [done(false)]);
    assert_eq!(
        lab.apply(step(3, vec![service("rb-a", ServiceState::Restarted, None)])).await.unwrap(),
        [done(true)]
    );
    assert_ne!(facts_of(&lab, "rb-a").await.pid, facts.pid);
    let stop = || service("rb-a", ServiceState::Stopped, Some(false));
    assert_eq!(lab.apply(step(4, vec![stop()])).await.unwrap(), [done(true)]);
    let facts = facts_of(&lab, "rb-a").await;
    assert!(facts.exists && !facts.enabled && !facts.is_running(), "{facts:?}");
    assert_eq!(
        lab.apply(step(5, vec![stop(), service("rb-none", ServiceState::Stopped, None)]))
            .await
            .unwrap(),
        [done(false), done(false)]
    );
    let outcomes =
        lab.apply(step(6, vec![service("rb-none", ServiceState::Running, None)])).await.unwrap();
    assert!(failed(&outcomes[0]).1.contains("there is no unit"), "{outcomes:?}");
}

#[tokio::test]
async fn f43_detects_crashing_services() {
    let lab = root("crash").await;
    let units = [
        (
            "rb-loop",
            "ExecStart=/bin/sh -c 'echo cannot open the data; exit 1'\nRestart=always\nRestartSec=0.2",
        ),
        (
            "rb-late",
            "ExecStart=/bin/sh -c 'sleep 0.4; echo cannot open the data; exit 1'\nRestart=always\nRestartSec=0.1",
        ),
        (
            "rb-notify",
            "Type=notify\nExecStart=/bin/sh -c 'echo cannot open the data; exit 1'\nRestart=always\nRestartSec=0.2",
        ),
        (
            "rb-hangs",
            "Type=notify\nExecStart=/bin/sh -c 'echo cannot open the data; exec sleep inf'",
        ),
    ];
    for (at, (name, text)) in units.into_iter().enumerate() {
        let mut start = service(name, ServiceState::Running, None);
        if let Action::Service { wait_s, .. } = &mut start {
            *wait_s = 3;
        }
        let outcomes =
            lab.apply(step(at, vec![unit(name, text), Action::DaemonReload, start])).await.unwrap();
        let (_, reason, output) = failed(&outcomes[2]);
        assert!(
            reason.contains(name) && output.contains("cannot open the data"),
            "{name}: {reason}: {output}"
        );
        let stop = lab
            .apply(step(100 + at, vec![service(name, ServiceState::Stopped, None)]))
            .await
            .unwrap();
        assert!(matches!(stop[..], [Outcome::Done { .. }]), "{name}: {stop:?}");
        assert!(!facts_of(&lab, name).await.is_running(), "{name}");
    }
}

/// A member without quorum never reports that it's ready, and an API server is slow to end.
#[tokio::test]
async fn a_wait_of_zero_does_not_wait() {
    let lab = root("no-wait").await;
    let text =
        "Type=notify\nExecStart=/bin/sh -c \"trap '' TERM; exec sleep inf\"\nTimeoutStopSec=3";
    let without_wait = |state| {
        let mut action = service("rb-slow", state, None);
        if let Action::Service { wait_s, .. } = &mut action {
            *wait_s = 0;
        }
        action
    };
    let start = without_wait(ServiceState::Running);
    let start = vec![unit("rb-slow", text), Action::DaemonReload, start];
    assert_eq!(lab.apply(step(1, start)).await.unwrap()[2], done(true));
    assert_eq!(facts_of(&lab, "rb-slow").await.active, "activating");
    let stop = vec![without_wait(ServiceState::Stopped)];
    assert_eq!(lab.apply(step(2, stop)).await.unwrap(), [done(true)]);
    assert_eq!(facts_of(&lab, "rb-slow").await.active, "deactivating");
    let wait = vec![service("rb-slow", ServiceState::Stopped, None)];
    assert_eq!(lab.apply(step(3, wait)).await.unwrap(), [done(false)]);
    assert_eq!(facts_of(&lab, "rb-slow").await.active, "failed");
}

#[tokio::test]
async fn reports_the_versions_in_package_lists() {
    let names = ["etcd-server", "no-such-package"].map(str::to_owned);
    let request = ProbeRequest { packages: names.to_vec(), ..ProbeRequest::default() };
    let lab = root("lists").await;
    let facts = lab.world.probe(&lab.host, &request).await.unwrap();
    let offered = names.map(|name| facts.offered_packages[&name].clone());
    assert!(offered[0].len() == 1 && offered[0][0].starts_with("3.4.23-"));
    assert!(offered[1].is_empty(), "{offered:?}");
}

#[tokio::test]
async fn installs_packages_without_starting_services() {
    let lab = root("packages").await;
    let install = || Action::InstallPackages {
        packages: vec![("etcd-server".into(), None), ("etcd-client".into(), None)],
    };
    let outcomes = lab.apply(step(1, vec![install()])).await.unwrap();
    assert!(matches!(outcomes[..], [Outcome::Done { .. }]), "{outcomes:?}");
    let facts = facts_of(&lab, "etcd").await;
    assert!(facts.exists && !facts.enabled && !facts.is_running(), "{facts:?}");
    assert_eq!(lab.apply(step(2, vec![install()])).await.unwrap(), [done(false)]);
    let policy = Action::Shell {
        script: "[ ! -e /usr/sbin/policy-rc.d ]".into(),
        env: vec![],
        creates: None,
        check: None,
        read_only: true,
        late: Default::default(),
    };
    assert_eq!(lab.apply(step(3, vec![policy])).await.unwrap(), [done(false)]);
    let none = Action::InstallPackages { packages: vec![("no-such-package-at-all".into(), None)] };
    let outcomes = lab.apply(step(4, vec![none])).await.unwrap();
    assert!(failed(&outcomes[0]).2.contains("Unable to locate package"), "{outcomes:?}");
}

#[tokio::test]
async fn creates_users_and_sets_owners() {
    let lab = root("user").await;
    let user = || Action::User { name: "rbuser".into(), home: "/var/lib/rbuser".into() };
    let access = || Access { mode: 0o700, owner: Some("rbuser".into()), group: None };
    let dir = || Action::Directory { path: "/var/lib/rbuser/a".into(), access: access() };
    let actions = || vec![user(), dir()];
    assert!(matches!(
        lab.apply(step(1, actions())).await.unwrap()[..],
        [Outcome::Done { .. }, Outcome::Done { .. }]
    ));
    assert_eq!(lab.apply(step(2, actions())).await.unwrap(), [done(false), done(false)]);
    let request = ProbeRequest {
        dirs: vec!["/var/lib/rbuser/a".into()],
        users: vec!["rbuser".into()],
        ..ProbeRequest::default()
    };
    let facts = lab.world.probe(&lab.host, &request).await.unwrap();
    let found = &facts.dirs["/var/lib/rbuser/a"];
    assert_eq!(
        (found.mode, found.owner.as_str(), found.group.as_str()),
        (0o700, "rbuser", "rbuser")
    );
    assert!(facts.users["rbuser"] && facts.has_systemd && facts.user == "root", "{facts:?}");
    assert_eq!(facts.os, "debian 12");
}

/// F02 with sudo, whose pseudo-terminal closes with the connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f02_an_order_with_sudo_survives_its_connection() {
    let lab = root("detached").await;
    let dir = format!("/var/tmp/detached-{}", std::process::id());
    let script =
        format!("mkdir {dir}; while [ ! -e {dir}/go ]; do sleep 0.02; done; echo x >>{dir}/count");
    let slow = Action::Shell {
        script,
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    };
    let cutter = async {
        await_file("-d", &dir).await;
        lab.new_world().disconnect().await;
        exec_as_root(&["touch", &format!("{dir}/go")]).unwrap();
        Ok(())
    };
    let (outcomes, ()) = tokio::try_join!(lab.apply(step(1, vec![slow])), cutter).unwrap();
    assert_eq!(outcomes, [done(true)]);
    assert_eq!(exec_as_root(&["cat", &format!("{dir}/count")]).unwrap(), "x");
}

/// Runs a command as root on the host, without ssh.
fn exec_as_root(command: &[&str]) -> Result<String, String> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/lab");
    let out = Command::new(script).args(["exec", "etcd1"]).args(command).output().unwrap();
    match out.status.success() {
        true => Ok(String::from_utf8_lossy(&out.stdout).trim().to_owned()),
        false => Err(String::from_utf8_lossy(&out.stderr).into_owned()),
    }
}

/// Waits until `test` says yes for a path on the host. It asks from another thread: an order in the
/// same task would stand still meanwhile, and miss its timeouts.
async fn await_file(condition: &'static str, path: &str) {
    let path = path.to_owned();
    let began = Instant::now();
    let waiting = tokio::task::spawn_blocking(move || {
        while exec_as_root(&["test", condition, &path]).is_err() {
            assert!(began.elapsed().as_secs() < 120, "`{path}` didn't appear");
        }
    });
    waiting.await.unwrap();
}

/// F05: after a power cut the outcome is unknown, and nothing is done twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f05_a_power_cut_leaves_an_unknown_outcome() {
    let mut lab = root("power").await;
    lab.update_settings(|settings| (settings.reconnect_s, settings.alive_interval_s) = (1, 1));
    lab.world.disconnect().await;
    let dir = format!("/var/tmp/power-{}", std::process::id());
    let script = format!(
        "mkdir -p {dir}; echo x >>{dir}/count; sync {dir}/count; while :; do sleep 0.1; done"
    );
    let endless = || Action::Shell {
        script: script.clone(),
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    };
    let power = async {
        await_file("-s", &format!("{dir}/count")).await;
        crate::lab(&["kill", "etcd1"]);
        Ok(())
    };
    let (outcomes, ()) = tokio::try_join!(lab.apply(step(1, vec![endless()])), power).unwrap();
    assert!(matches!(outcomes[..], [Outcome::Unknown { .. }]));
    crate::lab(&["boot", "etcd1"]);
    let outcomes = lab.apply(step(1, vec![endless()])).await.unwrap();
    assert!(
        matches!(&outcomes[..], [Outcome::Unknown { reason }] if reason.contains("interrupted on the host")),
        "{outcomes:?}"
    );
    assert_eq!(exec_as_root(&["cat", &format!("{dir}/count")]).unwrap(), "x");
}

/// A member that listens only on its host's loopback address is reached through SSH.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reaches_a_member_through_ssh() {
    let mut lab = root("forward").await;
    let text =
        "Type=notify\nExecStart=/usr/local/bin/etcd --name etcd1 --data-dir /var/tmp/rb-forward";
    let actions = vec![
        unit("rb-etcd", text),
        Action::DaemonReload,
        service("rb-etcd", ServiceState::Running, None),
    ];
    let outcomes = lab.apply(step(1, actions)).await.unwrap();
    assert!(matches!(outcomes[2], Outcome::Done { .. }), "{outcomes:?}");
    let spec = loopback_member();
    lab.update_settings(|settings| settings.members.insert(spec.host.clone(), spec.clone()));
    for _ in 0..2 {
        let probe = lab
            .world
            .member(&spec, MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: 5000 })
            .await;
        assert!(
            matches!(&probe, MemberProbe::Serving(status) if status.version == "3.5.16"),
            "{probe:?}"
        );
        // The connection's ssh master exits, so the next probe starts another one.
        lab.new_world().disconnect().await;
    }
    let written = lab.world.write_probe(std::slice::from_ref(&spec)).await;
    assert!(written.is_ok(), "{written:?}");
    let dest = lab.path("saved.db");
    let save = Action::SaveSnapshot {
        keys: runbook_model::key_coverage::PlannedKeys::default(),
        faults: Vec::new(),
        is_held: false,
        purpose: Default::default(),
        from_disk_with: None,
        onto: None,
        secrets: None,
        member: spec.host.clone(),
        dest: dest.clone(),
    };
    assert_eq!(lab.apply(step(2, vec![save])).await.unwrap(), [done(true)]);
    let facts = lab.world.snapshot(&dest.as_str().into(), None).await;
    assert!(facts.refused.is_empty() && facts.has_hash && facts.size > 0, "{facts:?}");
    let stop = service("rb-etcd", ServiceState::Stopped, None);
    assert_eq!(lab.apply(step(3, vec![stop])).await.unwrap(), [done(true)]);
}

fn loopback_member() -> MemberSpec {
    MemberSpec {
        host: HostName::new("h1"),
        name: "etcd1".into(),
        cluster: "c".into(),
        address: "127.0.0.1".into(),
        scheme: Scheme::Http,
        peer_scheme: None,
        client_port: 2379,
        peer_port: 2380,
        data_dir: "/var/tmp/rb-forward".into(),
        pki_dir: "/etc/etcd/pki".into(),
        config: "/etc/etcd/etcd.conf".into(),
        unit: "rb-etcd".into(),
        manager: ServiceManager::Systemd,
        bin_dir: None,
        user: "root".into(),
        install: Install::Present,
        quota_bytes: None,
        extra: vec![],
        control_pki_dir: "/nonexistent".into(),
        ..MemberSpec::default()
    }
}
