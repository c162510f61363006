//! Reads the values of `print` lines, right before or after their host's part of a step.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::action::{Action, Outcome};
use runbook_model::guard::needs;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::program_values::{LateMessage, ProgramReport};
use runbook_model::view::Needs;

use crate::observe::observe;
use crate::world::{Order, World};

/// How often the values are read, while a member that the step has just restarted doesn't respond.
const READS_AFTER_WORK: u32 = 30;
const PAUSE_MS: u64 = 500;

#[derive(Default)]
pub(super) struct Messages {
    /// The actions as planned, by their indexes in the order.
    lines: Vec<(usize, Action)>,
    specs: BTreeMap<HostName, MemberSpec>,
    reports: Vec<ProgramReport>,
}

fn message(action: &Action) -> Option<&LateMessage> {
    action.late_values()?.message.as_ref()
}

impl Messages {
    /// The host prints nothing for these lines. Its receipt still shows whether it got that far.
    pub(super) fn take_from(order: &mut Order, specs: &BTreeMap<HostName, MemberSpec>) -> Self {
        let mut lines = Vec::new();
        for (at, action) in order.actions.iter_mut().enumerate() {
            if message(action).is_some() {
                lines.push((at, action.clone()));
                if let Action::Shell { script, .. } = action {
                    ":".clone_into(script);
                }
            }
        }
        Self {
            specs: if lines.is_empty() { BTreeMap::new() } else { specs.clone() },
            lines,
            reports: Vec::new(),
        }
    }

    pub(super) async fn read_before_work(&mut self, world: &Arc<dyn World>) {
        self.read(world, |_, message| !message.is_after_work, 1).await;
    }

    /// Returns what the lines print that the host has reached.
    pub(super) async fn finish(
        mut self,
        world: &Arc<dyn World>,
        outcomes: &[Outcome],
    ) -> Vec<ProgramReport> {
        let is_done = |at: usize| matches!(outcomes.get(at), Some(Outcome::Done { .. }));
        let is_due = |at, message: &LateMessage| message.is_after_work && is_done(at);
        self.read(world, is_due, READS_AFTER_WORK).await;
        self.reports.retain(|report| is_done(report.action));
        self.reports
    }

    async fn read(
        &mut self,
        world: &Arc<dyn World>,
        is_due: impl Fn(usize, &LateMessage) -> bool,
        attempts: u32,
    ) {
        let lines = self.lines.iter();
        let lines = lines.filter_map(|(at, action)| Some((*at, action, message(action)?)));
        let due: Vec<_> = lines.filter(|(at, _, m)| is_due(*at, m)).collect();
        if due.is_empty() {
            return;
        }
        let mut asked = Needs::default();
        for (_, _, message) in &due {
            asked.merge(needs(&message.as_guard(), &self.specs));
        }

        let look = || Box::pin(observe(world, &asked, &self.specs, self.specs.len()));
        let mut view = look().await;
        for _ in 1..attempts {
            if due.iter().all(|(_, _, message)| message.is_known(&view)) {
                break;
            }
            world.sleep(PAUSE_MS).await;
            view = look().await;
        }

        view.secrets = world.known_secrets();
        for (at, action, message) in due {
            let Action::Shell { env, .. } = action else {
                continue;
            };
            self.reports.push(ProgramReport {
                action: at,
                output: message.text(&view, env),
                ..ProgramReport::default()
            });
        }
    }
}
