//! Finds the shortest schedule that still breaks the same rule.

use super::schedule::Schedule;
use super::scheduled_fault::{HostFault, ScheduledFault};
use crate::faults::Fault;

/// Maximum number of runs for shrinking.
const MAX_RUNS: usize = 400;

/// Removes faults one at a time, then simplifies the rest. `breaks`: whether a schedule still
/// breaks the rule.
pub(super) fn shrink(schedule: &Schedule, breaks: impl Fn(&Schedule) -> bool) -> Schedule {
    let mut shortest = schedule.clone();
    let mut remaining = MAX_RUNS;
    loop {
        let mut shorter = None;
        for candidate in with_fewer_faults(&shortest).into_iter().chain(simplified(&shortest)) {
            if remaining == 0 {
                return shortest;
            }
            remaining -= 1;
            if breaks(&candidate) {
                shorter = Some(candidate);
                break;
            }
        }
        match shorter {
            Some(shorter) => shortest = shorter,
            None => return shortest,
        }
    }
}

fn with_fewer_faults(schedule: &Schedule) -> Vec<Schedule> {
    (0..schedule.faults.len())
        .map(|index| {
            let mut candidate = schedule.clone();
            candidate.faults.remove(index);
            candidate
        })
        .collect()
}

/// Every way to simplify one thing. Repeating this always ends, because nothing is ever made more
/// complex.
fn simplified(schedule: &Schedule) -> Vec<Schedule> {
    let mut all = Vec::new();
    if schedule.rolls_back {
        all.push(Schedule { rolls_back: false, ..schedule.clone() });
    }
    if !schedule.gives_up {
        all.push(Schedule { gives_up: true, ..schedule.clone() });
    }
    for (index, scheduled) in schedule.faults.iter().enumerate() {
        for simpler in simpler_faults(scheduled) {
            let mut candidate = schedule.clone();
            candidate.faults[index] = simpler;
            all.push(candidate);
        }
    }
    all
}

fn simpler_faults(scheduled: &ScheduledFault) -> Vec<ScheduledFault> {
    match scheduled {
        ScheduledFault::Order { order, fault } => {
            let with = |fault| ScheduledFault::Order { order: order.clone(), fault };
            match fault {
                Fault::PowerOff { action } => vec![with(Fault::Fails { action: *action })],
                Fault::LostBefore | Fault::LostDuring => vec![with(Fault::LostAfter)],
                Fault::Slow { ms } if *ms > 1_000 => vec![with(Fault::Slow { ms: ms / 2 })],
                _ => Vec::new(),
            }
        }
        ScheduledFault::Host { at, host, fault } => {
            let with = |fault| ScheduledFault::Host { at: at.clone(), host: host.clone(), fault };
            match fault {
                HostFault::PowerLoss { back_ms: Some(_) } => {
                    vec![with(HostFault::Restart), with(HostFault::PowerLoss { back_ms: None })]
                }
                HostFault::PowerLoss { back_ms: None } => vec![with(HostFault::Restart)],
                HostFault::Partition { from_control, back_ms: Some(_) } => {
                    vec![with(HostFault::Partition { from_control: *from_control, back_ms: None })]
                }
                HostFault::Partition { from_control: true, back_ms: None } => {
                    vec![with(HostFault::Partition { from_control: false, back_ms: None })]
                }
                _ => Vec::new(),
            }
        }
        ScheduledFault::Kill { .. } => Vec::new(),
    }
}
