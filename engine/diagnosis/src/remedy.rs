//! A run of a shipped runbook that could repair what a diagnosis found.

use runbook_model::advice::{Job, Task};
use runbook_model::data::{Kept, Stake};
use runbook_model::guard::{Guard, Harm, hints};
use runbook_model::host::HostName;
use runbook_model::installation::missing::hosts_to_leave_out;
use runbook_model::plan::{Plan, PlannedGuard};
use runbook_model::pod::STOP_HOOK;
use runbook_model::view::View;
use serde::Serialize;

use crate::rebuild::DISCARD;
use crate::{Cause, Finding};

/// A run that may help. Whether its guards allow it isn't known yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Remedy {
    #[serde(flatten)]
    pub job: Job,
    /// What it does, and which data it keeps.
    pub effect: String,
    /// The same without its losses. Clients may write after the diagnosis, so its plan knows those
    /// better.
    #[serde(skip)]
    pub action: String,
    /// The overrides that it may be advised with.
    #[serde(skip)]
    pub may_override: Vec<Override>,
    /// Whether its data contains every other copy that was read.
    #[serde(skip)]
    pub keeps_all: bool,
    /// Whether it builds the cluster without hosts that are unreachable.
    #[serde(skip)]
    pub gives_up_hosts: bool,
    /// A backup or directory with newer data, which the run neither uses nor touches.
    #[serde(skip)]
    pub leaves_behind: Option<String>,
    /// Set if the operator may not want this run at all.
    #[serde(skip)]
    pub doubt: Option<Doubt>,
}

/// Why a remedy is no advice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfit {
    pub reason: String,
    /// The same for a screen, without the runbook's variables.
    pub on_screen: String,
}

impl From<String> for Unfit {
    fn from(reason: String) -> Self {
        Self { on_screen: reason.clone(), reason }
    }
}

/// An override's name, and what the operator gives up with it.
pub type Override = (&'static str, &'static str);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedies {
    pub candidates: Vec<Remedy>,
    /// If no candidate can run, a person chooses which data stays. Each choice has its own candidates.
    pub choices: Vec<Vec<Remedy>>,
    /// The choice that `--override discard-data` makes without a person.
    pub with_discard: Option<Remedy>,
    /// Set if waiting may be better than any of the choices.
    pub doubt: Option<Doubt>,
    /// Runbooks that an operator might think of, and why they aren't candidates.
    pub not_chosen: Vec<(String, String)>,
    /// What a person has to do, beyond the tasks of the findings.
    pub task: Option<String>,
    /// A shell command for the control node that does this task.
    pub task_command: Option<String>,
    /// Set if a found copy may be better than all candidates, and only a person can take it.
    pub rival: Option<Rival>,
}

/// Why a person's task may be better than a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// Nothing shows why members don't serve, and a restart hasn't helped.
    UnknownCause,
    /// These hosts are unreachable.
    MayComeBack(String),
    /// These hosts were members once, and someone may have removed them on purpose.
    MayHaveLeft(String),
    /// These members are on none of the inventory's hosts, so nothing is known about them.
    NotInInventory(String),
    /// The same, but they listen on their peer ports, and are a quorum.
    MayStillServe(String),
}

impl Doubt {
    /// What to do, for an operator who is given commands.
    pub fn task(&self) -> Task {
        let on_screen = match self {
            Self::UnknownCause => {
                "look for the cause on the hosts; nothing shows that the data is at fault"
                    .to_owned()
            }
            Self::MayComeBack(hosts) => {
                format!("bring {hosts} back if you can (recommended); that loses nothing")
            }
            Self::NotInInventory(members) => {
                format!("add {members} to the inventory (recommended), and try again")
            }
            Self::MayHaveLeft(_) | Self::MayStillServe(_) => return self.whole_task().into(),
        };
        Task { text: self.whole_task(), on_screen: Some(on_screen) }
    }

    fn whole_task(&self) -> String {
        match self {
            Self::UnknownCause => {
                "look for the cause on the hosts; nothing shows that the data is \
                at fault, so the command of the choice may not help"
                    .to_owned()
            }
            Self::MayComeBack(hosts) => format!(
                "bring {hosts} back if you can (recommended), and then try again; otherwise, use one of the commands above"
            ),
            Self::MayHaveLeft(hosts) => {
                format!("if you have removed {hosts} on purpose, do so in the inventory, too")
            }
            Self::NotInInventory(members) => format!(
                "add the host of {members} to the inventory (recommended), and then try again; only if it is gone for good, use one of the commands above"
            ),
            Self::MayStillServe(members) => format!(
                "add the hosts of {members} to the inventory (recommended), and then try again; they listen on their peer ports and are a quorum, so the cluster may still serve clients"
            ),
        }
    }

    /// Whether [`Self::task`] includes the task of this finding.
    pub fn covers(&self, finding: &Finding) -> bool {
        matches!(self, Self::MayComeBack(_)) && finding.cause == Cause::HostUnreachable
    }

    /// When the run is right after all.
    pub fn condition(&self) -> String {
        match self {
            Self::UnknownCause => "only if you can't find the cause".to_owned(),
            Self::MayComeBack(hosts) | Self::NotInInventory(hosts) => {
                format!("only if {hosts} will never come back")
            }
            Self::MayHaveLeft(hosts) => format!("if {hosts} should be in the cluster"),
            Self::MayStillServe(members) => {
                format!("only after you have stopped {members} for good")
            }
        }
    }

    /// The heading of the numbered answers.
    pub fn question(&self) -> String {
        match self {
            Self::UnknownCause => {
                "Nothing shows that the data is at fault, so look for the cause first (recommended). If you can't find it, choose:"
                    .to_owned()
            }
            Self::MayComeBack(hosts) => format!(
                "Will {hosts} come back? If so, stop here, and repair again afterward (recommended). If not, choose:"
            ),
            Self::MayHaveLeft(hosts) => format!("If {hosts} should be in the cluster, choose:"),
            Self::NotInInventory(members) => format!(
                "The inventory lacks {members}. Stop here, and add every host that still exists (recommended). If none does, choose:"
            ),
            Self::MayStillServe(members) => format!(
                "The inventory lacks {members}, which still listen and are a quorum. Stop here, and add their hosts (recommended). Otherwise, stop etcd there for good, and choose:"
            ),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rival {
    /// This value for `-e` names a copy that has all that the other readable copies have.
    Best(String),
    /// No copy can be recommended.
    Undecided,
}

const OPEN_ACCESS: Override = (
    DISCARD.0,
    "authentication is off afterwards, and any writes that only other copies have are lost",
);

const OLD_SECRETS_KEY: Override =
    ("replace-files", "the API servers get the backup's encryption configuration back");
const LOST_SECRETS: Override =
    (DISCARD.0, "the API servers lack the key of the restored Secrets, and can't read them");
const V2_KEYS: Override =
    (DISCARD.0, "the keys of the v2 API are lost, and any writes that only other copies have");

const OPEN_ACCESS_AND_V2_KEYS: Override = (
    DISCARD.0,
    "authentication is off afterwards; the keys of the v2 API are lost, and any writes that only other copies have",
);

/// A single member that serves has no other copy to lose writes of.
const LATE_WRITES: Override =
    (DISCARD.0, "writes that clients make between its snapshot and its stop are lost");

const WITH_HOOKS: Override = (STOP_HOOK, "the pods' `preStop` hooks run, and can't be undone");

impl Remedy {
    pub(crate) fn new(job: Job, effect: impl Into<String>) -> Self {
        let effect = effect.into();
        Self {
            job,
            action: effect.clone(),
            effect,
            may_override: vec![WITH_HOOKS],
            gives_up_hosts: false,
            leaves_behind: None,
            doubt: None,
            keeps_all: false,
        }
    }

    pub(crate) fn add_loss(&mut self, loss: &str) {
        self.effect += &format!("; {loss}");
    }

    pub(crate) fn replace(member: &HostName, also: &[&HostName], effect: String) -> Self {
        let job = Job::Replace { member: member.clone(), also: owned(also) };
        Self::new(job, effect)
    }

    pub(crate) const fn is_rebuild(&self) -> bool {
        self.job.is_rebuild()
    }

    /// Whether it starts this member with the data that the member has.
    pub(crate) fn starts(&self, host: &HostName) -> bool {
        matches!(&self.job, Job::Start { only, .. } if only.contains(host))
    }

    /// The overrides that its plan needs.
    ///
    /// # Errors
    /// Why it is no advice: a guard refuses the plan, or it would do nothing.
    pub fn overrides_for(&self, plan: &Plan) -> Result<Vec<Override>, Unfit> {
        if let Some(reason) = &plan.converged {
            return Err(format!("it would do nothing: {reason}").into());
        }
        let mut needed = Vec::new();
        let mut refusals = Vec::new();
        let guards = plan.requires.iter();
        for guard in guards.filter(|guard| guard.is_open()) {
            let mut known = self.may_override.iter();
            let found = match &guard.guard {
                Guard::Harmless { harm: Harm::UnreadableSecrets { can_replace, .. } } => {
                    Some(if *can_replace { &OLD_SECRETS_KEY } else { &LOST_SECRETS })
                }
                _ => known.find(|(name, _)| guard.override_name.as_deref() == Some(name)),
            };
            match found {
                Some(found) if needed.contains(found) => {}
                Some(found) => needed.push(*found),
                None => refusals.push(guard),
            }
        }
        if !refusals.is_empty() {
            return Err(refused_by(&refusals));
        }
        // A start also waits for a member that its service manager is already starting.
        if !plan.has_changes() && !matches!(self.job, Job::Start { .. }) {
            return Err("it would change nothing".to_owned().into());
        }

        // A restore asks no more than its question, but here the operator hasn't chosen it.
        let mut losses = plan.losses.iter();
        let loses = losses.any(|loss| loss.lacks.is_some() && loss.until.is_some());
        let discards = Stake::of(plan).is_some_and(|stake| match stake.kept {
            Kept::Survivor { .. } => plan.quorum_before.holds() && !stake.keeps_late_writes(plan),
            _ => loses && stake.is_chosen(),
        });
        let has_harm = |is_wanted: fn(&Harm) -> bool| {
            let mut guards = plan.requires.iter();
            guards.any(
                |planned| matches!(&planned.guard, Guard::Harmless { harm } if is_wanted(harm)),
            )
        };
        let opens_access = plan.forecast.open_access.is_some();
        let drops_v2_keys =
            has_harm(|harm| matches!(harm, Harm::V2Keys { .. } | Harm::UnreadV2Keys { .. }));
        if opens_access || drops_v2_keys {
            needed.retain(|(name, _)| *name != DISCARD.0);
            needed.push(match (opens_access, drops_v2_keys) {
                (true, true) => OPEN_ACCESS_AND_V2_KEYS,
                (true, false) => OPEN_ACCESS,
                (false, _) => V2_KEYS,
            });
        } else if discards && !needed.contains(&DISCARD) {
            needed.push(if plan.members.len() == 1 && !loses { LATE_WRITES } else { DISCARD });
        }
        Ok(needed)
    }

    /// This remedy and, in case no run can set up the hosts that lack etcd, the same without them.
    pub(crate) fn or_without_missing(self, view: &View) -> Vec<Self> {
        let missing = hosts_to_leave_out(view);
        if missing.is_empty() {
            return vec![self];
        }
        let mut partial = self.clone();
        let (Job::RecoverMajority { without, .. } | Job::Restore { without, .. }) =
            &mut partial.job
        else {
            return vec![self];
        };
        *without = owned(&missing);
        let later = format!("; {} can join later", names(&missing));
        partial.action += &later;
        partial.effect += &later;
        vec![self, partial]
    }
}

fn refused_by(guards: &[&PlannedGuard]) -> Unfit {
    let why = |guard: &PlannedGuard| match guard.verdict.help() {
        // This run is the repair, so that help would be a circle.
        Some(help) if help != hints::REPAIR => format!("{}; {help}", guard.verdict.headline()),
        Some(_) | None => guard.verdict.headline().to_owned(),
    };
    let list = |line: &dyn Fn(&PlannedGuard) -> String| {
        let mut lines: Vec<_> = guards.iter().map(|guard| line(guard)).collect();
        lines.dedup();
        lines.join("; ")
    };
    Unfit {
        reason: list(&|guard| format!("refused by {}: {}", guard.text, why(guard))),
        on_screen: list(&why),
    }
}

pub(crate) fn names(hosts: &[&HostName]) -> String {
    let names: Vec<_> = hosts.iter().map(|host| host.as_str()).collect();
    names.join(", ")
}

pub(crate) fn owned(hosts: &[&HostName]) -> Vec<HostName> {
    hosts.iter().copied().cloned().collect()
}
