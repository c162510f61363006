//! `runbook repair`. It has no way of its own to change hosts: it starts ordinary runs.

use std::io::Write as _;

use clap::Args;
use runbook_model::diagnosis::{Cause, Finding};
use runbook_model::host::HostName;
use runbook_model::plan::PlanItem;
use runbook_report::plan::{human, preamble};
use runbook_report::status::{Advice, findings_text, quorum_text};
use runbook_report::text::escape;
use serde_json::{Value, json};

use super::CommandResult;
use super::exec::{ExecArgs, start_run};
use crate::advice::{Allowed, PlannedRemedy, plan_remedy};
use crate::args::Format;
use crate::discovery::allow_host_certificate;
use crate::environment::Environment;
use crate::examination::{Examination, ExaminedCluster, examine};
use crate::exit;
use crate::failure::Failure;
use crate::output::{print, print_json};
use crate::real_hosts::exit_code;
use crate::runner;

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook repair -i prod.inv -C      # what is wrong, and the plan of the first run
  runbook repair -i prod.inv

It looks at the cluster again after each run, until it is healthy (exit code 0) or only a person can
go on (3). `--yes` never accepts a loss of writes that a disk still has; an override does.")]
pub struct RepairArgs {
    #[command(flatten)]
    pub cluster: ExaminedCluster,
    /// Show the findings and the plan of the first run, without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Don't ask before each run
    #[arg(short, long)]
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
    /// Show one line per finished step, instead of the plans and a live view
    #[arg(short, long)]
    pub quiet: bool,
}

/// The overrides that remedies may need.
const OVERRIDES: [&str; 9] = [
    "discard-data",
    "behind-another",
    "several-clusters",
    "corrupt-snapshot",
    "brief-outage",
    "attested-dead",
    "restore-over-live",
    "clock-skew",
    "without-bump",
];

pub fn run(args: &RepairArgs, environment: &Environment) -> CommandResult {
    if args.yes {
        allow_host_certificate(environment);
    }
    let mut repair = Repair {
        args,
        environment,
        report: json!({ "healthy": false, "findings": [], "advice": null, "runs": [] }),
    };
    let result = runner::block_on(Box::pin(repair.run()));
    if args.format == Format::Json {
        print_json(&repair.report)?;
    }
    result
}

/// What a run has to change to be of any use.
type State = Vec<(Cause, Option<HostName>)>;

fn state_of(findings: &[Finding]) -> State {
    findings.iter().map(|f| (f.cause, f.host.clone())).collect()
}

struct Repair<'a> {
    args: &'a RepairArgs,
    environment: &'a Environment,
    /// For `--format json`: the last findings and advice, and all runs.
    report: Value,
}

impl Repair<'_> {
    async fn run(&mut self) -> CommandResult {
        let allowed = Allowed {
            overrides: self.args.overrides.clone(),
            reason: self.args.reason.clone(),
        };
        let (mut tried, mut runs, mut code) = (Vec::new(), Vec::new(), exit::OK);
        loop {
            let examination = examine(&self.args.cluster, true, self.environment).await?;
            self.show_findings(&examination)?;
            if examination.findings.is_empty() {
                let what = if runs.is_empty() {
                    "; nothing to do"
                } else {
                    ""
                };
                self.say(&format!("the cluster is healthy{what}\n"))?;
                return Ok(exit::OK);
            }
            let state = state_of(&examination.findings);
            if tried.contains(&state) {
                let code = if code == exit::OK {
                    exit::REFUSED
                } else {
                    code
                };
                return Err(stopped(code, "the last run didn't change what is wrong"));
            }
            tried.push(state);
            let (advice, remedy) =
                plan_remedy(&self.args.cluster, &examination, &allowed, self.environment).await;
            let Some(remedy) = self.offer(&advice, remedy)? else {
                return Ok(exit::OK);
            };
            let (run, runbook) = (
                remedy.planned.plan.run.clone(),
                remedy.planned.plan.runbook.clone(),
            );
            code = self.start(remedy).await?;
            runs.push(json!({ "run": run, "runbook": runbook, "exit_code": code }));
            self.report["runs"] = json!(runs);
            // A run that failed may have shown the real cause. After any other end, its summary says
            // what to do.
            if ![exit::OK, exit::FAILED].contains(&code) {
                return Ok(code);
            }
            self.say("\n")?;
        }
    }

    /// With JSON, standard output has only that.
    fn say(&self, text: &str) -> Result<(), Failure> {
        match self.args.format {
            Format::Table => print(text)?,
            Format::Json => eprint!("{text}"),
        }
        Ok(())
    }

    fn show_findings(&mut self, examination: &Examination) -> Result<(), Failure> {
        let Examination { view, findings, .. } = examination;
        self.report["healthy"] = json!(findings.is_empty());
        self.report["findings"] = json!(findings);
        self.report["advice"] = Value::Null;
        let style = self.environment.stdout;
        self.say(&(quorum_text(view, style) + &findings_text(findings, style)))
    }

    /// Shows the advice and its plan. Returns the run if it is to start, and none after a dry run.
    fn offer(
        &mut self,
        advice: &Advice,
        remedy: Option<PlannedRemedy>,
    ) -> Result<Option<PlannedRemedy>, Failure> {
        let style = self.environment.stdout;
        self.report["advice"] = json!(advice);
        let (Some(run), Some(remedy)) = (&advice.run, remedy) else {
            self.say(&advice.text(style))?;
            return Err(stopped(exit::REFUSED, "no run can repair this"));
        };
        self.say(&advice.choice_text(style))?;
        let is_allowed = |name| self.args.overrides.contains(name);
        if exit_code(&remedy.planned) != exit::OK || !run.overrides.iter().all(is_allowed) {
            return Err(Failure::with_message(
                exit::REFUSED,
                "this run needs an override, so it wasn't started",
                format!("to accept that: {}", run.repair_command),
            ));
        }
        if self.args.dry_run || !self.args.quiet {
            self.say(&format!(
                "\n{}\n",
                human(&remedy.planned.plan, style, false)
            ))?;
        } else {
            self.say(&preamble(&remedy.planned.plan, &remedy.planned.view, style))?;
        }
        if self.args.dry_run {
            self.report["plan"] = json!(remedy.planned.plan);
            return Ok(None);
        }
        self.confirm(&remedy)?;
        Ok(Some(remedy))
    }

    fn confirm(&self, remedy: &PlannedRemedy) -> Result<(), Failure> {
        let plan = &remedy.planned.plan;
        if self.args.yes {
            return Ok(());
        }
        if !self.environment.can_ask {
            return Err(Failure::with_message(
                exit::USAGE,
                "a repair needs confirmation, but there is no terminal to ask on",
                "read the plan, then pass --yes".to_owned(),
            ));
        }
        // A run with a `confirm` line asks by itself.
        if plan
            .items
            .iter()
            .any(|item| matches!(item, PlanItem::Confirm { .. }))
        {
            return Ok(());
        }
        eprint!("Run {} on {}? (y/N) ", plan.runbook, escape(&plan.cluster));
        std::io::stderr().flush()?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        match answer.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::with_message(
                exit::REFUSED,
                "the run wasn't started",
                None,
            )),
        }
    }

    async fn start(&self, remedy: PlannedRemedy) -> CommandResult {
        let args = ExecArgs {
            yes: self.args.yes,
            quiet: self.args.quiet,
            ..ExecArgs::new(remedy.args)
        };
        Box::pin(start_run(&args, remedy.planned, None, self.environment)).await
    }
}

fn stopped(code: u8, why: &str) -> Failure {
    let help = "do what is shown above, then run the same command again";
    Failure::with_message(
        code,
        format!("{why}: a person has to go on"),
        help.to_owned(),
    )
}
