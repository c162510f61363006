//! Decides from where a host's work in a step is checked for hazards.
//!
//! That check needs a copy of the host's facts, which grow with the runbook. Most actions can't be a
//! hazard, so the copy is only made before the first one that can.

use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::facts::HostFacts;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::PlannedAction;
use runbook_model::view::View;

pub(super) enum HazardCheck {
    /// An earlier step has unknown effects.
    Off,
    NotYet,
    /// The index of the first action to check, and the facts before it.
    From(usize, Box<HostFacts>),
}

impl HazardCheck {
    /// Call this before `actions` are applied to the view. The first of them has the index `at`.
    pub(super) fn note(
        &mut self,
        view: &View,
        host: &HostName,
        at: usize,
        actions: &[PlannedAction],
    ) {
        let member = view.specs.get(host);
        if let Self::NotYet = self
            && let Some(facts) = view.facts(host)
            && !actions.iter().all(|one| is_harmless(&one.action, member, facts))
        {
            *self = Self::From(at, Box::new(facts.clone()));
        }
    }
}

/// Whether an action is no hazard, and the prediction knows no more about its effects than the check.
fn is_harmless(action: &Action, member: Option<&MemberSpec>, facts: &HostFacts) -> bool {
    match action {
        Action::User { .. }
        | Action::Directory { .. }
        | Action::Line { .. }
        | Action::RemoveFile { .. }
        | Action::SetAccess { .. }
        | Action::Tree { .. }
        | Action::CopyOver { .. }
        | Action::CopyFile { .. }
        | Action::Sysctl { .. }
        | Action::Package { .. }
        | Action::DaemonReload
        | Action::Shell { .. }
        | Action::Download { .. }
        | Action::RestoreKeys { .. }
        | Action::ChangeCluster { change: ClusterChange::Auth { .. }, .. } => true,
        Action::WriteFile { .. } => action.patch().is_none(),
        Action::Upload { dest, .. } => member.is_none_or(|spec| !spec.has_settings_in(dest)),
        Action::Service { unit, .. } => {
            let service = facts.services.get(unit);
            member.is_none_or(|spec| spec.unit != *unit)
                && service.is_none_or(|service| service.static_pod.is_none())
        }
        _ => false,
    }
}
