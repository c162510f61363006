//! Which hosts of a step come next: pure arithmetic over the step, what is done and a fresh view.

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::host::HostName;
use runbook_model::plan::{PlanStep, Strategy};
use runbook_model::view::View;

/// The next hosts of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Batch {
    /// These, at the same time.
    Hosts(Vec<HostName>),
    /// No host can start now, but waiting may help.
    Wait(String),
    /// No host is left.
    Done,
}

/// Chooses among `pending` (in the step's order). `view` has all members' own answers if the order
/// depends on them.
pub fn choose(step: &PlanStep, pending: &[HostName], view: &View) -> Batch {
    if pending.is_empty() {
        return Batch::Done;
    }
    let (leaders, others): (Vec<_>, Vec<_>) =
        pending.iter().cloned().partition(|host| step.leader_last && is_leader(host, view));
    // The leader waits until every follower of the step is done.
    let mut ready = if others.is_empty() { leaders } else { others };
    match step.strategy {
        Strategy::Parallel => Batch::Hosts(ready),
        Strategy::Rolling { batch } => {
            if step.leader_last {
                // Work on a member that is already down costs no quorum, and brings it back first.
                ready.sort_by_key(|host| is_serving_voter(host, view));
            }
            ready.truncate(batch.max(1));
            Batch::Hosts(ready)
        }
        Strategy::RollingQuorumSafe => quorum_safe(ready, view),
    }
}

/// Whether the choice among these hosts depends on what the members report.
pub fn needs_members(step: &PlanStep, pending: &[HostName]) -> bool {
    (step.leader_last && pending.len() > 1) || step.strategy == Strategy::RollingQuorumSafe
}

/// Members that don't answer go first: work on them costs no quorum. Then as many healthy voters as
/// quorum can spare.
fn quorum_safe(ready: Vec<HostName>, view: &View) -> Batch {
    let quorum = view.quorum();
    let (serving, idle): (Vec<_>, Vec<_>) =
        ready.into_iter().partition(|h| is_serving_voter(h, view));
    if quorum.holds() {
        // The voters that answer are a quorum, whatever the state of the others.
        let mut batch = idle;
        batch.extend(serving.into_iter().take(quorum.can_lose()));
        if !batch.is_empty() {
            return Batch::Hosts(batch);
        }
        return Batch::Wait(format!(
            "{} of {} voters are healthy, none may stop",
            quorum.healthy, quorum.voters
        ));
    }
    // Unreachable isn't down: without a known quorum, only members that are proven to be down may
    // be worked on.
    let down: Vec<_> = idle.into_iter().filter(|h| is_proven_down(h, view)).collect();
    if down.is_empty() {
        return Batch::Wait(format!(
            "{} of {} voters are known to be healthy, so the cluster may not have quorum",
            quorum.healthy, quorum.voters
        ));
    }
    Batch::Hosts(down)
}

fn is_leader(host: &HostName, view: &View) -> bool {
    matches!(view.cluster.members.get(host), Some(MemberProbe::Serving(s)) if s.leader != 0 && s.leader == s.member_id)
}

pub(crate) fn is_serving_voter(host: &HostName, view: &View) -> bool {
    matches!(view.cluster.members.get(host), Some(MemberProbe::Serving(s)) if view.votes.is_healthy_voter(s))
}

/// Its host showed that it is down, or no member is expected there.
fn is_proven_down(host: &HostName, view: &View) -> bool {
    match view.cluster.members.get(host) {
        Some(MemberProbe::Silent { cause, .. }) => *cause == SilentCause::Down,
        Some(MemberProbe::Serving(status)) => status.is_learner,
        None => !view.specs.contains_key(host),
    }
}
