//! Several operators, and what runbook keeps next to an inventory.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;

const WAIT: &str = r#"runbook wait {
  about   "Waits until a file exists."
  edition 1
  param dir: path "where"
  target members = group(etcd)
  step "Wait" on members parallel timeout 2m {
    shell "touch {dir}/began; until [ -e {dir}/go ]; do sleep 0.1; done"
  }
}
"#;

#[runbook_test::needs(server)]
#[test]
fn an_inventory_directory_survives_deploy_and_backup() {
    let cluster = LocalCluster::prepare(1, "");
    let sandbox = &cluster.sandbox;
    let text = fs::read_to_string(sandbox.path().join("1.inv")).unwrap();
    let outside = text.replace("=e1/", &format!("={}/e1/", sandbox.path().display()));
    fs::create_dir(sandbox.path().join("prod")).unwrap();
    sandbox.write("prod/hosts.ini", outside.as_bytes());
    cluster.succeeds(&["exec", "deploy", "-i", "prod", "--yes"]);
    cluster.succeeds(&["exec", "backup", "-i", "prod"]);
    cluster.succeeds(&["status", "-i", "prod"]);

    let key = fs::read_to_string(sandbox.path().join("prod/pki/ca.key")).unwrap();
    let output = sandbox.runbook(&["status", "-i", "prod/pki/ca.key"]);
    output.assert_stderr(10, &["name the file that lists the hosts"]);
    assert!(key.lines().all(|line| !output.stderr.contains(line)));
}

#[runbook_test::needs(server)]
#[test]
fn a_colleague_without_the_ca_creates_no_second_one() {
    let cluster = LocalCluster::new(1, 1);
    let dir = cluster.sandbox.path();
    let own = format!(
        "[etcd]\netcd1 pki_dir=bare etcd_client_cert={0}/e1/pki/peer.crt etcd_client_key={0}/e1/pki/peer.key\n",
        dir.display()
    );
    cluster.sandbox.write("own.inv", own.as_bytes());
    let words = ["exec", "rotate-certs", "-i", "1.inv", "-i", "own.inv", "--yes"];
    let output = cluster.sandbox.runbook(&words);
    output.assert_stderr(10, &["trusts the CA", "copy its ca.crt and ca.key"]);
    assert!(!dir.join("bare").exists());
}

#[runbook_test::needs(server)]
#[test]
fn a_run_that_holds_the_lock_is_named() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    sandbox.write("wait.etcdrb", WAIT.as_bytes());
    let wait = ["exec", "wait.etcdrb", "-i", "1.inv", "-e", "dir=.", "--yes"];
    let (dry_run, backup, status) = std::thread::scope(|scope| {
        let run = scope.spawn(|| cluster.succeeds(&wait));
        while !sandbox.path().join("began").exists() && !run.is_finished() {
            std::thread::sleep(Duration::from_millis(20));
        }
        let outputs = (
            sandbox.runbook(&[&wait[..], &["-C"]].concat()),
            sandbox.runbook(&["exec", "backup", "-i", "1.inv", "-C"]),
            sandbox.runbook(&["status", "-i", "1.inv"]),
        );
        sandbox.write("go", b"");
        outputs
    });
    dry_run.assert_stderr(7, &["locked by the wait", "at step 1 of 1 (Wait)"]);
    assert_eq!(backup.code, 0, "{}", backup.stderr);
    assert!(status.stdout.contains("-wait-"), "{}", status.stdout);
    let runs = cluster.succeeds(&["runs"]).stdout;
    assert!(runs.lines().all(|line| line.contains('@')), "{runs}");
}

/// An inventory of one member with all defaults on this machine, and its data in the sandbox.
fn write_cluster(cluster: &LocalCluster, file: &str, n: usize) {
    let (client, peer) = cluster.ports[n - 1];
    let dir = cluster.sandbox.path().join(format!("e{n}"));
    let host = format!("m{client}");
    let dir = dir.display();
    let text = format!(
        "[etcd]\n{host} etcd_client_port={client} etcd_peer_port={peer} etcd_data_dir={dir}/data etcd_config={dir}/etcd.conf etcd_pki_dir={dir}/pki
[etcd:vars]\nansible_connection=local\netcd_address=127.0.0.1\netcd_service_manager=process\n"
    ) + &pinned_etcd::inventory_line("");
    fs::create_dir_all(cluster.sandbox.path().join(file).parent().unwrap()).unwrap();
    cluster.sandbox.write(file, text.as_bytes());
}

fn label(cluster: &LocalCluster, inventory: &str) -> String {
    let metrics = cluster.succeeds(&["status", "-i", inventory, "--format", "prometheus"]);
    let (_, rest) = metrics.stdout.split_once("cluster=\"").unwrap();
    rest.split('"').next().unwrap().to_owned()
}

#[runbook_test::needs(server)]
#[test]
fn a_second_cluster_gets_its_own_name_and_the_first_keeps_its_own() {
    let cluster = LocalCluster::prepare(2, "");
    let dir = cluster.sandbox.path();
    for (n, file) in [(1, "infra/production"), (2, "infra/staging")] {
        write_cluster(&cluster, file, n);
        cluster.succeeds(&["exec", "deploy", "-i", file, "--yes"]);
        cluster.succeeds(&["exec", "backup", "-i", file]);
    }
    let ca = |name: &str| fs::read(dir.join(format!("infra/pki/{name}/ca.crt"))).unwrap();
    assert_ne!(ca("etcd"), ca("staging"));
    for file in ["infra/production", "infra/staging"] {
        let listed = cluster.succeeds(&["backups", "-i", file]).stdout;
        assert_eq!(listed.matches("Z-r").count(), 1, "{listed}");
    }
    assert_eq!(label(&cluster, "infra/production"), "etcd");
    assert_eq!(label(&cluster, "infra/staging"), "staging");
    fs::remove_file(dir.join("infra/production")).unwrap();
    assert_eq!(label(&cluster, "infra/staging"), "staging");
}

#[runbook_test::needs(server)]
#[test]
fn neither_ansible_nor_git_sees_keys_and_backups() {
    let cluster = LocalCluster::prepare(2, "");
    let dir = cluster.sandbox.path().join("infra");
    write_cluster(&cluster, "infra/prod/hosts.ini", 1);
    write_cluster(&cluster, "infra/staging/hosts.ini", 2);
    cluster.succeeds(&["exec", "deploy", "-i", "infra/prod/hosts.ini", "--yes"]);
    cluster.succeeds(&["exec", "backup", "-i", "infra/prod/"]);
    assert!(dir.join("backups/prod").exists());
    assert_eq!(label(&cluster, "infra/prod"), "prod");
    let listed = cluster.succeeds(&["backups", "-i", "infra/prod/hosts.ini"]);
    assert!(listed.stdout.contains("Z-r"), "{}", listed.stdout);

    let names = fs::read_dir(dir.join("prod")).unwrap();
    let mut names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, [".runbook", "hosts.ini"]);
    let git = |words: &[&str]| Command::new("git").args(words).current_dir(&dir).output();
    git(&["init", "--quiet"]).unwrap();
    let untracked = git(&["status", "--short", "-uall"]).unwrap().stdout;
    assert_eq!(String::from_utf8(untracked).unwrap(), "?? prod/hosts.ini\n?? staging/hosts.ini\n");
}

fn replace_lost_ca(losses: &[&str]) {
    let cluster = LocalCluster::new(3, 3);
    let dir = cluster.sandbox.path();
    let own = format!(
        "[etcd]\netcd1 etcd_client_cert={0}/e1/pki/peer.crt etcd_client_key={0}/e1/pki/peer.key\n",
        dir.display()
    );
    cluster.sandbox.write("own.inv", own.as_bytes());
    let trusted = || fs::read_to_string(dir.join("e1/pki/ca.crt")).unwrap();
    for &lost in losses {
        let before = trusted();
        fs::rename(dir.join(lost), dir.join(lost.replace("pki", "lost").replace('/', "-")))
            .unwrap();
        let rotate = ["exec", "rotate-ca", "-i", "3.inv", "-i", "own.inv", "--yes"];
        let paused = cluster.sandbox.runbook(&rotate);
        paused.assert_stderr(3, &["give the new `ca.crt`", "--yes"]);
        cluster
            .sandbox
            .runbook(&["resume", "last", "--yes"])
            .assert_stderr(3, &["Drop the old CA"]);
        assert!(trusted().contains(&before), "{lost}");
        cluster.succeeds(&["resume", "last", "--yes"]);
        assert!(!trusted().contains(&before), "{lost}");
        cluster.etcdctl(&["put", "key", lost]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_lost_pki_directory_is_replaced() {
    replace_lost_ca(&["pki"]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_lost_pki_directory_is_replaced"))]
#[test]
fn a_lost_ca_is_replaced() {
    // First only its key, then the whole directory.
    replace_lost_ca(&["pki/ca.key", "pki"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_saved_plan_runs_in_another_checkout_after_an_election() {
    let cluster = LocalCluster::new(3, 3);
    let sandbox = &cluster.sandbox;
    let dir = cluster.sandbox.path();
    let text = fs::read_to_string(dir.join("3.inv")).unwrap();
    let text = text.replace("_dir=e", &format!("_dir={}/e", dir.display()));
    let text = text.replace("config=e", &format!("config={}/e", dir.display()));
    fs::create_dir(dir.join("author")).unwrap();
    sandbox.write("author/prod.inv", text.as_bytes());
    let copied = Command::new("cp").args(["-a", "pki", "author"]).current_dir(dir).status();
    assert!(copied.unwrap().success());
    let runbooks = ["rolling-restart", "backup", "maintain"];
    for runbook in runbooks {
        let plan = format!("{runbook}.plan");
        let words = ["plan", runbook, "-i", "prod.inv", "-o", &plan, "--format", "markdown"];
        let review = sandbox.runbook_in("author", &words).stdout;
        for fact in ["prod.inv", "127.0.0.1", "cluster id", "planned"] {
            assert!(review.contains(fact), "{fact}: {review}");
        }
    }
    fs::rename(dir.join("author"), dir.join("ci")).unwrap();
    cluster.move_leader();
    for number in 0..5 {
        cluster.etcdctl(&["put", "key", &number.to_string()]);
    }
    for runbook in runbooks {
        let checked = sandbox.runbook_in("ci", &["exec", &format!("{runbook}.plan"), "-C"]);
        assert_eq!(checked.code, 0, "{runbook}: {}", checked.stderr);
    }
    cluster.succeeds(&["exec", "ci/backup.plan", "-i", "ci/prod.inv"]);
    assert!(dir.join("ci/backups").exists() && !dir.join("author").exists());
}

#[runbook_test::needs(server)]
#[test]
fn a_colleague_needs_the_same_runbook_and_confirms_the_rest() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    sandbox.write("wait.etcdrb", WAIT.as_bytes());
    let wait = ["exec", "wait.etcdrb", "-i", "1.inv", "-e", "dir=.", "-qy"];
    let ann = sandbox.on_terminal(&[], &wait);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !sandbox.path().join("began").exists() {
        assert!(Instant::now() < deadline, "the step didn't begin");
        std::thread::sleep(Duration::from_millis(20));
    }
    ann.kill();
    sandbox.write("go", b"");
    let state = sandbox.path().join("bob").display().to_string();
    let bob = |words: &[&str]| sandbox.runbook_with(&[("RUNBOOK_STATE_DIR", &state)], words);
    bob(&["resume", "last"]).assert_stderr(10, &["add `-i INV`"]);
    let shown = bob(&["show", "last", "-i", "1.inv"]);
    assert!(shown.stdout.contains("step 1/1 Wait"), "{}", shown.stderr);

    let resume = ["resume", "last", "-i", "1.inv", "--override", "take-over", "--reason", "gone"];
    sandbox.write("wait.etcdrb", WAIT.replace("2m", "3m").as_bytes());
    bob(&resume).assert_stderr(8, &["another version of", "wait.etcdrb"]);
    sandbox.write("wait.etcdrb", WAIT.as_bytes());
    bob(&resume).assert_stderr(64, &["This is left to do", "Wait", "--yes"]);
    bob(&[&resume[..], &["--yes"]].concat()).assert_stderr(0, &[]);

    let history = bob(&["runs", "-i", "1.inv"]).stdout;
    for text in ["-deploy-", "-wait-", "continued by", "override take-over: gone"] {
        assert!(history.contains(text), "{text}: {history}");
    }
    assert!(!history.contains("not finished"), "{history}");
    // Ann's own journal ends in the middle, but the hosts know better.
    sandbox.runbook(&["resume", "last"]).assert_stderr(3, &["has already ended"]);
}
