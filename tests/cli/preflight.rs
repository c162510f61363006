//! `preflight.etcdrb`.

use crate::support::Sandbox;

#[test]
fn refuses_small_hosts_with_a_table() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "one.inv",
        b"[etcd]\ne1 ansible_connection=local etcd_address=127.0.0.1 etcd_service_manager=process etcd_client_port=39979 etcd_peer_port=39980\n",
    );
    // The speed of the loopback interface is unknown, so no machine fits.
    let output =
        sandbox.runbook(&["plan", "preflight.etcdrb", "-i", "one.inv", "-e", "size=xlarge"]);
    assert_eq!(output.code, 3, "{}{}", output.stdout, output.stderr);
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let rows: Vec<String> = output.stdout.lines().map(words).collect();
    let begins = |text: &str| rows.iter().find(|row| row.starts_with(text));
    for row in ["e1 cores 16 ", "e1 memory 64.0 GB ", "e1 disk 500.0 GB ", "e1 disk kind NVMe "] {
        assert!(begins(row).is_some(), "{row}: {}", output.stdout);
    }
    assert!(!output.stdout.contains("QUORUM"), "{}", output.stdout);
    assert!(begins("Does changes nothing").is_some(), "{}", output.stdout);
    let down = begins("Down not at all: no member on these hosts");
    assert!(down.is_some(), "{}", output.stdout);
    let network = begins("e1 network 10.0 Gbit/s ");
    assert!(network.is_some_and(|row| row.ends_with("UNKNOWN")), "{}", output.stdout);
    assert!(output.stdout.contains("--override too-small --reason TEXT"), "{}", output.stdout);
    sandbox
        .runbook(&["plan", "preflight.etcdrb", "-i", "one.inv", "-e", "size=huge"])
        .assert_stderr(10, &["huge", "small"]);
}
