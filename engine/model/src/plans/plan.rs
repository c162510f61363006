//! The plan: what a reviewer reads and the executor carries out. Versioned data; the same inputs
//! produce the same bytes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::change::ClusterChange;
use crate::condition::Term;
use crate::data::{Loss, ReplayBase};
use crate::final_changes::removals_in;
use crate::forecast::Forecast;
use crate::guard::{Guard, PlannedVerdict, ShowsFailure, Verdict, evaluate, needs};
use crate::host::{HostName, MemberSpec};
use crate::later_run::LaterRun;
use crate::program::{LIKELY_STOP_VARIABLE, NOTHING_PENDING, Program};
use crate::quorum::Quorum;
use crate::reasons::{SkipReason, ValueSource};
use crate::secret::SecretText;
use crate::snapshot::KnownBackup;
use crate::step_role::StepRole;
use crate::view::View;

/// The names of shipped files begin with this.
pub const EMBEDDED: &str = "embedded:";

/// A run, decided before it starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Plan {
    /// The version of the plan's format.
    pub version: u32,
    /// This tool's version, and after a `+` its commit.
    pub tool: String,
    /// Run id, also used in paths and tokens. Derived from the inputs in dry runs, new for a real
    /// run.
    pub run: String,
    /// Runbook's name.
    pub runbook: String,
    /// Its `about`.
    pub about: String,
    /// Where its text comes from, with checksums.
    pub sources: Vec<Source>,
    /// Cluster's name.
    pub cluster: String,
    /// Parameters as shown (no secrets), then the values that were read from hosts.
    pub parameters: Vec<Parameter>,
    /// Targets resolved.
    pub targets: BTreeMap<String, Vec<HostName>>,
    /// Members involved, by host.
    pub members: BTreeMap<HostName, MemberSpec>,
    /// Further locks that the run takes on its hosts: by host, the other clusters that have members
    /// there.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub locks: BTreeMap<HostName, BTreeSet<String>>,
    /// Quorum as observed at plan time.
    pub quorum_before: Quorum,
    /// Set if there is nothing to do: why. Then `items` is empty.
    pub converged: Option<String>,
    /// Guards checked before anything starts.
    pub requires: Vec<PlannedGuard>,
    /// In order.
    pub items: Vec<PlanItem>,
    /// Milliseconds added to every time limit of the run, so that members can load their databases.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub load_ms: u64,
    /// What happens after a failure.
    pub on_failure: OnFailure,
    /// Steps that run after a failure and its rollback. They are never undone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failure_steps: Vec<PlanStep>,
    /// The runs that follow this one, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub then: Vec<LaterRun>,
    /// The runbook's own programs that ran while the plan was made, and where.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs_run: Vec<(Program, Vec<HostName>)>,
    /// The members' data that the run may give up. The executor allows no greater loss.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Loss>,
    /// Figures for the reviewer.
    #[serde(default, skip_serializing_if = "Forecast::is_empty")]
    pub forecast: Forecast,
    /// What may change the reviewer's decision.
    pub warnings: Vec<String>,
    /// What only explains the plan: nothing goes wrong if nobody reads it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
}

impl Plan {
    /// Whether it is a rehearsal, next to the running cluster.
    pub fn is_rehearsal(&self) -> bool {
        self.steps()
            .flat_map(|s| &s.work)
            .flat_map(|w| &w.actions)
            .any(|a| matches!(a.action, Action::RehearseMember { .. }))
    }

    /// Whether it was made for simulated hosts.
    pub const fn is_simulated(&self) -> bool {
        !self.forecast.assumptions.is_empty()
    }

    /// Why a run that has passed this many points of no return can't go back.
    pub fn point_of_no_return(&self, passed: usize) -> Option<&str> {
        let reasons = self.items.iter().filter_map(|item| match item {
            PlanItem::Irreversible { prompt } => Some(prompt.as_str()),
            _ => None,
        });
        // Any run passes one more if it deletes files that it has set aside.
        let at_end = "the run has deleted files whose undo copies didn't fit";
        reasons.chain([at_end]).take(passed).last()
    }

    /// The locks that the run takes on each host, by cluster name: on all hosts that it may change,
    /// and on those of all members.
    pub fn locks_by_host(&self) -> BTreeMap<&HostName, BTreeSet<&str>> {
        let mut all: BTreeMap<&HostName, BTreeSet<&str>> = BTreeMap::new();
        let changed = self.all_steps().flat_map(|s| &s.work).map(|w| &w.host);
        // A run may only watch members because of its programs `on here`. If those turn the hosts off,
        // it couldn't release a lock there.
        let may_turn_off = self.steps().any(|step| self.has_local_program(step));
        let members =
            self.members.values().filter(|spec| !may_turn_off || spec.cluster == self.cluster);
        for host in changed.chain(members.map(|spec| &spec.host)).filter(|host| !host.is_here()) {
            all.entry(host).or_default().insert(&self.cluster);
        }
        for (host, clusters) in &self.locks {
            let names = clusters.iter().map(String::as_str);
            all.entry(host).or_default().extend(names);
        }
        all
    }

    /// All hosts that the run may contact: those that it locks, works on, or asks for a guard.
    pub fn hosts(&self) -> BTreeSet<HostName> {
        let locked = self.locks_by_host().into_keys();
        let named = locked.chain(self.members.keys()).chain(self.targets.values().flatten());
        let asked = self
            .guards()
            .flat_map(|planned| needs(&planned.guard, &self.members).hosts.into_keys());
        named.cloned().chain(asked).filter(|host| !host.is_hostless() && !host.is_here()).collect()
    }

    /// Whether the steps and guards after the first `passed` steps count on a member on this host.
    pub fn counts_on_member(&self, host: &HostName, passed: usize) -> bool {
        let Some(spec) = self.members.get(host) else {
            return false;
        };
        let mut removals =
            self.steps().take_while(|step| step.number <= passed).flat_map(removals_in);
        let work = self.steps().flat_map(|step| &step.work).filter(|work| work.host == *host);
        let joins = work.flat_map(|work| &work.actions).any(|planned| {
            matches!(
                planned.action,
                Action::ChangeCluster { change: ClusterChange::AddMember { .. }, .. }
            )
        });
        joins || !removals.any(|removal| removal.name == spec.name)
    }

    /// Steps in order, including those in outages.
    pub fn steps(&self) -> impl Iterator<Item = &PlanStep> {
        self.items.iter().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step.as_ref()),
            _ => None,
        })
    }

    /// The same, followed by the steps for a failure.
    pub fn all_steps(&self) -> impl Iterator<Item = &PlanStep> {
        self.steps().chain(&self.failure_steps)
    }

    /// The actions of all steps, without their undo.
    pub fn actions(&self) -> impl Iterator<Item = &PlannedAction> {
        let work = self.all_steps().flat_map(|step| &step.work);
        work.flat_map(|work| &work.actions)
    }

    /// All guards, wherever they are checked.
    pub fn guards(&self) -> impl Iterator<Item = &PlannedGuard> {
        let of_steps = self.all_steps();
        let of_steps = of_steps.flat_map(|step| step.requires.iter().chain(&step.ensures));
        let between_steps = self.items.iter().filter_map(|item| match item {
            PlanItem::Ensure(guard) => Some(guard.as_ref()),
            _ => None,
        });
        self.requires.iter().chain(of_steps).chain(between_steps)
    }

    /// Whether it is a `shell` of the runbook. Some other verbs run a built-in program.
    pub fn is_authors_program(&self, planned: &PlannedAction) -> bool {
        let Place { source, start, end } = planned.place;
        let line = self.sources.get(source);
        let line = line.and_then(|source| source.text.get(start..end));
        matches!(planned.action, Action::Shell { .. })
            && line.is_none_or(|line| line.is_empty() || line.starts_with("shell"))
    }

    /// Whether it is a program that may change anything. Those of shipped runbooks are known.
    pub fn is_unpredictable(&self, planned: &PlannedAction) -> bool {
        let source = self.sources.get(planned.place.source);
        planned.may_change()
            && self.is_authors_program(planned)
            && !source.is_some_and(|source| source.name.starts_with(EMBEDDED))
    }

    /// Whether its author says that it stops no member.
    pub fn leaves_etcd(&self, planned: &PlannedAction) -> bool {
        self.forecast.leave_etcd.contains(&planned.place)
    }

    pub fn is_failure_step(&self, number: usize) -> bool {
        self.failure_steps.iter().any(|step| step.number == number)
    }

    /// The number that people see for a step. Skipped steps don't count, so there are no gaps.
    pub fn shown_number(&self, number: usize) -> usize {
        shown_number(self.all_steps(), number)
    }

    /// For the numbers of many steps.
    pub fn shown_numbers(&self) -> ShownNumbers {
        let skipped = self.all_steps().filter(|step| step.skipped.is_some());
        let mut skipped: Vec<_> = skipped.map(|step| step.number).collect();
        skipped.sort_unstable();
        ShownNumbers { skipped }
    }

    /// How many steps run if none fails.
    pub fn shown_count(&self) -> usize {
        self.steps().filter(|step| step.skipped.is_none()).count()
    }

    /// The first step before this number that will change something, or may.
    pub fn pending_step_before(&self, number: usize) -> Option<&PlanStep> {
        let mut earlier = self.steps().take_while(|step| step.number < number);
        earlier.find(|step| step.skipped.is_none() && step.changing_hosts().next().is_some())
    }

    /// The backups that the run applies a log to. Without them, that log seems useless.
    pub fn replay_bases(&self) -> Vec<KnownBackup> {
        self.bases().flat_map(ReplayBase::backups).map(|path| KnownBackup::at_path(path)).collect()
    }

    /// What the run's salvage can't vouch for.
    pub fn salvage_losses(&self) -> impl Iterator<Item = &String> {
        self.bases().flat_map(ReplayBase::losses)
    }

    fn bases(&self) -> impl Iterator<Item = &ReplayBase> {
        self.actions().filter_map(|planned| match &planned.action {
            Action::SaveSnapshot { onto, .. } => onto.as_ref(),
            _ => None,
        })
    }

    /// Whether the run does nothing but save snapshots.
    pub fn is_backup(&self) -> bool {
        let mut actions = self.actions();
        self.has_changes() && actions.all(|a| matches!(a.action, Action::SaveSnapshot { .. }))
    }

    /// Whether any action will change something, or may.
    pub fn has_changes(&self) -> bool {
        self.steps()
            .flat_map(|s| &s.work)
            .flat_map(|w| &w.actions)
            .any(|a| !matches!(a.change, Change::None { .. }))
    }
}

/// [`Plan::shown_number`] while the plan is being made.
pub fn shown_number<'p>(steps: impl Iterator<Item = &'p PlanStep>, number: usize) -> usize {
    let skipped = steps.filter(|step| step.number < number && step.skipped.is_some());
    number.saturating_sub(skipped.count())
}

/// Gives each [`Plan::shown_number`] without going through the plan again.
pub struct ShownNumbers {
    skipped: Vec<usize>,
}

impl ShownNumbers {
    pub fn get(&self, number: usize) -> usize {
        number.saturating_sub(self.skipped.partition_point(|skipped| *skipped < number))
    }
}

/// A runbook file that the plan was made from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Source {
    /// Path, or `embedded:restore.etcdrb`.
    pub name: String,
    /// Lower-case hex.
    pub sha256: String,
    /// The text itself, so that errors can point at its lines even after the file changed.
    pub text: String,
}

/// A range in a source: byte offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Place {
    /// Index into [`Plan::sources`].
    pub source: usize,
    /// First byte.
    pub start: usize,
    /// After the last byte.
    pub end: usize,
}

/// A parameter's value as shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Parameter {
    pub name: String,
    /// Value, `********` for a secret.
    pub value: String,
    /// `command line`, `host`, `group etcd (prod.inv:3)`, `default`.
    #[cfg_attr(test, schemars(with = "String"))]
    pub from: ValueSource,
}

/// A guard in the plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedGuard {
    pub guard: Guard,
    /// `not GUARD`: inverts the verdict (unknown stays unknown). `verdict` is the result after
    /// that.
    #[serde(default)]
    pub negated: bool,
    /// As in the runbook, with the arguments filled in.
    pub text: String,
    /// Verdict at plan time; for guards inside the run, on the predicted state.
    #[cfg_attr(test, schemars(with = "Verdict"))]
    pub verdict: PlannedVerdict,
    /// `else` message.
    pub otherwise: Option<String>,
    /// Name of the override that the runbook declares for it.
    pub override_name: Option<String>,
    /// Reason given with `--override`, if it was.
    pub overridden: Option<String>,
    pub warn_only: bool,
    /// Milliseconds that an `ensure` may take; none for `require`.
    pub within_ms: Option<u64>,
    pub place: Place,
}

impl PlannedGuard {
    /// Whether it is the guard [`NOTHING_PENDING`], which only the planner adds.
    pub fn is_pending_check(&self) -> bool {
        // Plans store it as a `succeeds` under its own name. A guard that a runbook defines may have
        // that name too, but it's a condition.
        let (name, _) = self.text.split_once('(').unwrap_or_default();
        matches!(self.guard, Guard::Succeeds { .. }) && name == NOTHING_PENDING
    }

    /// Whether the run stops if the guard doesn't hold.
    pub fn is_binding(&self) -> bool {
        !self.warn_only && self.overridden.is_none()
    }

    /// The built-in guards whose verdicts follow if this one holds. Each comes with whether it holds
    /// then.
    pub fn implied(&self) -> Vec<(&Guard, bool)> {
        self.guard.implied(!self.negated)
    }

    /// The built-in guards without which this one can't hold.
    pub fn demanded(&self) -> impl Iterator<Item = &Guard> {
        let implied = self.implied().into_iter();
        implied.filter_map(|(guard, holds)| holds.then_some(guard))
    }

    /// Whether it can't hold without a built-in guard of this kind.
    pub fn demands(&self, is_wanted: impl Fn(&Guard) -> bool) -> bool {
        self.demanded().any(is_wanted)
    }

    /// Why it can never hold, if that is because the plan lacks a value. The run doesn't read such a
    /// value again.
    pub fn missing_value(&self) -> Option<&str> {
        match &self.guard {
            Guard::Condition { condition } => condition.missing_value(!self.negated),
            _ => None,
        }
    }

    /// Its verdict on a view, with `not` applied.
    pub fn evaluate(&self, view: &View) -> Verdict {
        self.evaluate_by(view, &|guard| evaluate(guard, view))
    }

    /// The same, as a plan keeps it.
    pub fn verdict_on(&self, view: &View) -> PlannedVerdict {
        PlannedVerdict::new(&self.guard, self.evaluate(view))
    }

    /// Like [`Self::evaluate`], but only values are read from `view`: `judge` decides the built-in guards.
    pub fn evaluate_by(&self, view: &View, judge: &dyn Fn(&Guard) -> Verdict) -> Verdict {
        let verdict = match &self.guard {
            // As for any lone guard, the verdict doesn't repeat the guard's text.
            Guard::Condition { condition: Term::Decided { verdict, .. } } => verdict.clone(),
            Guard::Condition { condition } => condition.verdict(view, judge),
            built_in if self.negated => crate::condition::judge_under_not(built_in, judge),
            built_in => judge(built_in),
        };
        if self.negated { verdict.negate() } else { verdict }
    }

    /// Whether it says that the cluster is broken, which is why its data may go.
    pub fn is_reason_for_loss(&self) -> bool {
        let says_broken = |(guard, holds): (&Guard, bool)| match guard.rules().shows_failure {
            ShowsFailure::Never => false,
            ShowsFailure::IfHolds => holds,
            ShowsFailure::IfViolated => !holds,
        };
        self.implied().into_iter().any(says_broken) && !self.warn_only
    }

    /// Whether the run continues after this verdict.
    pub fn passes(&self, verdict: &Verdict) -> bool {
        verdict.holds() || !self.is_binding()
    }

    /// The `else` message, if the guard doesn't hold. It may be false if the verdict is unknown.
    pub fn otherwise_for(&self, verdict: &Verdict) -> Option<&str> {
        let is_violated = matches!(verdict, Verdict::Violated { .. });
        self.otherwise.as_deref().filter(|_| is_violated)
    }

    /// Whether it would refuse the run without an override.
    pub fn is_open(&self) -> bool {
        !self.warn_only && !self.verdict.holds() && !self.verdict.is_checked_later()
    }

    /// Whether the verdict at plan time refuses the run.
    pub fn refuses(&self) -> bool {
        !self.passes(&self.verdict) && !self.verdict.is_checked_later()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "item", rename_all = "kebab-case")]
pub enum PlanItem {
    /// A step, and a barrier after it.
    Step(Box<PlanStep>),
    /// From here the cluster may lose quorum.
    OutageBegins { reason: String },
    /// Quorum is back.
    OutageEnds,
    /// Asks the operator before the run continues; `--yes` answers in advance.
    Confirm {
        /// What the operator confirms.
        prompt: String,
    },
    /// Nothing after this can be undone. Doesn't ask: that is a [`PlanItem::Confirm`] of its own.
    Irreversible {
        /// What happens here.
        prompt: String,
    },
    /// A condition that must become true.
    Ensure(Box<PlannedGuard>),
}

/// Work on several hosts under one title.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlanStep {
    /// Position among all steps, from 1. Texts for people don't count the skipped ones.
    pub number: usize,
    pub title: String,
    pub place: Place,
    /// Order among hosts.
    pub strategy: Strategy,
    /// Hosts whose member is the leader go last.
    pub leader_last: bool,
    /// Milliseconds for one host's program.
    pub timeout_ms: u64,
    /// Attempts after the first.
    pub retries: u32,
    /// Milliseconds between attempts.
    pub retry_pause_ms: u64,
    /// What to do if a host is unreachable.
    pub on_unreachable: OnUnreachable,
    /// A host where the step fails is undone at once, whatever the plan's `on_failure` says.
    #[serde(default, skip_serializing_if = "is_false")]
    pub undo_on_failure: bool,
    #[serde(default, skip_serializing_if = "StepRole::is_ordinary")]
    pub role: StepRole,
    /// Checked again before work on each host (or batch) starts.
    pub requires: Vec<PlannedGuard>,
    /// Must become true after the step, before the next one starts.
    pub ensures: Vec<PlannedGuard>,
    /// Per host, in inventory order. Work on the control host is listed under the host that it is
    /// for.
    pub work: Vec<HostWork>,
    /// Set if the whole step is skipped: why.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub skipped: Option<SkipReason>,
    /// Predicted after the step.
    pub quorum_after: Quorum,
}

impl PlanStep {
    /// The check for delayed stops. Only a step whose work may stop members as a side effect has it.
    pub fn pending_check(&self) -> Option<&PlannedGuard> {
        self.ensures.first().filter(|guard| guard.is_pending_check())
    }

    /// What the step would do, if a rehearsal leaves it out.
    pub fn not_rehearsed(&self) -> Option<&str> {
        match self.skipped.as_ref()? {
            SkipReason::NotRehearsed { would_do } => Some(would_do),
            SkipReason::NotNeeded(_) => None,
        }
    }

    /// Whether the step is paced only as a precaution: its programs name nothing that stops a member.
    pub fn is_paced_in_case(&self) -> bool {
        let Some(Guard::Succeeds { programs }) = self.pending_check().map(|check| &check.guard)
        else {
            return false;
        };
        let mut variables = programs.values().flat_map(|program| &program.env);
        variables.any(|(name, value)| name == LIKELY_STOP_VARIABLE && value.is_empty())
    }

    /// The hosts where something will change, or may.
    pub fn changing_hosts(&self) -> impl Iterator<Item = &HostName> {
        self.work
            .iter()
            .filter(|work| work.actions.iter().any(PlannedAction::may_change))
            .map(|work| &work.host)
    }
}

/// One host's part of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HostWork {
    pub host: HostName,
    /// In order; sent as one program, in one round trip.
    pub actions: Vec<PlannedAction>,
}

/// An action, and what it will do here.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedAction {
    pub action: Action,
    /// For people: `write /etc/etcd/etcd.conf`.
    pub summary: String,
    /// Predicted effect.
    pub change: Change,
    /// How to undo it; empty: it can't be undone.
    pub undo: Vec<Action>,
    /// Position of the verb.
    pub place: Place,
}

impl PlannedAction {
    /// Whether it changes something, or may.
    pub fn may_change(&self) -> bool {
        !matches!(self.change, Change::None { .. } | Change::Reads)
    }

    /// Whether it changes its host, or may: files, services, data. Changes through etcd's API or on
    /// the control host don't count.
    pub fn changes_host(&self) -> bool {
        self.may_change() && self.action.is_on_host()
    }

    /// Whether its effect stays after a rollback.
    pub fn is_permanent(&self) -> bool {
        self.may_change() && self.undo.is_empty() && !self.action.needs_no_undo()
    }
}

/// Predicted effect of an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum Change {
    /// Nothing to change.
    None {
        /// What was found.
        found: String,
    },
    /// It will change.
    Changes {
        /// `stopped -> running`, `absent -> 41 MiB`.
        summary: String,
        /// Unified diff, for text.
        diff: Option<String>,
        /// Replaces `diff` if the operator passes `--diff`. It may contain passwords.
        #[serde(skip)]
        unstored_diff: Option<SecretText>,
    },
    /// Depends on something that is unknown before the run.
    Unknown { why: String },
    /// A shell command: its effect is unknown.
    Opaque,
    /// Reads only.
    Reads,
}

impl Change {
    /// A summary is a list: what happens to the content, and then details such as a new owner.
    pub fn parts(&self) -> (Option<&str>, Option<&str>) {
        let Self::Changes { summary, .. } = self else {
            return (None, None);
        };
        let parts = summary.split_once(", ");
        parts.map_or((Some(summary), None), |(main, more)| (Some(main), Some(more)))
    }
}

/// Order among a step's hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Strategy {
    /// All at once (within the fork limit).
    Parallel,
    /// This many at a time.
    Rolling {
        /// At a time.
        batch: usize,
    },
    /// As many at once as quorum allows at that moment.
    RollingQuorumSafe,
}

/// What to do if a host is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum OnUnreachable {
    /// The step fails.
    Fail,
    /// Try again for this long.
    Wait { limit_ms: u64 },
    /// Skip the host, and say so.
    Skip,
}

/// What happens after a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum OnFailure {
    /// Stop; `resume` or `rollback` later.
    #[default]
    Pause,
    /// Undo what was done.
    Rollback,
    /// Undo, unless something irreversible was done; then pause.
    RollbackBeforeIrreversible,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
const fn is_false(value: &bool) -> bool {
    !*value
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}
