//! The one rule for asking. On a terminal, a run that changes a member or a host asks once before it
//! does. Without a terminal, only a run with a confirmation prompt in its plan needs `--yes`.

#![deny(clippy::wildcard_enum_match_arm)]

use crate::action::{Action, Resource};
use crate::plan::{HostWork, Plan, PlanItem, PlanStep};

/// Which question comes before a run's first change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asking {
    /// The run changes no member and no host.
    Nothing,
    /// The plan has a confirmation prompt before that change.
    OwnPrompt,
    /// The command has to ask before it starts the run.
    BeforeStart,
}

impl Plan {
    /// For a run that starts, or continues, at this item.
    pub fn asking_from(&self, first: usize) -> Asking {
        let decisive = self.items.iter().skip(first).find_map(|item| match item {
            PlanItem::Confirm { .. } => Some(Asking::OwnPrompt),
            PlanItem::Step(step) if step.changes_members_or_hosts(&self.run) => {
                Some(Asking::BeforeStart)
            }
            PlanItem::Step(_)
            | PlanItem::OutageBegins { .. }
            | PlanItem::OutageEnds
            | PlanItem::Irreversible { .. }
            | PlanItem::Ensure(_) => None,
        });
        decisive.unwrap_or(Asking::Nothing)
    }

    /// Whether the run needs `--yes` without a terminal, from this item on.
    pub fn has_prompt_from(&self, first: usize) -> bool {
        let mut items = self.items.iter().skip(first);
        items.any(|item| matches!(item, PlanItem::Confirm { .. }))
    }
}

impl PlanStep {
    /// `run` is the run's ID.
    pub fn changes_members_or_hosts(&self, run: &str) -> bool {
        let changes = |work: &HostWork| {
            let mut actions = work.actions.iter();
            !work.host.is_here()
                && actions.any(|one| one.may_change() && one.action.changes_member_or_host(run))
        };
        self.skipped.is_none() && self.work.iter().any(changes)
    }
}

impl Action {
    /// Files on the control node don't count, and neither do the run's temporary files on a host.
    pub fn changes_member_or_host(&self, run: &str) -> bool {
        self.resources().any(|resource| match resource {
            Resource::LocalFile { .. } | Resource::Scratch { .. } => false,
            Resource::File { .. } => resource.scratch_path(run).is_none(),
            Resource::Service { .. }
            | Resource::DataDir { .. }
            | Resource::System(_)
            | Resource::Cluster(_)
            | Resource::Auth(_)
            | Resource::Keys { .. }
            | Resource::Unknown => true,
        })
    }
}
