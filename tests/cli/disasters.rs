//! Restores of real members after more than their data was lost.

use std::fs;
use std::process::Command;

use crate::local_cluster::LocalCluster;
use crate::ports::free_port;
use crate::support::CommandOutput;

const OVER_LIVE: &str = "--override restore-over-live --reason test";

fn run(cluster: &LocalCluster, line: &str) -> CommandOutput {
    cluster.sandbox.runbook(&Vec::from_iter(line.split(' ')))
}

fn exec(cluster: &LocalCluster, line: &str) -> CommandOutput {
    run(cluster, &format!("exec {line} --yes -q"))
}

#[track_caller]
fn shell(cluster: &LocalCluster, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(cluster.sandbox.path());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn keys(cluster: &LocalCluster) -> String {
    let listed = cluster.etcdctl(&["get", "/", "--prefix", "--keys-only"]);
    Vec::from_iter(listed.split_whitespace()).join(" ")
}

/// Returns the lease's id.
fn put_with_lease(cluster: &LocalCluster, key: &str, seconds: u32) -> String {
    let granted = cluster.etcdctl(&["lease", "grant", &seconds.to_string()]);
    let id = granted.split(' ').nth(1).unwrap();
    cluster.etcdctl(&["put", key, "holder", "--lease", id]);
    id.to_owned()
}

#[runbook_test::needs(server)]
#[test]
fn only_short_leases_end_if_only_the_backup_is_left() {
    let cluster = LocalCluster::prepare(1, "leases=of-the-dhcp-server\n");
    exec(&cluster, "deploy -i 1.inv").assert_stderr(0, &[]);
    let short = put_with_lease(&cluster, "/lock/shop/leader", 600);
    put_with_lease(&cluster, "/hour", 3_600);
    let long = put_with_lease(&cluster, "/year/a", 31_536_000);
    // Only a key's last put says which lease it has.
    put_with_lease(&cluster, "/plain", 600);
    cluster.etcdctl(&["put", "/plain", "stays"]);
    exec(&cluster, "backup -i 1.inv -e to=saved.db").assert_stderr(0, &[]);
    let options = "restore -i 1.inv -e snapshot=saved.db";
    run(&cluster, &format!("rehearse {options} -q")).assert_stderr(0, &["would lack the CA"]);
    let restore = |more| exec(&cluster, &format!("{options} {OVER_LIVE}{more}"));

    let counts = [
        "starts: 2 leases with 1 key (/lock/shop/ 1)",
        "again: 2 leases with 2 keys (/year/ 1, others 1)",
    ];
    let lose_data = || {
        cluster.kill(1);
        shell(&cluster, "rm -r e1/data/member");
    };
    lose_data();
    restore("").assert_stderr(0, &counts);
    assert_eq!(keys(&cluster), "/hour /plain /year/a");
    let leases = cluster.etcdctl(&["lease", "list"]);
    assert!(leases.contains(&long) && !leases.contains(&short), "{leases}");
    restore(" -e again=true -e leases=keep").assert_stderr(0, &[]);
    assert_eq!(keys(&cluster), "/hour /lock/shop/leader /plain /year/a");

    shell(
        &cluster,
        r#"sed -i "s/\"taken_at\": \"[^\"]*/\"taken_at\": \"$(date -ud -2hours +%FT%TZ)/" saved.db.json"#,
    );
    restore("").assert_stderr(0, &["Nothing to do"]);
    lose_data();
    restore(" -e again=true").assert_stderr(0, &[]);
    assert_eq!(keys(&cluster), "/hour /plain /year/a");
    restore(" -e again=true -e leases=drop").assert_stderr(0, &[]);
    assert_eq!(keys(&cluster), "/plain");

    put_with_lease(&cluster, "/lock", 600);
    cluster.kill(1);
    exec(&cluster, "recover-majority -i 1.inv").assert_stderr(0, &[]);
    assert_eq!(keys(&cluster), "/lock /plain");
}

#[runbook_test::needs(server)]
#[test]
fn restores_without_a_dead_host_and_takes_it_back() {
    let cluster = LocalCluster::new(3, 3);
    cluster.etcdctl(&["put", "/early", "v"]);
    exec(&cluster, "backup -i 3.inv").assert_stderr(0, &[]);
    cluster.etcdctl(&["put", "/given-up", "v"]);
    let closed = format!(
        "ansible_connection=ssh ansible_host=127.0.0.1 ansible_port={}",
        free_port("127.0.0.1")
    );
    shell(
        &cluster,
        &format!(
            "cp 3.inv whole.inv; sed -i -e '/^etcd3 /s/$/ {closed}/' -e s,=e3/,=$PWD/e3/,g 3.inv"
        ),
    );
    let attested = "restore -i 3.inv --override attested-dead --reason test";
    // Only sshd is down on a majority, which would go on serving next to the new cluster.
    shell(
        &cluster,
        &format!(
            "cp 3.inv one.inv; sed -i -e '/^etcd2 /s/$/ {closed}/' -e s,=e2/,=$PWD/e2/,g 3.inv"
        ),
    );
    exec(&cluster, &format!("{attested} --override restore-over-live"))
        .assert_stderr(4, &["etcd3"]);

    (1..=3).for_each(|n| cluster.kill(n));
    shell(&cluster, "mv one.inv 3.inv; rm -r e1/data e2");
    exec(&cluster, "restore -i 3.inv").assert_stderr(4, &["--override attested-dead"]);
    exec(&cluster, attested).assert_stderr(0, &[]);
    assert_eq!(cluster.voters(), ["etcd1", "etcd2"]);

    shell(&cluster, "mv whole.inv 3.inv");
    crate::incidents::start(&cluster, 3);
    cluster.etcdctl(&["put", "/late", "v"]);
    cluster.succeeds(&["repair", "-i", "3.inv", "--yes", "-q"]);
    assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3"]);
    assert_eq!(keys(&cluster), "/early /late");
}

/// A cluster with users, whose encrypted backup has its secrets. A copy of its `pki_dir` is in `old`.
fn with_secrets() -> LocalCluster {
    let cluster = LocalCluster::new(1, 1);
    shell(&cluster, "echo backup_secrets=true >>1.inv");
    for line in ["put /kept v", "put /kept w", "user add root:secret", "auth enable"] {
        cluster.etcdctl(&Vec::from_iter(line.split(' ')));
    }
    exec(&cluster, "backup -i 1.inv")
        .assert_stderr(10, &["backup_recipients", "only stored encrypted"]);
    shell(
        &cluster,
        "age-keygen -o key.txt; printf '%s\n' backup_recipients=$(age-keygen -y key.txt) backup_identity=key.txt >>1.inv",
    );
    exec(&cluster, "backup -i 1.inv").assert_stderr(0, &[]);
    cluster.kill(1);
    shell(&cluster, "mv pki old");
    cluster
}

#[track_caller]
fn assert_old_client_reads(cluster: &LocalCluster) {
    let tls = "--cacert old/ca.crt --cert old/client.crt --key old/client.key";
    let get =
        format!("etcdctl --endpoints https://127.0.0.1:{} {tls} get /kept", cluster.ports[0].0);
    assert_eq!(shell(cluster, &get), "/kept\nw\n");
}

#[runbook_test::needs(server)]
#[test]
fn a_backup_brings_back_the_ca() {
    let cluster = with_secrets();
    shell(&cluster, "rm -r e1/data; mv key.txt hidden.txt");
    exec(&cluster, "restore -i 1.inv").assert_stderr(10, &["key.txt"]);
    shell(&cluster, "mv hidden.txt key.txt");
    run(&cluster, "exec restore -i 1.inv --dry-run").assert_stderr(0, &[]);
    assert!(!cluster.sandbox.path().join("pki").exists());
    exec(&cluster, "restore -i 1.inv").assert_stderr(0, &[]);
    assert_old_client_reads(&cluster);

    cluster.kill(1);
    shell(&cluster, "rm -r e1 pki");
    cluster.succeeds(&["repair", "-i", "1.inv", "--yes", "-q"]);
    assert_old_client_reads(&cluster);
    let with_key =
        shell(&cluster, r#"grep -rlF "$(sed -n 3p old/ca.key)" . | sort | xargs stat -c '%a %n'"#);
    assert_eq!(with_key, "600 ./old/ca.key\n600 ./pki/ca.key\n");
}

#[runbook_test::needs(server)]
#[test]
fn a_deploy_after_the_disaster_is_refused_and_can_be_corrected() {
    let cluster = with_secrets();
    fs::remove_dir_all(cluster.sandbox.path().join("e1")).unwrap();
    exec(&cluster, "deploy -i 1.inv").assert_stderr(3, &["the backup store has its data"]);
    let deploy = "deploy -i 1.inv --override discard-data --reason test";
    exec(&cluster, deploy).assert_stderr(0, &["creates a new CA", "can't connect"]);
    let restore = format!("restore -i 1.inv {OVER_LIVE}");
    exec(&cluster, &restore).assert_stderr(0, &["had another CA", "`-e replace_ca=true`"]);
    assert_eq!(keys(&cluster), "/kept");
    exec(&cluster, &format!("{restore} -e replace_ca=true -e again=true")).assert_stderr(0, &[]);
    assert_old_client_reads(&cluster);
}

#[runbook_test::needs(server)]
#[test]
fn data_that_a_deployment_gave_up_is_no_loss() {
    let cluster = LocalCluster::new(1, 1);
    cluster.etcdctl(&["put", "/old", "1"]);
    exec(&cluster, "backup -i 1.inv").assert_stderr(0, &[]);
    cluster.kill(1);
    fs::remove_dir_all(cluster.sandbox.path().join("e1")).unwrap();
    exec(&cluster, "deploy -i 1.inv --override discard-data --reason test").assert_stderr(0, &[]);

    // As long as the new cluster is empty, the override may have been a mistake.
    exec(&cluster, "backup -i 1.inv").assert_stderr(0, &[]);
    run(&cluster, "backups get latest -o a.db -i 1.inv").assert_stderr(10, &["has no keys"]);
    exec(&cluster, &format!("restore -i 1.inv {OVER_LIVE}")).assert_stderr(10, &["has no keys"]);

    cluster.etcdctl(&["put", "/new", "1"]);
    exec(&cluster, "backup -i 1.inv").assert_stderr(0, &[]);
    run(&cluster, "status -i 1.inv").assert_stderr(0, &[]);
    exec(&cluster, &format!("restore -i 1.inv {OVER_LIVE}")).assert_stderr(0, &[]);
    assert_eq!(keys(&cluster), "/new");
}

#[runbook_test::needs(server)]
#[test]
fn a_bare_snapshot_of_another_cluster_needs_its_override() {
    let [production, staging] = [(); 2].map(|()| LocalCluster::new(1, 1));
    production.etcdctl(&["put", "/production", "1"]);
    staging.etcdctl(&["put", "/staging", "1"]);
    let file = staging.sandbox.path().join("bare.db").display().to_string();
    production.etcdctl(&["snapshot", "save", &file]);

    staging.kill(1);
    let restore = "restore -i 1.inv -e snapshot=bare.db";
    exec(&staging, restore).assert_stderr(3, &["other-cluster"]);
    for _ in 0..2 {
        exec(&staging, &format!("{restore} --override other-cluster {OVER_LIVE}"))
            .assert_stderr(0, &[]);
        assert_eq!(keys(&staging), "/production");
        staging.etcdctl(&["put", "/staging", "2"]);
    }
    exec(&staging, restore).assert_stderr(3, &["again=true"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_blank_host_gets_no_other_ca_than_its_peers() {
    let cluster = LocalCluster::new(3, 3);
    cluster.etcdctl(&["put", "/kept", "v"]);
    exec(&cluster, "backup -i 3.inv").assert_stderr(0, &[]);
    (1..=3).for_each(|n| cluster.kill(n));
    shell(&cluster, "rm -r pki e1/data e2/data e3");
    exec(&cluster, "restore -i 3.inv")
        .assert_stderr(10, &["`etcd1` trusts the CA", "replace_ca=true"]);
    exec(&cluster, "restore -i 3.inv -e replace_ca=true").assert_stderr(0, &["creates a new CA"]);
    assert_eq!((cluster.voters().len(), keys(&cluster)), (3, "/kept".to_owned()));
}

#[runbook_test::needs(server)]
#[test]
fn a_cluster_keeps_the_name_in_its_own_store() {
    let cluster = LocalCluster::new(1, 1);
    // A CA that runbook made for another name says nothing, and neither do runs under that name.
    shell(
        &cluster,
        "mkdir -p inventories/prod; sed \"/^etcd_cluster/d; s|=e1/|=$PWD/e1/|g; s|=pki|=$PWD/pki|\" 1.inv >inventories/prod/hosts; echo backup_store=$PWD/store >>inventories/prod/hosts",
    );
    for name in ["prod", "etcd"] {
        shell(&cluster, "rm -rf store; mkdir store");
        run(&cluster, &format!("exec backup -i inventories/prod/hosts -e etcd_cluster={name}"))
            .assert_stderr(0, &[]);
        shell(&cluster, "rm -r state");
        let metrics = run(&cluster, "status -i inventories/prod/hosts --format prometheus").stdout;
        assert!(metrics.contains(&format!("cluster=\"{name}\"")), "{metrics}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_directory_names_its_cluster_without_neighbors() {
    let cluster = LocalCluster::prepare(1, "");
    let label = || {
        let metrics =
            run(&cluster, "status -i inventory/site1/hosts.ini --format prometheus").stdout;
        metrics.split("cluster=\"").nth(1).unwrap().split('"').next().unwrap().to_owned()
    };
    shell(
        &cluster,
        "mkdir -p inventory/site1; grep -v '^etcd_cluster\\|^pki_dir' 1.inv >inventory/site1/hosts.ini",
    );
    assert_eq!(label(), "site1");
    // As an earlier release has left it.
    shell(&cluster, "mkdir -p inventory/site1/.runbook/pki/etcd");
    assert_eq!(label(), "etcd");
}

#[runbook_test::needs(server)]
#[test]
fn leases_stay_if_the_cluster_or_its_disks_still_have_them() {
    for is_serving in [true, false] {
        let cluster = LocalCluster::new(1, 1);
        let [old, new, short, long] = [("/a", 600), ("/b", 600), ("/short", 600), ("/long", 9_000)]
            .map(|(key, seconds)| put_with_lease(&cluster, key, seconds));
        cluster.etcdctl(&["put", "/leader", "a", "--lease", &old]);
        exec(&cluster, "backup -i 1.inv").assert_stderr(0, &[]);
        cluster.etcdctl(&["lease", "revoke", &short]);
        run(&cluster, &format!("plan restore -i 1.inv -o saved.plan {OVER_LIVE}"))
            .assert_stderr(0, &[]);
        cluster.etcdctl(&["lease", "revoke", &long]);
        cluster.etcdctl(&["put", "/leader", "b", "--lease", &new]);
        if !is_serving {
            // A snapshot makes etcd write its database.
            exec(&cluster, "backup -i 1.inv -e to=later.db").assert_stderr(0, &[]);
            cluster.kill(1);
        }
        let restore = if is_serving { "saved.plan" } else { "restore -i 1.inv" };
        exec(&cluster, restore).assert_stderr(0, &["the cluster still has them"]);
        assert_eq!(keys(&cluster), "/a /b");
        assert!(cluster.etcdctl(&["lease", "list"]).contains("found 2 leases"));
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_resumed_restore_fetches_its_snapshot_again_and_rechecks_the_locks() {
    for has_moved in [false, true] {
        let cluster = LocalCluster::new(1, 1);
        let dir = cluster.sandbox.path().display();
        let push = r#"step "Push the snapshot""#;
        let wait = format!(
            "step \"Wait\" on members {{ shell \"test -e {dir}/go\" changes nothing }}\n{push}"
        );
        let text = include_str!("../../playbooks/restore.etcdrb")
            .replace(push, &wait)
            .replace("rollback before irreversible, else pause", "pause");
        cluster.sandbox.write("own.etcdrb", text.as_bytes());
        put_with_lease(&cluster, "/lock", 600);
        exec(&cluster, "backup -i 1.inv -e to=saved.db").assert_stderr(0, &[]);
        cluster.etcdctl(&["put", "/later", "v"]);
        exec(
            &cluster,
            &format!("own.etcdrb -i 1.inv -e snapshot=etcd1:{dir}/saved.db {OVER_LIVE}"),
        )
        .assert_stderr(2, &[]);
        if has_moved {
            put_with_lease(&cluster, "/lock", 600);
        }
        cluster.sandbox.write("go", b"");
        let resumed = run(&cluster, "resume last --yes");
        assert_eq!(resumed.stderr.contains("has left its lease"), has_moved, "{}", resumed.stderr);
        assert_eq!(
            keys(&cluster),
            if has_moved { "/later /lock" } else { "/lock" },
            "{}",
            resumed.stderr
        );
    }
}
