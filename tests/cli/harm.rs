//! A run never calls a broken cluster done, and its plan and result say what is known.

use std::fs;

use crate::local_cluster::LocalCluster;
use crate::support::Fixture;

const ROOT_PASSWORD: [&str; 2] = ["-e", "root_password=sesame"];

fn runbook(lines: &str) -> String {
    format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\nrequire cluster-healthy(members)\n{lines}\n}}\n"
    )
}

/// The plan as text, without its line breaks.
fn plan(cluster: &LocalCluster, lines: &str, options: &[&str]) -> String {
    cluster
        .sandbox
        .write("own.etcdrb", runbook(lines).as_bytes());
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
        assert!(
            !fs::read_to_string(settings)
                .unwrap()
                .contains("MAX_REQUEST")
        );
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
        plan(
            &cluster,
            &format!("{chat}\nrun \"enable-auth.etcdrb\""),
            &ROOT_PASSWORD,
        )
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
            [
                "Down not at all",
                "the runbook says `leaves etcd` for the shell command in step 1",
            ],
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
    assert!(
        lines.starts_with("runs \"Drain {host}\" for etcd1, etcd2, etcd3"),
        "{text}"
    );
    assert_eq!(
        (
            steps.matches("drain-node").count(),
            steps.matches("note-it").count()
        ),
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
    cluster
        .sandbox
        .write("own.etcdrb", runbook(step).as_bytes());
    let output = cluster.succeeds(&["exec", "own.etcdrb", "-yi", "3.inv"]);
    let text = output.stdout + &output.stderr;
    let (_, kept) = text.split_once("kept: the old data as").unwrap();
    let path = kept.split_whitespace().next().unwrap();
    assert!(
        std::path::Path::new(path).join("member/snap/db").exists(),
        "{text}"
    );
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
