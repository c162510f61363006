//! A schedule of faults, generated from one number.

use runbook_model::action::Action;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan, PlannedAction};

use super::random::Rng;
use super::scheduled_fault::{HostFault, ScheduledFault};
use crate::faults::{Fault, OrderRef, Trigger};

/// The faults of one run, and how the operator reacts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The number that it was generated from.
    pub id: u64,
    /// Index of the starting state.
    pub start: usize,
    /// In no particular order.
    pub faults: Vec<ScheduledFault>,
    /// The operator rolls the run back after its first pause, instead of resuming it.
    pub rolls_back: bool,
    /// If the run ends before it changes anything, the operator gives up instead of trying again.
    pub gives_up: bool,
}

/// Where faults can happen in a run, counted in a run without faults.
#[derive(Clone, Debug, Default)]
pub(super) struct FaultTargets {
    /// Orders that the run sends, with their number of actions.
    orders: Vec<(OrderRef, usize)>,
    hosts: Vec<HostName>,
    members: Vec<HostName>,
    /// Files that the run uploads, by host and path.
    uploads: Vec<(HostName, String)>,
    /// Snapshots that the run saves on the control host, with the order and the path.
    saved_snapshots: Vec<(OrderRef, String)>,
    /// Number of journal records.
    pub(super) records: usize,
    /// Number of queries to members.
    pub(super) member_queries: u64,
}

impl FaultTargets {
    pub(super) fn new(plan: &Plan, hosts: Vec<HostName>) -> Self {
        let mut targets =
            Self { hosts, members: plan.members.keys().cloned().collect(), ..Self::default() };
        for step in plan.steps().filter(|s| s.skipped.is_none()) {
            for work in &step.work {
                let unchanged = |a: &PlannedAction| matches!(a.change, Change::None { .. });
                if work.actions.iter().all(unchanged) {
                    continue;
                }
                let order = OrderRef { host: work.host.clone(), step: step.number, undo: false };
                for action in &work.actions {
                    match &action.action {
                        Action::Upload { dest, sha256: Some(_), .. } => {
                            targets.uploads.push((work.host.clone(), dest.clone()))
                        }
                        Action::SaveSnapshot { dest, .. } => {
                            targets.saved_snapshots.push((order.clone(), dest.clone()));
                        }
                        _ => {}
                    }
                }
                targets.orders.push((order, work.actions.len()));
            }
        }
        targets
    }

    /// Draws the faults of a schedule.
    pub(super) fn draw_faults(&self, rng: &mut Rng) -> Vec<ScheduledFault> {
        let count = match rng.below(100) {
            0..40 => 1,
            40..70 => 2,
            70..88 => 3,
            _ => 4,
        };
        (0..count).filter_map(|_| self.draw_fault(rng)).collect()
    }

    fn draw_fault(&self, rng: &mut Rng) -> Option<ScheduledFault> {
        match rng.below(100) {
            0..44 => self.order_fault(rng),
            44..62 => Some(ScheduledFault::Kill {
                record: 1 + rng.below(self.records + self.records / 4),
                written: rng.chance(50),
            }),
            62..72 if !self.uploads.is_empty() || !self.saved_snapshots.is_empty() => {
                self.corruption(rng)
            }
            _ => self.host_fault(rng),
        }
    }

    fn order_fault(&self, rng: &mut Rng) -> Option<ScheduledFault> {
        let (order, actions) = self.pick_order(rng)?;
        let fault = match rng.below(9) {
            0 => Fault::NotReached,
            1 => Fault::LostBefore,
            2 => Fault::LostDuring,
            3 => Fault::LostAfter,
            4 | 5 => Fault::Fails { action: rng.below(actions) },
            6 | 7 => Fault::PowerOff { action: rng.below(actions) },
            _ => Fault::Slow { ms: 1_000 + rng.next() % 89_000 },
        };
        Some(ScheduledFault::Order { order, fault })
    }

    fn pick_order(&self, rng: &mut Rng) -> Option<(OrderRef, usize)> {
        let (mut order, actions) = rng.pick(&self.orders)?.clone();
        order.undo = rng.chance(20);
        Some((order, actions))
    }

    fn pick_trigger(&self, rng: &mut Rng) -> Option<Trigger> {
        let member_queries = usize::try_from(self.member_queries).unwrap_or(0);
        if member_queries > 0 && rng.chance(50) {
            let count = 1 + rng.below(member_queries + member_queries / 4);
            return Some(Trigger::MembersQueried(count as u64));
        }
        let (order, _) = self.pick_order(rng)?;
        Some(if rng.chance(50) { Trigger::OrderStarts(order) } else { Trigger::OrderEnds(order) })
    }

    fn corruption(&self, rng: &mut Rng) -> Option<ScheduledFault> {
        // The run only has to check a snapshot while it saves it.
        if let Some((order, path)) = rng.pick(&self.saved_snapshots).filter(|_| rng.chance(60)) {
            return Some(ScheduledFault::Host {
                at: Trigger::OrderEnds(order.clone()),
                host: order.host.clone(),
                fault: HostFault::CorruptSnapshot { path: path.clone() },
            });
        }
        let (host, path) = rng.pick(&self.uploads)?.clone();
        Some(ScheduledFault::Host {
            at: self.pick_trigger(rng)?,
            host,
            fault: HostFault::CorruptFile { path },
        })
    }

    fn host_fault(&self, rng: &mut Rng) -> Option<ScheduledFault> {
        let at = self.pick_trigger(rng)?;
        let back_ms = rng.chance(60).then(|| 500 + rng.next() % 59_500);
        let fault = match rng.below(10) {
            0..3 => HostFault::PowerLoss { back_ms },
            3 | 4 => HostFault::Restart,
            5 | 6 => HostFault::Partition { from_control: rng.chance(40), back_ms },
            7 => HostFault::SlowNetwork { ms: 100 + rng.next() % 4_900 },
            _ => HostFault::BecomesLeader,
        };
        let from = match fault {
            HostFault::BecomesLeader | HostFault::Partition { .. } if !self.members.is_empty() => {
                &self.members
            }
            _ => &self.hosts,
        };
        let host = rng.pick(from)?.clone();
        Some(ScheduledFault::Host { at, host, fault })
    }
}
