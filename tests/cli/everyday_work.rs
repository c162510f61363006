//! What an Ansible user's first runbook needs: trees, copies, uploads, messages, and names that work
//! everywhere. The hosts are this machine, and all paths are in the sandbox.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use crate::support::{CommandOutput, Fixture};

const FAIL: &str =
    "step \"Fail\" on first(web) {\nshell \"test -e {dir}/works\" changes nothing\n}";

fn exec(fixture: &Fixture) -> CommandOutput {
    with_dir(fixture, "exec", &["--yes"])
}

fn with_dir(fixture: &Fixture, command: &str, args: &[&str]) -> CommandOutput {
    let dir = format!("dir={}", fixture.sandbox.path().display());
    fixture.own(command, &[&["-e", &dir], args].concat())
}

fn step(lines: &str) -> String {
    format!("step \"Work\" on first(web) {{\n{lines}\n}}\n")
}

fn put(fixture: &Fixture, name: &str, text: &str, mode: u32) {
    let path = fixture.sandbox.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, text).unwrap();
    fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
}

fn mode(fixture: &Fixture, name: &str) -> u32 {
    fs::metadata(fixture.sandbox.path().join(name)).unwrap().permissions().mode() & 0o7777
}

#[test]
fn trees_and_copies_change_once_and_are_undone() {
    let work = r#"directory "{dir}/old" absent
        copy "{dir}/outside" to "{dir}/copy"
        directory "{dir}/www" recursive mode 0640"#;
    let fixture = Fixture::with_lines("trees", &(step(work) + FAIL));
    for name in ["old/a/b", "www/a b/c\nd", "outside", "copy"] {
        put(&fixture, name, name, 0o604);
    }
    for link in ["old/link", "www/link"] {
        symlink("../outside", fixture.sandbox.path().join(link)).unwrap();
    }
    let state = || {
        let modes = ["www/a b", "www/a b/c\nd", "outside", "copy"].map(|name| mode(&fixture, name));
        (fixture.has_file("old"), fixture.text_of("copy"), modes)
    };
    let before = state();
    exec(&fixture).assert_stderr(3, &["replace-files"]);
    let replace =
        || with_dir(&fixture, "exec", &["--override", "replace-files", "--reason", "a test"]);
    replace().assert_stderr(2, &["test -e"]);
    assert_eq!(state(), (false, "outside".to_owned(), [0o750, 0o640, 0o604, 0o604]));
    fixture.sandbox.runbook(&["rollback", "last", "--yes"]).assert_stderr(5, &[]);
    assert_eq!(state(), before);
    assert_eq!(fixture.text_of("old/a/b") + &fixture.text_of("old/link"), "old/a/boutside");
    put(&fixture, "works", "", 0o644);
    replace().assert_stderr(0, &[]);
    let again = with_dir(&fixture, "plan", &[]).stdout;
    assert!(again.contains("no changes") && !fixture.has_file("old"), "{again}");
}

#[test]
fn a_directory_with_etcds_data_stays_also_if_the_plan_saw_none() {
    let late = "shell \"mkdir -p {dir}/d/member/snap; touch {dir}/d/member/snap/db\" leaves etcd\ndirectory \"{dir}/d\" absent";
    let fixture = Fixture::with_lines("data", &step(late));
    exec(&fixture).assert_stderr(2, &["etcd's data"]);
    exec(&fixture).assert_stderr(10, &["archive data-dir"]);
    assert!(fixture.has_file("d/member/snap/db"));
}

#[test]
fn a_text_goes_where_a_called_runbook_wants_a_path() {
    let lines =
        "param to: string\nrun \"backup.etcdrb\"\n".to_owned() + &step("print \"{dir}/{to}\"");
    let fixture = Fixture::with_lines("text", &lines);
    fixture.sandbox.runbook(&["check", "own.etcdrb"]).assert_stderr(0, &[]);
}

#[test]
fn only_an_upload_that_is_public_on_both_sides_shows_its_diff() {
    for (text, here, there, is_shown) in [
        ("tiger", 0o644, "0644", true),
        ("tiger", 0o600, "0644", false),
        ("tiger", 0o644, "0640", false),
        ("[Service]\nUser=tiger", 0o644, "0644", true),
        ("[Service]\nEnvironment=A=tiger", 0o644, "0644", false),
        ("PASSWORD=tiger", 0o644, "0644", false),
        ("a PRIVATE KEY\ntiger", 0o644, "0644", false),
    ] {
        let fixture = Fixture::with_lines(
            "upload",
            &step(&format!("upload \"new\" to \"{{dir}}/old\" mode {there}")),
        );
        put(&fixture, "new", text, here);
        let plan = with_dir(&fixture, "plan", &["--format", "json", "--diff"]);
        assert_eq!(
            (plan.code, plan.stdout.contains("tiger")),
            (0, is_shown),
            "{text}: {}",
            plan.stderr
        );
    }
}

#[test]
fn names_work_in_loops_templates_and_messages() {
    let lines = r#"for name in ["a", "b c"] {
      let made = "{name}.txt"
      step "Make" on here {
        shell "echo {name} >{made}" creates made
      }
      step "Send" on first(web) {
        upload made to "{dir}/sent/{made}"
        shell "cat {dir}/sent/{made}" changes nothing gives seen
        for n in [1] {
          let label = "{host.name}-{name}-{n}"
          template "hosts.j2" to "{dir}/{label}"
        }
      }
      step "Tell" on here {
        print "it's $HOME: {seen}!"
      }
    }"#;
    let fixture = Fixture::with_lines("names", lines);
    put(
        &fixture,
        "templates/hosts.j2",
        "{{ label }} {{ web | join(',') }}{% for h in web %} {{ h.name }}{% endfor %}",
        0o644,
    );
    let plan = with_dir(&fixture, "plan", &["-v"]);
    assert!(
        plan.stdout.contains("echo 'b c' >'b c.txt'") && !plan.stdout.contains("RUNBOOK_"),
        "{}{}",
        plan.stdout,
        plan.stderr
    );
    exec(&fixture).assert_stderr(0, &["it's $HOME: b c!"]);
    assert_eq!(fixture.text_of("h1-b c-1"), "h1-b c-1 h1,h2 h1 h2");
}

#[test]
fn a_file_that_a_step_makes_anew_is_sent_anew() {
    let make = "step \"Make\" on here {\nshell \"echo line >>made\" leaves etcd\n}\n".to_owned();
    let fixture = Fixture::with_lines("made", &(make + &step("upload \"made\" to \"{dir}/sent\"")));
    for expected in ["line\n", "line\nline\n"] {
        exec(&fixture).assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("sent"), expected);
    }
}

#[test]
fn a_printed_rollback_has_the_secret_of_its_cleanup() {
    let cleanup =
        "finally {\nstep \"End\" on here {\nshell \"test -n $s\" leaves etcd with s = word\n}\n}\n";
    let fixture = Fixture::with_lines(
        "again",
        &format!("param word: secret\n{cleanup}{}{FAIL}", step("directory \"{dir}/new\"")),
    );
    put(&fixture, "secrets.yml", "word: plum-tree", 0o600);
    let failed = with_dir(&fixture, "exec", &["-e", "@secrets.yml"]).stderr;
    let (_, printed) = failed.split_once("alternative: runbook rollback").expect(&failed);
    let review = fixture
        .sandbox
        .runbook(&["show", "last", "--format", "markdown", "-e", "@secrets.yml"])
        .stdout;
    assert!(
        review
            .lines()
            .any(|line| line.contains("runbook rollback") && line.contains("-e @secrets.yml")),
        "{review}"
    );
    let words = printed.lines().next().unwrap().split_whitespace();
    assert!(fixture.has_file("new"));
    fixture
        .sandbox
        .runbook(&["rollback"].into_iter().chain(words).collect::<Vec<_>>())
        .assert_stderr(5, &[]);
    assert!(!fixture.has_file("new"));
}

#[test]
fn lets_in_loops_reach_limits_guards_and_procedures() {
    let runbook = r#"runbook NAME {
      about "x"
      edition 1
      target members = group(etcd)
      for user in ["a", "b"] {
        let home = "/srv/{user}"
        let patience = 5m
        send(members, home)
        for n in [1, 2] {
          step "Copy {n}" on members timeout patience {
            copy "{home}/list" to "{home}/{n}"
            ensure succeeds(members, "diff -r {member.data_dir} {home}")
          }
        }
      }
    }
    procedure send(all: target, dir: string) {
      for name in ["list"] {
        let home = "{dir}/{name}"
        step "Send" on all {
          template "t.j2" to "{home}"
        }
      }
    }
    test "t" {
      given cluster of 1
      expect done
      expect file "/srv/b/2" = "etcd1 /srv/b/list"
    }"#;
    let fixture = Fixture::new("lets", runbook, "");
    put(&fixture, "t.j2", "{{ all[0] }} {{ home }}", 0o644);
    fixture.sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
}

#[test]
fn a_rollback_puts_back_a_link_to_a_directory() {
    let lines =
        step("link \"{dir}/current\" to \"{dir}/new\"\nlink \"{dir}/added\" to \"{dir}/new\"");
    let fixture = Fixture::with_lines("relink", &lines);
    let sandbox = &fixture.sandbox;
    sandbox.write("old/file", b"old");
    sandbox.write("new/file", b"new");
    symlink("old", sandbox.path().join("current")).unwrap();
    exec(&fixture).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("current/file"), "new");

    let undone = sandbox.runbook(&["rollback", "last", "--yes"]);
    undone.assert_stderr(5, &[]);
    assert_eq!(fixture.text_of("current/file"), "old");
    assert!(!fixture.has_file("added") && fixture.has_file("new/file"));
}
