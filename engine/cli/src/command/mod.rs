//! The commands, one file each: the arguments, and the function `run`.
//!
//! Arguments that several commands share are in `args`.

mod adopt;
mod backup_cut;
mod backups;
mod capacity;
mod check;
mod completions;
mod csr;
mod exec;
pub mod explain;
mod fmt;
mod inventory;
mod keys;
mod lsp;
mod man;
mod monitor;
mod new;
mod offline;
mod plan;
#[cfg(test)]
mod printed_commands;
mod refusal;
mod rehearse;
mod repair;
mod resume;
mod rollback;
mod runs;
mod salvage;
mod schedule;
mod show;
mod simulate;
mod simulated;
mod snapshot;
mod status;
mod test;
mod unlock;
mod vars;
mod view;

use clap::{Parser, Subcommand};
use runbook_operations::context::{Context, Failure};

use crate::args::RunArgs;
use crate::ui::{ProgressFormat, ViewOptions};

pub use exec::ExecFleetArgs;

/// The exit code of a command, or why it failed.
pub type CommandResult = Result<u8, Failure>;

/// Deploy, restore and maintain etcd clusters with runbooks.
#[derive(Debug, Parser)]
#[command(name = "runbook", version = crate::version::SHOWN, about = "Deploy, restore and maintain etcd clusters with runbooks", disable_help_subcommand = true, max_term_width = 100)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a runbook or a saved plan
    Exec(exec::ExecArgs),
    /// Show what a run would do, without changing anything
    Plan(plan::PlanArgs),
    /// Try a restore next to the running cluster, and measure how long a recovery takes
    Rehearse(rehearse::RehearseArgs),
    /// Show the health of a cluster
    #[command(
        after_help = "Examples:\n  runbook status -i prod.inv\n  runbook status -i prod.inv --format json\n  runbook status -i prod.inv --format prometheus > etcd.prom"
    )]
    Status(status::StatusArgs),
    /// Find out what is wrong with a cluster, and run what repairs it
    Repair(repair::RepairArgs),
    /// Write the inventory of an existing cluster
    Adopt(adopt::AdoptArgs),
    /// Resume an interrupted run
    #[command(
        after_help = "Examples:\n  runbook resume last\n  runbook resume last --step\n  runbook resume RUN -i prod.inv       # a run from another machine, or with a moved inventory"
    )]
    Resume(resume::ResumeArgs),
    /// Undo a run, unless it has passed its point of no return
    #[command(
        after_help = "Examples:\n  runbook rollback last\n  runbook rollback RUN -i prod.inv     # a run from another machine"
    )]
    Rollback(rollback::RollbackArgs),
    /// List runs
    #[command(
        after_help = "Examples:\n  runbook runs                # those stored on this control node\n  runbook runs -i prod.inv    # everyone's runs on that cluster"
    )]
    Runs(runs::RunsArgs),
    /// Show what a run did, from its journal
    #[command(
        after_help = "Examples:\n  runbook show last\n  runbook show RUN -i prod.inv --format html > run.html"
    )]
    Show(show::ShowArgs),
    /// Release the lock of a run whose process has died
    #[command(
        after_help = "Examples:\n  runbook unlock 20261123T064013Z-restore-e817b3 -i prod.inv"
    )]
    Unlock(RunArgs),
    /// Create a runbook with example tests
    New(new::NewArgs),
    /// Check runbooks for errors, without contacting any host
    #[command(after_help = "Examples:\n  runbook check my-own.etcdrb")]
    Check(check::CheckArgs),
    /// Run a runbook in a simulated cluster while injecting faults
    Simulate(simulate::SimulateArgs),
    /// Run the tests in runbooks, in a simulated cluster
    Test(test::TestArgs),
    /// Format runbooks
    #[command(
        after_help = "Examples:\n  runbook fmt my-own.etcdrb\n  runbook fmt --check my-own.etcdrb"
    )]
    Fmt(fmt::FmtArgs),
    /// Explain an error message of etcd, a finding, a word of the language or a variable
    #[command(
        after_help = "Examples:\n  runbook explain\n  runbook explain quorum-safe\n  runbook explain restore\n  runbook explain etcd_data_dir"
    )]
    Explain(explain::ExplainArgs),
    /// Run the language server for an editor
    Lsp(lsp::LspArgs),
    /// Print a shipped runbook, or list all of them
    #[command(
        after_help = "Examples:\n  runbook view\n  runbook view restore.etcdrb > my-own.etcdrb"
    )]
    View(view::ViewArgs),
    /// Show an inventory's groups, hosts and variables
    #[command(
        subcommand,
        after_help = "Examples:\n  runbook inventory graph -i prod.inv\n  runbook inventory hosts -i prod.inv -l 'etcd[0:1]'"
    )]
    Inventory(inventory::InventoryCommand),
    /// Show a host's variables and where each one is set
    #[command(after_help = "Examples:\n  runbook vars etcd1 -i prod.inv")]
    Vars(vars::VarsArgs),
    /// Write certificate signing requests for your own CA
    Csr(csr::CsrArgs),
    /// List, verify and remove the backups of a cluster
    Backups(backups::BackupsArgs),
    /// Look at the keys in backups, snapshot files and the running cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  runbook keys list /app/ -i prod.inv\n  runbook keys get /registry/deployments/shop/web --from backup.db\n  runbook keys log /app/config --from live -i prod.inv"
    )]
    Keys(keys::KeysCommand),
    /// Run a command regularly, with a systemd timer or a CronJob
    Schedule(schedule::ScheduleArgs),
    /// Inspect, verify and salvage etcd snapshot files
    #[command(
        subcommand,
        after_help = "Examples:\n  runbook snapshot verify backup.db\n  runbook snapshot inspect backup.db --format json\n  runbook snapshot salvage /var/lib/etcd -o salvaged.db"
    )]
    Snapshot(snapshot::SnapshotCommand),
    /// Write Prometheus targets, alert rules and a Grafana dashboard
    #[command(
        after_help = "Examples:\n  runbook monitor -i prod.inv --out monitoring\n  runbook monitor -i prod.inv --out monitoring -C -D    # what would change"
    )]
    Monitor(monitor::MonitorArgs),
    /// Estimate the size of a database and the quota it needs
    #[command(
        after_help = "Examples:\n  runbook capacity --pods 10000 --secrets 3000 --configmaps 2000 --events 20000 --writes pods=20\n  runbook capacity --objects leases=5000:400 --writes leases=500 --retention 10m\n  runbook capacity --snapshot backup.db --writes /registry/pods/=20 --format json"
    )]
    Capacity(capacity::CapacityArgs),
    /// Print a shell completion script
    #[command(
        after_help = "Examples:\n  runbook completions bash > /etc/bash_completion.d/runbook"
    )]
    Completions(completions::CompletionsArgs),
    /// Print the man page of a command, or write all of them
    #[command(
        after_help = "Examples:\n  runbook man | man -l -\n  runbook man exec | man -l -\n  runbook man --out /usr/local/share/man/man1"
    )]
    Man(man::ManArgs),
}

impl Command {
    /// How the runs that this command starts are shown.
    pub fn view(&self) -> ViewOptions {
        match self {
            Self::Exec(args) => args.common.view(args.progress_format()),
            Self::Rehearse(args) => args.view(),
            Self::Repair(args) => args.view(),
            Self::Resume(args) => args.run.view(),
            Self::Rollback(args) => args.run.view(),
            Self::Plan(args) => (args.common.0.as_ref())
                .map(|common| common.view(ProgressFormat::default()))
                .unwrap_or_default(),
            Self::Status(args) => {
                ViewOptions { verbose: args.cluster.connection.verbose, ..ViewOptions::default() }
            }
            _ => ViewOptions::default(),
        }
    }

    pub fn prints_json_lines(&self) -> bool {
        match self {
            // The hosts are one JSON document in any format.
            Self::Exec(args) if args.list_hosts => false,
            Self::Unlock(args) => args.format == ProgressFormat::Jsonl,
            _ => self.view().format == ProgressFormat::Jsonl,
        }
    }
}

pub fn run(command: &Command, context: &Context) -> CommandResult {
    match command {
        Command::Exec(args) => exec::run(args, context),
        Command::Plan(args) => plan::run(args, context),
        Command::Rehearse(args) => rehearse::run(args, context),
        Command::Adopt(args) => adopt::run(args, context),
        Command::Status(args) => status::run(args, context),
        Command::Repair(args) => repair::run(args, context),
        Command::Resume(args) => resume::run(args, context),
        Command::Rollback(args) => rollback::run(args, context),
        Command::Runs(args) => runs::run(args, context),
        Command::Show(args) => show::run(args, context),
        Command::Unlock(args) => unlock::run(args, context),
        Command::New(args) => new::run(args),
        Command::Check(args) => check::run(args, context),
        Command::Simulate(args) => simulate::run(args, context),
        Command::Test(args) => test::run(args, context),
        Command::Fmt(args) => fmt::run(args),
        Command::Explain(args) => explain::run(args, context),
        Command::Lsp(args) => lsp::run(args, context),
        Command::View(args) => view::run(args, context),
        Command::Inventory(command) => inventory::run(command, context),
        Command::Vars(args) => vars::run(args, context),
        Command::Csr(args) => csr::run(args, context),
        Command::Backups(args) => backups::run(args, context),
        Command::Keys(command) => keys::run(command, context),
        Command::Schedule(args) => schedule::run(args, context),
        Command::Snapshot(command) => snapshot::run(command, context),
        Command::Monitor(args) => monitor::run(args, context),
        Command::Capacity(args) => capacity::run(args),
        Command::Completions(args) => completions::run(args),
        Command::Man(args) => man::run(args),
    }
}
