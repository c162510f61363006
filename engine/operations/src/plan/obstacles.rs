//! What keeps a request from running, in the form that advice works with.

use miette::Diagnostic as _;
use runbook_diagnosis::advice::{Obstacle, RefusingGuard};
use runbook_model::advice::Offer;
use runbook_model::installation::missing::hosts_to_leave_out;
use runbook_model::view::View;
use runbook_plan::{PlanError, PlanErrorKind};

use super::planning::Inputs;
use super::unreachable::unreachable_failure;
use crate::context::{Failure, summary_of};

const WITHOUT: &str = "without";

/// `has_view` is whether the hosts were observed before the error.
pub(super) fn from_error(error: &PlanError, has_view: bool) -> Obstacle {
    Obstacle {
        reason: error.to_string(),
        guard: None,
        may_be_fault: has_view && error.kind().may_be_fault(),
        has_help: error.help().is_some(),
        is_question: matches!(error.kind(), PlanErrorKind::AlreadyRestored { .. }),
        offers: error.offer().cloned().into_iter().collect(),
    }
}

/// Any failure is an obstacle, even if it has no offers.
pub(crate) fn from_failure(failure: Failure) -> Vec<Obstacle> {
    if failure.obstacles.is_empty() {
        return vec![Obstacle { reason: summary_of(&failure), ..Obstacle::default() }];
    }
    failure.obstacles
}

/// A guard only knows that a host doesn't respond. What helps depends on the error, and on the run.
pub(super) fn add_help_for_hosts(obstacles: &mut [Obstacle], view: &View) {
    let is_about_login = |guard: &&mut RefusingGuard| {
        let mut hosts = guard.observations.iter().flat_map(|one| &one.silent_host);
        hosts.any(|host| view.facts(host).is_none())
    };
    let mut guards = obstacles.iter_mut().flat_map(|one| &mut one.guard);
    let failure = unreachable_failure(view);
    let help = failure.reports.first().and_then(|report| report.help());
    if let Some((guard, help)) = guards.find(is_about_login).zip(help) {
        guard.help.retain(|own| !help.to_string().contains(own));
        guard.help.push(help.to_string());
    }
}

/// Takes the offers out of the messages, for a caller that goes on to plan them.
pub fn hide_offers(failure: &mut Failure) {
    let errors = failure.reports.iter_mut().filter_map(|report| report.downcast_mut::<PlanError>());
    errors.for_each(PlanError::hide_offer);
}

/// A host that can't be set up needn't keep the others from serving.
pub(super) fn leave_out_hosts(inputs: &Inputs, view: &View) -> Option<Offer> {
    let mut parameters = inputs.checked.parameters().iter();
    let hosts: Vec<_> = (hosts_to_leave_out(view).into_iter()).map(ToString::to_string).collect();
    let applies = parameters.any(|known| known.name.value == WITHOUT)
        && inputs.checked.restores_data()
        && !inputs.arguments.contains_key(WITHOUT)
        && !hosts.is_empty();
    applies.then(|| Offer::Variable {
        name: WITHOUT,
        value: hosts.join(","),
        effect: "a host that can't be set up now can join later",
    })
}
