//! `--offline`, and what commands say if no host can be reached.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::Value as Json;

use crate::support::{CommandOutput, Sandbox};

/// Each shipped runbook, its required parameters, and a word that `Does` must have.
const SHIPPED: &[(&str, &str, &str)] = &[
    ("backup", "", "saves a backup"),
    ("configure", "set=heartbeat-interval=150", "150"),
    ("convert", "", "restarts etcd"),
    ("deploy", "", "creates prod (3 members)"),
    ("downgrade", "version=3.6.17", "downgrades"),
    ("enable-auth", "", "enables authentication"),
    ("enable-tls", "", "from http to https"),
    ("maintain", "", "defragments"),
    ("member-update", "etcd_peer_port=2390", "moves etcd1"),
    ("move-data", "to=/mnt/ssd/etcd", "/mnt/ssd/etcd"),
    ("preflight", "", "changes nothing"),
    ("recover-corrupt", "", "clears alarms"),
    ("recover-majority", "", "rebuilds prod"),
    ("recover-nospace", "", "clears alarms"),
    ("replace", "member=etcd2", "replaces etcd2"),
    ("restore", "", "restores prod"),
    ("restore-keys", "prefix=/app/", "resets"),
    ("retire", "", "stops etcd"),
    ("rolling-restart", "", "restarts etcd"),
    ("rotate-ca", "", "replaces the CA"),
    ("rotate-certs", "", "installs certificates"),
    ("scale-down", "member=etcd3", "removes etcd3"),
    ("scale-up", "", "adds etcd3"),
    ("set-quota", "", "changes etcd's settings"),
    ("start", "", "starts etcd"),
    ("upgrade", "version=3.7.4", "upgrades"),
];

fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The example inventory, with addresses at which nothing listens for ssh.
fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    let example = std::fs::read_to_string(repository().join("inventories/prod.inv")).unwrap();
    let inventory = example.replace("192.0.2.", "127.0.0.") + "\n[all:vars]\nansible_port=1\n";
    sandbox.write("prod.inv", inventory.as_bytes());
    sandbox
}

fn offline(sandbox: &Sandbox, runbook: &str, args: &[&str]) -> CommandOutput {
    let file = format!("{runbook}.etcdrb");
    sandbox.runbook(&[&["plan", &file, "-i", "prod.inv", "--offline"], args].concat())
}

fn json(sandbox: &Sandbox, runbook: &str, args: &[&str]) -> Json {
    let output = offline(sandbox, runbook, &[args, &["--format", "json"]].concat());
    assert_eq!(output.code, 0, "{runbook}: {}{}", output.stdout, output.stderr);
    serde_json::from_str(&output.stdout).unwrap()
}

fn line<'a>(plan: &'a Json, name: &str) -> &'a str {
    plan["impact"][name]["text"].as_str().unwrap()
}

fn files(sandbox: &Sandbox) -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir(sandbox.path()).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// The first size, count of keys, revision or checksum in a text.
fn first_figure(text: &str) -> Option<String> {
    let words: Vec<_> = text.split(|c: char| c.is_whitespace() || ",;:()".contains(c)).collect();
    let is_number = |word: &str| word.starts_with(|c: char| c.is_ascii_digit());
    let found = words.windows(2).find(|pair| match pair {
        [_, word] if word.len() > 11 && word.chars().all(|c| c.is_ascii_hexdigit()) => true,
        // These are the runbooks' own limits.
        ["64.0" | "256.0", "MiB"] => false,
        [number, "KiB" | "MiB" | "key" | "keys"] | ["revision", number] => is_number(number),
        _ => false,
    });
    found.map(|pair| pair.join(" "))
}

#[test]
fn plans_every_shipped_runbook_from_the_state_that_it_is_meant_for() {
    let shipped = std::fs::read_dir(repository().join("playbooks")).unwrap();
    let shipped = shipped.filter_map(|entry| {
        let name = entry.unwrap().file_name().into_string().unwrap();
        Some(name.strip_suffix(".etcdrb")?.to_owned())
    });
    let listed = SHIPPED.iter().map(|(name, ..)| (*name).to_owned());
    assert_eq!(shipped.collect::<BTreeSet<_>>(), listed.collect());

    let sandbox = sandbox();
    let before = files(&sandbox);
    let mut wrong = Vec::new();
    for (runbook, parameter, word) in SHIPPED {
        let args: &[&str] = if parameter.is_empty() { &[] } else { &["-e", parameter] };
        let output = offline(&sandbox, runbook, &[args, &["-v"]].concat());
        let flat = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        let does = flat.rsplit_once(" Does ").map_or("", |(_, lines)| lines);
        let figure = first_figure(&flat);
        if output.code != 0
            || !flat.starts_with("SIMULATED")
            || !does.contains(word)
            || figure.is_some()
        {
            wrong.push(format!("{runbook} [{}]: {figure:?}, {does}{}", output.code, output.stderr));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(files(&sandbox), before);
}

#[test]
fn says_that_it_is_simulated_in_every_format() {
    let sandbox = sandbox();
    for format in ["human", "markdown", "html"] {
        let planned = offline(&sandbox, "restore", &["--format", format]);
        assert!(planned.stdout.contains("no host was contacted"), "{format}");
        assert!(planned.stdout.contains("etcd is down on etcd2, etcd3"), "{format}");
        let words =
            ["exec", "restore.etcdrb", "-i", "prod.inv", "-C", "--offline", "--format", format];
        assert_eq!(sandbox.runbook(&words).stdout, planned.stdout);
    }
    let plan = json(&sandbox, "restore", &[]);
    assert!(plan["simulated"]["assumptions"][1].to_string().contains("etcd is down"));
    assert_eq!(plan["impact"]["lost_keys"], Json::Null);
}

#[test]
fn cannot_be_saved_or_run() {
    let sandbox = sandbox();
    offline(&sandbox, "deploy", &["-o", "a.plan"]).assert_stderr(64, &["--offline"]);
    let run = sandbox.runbook(&["exec", "deploy.etcdrb", "-i", "prod.inv", "--offline"]);
    run.assert_stderr(64, &["--dry-run"]);
}

#[test]
fn given_changes_the_state() {
    let sandbox = sandbox();
    let refused = offline(&sandbox, "rolling-restart", &["--given", "etcd2 is down"]);
    assert_eq!(refused.code, 3, "{}", refused.stderr);
    assert!(refused.stdout.contains("REFUSED by cluster-healthy"), "{}", refused.stdout);
    // One member that is down replaces the lost quorum.
    let live = offline(&sandbox, "restore", &["--given", "etcd2 is down"]);
    assert!(live.stdout.contains("REFUSED by quorum-lost"), "{}", live.stdout);
    let two = json(&sandbox, "scale-up", &["--given", "2 fresh hosts"]);
    assert!(line(&two, "does").starts_with("adds etcd2 and etcd3"), "{}", line(&two, "does"));
    offline(&sandbox, "restore", &["--given", "etcd9 is down"])
        .assert_stderr(10, &["etcd9", "etcd1, etcd2, etcd3"]);
}

#[test]
fn given_shows_no_secret() {
    let given = ["--given", r#"param root_password = "canary-5f1d""#];
    let plan = json(&sandbox(), "enable-auth", &given).to_string();
    assert!(plan.contains("param root_password is set"), "{plan}");
    assert!(!plan.contains("canary-5f1d"), "{plan}");
}

#[test]
fn no_mistake_in_given_shows_a_secret() {
    let sandbox = sandbox();
    for mistake in [
        "etcd9 is down",
        "etcd2 is (",
        "var token = canary",
        "var token canary",
        "token: canary",
        r#"parm token = "canary""#,
        r#"parm token "canary""#,
        r#"var token = "canary"#,
        r#"var token = "é{canary}""#,
        "var token = 'canary'",
        r#"program "vault" prints canary"#,
        "var token = \"one\ncanary\"",
    ] {
        let given = [r#"param root_password = "canary""#, mistake, r#"file "/etc/x" = "canary""#]
            .map(|line| ["--given", line]);
        let output = offline(&sandbox, "enable-auth", &given.concat());
        output.assert_stderr(10, &["--given"]);
        assert!(!output.stderr.contains("canary"), "{}", output.stderr);
    }
    let given =
        [r#"key "/a" = "canary""#, r#"file "/etc/x" = "canary""#].map(|line| ["--given", line]);
    let plan = json(&sandbox, "enable-auth", &given.concat()).to_string();
    assert!(!plan.contains("canary"), "{plan}");
}

#[test]
fn given_takes_the_inventorys_names() {
    let sandbox = Sandbox::new();
    sandbox.write("prod.inv", b"[etcd]\ndb[1:2].example.test\n127.0.0.3\n");
    let given = ["--given", "db2.example.test and 127.0.0.3 are down"];
    let plan = json(&sandbox, "start", &given);
    assert_eq!(line(&plan, "does"), "starts etcd on 127.0.0.3, db2.example.test");
}

#[test]
fn a_move_to_new_hosts_names_the_endpoints_and_the_teams_own_steps() {
    let sandbox = Sandbox::new();
    sandbox
        .write("prod.inv", b"[old]\na[1:3]\n[new]\nb[1:3]\n[etcd:children]\nold\nnew\n[lb]\nlb1\n");
    let text = r#"runbook move {
      about "Moves the cluster."
      edition 1
      target old = group(old)
      target new = group(new)
      target lb = group(lb)
      run "scale-up.etcdrb" with new = new
      step "Reload" on lb parallel { service haproxy restarted }
      run "scale-down.etcdrb" with member = old
      on failure { pause }
    }"#;
    sandbox.write("move.etcdrb", text.as_bytes());
    let plan = json(&sandbox, "move", &[]);
    let does = line(&plan, "does");
    let down = line(&plan, "down");
    assert!(
        does.contains("with b1, b2 and b3") && does.contains("restarts haproxy on lb1"),
        "{does}"
    );
    assert!(down.contains("all old ones go away (https://a1:2379, "), "{down}");
}

#[test]
fn a_parameter_may_name_the_hosts_that_leave() {
    let sandbox = Sandbox::new();
    sandbox.write("prod.inv", b"[etcd]\na[1:3]\nb[1:3]\n");
    let text = r#"runbook move {
      about "Moves the cluster, between two backups."
      edition 1
      param old: list(host(etcd)) "the hosts that leave"
      run "scale-up.etcdrb"
      run "backup.etcdrb"
      run "scale-down.etcdrb" with member = old
      run "backup.etcdrb"
      on failure { pause }
    }"#;
    sandbox.write("move.etcdrb", text.as_bytes());
    let plan = json(&sandbox, "move", &["-e", "old=a1,a2,a3"]);
    let does = line(&plan, "does");
    assert!(does.contains("with b1, b2 and b3"), "{does}");
}

#[test]
fn a_refusal_says_once_why_a_host_is_unreachable() {
    let sandbox = Sandbox::new();
    let inventory =
        "[web]\nnear ansible_connection=local\nfar ansible_host=127.0.0.1 ansible_port=1\n";
    sandbox.write("web.inv", inventory.as_bytes());
    let text = r#"runbook greet {
      about "Needs every host."
      edition 1
      target hosts = group(web)
      require reachable(hosts)
      step "Greet" on hosts { shell "true" }
    }"#;
    sandbox.write("greet.etcdrb", text.as_bytes());

    let output = sandbox.runbook(&["exec", "greet.etcdrb", "-i", "web.inv"]);
    output.assert_stderr(4, &["refused by reachable", "`far` is unreachable"]);
    let screen = output.stdout + &output.stderr;
    assert_eq!(screen.matches("port 1:").count(), 1, "{screen}");
}

#[test]
fn no_reachable_host_is_one_error() {
    let sandbox = sandbox();
    let request = ["scale-down.etcdrb", "-i", "prod.inv", "-e", "member=etcd2"];
    for command in [&["plan", "--format", "markdown"][..], &["exec", "-C"], &["exec", "--yes"]] {
        let output = sandbox.runbook(&[command, &request].concat());
        output.assert_stderr(4, &["no host can be used", "--offline"]);
        assert_eq!(output.stderr.matches("Connection refused").count(), 1, "{}", output.stderr);
        if command.contains(&"markdown") {
            assert!(output.stdout.starts_with("## NO PLAN"), "{}", output.stdout);
        } else {
            assert_eq!(output.stdout, "");
        }
    }
    let output = sandbox.runbook(&[&["plan", "--format", "json"][..], &request].concat());
    let plan: Json = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(output.code, 4);
    assert!(line(&plan, "undo").starts_with("unknown"));

    let status = sandbox.runbook(&["status", "-i", "prod.inv"]).stdout;
    assert!(!status.contains("no certificate") && !status.contains("snapshot"), "{status}");
    let restore = sandbox.runbook(&["exec", "restore.etcdrb", "-i", "prod.inv", "-C"]);
    restore.assert_stderr(10, &["there is no backup", "--offline"]);
}

fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn no_format_shows_a_made_up_name_or_a_step_that_changes_nothing() {
    let sandbox = sandbox();
    let mut wrong = Vec::new();
    for (runbook, parameter) in
        [("recover-majority", ""), ("restore", ""), ("scale-down", "member=etcd2,etcd3")]
    {
        for format in ["human", "markdown", "html"] {
            let mut args = vec!["--format", format];
            if !parameter.is_empty() {
                args.extend(["-e", parameter]);
            }
            // The command at the end of a document has this option.
            let text = offline(&sandbox, runbook, &args).stdout;
            let text = flat(&text.replace("--dry-run", ""));
            for unwanted in
                ["dry-run", "nothing to change", "{host} to the", "{host} from the", "> 1 members"]
            {
                let found = text.split_once(unwanted);
                let before = found.and_then(|(before, _)| before.rsplit(' ').next());
                wrong.extend(before.map(|word| format!("{runbook}, {format}: {word}{unwanted}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn names_the_guards_and_explains_gaps_in_the_numbers() {
    let sandbox = sandbox();
    for format in ["human", "markdown", "html"] {
        let restore = flat(&offline(&sandbox, "restore", &["--format", format]).stdout);
        let names = "assumed to hold: reachable, snapshot-verified, snapshot-fits";
        assert!(restore.contains(names), "{restore}");

        let args = ["-e", "member=etcd2", "--format", format];
        let replace = flat(&offline(&sandbox, "replace", &args).stdout);
        assert!(replace.contains("steps 3-7 and 10, which change nothing"), "{replace}");
    }
}

#[test]
fn the_summary_names_guesses_doubts_and_a_lost_tolerance() {
    let sandbox = sandbox();
    let rebuild = json(&sandbox, "recover-majority", &[]);
    assert!(line(&rebuild, "does").ends_with("(assuming that etcd1 has the newest data)"));
    assert!(line(&rebuild, "loses").starts_with("possibly the last writes, if etcd1 missed them"));

    let upgrade = json(&sandbox, "upgrade", &["-e", "version=3.7.4"]);
    assert!(line(&upgrade, "does").ends_with("(assuming that 3.6.18 runs now)"));
    assert!(!line(&json(&sandbox, "restore", &[]), "does").contains("/simulated"));

    let smaller = json(&sandbox, "scale-down", &["-e", "member=etcd2,etcd3"]);
    assert_eq!(
        line(&smaller, "does"),
        "removes etcd2 and etcd3 from prod (3 -> 1 member); the cluster then can't survive the failure of a member"
    );
}

#[test]
fn a_runbook_with_an_error_still_gets_a_document() {
    let sandbox = sandbox();
    sandbox.write("bad.etcdrb", b"runbook bad { stpe <b> }\n");
    for command in ["plan", "plan --offline", "exec --offline --dry-run"] {
        for (format, title) in [("markdown", "## NO PLAN: `bad.etcdrb`"), ("html", ">no plan<")] {
            let line = format!("{command} bad.etcdrb -i prod.inv --format {format}");
            let output = sandbox.runbook(&line.split(' ').collect::<Vec<_>>());
            output.assert_stderr(10, &["stpe"]);
            assert_eq!(output.stdout.matches(title).count(), 1, "{}", output.stdout);
            assert!(output.stdout.contains("stpe"), "{}", output.stdout);
            assert_eq!(output.stdout.contains("<b>"), format == "markdown");
        }
    }
}

#[test]
fn a_wrong_command_line_leads_to_one_that_works() {
    let sandbox = sandbox();
    let run = |line: &str| sandbox.runbook(&line.split(' ').collect::<Vec<_>>());
    run("restroe -i prod.inv --offline").assert_stderr(64, &["did you mean `restore`?"]);
    run("restore -i prod.inv --offline").assert_stderr(64, &["nothing to run: add `--dry-run`"]);
    run("restore -i prod.inv --offline --dry-run").assert_stderr(0, &[]);
    run("stauts").assert_stderr(64, &["'status'"]);
    // Advice names this option if only a host has a client certificate.
    run("plan restore.etcdrb -i prod.inv --offline --yes").assert_stderr(0, &[]);
}

/// A printed command may have it already.
#[test]
fn yes_may_be_given_twice() {
    let sandbox = sandbox();
    let words = ["plan", "backup", "-i", "prod.inv", "--offline", "-y", "-y"];
    sandbox.runbook(&words).assert_stderr(0, &[]);
}
