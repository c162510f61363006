//! Runs the commands of each guide, in the guide's order, on members on this machine.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use crate::documents::{pages, read};
use crate::environment::isolated;
use crate::fleet::LocalFleet;
use crate::local_cluster::LocalCluster;
use crate::support::{PATH, Sandbox};
use crate::versions::fill;

/// The guides that another test follows, mostly on real hosts, and the file of that test.
const FOLLOWED_ELSEWHERE: [(&str, &str); 10] = [
    ("cron-jobs", "tests/lab/scenarios/cron-jobs"),
    ("automation", "tests/cli/callers.rs"),
    ("containers", "tests/lab/scenarios/engines"),
    ("distributions", "tests/lab/scenarios/distributions"),
    ("getting-started", "tests/lab/scenarios/tutorial"),
    ("kubernetes", "tests/lab/scenarios/cron-jobs"),
    ("new-nodes", "tests/lab/scenarios/new-nodes"),
    ("scale", "tests/lab/scenarios/guides"),
    ("statefulsets", "tests/lab/scenarios/statefulsets"),
    ("tutorial", "tests/lab/scenarios/tutorial"),
];
const STEP_QUESTION: &str = "(c)ontinue without asking: ";

/// The blocks of a page that are indented, and so are commands.
fn command_blocks(page: &str) -> Vec<String> {
    let outside_fences: String = page.split("```").step_by(2).collect();
    let blocks = outside_fences.split("\n\n");
    let blocks = blocks.filter(|block| block.starts_with("    "));
    blocks.map(|block| block.replace("\\\n", " ")).collect()
}

/// A command of a guide. A test may change it before it runs.
struct Typed {
    line: String,
    /// The exit codes that it may end with.
    codes: &'static [i32],
    /// What the command before it printed.
    previous_output: String,
}

impl Typed {
    fn has(&self, text: &str) -> bool {
        self.line.contains(text)
    }

    fn replace(&mut self, from: &str, to: &str) {
        self.line = self.line.replace(from, to);
    }
}

/// Runs the lines of a guide that start with `runbook`, or with another program that tests have.
/// `prepare` creates the situation that the guide describes for a line.
fn follow(guide: &str, sandbox: &Sandbox, mut prepare: impl FnMut(&mut Typed)) {
    let text = command_blocks(&read(&format!("docs/guides/{guide}.md"))).join("\n");
    let lines = text.lines().map(|l| l.split(" # ").next().unwrap().trim());
    let programs = ["runbook ", "age ", "ssh-keygen "];
    let lines: Vec<_> = lines.filter(|l| programs.iter().any(|p| l.starts_with(p))).collect();
    assert!(!lines.is_empty(), "{guide} has no commands");
    let mut output = String::new();
    for line in lines {
        let mut typed = Typed { line: line.to_owned(), codes: &[0], previous_output: output };
        prepare(&mut typed);
        assert!(!typed.has("10.0.0."), "`{line}` would leave the control node");
        if !typed.has("schedule") {
            for command in ["runbook exec ", "runbook resume ", "runbook rollback "] {
                typed.replace(command, &format!("{command}--yes "));
            }
        }
        let code;
        (code, output) = run(sandbox, &typed.line);
        assert!(typed.codes.contains(&code), "{guide}: `{line}` ended with {code}:\n{output}");
    }
}

/// The exit code and the output of a line of shell.
pub fn run(sandbox: &Sandbox, line: &str) -> (i32, String) {
    if line.ends_with("--step") {
        let words: Vec<_> = line.split_whitespace().skip(1).collect();
        let mut terminal = sandbox.on_terminal(&[], &words);
        terminal.wait_for(STEP_QUESTION);
        // Stops a new run, and lets a resumed one finish.
        terminal.type_line(if words[0] == "exec" { "n" } else { "c" });
        return terminal.wait();
    }
    let bin = Path::new(env!("CARGO_BIN_EXE_runbook")).parent().unwrap();
    let output = isolated("bash")
        .args(["-o", "pipefail", "-c", &format!("exec 2>&1; {line}")])
        .current_dir(sandbox.path())
        .env("PATH", format!("{}:{PATH}", bin.display()))
        .env("HOME", sandbox.path())
        .env("TMPDIR", sandbox.path())
        .env("RUNBOOK_STATE_DIR", sandbox.path().join("state"))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code().unwrap(), text)
}

#[track_caller]
fn succeeds(sandbox: &Sandbox, line: &str) {
    let (code, output) = run(sandbox, line);
    assert_eq!(code, 0, "{line}: {output}");
}

/// Deploys three members as `prod.inv`, and has ports for three more.
fn deployed(variables: &str) -> LocalCluster {
    let cluster = LocalCluster::prepare(6, variables);
    cluster.write_inventory("prod.inv", &[1, 2, 3], variables);
    cluster.succeeds(&["exec", "deploy", "-i", "prod.inv"]);
    cluster
}

fn with_backup_file() -> LocalCluster {
    let cluster = deployed("");
    cluster.succeeds(&["exec", "backup", "-i", "prod.inv", "-e", "to=backup.db"]);
    cluster
}

fn kill(cluster: &LocalCluster, members: &[usize]) {
    for n in members.iter().filter(|n| cluster.pid(**n).is_some()) {
        cluster.kill(*n);
    }
}

#[runbook_test::needs(server)]
#[test]
fn every_guide_with_commands_is_followed() {
    let here = read("tests/cli/guides.rs");
    for (path, page) in pages("docs/guides") {
        let name = path.trim_start_matches("docs/guides/").trim_end_matches(".md");
        let blocks = command_blocks(&page);
        let is_followed = match FOLLOWED_ELSEWHERE.iter().find(|(guide, _)| *guide == name) {
            Some((_, program)) => read(program).contains(&path),
            None => here.contains(&format!("follow(\"{name}\"")),
        };
        let has_commands = page.contains("\n    runbook ") || page.contains("\n$ runbook ");
        assert!(is_followed || !has_commands, "no test follows {path}");
        // Commands such as kubectl need more than a test has.
        for block in blocks {
            let checked = isolated("bash").args(["-n", "-c", &block]).output();
            assert!(checked.unwrap().status.success(), "{path}: {block}");
        }
    }
}

#[runbook_test::needs(server, full_run(same_rule_as = "writes_only_what_it_was_asked_to"))]
#[test]
fn deleted_keys() {
    let cluster = deployed("");
    crate::kubernetes_objects::write_fixture(&cluster.sandbox);
    let put = cluster.etcdctl(&["put", "/app/config", "x", "--write-out=json"]);
    let put: serde_json::Value = serde_json::from_str(&put).unwrap();
    cluster.etcdctl(&["del", "/app/config"]);
    follow("deleted-keys", &cluster.sandbox, |typed| {
        typed.replace("48210", &put["header"]["revision"].to_string());
        typed.replace("-o shop", "-o shop --from k8s.db.gz --encryption-config keys.yaml");
    });
    assert_eq!(cluster.etcdctl(&["get", "/app/config"]), "/app/config\nx\n");
}

#[runbook_test::needs(server)]
#[test]
fn install_write_and_test() {
    let sandbox = Sandbox::new();
    follow("install", &sandbox, |typed| {
        typed.replace("/usr/local/share/man/", "");
        typed.replace("/etc/bash_completion.d/", "");
    });
    follow("write-runbooks", &sandbox, |_| {});
    let page = read("docs/guides/test-runbooks.md");
    let (_, example) = page.split_once("```etcdrb\n").unwrap();
    let (example, _) = example.split_once("```").unwrap();
    sandbox.write("restart-nodes.etcdrb", example.as_bytes());
    follow("test-runbooks", &sandbox, |typed| {
        typed.replace("prod.inv", "local.inv");
        // A debug build needs minutes for as many schedules as the guide asks for.
        typed.replace(" --faults 10000", "");
        typed.replace("simulate", "simulate --faults 20");
    });
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn deploy_and_adopt() {
    let cluster = LocalCluster::prepare(3, "");
    for name in ["prod.inv", "hosts.ini"] {
        cluster.write_inventory(name, &[1, 2, 3], "");
    }
    follow("deploy", &cluster.sandbox, |typed| {
        if typed.has("preflight") {
            // This machine may be too small.
            typed.codes = &[0, 3];
        }
    });
    let in_the_lab = read("docs/guides/getting-started.md");
    follow("existing-clusters", &cluster.sandbox, |typed| {
        if typed.has("10.0.0.11") {
            // These need SSH.
            assert!(in_the_lab.contains(typed.line.trim_end_matches("prod.inv")));
            typed.line += " --help";
            typed.replace("10.0.0.11", "127.0.0.1");
        } else if typed.has("-i etcd.inv") {
            // If an inventory lacks nothing, no file is written.
            succeeds(&cluster.sandbox, "echo '[etcd]' >> etcd.inv");
        }
    });
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn back_up_rehearse_and_restore() {
    let cluster = deployed("backup_keep=all 24h, daily 14d\n");
    // `tests/lab/scenarios/guides` follows the first backup and the restore.
    cluster.succeeds(&["exec", "backup", "-i", "prod.inv"]);
    // `tests/lab/scenarios/tutorial` creates real timers.
    follow("backup", &cluster.sandbox, |typed| {
        typed.replace("--on-calendar", "-C --on-calendar");
    });
    follow("rehearse", &cluster.sandbox, |_| {});
    follow("restore", &cluster.sandbox, |typed| {
        if typed.has("recover-majority") {
            kill(&cluster, &[1, 3]);
            return;
        }
        // The command that undoes a restore needs the directory that one has kept.
        let restore = "runbook exec restore -i prod.inv --yes -e again=true \
                       --override restore-over-live --reason test";
        let (code, output) = run(&cluster.sandbox, restore);
        assert_eq!(code, 0, "{output}");
        let (_, choice) = output.split_once("choice: ").unwrap();
        let source = |command: &str| {
            let mut words = command.split_whitespace();
            let source = words.find(|word| word.starts_with("snapshot="));
            source.unwrap().to_owned()
        };
        let example = source(&typed.line);
        typed.replace(&example, &source(choice));
    });
}

#[runbook_test::needs(server)]
#[test]
fn protect_backups() {
    let cluster = deployed("");
    let sandbox = &cluster.sandbox;
    succeeds(sandbox, "ssh-keygen -q -t ed25519 -N '' -f backup.key");
    let key = fs::read_to_string(sandbox.path().join("backup.key.pub")).unwrap();
    sandbox.write("signers", format!("ops@example.com {key}").as_bytes());
    let variables =
        format!("backup_recipients={key}backup_signing_key=backup.key\nbackup_signers=signers\n");
    cluster.write_inventory("prod.inv", &[1, 2, 3], &variables);
    succeeds(sandbox, "runbook exec backup -i prod.inv && cp backups/*/*-r*/* .");
    follow("protect-backups", sandbox, |_| {});
    succeeds(sandbox, "runbook snapshot verify backup.db");
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn maintain_monitor_and_certificates() {
    let cluster = with_backup_file();
    let pod = "/registry/pods/default/a";
    cluster.etcdctl(&["put", pod, "pod"]);
    succeeds(&cluster.sandbox, "rm backup.db* && runbook exec backup -i prod.inv -e to=backup.db");
    follow("maintain", &cluster.sandbox, |typed| {
        // A test must not install a timer on the machine that runs it.
        typed.replace("schedule ", "schedule -C ");
    });
    follow("monitor", &cluster.sandbox, |typed| {
        // These members share one machine.
        typed.replace("0.0.0.0:2381", "127.0.0.1:0");
    });
    follow("certificates", &cluster.sandbox, |typed| {
        if typed.has("ca=corp") {
            succeeds(
                &cluster.sandbox,
                "mkdir corp && openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=corp \
                 -keyout corp/ca.key -out corp/ca.crt",
            );
        }
    });
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn members() {
    let cluster = deployed("");
    let hosts = |hosts: &[usize]| cluster.write_inventory("prod.inv", hosts, "");
    follow("replace", &cluster.sandbox, |typed| {
        if typed.has("member=etcd2 -e with") {
            hosts(&[1, 2, 3, 6]);
            kill(&cluster, &[2]);
        } else if typed.has("also=etcd5") {
            hosts(&[1, 2, 3, 6]);
            let scale = "runbook exec --yes replace -i prod.inv -e member=etcd6 -e with=etcd2";
            succeeds(&cluster.sandbox, scale);
            hosts(&[1, 2, 3, 4, 5]);
            succeeds(&cluster.sandbox, "runbook exec --yes scale-up -i prod.inv");
            kill(&cluster, &[4, 5]);
        } else if typed.has("member=etcd5 -e with") {
            hosts(&[1, 2, 3, 4, 5, 6]);
        }
    });
    hosts(&[1, 2, 3, 4, 6]);
    follow("members", &cluster.sandbox, |_| {});
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn teams() {
    let cluster = with_backup_file();
    let sandbox = &cluster.sandbox;
    follow("teams", sandbox, |typed| {
        if typed.has("RUN") {
            let (code, output) = run(sandbox, "runbook exec rolling-restart -i prod.inv --step");
            assert_eq!(code, 130, "{output}");
            typed.replace("RUN", "last");
        }
        if typed.has("rollback") {
            // A run that has changed nothing can't be rolled back.
            typed.codes = &[3];
        }
    });
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn troubleshoot() {
    let cluster = with_backup_file();
    let sandbox = &cluster.sandbox;
    let stop_a_run = || {
        let (code, output) = run(sandbox, "runbook exec rolling-restart -i prod.inv --step");
        assert_eq!(code, 130, "{output}");
    };
    follow("troubleshoot", sandbox, |typed| {
        if typed.has("restore.etcdrb") {
            kill(&cluster, &[1, 2, 3]);
        }
        if typed.has("exec") && typed.has("--step") {
            typed.codes = &[130];
        } else if typed.has("--start-at-step") {
            // The steps before it aren't done.
            typed.codes = &[3];
        } else if typed.has("rollback") {
            // A run that has changed nothing can't be rolled back.
            succeeds(sandbox, "runbook exec backup -i prod.inv");
            typed.codes = &[5];
        } else if typed.line.ends_with("resume last") || typed.has("unlock") {
            stop_a_run();
            typed.replace("RUN", "last");
        }
    });
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "following_the_diagnosis_heals_every_cluster_and_loses_no_write, recovers_a_restored_cluster"
    )
)]
#[test]
fn cluster_down() {
    let cluster = deployed("");
    cluster.succeeds(&["exec", "backup", "-i", "prod.inv", "-e", "to=etcd.db"]);
    cluster.etcdctl(&["put", "precious", "kept"]);
    // A read through all members, so that each has the write.
    cluster.etcdctl(&["endpoint", "health", "--cluster"]);
    kill(&cluster, &[1, 2, 3]);
    for data in ["e1/data", "e2/data"] {
        fs::remove_dir_all(cluster.sandbox.path().join(data)).unwrap();
    }
    let (_, plan) = run(&cluster.sandbox, "runbook repair -i prod.inv -C");
    assert!(plan.contains("-e survivor=etcd3"), "{plan}");
    // `tests/lab/scenarios/rescue` starts from one address, which needs SSH.
    follow("cluster-down", &cluster.sandbox, |typed| {
        typed.replace("10.0.0.11, -u ops --become", "prod.inv");
        typed.replace("10.0.0.12:/backup/etcd.tar.gz", "etcd.db");
        typed.replace("adopt 10.0.0.11", "adopt --help");
        typed.replace("repair", "repair --yes");
    });
    assert!(cluster.etcdctl(&["get", "precious"]).contains("kept"));
    succeeds(&cluster.sandbox, "runbook repair -i prod.inv | grep 'nothing to do'");
}

#[runbook_test::needs(server)]
#[test]
fn everything_is_gone() {
    let cluster = deployed("");
    cluster.etcdctl(&["put", "precious", "kept"]);
    cluster.succeeds(&["exec", "backup", "-i", "prod.inv"]);
    kill(&cluster, &[1, 2, 3]);
    succeeds(&cluster.sandbox, "rm -r e1 e2 e3 state");
    follow("everything-is-gone", &cluster.sandbox, |_| {});
    assert!(cluster.etcdctl(&["get", "precious"]).contains("kept"));
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn review_upgrade_and_downgrade() {
    let variables = "etcd_install=archive\netcd_archive=archives\n";
    let cluster = LocalCluster::prepare(3, variables);
    let sandbox = &cluster.sandbox;
    let archives = sandbox.path().join("archives");
    fill(&archives, &["3.5.36"]);
    cluster.succeeds(&["exec", "deploy", "-i", "3.inv"]);
    fill(&archives, &["3.5.36", "3.6.17", "3.7.4"]);
    let variables = format!("{variables}etcd_quota_bytes=4GiB\n");
    cluster.write_inventory("prod.inv", &[1, 2, 3], &variables);
    let save = |file: &str| {
        succeeds(
            sandbox,
            &format!("rm -f {file}; runbook plan rolling-restart -i prod.inv -o {file}"),
        )
    };
    follow("review", sandbox, |typed| {
        if typed.has("HEX") {
            let (_, rest) = typed.previous_output.split_once("--digest ").unwrap();
            let digest = rest.split_whitespace().next().unwrap().to_owned();
            typed.replace("HEX", &digest);
        } else if typed.has("plan diff") {
            save("monday.plan");
            succeeds(sandbox, "runbook plan set-quota -i prod.inv -o tuesday.plan");
            typed.codes = &[20];
        } else if typed.has("change.plan -C") {
            save("change.plan");
        } else if typed.has("etcd2 is down") {
            // A rolling restart is refused while a member is down.
            typed.codes = &[3];
        }
    });
    follow("upgrade", sandbox, |_| {});
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn fleet() {
    let variables = "etcd_install=archive\netcd_archive=../archives\nbackup_keep=all 24h\n";
    let fleet = LocalFleet::with_size(&["ap", "eu"], 3, variables);
    let archives = fleet.sandbox().path().join("archives");
    fill(&archives, &["3.5.36"]);
    fleet.deploy();
    fill(&archives, &["3.5.36", "3.6.17"]);
    follow("fleet", fleet.sandbox(), |typed| {
        typed.replace("schedule ", "schedule -C ");
        typed.replace("--bake 2h", "--bake 2s");
        typed.replace("eu-*,us-*", "eu-*,ap-*");
        if typed.has("HEX") {
            let (_, rest) = typed.previous_output.split_once("--digest ").unwrap();
            assert!(typed.previous_output.contains("2 clusters: 3.5.36 to 3.6.17"));
            let digest = rest.split_whitespace().next().unwrap().to_owned();
            typed.replace("HEX", &digest);
        }
    });
    assert_eq!(fleet.all(&["status"]).stdout.matches(" 3.6.17 ").count(), 2);
}

#[runbook_test::needs(server, full_run(only_checks = "the commands in the guides"))]
#[test]
fn configure() {
    let cluster = deployed("etcd_scheme=http\n");
    follow("configure", &cluster.sandbox, |typed| {
        if typed.has("move-data") {
            cluster.write_inventory("prod.inv", &[1, 2, 3], "");
            // These members share one machine.
            typed.replace("/mnt/ssd/etcd", "$PWD/ssd --limit etcd1");
        }
    });
    assert!(cluster.sandbox.path().join("ssd/member/snap/db").exists());
    cluster.etcdctl(&["endpoint", "health", "--cluster"]);
}
