//! `runbook repair`.

use clap::Args;
use runbook_model::diagnosis::{not_checked, warnings};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::advice::{Allowed, advise};
use runbook_operations::health::examination::Examination;
use runbook_operations::run::repair::Repair;
use runbook_report::diagnostic::render;
use runbook_report::plan::{PlanDocument, human, preamble};
use runbook_report::status::{Advice, findings_text, quorum_text, warnings_text};
use serde_json::{Value, json};

use super::CommandResult;
use crate::args::{ClusterArgs, Format};
use crate::ui::output::{print, print_json, stderr_style, stdout_style};
use crate::ui::{ProgressFormat, ViewOptions};

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook repair -i 10.0.0.11, -u ops --become    # one member's address is enough
  runbook repair -i prod.inv -C                   # what is wrong, and the plan of the first run
  runbook repair -i prod.inv -e snapshot=etcd1:/backup/etcd.tar.gz

It looks at the cluster again after each run, until it is healthy (exit code 0) or only a person can
go on (3). `--yes` never accepts a loss of writes that a disk still has; an override does.")]
pub struct RepairArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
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
const OVERRIDES: [&str; 13] = [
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
];

impl RepairArgs {
    pub const fn view(&self) -> ViewOptions {
        ViewOptions {
            format: if self.quiet {
                ProgressFormat::Quiet
            } else {
                ProgressFormat::Human
            },
            verbose: self.cluster.connection.verbose,
            diff: false,
        }
    }

    /// Says why the repair stops, and then what to do next.
    fn stop(&self, failure: &Failure, advice: &Advice) -> CommandResult {
        for report in &failure.reports {
            eprint!("{}", render(report.as_ref(), stderr_style()));
        }
        self.say(&advice.last_line(stdout_style()))?;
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
    let cluster = args.cluster.request();
    let allowed = Allowed {
        overrides: args.overrides.clone(),
        reason: args.reason.clone(),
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
    let style = stdout_style();
    loop {
        let examination = repair.examine()?;
        let Examination { view, findings, .. } = &examination;
        report["healthy"] = json!(findings.is_empty());
        report["findings"] = json!(findings);
        report["warnings"] = json!(warnings(view, findings));
        report["not_checked"] = json!(not_checked(view));
        report["advice"] = Value::Null;
        args.say(
            &(quorum_text(view, style)
                + &findings_text(findings, style)
                + &warnings_text(view, findings, style)),
        )?;
        if findings.is_empty() {
            let advice = advise(&examination, context);
            let what = if view.is_empty_cluster() {
                ", but empty: it has no keys"
            } else if repair.runs.is_empty() && advice.choices.is_empty() {
                "; nothing to do"
            } else {
                ""
            };
            args.say(&format!(
                "the cluster is healthy{what}\n{}",
                advice.text(style)
            ))?;
            if examination.has_snapshot() && repair.runs.is_empty() && advice.command.is_none() {
                args.say(&format!(
                    "the snapshot wasn't used; to go back to it: runbook exec restore.etcdrb{}\n",
                    examination.flags(context)
                ))?;
            }
            if !advice.choices.is_empty() || !advice.found.is_empty() {
                report["advice"] = json!(advice);
            }
            return Ok(exit::OK);
        }
        let (mut advice, planned) = repair.advise(&examination)?;
        report["advice"] = json!(advice);
        args.say(&advice.explanation(style))?;
        let planned = match planned {
            Ok(planned) => planned,
            Err(failure) => return args.stop(&failure, &advice),
        };
        args.say(&match args.dry_run || !args.quiet {
            true => format!("\n{}\n", human(&planned.plan, style, args.view().detail())),
            false => preamble(&planned.plan, &planned.view, style),
        })?;
        if args.dry_run {
            report["plan"] = json!(PlanDocument::of(&planned.plan));
            args.say(&advice.last_line(style))?;
            return Ok(exit::OK);
        }
        match repair.start(planned, args.yes) {
            Ok(Some(end)) => return Ok(end.exit_code()),
            Ok(None) => args.say("\n")?,
            // There is no terminal to ask on.
            Err(failure) if failure.code == exit::USAGE && !args.yes => {
                advice.command = advice.command.map(|command| command + " --yes");
                return args.stop(&failure, &advice);
            }
            Err(failure) => return Err(failure),
        }
    }
}
