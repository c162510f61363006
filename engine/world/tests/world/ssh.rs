//! Connections over ssh, and what happens to an order when one is lost.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::{hosts, sshd, time_limit};

use std::time::{Duration, Instant};

use hosts::{Lab, done, order};
use runbook_model::action::{Access, Action, Outcome};
use runbook_model::facts::{HostError, ProbeRequest};
use runbook_run::world::{Observe, Order, World};
use sshd::{Proxy, Sshd, free_port};

fn append_line(file: &str) -> Action {
    Action::Shell {
        script: format!("echo x >>{file}"),
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    }
}

fn lines(file: &str) -> usize {
    std::fs::read_to_string(file).map_or(0, |text| text.lines().count())
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn probes_orders_and_commands_share_a_connection() {
    let sshd = Sshd::start("");
    let lab = Lab::with_connection(sshd.connection(sshd.port)).locked("r1").await;
    let facts = lab.world.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
    assert!(!facts.boot_id.is_empty());
    let count = lab.path("count");
    assert_eq!(lab.apply(order("r1", vec![append_line(&count)])).await.unwrap(), [done(true)]);
    // Another world with the same settings is like the operator's next command.
    let next = lab.new_world();
    next.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
    assert_eq!(sshd.log().matches("Accepted publickey").count(), 1, "{}", sshd.log());
    lab.world.disconnect().await;
    let socket_left = std::fs::read_dir(lab.path("c"))
        .unwrap()
        .flatten()
        .any(|e| !e.file_name().to_string_lossy().contains('.'));
    assert!(!socket_left, "the master has not ended");
}

/// Works with an sshd that accepts only another cipher, and with connections that choose their own.
#[runbook_test::needs(server)]
#[tokio::test]
async fn the_preferred_cipher_is_optional() {
    let sshd = Sshd::start("Ciphers aes256-ctr");
    let mut own = sshd.connection(sshd.port);
    own.ssh_args.extend(["-o".to_owned(), "Ciphers=aes256-ctr".to_owned()]);
    for connection in [sshd.connection(sshd.port), own] {
        let mut lab = Lab::with_connection(connection);
        lab.update_settings(|settings| settings.ciphers = Some("^aes128-gcm@openssh.com"));
        let facts = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
        assert!(!facts.unwrap().boot_id.is_empty());
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn ignores_noise_around_the_output() {
    let noise = "ForceCommand printf '\\033[2JWelcome!\\n'; echo to stderr >&2; eval \"$SSH_ORIGINAL_COMMAND\"; echo bye";
    let sshd = Sshd::start(noise);
    let lab = Lab::with_connection(sshd.connection(sshd.port)).locked("r1").await;
    lab.world.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
    assert_eq!(
        lab.apply(order("r1", vec![append_line(&lab.path("count"))])).await.unwrap(),
        [done(true)]
    );
    lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reports_the_message_of_a_login_without_shell() {
    let sshd = Sshd::start("ForceCommand echo This account is not available; exit 1");
    let lab = Lab::with_connection(sshd.connection(sshd.port));
    let Err(HostError::Garbled { detail, .. }) =
        lab.world.probe(&lab.host, &ProbeRequest::default()).await
    else {
        panic!()
    };
    assert!(detail.contains("This account is not available"), "{detail}");
    let began = Instant::now();
    let refused = lab.apply(order("r1", vec![append_line(&lab.path("count"))])).await;
    assert!(matches!(refused, Err(HostError::Garbled { .. })), "{refused:?}");
    time_limit::time_limit(began, 5000);
    lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn f33_refuses_a_changed_host_key() {
    let sshd = Sshd::start("");
    sshd.trust_host_key("other", sshd.port);
    let lab = Lab::with_connection(sshd.connection(sshd.port));
    let Err(HostError::HostKey { detail, .. }) =
        lab.world.probe(&lab.host, &ProbeRequest::default()).await
    else {
        panic!()
    };
    assert_eq!(detail.matches("SHA256:").count(), 2, "{detail}");
    assert!(!sshd.log().contains("Accepted"), "{}", sshd.log());
    std::fs::remove_file(sshd.known_hosts()).unwrap();
    let unknown = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
    assert!(matches!(unknown, Err(HostError::HostKey { .. })), "{unknown:?}");
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn distinguishes_refused_logins_and_closed_ports() {
    let sshd = Sshd::start("");
    let mut connection = sshd.connection(sshd.port);
    connection.private_key_file =
        connection.private_key_file.map(|key| key.replace("/user", "/other"));
    connection.user = Some("root".into());
    let lab = Lab::with_connection(connection);
    let refused = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
    assert!(
        matches!(&refused, Err(HostError::LoginRefused { user, .. }) if user == "root"),
        "{refused:?}"
    );
    let lab = Lab::with_connection(sshd.connection(free_port("127.0.0.1")));
    let unreachable = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
    assert!(
        matches!(&unreachable, Err(HostError::Unreachable { detail, .. }) if detail.contains("refused")),
        "{unreachable:?}"
    );
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn retries_when_sshd_drops_connections() {
    let sshd = Sshd::start("MaxStartups 1");
    let labs: Vec<Lab> = (0..4).map(|_| Lab::with_connection(sshd.connection(sshd.port))).collect();
    let mut set = tokio::task::JoinSet::new();
    for lab in &labs {
        let world = lab.world.clone();
        let host = lab.host.clone();
        set.spawn(async move { world.probe(&host, &ProbeRequest::default()).await.map(|_| ()) });
    }
    assert_eq!(set.join_all().await, [Ok(()), Ok(()), Ok(()), Ok(())]);
    for lab in &labs {
        lab.world.disconnect().await;
    }
}

/// F01, F02, F03: wherever the connection is cut, the order runs once, and its outcome is known.
#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f01_f02_f03_survives_cut_connections() {
    let sshd = Sshd::start("");
    let proxy = Proxy::start(sshd.port).await;
    sshd.trust_host_key("host", proxy.port);
    let lab = Lab::with_connection(sshd.connection(proxy.port)).locked("r1").await;
    let two = |file: &str| vec![append_line(file), append_line(file)];
    let apply = async |step: i64, count: &str| {
        let step = usize::try_from(step).unwrap();
        let order = order("r1", two(count));
        lab.apply(Order { step, ..order }).await
    };

    // The first order of a shell also brings its functions.
    for (first_step, is_new_shell) in [(0, true), (100, false)] {
        let prepare_shell = async |step: i64| {
            if is_new_shell {
                lab.world.disconnect().await;
                let request = ProbeRequest::default();
                lab.world.probe(&lab.host, &request).await.unwrap();
            } else {
                // The last cut may have left a new shell.
                apply(step + 1000, &lab.path("first")).await.unwrap();
            }
        };

        // Measure how many bytes an order needs.
        const PLENTY: i64 = 1 << 40;
        prepare_shell(first_step + 99).await;
        proxy.cut_after(PLENTY, false);
        let outcomes = apply(first_step + 99, &lab.path("count")).await;
        assert_eq!(outcomes, Ok(vec![done(true), done(true)]));
        let whole = PLENTY - proxy.bytes_left();
        proxy.restore();

        let mut cuts = 0;
        for part in 0..14 {
            let step = first_step + part;
            let count = lab.path(&format!("count{step}"));
            let budget = whole * part / 13;
            prepare_shell(step).await;
            proxy.cut_after(budget, false);
            let outcomes = apply(step, &count).await;
            cuts += usize::from(proxy.bytes_left() < 0);
            proxy.restore();
            assert_eq!(
                outcomes,
                Ok(vec![done(true), done(true)]),
                "cut after {budget} of {whole} bytes"
            );
            assert_eq!(lines(&count), 2, "cut after {budget} of {whole} bytes");
        }
        assert!(cuts >= 12, "the cuts missed the orders: {cuts}");
    }
    lab.world.disconnect().await;
}

/// F02: the connection is cut for good while the order runs. Its outcome is found out later.
#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f02_finds_the_receipt_after_a_lost_connection() {
    let sshd = Sshd::start("");
    let proxy = Proxy::start(sshd.port).await;
    sshd.trust_host_key("host", proxy.port);
    let mut lab = Lab::with_connection(sshd.connection(proxy.port)).locked("r1").await;
    lab.update_settings(|settings| settings.reconnect_s = 1);
    let count = lab.path("count");
    let go = lab.path("go");
    let script = format!("echo x >>{count}; while [ ! -e {go} ]; do sleep 0.02; done");
    let slow = || {
        order(
            "r1",
            vec![Action::Shell {
                script: script.clone(),
                env: vec![],
                creates: None,
                check: None,
                read_only: false,
                late: Default::default(),
            }],
        )
    };
    let cutter = async {
        while lines(&count) == 0 {
            tokio::task::yield_now().await;
        }
        proxy.cut_after(0, true);
        Ok(())
    };
    let (outcomes, ()) = tokio::try_join!(lab.apply(slow()), cutter).unwrap();
    assert!(
        matches!(&outcomes[..], [Outcome::Unknown { reason }] if reason.contains("connection was lost"))
    );
    std::fs::write(&go, "").unwrap();
    proxy.restore();
    assert_eq!(lab.apply(slow()).await, Ok(vec![done(true)]));
    assert_eq!(lines(&count), 1);
    lab.world.disconnect().await;
}

/// F04: the connection neither closes nor transfers anything.
#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn f04_detects_a_frozen_connection() {
    let sshd = Sshd::start("");
    let proxy = Proxy::start(sshd.port).await;
    sshd.trust_host_key("host", proxy.port);
    let mut lab = Lab::with_connection(sshd.connection(proxy.port)).locked("r1").await;
    lab.world.disconnect().await;
    lab.update_settings(|settings| (settings.reconnect_s, settings.alive_interval_s) = (1, 1));
    lab.world.probe(&lab.host, &ProbeRequest::default()).await.unwrap();
    proxy.freeze();
    let began = Instant::now();
    let order = Order { timeout_ms: 60_000, ..order("r1", vec![append_line(&lab.path("count"))]) };
    let outcomes = lab.apply(order).await;
    assert!(
        !matches!(&outcomes, Ok(o) if o.iter().any(|o| matches!(o, Outcome::Done { .. }))),
        "{outcomes:?}"
    );
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resumes_an_interrupted_upload() {
    let sshd = Sshd::start("");
    let proxy = Proxy::start(sshd.port).await;
    sshd.trust_host_key("host", proxy.port);
    let lab = Lab::with_connection(sshd.connection(proxy.port)).locked("r1").await;
    let source = lab.path("source");
    let big: Vec<u8> =
        (0..8_000_000_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    std::fs::write(&source, &big).unwrap();
    proxy.cut_after(5_000_000, false);
    let upload = Action::Upload {
        source: source.into(),
        dest: lab.path("dest"),
        sha256: None,
        size: None,
        access: Access::default(),
        secret: false,
        without_leases_s: None,
        lease_evidence: None,
        defragment: false,
        bump: None,
    };
    let before = proxy.bytes_passed();
    assert_eq!(lab.apply(order("r1", vec![upload])).await, Ok(vec![done(true)]));
    assert_eq!(std::fs::read(lab.path("dest")).unwrap(), big);
    assert!(proxy.bytes_left() < 0, "nothing was cut");
    let passed = proxy.bytes_passed() - before;
    assert!(passed < 12_000_000, "{passed} bytes for a file of 8,000,000");
    lab.world.disconnect().await;
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn f34_rejects_hostile_addresses() {
    let lab = Lab::with_connection(runbook_model::host::Connection {
        address: "-oProxyCommand=touch${IFS}/tmp/x".into(),
        ..Default::default()
    });
    let refused = lab.world.probe(&lab.host, &ProbeRequest::default()).await;
    assert!(
        matches!(&refused, Err(HostError::Unreachable { detail, .. }) if detail.contains("plain word")),
        "{refused:?}"
    );
    let refused =
        lab.world.lock(&lab.host, "c", &hosts::lock_facts("r"), &Default::default()).await;
    assert!(refused.is_err());
}
