//! Command lines that messages suggest, quoted for a shell.

use runbook_model::plan::Plan;
use runbook_model::saved_plan::PlanRequest;
pub use runbook_model::shell::quote as quoted;
use runbook_report::review::Footer;
use serde_json::Value as Json;

use crate::args::{ConnectionArgs, InventoryArgs, MEMBER_GROUP, RunbookArgs};
use crate::library::EMBEDDED;

const MASK: &str = "********";

/// The footer of a plan.
pub fn footer(args: &RunbookArgs, plan: &Plan) -> Footer {
    Footer {
        command: with_runbook("exec", args, plan),
        digest: None,
        origin: Vec::new(),
    }
}

/// `runbook COMMAND RUNBOOK ...` with everything that goes into the plan, except for secrets.
pub fn with_runbook(command: &str, args: &RunbookArgs, plan: &Plan) -> String {
    let mut words = format!("runbook {command} {}", quoted(&args.runbook));
    words += &connection_flags(&args.inventory.inventory, &args.connection);
    let mut add = |flag: &str, value: &str| words += &format!(" {flag} {}", quoted(value));
    if let Some(group) = &args.group {
        add("--group", group);
    }
    if let Some(limit) = &args.inventory.limit {
        add("-l", limit);
    }
    for given in &args.extra {
        add("-e", &without_secret(given, plan));
    }
    for name in &args.overrides {
        add("--override", name);
    }
    if let Some(reason) = &args.reason {
        add("--reason", reason);
    }
    words
}

/// `NAME=VALUE` as given; the value masked where the plan masks it. A file (`@FILE`) is named, not
/// read.
fn without_secret(given: &str, plan: &Plan) -> String {
    match given.split_once('=') {
        Some((name, _)) if !given.starts_with('@') && is_secret(name, plan) => {
            format!("{name}={MASK}")
        }
        _ => given.to_owned(),
    }
}

/// Whether the plan masks this parameter.
pub fn is_secret(name: &str, plan: &Plan) -> bool {
    let mut all = plan.parameters.iter();
    all.any(|p| p.name == name.trim() && p.value == MASK)
}

/// Flags that make another command work on the same cluster.
pub fn cluster_flags(
    inventory: &InventoryArgs,
    connection: &ConnectionArgs,
    group: &str,
) -> String {
    let flags = connection_flags(&inventory.inventory, connection);
    match group {
        MEMBER_GROUP => flags,
        group => format!("{flags} --group {}", quoted(group)),
    }
}

/// Flags that make another command reach the same hosts in the same way, quoted for a shell.
pub fn connection_flags(inventory: &[String], connection: &ConnectionArgs) -> String {
    let mut words: Vec<String> = Vec::new();
    for name in inventory {
        words.extend(["-i".to_owned(), quoted(name)]);
    }
    for (flag, value) in [
        ("-u", &connection.user),
        ("--private-key", &connection.private_key),
    ] {
        if let Some(value) = value {
            words.extend([flag.to_owned(), quoted(value)]);
        }
    }
    words.extend(connection.r#become.then(|| "-b".to_owned()));
    words.extend(connection.ask_become_pass.then(|| "-K".to_owned()));
    words.iter().map(|word| format!(" {word}")).collect()
}

/// The command that makes the plan again.
pub fn plan_again(asked: &PlanRequest, file: &str) -> String {
    let runbook = asked
        .runbook
        .strip_prefix(EMBEDDED)
        .unwrap_or(&asked.runbook);
    let mut words = vec!["runbook".to_owned(), "plan".to_owned(), quoted(runbook)];
    let mut flag = |name: &str, value: &str| words.extend([name.to_owned(), quoted(value)]);
    for inventory in &asked.inventory {
        flag("-i", inventory);
    }
    for (name, value) in &asked.arguments {
        let text = match value {
            Json::String(text) => text.clone(),
            Json::Array(items) => items
                .iter()
                .map(|item| {
                    item.as_str()
                        .map_or_else(|| item.to_string(), str::to_owned)
                })
                .collect::<Vec<_>>()
                .join(","),
            other => other.to_string(),
        };
        flag("-e", &format!("{name}={text}"));
    }
    for name in &asked.secrets {
        flag("-e", &format!("{name}=SECRET"));
    }
    if let Some(limit) = &asked.limit {
        flag("-l", limit);
    }
    if let Some(group) = &asked.group {
        flag("--group", group);
    }
    for name in asked.overrides.keys() {
        flag("--override", name);
    }
    // One `--reason` is for all of them.
    if let Some(reason) = asked.overrides.values().next() {
        flag("--reason", reason);
    }
    for (name, value) in [
        ("-u", &asked.login.user),
        ("--private-key", &asked.login.private_key),
    ] {
        if let Some(value) = value {
            flag(name, value);
        }
    }
    words.extend(asked.login.r#become.then(|| "-b".to_owned()));
    words.extend(asked.login.ask_become_pass.then(|| "-K".to_owned()));
    words.extend(["-o".to_owned(), quoted(file)]);
    words.join(" ")
}

/// `runbook exec FILE ...` for a saved plan. Secrets have to be passed again.
pub fn exec_saved(file: &str, digest: &str, secrets: &[String], ask_become_pass: bool) -> String {
    let mut command = format!("runbook exec {} --digest {digest}", quoted(file));
    for name in secrets {
        command += &format!(" -e {name}=SECRET");
    }
    if ask_become_pass {
        command += " -K";
    }
    command
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use runbook_model::plan::{Parameter, Plan};

    use super::with_runbook;
    use crate::command::{Cli, Command};

    fn plan() -> Plan {
        let parameter = |name: &str, value: &str| Parameter {
            name: name.to_owned(),
            value: value.to_owned(),
            from: "command line".to_owned(),
        };
        let value = serde_json::json!({
            "version": 1, "tool": "", "run": "", "runbook": "", "about": "", "sources": [], "cluster": "",
            "parameters": [parameter("password", "********"), parameter("to", "x")], "targets": {}, "members": {},
            "quorum_before": {"voters": 0, "healthy": 0}, "converged": null, "requires": [], "items": [],
            "on_failure": "pause", "warnings": [],
        });
        serde_json::from_value(value).unwrap()
    }

    fn exec_command(words: &[&str]) -> String {
        let words = [&["runbook", "plan"], words].concat();
        match Cli::try_parse_from(words).unwrap().command {
            Command::Plan(args) => with_runbook("exec", &args.common.0.unwrap(), &plan()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn everything_that_went_into_the_plan_is_in_the_command() {
        let words = [
            "restore",
            "-i",
            "prod.inv",
            "-l",
            "etcd:!etcd3",
            "-e",
            "to=a b",
            "-e",
            "@more.yml",
            "--override",
            "x",
            "--reason",
            "it's dead",
            "-b",
        ];
        assert_eq!(
            exec_command(&words),
            "runbook exec restore -i prod.inv -b -l 'etcd:!etcd3' -e 'to=a b' -e @more.yml --override x --reason 'it'\\''s dead'"
        );
    }

    #[test]
    fn a_secret_is_not_in_the_command() {
        let text = exec_command(&["own", "-i", "a.inv", "-e", "password=canary"]);
        assert_eq!(text, "runbook exec own -i a.inv -e 'password=********'");
    }
}
