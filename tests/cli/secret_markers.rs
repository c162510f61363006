//! Puts a marker into each kind of source, lets it flow into a password in each way, and searches
//! everything that commands print and store.

use std::fs;
use std::process::Command;

use crate::support::{Fixture, install_fake_sudo};

/// Also the password that the fake sudo accepts, and the one in `inline.yml`.
const MARKER: &str = "canary-5d1";
const INLINE: &str = include_str!("../fixtures/vaults/inline.yml");

#[derive(Clone, Copy, Debug)]
enum Source {
    ExtraFile,
    ExtraJson,
    ExtraPair,
    GroupVars,
    HostVars,
    Inventory,
    Environment,
    File,
    Vault,
}

/// The value of the variable `given`, with `@` for the secret, and a template that gets it out.
const FLOWS: [(&str, &str); 8] = [
    ("@", "{{ given }}"),
    (r#"{"user": "ops", "password": @}"#, "{{ given.password }}"),
    (r#"{"prod": {"word": @}}"#, "{{ given[stage].word }}"),
    (r#"[{"word": @}]"#, "{{ given | map(attribute='word') | first }}"),
    ("@", "{{ copy | b64encode | b64decode }}"),
    ("@", "{{ lookup('vars', 'giv' ~ 'en') }}"),
    ("@", "{{ hostvars.h2.given if stage == 'prod' else omit }}"),
    ("@", "{% set word = absent | default(given) %}{{ word }}"),
];
/// `key` is a parameter of the type `secret`.
const USES: [&str; 5] = [
    "ansible_become_password",
    "key",
    "ansible_password",
    "ansible_private_key_passphrase",
    "db_password",
];

const RUNBOOK: &str = r#"
    param key: secret
    step "Check" on web { shell "test ! -e {dir}/stop" changes nothing }
    step "Write" on web { template "key.j2" to "{dir}/{host.name}.key" mode 0600 }"#;

/// Returns the options that the source needs.
fn plant(fixture: &Fixture, source: Source, shape: &str) -> Vec<String> {
    let write = |name: &str, text: &str| fixture.sandbox.write(name, text.as_bytes());
    let secret = match source {
        Source::Environment => "\"{{ lookup('env', 'WORD') }}\"".to_owned(),
        Source::File => "\"{{ lookup('file', 'word.txt') }}\"".to_owned(),
        Source::Vault => format!("!vault {:?}", &INLINE[INLINE.find('$').unwrap()..]),
        _ => format!("{MARKER:?}"),
    };
    let value = shape.replace('@', &secret);
    // The warning about the duplicate would quote the line after it.
    let file = format!("ansible_pipelining: 1\nansible_pipelining: 2\ngiven: {value}\n");
    write("word.txt", MARKER);
    write("password.txt", "right password");
    let mut options =
        vec!["-estage=prod".to_owned(), "--vault-password-file=password.txt".to_owned()];
    match source {
        Source::ExtraPair if shape == "@" => options.push(format!("-egiven={MARKER}")),
        Source::ExtraPair | Source::ExtraJson => options.push(format!("-e{{\"given\": {value}}}")),
        Source::ExtraFile => {
            write("more.yml", &file);
            options.push("-e@more.yml".to_owned());
        }
        Source::HostVars => {
            ["host_vars/h1", "host_vars/h2"].into_iter().for_each(|name| write(name, &file))
        }
        Source::Inventory => {
            write("web.inv", &format!("{}given={value}\n", fixture.text_of("web.inv")))
        }
        _ => write("group_vars/web", &file),
    }
    options
}

fn check(source: Source, (shape, template): (&str, &str), usage: &str) {
    let case = format!("{source:?}, {usage}: {template}");
    let fixture = Fixture::with_lines("marker", RUNBOOK);
    let sandbox = &fixture.sandbox;
    let mut variables = serde_json::json!({"key": "none", "copy": "{{ given }}", "site": "{{ stage }}", "ansible_become": usage == USES[0]});
    variables[usage] = template.into();
    sandbox.write("group_vars/all", variables.to_string().as_bytes());
    sandbox.write("templates/key.j2", b"{{ key }}");
    sandbox.write("stop", b"");
    let options = plant(&fixture, source, shape);
    let path = install_fake_sudo(sandbox);
    let inputs = sandbox.tree();
    let run = |code: i32, command: &str| {
        let words = Vec::from_iter(command.split(' ').chain(options.iter().map(String::as_str)));
        let output = sandbox.runbook_with(&[("PATH", &path), ("WORD", MARKER)], &words);
        let all = output.stdout + &output.stderr;
        assert!(
            output.code == code && !all.contains(MARKER),
            "{case}: {command}: {}\n{all}",
            output.code
        );
        all
    };
    // Without a runbook, nothing says that `key` is a secret.
    if usage != "key" {
        assert!(run(0, "vars h1 -i web.inv").contains("site = \"prod\""), "{case}");
        run(0, "inventory list -i web.inv");
    }
    run(0, "plan own.etcdrb -i web.inv --format html");
    run(0, "plan own.etcdrb -i web.inv --format markdown -o saved.plan");
    let stopped = run(2, "exec saved.plan -vvv");
    assert_eq!(stopped.contains("with a password"), usage == USES[0], "{case}");
    let on_hosts = Command::new("grep")
        .args(["-rl", MARKER, &format!("/var/lib/runbook/{}", fixture.name)])
        .output();
    assert_eq!(String::from_utf8_lossy(&on_hosts.unwrap().stdout), "", "{case}");
    fs::remove_file(sandbox.path().join("stop")).unwrap();
    run(0, "resume last --format jsonl");
    run(0, "show last");
    assert_eq!(fixture.text_of("h1.key") == MARKER, usage == "key", "{case}");
    for (name, content) in sandbox.tree() {
        let may_have_it = inputs.contains_key(&name) || name.ends_with(".key");
        assert!(
            may_have_it || !String::from_utf8_lossy(&content).contains(MARKER),
            "{case}: {name}"
        );
    }
}

/// Over all rounds, each source meets each flow and each use.
fn check_round(round: usize) {
    use Source::*;
    let sources =
        [ExtraFile, ExtraJson, ExtraPair, GroupVars, HostVars, Inventory, Environment, File, Vault];
    for (n, source) in sources.into_iter().enumerate() {
        check(source, FLOWS[(2 + n + round) % FLOWS.len()], USES[(n + 2 * round) % USES.len()]);
    }
}

#[runbook_test::needs(time)]
#[test]
fn each_source_stays_hidden() {
    check_round(0);
}

#[runbook_test::needs(time, full_run(same_rule_as = "each_source_stays_hidden"))]
#[test]
fn each_source_stays_hidden_in_each_flow() {
    (1..FLOWS.len()).for_each(check_round);
}

#[test]
fn a_password_is_neither_a_plain_parameter_nor_part_of_a_unit() {
    let fixture = Fixture::with_lines("marker", &RUNBOOK.replace("secret", "string"));
    fixture.sandbox.write("templates/key.j2", b"{{ key }}");
    fixture.sandbox.write("group_vars/all", b"ansible_password: '{{ key }}'\nkey: canary-5d1");
    for options in [&[][..], &["-ekey=canary-5d1"]] {
        let refused = fixture.own("plan", options);
        refused.assert_stderr(10, &["is used as a password", "the type `secret`"]);
        assert!(!refused.stderr.contains(MARKER), "{}", refused.stderr);
    }
    let schedule = [
        "schedule",
        "--on-calendar=daily",
        "--dry-run",
        "exec",
        "backup",
        "-i",
        "local.inv",
        "-ekey=canary-5d1",
    ];
    fixture.sandbox.runbook(&schedule).assert_stderr(64, &["`key` is a secret"]);
}

#[test]
fn the_command_for_a_saved_plan_passes_the_file_of_secrets_again() {
    let fixture = Fixture::with_lines("marker", RUNBOOK);
    fixture.sandbox.write("templates/key.j2", b"{{ key }}");
    fixture.sandbox.write("group_vars/all", b"key: '{{ login.word }}'");
    fixture.sandbox.write("more.yml", b"login: {word: canary-5d1}\ndir: .");
    let review =
        fixture.own("plan", &["-e@more.yml", "-o", "a.plan", "--format", "markdown"]).stdout;
    fixture
        .sandbox
        .runbook(&["exec", "a.plan"])
        .assert_stderr(64, &["`-e login`, whose value isn't stored"]);
    let command = review[review.find("exec a.plan").unwrap()..].split(['\n', '`']).next().unwrap();
    fixture.sandbox.runbook(&Vec::from_iter(command.split(' '))).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("h1.key"), MARKER);
}
