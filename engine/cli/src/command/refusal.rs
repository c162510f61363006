//! Ends the screen of a refused request with the way forward.

use runbook_model::advice::Offer;
use runbook_model::advice::command::Command;
use runbook_operations::context::{Context, Failure};
use runbook_operations::health::refusal::{Obstacle, next_steps};
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::plan::obstacles::hide_offers;

use runbook_report::text::escape;

use super::CommandResult;
use crate::ui::exit_line;
use crate::ui::input::{can_ask, read_yes};
use crate::ui::output::{print_failure, stderr_style};

pub struct Refusals<'a> {
    pub request: &'a RunbookRequest,
    /// The operator's command, without the request.
    pub command: Command,
    pub context: &'a Context,
}

impl Refusals<'_> {
    /// A refusal is shown at once, because finding the way forward takes further plans.
    pub fn advise_on(&self, work: impl FnOnce() -> CommandResult) -> CommandResult {
        match work() {
            Err(mut failure) if failure.obstacles.iter().any(Obstacle::has_lead) => {
                hide_offers(&mut failure);
                let code = print_failure(&failure);
                self.advise(&failure.obstacles);
                Ok(code)
            }
            result => result,
        }
    }

    pub fn advise(&self, obstacles: &[Obstacle]) {
        if obstacles.iter().any(Obstacle::has_lead) {
            let steps = next_steps(obstacles, self.request, self.command.clone(), self.context);
            eprint!(
                "{}",
                runbook_report::next_steps::text(&steps, stderr_style())
            );
            exit_line::note_next_steps(steps);
        }
    }
}

/// Asks a person whether to accept what has refused the request. Returns the request that does so.
///
/// There is only a question if a "yes" removes every obstacle.
pub fn ask_to_accept(failure: &Failure, request: &RunbookRequest) -> Option<RunbookRequest> {
    let obstacles = &failure.obstacles;
    let is_question = |obstacle: &Obstacle| obstacle.is_question && !obstacle.offers.is_empty();
    if obstacles.is_empty() || !obstacles.iter().all(is_question) || !can_ask() {
        return None;
    }

    let mut accepted = request.clone();
    let mut words = Vec::new();
    for offer in obstacles.iter().flat_map(|obstacle| &obstacle.offers) {
        match offer {
            Offer::Variable { name, value, .. } => {
                let pair = format!("{name}={value}");
                words.push(format!("-e {pair}"));
                accepted.inventory.variables.extra.push(pair);
            }
            Offer::Override(name) if !accepted.overrides.contains(name) => {
                words.push(format!("--override {name}"));
                accepted.overrides.push(name.clone());
            }
            Offer::Override(_) | Offer::Job(_) => {}
        }
    }
    accepted
        .reason
        .get_or_insert_with(|| "accepted at the prompt".to_owned());

    // A plan has shown the reasons of its guards, but an error has no plan.
    for error in obstacles.iter().filter(|obstacle| obstacle.guard.is_none()) {
        eprintln!("{}", escape(&error.reason));
    }
    let question = format!("Continue anyway, as with `{}`?", words.join(" "));
    read_yes(&question).then_some(accepted)
}
