//! Ends the screen of a refused request with the way forward.

use runbook_model::advice::command::Command;
use runbook_operations::context::Context;
use runbook_operations::health::refusal::{Obstacle, next_steps};
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::plan::obstacles::hide_offers;

use super::CommandResult;
use crate::ui::exit_line;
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
