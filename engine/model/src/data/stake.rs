//! Which copies a plan gives up, and which one stays. This follows from its actions alone.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::action::{Action, DataDirChange, Resource, ServiceState, SystemChange};
use crate::change::ClusterChange;
use crate::facts::ProbeRequest;
use crate::guard::{MEMBER_TIMEOUT_MS, running_probe};
use crate::host::{HostName, MemberSpec};
use crate::plan::Plan;
use crate::stored::DiskReading;
use crate::view::{Needs, View};

/// What an action does to a member's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataEffect {
    /// Stops a member or its clients, or takes a member out of the cluster.
    Stops,
    /// Starts the member, whose data then has a vote.
    Starts,
    /// Moves the data away.
    Moves,
}

impl Action {
    /// `member` is the one on the action's host.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn data_effect(&self, member: Option<&MemberSpec>) -> Option<DataEffect> {
        self.resources().find_map(|resource| match resource {
            Resource::DataDir { change, .. } => match change {
                DataDirChange::Archived | DataDirChange::Reinstated => Some(DataEffect::Moves),
                // A restore only fills an empty directory, and a member keeps the data that it moves.
                DataDirChange::Restored(_) | DataDirChange::MovedTo(_) => None,
            },
            Resource::Service { name, state, .. } => match state {
                ServiceState::Stopped | ServiceState::Restarted => Some(DataEffect::Stops),
                ServiceState::Running | ServiceState::Reloaded => {
                    member.filter(|spec| spec.unit == name).and(Some(DataEffect::Starts))
                }
            },
            Resource::System(SystemChange::Reboot)
            | Resource::Cluster(ClusterChange::RemoveMember { .. }) => Some(DataEffect::Stops),
            // etcd writes each key only if the key is still as the plan showed it.
            Resource::Keys { .. } => None,
            // The operator confirms a program whose effect is unknown.
            Resource::Unknown => None,
            // None of these is a member's data, or decides whether that data has a vote.
            Resource::File { .. }
            | Resource::Scratch { .. }
            | Resource::LocalFile { .. }
            | Resource::System(_)
            | Resource::Cluster(_)
            | Resource::Auth(_) => None,
        })
    }
}

/// The data that a run or its undo puts at risk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Stake {
    /// The members whose data is moved away, or that are started.
    pub hosts: Vec<HostName>,
    pub kept: Kept,
}

/// The data that the cluster has afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "data", rename_all = "kebab-case")]
pub enum Kept {
    /// The data of the other members.
    Others,
    /// A snapshot that the operator chose. It has no path if the run doesn't upload it.
    Snapshot { path: Option<String> },
    /// The snapshot that the run saves of this member.
    Survivor { host: HostName, path: String },
    /// The runbook removes the cluster.
    Nothing,
    /// No data is moved. The cluster has the data of whoever leads after the start.
    Elected,
}

/// Some steps of a plan, with their stake. A plan has several stages if it starts members and then
/// moves data away: the members that it has started by then keep their data for the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// The numbers of its steps.
    pub steps: Range<usize>,
    pub stake: Stake,
}

impl Stage {
    /// Only the stages that have a stake, in order.
    pub fn all(plan: &Plan) -> Vec<Self> {
        let mut starts = vec![0];
        let mut after_start = None;
        // A restore replaces the data of all stages.
        let is_restore = restored_on_host(plan).is_some();
        for step in plan.steps().filter(|_| !is_restore) {
            let effects = step.work.iter().flat_map(|work| {
                let changes = work.actions.iter().filter(|planned| planned.may_change());
                changes.filter_map(|a| a.action.data_effect(plan.members.get(&work.host)))
            });
            let effects: Vec<_> = effects.collect();
            if effects.contains(&DataEffect::Moves) {
                starts.extend(after_start.take());
            }
            if effects.contains(&DataEffect::Starts) {
                after_start = Some(step.number + 1);
            }
        }
        let ends = starts.iter().skip(1).chain([&usize::MAX]);
        let stages = starts.iter().zip(ends).filter_map(|(start, end)| {
            let steps = *start..*end;
            let stake = Stake::from_steps(plan, &steps)?;
            Some(Self { steps, stake })
        });
        stages.collect()
    }

    /// What the cluster shows of the stake before the run. The members that an earlier stage starts
    /// get all that a replica has, so only other copies are at risk in a later stage.
    pub fn stake_before_run(&self, view: &View) -> Stake {
        let mut stake = self.stake.clone();
        if self.steps.start > 0 && stake.kept == Kept::Others {
            stake.hosts.retain(|host| !view.is_replica(host));
        }
        stake
    }
}

impl Stake {
    /// The first stake that moves data away, or else that of the members that the plan starts. None
    /// if it neither moves data away nor starts a member that it found stopped.
    pub fn of(plan: &Plan) -> Option<Self> {
        let stakes = Stage::all(plan).into_iter().map(|stage| stage.stake);
        stakes.min_by_key(|stake| stake.kept == Kept::Elected)
    }

    fn from_steps(plan: &Plan, numbers: &Range<usize>) -> Option<Self> {
        let mut moved = Vec::new();
        let mut started = Vec::new();
        for (host, spec) in &plan.members {
            let steps = plan.all_steps().filter(|s| numbers.contains(&s.number));
            let actions = steps
                .flat_map(|step| &step.work)
                .filter(|work| work.host == *host)
                .flat_map(|work| &work.actions);
            let actions: Vec<_> = actions.collect();
            let moves = |action: &Action| action.data_effect(Some(spec)) == Some(DataEffect::Moves);
            let is_new = actions.iter().flat_map(|planned| &planned.undo).any(moves);
            let mut changes = actions.iter().filter(|planned| planned.may_change());
            let first = changes.find_map(|planned| planned.action.data_effect(Some(spec)));
            if actions.iter().any(|planned| moves(&planned.action)) {
                moved.push(host.clone());
            } else if first == Some(DataEffect::Starts) && !is_new {
                started.push(host.clone());
            }
        }
        let (hosts, kept) = match restored(plan) {
            _ if moved.is_empty() => (started, Kept::Elected),
            Some(kept) => (moved, kept),
            None if moved.len() == plan.members.len() => (moved, Kept::Nothing),
            None => (moved, Kept::Others),
        };
        (!hosts.is_empty()).then_some(Self { hosts, kept })
    }

    /// Whether giving up data is what the operator asked for.
    pub const fn is_chosen(&self) -> bool {
        matches!(self.kept, Kept::Snapshot { .. } | Kept::Nothing)
    }

    /// Whether the survivor's own data is saved only after it has stopped. The snapshot then has
    /// what clients write until then.
    pub fn keeps_late_writes(&self, plan: &Plan) -> bool {
        let Kept::Survivor { host, path } = &self.kept else {
            return false;
        };
        let Some(spec) = plan.members.get(host).filter(|spec| spec.data_copy.is_none()) else {
            return false;
        };
        let work = plan.steps().flat_map(|step| &step.work).filter(|work| work.host == *host);
        let actions = work.flat_map(|work| &work.actions).map(|planned| &planned.action);
        let mut before_snapshot = actions.take_while(
            |action| !matches!(action, Action::SaveSnapshot { dest, .. } if dest == path),
        );
        before_snapshot.any(|action| {
            action.service_state() == Some((spec.unit.as_str(), ServiceState::Stopped))
        })
    }

    /// The file on the control host that the cluster is restored from.
    pub fn snapshot(&self) -> Option<&str> {
        match &self.kept {
            Kept::Snapshot { path } => path.as_deref(),
            Kept::Survivor { path, .. } => Some(path),
            Kept::Others | Kept::Nothing | Kept::Elected => None,
        }
    }

    /// What has to be observed on hosts and members.
    pub fn needs(&self, specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
        let probe =
            |spec: &MemberSpec| ProbeRequest { data_dirs: spec.data_dirs(), ..running_probe(spec) };
        let is_total = self.kept == Kept::Others && self.hosts.len() == specs.len();
        let mut needs = Needs {
            hosts: specs.iter().map(|(host, spec)| (host.clone(), probe(spec))).collect(),
            members: specs.clone(),
            disks: DiskReading::Headers,
            compared_bytes: match self.kept {
                Kept::Nothing => 0,
                Kept::Elected => DiskReading::QUICK_BYTES,
                Kept::Others | Kept::Snapshot { .. } | Kept::Survivor { .. } => u64::MAX,
            },
            disks_of_replicas: is_total || matches!(self.kept, Kept::Survivor { .. }),
            ..Needs::default()
        };
        needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
        needs.query.hash_at = (self.kept == Kept::Others).then_some(0);
        needs
    }
}

/// The path of the snapshot on the hosts that the plan restores.
fn restored_on_host(plan: &Plan) -> Option<&String> {
    plan.actions().find_map(|planned| match &planned.action {
        Action::RestoreDataDir { snapshot, .. } => Some(snapshot),
        _ => None,
    })
}

fn restored(plan: &Plan) -> Option<Kept> {
    let actions = || plan.actions().map(|planned| &planned.action);
    let on_host = restored_on_host(plan)?;
    let path = actions().find_map(|action| match action {
        Action::Upload { source, dest, .. } if dest == on_host => Some(source.to_string()),
        _ => None,
    });
    let survivor = actions().find_map(|action| match action {
        Action::SaveSnapshot { member, dest, .. } if Some(dest) == path.as_ref() => {
            Some(Kept::Survivor { host: member.clone(), path: dest.clone() })
        }
        _ => None,
    });
    Some(survivor.unwrap_or(Kept::Snapshot { path }))
}
