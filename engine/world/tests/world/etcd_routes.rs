//! Routes to a real member through a real sshd. The member's address is a loopback address, which
//! is never dialed directly for a remote host.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::{etcd, hosts, sshd};

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use etcd::{ClusterOptions, TestCluster};
use hosts::Lab;
use runbook_model::action::{Access, Action};
use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::facts::{HostError, ProbeRequest};
use runbook_model::guard::{Guard, needs};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::view::View;
use runbook_run::observe;
use runbook_run::world::{Observe as _, Order, World};
use runbook_world::etcd::{
    CredentialFiles, Credentials, Forward, PipeError, Routes, Stream, member_probe,
};
use sshd::Sshd;

/// A member, as seen through an sshd with these settings.
struct Remote {
    lab: Lab,
    spec: MemberSpec,
    _sshd: Sshd,
}

impl Remote {
    fn new(cluster: &TestCluster, settings: &str) -> Self {
        let sshd = Sshd::start(settings);
        let lab = Lab::with_connection(sshd.connection(sshd.port));
        let spec = MemberSpec {
            host: lab.host.clone(),
            // The member runs as the user of the connection, who may not be root.
            user: String::new(),
            ..cluster.specs().remove(0)
        };
        Self { lab, spec, _sshd: sshd }
    }

    async fn view(&self) -> View {
        let specs = BTreeMap::from([(self.spec.host.clone(), self.spec.clone())]);
        let members = vec![self.spec.host.clone()];
        let mut needs = needs(&Guard::QuorumLost { members, ignores_unlisted: false }, &specs);
        needs.query.timeout_ms = 30_000;
        observe(&Arc::new(self.lab.world.clone()), &needs, &specs, 10).await
    }

    async fn silence(&self) -> (SilentCause, String) {
        match self.view().await.cluster.members.remove(&self.spec.host) {
            Some(MemberProbe::Silent { cause, detail }) => (cause, detail),
            other => panic!("{other:?}"),
        }
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reaches_members_whatever_sshd_forbids() {
    for scheme in [Scheme::Https, Scheme::Http] {
        let mut cluster =
            TestCluster::start(&ClusterOptions { scheme, ..ClusterOptions::default() });
        let remotes = [
            "",
            "AllowTcpForwarding no",
            "PermitOpen localhost:1",
            "DisableForwarding yes\nMaxSessions 1",
        ];
        let remotes = remotes.map(|settings| (settings, Remote::new(&cluster, settings)));
        for (settings, remote) in &remotes {
            // Often enough that forwarding is given up, and that sessions would run out.
            for _ in 0..4 {
                let view = remote.view().await;
                assert_eq!(view.has_quorum(), Some(true), "{settings}: {:?}", view.cluster);
                assert!(view.facts(&remote.spec.host).is_some(), "{view:?}");
            }
            let members = std::slice::from_ref(&remote.spec);
            remote.lab.world.write_probe(members).await.unwrap();
        }
        cluster.kill(0);
        for (settings, remote) in &remotes {
            let (cause, detail) = remote.silence().await;
            assert_eq!(cause, SilentCause::Down, "{settings}: {detail}");
            remote.lab.world.disconnect().await;
        }
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_member_without_a_route_is_unknown_until_its_host_shows_it_down() {
    let mut cluster = TestCluster::start(&ClusterOptions::default());
    // A host without bash.
    let bin = tempfile::tempdir().unwrap();
    for program in ["id", "head"] {
        std::os::unix::fs::symlink(format!("/usr/bin/{program}"), bin.path().join(program))
            .unwrap();
    }
    let settings = format!("AllowTcpForwarding no\nSetEnv PATH={}", bin.path().display());
    let remote = Remote::new(&cluster, &settings);
    let (cause, detail) = remote.silence().await;
    assert_eq!(cause, SilentCause::NoRoute, "{detail}");
    assert!(detail.ends_with("No such file or directory"), "{detail}");
    assert_eq!(remote.view().await.has_quorum(), None);
    cluster.kill(0);
    assert_eq!(remote.silence().await.0, SilentCause::Down);
    remote.lab.world.disconnect().await;
}

/// ssh's forwarding shows a member that hangs up just like a closed port.
#[runbook_test::needs(server)]
#[tokio::test]
async fn finds_a_wrong_scheme_through_ssh() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    let mut remote = Remote::new(&cluster, "");
    remote.spec.scheme = Scheme::Http;
    let (cause, detail) = remote.silence().await;
    assert_eq!(cause, SilentCause::Scheme, "{detail}");
    remote.lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reads_in_its_log_that_a_member_waits_for_a_leader() {
    let mut cluster = TestCluster::prepare(&ClusterOptions {
        members: 3,
        scheme: Scheme::Http,
        ..ClusterOptions::default()
    });
    cluster.start_member(0, "new");
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while !cluster.log(0).contains("starting a new election") {
        assert!(std::time::Instant::now() < deadline, "{}", cluster.log(0));
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    let lab = Lab::local();
    let spec = MemberSpec { host: lab.host.clone(), ..cluster.specs().remove(0) };
    let specs = BTreeMap::from([(lab.host.clone(), spec)]);
    let members = vec![lab.host.clone()];
    let needs = needs(&Guard::QuorumLost { members, ignores_unlisted: false }, &specs);
    let view = observe(&Arc::new(lab.world.clone()), &needs, &specs, 10).await;
    assert!(view.cluster.members[&lab.host].has_no_leader(), "{view:?}");
}

/// `repair` keeps the connections of its diagnosis while it runs.
#[runbook_test::needs(server)]
#[tokio::test]
async fn idle_shells_of_one_command_make_room_for_each_other() {
    let sshd = Sshd::start("MaxSessions 1");
    let lab = Lab::with_connection(sshd.connection(sshd.port));
    let second = lab.new_world();
    for world in [&lab.world, &second, &lab.world] {
        let request = ProbeRequest::default();
        world.probe(&lab.host, &request).await.unwrap();
    }
    lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_later_plan_uses_the_open_shell_and_its_functions() {
    let sshd = Sshd::start("");
    let proxy = sshd::Proxy::start(sshd.port).await;
    sshd.trust_host_key("host", proxy.port);
    let lab = Lab::with_connection(sshd.connection(proxy.port));
    let mut lab = lab.locked("r1").await;

    let mut bytes = Vec::new();
    for step in [1, 2] {
        let directory =
            Action::Directory { path: lab.path(&format!("dir{step}")), access: Access::default() };
        let order = hosts::order("r1", vec![directory]);
        let before = proxy.bytes_passed();
        let outcomes = lab.apply(Order { step, ..order }).await;
        assert_eq!(outcomes, Ok(vec![hosts::done(true)]));
        bytes.push(proxy.bytes_passed() - before);
        lab.world = lab.new_world();
    }
    assert!(bytes[1] < bytes[0] / 2, "{bytes:?}");
    assert_eq!(sshd.log().matches("Starting session").count(), 1);
    lab.world.disconnect().await;
}

/// A host that can't connect to its member's port.
#[derive(Default)]
struct RefusedHost {
    forwards: Arc<AtomicUsize>,
}

impl Forward for RefusedHost {
    fn is_remote(&self, _: &HostName) -> bool {
        true
    }

    async fn forward(&self, _: &HostName, _: &str, _: u16) -> Result<PathBuf, HostError> {
        self.forwards.fetch_add(1, Ordering::Relaxed);
        Ok("/nonexistent".into())
    }

    async fn pipe(&self, _: &HostName, _: &str, _: u16) -> Result<Box<dyn Stream>, PipeError> {
        Err(PipeError::Refused)
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_refusal_is_confirmed_without_forwarding_and_hides_no_member() {
    let mut cluster =
        TestCluster::prepare(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    let mut spec = cluster.specs().remove(0);
    // As a number, the loopback address is dialed directly.
    spec.address = u32::from(spec.address.parse::<Ipv4Addr>().unwrap()).to_string();
    let host = RefusedHost::default();
    let forwards = Arc::clone(&host.forwards);
    let routes = Routes::new(host);
    let credentials = Arc::new(Credentials::load(&spec, &CredentialFiles::default()).unwrap());
    let probe = || member_probe(&routes, &spec, &credentials, MemberQuery::default());

    for _ in 0..3 {
        let answer = probe().await;
        let MemberProbe::Silent { cause, .. } = answer else {
            panic!("{answer:?}");
        };
        assert_eq!(cause, SilentCause::Refused);
    }
    assert_eq!(forwards.load(Ordering::Relaxed), 1);

    cluster.start_member(0, "new");
    cluster.wait_healthy();
    let answer = probe().await;
    assert!(matches!(answer, MemberProbe::Serving(_)), "{answer:?}");
}
