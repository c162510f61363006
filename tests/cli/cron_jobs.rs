//! What `schedule --cron` refuses before it contacts a host, and which member a job saves. The lab runs
//! the jobs in Kubernetes.

use crate::support::Sandbox;

#[test]
fn a_job_that_would_not_do_what_was_asked_is_refused() {
    let sandbox = Sandbox::new();
    #[rustfmt::skip]
    let cases = [
        ("",                            "backups prune",               10, "`backup_keep` isn't set"),
        ("backup_kepe=daily 1d",        "backups prune",               10, "did you mean `backup_keep`"),
        ("backup_recipients=age1...",   "exec backup.etcdrb",          10, "isn't a public age or SSH key"),
        ("backup_recipient=age1...",    "exec backup.etcdrb",          10, "wouldn't be encrypted"),
        ("backup_signing_kye=key",      "exec backup.etcdrb",          10, "without `backup_signing_key`"),
        ("backup_keep=daily 1d",        "backups prune -C",            64, "without further options"),
        ("backup_keep=daily 1d",        "backups prune --timeline 1",  64, "without further options"),
        ("backup_kubernetes_keys=true", "exec backup.etcdrb",          10, "`backup_recipients`"),
        ("backup_signing_key=key",      "exec backup.etcdrb",          10, "BACKUP_SIGNING_KEY"),
        ("",                            "exec backup.etcdrb --secret", 64, "put `--secret` before"),
    ];
    for (variable, command, code, text) in cases {
        let inventory = format!("[etcd]\none ansible_connection=local\n[etcd:vars]\n{variable}\n");
        sandbox.write("prod.inv", inventory.as_bytes());
        let line =
            format!("schedule --cron @daily --image x --claim backups {command} -i prod.inv");
        let words: Vec<_> = line.split(' ').collect();
        sandbox.runbook(&words).assert_stderr(code, &[text]);
    }
}

#[test]
fn a_closed_vault_that_may_ask_for_kubernetes_keys_is_refused() {
    let sandbox = Sandbox::new();
    sandbox.write("prod.inv", b"[etcd]\none ansible_connection=local\n");
    sandbox.write("group_vars/etcd", include_bytes!("../fixtures/vaults/other.yml"));
    // A host's variables take precedence, so the vault can't change any other protection.
    let others =
        "backup_recipients: ''\nbackup_signing_key: ''\nbackup_secrets: false\nbackup_store: b\n";
    sandbox.write("host_vars/one", others.as_bytes());
    let line = "schedule --cron @daily --image x --claim backups exec backup.etcdrb -i prod.inv";
    let words: Vec<_> = line.split(' ').collect();

    sandbox
        .runbook(&words)
        .assert_stderr(10, &["might protect its backups less", "group_vars/etcd"]);
}

#[test]
fn what_kubernetes_would_reject_is_refused() {
    let sandbox = Sandbox::new();
    sandbox.write("prod.inv", b"[etcd]\none ansible_connection=local\n");
    let long = "a".repeat(45);
    #[rustfmt::skip]
    let cases = [
        ("@daily",           ["--name", &long],       "up to 44 characters"),
        ("@daily",           ["--name", "nightly-"],  "at each end"),
        ("@daily",           ["--secret", "a..b"],    "at each end"),
        ("@daily",           ["--time-zone", "Mars"], "no such zone"),
        ("@every 2hours",    ["--name", "a"],         "@every 1h30m"),
        ("TZ=UTC 0 * * * *", ["--name", "a"],         "--time-zone"),
    ];
    for (time, option, text) in cases {
        let start = ["schedule", "--cron", time, "--image", "x", "--claim", "b"];
        let words = [&start[..], &option, &["exec", "backup", "-i", "prod.inv"]].concat();
        sandbox.runbook(&words).assert_stderr(64, &[text]);
    }
}

/// The job runs on the node of the third member, and has no data directory, as in a pod.
#[runbook_test::needs(server)]
#[test]
fn a_job_beside_a_broken_member_saves_another_one() {
    let cluster = crate::local_cluster::LocalCluster::new(3, 3);
    let sandbox = &cluster.sandbox;
    let inventory = format!(
        "[etcd]\nnode ansible_connection=local ansible_host=127.0.0.1 etcd_client_port={}\n\
         [etcd:vars]\netcd_cluster={}\npki_dir=pki\netcd_data_dir=/nonexistent\nbackup_store=store\n",
        cluster.ports[2].0,
        cluster.name()
    );
    sandbox.write("job.inv", inventory.as_bytes());
    let file = serde_json::json!({"format": 1, "name": cluster.name(), "inventory": "prod.inv",
        "roster": {"cluster_id": "0", "members": []}, "secrets": {"kubernetes_keys": {}}});
    sandbox.write("job.json", file.to_string().as_bytes());
    std::fs::create_dir(sandbox.path().join("store")).unwrap();
    let job = |line: &str| {
        let words: Vec<_> = line.split(' ').chain(["-i", "job.inv"]).collect();
        sandbox.runbook_with(&[("RUNBOOK_JOB_FILE", "job.json")], &words)
    };
    job("exec backup.etcdrb --yes").assert_stderr(0, &[]);

    cluster.kill(3);
    cluster.wait_for_leader();
    job("exec backup.etcdrb --yes").assert_stderr(0, &["instead of this node's"]);
    let listed: serde_json::Value =
        serde_json::from_str(&job("backups --format json").stdout).unwrap();
    assert_eq!(listed["backups"].as_array().unwrap().len(), 2, "{listed}");
    assert_eq!(listed["timelines"].as_array().unwrap().len(), 1, "{listed}");

    cluster.kill(2);
    cluster.kill(1);
    let failed = job("exec backup.etcdrb --yes");
    failed.assert_stderr(3, &["no member can be saved", "on a control node"]);
    let log = failed.stdout + &failed.stderr;
    for claim in ["no data", "binaries", "no etcd runs", "to do:"] {
        assert!(!log.contains(claim), "{log}");
    }
}
