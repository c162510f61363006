//! Turns a plan into its rehearsal, which runs while the cluster is running.
//!
//! Work on the run's own files is done as planned. The data is restored into a copy, which is
//! started separately and compared with the snapshot. Everything else is left out and listed.

use std::collections::BTreeMap;

use runbook_model::action::{Action, Rehearsal, ServiceState};
use runbook_model::cluster::DEFAULT_QUOTA;
use runbook_model::facts::DataDirOrigin;
use runbook_model::forecast::Forecast;
use runbook_model::guard::{Guard, InRehearsal, PlannedVerdict, evaluate};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::{
    Change, HostWork, OnFailure, Place, Plan, PlanItem, PlanStep, PlannedAction, PlannedGuard,
};
use runbook_model::reasons::SkipReason;
use runbook_model::view::{SnapshotFacts, View};
use runbook_snapshot::ids;

use crate::build::implied_guards::implied_guard;
use crate::verbs::runtime::binaries_need_root;
use crate::verbs::{changes, programs};
use crate::{member, recovery_gaps};

/// The copy's peer URL. Nothing listens there: a single member has no peers.
const PEER_URL: &str = "http://127.0.0.1:1";

/// Seconds to wait for the copy's start, if the runbook sets no limit for its members.
const DEFAULT_WAIT_S: u64 = 300;

/// Time limit for reading the copy back and for removing it, in milliseconds.
const READ_TIMEOUT_MS: u64 = 120_000;

/// Why a plan can't be rehearsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RehearseError {
    /// It doesn't restore a data directory.
    #[error("`{runbook}` has nothing to rehearse: it doesn't restore a data directory")]
    NothingToRestore { runbook: String },
    #[error(
        "`{host}` is a pod, where nothing can be rehearsed; a restore tests its snapshot there before it stops a member"
    )]
    Pod { host: HostName },
    /// A token and peer URL that give no cluster id.
    #[error("the cluster id for the copy on `{host}` is unknown: {why}")]
    Id { host: HostName, why: String },
}

/// The view without records of earlier restores, so that a snapshot can be rehearsed even if it was
/// already restored.
pub fn without_restore_records(view: &View) -> View {
    let mut view = view.clone();
    for facts in view.hosts.values_mut().flatten() {
        for dir in facts.data_dirs.values_mut() {
            dir.origin = None;
        }
    }
    view
}

/// The cluster's name in a rehearsal. It has its own lock, so that a rehearsal never blocks a real
/// run.
pub fn rehearsal_cluster(cluster: &str) -> String {
    format!("{cluster} (rehearsal)")
}

/// Plans the rehearsal of a plan on the observed state.
///
/// # Errors
/// The plan has nothing to rehearse.
pub fn rehearse(plan: &Plan, view: &View) -> Result<Plan, RehearseError> {
    if let Some(spec) = plan.members.values().find(|spec| !spec.platform().has_own_host()) {
        let host = spec.host.clone();
        return Err(RehearseError::Pod { host });
    }
    let builder = RehearsalBuilder { plan, view };
    let mut steps = Vec::new();
    let mut has_copy = false;
    for step in plan.steps() {
        let restores = step.work.iter().any(|w| w.actions.iter().any(is_restore));
        if step.skipped.is_some() {
            steps.push(step.clone());
        } else if step.role.is_beside_work() {
            steps.push(omit(step));
        } else if restores {
            has_copy = true;
            steps.extend(builder.copy_steps(step)?);
            steps.extend(other_work(step));
        } else if !step.work.is_empty() && step.work.iter().all(|w| builder.is_harmless(w)) {
            steps.push(builder.keep(step));
        } else {
            steps.push(omit(step));
        }
    }
    if !has_copy {
        return Err(RehearseError::NothingToRestore { runbook: plan.runbook.clone() });
    }
    for (index, step) in steps.iter_mut().enumerate() {
        step.number = index + 1;
        step.role = Default::default();
        step.quorum_after = plan.quorum_before;
    }
    let mut rehearsal = Plan {
        runbook: format!("rehearse {}", plan.runbook),
        about: "Runs what it can while the cluster is running. Nothing in the cluster is stopped or changed.".to_owned(),
        cluster: rehearsal_cluster(&plan.cluster),
        locks: BTreeMap::new(),
        converged: None,
        then: Vec::new(),
        requires: builder.requires(&steps),
        items: steps
            .into_iter()
            .map(|step| PlanItem::Step(Box::new(step)))
            .collect(),
        on_failure: OnFailure::Rollback, failure_steps: Vec::new(),
        warnings: builder.warnings(),
        details: in_real_run(&plan.details),
        losses: Vec::new(),
        forecast: Forecast { backup: plan.forecast.backup.clone(), ..Forecast::default() },
        ..plan.clone()
    };
    crate::restore_once::connect(&mut rehearsal);
    Ok(rehearsal)
}

fn is_restore(planned: &PlannedAction) -> bool {
    matches!(planned.action, Action::RestoreDataDir { .. })
}

/// The other work of a restoring step, which is left out.
fn other_work(step: &PlanStep) -> Option<PlanStep> {
    let mut rest = step.clone();
    for work in &mut rest.work {
        work.actions.retain(|a| !is_restore(a));
    }
    let any = rest.work.iter().any(|w| !w.actions.is_empty());
    any.then(|| omit(&rest))
}

/// Leaves out a step that would change the running cluster, and lists what it would do.
fn omit(step: &PlanStep) -> PlanStep {
    let mut summaries: Vec<&str> = Vec::new();
    for planned in step.work.iter().flat_map(|w| &w.actions) {
        if !summaries.contains(&planned.summary.as_str()) {
            summaries.push(&planned.summary);
        }
    }
    if summaries.is_empty() {
        summaries.push("its hosts are unreachable");
    }
    PlanStep {
        skipped: Some(SkipReason::NotRehearsed { would_do: summaries.join(", ") }),
        requires: Vec::new(),
        ensures: Vec::new(),
        work: Vec::new(),
        ..step.clone()
    }
}

struct RehearsalBuilder<'a> {
    plan: &'a Plan,
    view: &'a View,
}

impl RehearsalBuilder<'_> {
    /// Whether the work touches only what the run itself creates.
    fn is_harmless(&self, work: &HostWork) -> bool {
        let mut actions = work.actions.iter();
        actions.all(|planned| planned.action.is_scratch_work(&self.plan.run))
    }

    /// The guards that a rehearsal needs. Those that protect the running cluster don't apply.
    fn guards(&self, all: &[PlannedGuard]) -> Vec<PlannedGuard> {
        let mut kept: Vec<_> = all.iter().filter(|g| self.applies(g)).cloned().collect();
        for guard in &mut kept {
            if let Guard::DiskFree { bytes, .. } = &mut guard.guard {
                *bytes = bytes.saturating_mul(2);
                guard.text += " twice, so that a real run has space next to the rehearsal";
            }
            if guard.within_ms.is_none()
                && guard.missing_value().is_none()
                && self.plan.requires.iter().any(|g| g.place == guard.place)
            {
                guard.verdict =
                    PlannedVerdict::new(&guard.guard, evaluate(&guard.guard, self.view));
            }
        }
        kept
    }

    /// Whether a guard checks the snapshot, or that hosts can receive and test it.
    fn applies(&self, guard: &PlannedGuard) -> bool {
        let is_needed = |part: &Guard| match part {
            Guard::Reachable { hosts } => hosts.iter().any(|h| self.plan.members.contains_key(h)),
            other => other.rules().in_rehearsal == InRehearsal::Kept,
        };
        // The plan no longer says what such a guard checks, and it refuses the real run anyway.
        if guard.missing_value().is_some() && guard.refuses() {
            return true;
        }
        // A condition that also demands something else, such as lost quorum, would refuse a rehearsal.
        guard.demands(is_needed) && guard.guard.built_ins().into_iter().all(is_needed)
    }

    fn requires(&self, steps: &[PlanStep]) -> Vec<PlannedGuard> {
        let mut kept = self.guards(&self.plan.requires);
        let tools = Guard::ToolsPresent {
            members: self.members(),
            tools: vec!["etcd".to_owned(), "etcdctl".to_owned()],
        };
        let work = steps.iter().flat_map(|step| &step.work);
        let missing = work.filter_map(|work| {
            let spec = self.plan.members.get(&work.host)?;
            let facts = self.view.facts(&work.host)?;
            let actions = work.actions.iter().map(|planned| &planned.action);
            Some(programs::missing(actions, spec, facts))
        });
        let none = BTreeMap::new();
        let implied = std::iter::once(tools).chain(missing.flatten());
        kept.extend(implied.map(|guard| implied_guard(guard, self.view, Place::default(), &none)));
        kept
    }

    /// The hosts that get a copy.
    fn members(&self) -> Vec<HostName> {
        let work = self.plan.steps().flat_map(|s| &s.work);
        work.filter(|w| w.actions.iter().any(is_restore)).map(|w| w.host.clone()).collect()
    }

    fn warnings(&self) -> Vec<String> {
        let mut out = in_real_run(&self.plan.warnings);
        // The copies have settings of their own, so they may start where the members wouldn't.
        let refusing = self.plan.requires.iter().filter(|g| g.refuses());
        let refusals = refusing.filter(|g| g.guard.rules().in_rehearsal == InRehearsal::Reported);
        out.extend(refusals.map(|g| format!("a real run is refused: {}", g.verdict.headline())));
        if self.view.snapshots.values().any(|s| s.auth_enabled) {
            out.push(
                "the snapshot has authentication enabled: the copies are started, but their keys aren't counted, because that needs a login"
                    .to_owned(),
            );
        }
        out.extend(recovery_gaps::of(self.view));
        out
    }

    fn keep(&self, step: &PlanStep) -> PlanStep {
        PlanStep { requires: self.guards(&step.requires), ensures: Vec::new(), ..step.clone() }
    }

    /// The steps that replace a restoring step: restore, start, read back and remove a copy.
    fn copy_steps(&self, step: &PlanStep) -> Result<Vec<PlanStep>, RehearseError> {
        let wait_s = self.wait_s();
        let mut steps: [Vec<HostWork>; 4] = Default::default();
        for work in &step.work {
            let (Some(spec), Some(restore)) =
                (self.plan.members.get(&work.host), work.actions.iter().find(|a| is_restore(a)))
            else {
                continue;
            };
            let parts = self.copy_actions(spec, restore, wait_s)?;
            for (all, actions) in steps.iter_mut().zip(parts) {
                all.push(HostWork { host: work.host.clone(), actions });
            }
        }
        let [restore, start, read, remove] = steps;
        let part = |title: &str, timeout_ms: u64, work: Vec<HostWork>| PlanStep {
            title: title.to_owned(),
            timeout_ms,
            work,
            requires: Vec::new(),
            ..self.keep(step)
        };
        Ok(vec![
            PlanStep {
                requires: self.guards(&step.requires),
                ..part("Restore a copy next to the data", step.timeout_ms, restore)
            },
            part("Start the copy", (wait_s + 30) * 1_000, start),
            part("Read the copy back", READ_TIMEOUT_MS, read),
            part("Remove the copy", READ_TIMEOUT_MS, remove),
        ])
    }

    /// The runbook's time limit for the start of its members, in seconds.
    fn wait_s(&self) -> u64 {
        let units: Vec<&str> = self.plan.members.values().map(|m| m.unit.as_str()).collect();
        let starts = |step: &&PlanStep| {
            let actions = step.work.iter().flat_map(|w| &w.actions);
            actions.clone().any(|a| {
                matches!(a.action.service_state(), Some((unit, ServiceState::Running)) if units.contains(&unit))
            })
        };
        let step = self.plan.steps().find(starts);
        step.map_or(DEFAULT_WAIT_S, |s| (s.timeout_ms / 1_000).max(10))
    }

    /// The actions on one host, for each step of [`Self::copy_steps`].
    fn copy_actions(
        &self,
        spec: &MemberSpec,
        restore: &PlannedAction,
        wait_s: u64,
    ) -> Result<[Vec<PlannedAction>; 4], RehearseError> {
        let facts = self.view.facts(&spec.host);
        let dir = self.copy_dir(spec);
        let copied = self.restore_into_copy(&dir, spec, &restore.action)?;
        let etcdctl = member::binary(spec, facts, "etcdctl");
        let user = self.user(spec);
        let found = self.snapshot(&copied.origin);
        let found = found.as_ref();
        let place = restore.place;
        let planned = |part: Rehearsal, summary: String, change: Change| PlannedAction {
            action: Action::RehearseMember { dir: dir.clone(), part },
            summary,
            change,
            undo: Vec::new(),
            place,
        };
        let remove_action = Action::RehearseMember { dir: dir.clone(), part: Rehearsal::Remove };
        let mut prepare = planned(
            Rehearsal::Prepare { user: user.clone() },
            format!("make {dir}"),
            changes("absent -> directory"),
        );
        prepare.undo = vec![remove_action.clone()];
        let copy = PlannedAction {
            summary: format!("restore {dir}/data"),
            change: changes(format!("absent -> revision {}", copied.origin.revision)),
            action: copied.action,
            undo: vec![remove_action.clone()],
            place,
        };
        let mut start = planned(
            Rehearsal::Start {
                etcd: member::binary(spec, facts, "etcd"),
                etcdctl: etcdctl.clone(),
                name: spec.name.clone(),
                user,
                quota_bytes: quota(spec, found),
                wait_s,
                // Until the slowest host answers, and all copies are read back and removed.
                life_s: 2 * wait_s + 300,
            },
            format!("start etcd on {dir}/data, on sockets in {dir}/run"),
            changes("absent -> running as a separate cluster"),
        );
        start.undo = vec![remove_action];
        let keys = found.filter(|s| !s.auth_enabled).map(|s| s.live_keys);
        let read = planned(
            Rehearsal::ReadBack {
                etcdctl,
                cluster_id: copied.cluster_id.to_string(),
                revision: copied.origin.revision,
                keys,
            },
            "compare cluster id, revision and keys with the snapshot".to_owned(),
            Change::Reads,
        );
        let remove = planned(
            Rehearsal::Remove,
            format!("stop the copy and remove {dir}"),
            changes("running -> absent"),
        );
        Ok([vec![prepare, copy], vec![start], vec![read], vec![remove]])
    }

    /// The copy's directory: next to the data directory, or inside it if that is a mount point. It
    /// must be on the same file system.
    fn copy_dir(&self, spec: &MemberSpec) -> String {
        let run = &self.plan.run;
        let facts = self.view.facts(&spec.host);
        let data = facts.and_then(|f| f.data_dirs.get(&spec.data_dir));
        if data.is_some_and(|d| d.mount_point) {
            format!("{}/.runbook-rehearsal-{run}", spec.data_dir)
        } else {
            format!("{}.rehearsal-{run}", spec.data_dir)
        }
    }

    /// The snapshot as the hosts get it.
    fn snapshot(&self, origin: &DataDirOrigin) -> Option<SnapshotFacts> {
        self.plan.actions().find_map(|planned| match &planned.action {
            Action::Upload { sha256: Some(sha256), .. } if *sha256 == origin.snapshot_sha256 => {
                let (source, removal) = planned.action.lease_removal()?;
                self.view.uploaded_snapshot(source, Some(&removal))
            }
            _ => None,
        })
    }

    /// Who runs the copy. A dynamic user may end with its unit, and only root can reach an image's files.
    fn user(&self, spec: &MemberSpec) -> String {
        match self.view.installation_on_host(&spec.host) {
            Some(found) if found.has_dynamic_user() || binaries_need_root(&found) => {
                "root".to_owned()
            }
            _ => member::owner(spec, self.view.facts(&spec.host)).to_owned(),
        }
    }

    /// Changes a restore so that it creates a separate cluster. The token is unique to this
    /// rehearsal and host.
    fn restore_into_copy(
        &self,
        dir: &str,
        spec: &MemberSpec,
        action: &Action,
    ) -> Result<CopyRestore, RehearseError> {
        let mut action = action.clone();
        let own_token = format!("rehearsal-{}-{}", self.plan.run, spec.host);
        let own_cluster = format!("{}={PEER_URL}", spec.name);
        let cluster_id = ids::cluster_id(&own_token, &own_cluster)
            .map_err(|e| RehearseError::Id { host: spec.host.clone(), why: e.to_string() })?;
        let mut of_copy = None;
        if let Action::RestoreDataDir {
            data_dir,
            wal_dir,
            owner,
            initial_cluster,
            token,
            peer_url,
            origin,
            ..
        } = &mut action
        {
            *data_dir = format!("{dir}/data");
            (*wal_dir, *owner) = (None, self.user(spec));
            PEER_URL.clone_into(peer_url);
            origin.token.clone_from(&own_token);
            origin.cluster_id = format!("{cluster_id:x}");
            *token = own_token;
            *initial_cluster = own_cluster;
            of_copy = Some(origin.clone());
        }
        // INVARIANT: only called for restores.
        let origin = of_copy.ok_or_else(|| RehearseError::NothingToRestore {
            runbook: self.plan.runbook.clone(),
        })?;
        Ok(CopyRestore { action, origin, cluster_id })
    }
}

/// A restore into a copy, with its expected result.
struct CopyRestore {
    action: Action,
    origin: DataDirOrigin,
    cluster_id: u64,
}

/// A quota that is large enough for the snapshot, so that the copy raises no alarm.
fn quota(spec: &MemberSpec, snapshot: Option<&SnapshotFacts>) -> u64 {
    let wanted = spec.quota_bytes.unwrap_or(0).max(DEFAULT_QUOTA);
    wanted.max(snapshot.map_or(0, |s| s.size.saturating_mul(2)))
}

fn in_real_run(texts: &[String]) -> Vec<String> {
    let texts = texts.iter();
    texts.map(|text| format!("in a real run: {text}")).collect()
}
