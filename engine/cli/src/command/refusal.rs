//! Shows why a request is refused, and the way forward.

use runbook_diagnosis::advice::WayForward;
use runbook_model::advice::Offer;
use runbook_model::advice::command::Command;
use runbook_model::plan::Plan;
use runbook_operations::context::{Context, Failure};
use runbook_operations::health::refusal::{Obstacle, way_forward};
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::plan::obstacles::hide_offers;
use runbook_operations::plan::real_hosts::PlannedRun;
use runbook_report::screen::Screen;
use runbook_report::style::Style;
use runbook_report::text::escape;
use runbook_text::url::mask_passwords;

use super::CommandResult;
use crate::ui::exit_line;
use crate::ui::input::{can_ask, read_yes};
use crate::ui::output::{
    describe_failure, note_failure, print, print_failure, stderr_style, stdout_style, write_stderr,
};

pub struct Refusals<'a> {
    pub request: &'a RunbookRequest,
    /// The operator's command, without the request.
    pub command: Command,
    pub context: &'a Context,
}

impl Refusals<'_> {
    pub fn advise_on(&self, work: impl FnOnce() -> CommandResult) -> CommandResult {
        let mut failure = match work() {
            Err(failure) if failure.obstacles.iter().any(Obstacle::has_lead) => failure,
            result => return result,
        };
        if failure.is_refusal() {
            note_failure(&failure);
        } else {
            hide_offers(&mut failure);
            print_failure(&failure);
        }
        let obstacles = &failure.obstacles;
        self.show(obstacles, obstacles, stderr_style(), &|text| {
            write_stderr(text);
            Ok(())
        })?;
        Ok(failure.code)
    }

    /// Whether this screen takes the place of the plan. Its steps only matter if they could still run.
    pub fn replaces(&self, plan: &Plan) -> bool {
        let mut refusing = plan.requires.iter().filter(|guard| guard.refuses());
        !self.is_verbose() && refusing.any(|guard| guard.override_name.is_none())
    }

    /// For a plan that is only shown. Like that plan, the reasons go to standard output.
    pub fn advise(&self, planned: &PlannedRun) -> Result<(), Failure> {
        let obstacles = planned.obstacles();
        let unsaid = if self.replaces(&planned.plan) { &obstacles[..] } else { &[] };
        self.show(&obstacles, unsaid, stdout_style(), &print)
    }

    fn is_verbose(&self) -> bool {
        self.context.is_verbose()
    }

    /// The first line is shown at once, because finding the way forward takes further plans. `unsaid`
    /// has the obstacles that no plan on the screen has explained.
    fn show(
        &self,
        obstacles: &[Obstacle],
        unsaid: &[Obstacle],
        style: Style,
        write: &dyn Fn(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let screen = |way, style| Screen::for_refusal(unsaid, way, style, self.is_verbose());
        let unknown = WayForward::default();
        write(&screen(&unknown, style).state())?;

        let mut way = WayForward::default();
        if obstacles.iter().any(Obstacle::has_lead) {
            way = way_forward(obstacles, self.request, self.command.clone(), self.context);
            exit_line::note_next_steps(way.steps.clone());
        }
        write(&mask_passwords(&screen(&way, style).without_state().situation()))?;
        let advice = screen(&way, stderr_style()).advice();
        if !advice.is_empty() {
            write_stderr(&mask_passwords(&format!("\n{advice}")));
        }
        Ok(())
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
    accepted.reason.get_or_insert_with(|| "accepted at the prompt".to_owned());

    if failure.is_refusal() {
        write_stderr(&describe_failure(failure, 0));
    }
    for error in obstacles.iter().filter(|obstacle| obstacle.guard.is_none()) {
        eprintln!("{}", escape(&error.reason));
    }
    let question = format!("Continue anyway, as with `{}`?", words.join(" "));
    read_yes(&question).then_some(accepted)
}
