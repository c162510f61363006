//! `runbook rehearse`.

mod fleet;

use std::collections::BTreeSet;

use std::collections::BTreeMap;

use clap::builder::ArgPredicate;
use clap::{Arg, Args, ValueEnum};
use runbook_model::event::Record;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::view::View;
use runbook_plan::{
    Observer, PreparedRequest, RehearseError, plan_cluster, rehearsal_cluster, rehearse,
    restores_data, without_restore_records,
};
use runbook_report::rehearsal::{rehearsal_times, table};
use runbook_run::RunState;

use super::CommandResult;
use super::exec::{ExecArgs, show_or_run};
use super::{rollback, unlock};
use crate::args::{ProgressFormat, RunArgs, RunHostsArgs, RunbookArgs, VariableArgs};
use crate::command_line::{connection_flags, quoted};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::FleetArgs;
use crate::inventories;
use crate::output::{print, print_json};
use crate::planning::{Inputs, run_id};
use crate::real_hosts::{PlannedRun, RealHosts};
use crate::runner;
use crate::stored_runs::runs_dir;

#[derive(Args, Clone, Debug)]
#[command(
    mut_arg("runbook", optional_with_clean),
    after_help = "\
Examples:
  runbook rehearse restore.etcdrb -i prod.inv -e snapshot=backup.db
  runbook rehearse restore.etcdrb -i prod.inv -e snapshot=backup.db --format json > times.json
  runbook rehearse --clean -i prod.inv       # clean up after a killed rehearsal

Uploads the snapshot to every host, restores it next to the real data directory, starts the copy
as a cluster of its own, reads the data back, then removes everything. Nothing of the running
cluster is touched: no service, configuration, data or port. The times are printed at the end."
)]
pub struct RehearseArgs {
    #[command(flatten)]
    pub common: RunbookArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Show the plan without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Remove files left on the hosts by killed rehearsals from this machine, and exit
    #[arg(long, conflicts_with_all = ["runbook", "extra", "overrides", "dry_run"])]
    pub clean: bool,
    /// Output format
    #[arg(long, visible_alias = "output", value_enum, default_value_t = RehearseFormat::Human)]
    pub format: RehearseFormat,
    /// Same as `--format quiet`
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
    /// Use a client certificate from a member's host without asking
    #[arg(short, long)]
    pub yes: bool,
}

/// `--clean` takes no runbook. Its name is empty then.
fn optional_with_clean(runbook: Arg) -> Arg {
    runbook
        .required(false)
        .required_unless_present("clean")
        .default_value_if("clean", ArgPredicate::IsPresent, "")
}

/// The times come last, on standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RehearseFormat {
    /// The plan, a live view on a terminal, then a table of times
    #[value(alias = "table")]
    Human,
    /// One line per finished step, then a table of times
    Quiet,
    /// One timestamped line per event, then a table of times
    Plain,
    /// One line per finished step, then the times as JSON
    Json,
}

impl RehearseFormat {
    const fn progress_format(self) -> ProgressFormat {
        match self {
            RehearseFormat::Human => ProgressFormat::Human,
            RehearseFormat::Quiet | RehearseFormat::Json => ProgressFormat::Quiet,
            RehearseFormat::Plain => ProgressFormat::Plain,
        }
    }
}

pub fn run(args: &RehearseArgs, environment: &Environment) -> CommandResult {
    if args.yes {
        crate::discovery::allow_host_certificate(environment);
    }
    if args.fleet.is_used()? {
        return fleet::run(args, environment);
    }
    if args.clean {
        return clean(args, None, environment);
    }
    let runbook_args = &args.common;
    let mut inputs = Inputs::read(runbook_args, args.dry_run, environment)?;
    if !restores_data(&inputs.checked) {
        return Err(nothing_to_rehearse(inputs.checked.name(), runbook_args));
    }
    if !args.dry_run {
        inputs.run = run_id(&format!("rehearse-{}", inputs.checked.name()));
        let members = inputs.prepare()?;
        let cluster = members
            .members()
            .first()
            .map(|m| rehearsal_cluster(&m.cluster));
        clean_up(args, environment, |plan| {
            cluster.as_ref() == Some(&plan.cluster)
        })?;
    }
    let ended = runner::block_on(async {
        let planned = plan_rehearsal(runbook_args, &inputs, environment).await?;
        let exec = ExecArgs {
            dry_run: args.dry_run,
            yes: true,
            output: Some(args.format.progress_format()),
            quiet: args.quiet,
            ..ExecArgs::new(runbook_args.clone())
        };
        show_or_run(&exec, planned, None, environment).await
    });
    if args.dry_run {
        return ended;
    }
    let reported = remove_and_report(args, &inputs.run, environment);
    let code = ended?;
    reported?;
    Ok(code)
}

fn nothing_to_rehearse(runbook: &str, args: &RunbookArgs) -> Failure {
    let again = connection_flags(
        &args.inventory.inventory,
        &args.inventory.variables,
        &args.connection,
    );
    Failure::input(
        format!("`{runbook}` has nothing to rehearse: it doesn't restore a data directory"),
        format!(
            "only runbooks that restore data, such as `restore.etcdrb`, can be rehearsed; to see what this one would change, use `runbook exec {}{again} --dry-run`",
            quoted(&args.runbook)
        ),
    )
}

/// Plans the real run, and makes a rehearsal of it.
async fn plan_rehearsal(
    args: &RunbookArgs,
    inputs: &Inputs,
    environment: &Environment,
) -> Result<PlannedRun, Failure> {
    let mut hosts = RehearsalHosts {
        real: RealHosts::new(&args.connection, inputs, environment),
        view: View::default(),
    };
    let real = plan_cluster(&inputs.request(), &mut hosts).await?.plan;
    let plan = rehearse(&real, &hosts.view).map_err(|error| match error {
        RehearseError::NothingToRestore { runbook } => nothing_to_rehearse(&runbook, args),
        RehearseError::Id { .. } => Failure::input(error, None),
    })?;
    Ok(PlannedRun {
        plan,
        view: hosts.view,
        access: hosts.real.into_access()?,
    })
}

/// Hides earlier restores from the planner, which would find nothing to do after one.
struct RehearsalHosts<'a> {
    real: RealHosts<'a>,
    /// What was really observed.
    view: View,
}

impl Observer for RehearsalHosts<'_> {
    type Error = Failure;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Failure> {
        self.view = self.real.observe(prepared).await?;
        check_not_locked(&self.view)?;
        Ok(without_restore_records(&self.view))
    }

    async fn discover(&mut self, _: &View) -> Option<BTreeMap<HostName, MemberSpec>> {
        self.real.discover(&self.view).await
    }
}

/// Another run would distort the times. One that starts later isn't blocked by a rehearsal.
fn check_not_locked(view: &View) -> Result<(), Failure> {
    let facts = view
        .hosts
        .iter()
        .filter_map(|(h, f)| Some((h, f.as_ref().ok()?)));
    let locked = facts.filter_map(|(host, f)| Some((host, f.lock.as_ref()?)));
    match locked.into_iter().next() {
        None => Ok(()),
        Some((host, lock)) => Err(Failure::with_message(
            exit::LOCKED,
            format!(
                "run `{}` of `{}` has been running on `{host}` since {}, which would distort the measured times",
                lock.run, lock.holder, lock.since
            ),
            "wait for it to finish; if its process is dead, use `runbook resume`, `rollback` or `unlock`".to_owned(),
        )),
    }
}

/// Removes all files of the rehearsal, however it ended, then shows its times.
fn remove_and_report(
    args: &RehearseArgs,
    run: &str,
    environment: &Environment,
) -> Result<(), Failure> {
    let runs = runs_dir(environment);
    let Ok(records) = runs.read(run) else {
        return Ok(()); // refused before it started
    };
    if needs_cleaning(&records) {
        eprintln!(
            "\n{}",
            environment.stderr.bold("Removing the rehearsal's files:")
        );
        let code = remove_leftovers(args, run, &records, environment)?;
        if code != exit::OK {
            let again = connection_flags(
                &args.common.inventory.inventory,
                &args.common.inventory.variables,
                &args.common.connection,
            );
            eprintln!(
                "not everything could be removed; try again with `runbook rehearse --clean{again}`"
            );
        }
    }
    let Some(rehearsal) = rehearsal_times(&records) else {
        return Ok(());
    };
    if args.format == RehearseFormat::Json {
        return print_json(&serde_json::to_value(&rehearsal).map_err(std::io::Error::from)?);
    }
    if !rehearsal.has_measurements() {
        return Ok(());
    }
    print(&format!("\n{}", table(&rehearsal, environment.stdout)))
}

/// Whether a run may have left something on a host.
fn needs_cleaning(records: &[Record]) -> bool {
    let state = RunState::fold(records);
    !state.is_over()
        && (state.touched_anything() || !state.unresolved().is_empty() || !state.locked.is_empty())
}

/// `--clean`: for every cluster whose members are in the inventory, or `only` for one.
fn clean(args: &RehearseArgs, only: Option<&str>, environment: &Environment) -> CommandResult {
    let inventory = inventories::read_with(&args.common.inventory, Some(&Default::default()))?.0;
    let hosts: BTreeSet<&HostName> = inventory.hosts().iter().collect();
    let in_inventory = |plan: &Plan| {
        // The inventories of a fleet may use the same names for different hosts.
        let is_own = only.is_none_or(|cluster| plan.cluster == rehearsal_cluster(cluster));
        is_own && plan.members.keys().all(|host| hosts.contains(host))
    };
    if clean_up(args, environment, in_inventory)? == 0 {
        eprintln!("no rehearsal from this machine left anything on these hosts");
    }
    Ok(exit::OK)
}

/// Cleans up unfinished rehearsals that match, and returns their number.
fn clean_up(
    args: &RehearseArgs,
    environment: &Environment,
    matches: impl Fn(&Plan) -> bool,
) -> Result<usize, Failure> {
    let runs = runs_dir(environment);
    let all = runs.list().map_err(|e| Failure::journal(&e))?;
    let mut found = 0;
    for run in all {
        // In a fleet, this is called for each cluster, and most journals are those of backups.
        let records = Some(&run).filter(|run| run.contains("-rehearse-"));
        let Some(Ok(records)) = records.map(|run| runs.read(run)) else {
            continue;
        };
        let plan = RunState::fold(&records).plan;
        let is_selected = plan.is_some_and(|p| p.is_rehearsal() && matches(&p));
        if !is_selected || !needs_cleaning(&records) {
            continue;
        }
        found += 1;
        eprintln!("{} {run}", environment.stderr.bold("Cleaning up after"));
        let code = remove_leftovers(args, &run, &records, environment)?;
        if code != exit::OK {
            return Err(Failure::with_message(
                code,
                format!("not everything that `{run}` left behind could be removed"),
                format!(
                    "`runbook show {run}` shows what failed; run the same command again to retry"
                ),
            ));
        }
    }
    Ok(found)
}

/// Undoes a rehearsal, or only releases its locks if it did nothing.
fn remove_leftovers(
    args: &RehearseArgs,
    run: &str,
    records: &[Record],
    environment: &Environment,
) -> CommandResult {
    let format = match args.format {
        RehearseFormat::Plain => ProgressFormat::Plain,
        _ => ProgressFormat::Quiet,
    };
    let run_args = RunArgs {
        run: run.to_owned(),
        hosts: RunHostsArgs {
            variables: VariableArgs {
                extra: Vec::new(),
                ..args.common.inventory.variables.clone()
            },
            inventory: args.common.inventory.inventory.clone(),
            group: args.common.group.clone(),
            connection: args.common.connection.clone(),
        },
        yes: true,
        overrides: Vec::new(),
        reason: None,
        format,
        quiet: false,
    };
    let state = RunState::fold(records);
    if !state.touched_anything() && state.unresolved().is_empty() {
        return unlock::run(&run_args, environment);
    }
    match rollback::run(&run_args, environment)? {
        exit::ROLLED_BACK => Ok(exit::OK),
        code => Ok(code),
    }
}
