//! The checks around every stop and start of a member. They follow from a plan's actions, so no
//! runbook can leave them out.
//!
//! Before a stop or start, the guard `safe-to-restart` looks for surprises in the next start, such
//! as a unit file that systemd hasn't loaded, a second manifest, or `force-new-cluster`. It has no
//! override, because the runbook can fix the cause in an earlier line. After a start, etcd must run
//! with the settings and the version that the run gave it, before the run moves to the next member.

use runbook_etcd::redaction::is_public;
use runbook_etcd::{FlagClass, Format, Settings, SettingsFile};

use super::{Hazard, Installation, Runtime};
use crate::action::{Action, ServiceState};
use crate::cluster::DEFAULT_QUOTA;
use crate::effects;
use crate::facts::HostFacts;
use crate::host::{HostName, MemberSpec};
use crate::patch::CHANGED_HELP;
use crate::plan::{Change, Plan, PlannedAction};
use crate::units::bytes;
use crate::version::Version;
use crate::view::View;

/// The service whose state an action changes, and its new state.
fn state_change(planned: &PlannedAction) -> Option<(&str, ServiceState)> {
    planned.action.service_state().filter(|_| planned.may_change())
}

/// Whether an action stops the member or a static pod, even if only to start it again.
pub fn stops_service(planned: &PlannedAction, member: Option<&MemberSpec>) -> bool {
    let is_pod = planned.action.static_pod().is_some();
    match state_change(planned) {
        Some((name, ServiceState::Stopped | ServiceState::Restarted)) => {
            is_pod || member.is_some_and(|spec| spec.unit == name)
        }
        _ => member.is_some() && planned.action.is_reboot() && planned.may_change(),
    }
}

/// What would go wrong at the first unsafe stop or start among a host's actions. Earlier actions
/// count, so a step may fix a setting and then restart. After a program with unknown effects, nothing
/// is known. `facts` describe the host before the first action.
pub fn hazards_of_work(
    view: &View,
    host: &HostName,
    mut facts: HostFacts,
    actions: &[PlannedAction],
) -> Vec<Hazard> {
    for planned in actions.iter().take_while(|planned| !is_program(planned)) {
        let hazards = hazards_of_action(view, host, &facts, planned);
        if !hazards.is_empty() {
            return hazards;
        }
        effects::apply(&mut facts, &planned.action);
    }
    Vec::new()
}

/// Whether it is a runbook's own program that may change anything.
pub fn is_program(planned: &PlannedAction) -> bool {
    matches!(planned.action, Action::Shell { .. })
        && matches!(planned.change, Change::Opaque | Change::Changes { .. })
}

fn hazards_of_action(
    view: &View,
    host: &HostName,
    facts: &HostFacts,
    planned: &PlannedAction,
) -> Vec<Hazard> {
    // Otherwise the edit would fail only after the member has stopped.
    if let Some((path, patch)) = planned.action.patch()
        && let Some(digest) = facts.files.get(path).and_then(|file| file.sha256.as_ref())
        && patch.conflicts_with(digest)
    {
        return vec![Hazard {
            host: host.clone(),
            what: format!("{} has changed since the plan was made", file_name(path)),
            help: CHANGED_HELP.to_owned(),
            command: None,
        }];
    }
    let member = view.specs.get(host);
    let of_pod = member.filter(|spec| spec.is_pod).map(|spec| Installation::new(spec, facts, view));
    let of_pod = of_pod.map(|found| found.pod_hazards(&planned.action));
    if let Some(hazards) = of_pod.filter(|hazards| !hazards.is_empty()) {
        return hazards;
    }
    let reboot = member.filter(|_| planned.action.is_reboot() && planned.may_change());
    let reboot = reboot.map(|spec| (spec.unit.as_str(), ServiceState::Restarted));
    let Some((name, state)) = state_change(planned).or(reboot) else {
        return Vec::new();
    };
    let Some(spec) = member.filter(|spec| spec.unit == name) else {
        return match Runtime::of_service(facts, name) {
            Runtime::StaticPod(pod) => Hazard::of_pod(host, pod).into_iter().collect(),
            Runtime::Unit
            | Runtime::Process
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => Vec::new(),
        };
    };
    let installation = Installation::new(spec, facts, view);
    if let Some(hazard) = installation.container_hazard(&planned.action) {
        return vec![hazard];
    }
    let runs = installation.service().is_some_and(|s| s.is_running());
    match (state, runs) {
        (ServiceState::Running, true) | (ServiceState::Stopped, false) => Vec::new(),
        // An undo would start it again.
        (ServiceState::Stopped, true) => installation.hazards(),
        _ => {
            let mut hazards = [installation.hazards(), installation.start_failures()].concat();
            hazards.extend(lowered_quota(view, &installation));
            hazards.extend(dangerous_drop_in(view, &installation));
            hazards
        }
    }
}

/// The settings of the next start lack the drop-ins that systemd hasn't loaded yet. Without quorum,
/// such a file may be the author's way to recover the cluster.
fn dangerous_drop_in(view: &View, installation: &Installation<'_>) -> Option<Hazard> {
    if !view.quorum().holds() || view.quorum().voters < 2 {
        return None;
    }

    let directory = format!("/systemd/system/{}.service.d/", installation.spec.unit);
    let loaded = installation.start_settings();
    let mut drop_ins = installation
        .facts
        .files
        .iter()
        .filter(|(path, _)| path.contains(&directory) && path.ends_with(".conf"));
    drop_ins.find_map(|(path, file)| {
        let settings = SettingsFile::new(path, Format::Unit, file.content.as_deref()?).settings().ok()?;
        let (flag, _) = settings.iter().find(|(flag, _)| {
            FlagClass::of(flag) == FlagClass::Dangerous && settings.is_on(flag) && loaded.get(flag).is_none()
        })?;
        Some(Hazard {
            host: installation.spec.host.clone(),
            what: format!("{path} would set `{flag}`, so the member would throw all others out of a working cluster"),
            help: format!("remove `{flag}` from the drop-in that the runbook writes"),
            command: None,
        })
    })
}

/// The first write after such a start would raise an alarm in the whole cluster, which no undo clears.
fn lowered_quota(view: &View, installation: &Installation<'_>) -> Option<Hazard> {
    let quota_of = |settings: &Settings| {
        let quota = settings.get("quota-backend-bytes").and_then(|text| text.parse().ok());
        quota.filter(|bytes| *bytes != 0).unwrap_or(DEFAULT_QUOTA)
    };
    let host = &installation.spec.host;
    let size = view.cluster.status(host)?.db_size.unsigned_abs();
    let quota = quota_of(&installation.start_settings());
    (quota <= size && quota < quota_of(installation.running_settings()?)).then(|| Hazard {
        host: host.clone(),
        what: format!(
            "its next start lowers the quota to {}, but its database has {}, so all writes would stop",
            bytes(quota),
            bytes(size)
        ),
        help: "choose a larger quota, or run `maintain.etcdrb` first".to_owned(),
        command: None,
    })
}

/// What a member must run with after a step has started it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedStart {
    /// The names of the files that the run has written by then.
    files: Vec<String>,
    /// The version that the run has installed by then.
    version: Option<Version>,
}

impl PlannedStart {
    /// None if the step doesn't start the host's member, or the run gave it nothing new.
    pub fn of(plan: &Plan, step: usize, host: &HostName) -> Option<Self> {
        let spec = plan.members.get(host)?;
        let steps = plan.steps().filter(|earlier| earlier.number <= step);
        let work = steps.flat_map(|s| s.work.iter().map(move |work| (s.number, work)));
        let work = work.filter(|(_, work)| work.host == *host);
        let actions = work.flat_map(|(number, w)| w.actions.iter().map(move |a| (number, a)));
        let mut so_far = Self::default();
        let mut started = None;
        for (number, planned) in actions.filter(|(_, planned)| planned.may_change()) {
            match &planned.action {
                Action::WriteFile { path, .. } | Action::Line { path, .. } => {
                    // What changes after the start is for the next one.
                    started = started.filter(|_| !is_settings_file(spec, path));
                    let path = Some(path).filter(|path| is_settings_file(spec, path));
                    so_far.files.extend(path.map(|path| file_name(path).to_owned()));
                }
                Action::InstallArchive { version, .. } => {
                    so_far.version = version.as_deref().and_then(Version::parse);
                }
                Action::InstallPackages { packages } => {
                    let mut versions = packages.iter().filter_map(|(_, v)| v.as_deref());
                    so_far.version = versions.find_map(Version::parse);
                }
                _ if number == step && starts(planned, spec) => started = Some(so_far.clone()),
                _ => {}
            }
        }
        started.filter(|start| *start != Self::default())
    }

    /// How the running member differs from the plan. What the view doesn't show isn't reported.
    pub fn difference(&self, view: &View, host: &HostName) -> Option<String> {
        let installation = view.installation_on_host(host)?;
        let runs = view.status_of(host).and_then(|s| Version::parse(&s.version));
        if let (Some(planned), Some(runs)) = (self.version, runs)
            && planned != runs
        {
            return Some(format!(
                "`{host}` runs etcd {runs}, but the run installed {planned}: its service starts another program; make it start the installed one"
            ));
        }
        let running = installation.running_settings()?;
        let planned = installation.start_settings();
        let (flag, setting) = planned.iter().find(|(flag, setting)| {
            let file = setting.source.rsplit_once(':').map(|(path, _)| file_name(path));
            let actual = running.get(flag);
            file.is_some_and(|file| self.files.iter().any(|written| written == file))
                && !flag.starts_with("initial-")
                && is_literal(&setting.value)
                && is_public(flag, &setting.value)
                && actual.is_none_or(|actual| is_public(flag, actual))
                && actual.is_none_or(|actual| is_literal(actual) && actual != setting.value)
        })?;
        let actual = match running.get(flag) {
            Some(value) => format!("with `{flag}={value}`"),
            None => format!("without `{flag}`"),
        };
        Some(format!(
            "`{host}` runs {actual}, but {} sets it to `{}`: something else decides how etcd starts there, such as a script; make it use that file",
            setting.source, setting.value
        ))
    }
}

/// systemd, the kubelet or a shell may change other values before etcd gets them.
pub(crate) fn is_literal(value: &str) -> bool {
    !value.contains(['$', '%', '"', '\'', '\\', ' '])
}

/// A stopped pod's manifest is edited in another directory, so files are compared by name.
fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_settings_file(spec: &MemberSpec, path: &str) -> bool {
    let mut files = spec.settings_files.iter().chain([&spec.config]);
    files.any(|file| file_name(file) == file_name(path))
}

/// Whether an action gives the member a new process. Enabling a running unit doesn't.
fn starts(planned: &PlannedAction, spec: &MemberSpec) -> bool {
    let stops = |undo: &Action| matches!(undo.service_state(), Some((_, ServiceState::Stopped)));
    match state_change(planned) {
        Some((name, ServiceState::Restarted)) => name == spec.unit,
        Some((name, ServiceState::Running)) => name == spec.unit && planned.undo.iter().any(stops),
        _ => false,
    }
}
