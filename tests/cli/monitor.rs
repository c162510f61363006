//! `runbook monitor` and `runbook status --format prometheus`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use runbook_model::action::CertificateRequest;
use runbook_pki::{PkiSpec, ensure, inspect};

use crate::support::Sandbox;

const MONITOR: [&str; 5] = ["monitor", "-i", "local.inv", "--out", "mon"];
const FILES: [&str; 3] = ["prometheus.yml", "etcd.rules.yml", "etcd.dashboard.json"];

fn with<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&MONITOR[..], more].concat()
}

/// Once the state directory exists, each command that probes a host keeps this cache in it.
fn without_cache(sandbox: &Sandbox) -> std::collections::BTreeMap<String, Vec<u8>> {
    sandbox.tree_where(|path| !path.ends_with("/state/tools.json"))
}

#[test]
fn writes_files_once() {
    let sandbox = Sandbox::new();
    let output = sandbox.runbook(&MONITOR);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert_eq!(output.stdout.matches("new ").count(), 3, "{}", output.stdout);
    let before = without_cache(&sandbox);
    for name in FILES {
        assert!(sandbox.path().join("mon").join(name).is_file());
        assert!(!sandbox.path().join("mon").join(format!(".{name}.part")).exists());
    }
    let again = sandbox.runbook(&MONITOR);
    assert_eq!(again.stdout.matches("unchanged").count(), 3, "{}", again.stdout);
    assert_eq!(without_cache(&sandbox), before);
    // The command that an alert suggests works without changes.
    let rules = fs::read_to_string(sandbox.path().join("mon/etcd.rules.yml")).unwrap();
    assert!(rules.contains("runbook status -i local.inv"), "{rules}");
    assert_eq!(sandbox.runbook(&["status", "-i", "local.inv"]).code, 3);
}

#[test]
fn dry_run_only_shows_what_would_change() {
    let sandbox = Sandbox::new();
    let before = sandbox.tree();
    let output = sandbox.runbook(&with(&["-C"]));
    assert_eq!((output.code, sandbox.tree()), (0, before), "{}", output.stderr);
    assert_eq!(sandbox.runbook(&MONITOR).code, 0);
    let before = without_cache(&sandbox);
    let output = sandbox.runbook(&with(&["-C", "-D", "--interval", "30s"]));
    assert!(
        output.stdout.contains("-  scrape_interval: 15s\n+  scrape_interval: 30s"),
        "{}",
        output.stdout
    );
    assert_eq!(output.stdout.matches("unchanged").count(), 2, "{}", output.stdout);
    assert_eq!(without_cache(&sandbox), before);
}

#[test]
fn keeps_files_of_others() {
    let sandbox = Sandbox::new();
    fs::create_dir(sandbox.path().join("mon")).unwrap();
    sandbox.write("mon/etcd.rules.yml", b"groups: []\n");
    let before = sandbox.tree();
    sandbox.runbook(&MONITOR).assert_stderr(10, &["etcd.rules.yml", "--force"]);
    assert_eq!(sandbox.tree(), before, "nothing is written if one file is refused");
    assert_eq!(sandbox.runbook(&with(&["--force"])).code, 0);
    // It may overwrite its own files.
    assert_eq!(sandbox.runbook(&with(&["--interval", "1m"])).code, 0);
}

#[test]
fn reports_bad_input() {
    let sandbox = Sandbox::new();
    sandbox.runbook(&with(&["--interval", "soon"])).assert_stderr(64, &["--interval soon", "15s"]);
    for (interval, why) in [("10m", "too long"), ("61s", "too long"), ("5ms", "too short")] {
        sandbox.runbook(&with(&["--interval", interval])).assert_stderr(64, &[why, "`1m`"]);
    }
    sandbox.runbook(&with(&["--group", "etc"])).assert_stderr(10, &["no group `etc`", "etcd"]);
    sandbox.runbook(&with(&["-l", "nobody"])).assert_stderr(10, &["nobody"]);
    sandbox.runbook(&["monitor", "--out", "mon"]).assert_stderr(64, &["-i prod.inv"]);
    sandbox.write("empty.inv", b"[etcd]\n[other]\nh1\n");
    sandbox
        .runbook(&["monitor", "-i", "empty.inv", "--out", "mon"])
        .assert_stderr(10, &["no members to monitor"]);
    sandbox.write(
        "bad.yml",
        b"etcd: {hosts: {h1: {ansible_host: 192.0.2.1, etcd_extra: {ETCD_LISTEN_METRICS_URLS: nonsense}}}}\n",
    );
    sandbox
        .runbook(&["monitor", "-i", "bad.yml", "--out", "mon", "--offline"])
        .assert_stderr(10, &["nonsense", "ETCD_LISTEN_METRICS_URLS"]);
    assert!(!sandbox.path().join("mon").exists());
}

/// Creates certificates of the three members, which aren't running, on the control host and on
/// their hosts. Returns when the client certificate expires.
fn create_certificates(sandbox: &Sandbox) -> i64 {
    let member = |n| CertificateRequest {
        name: format!("etcd{n}"),
        dns: Vec::new(),
        ips: vec!["127.0.0.1".to_owned()],
        server: true,
        peer: true,
        ..CertificateRequest::default()
    };
    let members: Vec<_> = (1..=3).map(member).collect();
    let pki = sandbox.path().join("pki");
    let wanted = PkiSpec {
        dir: &pki,
        cluster: "etcd",
        members: &members,
        days: 20,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    };
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    ensure(&wanted, now.try_into().unwrap()).unwrap();
    for (member, dir) in [("etcd1", "one"), ("etcd2", "two"), ("etcd3", "three")] {
        let host = sandbox.path().join(dir).join("pki");
        fs::create_dir_all(&host).unwrap();
        for name in ["server.crt", "peer.crt"] {
            fs::copy(pki.join(member).join(name), host.join(name)).unwrap();
        }
        fs::copy(pki.join("ca.crt"), host.join("ca.crt")).unwrap();
    }
    let client = fs::read_to_string(pki.join("client.crt")).unwrap();
    inspect(&client).unwrap().not_after
}

#[runbook_test::needs(tools)]
#[test]
fn prometheus_status_works_without_running_members() {
    let sandbox = Sandbox::new();
    let end = create_certificates(&sandbox);
    let output = sandbox.runbook(&["status", "-i", "local.inv", "--format", "prometheus"]);
    assert_eq!(output.code, 3, "{}", output.stderr);
    let certificate = "runbook_etcd_certificate_not_after_timestamp_seconds{cluster=\"etcd\"";
    for line in [
        format!("{certificate},member=\"etcd1\",certificate=\"server\"}} {end}"),
        format!("{certificate},member=\"etcd3\",certificate=\"peer\"}} {end}"),
        format!("{certificate},certificate=\"client\"}} {end}"),
        "runbook_etcd_has_quorum{cluster=\"etcd\"} 0".to_owned(),
        "runbook_etcd_member_up{cluster=\"etcd\",member=\"etcd2\"} 0".to_owned(),
    ] {
        assert!(output.stdout.lines().any(|l| l == line), "no `{line}` in {}", output.stdout);
    }
    assert_eq!(output.stdout.matches("certificate=\"ca\"").count(), 3);
    sandbox.write("out.prom", output.stdout.as_bytes());
    let read = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(fs::File::open(sandbox.path().join("out.prom")).unwrap())
        .output()
        .unwrap();
    assert!(read.status.success(), "{read:?}");
}

#[test]
fn timer_in_the_guide_writes_complete_files() {
    let sandbox = Sandbox::new();
    let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/monitor.md");
    // systemd joins lines that end with a backslash.
    let guide = fs::read_to_string(guide).unwrap().replace("\\\n", " ");
    let unit = guide.split("runbook-status@.service").nth(1).unwrap();
    let line = unit.lines().find_map(|l| l.strip_prefix("ExecStart=/bin/sh -c '"));
    let command = line.and_then(|l| l.strip_suffix('\'')).unwrap();
    let bin = Path::new(env!("CARGO_BIN_EXE_runbook")).parent().unwrap();
    let text = sandbox.path().join("text");
    fs::create_dir(&text).unwrap();
    let run = |group: &str| {
        let status = crate::environment::isolated("/bin/sh")
            .args(["-c", command])
            .env("PATH", format!("{}:{}", bin.display(), crate::support::PATH))
            .env("HOME", sandbox.path())
            .env("TMPDIR", sandbox.path())
            .env("INVENTORY", sandbox.path().join("local.inv"))
            .env("TO", &text)
            .env("GROUP", group)
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .status();
        status.unwrap().success()
    };
    // It also works if no member is running.
    assert!(run("etcd"));
    let file = text.join("runbook-etcd.prom");
    let written = fs::read_to_string(&file).unwrap();
    assert!(written.contains("runbook_etcd_has_quorum{cluster=\"etcd\"} 0\n"), "{written}");
    assert!(!text.join(".etcd.part").exists());
    // If the status is unknown, the old file stays, so that its age shows the problem.
    sandbox.write("local.inv", b"[etcd\n");
    assert!(!run("etcd"));
    assert_eq!(fs::read_to_string(&file).unwrap(), written);
}

#[test]
fn alerts_of_other_groups_suggest_commands_for_that_group() {
    let sandbox = Sandbox::new();
    let inventory = "\
[etcd]
etcd1 ansible_connection=local etcd_address=127.0.0.1 etcd_service_manager=process
[events]
ev1 ansible_connection=local etcd_address=127.0.0.2 etcd_service_manager=process etcd_data_dir=ev/data etcd_config=ev/etcd.conf
";
    sandbox.write("two.inv", inventory.as_bytes());
    let groups = ["--group", "etcd", "--group", "events"];
    let out = ["monitor", "-i", "two.inv", "--out", "mon"];
    assert_eq!(sandbox.runbook(&[&out[..], &groups].concat()).code, 0);
    let rules = fs::read_to_string(sandbox.path().join("mon/etcd.rules.yml")).unwrap();
    for name in ["maintain", "backup", "rotate-ca", "rotate-certs"] {
        let command = format!("runbook exec {name}.etcdrb -i two.inv --group events");
        assert!(rules.contains(&command), "{name}");
    }
    assert!(rules.contains("runbook repair -i two.inv --group events -C"));
    let exec = ["exec", "rotate-certs", "-i", "two.inv", "-C"];
    let plan = sandbox.runbook(&[&exec[..], &["--group", "events"]].concat());
    let text = format!("{}{}", plan.stdout, plan.stderr);
    assert!(text.contains("ev1") && !text.contains("etcd1"), "{text}");
    let unknown = sandbox.runbook(&[&exec[..], &["--group", "event"]].concat());
    unknown.assert_stderr(10, &["no group `event`", "its groups are all, ungrouped, etcd, events"]);
}

#[test]
fn a_job_that_was_added_by_hand_keeps_its_meaning() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.runbook(&with(&["--interval", "60s"])).code, 0);
    let read = || fs::read_to_string(sandbox.path().join("mon/prometheus.yml")).unwrap();
    let job = "- {job_name: app, scrape_timeout: 25s, sample_limit: 7, static_configs: [{targets: [app], labels: {version: 3.10}}]}\n";
    sandbox.write("mon/prometheus.yml", (read() + job).as_bytes());
    assert_eq!(sandbox.runbook(&MONITOR).code, 0);

    let config = runbook_inventory::parse_yaml(&read()).unwrap();
    let job = &config["scrape_configs"][2];
    assert_eq!(job["static_configs"][0]["labels"]["version"], "3.10");
    assert_eq!(job["sample_limit"], 7);
    assert_eq!(job["scrape_interval"], "60s");
    assert_eq!(config["scrape_configs"][1]["honor_labels"], true);
}
