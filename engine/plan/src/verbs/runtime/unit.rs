//! Services that systemd runs.

use runbook_model::action::{Action, ProcessSpec, ServiceState};
use runbook_model::facts::ServiceFacts;
use runbook_model::host::ServiceManager;
use runbook_model::plan::Change;

use super::{Service, wait_s};
use crate::error::{PlanErrorKind, PlanResult};
use crate::verbs::{ActionDraft, VerbContext, changes, unchanged};

/// Stops, starts, restarts or reloads a unit, or the plain `process` that stands in for one.
pub(super) fn change_state(
    context: &VerbContext<'_>,
    unit: &Service<'_>,
    state: ServiceState,
    process: Option<ProcessSpec>,
) -> PlanResult<ActionDraft> {
    let call = &context.call;
    let manager = match process {
        Some(_) => ServiceManager::Process,
        None => ServiceManager::Systemd,
    };
    // Nothing would start a plain process at boot.
    let enabled = call.text("enabled")?.map(|word| word == "enabled");
    let enabled = enabled.filter(|_| process.is_none());
    let to = |state, enabled| Action::Service {
        unit: unit.name.clone(),
        manager,
        process: process.clone(),
        state,
        enabled,
        wait_s: wait_s(context),
    };
    let found = context.facts.services.get(&unit.name);
    if manager == ServiceManager::Systemd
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
    let change = service_change(found, manager, state, enabled);
    let undo = match (&change, found) {
        (Change::None { .. }, _) | (_, None) => Vec::new(),
        (_, Some(before)) => previous_state(before, state, enabled)
            .map(|(state, enabled)| to(state, enabled))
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

/// A package that the run installs may bring the unit's `ExecReload`.
pub(super) fn can_reload(context: &VerbContext<'_>, name: &str) -> bool {
    let found = context.facts.services.get(name);
    !found.is_some_and(|unit| unit.exists && unit.lacks_reload) || context.has_new_packages()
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
        return Change::Unknown { why: "the service wasn't checked".to_owned() };
    };
    let mut parts = Vec::new();
    let current = match manager {
        // A plain process is known only by its pid file.
        ServiceManager::Process if !found.is_running() => "stopped",
        ServiceManager::Systemd | ServiceManager::Process => current_state(found),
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
    if !parts.is_empty() { changes(parts.join(", ")) } else { unchanged(current) }
}

/// The previous state of the service, and whether it started at boot if that changes.
fn previous_state(
    before: &ServiceFacts,
    state: ServiceState,
    enabled: Option<bool>,
) -> Option<(ServiceState, Option<bool>)> {
    let boot = enabled.filter(|wanted| *wanted != before.enabled).map(|_| before.enabled);
    match (state, before.is_running()) {
        // The undo of changed files needs a restart or a reload, too.
        (ServiceState::Restarted | ServiceState::Reloaded, true) => Some((state, boot)),
        (_, true) => Some((ServiceState::Running, boot)),
        (_, false) => Some((ServiceState::Stopped, boot)),
    }
}
