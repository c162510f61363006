//! A run never calls a broken cluster done, and its plan and result say what is known.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};

use crate::local_cluster::LocalCluster;
use crate::support::Fixture;

const ROOT_PASSWORD: [&str; 2] = ["-e", "root_password=sesame"];
const REPLACE_FILES: [&str; 4] = ["--override", "replace-files", "--reason", "a test"];

fn runbook(lines: &str) -> String {
    format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\nrequire cluster-healthy(members)\n{lines}\n}}\n"
    )
}

/// The plan as text, without its line breaks.
fn plan(cluster: &LocalCluster, lines: &str, options: &[&str]) -> String {
    cluster.sandbox.write("own.etcdrb", runbook(lines).as_bytes());
    let words = [&["plan", "own.etcdrb", "-i", "3.inv"], options].concat();
    let text = cluster.succeeds(&words).stdout;
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[runbook_test::needs(server)]
#[test]
fn a_setting_that_stops_writes_is_undone_on_the_first_member() {
    let cluster = LocalCluster::new(3, 3);
    let output = cluster.sandbox.runbook(&[
        "exec",
        "configure",
        "-yi",
        "3.inv",
        "-e",
        "set=max-request-bytes=100",
    ]);
    output.assert_stderr(2, &["refuses writes", "request is too large"]);
    for number in 1..=3 {
        let settings = cluster.sandbox.path().join(format!("e{number}/etcd.conf"));
        assert!(!fs::read_to_string(settings).unwrap().contains("MAX_REQUEST"));
    }
    cluster.etcdctl(&["put", "key", &"x".repeat(1000)]);
}

#[test]
fn a_run_that_ends_with_fewer_members_follows_its_on_failure() {
    let lines = "step \"Note\" on members { line \"x\" in \"/etc/note\" }";
    for (way, event, end) in [
        ("pause", "", "done"),
        ("pause", "when etcd2 is down in \"Note\"", "failed"),
        ("rollback", "when etcd2 is down in \"Note\"", "rolled back"),
    ] {
        let text = runbook(&format!("{lines}\non failure {{ {way} }}"))
            .replace("runbook own", "runbook NAME");
        let test = format!("test \"it\" {{\ngiven cluster of 3\n{event}\nexpect {end}\n}}\n");
        let fixture = Fixture::new("end", &(text + &test), "");
        let output = fixture.sandbox.runbook(&["test", "own.etcdrb"]);
        output.assert_stderr(0, &[]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_plan_keeps_what_it_knows_next_to_programs() {
    let cluster = LocalCluster::new(3, 3);
    let with_chat = |claim| {
        let chat = format!("step \"Tell the team\" on here {{ shell \"chat hello\" {claim} }}");
        plan(&cluster, &format!("{chat}\nrun \"enable-auth.etcdrb\""), &ROOT_PASSWORD)
    };
    for (claim, parts) in [
        (
            "",
            [
                "clients without a user are refused; unknown for the shell command in step 1",
                "Loses unknown: it depends on the runbook's own shell command in step 1",
            ],
        ),
        (
            "leaves etcd",
            ["Down not at all", "the runbook says `leaves etcd` for the shell command in step 1"],
        ),
    ] {
        let text = with_chat(claim);
        let (_, lines) = text.rsplit_once(" Does ").unwrap();
        for part in parts.into_iter().chain(["Tell the team"]) {
            assert!(lines.contains(part), "{part}: {text}");
        }
    }

    let rounds = "for m in members {\nstep \"Drain {m.name}\" on here { shell \"drain-node {m.name}\" leaves etcd }\nstep \"Note\" on m { shell \"note-it\" leaves etcd }\n}";
    let text = plan(&cluster, rounds, &[]);
    let (steps, lines) = text.rsplit_once(" Does ").unwrap();
    assert!(lines.starts_with("runs \"Drain {host}\" for etcd1, etcd2, etcd3"), "{text}");
    assert_eq!(
        (steps.matches("drain-node").count(), steps.matches("note-it").count()),
        (1, 1),
        "{text}"
    );
    assert!(steps.contains("etcd2") && steps.contains("etcd3"), "{text}");
    assert!(plan(&cluster, rounds, &["-v"]).contains("Drain etcd3"));
}

#[runbook_test::needs(server)]
#[test]
fn the_result_says_where_moved_data_is_kept() {
    let cluster = LocalCluster::new(3, 3);
    let step = "param dir: path = \".\"\nstep \"Move\" on first(members) rolling 1 {\nrequire quorum-safe(members)\nmove data-dir to \"{dir}/moved\"\n}";
    cluster.sandbox.write("own.etcdrb", runbook(step).as_bytes());
    let output = cluster.succeeds(&["exec", "own.etcdrb", "-yi", "3.inv"]);
    let text = output.stdout + &output.stderr;
    let (_, kept) = text.split_once("kept: the old data as").unwrap();
    let path = kept.split_whitespace().next().unwrap();
    assert!(std::path::Path::new(path).join("member/snap/db").exists(), "{text}");
    assert!(!text.contains("as planned"), "{text}");
}

#[runbook_test::needs(server)]
#[test]
fn logins_are_only_required_after_a_question() {
    let cluster = LocalCluster::new(1, 1);
    let words = [&["exec", "enable-auth", "-i", "1.inv"][..], &ROOT_PASSWORD].concat();
    for (answer, code, status) in [("no", 3, "false"), ("yes", 0, "true")] {
        let mut terminal = cluster.sandbox.on_terminal(&[], &words);
        terminal.wait_for("Require logins in");
        terminal.type_line(answer);
        let (exit_code, text) = terminal.wait();
        assert_eq!(exit_code, code, "{text}");
        assert!(cluster.etcdctl(&["auth", "status"]).contains(status));
    }
}

/// The plan can't know whether a shell command stops the member, and doesn't follow links.
#[runbook_test::needs(server)]
#[test]
fn the_host_keeps_the_files_that_etcd_has_open() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    cluster.etcdctl(&["put", "key", "kept"]);
    sandbox.write("junk", b"junk");
    sandbox.write("templates/junk", b"junk");
    symlink("e1/data/member", sandbox.path().join("alias")).unwrap();
    let exec = |lines: &str| {
        let step = format!(
            "param dir: path = \".\"\nstep \"Write\" on members rolling 1 {{\n{lines}\n}}\non failure {{ rollback }}"
        );
        sandbox.write("own.etcdrb", runbook(&step).as_bytes());
        sandbox.runbook(&[&["exec", "own.etcdrb", "-yi", "1.inv"], &REPLACE_FILES[..]].concat())
    };

    // etcd doesn't keep these open, and a new member has none yet.
    let snap = "snap/0000000000000001-0000000000000001.snap";
    sandbox.write(&format!("alias/{snap}"), b"state");

    for file in ["snap/db", "wal/0000000000000000-0000000000000000.wal", snap] {
        let path = sandbox.path().join("alias").join(file);
        let inode = path.metadata().unwrap().ino();
        for line in [
            format!(r#"template "junk" to "{{dir}}/e1/data/member/{file}""#),
            format!(r#"upload "{{dir}}/junk" to "{{dir}}/e1/data/member/{file}""#),
            format!(r#"link "{{dir}}/e1/data/member/{file}" to "/dev/null""#),
            format!(r#"copy "{{dir}}/junk" to "{{dir}}/alias/{file}""#),
            format!(r#"file "{{dir}}/alias/{file}" absent"#),
        ] {
            let output = exec(&format!("shell \"true\" leaves etcd undo {{ }}\n{line}"));
            assert_eq!(path.metadata().unwrap().ino(), inode, "{line}");
            output.assert_stderr(5, &["stop the member first"]);
        }
    }

    cluster.kill(1);
    fs::remove_file(sandbox.path().join("alias").join(snap)).unwrap();
    crate::incidents::start(&cluster, 1);
    assert!(cluster.etcdctl(&["get", "key"]).contains("kept"));
}

#[runbook_test::needs(server)]
#[test]
fn a_rollback_keeps_a_database_that_etcd_has_opened_since() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let database = sandbox.path().join("e1/data/member/snap/db");
    cluster.etcdctl(&["put", "before", "kept"]);
    cluster.kill(1);
    // An unused page makes it another file with the same data.
    let longer = [fs::read(&database).unwrap(), vec![0; 4096]].concat();
    sandbox.write("longer", &longer);
    let step = "param dir: path = \".\"\nstep \"Write\" on members { upload \"{dir}/longer\" to \"{dir}/e1/data/member/snap/db\" }";
    let text = runbook(step).replace("require cluster-healthy(members)\n", "");
    sandbox.write("own.etcdrb", text.as_bytes());
    cluster.succeeds(&[&["exec", "own.etcdrb", "-yi", "1.inv"], &REPLACE_FILES[..]].concat());

    crate::incidents::start(&cluster, 1);
    cluster.etcdctl(&["put", "after", "kept"]);
    let inode = database.metadata().unwrap().ino();
    let output = sandbox.runbook(&["rollback", "last", "--yes"]);
    assert_eq!(database.metadata().unwrap().ino(), inode, "{}", output.stderr);
    output.assert_stderr(9, &["stop the member first"]);

    // Of an etcd whose process is hidden, the host only sees the lock.
    cluster.kill(1);
    let held = fs::File::open(&database).unwrap();
    held.lock().unwrap();
    let output = sandbox.runbook(&["rollback", "last", "--yes"]);
    output.assert_stderr(9, &["stop the member first"]);
    drop(held);

    sandbox.runbook(&["rollback", "last", "--yes"]).assert_stderr(5, &[]);
    crate::incidents::start(&cluster, 1);
    for key in ["before", "after"] {
        assert!(cluster.etcdctl(&["get", key]).contains("kept"), "{key}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn the_link_to_a_running_members_data_stays() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let at = |path: &str| sandbox.path().join(path);
    cluster.kill(1);
    fs::rename(at("e1/data"), at("e1/disk")).unwrap();
    for link in ["e1/data", "e1/alias"] {
        symlink("disk", at(link)).unwrap();
    }
    sandbox.write("other/file", b"");
    crate::incidents::start(&cluster, 1);
    cluster.etcdctl(&["put", "key", "kept"]);
    let relink = |link: &str| {
        let step = format!(
            "param dir: path = \".\"\nstep \"Link\" on members rolling 1 {{ link \"{{dir}}/{link}\" to \"{{dir}}/other\" }}"
        );
        sandbox.write("own.etcdrb", runbook(&step).as_bytes());
        sandbox.runbook(&["exec", "own.etcdrb", "-yi", "1.inv"])
    };

    relink("e1/data").assert_stderr(10, &["would lose its data"]);
    assert!(at("e1/data/member/snap/db").exists());
    relink("e1/alias").assert_stderr(0, &[]);
    assert!(at("e1/alias/file").exists());
}

#[runbook_test::needs(server)]
#[test]
fn repair_warns_of_a_run_that_has_stopped() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let steps = "param dir: path = \".\"\nstep \"Make\" on members { directory \"{dir}/made\" }\nstep \"Fail\" on members { shell \"false\" leaves etcd }";
    sandbox.write("own.etcdrb", runbook(steps).as_bytes());
    let failed = sandbox.runbook(&["exec", "own.etcdrb", "-yi", "1.inv"]);
    failed.assert_stderr(2, &[]);
    cluster.kill(1);
    let output = sandbox.runbook(&["repair", "-i", "1.inv", "--dry-run"]);
    let text = output.stdout + &output.stderr;
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("has stopped at step 2"), "{text}");
}
