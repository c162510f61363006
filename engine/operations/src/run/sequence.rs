//! Runs a runbook, and then the runbooks of its `then run` lines. Each is an ordinary run.
//!
//! For such a line, the plan only stores the arguments and the condition, as terms. This module
//! turns them into the next request, so the executor knows nothing about `then run`.

use std::collections::VecDeque;
use std::rc::Rc;

use runbook_model::advice::command::EXEC;
use runbook_model::event::RunEnd;
use runbook_model::later_run::LaterRun;
use runbook_report::text::escape;

use super::consent::no_terminal;
use super::later_runs::{Origin, is_due, request_after};
use super::start::{StartOptions, run_checked};
use crate::cluster::observe::with_all_members;
use crate::context::{Context, Failure, Notice, exit};
use crate::inputs::command_line::with_request;
use crate::inputs::inventories;
use crate::inputs::request::RunbookRequest;
use crate::plan::real_hosts::{PlannedRun, exit_code};

/// The run with which a sequence has ended.
pub struct LastRun {
    pub request: RunbookRequest,
    pub context: Context,
    /// Whether a `then run` line has started it.
    pub is_later: bool,
    pub result: Result<RunEnd, Failure>,
}

/// Runs the runbook, and those that follow it, until one of them doesn't finish. The remaining ones
/// are left to the operator.
pub fn run_sequence(
    request: &RunbookRequest,
    options: StartOptions<'_>,
    context: &Context,
) -> Result<LastRun, Failure> {
    let mut sequence = Sequence::default();
    let request = with_all_members(request, context)?;
    let first = LastRun {
        result: sequence.run(&request, options, context),
        request,
        context: context.clone(),
        is_later: false,
    };
    Ok(sequence.run_rest(first, options))
}

/// Runs the later runs of a resumed run, which has just finished with `end`.
pub(super) fn continue_sequence(
    origin: Origin,
    end: RunEnd,
    options: StartOptions<'_>,
) -> Result<LastRun, Failure> {
    let resumed = LastRun {
        request: origin.request.clone(),
        context: origin.context.clone(),
        is_later: false,
        result: Ok(end),
    };
    let mut sequence = Sequence::default();
    sequence.add_lines(origin)?;
    Ok(sequence.run_rest(resumed, options))
}

/// The runs that are still to come.
#[derive(Default)]
struct Sequence {
    /// The line whose run is under way. None during the first run.
    current: Option<Line>,
    waiting: VecDeque<Line>,
}

struct Line {
    later: LaterRun,
    origin: Rc<Origin>,
}

impl Sequence {
    /// Runs the lines that wait, as long as each run succeeds.
    fn run_rest(mut self, mut last: LastRun, mut options: StartOptions<'_>) -> LastRun {
        // The step that the operator has named belongs to the first runbook.
        options.first_step = None;
        while matches!(&last.result, Ok(RunEnd::Done { .. })) {
            match self.next_run() {
                Ok(Some((request, context))) => {
                    context.ui.notify(Notice::LaterRun);
                    last = LastRun {
                        result: self.run(&request, options, &context),
                        request,
                        context,
                        is_later: true,
                    };
                }
                Ok(None) => break,
                Err(failure) => last.result = Err(failure),
            }
        }

        let left = self.finish();
        last.result = last.result.and_then(|end| left.map(|()| end));
        last
    }

    /// Adds the lines of a run that has finished. They come before those that wait.
    fn add_lines(&mut self, origin: Origin) -> Result<(), Failure> {
        let origin = Rc::new(origin);
        for later in origin.later_runs()?.into_iter().rev() {
            let origin = Rc::clone(&origin);
            self.waiting.push_front(Line { later, origin });
        }
        Ok(())
    }

    /// Plans a runbook, and runs it. If it finishes, its later runs come before those that wait.
    fn run(
        &mut self,
        request: &RunbookRequest,
        options: StartOptions<'_>,
        context: &Context,
    ) -> Result<RunEnd, Failure> {
        let mut origin = None;
        let mut prepare = |planned: &mut PlannedRun| {
            origin = Origin::from_planned(planned, context);
            self.prepare(planned, options, context)
        };
        let end = run_checked(request, options, &mut prepare, context)?;

        match end {
            RunEnd::Done { .. } => {
                self.current = None;
                if let Some(origin) = origin {
                    self.add_lines(origin)?;
                }
            }
            // The run has to be started again.
            RunEnd::Refused { .. } | RunEnd::Locked { .. } | RunEnd::RolledBack { .. } => {}
            // `resume` finishes the run, and then continues with the rest.
            RunEnd::Failed { .. }
            | RunEnd::Unreachable { .. }
            | RunEnd::Unknown { .. }
            | RunEnd::LockLost { .. }
            | RunEnd::Stuck { .. }
            | RunEnd::Interrupted => *self = Self::default(),
        }
        Ok(end)
    }

    fn prepare(
        &self,
        planned: &mut PlannedRun,
        options: StartOptions<'_>,
        context: &Context,
    ) -> Result<(), Failure> {
        context.check_not_interrupted()?;
        if !planned.plan.then.is_empty() && exit_code(planned) == exit::OK {
            let mut later_runs = planned.plan.then.iter();
            if options.questions.before_changes
                && !context.ui.can_confirm()
                && let Some(later) = later_runs.find(|later| later.asks && later.when.is_none())
            {
                return Err(no_terminal(&format!("`{}`, which follows this run,", later.runbook)));
            }
            // The run may still finish after Ctrl-C, and the next one must not start then.
            context.watch_interrupt()?;
        }

        // The journal then has everything that is left to do.
        let waiting = self.waiting.iter().map(|line| line.later.clone());
        planned.plan.then.extend(waiting);
        Ok(())
    }

    /// The request and the context for the next run whose `when` holds. None if all have run.
    fn next_run(&mut self) -> Result<Option<(RunbookRequest, Context)>, Failure> {
        while let Some(line) = self.waiting.pop_front() {
            let Line { later, origin } = self.current.insert(line);
            origin.context.check_not_interrupted()?;
            if !is_due(later, &origin.check(later)?)? {
                continue;
            }
            later.when = None;

            let context = origin.context.for_later_run();
            inventories::forget_all(&context);
            let request = request_after(&origin.request, &origin.plan, later, &context)?;
            let is_secret = |name: &str| later.secrets.iter().any(|secret| secret == name);
            let command = with_request(EXEC.on(""), &request, &is_secret, &context);
            context.inform(format!("\nthen: {}\n", escape(&command.to_string())));
            return Ok(Some((with_all_members(&request, &context)?, context)));
        }
        self.current = None;
        Ok(None)
    }

    /// Leaves the runs that haven't happened to the operator.
    fn finish(self) -> Result<(), Failure> {
        let mut left = self.current.into_iter().chain(self.waiting);
        left.try_for_each(|line| line.origin.leave(&line.later))
    }
}
