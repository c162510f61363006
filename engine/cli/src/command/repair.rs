//! `runbook repair`.

use clap::Args;
use runbook_diagnosis::not_checked;
use runbook_model::advice::command::{EXEC, REPAIR};
use runbook_model::advice::{Job, NextSteps};
use runbook_model::asking::Asking;
use runbook_model::event::RunEnd;
use runbook_model::plan::{EMBEDDED, Plan};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::advice::{Allowed, advise};
use runbook_operations::health::examination::Examination;
use runbook_operations::health::kubernetes::KubernetesState;
use runbook_operations::run::consent::{Consent, ask, run_question};
use runbook_operations::run::repair::{NextRun, Repair};
use runbook_report::diagnostic::render;
use runbook_report::plan::{PlanDocument, brief, human};
use runbook_report::screen::{Diagnosed, Screen, result_text};
use runbook_report::status::{Advice, Answer, Question};
use runbook_report::text::{escape, wrap};
use serde_json::{Value, json};

use super::CommandResult;
use crate::args::stateful_set::StatefulSetArgs;
use crate::args::{ClusterArgs, Format};
use crate::ui::input::{can_ask, read_answer};
use crate::ui::output::{print, print_json, stderr_style, stdout_style};
use crate::ui::{ProgressFormat, ViewOptions};

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook repair -i 10.0.0.11, -u ops --become    # one member's address is enough
  runbook repair -i prod.inv -C                   # what is wrong, and what the first run would do
  runbook repair -i prod.inv -e snapshot=etcd1:/backup/etcd.tar.gz

It looks at the cluster again after each run, until it is healthy (exit code 0) or needs manual
work (3). `--yes` never accepts a loss of writes that a disk still has; an override does.")]
pub struct RepairArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub stateful_set: StatefulSetArgs,
    /// Show the findings and what the first run would do, without changing anything; -v adds its steps
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Don't ask before each run
    #[arg(short, long, overrides_with = "yes")]
    pub yes: bool,
    /// Allow an override that the advice names; requires --reason
    #[arg(long = "override", value_name = "NAME", requires = "reason", value_parser = OVERRIDES)]
    pub overrides: Vec<String>,
    /// Reason for the override, recorded in the journal
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
    /// Show one line per finished step, instead of a live view
    #[arg(short, long)]
    pub quiet: bool,
}

/// The overrides that remedies may need.
const OVERRIDES: [&str; 14] = [
    "without-hash",
    "discard-data",
    "behind-another",
    "several-clusters",
    "corrupt-snapshot",
    "brief-outage",
    "attested-dead",
    "restore-over-live",
    "clock-skew",
    "without-bump",
    "without-hooks",
    "replace-files",
    "stop-hook",
    "other-cluster",
];

impl RepairArgs {
    pub const fn view(&self) -> ViewOptions {
        ViewOptions {
            format: if !self.is_verbose() {
                ProgressFormat::Brief { is_live: !self.quiet }
            } else if self.quiet {
                ProgressFormat::Quiet
            } else {
                ProgressFormat::Human
            },
            verbose: self.cluster.connection.verbose,
            diff: false,
        }
    }

    const fn is_verbose(&self) -> bool {
        self.cluster.connection.verbose > 0
    }

    fn may_start_runs(&self) -> bool {
        !self.dry_run && (self.yes || can_ask())
    }

    /// The run that is about to start.
    fn describe(&self, next: &NextRun) -> String {
        let plan = &next.planned.plan;
        let style = stdout_style();
        let mut text = "\n".to_owned();
        if let Some(source) = next.source() {
            text += &wrap(&escape(&format!("repair {source}")), style.width, "  ");
            text.push('\n');
        }
        if self.is_verbose() {
            text + &human(plan, style, self.view().detail())
        } else {
            text + &brief(plan, style)
        }
    }

    /// Says why the repair stops, and then what to do next.
    fn stop(&self, failure: &Failure, screen: &Screen) -> CommandResult {
        for report in &failure.reports {
            eprint!("{}", render(report.as_ref(), stderr_style()));
        }
        self.say(&screen.advice())?;
        Ok(failure.code)
    }

    /// With JSON, standard output has nothing else.
    fn say(&self, text: &str) -> Result<(), Failure> {
        match self.format {
            Format::Table => print(text)?,
            Format::Json => eprint!("{text}"),
        }
        Ok(())
    }
}

pub fn run(args: &RepairArgs, context: &Context) -> CommandResult {
    if args.yes {
        context.allow_host_certificate();
    }
    let cluster = args.stateful_set.request(args.cluster.request(), context)?;
    let allowed = Allowed {
        overrides: args.overrides.clone(),
        reason: args.reason.clone(),
        ..Allowed::default()
    };
    let mut repair = Repair::new(cluster, allowed, context);
    let mut report = json!({ "healthy": false, "findings": [], "advice": null, "runs": [] });
    let result = repeat(args, &mut repair, &mut report, context);
    if args.format == Format::Json {
        report["runs"] = json!(repair.runs);
        print_json(&report)?;
    }
    result
}

/// Shows each round of the repair. `report` gets the last findings and advice.
fn repeat(
    args: &RepairArgs,
    repair: &mut Repair<'_>,
    report: &mut Value,
    context: &Context,
) -> CommandResult {
    let can_ask = can_ask() && !args.yes && !args.dry_run;
    loop {
        let examination =
            if args.dry_run { repair.examine()? } else { repair.examine_once_started()? };
        record_state(&examination, repair, report);
        let advised = (!examination.findings.is_empty()).then(|| repair.advise(&examination));
        if let Some((advice, _)) = &advised
            && !args.dry_run
            && repair.borrow_ca(advice, &examination, args.yes)?
        {
            continue;
        }

        let kubernetes = match advised {
            Some((_, Ok(_))) => None,
            Some((_, Err(_))) | None => {
                match check_kubernetes(args, &examination, repair, context)? {
                    KubernetesRound::Checked(state) => state.map(|state| *state),
                    KubernetesRound::Started(None) => continue,
                    KubernetesRound::Started(Some(end)) => return Ok(end.exit_code()),
                }
            }
        };
        let is_done = |advice: &Advice| {
            advice.run.is_none()
                && advice.choices.is_empty()
                && advice.procedure.is_none()
                && repair.has_only_outsiders(&examination)
        };
        let Some((mut advice, next)) = advised.filter(|(advice, _)| !is_done(advice)) else {
            return finish(args, &examination, repair, kubernetes, report, context);
        };
        let verdict = add_kubernetes(kubernetes, &mut advice, report);
        report["advice"] = json!(advice);
        let needs_answer = can_ask && next.is_err() && !repair.has_failed();
        let question = if needs_answer { advice.question() } else { None };
        let mut screen = screen(args, &examination, repair, &advice);
        // The operator may prefer to resume it, which a repair can make impossible.
        if repair.runs.is_empty() {
            screen.add_stopped_run(&examination.view);
        }
        args.say(&(screen.situation() + &verdict))?;
        let next = match (next, question) {
            (Ok(next), _) => next,
            (Err(failure), None) => return args.stop(&failure, &screen),
            (Err(failure), Some(question)) => {
                let Some((answer, reason)) = context.ask_until_interrupted(|| choose(question))?
                else {
                    return args.stop(&failure, &screen);
                };
                match repair.choose(&examination, answer, reason)? {
                    Some(next) => next,
                    None => continue,
                }
            }
        };
        let plan = &next.planned.plan;
        args.say(&args.describe(&next))?;
        if !args.may_start_runs() {
            keep_only_command(screen.steps_mut(), &advice);
            return stop_before_run(args, plan, screen, report);
        }
        let is_confirmed = args.yes || confirm(plan, context)?;
        if let Some(end) = repair.start(next, is_confirmed)? {
            return Ok(end.exit_code());
        }
        args.say("\n")?;
    }
}

/// For a dry run, or if the operator can't be asked.
fn stop_before_run(
    args: &RepairArgs,
    plan: &Plan,
    mut screen: Screen,
    report: &mut Value,
) -> CommandResult {
    if args.dry_run {
        report["plan"] = json!(PlanDocument::of(plan));
        args.say(&format!("\n{}\n", Consent::Always.describe()))?;
        args.say(&screen.advice())?;
        return Ok(exit::OK);
    }
    screen.steps_mut().confirm();
    let why = "a repair needs confirmation, but there is no terminal to ask on";
    args.stop(&Failure::usage(why, "read the plan, then pass --yes"), &screen)
}

enum KubernetesRound {
    /// None if the hosts show no sign of Kubernetes, or etcd doesn't work.
    Checked(Option<Box<KubernetesState>>),
    /// A run has started pods of the control plane. Has the run's end if the repair ends with it.
    Started(Option<RunEnd>),
}

fn check_kubernetes(
    args: &RepairArgs,
    examination: &Examination,
    repair: &mut Repair<'_>,
    context: &Context,
) -> Result<KubernetesRound, Failure> {
    let Some(mut state) = repair.check_kubernetes(examination, !args.dry_run)? else {
        return Ok(KubernetesRound::Checked(None));
    };
    let Some(next) = repair.start_of_control_plane(examination, &state) else {
        return Ok(KubernetesRound::Checked(Some(Box::new(state))));
    };
    if !args.may_start_runs() {
        state.steps = NextSteps::run(REPAIR.on(examination.flags(context)));
        if !can_ask() {
            state.steps.confirm();
        }
        return Ok(KubernetesRound::Checked(Some(Box::new(state))));
    }

    args.say(&verdict_text(&state))?;
    args.say(&args.describe(&next))?;
    let is_confirmed = args.yes || confirm(&next.planned.plan, context)?;
    let end = repair.start(next, is_confirmed)?;
    args.say("\n")?;
    Ok(KubernetesRound::Started(end))
}

/// Adds what Kubernetes needs to the advice, and returns the lines of its verdict.
fn add_kubernetes(
    state: Option<KubernetesState>,
    advice: &mut Advice,
    report: &mut Value,
) -> String {
    let Some(state) = state else {
        return String::new();
    };
    report["kubernetes"] = json!(state.verdict);
    let text = verdict_text(&state);
    advice.steps.tasks.splice(..0, state.steps.tasks);
    advice.steps.next = advice.steps.next.take().or(state.steps.next);
    text
}

fn verdict_text(state: &KubernetesState) -> String {
    wrap(&escape(&state.verdict), stdout_style().width, "  ") + "\n"
}

fn record_state(examination: &Examination, repair: &Repair<'_>, report: &mut Value) {
    let Examination { view, findings, .. } = examination;
    report["healthy"] = json!(findings.is_empty());
    report["findings"] = json!(findings);
    report["warnings"] = json!(repair.warnings(examination));
    report["not_checked"] = json!(not_checked(view));
    report["advice"] = Value::Null;
    if let Some(fields) = report.as_object_mut() {
        fields.remove("kubernetes");
    }
}

fn screen(
    args: &RepairArgs,
    examination: &Examination,
    repair: &Repair<'_>,
    advice: &Advice,
) -> Screen {
    let diagnosed = Diagnosed {
        view: &examination.view,
        findings: &examination.findings,
        warnings: &repair.warnings(examination),
        advice,
    };
    Screen::for_cluster(diagnosed, stdout_style(), args.is_verbose())
}

/// For the lines below a plan, which has said what its run costs. Overrides that the run needs were
/// given, so the operator has already decided.
fn keep_only_command(steps: &mut NextSteps, advice: &Advice) {
    let is_decided = (advice.run.as_ref()).is_some_and(|run| !run.overrides.is_empty());
    if is_decided && steps.next.is_none() && !steps.choices.is_empty() {
        let doubt = advice.task.as_ref();
        steps.tasks.retain(|task| Some(&task.text) != doubt);
        steps.next = Some(steps.choices.remove(0));
    }
    if let Some(next) = &mut steps.next {
        next.effect = None;
    }
}

/// The answer and its reason. None if the operator stops.
fn choose(mut question: Question) -> Option<(Answer, String)> {
    eprint!("\n{}", question.text(stderr_style()));
    let ask = |prompt| read_answer(prompt).filter(|answer| !answer.is_empty());
    let number = loop {
        let typed = ask("Type a number to see its plan, or nothing to stop: ")?;
        match typed.parse::<usize>() {
            Ok(number) if (1..=question.answers.len()).contains(&number) => break number,
            _ => eprintln!("there is no answer `{}`", escape(&typed)),
        }
    };
    let reason = ask("Type a reason for the journal, or nothing to stop: ")?;
    Some((question.answers.swap_remove(number - 1), reason))
}

/// Asks once, before anything starts. False if the run has to ask by itself: a hook's questions belong
/// where its author has put them.
fn confirm(plan: &Plan, context: &Context) -> Result<bool, Failure> {
    let mut sources = plan.sources.iter();
    let is_shipped = sources.all(|source| source.name.starts_with(EMBEDDED));
    let has_prompt = plan.has_prompt_from(0);
    if !has_prompt || !is_shipped {
        // The operator hasn't named this run, so a repair also asks if it changes no host.
        if plan.asking_from(0) != Asking::OwnPrompt {
            ask(run_question(plan), context)?;
        }
        return Ok(!has_prompt);
    }

    let question = format!(
        "Type {} to continue, anything else to stop (-v shows all steps): ",
        escape(&plan.cluster)
    );
    let typed = context.ask_until_interrupted(move || read_answer(&question))?;
    if typed.is_some_and(|typed| typed == plan.cluster) {
        return Ok(true);
    }
    Err(Failure::with_message(exit::REFUSED, "the run wasn't started", None))
}

fn finish(
    args: &RepairArgs,
    examination: &Examination,
    repair: &Repair<'_>,
    kubernetes: Option<KubernetesState>,
    report: &mut Value,
    context: &Context,
) -> CommandResult {
    let Examination { view, findings, .. } = examination;
    let style = stdout_style();
    let mut advice =
        if findings.is_empty() { advise(examination, context) } else { Advice::default() };
    let trial = examination.try_as_client(!args.dry_run, context)?;
    report["result"] = json!(trial);
    let is_locked_out = kubernetes.as_ref().is_some_and(|state| state.is_locked_out);
    let last_word = add_kubernetes(kubernetes, &mut advice, report);
    let is_untouched = repair.runs.is_empty()
        && advice.choices.is_empty()
        && advice.steps.next.is_none()
        && advice.procedure.is_none();
    let voters_before = if is_untouched { None } else { repair.voters_before };
    let screen = screen(args, examination, repair, &advice).without_state();
    let result = result_text(view, trial, voters_before, style);
    args.say(&(screen.situation() + &result + &last_word + &screen.advice()))?;
    if examination.has_snapshot()
        && repair.runs.is_empty()
        && advice.steps.next.is_none()
        && advice.task.is_none()
    {
        args.say(&format!(
            "the snapshot wasn't used; to go back to it: {}\n",
            EXEC.on(examination.flags(context)).operand(Job::RESTORE)
        ))?;
    }
    if !advice.choices.is_empty() || !advice.found.is_empty() || advice.procedure.is_some() {
        report["advice"] = json!(advice);
    }
    let has_failed = trial.takes_writes == Some(false) || is_locked_out;
    report["healthy"] = json!(!has_failed);
    Ok(if has_failed { exit::REFUSED } else { exit::OK })
}
