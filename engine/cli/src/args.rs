//! Arguments that several commands share.

use std::collections::BTreeMap;

use clap::{ArgAction, Args, ValueEnum};

/// Used if neither `-i` nor RUNBOOK_INVENTORY names an inventory.
pub const DEFAULT_INVENTORY: &str = "/etc/runbook/inventory";

/// The group of the members, unless `--group` names another.
pub const MEMBER_GROUP: &str = "etcd";

#[derive(Args, Clone, Debug, Default)]
pub struct InventoryArgs {
    /// Inventory file (INI or YAML), directory, script, or list `h1,h2,`; repeat to merge several
    #[arg(
        short,
        long,
        value_name = "INV",
        env = "RUNBOOK_INVENTORY",
        value_delimiter = '\u{1f}'
    )]
    pub inventory: Vec<String>,
    /// Only include hosts that match this pattern
    #[arg(short, long, value_name = "PATTERN")]
    pub limit: Option<String>,
}

impl InventoryArgs {
    /// The inventories to read: those that were given, or else the default one if it exists.
    pub fn sources(&self) -> Vec<String> {
        // One that this user can't see is reported when it's read.
        if self.inventory.is_empty() && std::fs::exists(DEFAULT_INVENTORY).unwrap_or(true) {
            return vec![DEFAULT_INVENTORY.to_owned()];
        }
        self.inventory.clone()
    }
}

/// Connection options; each overrides the inventory.
#[derive(Args, Clone, Debug, Default)]
pub struct ConnectionArgs {
    /// Log in as this user
    #[arg(short, long, value_name = "USER")]
    pub user: Option<String>,
    /// Private key file
    #[arg(long, value_name = "FILE")]
    pub private_key: Option<String>,
    /// Connection timeout in seconds
    #[arg(short = 'T', long, value_name = "SECONDS")]
    pub timeout: Option<u32>,
    /// Run commands with sudo
    #[arg(short, long)]
    pub r#become: bool,
    /// Ask for the sudo password
    #[arg(short = 'K', long)]
    pub ask_become_pass: bool,
    /// -v results, -vv also commands and durations, -vvv also connections
    #[arg(short, long, action = ArgAction::Count)]
    pub verbose: u8,
    /// Maximum number of hosts to work on at once
    #[arg(short, long, value_name = "N", default_value_t = 50)]
    pub forks: usize,
}

/// The runbook to plan or run, and everything that goes into its plan.
#[derive(Args, Clone, Debug)]
pub struct RunbookArgs {
    /// Runbook path, or a name found in RUNBOOK_PATH, ./playbooks or the shipped runbooks
    #[arg(value_name = "RUNBOOK")]
    pub runbook: String,
    #[command(flatten)]
    pub inventory: InventoryArgs,
    /// Inventory group to use where the runbook says `etcd`
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Parameter, or `@FILE` for a YAML or JSON file of parameters
    #[arg(short = 'e', long = "extra-vars", value_name = "NAME=VALUE")]
    pub extra: Vec<String>,
    /// Override a guard that allows it; requires --reason
    #[arg(long = "override", value_name = "NAME", requires = "reason")]
    pub overrides: Vec<String>,
    /// Reason for the override, recorded in the journal
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Show diffs of changed files
    #[arg(short = 'D', long)]
    pub diff: bool,
}

/// Where to look for runs, besides this machine.
#[derive(Args, Clone, Debug)]
pub struct RunHostsArgs {
    // Not InventoryArgs: RUNBOOK_INVENTORY must not send a run to hosts other than those it started
    // on, and --limit can't change.
    /// Inventory whose hosts are asked for runs from other machines; replaces a run's own
    #[arg(short, long, value_name = "INV")]
    pub inventory: Vec<String>,
    /// Inventory group of the members [default: etcd]
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

impl RunHostsArgs {
    /// The inventory for a run that wasn't started here, and so has none of its own.
    pub fn inventory_or_default(&self) -> InventoryArgs {
        let variable = std::env::var("RUNBOOK_INVENTORY").ok();
        let variable = variable.filter(|name| !name.is_empty());
        InventoryArgs {
            inventory: match self.inventory.as_slice() {
                [] => variable.into_iter().collect(),
                given => given.to_vec(),
            },
            limit: None,
        }
    }
}

/// What an operator may attest in order to take a run over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TakeoverOverride {
    /// Don't wait until the run's process has been silent for 30 seconds
    TakeOver,
    /// The hosts that don't answer are dead
    AttestedDead,
}

/// Arguments of `resume`, `rollback` and `unlock`.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// Run ID from `runbook runs`, or `last`
    #[arg(value_name = "RUN")]
    pub run: String,
    #[command(flatten)]
    pub hosts: RunHostsArgs,
    /// Don't ask before taking a run over, or before irreversible steps
    #[arg(short, long)]
    pub yes: bool,
    /// Take over a run from another machine despite a doubt; requires --reason
    #[arg(
        long = "override",
        value_enum,
        value_name = "NAME",
        requires = "reason"
    )]
    pub overrides: Vec<TakeoverOverride>,
    /// Reason for the override, recorded in the run's history
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Output format
    #[arg(long, visible_alias = "output", value_enum, default_value_t = ProgressFormat::Human)]
    pub format: ProgressFormat,
    /// Same as `--format quiet`
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
}

impl RunArgs {
    /// Reasons by the name of the override.
    pub fn override_reasons(&self) -> BTreeMap<String, String> {
        let reason = self.reason.clone().unwrap_or_default();
        let names = self
            .overrides
            .iter()
            .filter_map(ValueEnum::to_possible_value);
        names
            .map(|name| (name.get_name().to_owned(), reason.clone()))
            .collect()
    }

    pub const fn progress_format(&self) -> ProgressFormat {
        if self.quiet {
            ProgressFormat::Quiet
        } else {
            self.format
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable table
    #[default]
    Table,
    /// JSON for scripts
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PlanFormat {
    /// Text for a terminal
    Human,
    /// Markdown for a pull request or ticket
    Markdown,
    /// JSON; the schema is docs/plan.schema.json
    Json,
    /// Self-contained HTML page
    Html,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProgressFormat {
    /// The plan, then a live view on a terminal
    Human,
    /// One line per finished step, then the result
    Quiet,
    /// One timestamped line per event
    Plain,
    /// One JSON object per event, on standard output
    Jsonl,
}
