//! Host facts, and a runbook's own programs: `output`, `succeeds` and `shell ... with`.

use crate::support::Fixture;

#[test]
fn facts_and_outputs_choose_hosts_paths_and_text() {
    let fixture = Fixture::with_lines(
        "values",
        r#"
        let role = output("echo >> {dir}/{host.name}.calls; cat {dir}/{host.name}.role")
        let port = output("cat {dir}/{role}.port")
        let kernel = output("uname -r")
        step "Write" on web when chosen(role == "main" and kernel == host.kernel) {
          template "t.j2" to "{dir}/{port}.{host.name}"
        }"#,
    );
    let sandbox = &fixture.sandbox;
    sandbox.write("templates/t.j2", b"{{ role }} {{ host.arch }}");
    sandbox.write("h1.role", b"main\n");
    // Its `port` fails, but isn't needed.
    sandbox.write("h2.role", b"spare\n");
    sandbox.write("main.port", b"80\n");

    let plan = fixture.own("plan", &["-o", "a.plan"]);
    plan.assert_stderr(0, &["running on h1, h2: uname -r"]);
    assert_eq!(fixture.text_of("h1.calls"), "\n");
    let expected = [
        r#"role "main" on h1; "spare" on h2 (output)"#,
        "(host fact)",
        "planning ran this on h1, h2: | uname -r",
        "does not hold on h2",
        "80.h1: absent ->",
    ];
    sandbox.write("h2.role", b"idle\n");
    sandbox.runbook(&["exec", "a.plan"]).assert_stderr(8, &["role", "idle"]);
    sandbox.write("h2.role", b"spare\n");
    sandbox.runbook(&["exec", "a.plan", "-v"]).assert_stderr(0, &expected);
    assert_eq!(fixture.text_of("80.h1"), format!("main {}", std::env::consts::ARCH));
    assert!(!fixture.has_file("80.h2"));
    fixture.own("exec", &[]).assert_stderr(0, &["no changes were needed"]);
}

#[test]
fn refuses_output_that_cannot_be_used() {
    for (program, problem, fix) in [
        ("head -c 9 /bin/sh", "printed something that isn't text", "| base64"),
        ("seq 99999", "printed more than 4096 bytes", "| head -n 1"),
        ("cat /none", "exited with status 1: cat: /none: No such", "|| echo none"),
    ] {
        let step = r#"step "Create" on web { directory "{dir}/{x}" }"#;
        let fixture =
            Fixture::with_lines("output", &format!("let x = output(\"{program}\")\n{step}"));
        let line = format!("`let x = output(\"{program} {fix}\")`");
        fixture.own("exec", &[]).assert_stderr(10, &["on `h1`", problem, "own.etcdrb:6:9", &line]);
    }
}

#[test]
fn values_reach_programs_as_data() {
    const HOSTILE: &str = "'\"; $(exit 1) `exit 1` {{ 7*7 }}\n*";
    // `D` is also a variable of the program that runs this one.
    let fixture = Fixture::with_lines(
        "with",
        r#"
        let text = output("cat {dir}/input")
        for word in ["a; exit 1"] {
          step "Copy" on first(web) {
            shell """printf %s "$text$word" > "$D/copy" """ check """test -e "$D/copy" """
              with text = text, D = dir, word = word
            ensure succeeds(web, "grep -qF {word} {dir}/copy")
          }
        }"#,
    );
    fixture.sandbox.write("input", HOSTILE.as_bytes());
    fixture.own("exec", &[]).assert_stderr(0, &["| word='a; exit 1'"]);
    assert_eq!(fixture.text_of("copy"), format!("{HOSTILE}a; exit 1"));
    fixture.own("exec", &[]).assert_stderr(0, &["no changes were needed"]);
}

#[test]
fn steps_wait_for_programs_only_during_the_run() {
    let fixture = Fixture::with_lines(
        "succeeds",
        r#"
        require succeeds(web, "test -e {dir}/go")
        step "Create" on web rolling 1 {
          require succeeds(web, "touch {dir}/checked")
          directory "{dir}/{host.name}"
          ensure succeeds(web, "cd {dir}/{host.name} && echo >> n && test $(wc -l < n) -gt 1") within 1m
        }"#,
    );
    fixture.own("exec", &[]).assert_stderr(3, &["on `h1` it exited with status 1"]);
    fixture.sandbox.write("go", b"");
    fixture.own("exec", &["-C"]).assert_stderr(0, &[]);
    assert!(!fixture.has_file("checked"));
    fixture.own("exec", &[]).assert_stderr(0, &[]);
    assert!(fixture.has_file("checked"));
    assert_eq!(fixture.text_of("h2/n"), "\n\n");
}

#[test]
fn simulated_programs_do_what_they_declare() {
    let undo = r#"undo { shell "remove" check "is-gone" }"#;
    for (declared, undo, expected, problem) in [
        ("creates dir", undo, "nothing changed", ""),
        ("creates dir", "", "nothing changed", "is left over"),
        ("check \"has {dir}\"", undo, "nothing changed", ""),
        ("check \"has {dir}\"", "", "nothing changed", "the effect of"),
        ("creates dir", "", "program \"add\" never ran", "it ran on web1"),
        ("creates dir", "", "program \"last\" ran", "no `shell` with"),
        ("creates dir", "", "file \"/x\" = \"2\"", "it has \"1\""),
    ] {
        let fixture = Fixture::with_lines(
            "declared",
            &format!(
                r#"
              step "Add" on web {{
                shell "add" {declared} {undo}
                shell "verify" changes nothing
                shell "last" changes nothing
              }}
              on failure {{
                rollback
                step "Report" on web {{ shell "report" creates "/x" }}
              }}
            }}
            test "fails" {{
              given group web of 1
              given param dir = "/srv/x"
              given file "/x" = "1"
              given program "verify" fails
              expect rolled back
              expect {expected}"#
            ),
        );
        let output = fixture.sandbox.runbook(&["test", "own.etcdrb"]);
        let text = output.stdout + &output.stderr;
        assert_eq!(output.code == 0, problem.is_empty(), "{text}");
        assert!(text.contains(problem), "{text}");
        fixture.own("simulate", &["--faults", "50"]).assert_stderr(0, &[]);
    }
}

fn with_roles(lines: &str, first: &str) -> Fixture {
    let fixture = Fixture::with_lines("roles", &format!("param role: string\n{lines}"));
    let hosts =
        format!("[web]\nh1 {first}\nh2 role=replica\n[web:vars]\nansible_connection=local\n");
    fixture.sandbox.write("web.inv", hosts.as_bytes());
    fixture
}

fn marking(condition: &str) -> String {
    format!("step \"Mark\" on web when {condition} {{\ndirectory \"{{dir}}/{{host.name}}\"\n}}")
}

#[test]
fn host_variables_choose_hosts_in_every_form_of_a_condition() {
    for (before, condition) in [
        ("", r#"role == "replica""#),
        ("", r#"chosen(role == "replica")"#),
        ("", r#"not (role == "primary") and reachable(web)"#),
        ("", r#"reachable(web) and (role == "replica" or false)"#),
        ("", r#"role == "replica" or (true and false)"#),
        (r#"let is_replica = role != "primary""#, "is_replica"),
    ] {
        let fixture = with_roles(&format!("{before}\n{}", marking(condition)), "role=primary");
        fixture.sandbox.runbook(&["fmt", "own.etcdrb"]);
        assert!(fixture.text_of("own.etcdrb").contains(condition), "{condition}");
        fixture.own("exec", &[]).assert_stderr(0, &[]);
        assert_eq!(["h1", "h2"].map(|host| fixture.has_file(host)), [false, true], "{condition}");
    }
}

#[test]
fn a_condition_never_silently_uses_another_hosts_variable() {
    for condition in [r#"role == "replica""#, r#"chosen(role == "replica")"#] {
        with_roles(&marking(condition), "")
            .own("exec", &[])
            .assert_stderr(10, &["`role` isn't set for h1"]);
    }
}

#[test]
fn a_required_comparison_must_hold_on_every_host() {
    for (other, code, says) in [("spare", 0, "done"), ("replica", 3, "h2 has role \"replica\"")] {
        let lines = format!("require chosen(role != \"{other}\")\n{}", marking("true"));
        with_roles(&lines, "role=primary").own("exec", &[]).assert_stderr(code, &[says]);
    }
}

#[test]
fn a_script_is_shown_once_if_only_its_values_differ() {
    let lines = "step \"Say\" on web {\nshell \"\"\"\necho first\necho $r $d\n\"\"\" changes nothing with r = role, d = dir\n}";
    let plan = with_roles(lines, "role=primary").own("plan", &[]);
    assert_eq!(plan.stdout.matches("echo first").count(), 1, "{}{}", plan.stdout, plan.stderr);
    assert!(plan.stdout.contains("r='replica'"));
}

#[test]
fn the_plan_refuses_to_download_a_directory() {
    let lines = "step \"Get\" on web {\ndownload \"{dir}/templates\" to \"{host.name}.out\"\n}";
    Fixture::with_lines("download", lines).own("plan", &[]).assert_stderr(10, &["is a directory"]);
}
