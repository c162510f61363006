//! `service`.

use runbook_model::action::{Action, ProcessSpec, ServiceState};
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::{EtcdProcess, ProbeRequest, ServiceFacts, ServiceQuery};
use runbook_model::host::{MemberSpec, ServiceManager};
use runbook_model::plan::Change;
use runbook_model::version::Version;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, static_pod, unchanged};
use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::member;
use crate::predict::next_settings;
use crate::value::Value;

/// The keyword for the member's own unit, whatever its name.
const MEMBER_UNIT: &str = "etcd";

/// Seconds to wait at least: nothing starts immediately.
const MIN_WAIT_S: u64 = 10;

/// A service of a host.
struct Unit<'a> {
    name: String,
    manager: ServiceManager,
    /// Set if it is the member's own unit.
    member: Option<&'a MemberSpec>,
}

fn unit<'a>(call: &VerbCall<'a>) -> PlanResult<Unit<'a>> {
    let name = call.required_text("name")?;
    let name = name.strip_suffix(".service").unwrap_or(&name).to_owned();
    if let Some(spec) = call.member
        && (name == MEMBER_UNIT || name == spec.unit)
    {
        return Ok(Unit {
            name: spec.unit.clone(),
            manager: spec.manager,
            member: Some(spec),
        });
    }
    if let Some((_, kind @ ("mount" | "automount" | "target" | "slice" | "swap"))) =
        name.rsplit_once('.')
    {
        return refuse(
            format!(
                "{} is a {kind} unit, and a member may depend on it",
                quoted(&name)
            ),
            "`service` works on services, timers, sockets and paths; for other units, use `shell`",
        );
    }
    let is_valid = !name.is_empty()
        && !name.starts_with('-')
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-@:".contains(c));
    if !is_valid {
        return Err(PlanErrorKind::UnsafeValue {
            what: "the unit".to_owned(),
            host: call.host.to_string(),
            why: "isn't a valid unit name".to_owned(),
            value: quoted(&name),
        }
        .into());
    }
    Ok(Unit {
        name,
        manager: ServiceManager::Systemd,
        member: None,
    })
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let unit = unit(call)?;
    let member = unit.member;
    let run_dir = member
        .filter(|m| m.manager == ServiceManager::Process)
        .map(MemberSpec::run_dir);
    Ok(ProbeRequest {
        services: vec![ServiceQuery {
            unit: unit.name,
            manager: unit.manager,
            run_dir,
        }],
        // A plain process is started through its binary.
        tools: member.is_some_and(|m| m.manager == ServiceManager::Process),
        bin_dirs: member.and_then(|m| m.bin_dir.clone()).into_iter().collect(),
        ..ProbeRequest::default()
    })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let unit = unit(&context.call)?;
    let state = target_state(context, &unit)?;
    let mut draft = match static_pod::find(context.facts, &unit.name) {
        Some(pod) => static_pod::change_state(context, &unit.name, pod, state),
        None => change_state(context, &unit, state)?,
    };
    if matches!(context.call.arguments.get("wait"), Some(Value::Bool(false))) {
        if state != ServiceState::Stopped || unit.member.is_some() {
            return refuse(
                "`wait false` is only for stopping services other than etcd",
                "remove it",
            );
        }
        if let Action::Service { wait_s, .. } | Action::StaticPod { wait_s, .. } = &mut draft.action
        {
            *wait_s = 0;
        }
        draft.summary += ", without waiting until it has ended";
    }
    Ok(vec![draft].into())
}

fn change_state(
    context: &VerbContext<'_>,
    unit: &Unit<'_>,
    state: ServiceState,
) -> PlanResult<ActionDraft> {
    let call = &context.call;
    let process = unit
        .member
        .filter(|m| m.manager == ServiceManager::Process)
        .map(|m| ProcessSpec {
            binary: member::binary(m, Some(context.facts), "etcd"),
            config: m.config.clone(),
            run_dir: m.run_dir(),
        });
    // Nothing would start a plain process at boot.
    let enabled = call.text("enabled")?.map(|word| word == "enabled");
    let enabled = enabled.filter(|_| process.is_none());
    let to = |state, enabled| Action::Service {
        unit: unit.name.clone(),
        manager: unit.manager,
        process: process.clone(),
        state,
        enabled,
        wait_s: wait_s(context),
    };
    let found = context.facts.services.get(&unit.name);
    if unit.manager == ServiceManager::Systemd
        && state != ServiceState::Stopped
        && !context.has_new_packages()
        && found.is_some_and(|s| !s.exists && !s.is_running())
    {
        return Err(PlanErrorKind::NoService {
            host: call.host.to_string(),
            unit: unit.name.clone(),
        }
        .into());
    }
    let change = service_change(found, unit.manager, state, enabled);
    let undo = match (&change, found) {
        (Change::None { .. }, _) | (_, None) => Vec::new(),
        (_, Some(before)) => previous_state(before, state, enabled)
            .map(|(state, enabled)| to(state, enabled))
            .map(|back| without_leader_wait(context, unit, back))
            .into_iter()
            .collect(),
    };
    let word = match state {
        ServiceState::Running => "start",
        ServiceState::Stopped => "stop",
        ServiceState::Restarted => "restart",
        ServiceState::Reloaded => "reload",
    };
    Ok(ActionDraft {
        summary: format!("{word} {}", unit.name),
        action: to(state, enabled),
        change,
        undo,
    })
}

/// The state that the service must reach, with `if changed` resolved.
fn target_state(context: &VerbContext<'_>, unit: &Unit<'_>) -> PlanResult<ServiceState> {
    let call = &context.call;
    Ok(match call.required_text("state")?.as_str() {
        "stopped" => ServiceState::Stopped,
        // Nothing needs a restart: nothing changed in this run, nor in an interrupted one before.
        "restarted"
            if call.text("if")?.is_some()
                && !context.changed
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
fn state_for_reload(context: &VerbContext<'_>, unit: &Unit<'_>) -> PlanResult<ServiceState> {
    let found = context.facts.services.get(&unit.name);
    let lacks_reload = |service: &ServiceFacts| {
        service.static_pod.is_some()
            || (service.exists && service.lacks_reload && !context.has_new_packages())
    };
    if unit.member.is_some() || found.is_some_and(lacks_reload) {
        let why = format!(
            "`{}` on `{}` can't be reloaded",
            unit.name, context.call.host
        );
        return refuse(why, "write `restarted`");
    }
    let is_needed = context.changed || context.call.text("if")?.is_none();
    Ok(
        match is_needed && found.is_none_or(ServiceFacts::is_running) {
            true => ServiceState::Reloaded,
            false => ServiceState::Running,
        },
    )
}

/// Whether the member runs with other settings than those in its environment file.
fn has_outdated_settings(context: &VerbContext<'_>, unit: &Unit<'_>) -> bool {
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
fn runs_other_version(context: &VerbContext<'_>, unit: &Unit<'_>) -> bool {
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

/// Seconds to wait for a service.
pub(super) fn wait_s(context: &VerbContext<'_>) -> u64 {
    (context.timeout_ms / 1000).max(MIN_WAIT_S)
}

fn current_state(found: &ServiceFacts) -> &str {
    match found.active.as_str() {
        "active" => "running",
        "" | "inactive" if found.exists => "stopped",
        "" | "inactive" => "no such service",
        other => other,
    }
}

fn service_change(
    found: Option<&ServiceFacts>,
    manager: ServiceManager,
    state: ServiceState,
    enabled: Option<bool>,
) -> Change {
    let Some(found) = found else {
        return Change::Unknown {
            why: "the service wasn't checked".to_owned(),
        };
    };
    let mut parts = Vec::new();
    let current = match manager {
        // A plain process is known only by its pid file.
        ServiceManager::Process if !found.is_running() => "stopped",
        _ => current_state(found),
    };
    match (state, found.is_running()) {
        (ServiceState::Running, false) => parts.push(format!("{current} -> running")),
        (ServiceState::Stopped, true) => parts.push(format!("{current} -> stopped")),
        (ServiceState::Restarted, _) => parts.push(format!("{current} -> restarted")),
        (ServiceState::Reloaded, _) => parts.push(format!("{current} -> reloaded")),
        _ => {}
    }
    match enabled.filter(|wanted| *wanted != found.enabled) {
        Some(true) => parts.push("starts at boot".to_owned()),
        Some(false) => parts.push("no longer starts at boot".to_owned()),
        None => {}
    }
    if !parts.is_empty() {
        changes(parts.join(", "))
    } else {
        unchanged(current)
    }
}

/// An undo doesn't wait for a leader if the member had none before: a start alone won't bring one.
fn without_leader_wait(context: &VerbContext<'_>, unit: &Unit<'_>, mut back: Action) -> Action {
    let found = context.view.cluster.members.get(context.call.host);
    let had_leader = matches!(found, Some(MemberProbe::Serving(status)) if status.leader != 0);
    if let Action::Service {
        state: ServiceState::Running | ServiceState::Restarted,
        wait_s,
        ..
    } = &mut back
        && unit.member.is_some()
        && !had_leader
    {
        *wait_s = 0;
    }
    back
}

/// The previous state of the service, and whether it started at boot if that changes.
fn previous_state(
    before: &ServiceFacts,
    state: ServiceState,
    enabled: Option<bool>,
) -> Option<(ServiceState, Option<bool>)> {
    let boot = enabled
        .filter(|wanted| *wanted != before.enabled)
        .map(|_| before.enabled);
    match (state, before.is_running()) {
        // The undo of changed files needs a restart or a reload, too.
        (ServiceState::Restarted | ServiceState::Reloaded, true) => Some((state, boot)),
        (_, true) => Some((ServiceState::Running, boot)),
        (_, false) => Some((ServiceState::Stopped, boot)),
    }
}
