//! Gets the operator's consent before a run starts or continues. [`Asking`] has the rule.

use std::sync::Arc;

use runbook_model::action::Resource;
use runbook_model::asking::Asking;
use runbook_model::auth::AuthChange;
use runbook_model::plan::Plan;
use runbook_report::text::escape;
use runbook_run::{RunState, check_resume, check_rollback, undo_actions};

use super::supervise::Questions;
use crate::context::{Context, Failure, Notice, exit};

/// What a dry run says about the real one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consent {
    NotNeeded,
    OnTerminal,
    /// Without a terminal, the run needs `--yes`.
    Always,
}

impl Consent {
    /// `starts_later_runs` is false for a saved plan, which leaves its `then run` lines to the operator.
    pub fn for_start(plan: &Plan, starts_later_runs: bool) -> Self {
        let mut later_runs = plan.then.iter().filter(|_| starts_later_runs);
        let borrows_certificate = plan
            .members
            .values()
            .any(|spec| spec.client_cert.is_some() && !spec.is_declared("etcd_client_cert"));
        if plan.has_prompt_from(0)
            || later_runs.any(|later| later.asks && later.when.is_none())
            || borrows_certificate
            || super::ca_key::is_missing(plan)
        {
            Self::Always
        } else if start_question(plan, true).is_some() {
            Self::OnTerminal
        } else {
            Self::NotNeeded
        }
    }

    pub fn for_continuation(plan: &Plan, state: &RunState, is_rollback: bool) -> Self {
        let is_undone = is_rollback || state.rollback.is_some();
        if !is_undone && plan.has_prompt_from(state.cursor) {
            Self::Always
        } else if asks_to_continue(plan, state, is_undone) {
            Self::OnTerminal
        } else {
            Self::NotNeeded
        }
    }

    pub const fn describe(self) -> &'static str {
        match self {
            Self::NotNeeded => "The run asks nothing, and doesn't need `--yes`.",
            Self::OnTerminal => {
                "On a terminal, the run asks first. Without one, it doesn't need `--yes`."
            }
            Self::Always => "On a terminal, the run asks first. Without one, it needs `--yes`.",
        }
    }
}

/// What to ask before the run of this plan starts. None if nobody is asked.
pub(super) fn question_before_start(
    plan: &Plan,
    questions: Questions,
    context: &Context,
) -> Option<String> {
    if !questions.before_changes || !context.ui.can_confirm() {
        return None;
    }
    // `--step` asks before the first change anyway.
    start_question(plan, !questions.before_each_step)
}

fn start_question(plan: &Plan, asks_about_changes: bool) -> Option<String> {
    let cluster = escape(&plan.cluster);

    // These risks aren't prompts in the plan, because scripts that take them have no `--yes`.
    let mut risks = Vec::new();
    if let Some(risk) = plan.risk_without_spare_member() {
        risks.push(format!("In {cluster}, {}. Continue?", escape(&risk)));
    }
    let changes = plan.actions().filter(|planned| planned.may_change());
    let mut resources = changes.flat_map(|planned| planned.action.resources());
    if resources.any(|one| one == Resource::Auth(&AuthChange::Enable)) {
        risks.push(format!(
            "Require logins in {cluster}? etcd then refuses every client that has no user."
        ));
    }

    if !risks.is_empty() {
        Some(risks.join(" "))
    } else if asks_about_changes && plan.asking_from(0) == Asking::BeforeStart {
        Some(run_question(plan))
    } else {
        None
    }
}

/// The question about a run that has nothing more specific to ask.
pub fn run_question(plan: &Plan) -> String {
    let runbook = escape(&plan.runbook);
    if plan.members.is_empty() {
        format!("Run {runbook}?")
    } else {
        format!("Run {runbook} on {}?", escape(&plan.cluster))
    }
}

/// Shows what `resume` or `rollback` will do, and asks.
pub(super) fn ask_to_continue(
    plan: &Plan,
    state: &RunState,
    is_rollback: bool,
    context: &Context,
) -> Result<(), Failure> {
    // The executor explains why such a run can't continue.
    let check = if is_rollback { check_rollback } else { check_resume };
    let is_undone = is_rollback || state.rollback.is_some();
    if !context.ui.can_confirm()
        || check(plan, state).is_err()
        || !asks_to_continue(plan, state, is_undone)
    {
        return Ok(());
    }

    context.ui.notify(Notice::Continuing { plan, state, is_undone });
    let verb = if is_undone { "Roll back" } else { "Resume" };
    ask(format!("{verb} this {}?", escape(&plan.runbook)), context)
}

fn asks_to_continue(plan: &Plan, state: &RunState, is_undone: bool) -> bool {
    if !is_undone {
        return plan.asking_from(state.cursor) == Asking::BeforeStart;
    }
    plan.steps().any(|step| {
        let mut hosts = step.work.iter().map(|work| &work.host);
        step.changes_members_or_hosts(&plan.run)
            && hosts.any(|host| !undo_actions(plan, step, host, state).is_empty())
    })
}

/// Fails unless the answer is yes.
pub fn ask(question: String, context: &Context) -> Result<(), Failure> {
    let ui = Arc::clone(&context.ui);
    if context.ask_until_interrupted(move || ui.confirm(&question))? {
        return Ok(());
    }
    let message = "the run wasn't confirmed; nothing was changed";
    Err(Failure::with_message(exit::REFUSED, message, None))
}

pub(crate) fn no_terminal(run: &str) -> Failure {
    Failure::usage(
        format!("{run} needs confirmation, but there is no terminal to ask on"),
        "read the plan with --dry-run, then pass --yes",
    )
}
