//! The faults of a schedule, and their descriptions for reports.

use runbook_model::host::HostName;
use runbook_model::plan::Plan;

use crate::faults::{Fault, OrderRef, Trigger};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScheduledFault {
    /// An order's connection, action or host fails.
    Order {
        order: OrderRef,
        fault: Fault,
    },
    Host {
        at: Trigger,
        host: HostName,
        fault: HostFault,
    },
    /// The process of the run is killed.
    Kill {
        /// While it writes this record of its journal, from 0.
        record: usize,
        /// Killed right after writing the record; otherwise right before.
        written: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostFault {
    PowerLoss {
        /// Milliseconds until it comes back; none: it stays off until the operator turns it on.
        back_ms: Option<u64>,
    },
    Restart,
    /// It is disconnected from the other members.
    Partition {
        /// It is disconnected from the control host, too.
        from_control: bool,
        /// Milliseconds until it is connected again; none: until the operator fixes the network.
        back_ms: Option<u64>,
    },
    /// Every round trip to it takes this long.
    SlowNetwork {
        /// Milliseconds.
        ms: u64,
    },
    /// A file that the run uploaded to the host is corrupted.
    CorruptFile {
        path: String,
    },
    /// A snapshot that the run saved on the control host is corrupted.
    CorruptSnapshot {
        path: String,
    },
    /// Its member becomes the leader.
    BecomesLeader,
}

impl ScheduledFault {
    /// The kind of fault, in one word or two.
    pub const fn kind(&self) -> &'static str {
        match self {
            ScheduledFault::Order { fault, .. } => match fault {
                Fault::NotReached => "unreachable host",
                Fault::LostBefore | Fault::LostDuring | Fault::LostAfter => "dropped connection",
                Fault::Fails { .. } => "failing action",
                Fault::PowerOff { .. } => "host death",
                Fault::Slow { .. } => "slow host",
            },
            ScheduledFault::Host { fault, .. } => match fault {
                HostFault::PowerLoss { .. } => "host death",
                HostFault::Restart => "host restart",
                HostFault::Partition { .. } => "partition",
                HostFault::SlowNetwork { .. } => "slow host",
                HostFault::CorruptFile { .. } | HostFault::CorruptSnapshot { .. } => "corrupt disk",
                HostFault::BecomesLeader => "leader change",
            },
            ScheduledFault::Kill { .. } => "killed runbook",
        }
    }

    /// A description for reports.
    pub fn describe(&self, plan: &Plan) -> String {
        match self {
            ScheduledFault::Order { order, fault } => {
                let place = describe_order(order, plan);
                let action = |index| describe_action(order, index, plan);
                match fault {
                    Fault::NotReached => format!("{place}: the host is unreachable"),
                    Fault::LostBefore => {
                        format!("{place}: the connection drops before the order arrives")
                    }
                    Fault::LostDuring => {
                        format!("{place}: the connection drops while the order runs")
                    }
                    Fault::LostAfter => {
                        format!("{place}: the connection drops before the answer arrives")
                    }
                    Fault::Fails { action: index } => format!("{place}: {} fails", action(*index)),
                    Fault::PowerOff { action: index } => {
                        format!("{place}: the host loses power before {}", action(*index))
                    }
                    Fault::Slow { ms } => format!("{place}: takes {} longer", format_duration(*ms)),
                }
            }
            ScheduledFault::Host { at, host, fault } => {
                format!("{}: {}", describe_trigger(at, plan), fault.describe(host))
            }
            ScheduledFault::Kill { record, written } => format!(
                "`runbook` is killed right {} it writes record {record} of its journal",
                if *written { "after" } else { "before" }
            ),
        }
    }
}

impl HostFault {
    /// A description in one sentence.
    pub fn describe(&self, host: &HostName) -> String {
        match self {
            HostFault::PowerLoss { back_ms } => match back_ms {
                Some(ms) => {
                    format!("{host} loses power, and is back after {}", format_duration(*ms))
                }
                None => format!("{host} loses power"),
            },
            HostFault::Restart => format!("{host} restarts"),
            HostFault::Partition { from_control, back_ms } => {
                let from = if *from_control {
                    "the other members and the control node"
                } else {
                    "the other members"
                };
                match back_ms {
                    Some(ms) => {
                        format!("{host} is cut off from {from} for {}", format_duration(*ms))
                    }
                    None => format!("{host} is cut off from {from}"),
                }
            }
            HostFault::SlowNetwork { ms } => {
                format!("{host} becomes slow: every round trip takes {}", format_duration(*ms))
            }
            HostFault::CorruptFile { path } => format!("{path} on {host} is corrupt"),
            HostFault::CorruptSnapshot { path } => format!("{path} on the control node is corrupt"),
            HostFault::BecomesLeader => format!("the member on {host} becomes the leader"),
        }
    }
}

/// A step with its title.
pub(super) fn describe_step(number: usize, plan: &Plan) -> String {
    match plan.steps().find(|s| s.number == number) {
        Some(step) => format!("step {} \"{}\"", plan.shown_number(number), step.title),
        None => format!("step {number}"),
    }
}

fn describe_order(order: &OrderRef, plan: &Plan) -> String {
    let undo = if order.undo { "undo of " } else { "" };
    format!("{undo}{} on {}", describe_step(order.step, plan), order.host)
}

fn describe_action(order: &OrderRef, index: usize, plan: &Plan) -> String {
    let step = plan.steps().find(|s| s.number == order.step);
    let work = step.and_then(|s| s.work.iter().find(|w| w.host == order.host));
    match work.and_then(|w| w.actions.get(index)) {
        Some(action) if !order.undo => format!("`{}`", action.summary),
        _ => format!("action {}", index + 1),
    }
}

fn describe_trigger(at: &Trigger, plan: &Plan) -> String {
    match at {
        Trigger::OrderStarts(order) => format!("as {} begins", describe_order(order, plan)),
        Trigger::OrderEnds(order) => format!("as {} ends", describe_order(order, plan)),
        Trigger::MembersQueried(count) => format!("when members have answered {count} times"),
    }
}

fn format_duration(ms: u64) -> String {
    if ms >= 10_000 { format!("{} s", ms / 1000) } else { format!("{ms} ms") }
}
