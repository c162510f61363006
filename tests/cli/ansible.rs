//! Commands in an Ansible repository. `engine/inventory` compares the values themselves with
//! Ansible's, and `tests/lab/scenarios/ansible` logs in to real hosts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use crate::environment::isolated;
use crate::support::{CommandOutput, Fixture, PATH, Sandbox, install_fake_sudo};

const VAULT: &str = include_str!("../fixtures/vaults/vault.yml");
const INLINE: &str = include_str!("../fixtures/vaults/inline.yml");
const WITH_PASSWORD: [&str; 2] = ["--vault-password-file", "password.txt"];

fn write(sandbox: &Sandbox, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = sandbox.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        let mode = if text.starts_with("#!") { 0o755 } else { 0o644 };
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
}

/// A repository whose `ansible.cfg` names `inventory/hosts`, with these variables for all hosts.
fn repository(variables: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    write(
        &sandbox,
        &[
            ("ansible.cfg", "[defaults]\ninventory = inventory/\n"),
            ("inventory/hosts", "[etcd]\nnode1 ansible_host=127.0.0.1\n"),
            ("group_vars/all/vars.yml", variables),
            ("password.txt", "right password\n"),
        ],
    );
    sandbox
}

fn list_hosts(sandbox: &Sandbox, more: &[&str]) -> CommandOutput {
    sandbox.runbook(&[&["exec", "backup", "--list-hosts"], more].concat())
}

/// Writes the parameter `key` to `h1.key`, unless the file `stop` exists.
fn writing(ty: &str, variables: &str) -> Fixture {
    let lines = r#"
        step "Check" on web { shell "test ! -e {dir}/stop" changes nothing }
        step "Write" on web { template "key.j2" to "{dir}/{host.name}.key" mode 0600 }"#;
    let fixture = Fixture::with_lines("ansible", &format!("param key: {ty}{lines}"));
    write(
        &fixture.sandbox,
        &[
            ("templates/key.j2", "{{ key }}"),
            ("group_vars/web/vars.yml", variables),
            ("group_vars/web/vault.yml", VAULT),
            ("password.txt", "right password\n"),
        ],
    );
    fixture
}

#[track_caller]
fn assert_hidden(output: &CommandOutput) {
    let all = format!("{}{}", output.stdout, output.stderr);
    assert!(!all.contains("canary"), "{all}");
}

#[test]
fn a_closed_vault_only_matters_if_it_could_have_what_is_needed() {
    let sandbox = repository("");
    write(&sandbox, &[("group_vars/all/vault.yml", VAULT), ("wrong.txt", "wrong")]);
    let unneeded = list_hosts(&sandbox, &[]);
    unneeded.assert_stderr(0, &["group_vars/all/vault.yml: not used", "no vault password"]);
    assert_eq!(unneeded.stderr.lines().count(), 1);

    write(&sandbox, &[("group_vars/all/vars.yml", "ansible_user: '{{ vault_user }}'")]);
    list_hosts(&sandbox, &[]).assert_stderr(
        10,
        &[
            "vars.yml:1:15",
            "`vault_user`, which is undefined",
            "it may be in a vault: group_vars/all/vault.yml",
        ],
    );
    list_hosts(&sandbox, &["--vault-id", "a@wrong.txt"])
        .assert_stderr(10, &["wrong.txt` is wrong"]);
    list_hosts(&sandbox, &["--vault-id", "a@typo.txt"])
        .assert_stderr(10, &["typo.txt` doesn't exist"]);
    assert_eq!(list_hosts(&sandbox, &WITH_PASSWORD).stderr, "");

    let mut terminal = sandbox.on_terminal(&[], &["vars", "node1", "-J", "--show-secrets"]);
    terminal.wait_for("Vault password: ");
    terminal.type_line("right password");
    assert!(terminal.wait().1.contains("ansible_user = \"canary-user\""));
}

#[test]
fn listings_and_errors_hide_secrets() {
    let sandbox = repository(
        "url: 'x://{{ vault_key }}'\ndb: {password: canary}\nlink: '{{ db.password }}'\nplain: 1",
    );
    write(&sandbox, &[("group_vars/all/vault.yml", VAULT), ("group_vars/etcd.yml", INLINE)]);
    for command in [&["vars", "node1"][..], &["inventory", "list"]] {
        let output = sandbox.runbook(&[command, &WITH_PASSWORD].concat());
        assert!(output.stdout.contains("plain"), "{}", output.stderr);
        assert_hidden(&output);
    }
    let bad_port = list_hosts(
        &sandbox,
        &[&WITH_PASSWORD[..], &["-e", "ansible_port={{ vault_key }}"]].concat(),
    );
    bad_port.assert_stderr(10, &["`ansible_port` must be a whole number"]);
    assert_hidden(&bad_port);
    write(&sandbox, &[("group_vars/etcd.yml", include_str!("../fixtures/vaults/broken.yml"))]);
    let broken = list_hosts(&sandbox, &WITH_PASSWORD);
    broken.assert_stderr(10, &["group_vars/etcd.yml:", "ansible-vault edit"]);
    assert_hidden(&broken);
}

#[test]
fn values_from_a_vault_reach_hosts_but_no_plan_or_journal() {
    let variables = "key: '{{ vault_key }}'\nansible_user: '{{ vault_user }}'";
    writing("string", variables)
        .own("plan", &WITH_PASSWORD)
        .assert_stderr(10, &["`key` comes from a vault", "the type `secret`"]);
    let fixture = writing("secret", variables);
    assert_hidden(&fixture.own("plan", &[&WITH_PASSWORD[..], &["-o", "a.plan"]].concat()));
    let run = fixture.sandbox.runbook(&[&["exec", "a.plan", "-vvv"][..], &WITH_PASSWORD].concat());
    run.assert_stderr(0, &[]);
    assert_hidden(&run);
    assert_eq!(fixture.text_of("h1.key"), "canary-key");
    for (path, content) in fixture.sandbox.tree() {
        assert!(
            path.ends_with(".key") || !String::from_utf8_lossy(&content).contains("canary"),
            "{path}"
        );
    }
}

#[test]
fn sudo_gets_a_decrypted_password_or_the_one_of_a_flag() {
    let fixture = writing("string", "key: a\nansible_become: true");
    write(&fixture.sandbox, &[("host_vars/h1.yml", INLINE), ("sudo.txt", "canary-5d1\n")]);
    let path = install_fake_sudo(&fixture.sandbox);
    let run = |more: &[&str]| {
        let words = [&["exec", "own.etcdrb", "-i", "web.inv", "-vvv"], more].concat();
        fixture.sandbox.runbook_with(&[("PATH", &path)], &words)
    };
    run(&WITH_PASSWORD).assert_stderr(0, &["h1: sudo to root, with a password"]);
    run(&[]).assert_stderr(0, &["h1: sudo -n to root"]);
    write(&fixture.sandbox, &[("host_vars/h1.yml", "ansible_become_password: wrong")]);
    run(&["--become-password-file", "sudo.txt"])
        .assert_stderr(0, &["h1: sudo to root, with a password"]);
}

#[test]
fn templates_that_cannot_be_evaluated_name_their_place_and_a_fix() {
    let doubling: String =
        (1..30).map(|n| format!("a{n}: '{{{{ a{0} }}}}{{{{ a{0} }}}}'\n", n - 1)).collect();
    let cases = [
        ("ansible_user: '{{ ansible_user }}'", "it refers to itself"),
        ("ansible_user: '{{ a }}'\na: ['{{ ansible_user }}']", "refers to itself, through `a.0`"),
        ("ansible_user: '{{ admn }}'\nadmin: x", "did you mean `admin`?"),
        ("ansible_user: '{{ 1 if admn == 2 else 3 }}'", "`admn`, which is undefined"),
        ("ansible_user: 'a{{ 1 | ipaddr }}'", "ipaddr is unknown"),
        ("ansible_user: \"{{ lookup('pipe', 'id') }}\"", "lookup pipe is unknown"),
        ("ansible_user: \"{{ lookup('file', 'none') }}\"", "`none` can't be read"),
        ("ansible_user: '{{ a'", "correct the template"),
        ("ansible_user: '{{ ansible_hostname }}'", "needs the facts of `node1`"),
        (&format!("ansible_user: '{{{{ a29 }}}}'\na0: abc\n{doubling}"), "larger than 4 MiB"),
    ];
    for (variables, message) in cases {
        list_hosts(&repository(variables), &[])
            .assert_stderr(10, &["group_vars/all/vars.yml:", message]);
    }
}

#[test]
fn only_the_users_own_files_are_templates() {
    let sandbox = repository(
        "a: !unsafe '{{ 1 }}'\nb: '{{ a }}'\nc: \"{{ lookup('env', 'C') }}\"\nd: !unsafe ['{{ 4 }}']\ne: '{{ tag }}'",
    );
    let script = r#"{"etcd": {"hosts": ["node1"], "vars": {"tag": "{{ 5 }}"}}}"#;
    write(
        &sandbox,
        &[("inventory/cloud", &format!("#!/bin/sh\n[ $1 != --list ] || echo '{script}'"))],
    );
    let shown = sandbox.runbook_with(&[("C", "{{ 3 }}")], &["vars", "node1"]).stdout;
    for line in [r#"b = "{{ 1 }}""#, r#"c = "{{ 3 }}""#, r#"d = ["{{ 4 }}"]"#, r#"e = "{{ 5 }}""#] {
        assert!(shown.contains(line), "{line} isn't in {shown}");
    }
}

#[test]
fn facts_are_gathered_when_a_template_needs_them() {
    let fixture = writing(
        "string",
        "key: \"{{ hostvars.h2.ansible_facts.kernel }}-{{ ansible_architecture }}\"",
    );
    fixture.own("exec", &[]).assert_stderr(0, &[]);
    let uname = isolated("/bin/uname").arg("-rm").output().unwrap().stdout;
    assert_eq!(
        fixture.text_of("h1.key"),
        String::from_utf8(uname).unwrap().trim().replace(' ', "-")
    );
}

#[test]
fn settings_are_sources_and_what_is_not_used_is_named() {
    let sandbox = repository("ansible_port: 22");
    let config = "[defaults]\ninventory = inventory\nremote_user = ops\nremote_port = 1\nhash_behaviour = merge\n";
    write(&sandbox, &[("ansible.cfg", config)]);
    let shown = sandbox.runbook_with(&[("ANSIBLE_BECOME", "yes")], &["vars", "node1"]);
    shown.assert_stderr(
        0,
        &["ansible.cfg:5:1: ignored: only `hash_behaviour = replace` is supported"],
    );
    for line in [
        "ansible_user = \"ops\"  ansible.cfg:3:1",
        "ansible_become = \"yes\"  $ANSIBLE_BECOME",
        "ansible_port = 22  group_vars",
    ] {
        assert!(shown.stdout.contains(line), "{line} isn't in {}", shown.stdout);
    }
    let local =
        sandbox.runbook_with(&[("RUNBOOK_INVENTORY", "local.inv")], &["inventory", "hosts"]);
    assert_eq!(local.stdout, "etcd1\netcd2\netcd3\n");
    list_hosts(&sandbox, &["-u", "ann", "-e", "ansible_user=bob"])
        .assert_stderr(0, &["`ansible_user` isn't used, because -u overrides it"]);

    fs::set_permissions(sandbox.path(), fs::Permissions::from_mode(0o777)).unwrap();
    list_hosts(&sandbox, &[])
        .assert_stderr(64, &["ansible.cfg: ignored: everyone can write to this directory"]);
    write(&sandbox, &[("ansible.cfg", "[defaults]\na = 1\nremote_user\n")]);
    let broken = sandbox.runbook_with(&[("ANSIBLE_CONFIG", ".")], &["inventory", "hosts"]);
    broken.assert_stderr(10, &["ansible.cfg:3:1", "neither `[section]` nor `name = value`"]);
}

#[test]
fn extra_vars_set_parameters_and_inventory_variables() {
    let fixture = writing("string", "key: '{{ stage }}-{{ zone }}'");
    let cases = [
        (&["-e", "stage=a zone='b c'"][..], "a-b c"),
        (&["-e", r#"{"stage": "d", "zone": 1}"#], "d-1"),
        (&["-e", "key=e stage=unused"], "e"),
        // As in earlier releases.
        (&["-e", "key='f' or g=h"], "'f' or g=h"),
        (&["-e", "key=i unrelated=j"], "i unrelated=j"),
    ];
    for (words, written) in cases {
        fixture.own("exec", words).assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("h1.key"), written);
    }
    fixture
        .own("plan", &["-e", "key=a ansible_usr=b"])
        .assert_stderr(10, &["did you mean `ansible_user`?"]);
    fixture.own("plan", &["-e", "kye=a"]).assert_stderr(10, &["did you mean `key`?"]);
    let sandbox = repository("");
    sandbox
        .runbook(&["status", "-e", "etcd_dta_dir=/a"])
        .assert_stderr(10, &["did you mean `etcd_data_dir`?"]);
    let plan = fixture.own(
        "plan",
        &["-e", r#"{"key": "a", "ansible_password": "canary"}"#, "--format", "markdown"],
    );
    assert!(plan.stdout.contains("ansible_password"), "{}", plan.stderr);
    assert_hidden(&plan);
}

#[test]
fn a_run_is_resumed_with_its_settings_from_any_directory() {
    let fixture = writing("string", "key: a\nansible_user: '{{ admin }}'");
    let sandbox = &fixture.sandbox;
    write(
        sandbox,
        &[
            ("ansible.cfg", "[defaults]\nremote_port = 2222\n"),
            ("stop", ""),
            ("elsewhere/.keep", ""),
        ],
    );
    let options = ["--ssh-common-args", "-o SetEnv=TOKEN=canary"];
    let stopped = fixture.own("exec", &[&["-e", "admin=ops"], &options[..]].concat());
    assert_eq!(stopped.code, 2, "{}", stopped.stderr);
    fs::remove_file(sandbox.path().join("stop")).unwrap();
    sandbox
        .runbook_in("elsewhere", &["resume", "last"])
        .assert_stderr(64, &["`--ssh-common-args`, whose value isn't stored"]);
    sandbox
        .runbook_in("elsewhere", &[&["resume", "last"], &options[..]].concat())
        .assert_stderr(0, &[]);
    assert!(
        sandbox.tree().values().all(|content| !String::from_utf8_lossy(content).contains("canary"))
    );
}

#[test]
fn a_saved_plan_keeps_its_variables() {
    let fixture = writing("string", "key: '{{ stage }}'");
    fixture
        .own("plan", &["-e", "stage=blue", "-o", "a.plan"])
        .assert_stderr(0, &["variables: stage=\"blue\""]);
    fixture.sandbox.runbook(&["exec", "a.plan", "-e", "stage=green"]).assert_stderr(8, &["stale"]);
    fixture.sandbox.runbook(&["exec", "a.plan"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("h1.key"), "blue");
}

const CONSTRUCTED: &str = "plugin: ansible.builtin.constructed\ngroups:\n  first: inventory_hostname == 'node1'\ncompose:\n  ansible_port: 2200 + 1\n";

#[test]
fn without_ansible_plugins_are_named_and_its_saved_output_is_read() {
    let sandbox = repository("");
    write(
        &sandbox,
        &[
            ("inventory/zz.yml", CONSTRUCTED),
            ("inventory/notes.conf", "token: canary"),
            ("inventory/credentials/key.creds", "canary"),
            (
                "saved.json",
                r#"{"_meta": {"hostvars": {"n": {"a": {"__ansible_unsafe": "{{ 1 }}"}, "b": "{{ 2 }}"}}}, "etcd": {"hosts": [{"__ansible_unsafe": "n"}]}}"#,
            ),
        ],
    );
    let run = |words: &[&str]| sandbox.runbook_with(&[("PATH", "/nonexistent")], words);
    let hosts = run(&["inventory", "hosts"]);
    hosts.assert_stderr(
        0,
        &[
            "zz.yml: not used: it needs `ansible-inventory`",
            "notes.conf: ignored: it isn't an inventory",
        ],
    );
    assert_eq!(hosts.stdout, "node1\n");
    assert_hidden(&hosts);
    run(&["inventory", "hosts", "-i", "inventory/zz.yml"])
        .assert_stderr(10, &["install ansible-core"]);
    let shown = run(&["vars", "n", "-i", "saved.json"]).stdout;
    assert!(shown.contains("a = \"{{ 1 }}\"") && shown.contains("b = 2"), "{shown}");
}

/// Returns the directory with Ansible's commands.
pub fn install_ansible() -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/setup/install.sh");
    let installed = Command::new(script).arg("ansible").output().unwrap();
    assert!(installed.status.success(), "{installed:?}");
    let directory = String::from_utf8(installed.stdout).unwrap();
    directory.trim().to_owned()
}

#[runbook_test::needs(full_run(same_rule_as = "listings_and_errors_hide_secrets"))]
#[test]
fn asks_ansible_about_plugins() {
    let sandbox = repository("");
    write(
        &sandbox,
        &[
            ("inventory/zz.yml", CONSTRUCTED),
            ("inventory/zzz.ini", "[later:children]\nfirst\n"),
            ("inventory/group_vars/later/vault.yml", VAULT),
        ],
    );
    let path = format!("{PATH}:{}", install_ansible());
    let run =
        |words: &[&str]| sandbox.runbook_with(&[("PATH", &path), ("LC_ALL", "C.UTF-8")], words);
    let shown = run(&[&["vars", "node1"], &WITH_PASSWORD[..]].concat());
    assert!(
        shown.stdout.contains("ansible_port = 2201") && shown.stdout.contains("vault_key"),
        "{}{}",
        shown.stdout,
        shown.stderr
    );
    assert_hidden(&shown);
    write(&sandbox, &[("inventory/zz.yml", "plugin: no.such.plugin\n")]);
    run(&["inventory", "hosts"]).assert_stderr(10, &["ansible-inventory --list", "failed"]);
}

#[test]
fn familiar_options_work_or_say_what_to_use() {
    let sandbox = repository("");
    list_hosts(
        &sandbox,
        &["--key-file", "id", "--become-method", "sudo", "--ssh-extra-args", "-4"],
    )
    .assert_stderr(0, &[]);
    sandbox.runbook(&["exec", "restore", "--syntax-check"]).assert_stderr(0, &["restore"]);
    list_hosts(&sandbox, &["--tags", "etcd"]).assert_stderr(64, &["runbooks have no tags"]);
    list_hosts(&sandbox, &["--start-at-task=a"]).assert_stderr(64, &["--start-at-step"]);
}

#[test]
fn a_closed_pipe_ends_neither_a_run_nor_an_error() {
    let fixture = writing("string", "key: a");
    for (more, code) in [("--format=jsonl", 0), ("-ekye=1", 10)] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command =
            fixture.sandbox.command(".", &[], &["exec", "own.etcdrb", "-i", "web.inv", more]);
        command.stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status().unwrap().code(), Some(code));
    }
    assert_eq!(fixture.text_of("h1.key"), "a");
}

#[test]
fn the_listed_hosts_are_within_the_limit() {
    let fixture = writing("string", "key: a");
    let saved = fixture.own("plan", &["--limit", "h2", "-o", "own.plan"]);
    assert_eq!(saved.code, 0, "{}", saved.stderr);
    for output in [
        fixture.own("exec", &["--list-hosts", "--limit", "h2"]),
        (fixture.sandbox).runbook(&["exec", "own.plan", "--list-hosts"]),
    ] {
        assert_eq!(output.code, 0, "{}", output.stderr);
        let targets: serde_json::Value = output.stdout.parse().unwrap();
        assert_eq!(targets, serde_json::json!({ "web": ["h2"] }));
    }
}
