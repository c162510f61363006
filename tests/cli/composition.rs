//! `run`, `finally`, loops over hosts, and libraries from elsewhere.

use crate::local_cluster::LocalCluster;
use crate::support::{Fixture, Sandbox};

fn runbook(name: &str, lines: &str) -> Vec<u8> {
    format!("runbook {name} {{\nabout \"A test.\"\nedition 1\n{lines}\n}}\n").into_bytes()
}

/// A step that appends its title to the file `log`.
pub fn logs(title: &str, on: &str) -> String {
    format!("step \"{title}\" on {on} {{ shell \"echo {title} >> {{dir}}/log\" leaves etcd }}\n")
}

const GATE: &str = "step \"Gate\" on web { shell \"test -e {dir}/go\" changes nothing }\n";

#[test]
fn each_runbook_keeps_its_own_names() {
    let lines = logs("{word}", "first(web)")
        + r#"
        run "inner.etcdrb" with dir = dir, word = "fixed"
        run "inner.etcdrb" with dir = dir, word = "{word}-2"
        run "inner.etcdrb" with dir = dir, word = "skip""#;
    let fixture = Fixture::with_lines("run", &format!("let word = \"outer\"\n{lines}"));
    let inner = r#"param dir: path
        param word: string
        param tail: string = "x"
        target web = hosts("h2")
        let name = "{word}"
        done when chosen(word == "skip")
        require chosen(word != "skip")
        step "Log" on web { shell "echo {name} {host.name} {tail} >> {dir}/log" leaves etcd }"#;
    fixture.sandbox.write("inner.etcdrb", &runbook("inner", inner));
    fixture.own("exec", &["-e", "tail=y"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "outer\nfixed h2 y\nouter-2 h2 y\n");
}

#[runbook_test::needs(time)]
#[test]
fn a_called_runbook_checks_its_guards_after_the_earlier_steps() {
    let lines = r#"param make: bool
        step "Prepare" on first(web) { shell "! {make} || touch {dir}/ready" leaves etcd }
        run "inner.etcdrb" with dir = dir"#;
    let fixture = Fixture::with_lines("later", lines);
    let inner = "param dir: path\nrequire succeeds(group(web), \"test -e {dir}/ready\")\n";
    let inner = runbook("inner", &(inner.to_owned() + &logs("inner", "here")));
    fixture.sandbox.write("inner.etcdrb", &inner);
    let unprepared = fixture.own("exec", &["-e", "make=false"]);
    unprepared.assert_stderr(2, &["succeeds("]);
    assert!(!fixture.has_file("log"));
    fixture.own("exec", &["-e", "make=true"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "inner\n");
}

#[test]
fn a_name_with_two_meanings_is_refused_with_both() {
    let sandbox = Sandbox::new();
    let lines = "run \"backup.etcdrb\"\nrun \"move-data.etcdrb\"";
    sandbox.write("own.etcdrb", &runbook("own", lines));
    sandbox.write("one.inv", b"[etcd]\netcd1 ansible_connection=local\n");
    let planned = sandbox.runbook(&["plan", "own.etcdrb", "-i", "one.inv", "-e", "to=/srv/etcd"]);
    let meanings = ["two meanings", "backup.etcdrb:", "move-data.etcdrb:", "move_data_to"];
    planned.assert_stderr(10, &meanings);
}

#[runbook_test::needs(server)]
#[test]
fn a_saved_plan_takes_both_of_its_backups() {
    let cluster = LocalCluster::new(1, 1);
    let lines = "run \"backup.etcdrb\"\nrun \"migrate.etcdrb\"\nrun \"backup.etcdrb\"";
    let put = r#"step "Migrate" on first(group(etcd)) { put-key "/app/schema" value "2" }"#;
    cluster.sandbox.write("migrate.etcdrb", &runbook("migrate", put));
    cluster.sandbox.write("own.etcdrb", &runbook("own", lines));
    cluster.succeeds(&["plan", "own.etcdrb", "-i", "1.inv", "--out", "own.plan"]);
    cluster.succeeds(&["exec", "own.plan", "--yes"]);
    let listed = cluster.succeeds(&["backups", "-i", "1.inv"]).stdout;
    assert_eq!(listed.matches("Z-r").count(), 2, "{listed}");
    let newest = cluster.succeeds(&["keys", "list", "/app/", "--from", "latest", "-i", "1.inv"]);
    assert!(newest.stdout.contains("/app/schema"), "{}", newest.stdout);
}

#[runbook_test::needs(time)]
#[test]
fn shipped_runbooks_pass_their_tests_when_another_one_runs_them() {
    let sandbox = Sandbox::new();
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks")).unwrap()
    {
        let entry = entry.unwrap();
        let Ok(text) = std::fs::read_to_string(entry.path()) else {
            continue;
        };
        let name = entry.file_name().into_string().unwrap();
        let mut own = runbook("own", &format!("run \"embedded:{name}\""));
        own.extend(text.find("\ntest ").map_or("", |at| &text[at..]).bytes());
        sandbox.write(&name, &own);
        sandbox.runbook(&["test", &name]).assert_stderr(0, &[]);
    }
}

#[test]
fn mistakes_are_found_with_their_lines() {
    let gives = "step \"A\" on here { shell \"date\" changes nothing gives id }\n";
    let uses = "step \"B\" on here { shell \"echo {id}\" changes nothing }\n";
    let sandbox = Sandbox::new();
    sandbox.write("back.etcdrb", &runbook("back", "run \"own.etcdrb\""));
    for (lines, message) in [
        ("run \"back.etcdrb\"", "runs itself, through `back.etcdrb`"),
        ("run \"nothing.etcdrb\"", "not found"),
        ("run \"lib/members.etcdrb\"", "is a library"),
        ("run \"restore.etcdrb\" with snapshoot = latest", "did you mean `snapshot`"),
        ("run \"restore.etcdrb\" with patience = 5", "expected duration"),
        ("outage \"x\" { run \"start.etcdrb\" }", "a line of the runbook itself"),
        ("finally { step \"A\" on group(etcd) { service etcd running } }", "can't have this line"),
        ("step \"A\" on here { reboot }", "only have `shell` lines"),
        (&format!("{uses}{gives}"), "into a later step"),
        (&format!("{gives}step \"B\" on id {{ directory \"/x\" }}"), "only known during the run"),
        (
            &format!(
                "{gives}step \"B\" on group(a) when chosen(id == \"\") {{ directory \"/x\" }}"
            ),
            "only known during the run",
        ),
        ("for m in group(etcd) { step \"A\" on m { reboot } }", "nothing protects quorum"),
    ] {
        sandbox.write("own.etcdrb", &runbook("own", lines));
        sandbox
            .runbook(&["check", "own.etcdrb"])
            .assert_stderr(10, &[message, ".etcdrb:", "help:"]);
    }
}

#[test]
fn new_words_are_still_names() {
    let fixture = Fixture::with_lines(
        "words",
        r#"
        target here = first(web)
        let finally = "a"
        let around = "b"
        let gives = "c"
        let leaves = "{dir}/log"
        finally(here)
        run(here)
        step "Log" on here { shell "echo {finally}{around}$gives {host.name} > {leaves}" creates leaves with gives = gives }"#,
    );
    let procedures = ["finally", "run"]
        .map(|name| format!("procedure {name}(here: target) {{ ensure reachable(here) }}\n"));
    fixture
        .sandbox
        .write("own.etcdrb", (fixture.text_of("own.etcdrb") + &procedures.concat()).as_bytes());
    fixture.sandbox.runbook(&["fmt", "own.etcdrb"]).assert_stderr(0, &[]);
    fixture.own("exec", &[]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "abc h1\n");
}

#[test]
fn a_resumed_run_sets_up_again_after_its_cleanup() {
    let lines = format!(
        "{}finally {{ {} }}\n{}{GATE}",
        logs("pause", "first(web)"),
        logs("resume", "first(web)"),
        logs("work", "first(web)")
    );
    let fixture = Fixture::with_lines("finally", &lines);
    fixture.own("exec", &[]).assert_stderr(2, &[]);
    assert_eq!(fixture.text_of("log"), "pause\nwork\nresume\n");
    fixture.sandbox.write("go", b"");
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "pause\nwork\nresume\npause\nresume\n");
}

#[test]
fn a_cleanup_that_fails_after_a_rollback_can_be_tried_again() {
    let lines = format!(
        "step \"Work\" on web {{ directory \"{{dir}}/work\" }}\n{GATE}finally {{ {GATE}{} }}\non failure {{ rollback }}",
        logs("clean", "here")
    );
    let fixture = Fixture::with_lines("again", &lines);
    fixture.own("exec", &[]).assert_stderr(5, &["still has to clean up"]);
    fixture.sandbox.write("go", b"");
    let again = fixture.sandbox.runbook(&["rollback", "last"]);
    again.assert_stderr(5, &[]);
    assert!(!again.stderr.contains("still has to"), "{}", again.stderr);
    assert_eq!(fixture.text_of("log"), "clean\n");
}

#[test]
fn a_loop_finishes_one_host_before_the_next() {
    let lines = format!(
        "for m in web {{\n{}{GATE}finally {{ {} }}\n}}",
        logs("drain-{m.name}", "here"),
        logs("back-{m}", "m")
    );
    let fixture = Fixture::with_lines("loop", &lines);
    let log_of = |args: &[&str], code| {
        fixture.sandbox.write("log", b"");
        fixture.own("exec", args).assert_stderr(code, &[]);
        fixture.text_of("log").replace('\n', " ")
    };
    assert_eq!(log_of(&[], 2), "drain-h1 back-h1 ");
    fixture.sandbox.write("go", b"");
    assert_eq!(log_of(&[], 0), "drain-h1 back-h1 drain-h2 back-h2 ");
    assert_eq!(log_of(&["--limit", "h2"], 0), "drain-h2 back-h2 ");
}

#[test]
fn libraries_bring_their_own_templates() {
    let fixture = Fixture::with_lines("path", "a(first(web), dir)\nb(first(web), dir)");
    for name in ["a", "b"] {
        std::fs::create_dir_all(fixture.sandbox.path().join(name).join("templates")).unwrap();
        let library = format!(
            "edition 1\nprocedure {name}(one: target, dir: path) {{ step \"Note\" on one {{ template \"note.j2\" to \"{{dir}}/{name}.txt\" }} }}\n"
        );
        fixture.sandbox.write(&format!("{name}/{name}.etcdrb"), library.as_bytes());
        fixture.sandbox.write(&format!("{name}/templates/note.j2"), name.as_bytes());
        let own = format!("import \"{name}.etcdrb\"\n{}", fixture.text_of("own.etcdrb"));
        fixture.sandbox.write("own.etcdrb", own.as_bytes());
    }
    fixture
        .sandbox
        .runbook_with(&[("RUNBOOK_PATH", "a:b")], &["exec", "own.etcdrb", "-i", "web.inv"])
        .assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("a.txt") + &fixture.text_of("b.txt"), "ab");
}

#[test]
fn only_a_runbooks_opening_question_moves_to_the_start() {
    let lines =
        logs("outer", "here") + r#"for m in web { run "inner.etcdrb" with dir = dir, one = m }"#;
    let fixture = Fixture::with_lines("questions", &lines);
    let inner = format!(
        "param dir: path\nparam one: host(web)\ntarget own = one\nlet word = \"to-{{one.name}}\"\n\
         confirm \"Begin?\"\n{}confirm \"Is {{one}} good?\"",
        logs("{word}", "own")
    );
    fixture.sandbox.write("inner.etcdrb", &runbook("inner", &inner));
    let plan = fixture.own("plan", &["--format", "json"]).stdout;
    let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
    let items = plan["items"].as_array().unwrap().iter();
    let texts = items.map(|item| item["prompt"].as_str().or(item["title"].as_str()).unwrap());
    assert_eq!(
        texts.collect::<Vec<_>>().join(" "),
        "Begin? This happens later in the run, after step 1 (outer). outer to-h1 Is h1 good? to-h2 Is h2 good?"
    );
    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "outer\nto-h1\nto-h2\n");
}

#[test]
fn an_unrelated_variable_named_first_is_ignored() {
    let sandbox = Sandbox::new();
    let lines = "param first: host(etcd)?\nstep \"Show\" on first or group(etcd) { print \"x\" }";
    sandbox.write("inner.etcdrb", &runbook("inner", lines));
    let lines = "param first: bool = true\nrequire chosen(first)\nrun \"inner.etcdrb\"";
    sandbox.write("outer.etcdrb", &runbook("outer", lines));
    sandbox.write("vars.yml", b"first: true");
    let plan = |name: &str, variable: &str, more: &[&str]| {
        let hosts = format!("[etcd]\na {variable}\nb\n[all:vars]\nansible_connection=local\n");
        sandbox.write("hosts", hosts.as_bytes());
        sandbox.runbook(&[&["plan", name, "-i", "hosts", "--format", "json"], more].concat())
    };
    for (name, variable, more, hosts) in [
        ("inner.etcdrb", "first=true", &[][..], 2),
        ("inner.etcdrb", "first='{{ unknown }}'", &[], 2),
        ("inner.etcdrb", "", &["-e", "@vars.yml"], 2),
        ("outer.etcdrb", "first=true", &[], 2),
        ("outer.etcdrb", "", &["-e", "first=true"], 2),
        ("inner.etcdrb", "first=true", &["-e", "first=b"], 1),
        ("inner.etcdrb", "\n[etcd:vars]\nfirst=b\n[etcd]", &[], 1),
    ] {
        let output = plan(name, variable, more);
        output.assert_stderr(0, &[]);
        let is_ignored = output.stdout.contains("doesn't set the parameter");
        assert_eq!(is_ignored, hosts == 2, "{name} {variable} {more:?}");
        let works_on_a = output.stdout.contains("\"host\": \"a\"");
        assert_eq!(works_on_a, hosts == 2, "{}", output.stdout);
    }
    plan("inner.etcdrb", "", &["-e", "first=typo"]).assert_stderr(10, &["typo"]);
}
