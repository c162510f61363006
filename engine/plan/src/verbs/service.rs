//! `service`.

use runbook_model::action::ServiceState;
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::{EtcdProcess, ProbeRequest, ServiceFacts};
use runbook_model::installation::next_settings;
use runbook_model::version::Version;

use super::member::configure::has_no_data;
use super::member::wal_dir;
use super::runtime::{self, Service};
use super::{VerbCall, VerbContext, Work, data, refuse, starting_version};
use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::member;
use crate::value::Value;

/// The keyword for the member's own unit, whatever its name.
const MEMBER_UNIT: &str = "etcd";

fn service<'a>(call: &VerbCall<'a>) -> PlanResult<Service<'a>> {
    let name = call.required_text("name")?;
    let name = name.strip_suffix(".service").unwrap_or(&name).to_owned();
    if let Some(spec) = call.member
        && (name == MEMBER_UNIT || name == spec.unit)
    {
        return Ok(Service { name: spec.unit.clone(), member: Some(spec) });
    }
    if let Some((_, kind @ ("mount" | "automount" | "target" | "slice" | "swap"))) =
        name.rsplit_once('.')
    {
        return refuse(
            format!("{} is a {kind} unit, and a member may depend on it", quoted(&name)),
            "`service` works on services, timers, sockets and paths; for other units, use `shell`",
        );
    }
    let is_valid = !name.is_empty()
        && !name.starts_with('-')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@:".contains(c));
    if !is_valid {
        return Err(PlanErrorKind::UnsafeValue {
            what: "the unit".to_owned(),
            host: call.host.to_string(),
            why: "isn't a valid unit name".to_owned(),
            value: quoted(&name),
        }
        .into());
    }
    Ok(Service { name, member: None })
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(runtime::service_needs(&service(call)?))
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let unit = service(&context.call)?;
    let state = target_state(context, &unit)?;
    let mut draft = runtime::change_state(context, &unit, state)?;
    if matches!(context.call.arguments.get("wait"), Some(Value::Bool(false))) {
        if state != ServiceState::Stopped || unit.member.is_some() {
            return refuse(
                "`wait false` is only for stopping services other than etcd",
                "remove it",
            );
        }
        if let Some((_, wait_s)) = draft.action.service_state_mut() {
            *wait_s = 0;
        }
        draft.summary += ", without waiting until it has ended";
    }
    // `configure member` has this undo, too, but a former member's settings may need no change.
    if let Some(spec) = unit.member
        && state != ServiceState::Stopped
        && has_no_data(context, spec)
        && let Some(before) = context.at_start.facts(&spec.host)
        && next_settings(before, spec) == next_settings(context.facts, spec)
    {
        draft.undo.extend(data::move_new_data(context, spec));
    }
    let mut work = Work::from(vec![draft]);
    if state != ServiceState::Stopped && !context.may_have_new_files() {
        work.notes.extend(check_removed_files(context, &unit)?);
    }
    if let Some(spec) = unit.member
        && state != ServiceState::Stopped
    {
        work.notes.extend(wal_dir::check_start(context, spec)?);
        if state == ServiceState::Restarted || context.view.cluster.status(&spec.host).is_none() {
            work.notes.extend(starting_version::check(context, spec)?);
        }
    }
    let is_missing = context.facts.services.get(&unit.name).is_some_and(|found| {
        !found.exists && !found.is_running() && !found.runtime().is_started_by_kubelet()
    });
    if state == ServiceState::Stopped
        && unit.member.is_none()
        && is_missing
        && !context.may_have_new_files()
    {
        work.notes.push(format!("there is no service `{}` to stop: check its name", unit.name));
    }
    Ok(work)
}

/// Refuses to start a member whose files `uninstall` has removed. If another verb has removed a unit file,
/// this returns a warning: the runbook may mean to uncover a package's unit of the same name.
fn check_removed_files(
    context: &VerbContext<'_>,
    unit: &Service<'_>,
) -> PlanResult<Option<String>> {
    let found = context.facts.services.get(&unit.name);
    let unit_file = found.and_then(|found| found.removed_file.as_ref());
    if let Some(spec) = unit.member.filter(|_| context.follows_uninstall)
        && let Some(path) = unit_file.or(Some(&spec.config).filter(|path| context.is_removed(path)))
    {
        return refuse(
            format!(
                "the member on `{}` can't start: `uninstall etcd` removes `{path}` first",
                spec.host
            ),
            "leave this host out, or install and configure its member again before this line",
        );
    }
    Ok(unit_file.map(|path| {
        format!(
            "the run removes `{path}` first, so `{}` can only start if another directory has a unit of that name",
            unit.name
        )
    }))
}

/// The state that the service must reach, with `if changed` resolved.
fn target_state(context: &VerbContext<'_>, unit: &Service<'_>) -> PlanResult<ServiceState> {
    let call = &context.call;
    Ok(match call.required_text("state")?.as_str() {
        "stopped" => ServiceState::Stopped,
        // Nothing needs a restart: nothing changed in this run, nor in an interrupted one before.
        "restarted"
            if call.text("if")?.is_some()
                && !context.needs_restart
                && !has_outdated_settings(context, unit)
                && !runs_other_version(context, unit) =>
        {
            ServiceState::Running
        }
        "restarted" => ServiceState::Restarted,
        "reloaded" => state_for_reload(context, unit)?,
        _ => ServiceState::Running,
    })
}

/// A service that isn't running reads its configuration when it starts.
fn state_for_reload(context: &VerbContext<'_>, unit: &Service<'_>) -> PlanResult<ServiceState> {
    let found = context.facts.services.get(&unit.name);
    if !runtime::can_reload(context, unit) {
        let why = format!("`{}` on `{}` can't be reloaded", unit.name, context.call.host);
        return refuse(why, "write `restarted`");
    }
    let is_needed = context.changed || context.call.text("if")?.is_none();
    Ok(match is_needed && found.is_none_or(ServiceFacts::is_running) {
        true => ServiceState::Reloaded,
        false => ServiceState::Running,
    })
}

/// Whether the member runs with other settings than those in its environment file.
fn has_outdated_settings(context: &VerbContext<'_>, unit: &Service<'_>) -> bool {
    let Some(spec) = unit.member else {
        return false;
    };
    let wanted = next_settings(context.facts, spec);
    if wanted.is_empty() {
        return false;
    }
    let is_own = |p: &&EtcdProcess| p.data_dir.as_ref() == Some(&spec.data_dir);
    let mut processes = context.facts.etcd_processes.iter().filter(is_own);
    // A process whose environment can't be read has no settings, and doesn't count.
    processes.any(|p| !p.settings.is_empty() && !wanted.match_running(&p.settings))
}

/// Whether the member runs another version than the installed one.
fn runs_other_version(context: &VerbContext<'_>, unit: &Service<'_>) -> bool {
    let Some(spec) = unit.member else {
        return false;
    };
    let Some(MemberProbe::Serving(status)) = context.view.cluster.members.get(&spec.host) else {
        return false;
    };
    let installed = member::installed_version(spec, context.facts);
    let installed = installed.as_deref().and_then(Version::parse);
    installed.is_some() && installed != Version::parse(&status.version)
}
