//! What differs between units, plain processes, static pods, containers and pods. Other parts of the
//! planner ask the questions of `Platform` and `Runtime`, unless they are only about pods.
//!
//! Other engines and distributions are planned like units: `installation-matches` refuses such a plan,
//! and says what to use instead.

// The compiler has to list every place that a new runtime concerns.
#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

mod container;
mod distribution;
mod pod;
mod process;
mod static_pod;
mod unit;

use runbook_dsl::catalogue::Verb;
use runbook_model::action::{Action, ServiceState};
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::{ProbeRequest, ServiceQuery};
use runbook_model::host::{MemberSpec, ServiceManager};
use runbook_model::installation::{Installation, Runtime, SettingsOwner};

pub(super) use self::distribution::missing_for_new_host;
use super::{ActionDraft, VerbCall, VerbContext, Work, with_content};
use crate::error::PlanResult;
use crate::{member, paths};

/// Seconds to wait at least: nothing starts immediately.
const MIN_WAIT_S: u64 = 10;

/// A service of a host.
pub(super) struct Service<'a> {
    pub(super) name: String,
    /// Set if it is the member's own service.
    pub(super) member: Option<&'a MemberSpec>,
}

pub(super) fn service_needs(service: &Service<'_>) -> ProbeRequest {
    let member = service.member;
    let process = member.filter(|member| member.manager == ServiceManager::Process);
    ProbeRequest {
        services: vec![ServiceQuery {
            unit: service.name.clone(),
            manager: member.map_or(ServiceManager::Systemd, |member| member.manager),
            run_dir: process.map(MemberSpec::run_dir),
        }],
        dependents_of: member.is_none().then(|| service.name.clone()).into_iter().collect(),
        // systemd reports what a unit reads. For a plain process, the file has to be read.
        files: process.map(|m| with_content(m.config.clone())).into_iter().collect(),
        // A plain process is started through its binary.
        tools: process.is_some(),
        pod_obstacles: member.is_some_and(|member| member.is_pod),
        bin_dirs: member.and_then(|m| m.bin_dir.clone()).into_iter().collect(),
        ..ProbeRequest::default()
    }
}

/// Stops, starts, restarts or reloads a service.
pub(super) fn change_state(
    context: &VerbContext<'_>,
    service: &Service<'_>,
    state: ServiceState,
) -> PlanResult<ActionDraft> {
    let installation = service.member.map(|member| context.installation(member));
    let other = || Runtime::of_service(context.facts, &service.name);
    let mut draft = match installation.map_or_else(other, |found| found.runtime) {
        Runtime::StaticPod(pod) => Ok(static_pod::change_state(context, &service.name, pod, state)),
        Runtime::Process => {
            let process = installation.as_ref().map(process::spec);
            unit::change_state(context, service, state, process)
        }
        Runtime::Container(found) => {
            Ok(container::change_state(context, context.call.member()?, found, state))
        }
        Runtime::Pod(found) => Ok(pod::change_state(context, context.call.member()?, found, state)),
        Runtime::Unit | Runtime::Unmanaged(_) | Runtime::Embedded(_) => {
            unit::change_state(context, service, state, None)
        }
    }?;
    if service.member.is_some() {
        skip_leader_wait(context, &mut draft.undo);
    }
    Ok(draft)
}

/// What happens instead of a verb, if the member's runtime rules the verb out.
pub(crate) fn instead_of(verb: Verb, context: &VerbContext<'_>) -> PlanResult<Option<Work>> {
    match context.call.member.filter(|spec| SettingsOwner::of(spec) == SettingsOwner::Fixed) {
        Some(spec) if spec.is_pod => pod::instead_of(verb, context, spec),
        Some(spec) => container::instead_of(verb, context, spec),
        None => Ok(None),
    }
}

/// An undo doesn't wait for a member that had no leader before: a start alone won't bring one, and
/// it may have been crashing.
fn skip_leader_wait(context: &VerbContext<'_>, undo: &mut [Action]) {
    let found = context.view.cluster.members.get(context.call.host);
    if matches!(found, Some(MemberProbe::Serving(status)) if status.leader != 0) {
        return;
    }
    for action in undo {
        let is_pod = action.static_pod().is_some();
        if let Some((state, wait_s)) = action.service_state_mut() {
            match state {
                // A pod's restart has to wait for its stop.
                ServiceState::Restarted if is_pod => {}
                ServiceState::Running | ServiceState::Restarted => *wait_s = 0,
                ServiceState::Stopped | ServiceState::Reloaded => {}
            }
        }
    }
}

/// etcd and static pods only read their settings when they start.
pub(super) fn can_reload(context: &VerbContext<'_>, service: &Service<'_>) -> bool {
    service.member.is_none()
        && match Runtime::of_service(context.facts, &service.name) {
            Runtime::Unit => unit::can_reload(context, &service.name),
            Runtime::Process
            | Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => false,
        }
}

/// Seconds to wait for a service.
fn wait_s(context: &VerbContext<'_>) -> u64 {
    (context.timeout_ms / 1000).max(MIN_WAIT_S)
}

/// Whether there is something that could start the member, or that isn't known.
pub(super) fn may_exist(installation: &Installation<'_>) -> bool {
    match installation.runtime {
        Runtime::Process => process::exists(installation),
        Runtime::Unit
        | Runtime::StaticPod(_)
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => installation.service().is_none_or(|service| service.exists),
    }
}

/// What [`install`] has to know, besides the member's service.
pub(super) fn install_needs(call: &VerbCall<'_>, spec: &MemberSpec) -> ProbeRequest {
    let manifest = static_pod::staging_path(call, spec);
    let dir = manifest.iter().map(|path| paths::parent(path).to_owned());
    ProbeRequest {
        dirs: dir.collect(),
        files: manifest.into_iter().map(with_content).collect(),
        ..ProbeRequest::default()
    }
}

/// `install etcd` where the binaries are in an image. None if they belong on the host.
pub(super) fn install(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<PlanResult<Work>> {
    match context.installation(spec).runtime {
        Runtime::StaticPod(_) => Some(static_pod::install(context, spec)),
        Runtime::Unit
        | Runtime::Process
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => {
            let path = static_pod::staging_path(&context.call, spec)?;
            Some(static_pod::create(context, spec, &path))
        }
    }
}

/// One of etcd's tools, which an earlier step of the run installs.
pub(super) enum LaterTool {
    Path(String),
    /// A script that sets `TOOL` to its path, and the script's variables.
    Found {
        script: String,
        env: Vec<(String, String)>,
    },
}

/// Where a tool will be once this version is installed; none if the host can't run it there.
pub(super) fn later_tool(
    installation: &Installation<'_>,
    name: &str,
    version: &str,
) -> Option<LaterTool> {
    match installation.runtime {
        Runtime::StaticPod(_) => static_pod::later_tool(installation, name, version),
        Runtime::Unit
        | Runtime::Process
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => {
            let etcd = member::binary(installation.spec, Some(installation.facts), "etcd");
            Some(LaterTool::Path(format!("{}/{name}", paths::parent(&etcd))))
        }
    }
}

/// Whether only root can reach the member's binaries, because they are in an image.
pub(crate) fn binaries_need_root(installation: &Installation<'_>) -> bool {
    match installation.runtime {
        Runtime::StaticPod(_) | Runtime::Container(_) => true,
        Runtime::Unit
        | Runtime::Process
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => false,
    }
}

/// False if the member's user is only a number, or only exists while its unit runs.
pub(super) fn needs_account(installation: &Installation<'_>) -> bool {
    installation.spec.user.parse::<u32>().is_err() && !installation.has_dynamic_user()
}

/// Whether new data gets the owner of its directory, because the member's user has no fixed number.
pub(super) fn keeps_owner(installation: &Installation<'_>) -> bool {
    installation.has_dynamic_user()
        || matches!(installation.runtime, Runtime::Container(found) if found.keeps_owner)
        || matches!(installation.runtime, Runtime::Pod(_))
}

/// Why the member needs no user of its own.
pub(super) fn without_user(installation: &Installation<'_>) -> Option<String> {
    let owner = member::owner(installation.spec, Some(installation.facts));
    if !needs_account(installation) {
        return Some(format!("no user is created: etcd runs as `{owner}`, which needs no account"));
    }
    match installation.runtime {
        Runtime::Process => {
            Some(format!("no user is created: etcd runs as a plain process of `{owner}`"))
        }
        Runtime::Unit
        | Runtime::StaticPod(_)
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => None,
    }
}

/// What happens instead of writing the unit file `dest` on a member's host; none if it is written.
/// `is_members` says whether it is the member's unit, from runbook's template.
pub(super) fn instead_of_unit(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    dest: &str,
    is_members: bool,
) -> Option<Work> {
    let why = match context.installation(spec).runtime {
        // The inventory has asked for that, so it is no news.
        Runtime::Process if is_members => return Some(Work::default()),
        Runtime::Process => "etcd runs as a plain process, without systemd",
        _ if !is_members || context.writes_own_files(spec) => return None,
        Runtime::StaticPod(_) | Runtime::Container(_) | Runtime::Pod(_) => {
            return Some(Work::default());
        }
        Runtime::Unit | Runtime::Unmanaged(_) | Runtime::Embedded(_) => {
            "another tool installed etcd, and its unit is kept"
        }
    };
    Some(Work::skipped(format!("{dest} is not written: {why}")))
}

/// Whether the member can get runbook's own unit and settings file, or why not.
pub(super) fn is_convertible(installation: &Installation<'_>) -> Result<(), &'static str> {
    match installation.runtime {
        Runtime::StaticPod(_) => Err("the kubelet runs etcd in a static pod"),
        Runtime::Container(_) | Runtime::Pod(_) => Err("etcd runs in a container"),
        Runtime::Unit | Runtime::Process | Runtime::Unmanaged(_) | Runtime::Embedded(_) => Ok(()),
    }
}

/// The file that restarts the member as soon as it changes: the manifest of a static pod.
pub(super) fn watched_file<'a>(installation: &Installation<'a>) -> Option<&'a str> {
    match installation.runtime {
        Runtime::StaticPod(pod) => Some(&pod.manifest),
        Runtime::Unit
        | Runtime::Process
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => None,
    }
}

/// Where one of the member's settings files is now: a run moves a manifest to stop its pod.
pub(super) fn place(installation: &Installation<'_>, path: &str) -> String {
    match installation.runtime {
        Runtime::StaticPod(pod) if pod.manifest == path => pod.path(),
        Runtime::StaticPod(_)
        | Runtime::Unit
        | Runtime::Process
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => path.to_owned(),
    }
}

/// The stop that has to come before the member's settings change. The kubelet would restart a pod at
/// once, whatever state the other members are in.
pub(super) fn stop_before_edit(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> Option<ActionDraft> {
    match context.installation(spec).runtime {
        Runtime::StaticPod(pod) => pod
            .moved_to
            .is_none()
            .then(|| static_pod::change_state(context, &spec.unit, pod, ServiceState::Stopped)),
        Runtime::Unit
        | Runtime::Process
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => None,
    }
}

/// Whether a runbook that only uses etcd's API has to pass `installation-matches`. That guard refuses
/// every distribution, although maintenance works there.
pub(crate) const fn is_checked_for_maintenance(installation: &Installation<'_>) -> bool {
    match installation.runtime {
        Runtime::Embedded(_) => false,
        Runtime::Unit
        | Runtime::Process
        | Runtime::StaticPod(_)
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_) => true,
    }
}
