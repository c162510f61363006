//! The commands that only the real hosts' logins and addresses can supply.

use runbook_diagnosis::{Finding, Rival, split_brain};
use runbook_model::advice::command::Command;
use runbook_model::advice::command::{REPAIR, STATUS};
use runbook_model::advice::{Job, NextSteps, Suggestion};
use runbook_model::confirmation::OtherCluster;
use runbook_model::facts::HostError;
use runbook_model::host::{Connection, Transport};
use runbook_model::member_list::moved_hosts;
use runbook_model::sight::{Blindness, Sight, has_data};
use runbook_report::status::Advice;

use super::examination::Examination;
use crate::context::Context;
use crate::inputs::command_line::quoted;
use crate::inputs::inventories::{connections, is_list, read};
use crate::plan::borrowed_ca::CaOnHost;

const LOOKS_FURTHER: &str = "examines what this command couldn't see";

/// If no run is recommended, a command may still see more, or do a person's task.
pub(super) fn complete(
    advice: &mut Advice,
    rival: Option<Rival>,
    examination: &Examination,
    context: &Context,
) {
    let repair = REPAIR.on(examination.flags(context));
    if let Some(other) = &examination.view.other_cluster
        && !other.is_proven()
    {
        if advice.run.is_none() {
            let status = status_of_all(other, examination, context);
            advice.steps.tasks.clear();
            advice.steps.alternatives.clear();
            advice.steps.next = Some(Suggestion::new(status, LOOKS_FURTHER));
        }
        return;
    }
    if let Some(other) = &examination.view.other_cluster {
        let cluster = examination.request().with_hosts(&other.addresses);
        advice.other_cluster_command = Some(REPAIR.on(cluster.flags(context)).to_string());
        if advice.run.is_none() {
            let task = format!(
                "decide what {0} is for: to repair the other cluster, run its command above, and add {0} to `-i` only if it should join; to try a snapshot on {0} alone, add `-e snapshot=FILE`",
                other.outsider
            );
            advice.steps = NextSteps {
                choices: std::mem::take(&mut advice.steps.choices),
                ..NextSteps::task(advice.task.insert(task).clone())
            };
            return;
        }
    }
    if let Some(ca) = missing_ca(advice, examination, context) {
        let task = format!(
            "let {REPAIR} read the CA's key, {}, to issue new certificates; it asks first, unless you pass `--yes`",
            ca.place()
        );
        advice.steps.tasks = vec![advice.task.insert(task).clone().into()];
        advice.steps.alternatives.clear();
        advice.steps.next = Some(if context.ui.can_confirm() {
            repair.into()
        } else {
            repair.flag("--yes").into()
        });
        return;
    }

    advice.has_rival = rival.is_some();
    if let Some(Rival::Best(argument)) = rival {
        advice.best_copy = Some(argument);
    }
    if advice.run.is_none() {
        let best_copy = advice.best_copy.as_ref().map(|argument| {
            let effect = "uses the copy that has every write of the others that were read";
            Suggestion::new(examination.repair_with(argument, context), effect)
        });
        if let Some(next) = instead_of_tasks(examination, repair, context).or(best_copy) {
            advice.steps.next = Some(next);
            let own = advice.task.as_ref();
            advice.steps.tasks.retain(|task| Some(&task.text) == own);
        }
    }
    if is_unattended(context) {
        advice.steps.confirm();
    }
}

/// Shows whether the host is in one cluster with the hosts that its files name.
fn status_of_all(other: &OtherCluster, examination: &Examination, context: &Context) -> Command {
    with_missing_flags(examination, context).unwrap_or_else(|| {
        let own = examination.view.specs.keys().map(ToString::to_string);
        let all = examination.request().with_hosts(own.chain(other.addresses.clone()));
        STATUS.on(all.flags(context))
    })
}

/// Whether the operator has passed `--yes` without a terminal. The next command couldn't ask either.
pub(super) fn is_unattended(context: &Context) -> bool {
    context.cluster.may_use_host_certificate.get() == Some(&true) && !context.ui.can_confirm()
}

fn instead_of_tasks(
    examination: &Examination,
    repair: Command,
    context: &Context,
) -> Option<Suggestion> {
    let command = with_missing_flags(examination, context)
        .or_else(|| with_other_cluster(examination, context))
        .or_else(|| with_moved_hosts(examination, context));
    let looks_further = |command| Suggestion::new(command, LOOKS_FURTHER);
    command.map(looks_further).or_else(|| {
        let shell = host_commands(&examination.findings, examination, context)?;
        Some(Suggestion::shell(shell, Some(repair)))
    })
}

fn with_moved_hosts(examination: &Examination, context: &Context) -> Option<Command> {
    if !is_list(&examination.cluster.inventory, context) {
        return None;
    }
    let moved = examination.request().with_hosts(&moved_hosts(&examination.view)?);
    Some(REPAIR.on(moved.flags(context)))
}

/// A `status` of both sides of a split brain. It changes nothing: the callers may be production, and
/// this host only a drill.
fn with_other_cluster(examination: &Examination, context: &Context) -> Option<Command> {
    let split = split_brain(&examination.view)?;
    if !split.is_serious
        || split.addresses.is_empty()
        || !is_list(&examination.cluster.inventory, context)
    {
        return None;
    }
    let own = examination.view.specs.keys().map(ToString::to_string);
    let both = examination.request().with_hosts(own.chain(split.addresses));
    Some(STATUS.on(both.flags(context)))
}

/// A `status` that sees more, with all flags that this command turned out to lack.
fn with_missing_flags(examination: &Examination, context: &Context) -> Option<Command> {
    let flags = missing_flags(examination, context);
    if flags.is_empty() || examination.findings.is_empty() {
        return None;
    }
    let status = STATUS.on(examination.flags(context));
    Some(flags.into_iter().fold(status, Command::flag))
}

/// The flags with which the operator's command would see more.
pub(super) fn missing_flags(examination: &Examination, context: &Context) -> Vec<&'static str> {
    let view = &examination.view;
    let connection = &examination.cluster.connection;
    let needs_password =
        view.hosts.values().any(|answer| matches!(answer, Err(HostError::SudoPassword { .. })));
    let lacks_certificate = context.lacks_host_certificate();
    let hides_data = |host| {
        let is_denied = matches!(
            has_data(view, host),
            Sight::Unseen(Blindness::NotPermitted(user)) if user != "root"
        );
        is_denied && !view.lacks_own_host(host) && !view.is_led(host)
    };
    let needs_root = view.unreadable_warning().is_some() || view.specs.keys().any(hides_data);
    let flags = [
        ("--become", !connection.r#become && needs_root),
        ("-K", needs_password && !connection.ask_become_pass),
        ("--yes", lacks_certificate && !context.ui.can_confirm()),
    ];
    let missing = flags.into_iter().filter(|(_, is_missing)| *is_missing);
    missing.map(|(flag, _)| flag).collect()
}

/// The findings' commands, as they are typed on this machine.
pub(super) fn host_commands(
    findings: &[Finding],
    examination: &Examination,
    context: &Context,
) -> Option<String> {
    let cluster = &examination.cluster;
    let inventory = read(&cluster.inventory, context).ok()?;
    let typed = |finding: &Finding| {
        let host = finding.host.as_ref()?;
        let command = finding.command.as_ref()?;
        let connection = connections(&inventory, [host], &cluster.connection).ok()?.remove(host)?;
        on_host(&connection, command)
    };
    // Settings are corrected before a kubelet starts anything with them.
    let commands: Vec<_> = findings.iter().rev().filter_map(typed).collect();
    (!commands.is_empty()).then(|| commands.join(" && "))
}

/// None for a pod, or if the login has a secret.
fn on_host(connection: &Connection, command: &str) -> Option<String> {
    let sudo = if connection.r#become.is_some() { "sudo " } else { "" };
    let command = format!("{sudo}{}", command.replace(" && ", &format!(" && {sudo}")));
    match connection.transport {
        Transport::Local => return Some(command),
        Transport::Ssh if connection.secrets.is_empty() => {}
        Transport::Ssh | Transport::Kubectl => return None,
    }
    let mut words = vec![connection.ssh_program.as_deref().unwrap_or("ssh"), "-t"];
    let port = connection.port.map(|port| port.to_string());
    for (flag, value) in
        [("-p", &port), ("-l", &connection.user), ("-i", &connection.private_key_file)]
    {
        words.extend(value.iter().flat_map(|value| [flag, value]));
    }
    words.extend(
        connection.ssh_args.iter().chain([&connection.address, &command]).map(String::as_str),
    );
    Some(words.into_iter().map(quoted).collect::<Vec<_>>().join(" "))
}

/// The CA that it takes to renew certificates, if the repair can't go on without that.
pub(crate) fn missing_ca<'a>(
    advice: &Advice,
    examination: &'a Examination,
    context: &Context,
) -> Option<CaOnHost<'a>> {
    let mut refused = advice.not_chosen.iter();
    if advice.run.is_some() || !refused.any(|run| run.runbook == Job::RotateCerts.runbook()) {
        return None;
    }
    CaOnHost::find(&examination.view, &examination.world, context)
}
