//! Errors lead to the fix: for each mistake, the help names it, and following it passes `check`.

use std::path::Path;

use runbook_dsl::checked::SourceText;
use runbook_dsl::{Diagnostic, check};

use crate::common::DirectoryLoader;

/// The wrong lines, words of their only error's help, and the lines after following that help.
/// `STEP` stands for a step's first line.
#[rustfmt::skip] // a row a mistake
const MISTAKES: &[(&str, &str, &str)] = &[
    ("STEP {\nlet now = output(\"date\")\nprint now\n}", "changes nothing gives now`",
     "STEP { shell \"date\" changes nothing gives now }\nstep \"B\" on members { print \"{now}\" }"),
    ("STEP {\nlet dir = \"/srv/x\"\ndirectory dir\n}", "`let dir = ...` above",
     "let dir = \"/srv/x\"\nSTEP { directory dir }"),
    ("STEP { now = shell \"date\" }", "gives now`",
     "STEP { shell \"date\" changes nothing gives now }\nstep \"B\" on members { print \"{now}\" }"),
    ("let now = shell \"date\"\nSTEP { print now }", "`output(\"...\")`",
     "let now = output(\"date\")\nSTEP { print now }"),
    ("STEP {\nshell \"date\" changes nothing gives now\nprint \"{now}\"\n}", "into a later step",
     "STEP { shell \"date\" changes nothing gives now }\nstep \"B\" on members { print \"{now}\" }"),
    ("STEP { print \"{key(\"/a\")} is set\" }", "`let text1 = \"/a\"` and `let text2 = \"unset\"` above the step, and write `{key(text1) or text2}`",
     "let text1 = \"/a\"\nlet text2 = \"unset\"\nSTEP { print \"{key(text1) or text2} is set\" }"),
    ("let a = \"/a\"\nSTEP { print \"{key(a)}\" }", "`{key(a) or unset}`",
     "let a = \"/a\"\nlet unset = \"unset\"\nSTEP { print \"{key(a) or unset}\" }"),
    ("require (setting(\"heartbeat-interval\") or \"0\") == 100ms on members\nSTEP { print \"x\" }", "`number(TEXT) * 1ms`",
     "require number(setting(\"heartbeat-interval\") or \"0\") * 1ms == 100ms on members\nSTEP { print \"x\" }"),
    ("param b: backup = latest\nSTEP { print \"{b.revision}\" }", "`let snap = snapshot.inspect(BACKUP)`",
     "param b: backup = latest\nlet s = snapshot.inspect(b)\nSTEP { print \"{s.revision}\" }"),
    ("STEP { print \"{member.revision}\" }", "endpoint status -w fields",
     "let all = output(\"{member.etcdctl} endpoint status -w fields\")\nSTEP { print \"{all}\" }"),
    ("step \"A\" on first(members) { disarm nospace }", "`require below-quota(members)`",
     "step \"A\" on first(members) {\nrequire below-quota(members)\ndisarm nospace\n}"),
    ("let a = key(\"/a\")\nSTEP { print \"{a} is set\" }", "`let a = ...` with a fallback",
     "let a = key(\"/a\") or \"\"\nSTEP { print \"{a} is set\" }"),
    ("STEP { print \"{output(\"ls -l /\")}\" }", "`let NAME = output(\"ls -l /\")`",
     "let a = output(\"ls -l /\")\nSTEP { print \"{a}\" }"),
    ("step \"{key(\"/a\") or \"none\"}\" on members { print \"x\" }", "`{key(text1) or text2}`",
     "let text1 = \"/a\"\nlet text2 = \"none\"\nstep \"{key(text1) or text2}\" on members { print \"x\" }"),
    ("STEP { print \"{host.name\" }", "close it with `}`", "STEP { print \"{host.name}\" }"),
    ("STEP { shell \"df | awk '{print $4}'\" changes nothing }", "`{{` and `}}`",
     "STEP { shell \"df | awk '{{print $4}}'\" changes nothing }"),
    ("step \"A\" on here { shell \"./pick\" changes nothing gives v }\nrun \"upgrade.etcdrb\" with version = v", "`then run",
     "step \"A\" on here { shell \"./pick\" changes nothing gives v }\nthen run \"upgrade.etcdrb\" with version = v"),
    ("step \"A\" on here { shell \"./due\" changes nothing gives v }\nrun \"backup.etcdrb\" when v == \"yes\"", "`then run",
     "step \"A\" on here { shell \"./due\" changes nothing gives v }\nthen run \"backup.etcdrb\" when v == \"yes\""),
    ("if no-alarm(members) {\nSTEP { print \"x\" }\n}", "on members when CONDITION", "STEP when no-alarm(members) { print \"x\" }"),
    ("STEP {\nif member.role == \"leader\" {\nprint \"x\"\n}\n}", "on members when CONDITION",
     "STEP when member.role == \"leader\" { print \"x\" }"),
    ("STEP when host.cores > 2 {\nprint \"x\"\n} else {\nprint \"y\"\n}", "`when not (CONDITION)`",
     "STEP when host.cores > 2 { print \"x\" }\nstep \"B\" on members when not (host.cores > 2) { print \"y\" }"),
    ("while not no-alarm(members) {\nSTEP { print \"x\" }\n}", "`ensure CONDITION within 5m`",
     "STEP retry 3 every 10s { print \"x\" }\nensure no-alarm(members) within 5m"),
    ("STEP { sleep 10s }", "`shell \"sleep 10\" changes nothing`", "STEP { shell \"sleep 10\" changes nothing }"),
    ("STEP { wait until no-alarm(members) }", "`ensure CONDITION within 5m`", "STEP { ensure no-alarm(members) within 5m }"),
    ("STEP { echo \"x\" }", "`print", "STEP { print \"x\" }"),
    ("STEP { run \"backup.etcdrb\" }", "outside of steps", "for m in members {\nstep \"A\" on m { print \"x\" }\nrun \"backup.etcdrb\"\n}"),
    ("STEP {\nconfirm \"Go on?\"\nprint \"x\"\n}", "`for m in members",
     "for m in members {\nconfirm \"Go on?\"\nstep \"A\" on m { print \"x\" }\n}"),
    ("STEP {\nparam n: int = 1\nprint n\n}", "above the first step", "param n: int = 1\nSTEP { print n }"),
    ("STEP {\nstep \"B\" on members { print \"x\" }\n}", "close the outer step", "STEP { print \"x\" }\nstep \"B\" on members { print \"x\" }"),
    ("require reachable(members)\nstep \"A\" { print \"x\" }", "on members`", "STEP { print \"x\" }"),
    ("require reachable(members)\nstep \"A\" on leader { print \"x\" }", "`target current = leader(members)`",
     "target current = leader(members)\nstep \"A\" on current { print \"x\" }"),
    ("require reachable(members)\nstep \"A\" on etcd { print \"x\" }", "`group(etcd)`",
     "require reachable(members)\nstep \"A\" on group(etcd) { print \"x\" }"),
    ("step \"A\" on members[0] { print \"x\" }", "`first(HOSTS)`", "step \"A\" on first(members) { print \"x\" }"),
    ("STEP when member.is_leader { print \"x\" }", "`member.role == \"leader\"`", "STEP when member.role == \"leader\" { print \"x\" }"),
    ("STEP retry 3 times { print \"x\" }", "`retry 3 every 10s`", "STEP retry 3 every 10s { print \"x\" }"),
    ("require member.db_size < 80% on members\nSTEP { print \"x\" }", "`100 * member.db_size < 80 * member.quota`",
     "require 100 * member.db_size < 80 * member.quota on members\nSTEP { print \"x\" }"),
    ("require no-alarm(members) within 1m\nSTEP { print \"x\" }", "`ensure CONDITION within 1m`",
     "ensure no-alarm(members) within 1m\nSTEP { print \"x\" }"),
    ("STEP { print \"x\" }\nensure no-alarm(members) timeout 1m", "write `within`", "STEP { print \"x\" }\nensure no-alarm(members) within 1m"),
    ("run \"upgrade.etcdrb\" with version: \"3.6.1\"", "`with NAME = VALUE", "run \"upgrade.etcdrb\" with version = \"3.6.1\""),
    ("param v = \"x\"\nSTEP { print v }", "`param NAME: string =", "param v: string = \"x\"\nSTEP { print v }"),
    ("STEP { print \"x\" }\non failure rollback", "`on failure { rollback }`", "STEP { print \"x\" }\non failure { rollback }"),
    ("// Prints.\nSTEP { print \"x\" }", "with `#`", "# Prints.\nSTEP { print \"x\" }"),
];

fn errors(lines: &str) -> Vec<Diagnostic> {
    let lines = lines.replace("STEP", "step \"A\" on members");
    let target = if lines.contains("members") { "target members = group(etcd)" } else { "" };
    let source = SourceText {
        name: "own.etcdrb".to_owned(),
        text: format!("runbook own {{\nabout \"A test.\"\nedition 1\n{target}\n{lines}\n}}\n"),
    };
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../playbooks");
    check(source, &DirectoryLoader(shipped)).err().unwrap_or_default()
}

#[test]
fn the_help_names_a_fix_that_passes() {
    let describe = |errors: &[Diagnostic]| {
        let each = errors.iter().map(|error| (error.message(), error.help_text()));
        format!("{:?}", each.collect::<Vec<_>>())
    };
    let mut failures = Vec::new();
    for (wrong, advice, fixed) in MISTAKES {
        let found = errors(wrong);
        let has_advice =
            |error: &Diagnostic| error.help_text().is_some_and(|help| help.contains(advice));
        if !matches!(&found[..], [error] if has_advice(error)) {
            failures.push(format!("{wrong}\n{}", describe(&found)));
        }
        let left = errors(fixed);
        if !left.is_empty() {
            failures.push(format!("{fixed}\n{}", describe(&left)));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
