//! The guards that the planner adds to those that a runbook requires.

mod unknown;

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::{MemberUse, Verb};
use runbook_model::action::Action;
use runbook_model::data::DISCARD_DATA;
use runbook_model::guard::{Guard, PlannedVerdict, evaluate};
use runbook_model::host::{ATTESTED_DEAD, HostName};
use runbook_model::installation::Hazard;
use runbook_model::plan::{Place, PlanItem, PlannedAction, PlannedGuard};
use runbook_model::pod::STOP_HOOK;
use runbook_model::program::LOSE_QUORUM;
use runbook_model::view::View;

use self::unknown::{missing_value_refusal, undecided_refusal};
use super::{PlanBuilder, pods, privileges, snapshot_warnings};
use crate::guards::{
    CORRUPT_SNAPSHOT, OTHER_CLUSTER, REPLACE_FILES_OVERRIDE, SEVERAL_CLUSTERS_OVERRIDE,
    WITHOUT_HASH_OVERRIDE, WITHOUT_LOGIN,
};
use crate::joining_names::{joining_hosts, with_old_name};
use crate::targets::join_names;
use crate::walk;

impl PlanBuilder<'_> {
    /// Completes the requirements of a plan whose steps are all known.
    pub(super) fn add_implied_guards(&mut self, requires: &mut Vec<PlannedGuard>) {
        requires.splice(0..0, self.access_refusal(requires));
        requires.extend(self.reachable_guard(requires));
        let is_installation = |g: &PlannedGuard| {
            g.demands(|guard| matches!(guard, Guard::InstallationMatches { .. }))
        };
        if !requires.iter().any(is_installation) {
            requires.extend(self.installation_guard());
        }
        requires.extend(self.restart_refusal());
        let as_root = privileges::guard(self.earlier_steps(), self.observed);
        requires.extend(as_root.map(|guard| self.implied_guard(guard, Place::default())));
        let undecided = std::mem::take(&mut self.undecided);
        for guard in undecided
            .into_iter()
            .map(undecided_refusal)
            .chain(std::mem::take(&mut self.certain_refusals))
        {
            if !requires.iter().any(|known| known.text == guard.text) {
                requires.push(guard);
            }
        }
        self.list_encryption_configs();
        for (guard, place) in &self.implied {
            requires.push(self.implied_guard(guard.clone(), *place));
        }
        drop_repeated_refusals(requires);
        // Any other refusal probably explains why the value is missing.
        if !requires.iter().any(PlannedGuard::refuses) {
            let refusal = missing_value_refusal(requires, &self.items);
            requires.extend(refusal);
        }
    }

    /// `replace-files` also restores an API server's encryption configuration. So a refusal that
    /// offers the override has to list that file, although the run would otherwise keep it.
    fn list_encryption_configs(&mut self) {
        if !walk::uses(self.prepared.request.checked, Verb::RestoreSecrets) {
            return;
        }
        for (guard, _) in &mut self.implied {
            if let Guard::ForeignFilesKept { files } = guard {
                for found in self.observed.snapshots.values() {
                    let mut kept =
                        snapshot_warnings::other_encryption_configs(found, &self.prediction.view);
                    kept.retain(|file| !files.contains(file));
                    files.append(&mut kept);
                }
            }
        }
    }

    /// Requires that the members on changed hosts are installed as the inventory describes.
    fn installation_guard(&self) -> Option<PlannedGuard> {
        let steps = self.items.iter().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step),
            _ => None,
        });
        let mut members = BTreeSet::new();
        let mut installs = BTreeSet::new();
        for work in steps.flat_map(|step| &step.work) {
            let Some(spec) = self.prepared.member(&work.host) else {
                continue;
            };
            let is_seen = !self.awaited.contains(&work.host);
            if is_seen && work.actions.iter().any(PlannedAction::changes_host) {
                members.insert(&work.host);
            }
            let unit = format!("/{}.service", spec.unit);
            let writes_unit = |a: &PlannedAction| match &a.action {
                Action::WriteFile { path, .. } => path.ends_with(&unit),
                _ => false,
            };
            if work.actions.iter().any(writes_unit) {
                installs.insert(&work.host);
            }
        }
        members.retain(|host| !self.is_only_renamed(host));
        let guard = Guard::InstallationMatches {
            installs: installs.intersection(&members).copied().cloned().collect(),
            members: members.into_iter().cloned().collect(),
        };
        let place = Place::default();
        let any =
            matches!(&guard, Guard::InstallationMatches { members, .. } if !members.is_empty());
        any.then(|| self.implied_guard(guard, place))
    }

    /// Refuses if etcd isn't installed as the inventory says on any member. If a run is refused,
    /// that's the first reason to show: the others are often only consequences of it.
    pub(super) fn installation_mismatch(&self) -> Option<PlannedGuard> {
        let members = self.prepared.members.iter().map(|m| &m.host);
        let runbook = self.prepared.request.checked;
        let only_uses_api =
            !walk::uses_verb_that(runbook, |rules| rules.member != MemberUse::Maintenance);
        let members = members.filter(|host| {
            let found = self.observed.installation_on_host(host);
            found.is_some_and(|found| {
                !only_uses_api || crate::verbs::runtime::is_checked_for_maintenance(&found)
            })
        });
        let members: Vec<_> = members.filter(|host| !self.is_only_renamed(host)).cloned().collect();
        let guard = Guard::InstallationMatches { installs: members.clone(), members };
        Some(self.implied_guard(guard, Place::default())).filter(PlannedGuard::refuses)
    }

    /// Whether the host's member joins under a new name, and is otherwise as the inventory describes it.
    fn is_only_renamed(&self, host: &HostName) -> bool {
        let guard = Guard::InstallationMatches {
            members: vec![host.clone()],
            installs: vec![host.clone()],
        };
        with_old_name(host, self.observed).is_some_and(|view| {
            joining_hosts(self.earlier_steps()).contains(host) && evaluate(&guard, &view).holds()
        })
    }

    /// Refuses if etcd doesn't let this machine do what the run needs. A run would find that out
    /// only after it has stopped a member.
    fn access_refusal(&self, requires: &[PlannedGuard]) -> Option<PlannedGuard> {
        let members = self.prepared.members.iter().map(|m| m.host.clone());
        let guard = Guard::AccessGranted { members: members.collect() };
        let changes = |item: &PlanItem| match item {
            PlanItem::Step(step) => step.changing_hosts().next().is_some(),
            _ => false,
        };
        let is_needed =
            requires.iter().any(PlannedGuard::refuses) || self.items.iter().any(changes);
        let planned = is_needed.then(|| self.implied_guard(guard, Place::default()));
        planned.filter(PlannedGuard::refuses)
    }

    /// Refuses a run that would stop or start a member that isn't ready for it.
    fn restart_refusal(&self) -> Option<PlannedGuard> {
        let verdict = PlannedVerdict::observed(Hazard::verdict(&self.hazards)?);
        let members: BTreeSet<_> = self.hazards.iter().map(|h| h.host.clone()).collect();
        let members = members.into_iter().collect();
        let guard = self.implied_guard(Guard::SafeToRestart { members }, Place::default());
        Some(PlannedGuard { verdict, ..guard })
    }

    /// Requires hosts to be reachable that no step can skip.
    fn reachable_guard(&self, requires: &[PlannedGuard]) -> Option<PlannedGuard> {
        let covered = |host: &HostName| {
            requires
                .iter()
                .any(|g| matches!(&g.guard, Guard::Reachable { hosts } if hosts.contains(host)))
        };
        let hosts: Vec<HostName> =
            self.required_hosts.iter().filter(|h| !covered(h)).cloned().collect();
        let place = Place::default();
        (!hosts.is_empty()).then(|| self.implied_guard(Guard::Reachable { hosts }, place))
    }

    pub(super) fn implied_guard(&self, guard: Guard, place: Place) -> PlannedGuard {
        let overrides = self.prepared.request.overrides;
        let planned = implied_guard(guard, self.observed, place, overrides);
        pods::defer(planned, self.observed)
    }
}

/// Several guards may miss the same programs. If one of them refuses and has no override, the plan
/// can never run, so the others would only repeat it, or offer an override that doesn't help.
fn drop_repeated_refusals(requires: &mut Vec<PlannedGuard>) {
    let misses_tools = |planned: &PlannedGuard| {
        planned.refuses()
            && matches!(planned.guard, Guard::SnapshotFits { .. } | Guard::ToolsPresent { .. })
    };
    let is_final =
        |planned: &&PlannedGuard| misses_tools(planned) && planned.override_name.is_none();
    let Some(kept) = requires.iter().find(is_final).cloned() else {
        return;
    };
    let cause =
        |verdict: &PlannedVerdict| verdict.prediction().unwrap_or(verdict.headline()).to_owned();
    requires.retain(|other| {
        *other == kept || !misses_tools(other) || cause(&other.verdict) != cause(&kept.verdict)
    });
}

/// A guard that the planner adds itself.
pub(crate) fn implied_guard(
    guard: Guard,
    view: &View,
    place: runbook_model::plan::Place,
    overrides: &BTreeMap<String, String>,
) -> PlannedGuard {
    let (text, override_name) = text_and_override(&guard);
    PlannedGuard {
        verdict: PlannedVerdict::new(&guard, evaluate(&guard, view)),
        guard,
        negated: false,
        text,
        otherwise: None,
        override_name: override_name.map(str::to_owned),
        overridden: override_name.and_then(|name| overrides.get(name).cloned()),
        warn_only: false,
        within_ms: None,
        place,
    }
}

/// How the plan shows a guard that it adds, and the override that lifts it.
// One arm per guard.
#[allow(clippy::too_many_lines)]
fn text_and_override(guard: &Guard) -> (String, Option<&'static str>) {
    let on = |name: &str, hosts: &[HostName]| format!("{name}({})", join_names(hosts));
    match guard {
        Guard::ToolsPresent { members, tools } => {
            let members = join_names(members);
            let tools = tools.join(", ");
            (format!("tools-present({members}, [{tools}])"), None)
        }
        Guard::Harmless { harm } => (harm.guard_name().to_owned(), Some(harm.override_name())),
        Guard::Reachable { hosts } => (on("reachable", hosts), None),
        Guard::ForeignFilesKept { files } => {
            let hosts: BTreeSet<_> = files.iter().map(|file| file.host.clone()).collect();
            let hosts: Vec<_> = hosts.into_iter().collect();
            (on("foreign-files-kept", &hosts), Some(REPLACE_FILES_OVERRIDE))
        }
        Guard::InstallationMatches { members, .. } => (on("installation-matches", members), None),
        Guard::CertificatesUsable { members } => (on("certificates-usable", members), None),
        Guard::NoStopHook { members } => (on("no-stop-hook", members), Some(STOP_HOOK)),
        Guard::OldVotersStopped { members } => {
            (on("old-voters-stopped", members), Some(ATTESTED_DEAD))
        }
        Guard::DefinitionKept { host, .. } => (format!("definition-kept({host})"), None),
        Guard::FilesUsable { members, .. } => (on("files-usable", members), Some(LOSE_QUORUM)),
        Guard::SafeToRestart { members } => (on("safe-to-restart", members), None),
        Guard::AccessGranted { members } => (on("access-granted", members), None),
        Guard::RunsAsRoot { hosts, .. } => (on("runs-as-root", hosts), None),
        Guard::SnapshotHashed { path } => {
            (format!("snapshot-hashed({path})"), Some(WITHOUT_HASH_OVERRIDE))
        }
        Guard::SnapshotOwned { path, .. } => {
            (format!("snapshot-owned({path})"), Some(OTHER_CLUSTER))
        }
        Guard::SnapshotUncorrupted { snapshot } => {
            (format!("snapshot-uncorrupted({snapshot})"), Some(CORRUPT_SNAPSHOT))
        }
        Guard::SnapshotWithinQuota { snapshot, .. } => {
            (format!("snapshot-within-quota({snapshot})"), None)
        }
        Guard::SnapshotGrantsAccess { path, .. } => {
            (format!("snapshot-grants-access({path})"), Some(WITHOUT_LOGIN))
        }
        Guard::ClusterHealthy { members } => (on("cluster-healthy", members), None),
        Guard::DataKept { stake } => (on("data-kept", &stake.hosts), Some(DISCARD_DATA)),
        Guard::OneCluster { members } => {
            (on("one-cluster", members), Some(SEVERAL_CLUSTERS_OVERRIDE))
        }
        Guard::RoomToDefragment { members } => (on("room-to-defragment", members), None),
        Guard::DiskFree { hosts, bytes, path } => {
            let bytes = runbook_model::units::bytes(*bytes);
            let path = path.as_deref().unwrap_or("the data directory");
            (format!("disk-free({}, {bytes}, {path})", join_names(hosts)), None)
        }
        // Runbooks write these. Where the planner adds one, the caller gives it a text.
        Guard::AllServing { .. }
        | Guard::AllStopped { .. }
        | Guard::AllUnlisted { .. }
        | Guard::AnyServing { .. }
        | Guard::BelowQuota { .. }
        | Guard::CertificatesServed { .. }
        | Guard::CertsRenewable { .. }
        | Guard::CertsValid { .. }
        | Guard::Chosen { .. }
        | Guard::ClocksAgree { .. }
        | Guard::ClusterAbsent { .. }
        | Guard::ClusterFormed { .. }
        | Guard::Condition { .. }
        | Guard::DataDirEmpty { .. }
        | Guard::DataFits { .. }
        | Guard::DataPresent { .. }
        | Guard::DataReadable { .. }
        | Guard::Downgradable { .. }
        | Guard::EtcdServersMatch { .. }
        | Guard::FitsSize { .. }
        | Guard::FsyncWithin { .. }
        | Guard::FurthestAhead { .. }
        | Guard::InventoryMatches { .. }
        | Guard::LatencyFits { .. }
        | Guard::MembersStartable { .. }
        | Guard::MembershipSettled { .. }
        | Guard::NoAlarm { .. }
        | Guard::NoCorruption { .. }
        | Guard::NoKnownFaults { .. }
        | Guard::PeersReachable { .. }
        | Guard::PortsFree { .. }
        | Guard::QuorumLost { .. }
        | Guard::QuorumSafe { .. }
        | Guard::RemovalSafe { .. }
        | Guard::Restartable { .. }
        | Guard::RestoredFrom { .. }
        | Guard::RevisionAtLeast { .. }
        | Guard::RevisionBumps { .. }
        | Guard::SameHash { .. }
        | Guard::SameVersion { .. }
        | Guard::SnapshotFits { .. }
        | Guard::SnapshotVerified { .. }
        | Guard::Succeeds { .. }
        | Guard::Upgradable { .. }
        | Guard::VersionRuns { .. }
        | Guard::Writable { .. } => (format!("{guard:?}"), None),
    }
}
