//! A printed command parses into the request that it was printed from.

use std::sync::Arc;

use clap::Parser as _;
use runbook_inventory::Overrides;
use runbook_model::advice::command::{self, EXEC, REPAIR, RESUME, ROLLBACK, STATUS, UNLOCK};
use runbook_operations::context::{Context, Environment};
use runbook_operations::inputs::request::{ClusterRequest, StatefulSetFlags};

use super::{Cli, Command};
use crate::ui::{Terminal, ViewOptions};

/// A fleet's commands name one of its clusters, by its inventory and its group.
const PLACES: [&str; 4] = [
    "-i prod.inv",
    "-i 'my hosts.ini' -i more.yml --group kv_store",
    "-i 10.0.0.11,",
    "-i '[fd00::1],'",
];

const LOGINS: [&str; 11] = [
    "-u ops -b",
    "-K --become-user etcd",
    "-k",
    "-c local",
    "-T 45",
    r"--private-key '/keys/it'\''s mine'",
    "--ssh-common-args '-o ProxyJump=bastion' --ssh-extra-args=-4",
    "--become-password-file /run/sudo --connection-password-file /run/ssh",
    "--vault-id prod@prompt --vault-password-file /run/vault -J",
    "--playbook-dir site",
    r#"-e etcd_client_port=12379 -e @more.yml -e '{"a": "$(reboot)"}'"#,
];

fn parse(line: &str) -> Command {
    let words = Overrides::split(line).unwrap();
    let cli = Cli::try_parse_from(words).unwrap_or_else(|error| panic!("{line}\n{error}"));
    cli.command
}

fn context() -> Context {
    let ui = Arc::new(Terminal::start(ViewOptions::default()));
    Context::new(Environment::read(""), ui)
}

fn request_of(line: &str, context: &Context) -> ClusterRequest {
    let mut request = match parse(line) {
        Command::Status(args) => args.cluster.request(),
        Command::Repair(args) => args.cluster.request(),
        Command::Exec(args) => args.common.request().cluster(),
        Command::Resume(args) => args.run.hosts.request(context).unwrap().cluster(),
        Command::Rollback(args) => args.run.hosts.request(context).unwrap().cluster(),
        Command::Unlock(args) => args.hosts.request(context).unwrap().cluster(),
        other => panic!("{other:?}"),
    };
    request.inventory.variables.has_parameters = false;
    request
}

fn commands(options: &str) -> [command::Command; 6] {
    [
        STATUS.on(options).flag("--yes"),
        REPAIR.on(options).overrides(["discard-data"]).flag("--yes"),
        EXEC.on(options).operand("my own.etcdrb").overrides(["x"]),
        RESUME.on(options).operand("last").flag("--yes"),
        ROLLBACK.on(options).operand("last").flag("--yes"),
        UNLOCK.on(options).operand("last"),
    ]
}

#[test]
fn every_command_keeps_every_way_to_reach_a_cluster() {
    let context = context();
    for place in PLACES {
        for logins in (0..LOGINS.len()).map(|at| LOGINS[at]).chain([""]) {
            let given = request_of(&format!("runbook status {place} {logins}"), &context);
            for command in commands(&given.flags(&context)) {
                let again = request_of(&command.to_string(), &context);
                assert_eq!(format!("{again:?}"), format!("{given:?}"), "{command}");
            }
        }
    }
}

#[test]
fn every_command_names_a_statefulset_instead_of_its_pods() {
    let context = context();
    let flags = "--statefulset etcd -n shop --context 'a b'";
    let mut given = request_of("runbook status -i etcd-0, -e found=1", &context);
    given.inventory.variables.stateful_set =
        Some(StatefulSetFlags { flags: flags.to_owned(), extra: "found=1".to_owned() });
    assert_eq!(given.flags(&context), format!(" {flags}"));
    for command in commands(&given.flags(&context)) {
        let parsed = format!("{:?}", parse(&command.to_string()));
        let names = [r#"statefulset: Some("etcd")"#, r#"context: Some("a b")"#];
        assert!(names.iter().all(|name| parsed.contains(name)), "{parsed}");
    }
}

#[test]
fn an_alternative_does_no_more_than_the_refused_command() {
    let given = [
        "exec restore --dry-run",
        "exec restore --step",
        "exec restore --start-at-step 'Stop etcd'",
        "plan restore -o 'my change.plan'",
        "plan restore -o change.plan --valid-for 2h --detailed-exitcode",
    ];
    for words in given {
        let parsed = parse(&format!("runbook {words} -i prod.inv"));
        let mut command = match &parsed {
            Command::Exec(args) => args.command(),
            Command::Plan(args) => args.command(),
            other => panic!("{other:?}"),
        };
        command.options = " -i prod.inv".to_owned();
        let again = parse(&command.operand("restore").to_string());
        assert_eq!(format!("{again:?}"), format!("{parsed:?}"));
    }
}
