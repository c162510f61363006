//! Whether a plan takes the cluster down, and for how long.
//!
//! The duration is the time to restore and start etcd in the last rehearsal of the same backup, or
//! else of another backup in the same store. A rehearsal neither stops members nor elects a leader
//! among several, so the line mentions those separately. The fewest running members follow from how
//! many each step stops at once; members that fail on their own can't be predicted.
//!
//! `leaves etcd` can't be verified in advance, so it is presented as the author's promise.

use std::collections::BTreeSet;

use runbook_model::action::{CertificateChange, LocalUse, Resource, ServiceState};
use runbook_model::advice::command::REHEARSE;
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::forecast::Reach;
use runbook_model::installation::Platform;
use runbook_model::plan::{HostWork, Plan, PlannedAction, Strategy};
use runbook_model::quorum::Quorum;
use runbook_model::step_quorum::StepQuorum;
use runbook_model::units::{bytes, day, duration};

use super::endpoints::add_lost_endpoints;
use super::{Measured, NOT_AT_ALL, PlacedAction, Statement, Work, counted};
use crate::plan::{absence, creates_cluster, host_list, starts_without_cluster};
use crate::review::Tone;

/// When it stops, etcd waits for open streams: 5 s, and twice the election timeout, which is 1 s by
/// default. A rehearsal has no clients, so it can't measure that.
const STOP_WITH_WATCHES_S: u64 = 7;

/// From the start of an API server until it serves a small cluster.
const API_START_S: u64 = 10;
/// An API server keeps its watches open for its request timeout, which is 60 s by default. A run only
/// ends that wait for a static pod.
const API_UNIT_STOP_S: u64 = 60;

pub(super) fn lowest_quorum(plan: &Plan) -> Option<Quorum> {
    let steps = plan.step_quorums().into_iter().map(|step| step.lowest);
    let all = [plan.quorum_before].into_iter().chain(steps);
    all.filter(|state| state.voters > 0).min_by_key(|state| (state.holds(), state.healthy))
}

/// The statement, and the milliseconds without quorum if they are known.
pub(super) fn predict(work: &Work<'_>) -> Measured {
    let plan = work.plan;
    let steps = work.plan.step_quorums();
    let before = plan.quorum_before;
    if starts_without_cluster(plan) {
        let why = if creates_cluster(plan) { "there is no cluster yet" } else { absence(plan) };
        let text = format!("{NOT_AT_ALL}: {why}");
        return (Statement::new(Tone::Good, text), Some(0));
    }
    let was_down = before.voters > 0 && before.is_lost();
    match steps.iter().position(|step| step.lowest.voters > 0 && step.lowest.is_lost()) {
        _ if is_down_anyway(work) => without_outage(work, None),
        _ if was_down || rebuilds_unseen_cluster(plan) => {
            with_outage(work, outage(plan, &steps, None))
        }
        Some(first) => {
            let number = plan.shown_number(steps[first].step.number);
            with_outage(work, outage(plan, &steps[first..], Some(number)))
        }
        None => without_outage(work, lowest_quorum(plan)),
    }
}

/// Whether the run brings quorum to a cluster that is down as far as can be seen: no member that was
/// checked serves, and only the others could still be a quorum.
pub(super) fn rebuilds_unseen_cluster(plan: &Plan) -> bool {
    let before = plan.quorum_before;
    let seems_down = before.healthy == 0 && before.unknown < before.voters && !before.is_lost();
    let last = plan.steps().last();
    seems_down && last.is_some_and(|step| step.quorum_after.holds())
}

pub(super) fn unless_unseen_serve(before: Quorum) -> String {
    let members = counted(before.unknown as u64, "member");
    format!("unless the {members} that couldn't be checked still serve")
}

/// Adds what else is down besides etcd. The API servers may stop long before it does.
fn with_outage(work: &Work<'_>, (mut statement, outage_ms): Measured) -> Measured {
    if let Some(steps) = without_api_server(work) {
        let has_unit = work
            .actions
            .iter()
            .any(|one| is_of_api_server(one.planned) && one.planned.action.static_pod().is_none());
        let watches = if has_unit {
            format!(", or up to {API_UNIT_STOP_S} s later if open watches delay their stop")
        } else {
            String::new()
        };
        statement.text += &format!(
            "; the API servers are stopped {steps}, so the API is back about {API_START_S} s after etcd{watches}"
        );
    }
    with_programs(work, (statement, outage_ms))
}

/// `steps` are those from the loss of quorum on. `first` is the number of the step that loses
/// quorum, or None if the cluster is down already.
fn outage(plan: &Plan, steps: &[StepQuorum<'_>], first: Option<usize>) -> Measured {
    let start = match (first, plan.quorum_before) {
        (Some(number), _) => format!("completely, from step {number}"),
        (None, before) if before.is_lost() => "now".to_owned(),
        (None, before) => format!("now, {}", unless_unseen_serve(before)),
    };
    let is_down = |state: Quorum| match first {
        None if !plan.quorum_before.is_lost() => !state.holds(),
        _ => state.is_lost(),
    };
    let last = steps.iter().rfind(|step| is_down(step.lowest));
    let Some(last) = last.filter(|last| !is_down(last.step.quorum_after)) else {
        let text = format!("{start}, and no step is known to bring quorum back");
        return (Statement::new(Tone::Bad, text), None);
    };
    let number = plan.shown_number(last.step.number);
    let (period, about) = match first {
        None => (format!("{start}; back after step {number}"), "in about"),
        Some(first) if first == number => {
            (format!("completely, during step {number}"), "for about")
        }
        Some(_) => (format!("{start} until step {number}"), "for about"),
    };
    let forecast = &plan.forecast;
    let length = match (&forecast.backup, forecast.rehearsal) {
        (Some(backup), Some(rehearsal)) => {
            let size = match backup.size.abs_diff(rehearsal.size) > (backup.size / 5).max(1 << 20) {
                true => format!(" (with {}, not {})", bytes(rehearsal.size), bytes(backup.size)),
                false => String::new(),
            };
            let took = duration(rehearsal.took_ms);
            let day = day(rehearsal.at_s);
            format!(
                ", {about} {took} by the rehearsal of {day}{size}, plus an election and the stop, which takes about {STOP_WITH_WATCHES_S} s if clients are watching"
            )
        }
        (Some(_), None) if Platform::from_members(plan.members.values()).has_own_host() => {
            let rehearse = REHEARSE.with("restore.etcdrb -i INV");
            format!(" ({rehearse} estimates how long)")
        }
        _ => " (duration unknown)".to_owned(),
    };
    let estimate = forecast.rehearsal.map(|rehearsal| rehearsal.took_ms);
    (Statement::new(Tone::Bad, format!("{period}{length}")), estimate)
}

/// Whether there is no quorum, and the work neither stops nor starts a member.
pub(super) fn is_down_anyway(work: &Work<'_>) -> bool {
    let before = work.plan.quorum_before;
    let changes =
        work.steps_with_work(|one| work.plan.member_change_in(one.step, one.work).is_some());
    before.voters > 0 && before.is_lost() && changes.is_none()
}

/// For work that isn't known to lose quorum.
pub(super) fn without_outage(work: &Work<'_>, lowest: Option<Quorum>) -> Measured {
    let plan = work.plan;
    if is_down_anyway(work) {
        let text = "not because of this run; there was no quorum before it";
        return (Statement::new(Tone::Plain, text), None);
    }
    let stops = if plan.members.is_empty() {
        work.steps_with(|one| {
            let service = one.planned.action.service_state();
            one.planned.action.is_reboot()
                || service.is_some_and(|(unit, state)| {
                    unit.contains("etcd") && state != ServiceState::Running
                })
        })
    } else {
        work.steps_with_work(|one| {
            plan.member_change_in(one.step, one.work)
                .is_some_and(|change| change.stops_at.is_some())
        })
    };
    let unchecked = stops.filter(|_| !lowest.is_some_and(Quorum::holds));
    let unchecked = unchecked
        .map(|steps| format!("{steps} may stop members, and not all members were checked"));
    let known = match unchecked {
        Some(why) => (Statement::unknown(&why), None),
        None => with_side_effects(work, while_quorum_holds(work, lowest)),
    };
    let (mut statement, outage_ms) = known;
    if let Some(steps) = without_api_server(work) {
        let text = format!(
            "Kubernetes' API {steps}, unless it also runs on hosts outside this run; etcd: {}",
            statement.text
        );
        statement =
            Statement::new(if statement.tone == Tone::Bad { Tone::Bad } else { Tone::Warn }, text);
    }
    let stranded: Vec<_> = plan.forecast.stranded_api_servers.iter().collect();
    if !stranded.is_empty()
        && work.steps_with(|one| one.planned.action.removed_member().is_some()).is_some()
    {
        let text = format!(
            "the API server on {}, until its `--etcd-servers` lists a member that stays; etcd: {}",
            host_list(&stranded),
            statement.text
        );
        statement = Statement::new(Tone::Bad, text);
    }
    statement = add_lost_endpoints(work, statement);
    if let Some(clients) = refused_clients(work) {
        statement = statement.with_doubt(&format!("but clients {clients} are refused"));
    }
    with_programs(work, (statement, outage_ms))
}

/// Names the programs that may stop members, and then the programs with `leaves etcd`.
fn with_programs(work: &Work<'_>, known: Measured) -> Measured {
    let plan = work.plan;
    let (mut statement, outage_ms) = work.except_programs(known, |one| !plan.leaves_etcd(one));
    let is_claimed = |one: &PlacedAction<'_>| {
        plan.is_unpredictable(one.planned) && plan.leaves_etcd(one.planned)
    };
    if let Some(steps) = work.steps_with(is_claimed) {
        statement.text +=
            &format!("; the runbook says `leaves etcd` for the shell command in {steps}");
    }
    (statement, outage_ms)
}

/// A change to something that members depend on may break each member that it reaches.
fn with_side_effects(work: &Work<'_>, (mut statement, outage_ms): Measured) -> Measured {
    let plan = work.plan;
    let affects = |one: &PlacedAction<'_>| {
        let reach = plan.side_effect(one.step, &one.work.host);
        matches!(reach, Some(Reach::Surroundings | Reach::Affects))
    };
    let is_covered = |one: &PlacedAction<'_>| {
        let step = one.step;
        let affected = step.work.iter().filter(|work| plan.side_effect(step, &work.host).is_some());
        let at_once = match step.strategy {
            Strategy::Parallel => affected.count(),
            Strategy::Rolling { batch } => affected.count().min(batch),
            Strategy::RollingQuorumSafe => 1,
        };
        !step.ensures.is_empty() && at_once <= step.quorum_after.can_lose()
    };
    if let Some(steps) = work.steps_with(|one| affects(one) && !is_covered(one)) {
        let doubt = format!("unless the change in {steps} breaks etcd, which depends on it");
        return (statement.with_doubt(&doubt), None);
    }
    if let Some(steps) = work.steps_with(affects) {
        statement.text +=
            &format!("; etcd depends on the change in {steps}, so members take turns");
    }
    (statement, outage_ms)
}

fn while_quorum_holds(work: &Work<'_>, lowest: Option<Quorum>) -> Measured {
    let plan = work.plan;
    let pauses = work.steps_touching(|resource| {
        matches!(resource, Resource::Cluster(ClusterChange::Defragment { .. }))
    });
    let text = match (lowest.filter(|lowest| lowest.holds()), pauses) {
        (Some(lowest), Some(steps))
            if lowest.can_lose() == 0 && plan.quorum_before.can_lose() == 0 =>
        {
            let text = format!("while a member is defragmented in {steps}: none can be spared");
            return (Statement::new(Tone::Bad, text), None);
        }
        (_, Some(_)) => format!("{NOT_AT_ALL}; a member doesn't respond while it is defragmented"),
        (Some(Quorum { healthy, voters, unknown: 0 }), _) if healthy < voters => {
            format!("{NOT_AT_ALL}; at least {healthy} of {voters} members stay up")
        }
        _ => NOT_AT_ALL.to_owned(),
    };
    (Statement::new(Tone::Good, text), Some(0))
}

/// Whether the action stops or starts an API server.
pub(super) fn is_of_api_server(planned: &PlannedAction) -> bool {
    let service = planned.action.service_state();
    service.is_some_and(|(name, _)| name.trim_end_matches(".service") == "kube-apiserver")
}

/// When all API servers that the plan knows of are stopped: `in step 2`, or `from step 2 until step 5`.
fn without_api_server(work: &Work<'_>) -> Option<String> {
    let states = |host: &HostWork| -> Vec<ServiceState> {
        let actions = host.actions.iter().filter(|planned| is_of_api_server(planned));
        actions.filter_map(|planned| Some(planned.action.service_state()?.1)).collect()
    };
    let all = work.plan.all_steps().flat_map(|step| &step.work);
    let hosts: BTreeSet<_> =
        all.filter(|host| !states(host).is_empty()).map(|host| &host.host).collect();
    let stops_all = |one: &PlacedAction<'_>| {
        let is_stopped =
            |host: &&HostWork| states(host).iter().any(|state| *state != ServiceState::Running);
        let stays_stopped = states(one.work).last() == Some(&ServiceState::Stopped);
        let at_once = match one.step.strategy {
            Strategy::Rolling { batch } if !stays_stopped => batch,
            Strategy::RollingQuorumSafe if !stays_stopped => 1,
            Strategy::Parallel | Strategy::Rolling { .. } | Strategy::RollingQuorumSafe => {
                usize::MAX
            }
        };
        is_stopped(&one.work)
            && one.step.work.iter().filter(is_stopped).count().min(at_once) == hosts.len()
    };
    let steps = work.steps_with_work(stops_all)?;

    let first = work.first_actions().find(|one| stops_all(one))?;
    if states(first.work).last() != Some(&ServiceState::Stopped) {
        return Some(format!("in {steps}"));
    }
    let number = |one: &PlacedAction<'_>| work.plan.shown_number(one.step.number);
    let mut later = work.actions.iter().filter(|one| one.step.number > first.step.number);
    let start = later.find(|one| states(one.work).contains(&ServiceState::Running));
    Some(match start {
        Some(start) => format!("from step {} until step {}", number(first), number(start)),
        None => format!("from step {} on", number(first)),
    })
}

/// The clients that lose the cluster although it keeps quorum.
fn refused_clients(work: &Work<'_>) -> Option<&'static str> {
    let tls = work.steps_with_work(|one| {
        work.plan.members.get(&one.work.host).is_some_and(|member| member.switches_to_tls)
            && work.plan.planned_member_change(one.work).is_some()
    });
    let logins =
        work.steps_touching(|resource| matches!(resource, Resource::Auth(AuthChange::Enable)));
    match (tls, logins) {
        (Some(_), Some(_)) => Some("without a certificate or a user"),
        (Some(_), None) => Some("that use http"),
        (None, Some(_)) => Some("without a user"),
        (None, None) => work
            .steps_touching(|resource| {
                matches!(
                    resource,
                    Resource::LocalFile {
                        usage: LocalUse::Certificates(CertificateChange::NewCa),
                        ..
                    }
                )
            })
            .map(|_| "that don't get certificates of the new CA"),
    }
}
