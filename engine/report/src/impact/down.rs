//! Whether a plan takes the cluster down, and for how long.

use runbook_model::action::{Action, ServiceState};
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::plan::Plan;
use runbook_model::quorum::Quorum;
use runbook_model::step_quorum::StepQuorum;
use runbook_model::units::{bytes, day, duration};

use super::{NOT_AT_ALL, Statement, Work};
use crate::plan::creates_cluster;
use crate::review::Tone;

pub(super) fn lowest_quorum(plan: &Plan) -> Option<Quorum> {
    let steps = plan.step_quorums().into_iter().map(|step| step.lowest);
    let all = [plan.quorum_before].into_iter().chain(steps);
    all.filter(|state| state.voters > 0)
        .min_by_key(|state| (state.holds(), state.healthy))
}

/// The statement, and the milliseconds without quorum if they are known.
pub(super) fn predict(work: &Work<'_>) -> (Statement, Option<u64>) {
    let (plan, steps) = (work.plan, work.plan.step_quorums());
    let before = plan.quorum_before;
    if creates_cluster(plan) {
        let text = format!("{NOT_AT_ALL}: there is no cluster yet");
        return (Statement::new(Tone::Good, text), Some(0));
    }
    let was_down = before.voters > 0 && before.is_lost();
    match steps
        .iter()
        .position(|step| step.lowest.voters > 0 && step.lowest.is_lost())
    {
        _ if is_down_anyway(work) => without_outage(work, None),
        _ if was_down => outage(plan, &steps, None),
        Some(first) => {
            let number = plan.shown_number(steps[first].step.number);
            outage(plan, &steps[first..], Some(number))
        }
        None => without_outage(work, lowest_quorum(plan)),
    }
}

/// `steps` are those from the loss of quorum on. `first` is the number of the step that loses
/// quorum, or None if the cluster is down already.
fn outage(plan: &Plan, steps: &[StepQuorum<'_>], first: Option<usize>) -> (Statement, Option<u64>) {
    let start = first.map_or_else(
        || "now".to_owned(),
        |n| format!("completely, from step {n}"),
    );
    let last = steps.iter().rfind(|step| step.lowest.is_lost());
    let Some(last) = last.filter(|last| !last.step.quorum_after.is_lost()) else {
        let text = format!("{start}, and no step is known to bring quorum back");
        return (Statement::new(Tone::Bad, text), None);
    };
    let number = plan.shown_number(last.step.number);
    let (period, about) = match first {
        None => (format!("now; back after step {number}"), "in about"),
        Some(first) if first == number => {
            (format!("completely, during step {number}"), "for about")
        }
        Some(_) => (format!("{start} until step {number}"), "for about"),
    };
    let forecast = &plan.forecast;
    let length = match (&forecast.backup, forecast.rehearsal) {
        (Some(backup), Some(rehearsal)) => {
            let size = match backup.size.abs_diff(rehearsal.size) > (backup.size / 5).max(1 << 20) {
                true => format!(
                    " (with {}, not {})",
                    bytes(rehearsal.size),
                    bytes(backup.size)
                ),
                false => String::new(),
            };
            let (took, day) = (duration(rehearsal.took_ms), day(rehearsal.at_s));
            format!(
                ", {about} {took} by the rehearsal of {day}{size}, plus the stop and an election"
            )
        }
        (Some(_), None) => " (`runbook rehearse` estimates how long)".to_owned(),
        (None, _) => " (duration unknown)".to_owned(),
    };
    let estimate = forecast.rehearsal.map(|rehearsal| rehearsal.took_ms);
    (
        Statement::new(Tone::Bad, format!("{period}{length}")),
        estimate,
    )
}

/// Whether there is no quorum, and the work neither stops nor starts a member.
pub(super) fn is_down_anyway(work: &Work<'_>) -> bool {
    let before = work.plan.quorum_before;
    let changes = work.steps_with(|one| work.plan.planned_member_change(one.work).is_some());
    before.voters > 0 && before.is_lost() && changes.is_none()
}

/// For work that isn't known to lose quorum.
pub(super) fn without_outage(work: &Work<'_>, lowest: Option<Quorum>) -> (Statement, Option<u64>) {
    let plan = work.plan;
    if is_down_anyway(work) {
        let text = "not because of this run; there was no quorum before it";
        return (Statement::new(Tone::Plain, text), None);
    }
    let stops = work.steps_with(|one| match plan.members.is_empty() {
        true => {
            let service = one.planned.action.service_state();
            one.planned.action.is_reboot()
                || service.is_some_and(|(unit, state)| {
                    unit.contains("etcd") && state != ServiceState::Running
                })
        }
        false => plan
            .planned_member_change(one.work)
            .is_some_and(|change| change.stops_at.is_some()),
    });
    let unchecked = stops.filter(|_| !lowest.is_some_and(Quorum::holds));
    let unchecked = unchecked
        .map(|steps| format!("{steps} may stop members, and not all members were checked"));
    if let Some(why) = unchecked.or_else(|| work.unpredictable()) {
        return (Statement::unknown(&why), None);
    }
    let pauses = work.steps_with(|one| {
        matches!(
            one.planned.action,
            Action::ChangeCluster {
                change: ClusterChange::Defragment { .. },
                ..
            }
        )
    });
    let text = match (lowest.filter(|lowest| lowest.holds()), pauses) {
        (Some(lowest), Some(steps))
            if lowest.can_lose() == 0 && plan.quorum_before.can_lose() == 0 =>
        {
            let text = format!("while a member is defragmented in {steps}: none can be spared");
            return (Statement::new(Tone::Bad, text), None);
        }
        (_, Some(_)) => format!("{NOT_AT_ALL}; a member doesn't answer while it is defragmented"),
        (
            Some(Quorum {
                healthy,
                voters,
                unknown: 0,
            }),
            _,
        ) if healthy < voters => {
            format!("{NOT_AT_ALL}; at least {healthy} of {voters} members stay up")
        }
        _ => NOT_AT_ALL.to_owned(),
    };
    match refused_clients(work) {
        Some(clients) => (
            Statement::new(
                Tone::Warn,
                format!("{text}; but clients {clients} are refused"),
            ),
            Some(0),
        ),
        None => (Statement::new(Tone::Good, text), Some(0)),
    }
}

/// The clients that lose the cluster although it keeps quorum.
fn refused_clients(work: &Work<'_>) -> Option<&'static str> {
    let tls = work.steps_with(|one| {
        work.plan
            .members
            .get(&one.work.host)
            .is_some_and(|member| member.switches_to_tls)
            && work.plan.planned_member_change(one.work).is_some()
    });
    let logins = work.steps_with(|one| {
        matches!(
            one.planned.action,
            Action::ChangeCluster {
                change: ClusterChange::Auth {
                    auth: AuthChange::Enable
                },
                ..
            }
        )
    });
    match (tls, logins) {
        (Some(_), Some(_)) => Some("without a certificate or a user"),
        (Some(_), None) => Some("that use http"),
        (None, Some(_)) => Some("without a user"),
        (None, None) => None,
    }
}
