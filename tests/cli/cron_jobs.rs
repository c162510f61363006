//! What `schedule --cron` refuses before it contacts a host. The lab runs the jobs.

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
    sandbox.write(
        "group_vars/etcd",
        include_bytes!("../fixtures/vaults/other.yml"),
    );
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
