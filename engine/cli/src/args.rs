//! Arguments that several commands share.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};

use crate::ansible;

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
        alias = "inventory-file",
        value_name = "INV",
        env = "RUNBOOK_INVENTORY",
        value_delimiter = '\u{1f}'
    )]
    pub inventory: Vec<String>,
    /// Only include hosts that match this pattern
    #[arg(short, long, value_name = "PATTERN")]
    pub limit: Option<String>,
    #[command(flatten)]
    pub variables: VariableArgs,
}

impl InventoryArgs {
    pub fn new(inventory: Vec<String>, variables: &VariableArgs) -> Self {
        Self {
            inventory,
            limit: None,
            variables: variables.clone(),
        }
    }

    /// Whether `-i` was given, and not only RUNBOOK_INVENTORY.
    pub fn is_on_command_line(&self) -> bool {
        let variable = std::env::var("RUNBOOK_INVENTORY").ok();
        !self.inventory.is_empty() && variable != Some(self.inventory.join("\u{1f}"))
    }

    /// The inventories to read: those that were given, or else our default one if it exists, or else
    /// Ansible's.
    pub fn sources(&self) -> Vec<String> {
        if !self.inventory.is_empty() {
            return self
                .inventory
                .iter()
                .map(|name| ansible::expand_home(name))
                .collect();
        }
        // One that this user can't see is reported when it's read.
        if std::fs::exists(DEFAULT_INVENTORY).unwrap_or(true) {
            return vec![DEFAULT_INVENTORY.to_owned()];
        }
        // So is an invalid `ansible.cfg`.
        let context = ansible::context(&self.variables);
        context
            .map(|context| ansible::default_inventories(&context))
            .unwrap_or_default()
    }
}

/// What gives the inventory's variables their values, besides its files.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct VariableArgs {
    /// Parameter or variable; also JSON, or `@FILE` with YAML
    #[arg(short = 'e', long = "extra-vars", value_name = "NAME=VALUE")]
    pub extra: Vec<String>,
    /// Ask for the vault password
    #[arg(
        short = 'J',
        long,
        alias = "ask-vault-password",
        hide_short_help = true
    )]
    pub ask_vault_pass: bool,
    /// File or program with a vault password
    #[arg(
        long,
        alias = "vault-pass-file",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub vault_password_file: Vec<String>,
    /// Vault password: `LABEL@FILE` or `LABEL@prompt`
    #[arg(long, value_name = "ID", hide_short_help = true)]
    pub vault_id: Vec<String>,
    /// Directory whose `group_vars` and `host_vars` are read instead of the current one's
    #[arg(long, value_name = "DIR", hide_short_help = true)]
    pub playbook_dir: Option<String>,
    /// The working directory of the run or plan that this command continues.
    #[arg(skip)]
    pub directory: Option<PathBuf>,
    /// Whether `-e` may set the parameters of a run that isn't known yet.
    #[arg(skip)]
    pub has_parameters: bool,
}

/// Connection options; each overrides the inventory.
#[derive(Args, Clone, Debug, Default)]
pub struct ConnectionArgs {
    /// Log in as this user
    #[arg(short, long, value_name = "USER")]
    pub user: Option<String>,
    /// Private key file
    #[arg(long, alias = "key-file", value_name = "FILE", hide_short_help = true)]
    pub private_key: Option<String>,
    /// Ask for the SSH password
    #[arg(short = 'k', long, hide_short_help = true)]
    pub ask_pass: bool,
    /// File or program with the SSH password
    #[arg(
        long,
        alias = "conn-pass-file",
        value_name = "FILE",
        conflicts_with = "ask_pass",
        hide_short_help = true
    )]
    pub connection_password_file: Option<PathBuf>,
    /// Options for ssh, such as `-J bastion`
    #[arg(long, value_name = "ARGS", allow_hyphen_values = true, value_parser = ssh_options, hide_short_help = true)]
    pub ssh_common_args: Option<String>,
    /// More options for ssh
    #[arg(long, value_name = "ARGS", allow_hyphen_values = true, value_parser = ssh_options, hide_short_help = true)]
    pub ssh_extra_args: Option<String>,
    /// `local` works on this machine instead of logging in
    #[arg(short = 'c', long = "connection", value_name = "TYPE", value_parser = ["ssh", "local"], hide_short_help = true)]
    pub transport: Option<String>,
    /// Connection timeout in seconds
    #[arg(short = 'T', long, value_name = "SECONDS", hide_short_help = true)]
    pub timeout: Option<u32>,
    /// Run commands with sudo
    #[arg(short, long)]
    pub r#become: bool,
    /// Ask for the sudo password
    #[arg(short = 'K', long, hide_short_help = true)]
    pub ask_become_pass: bool,
    /// File or program with the sudo password
    #[arg(
        long,
        alias = "become-pass-file",
        value_name = "FILE",
        conflicts_with = "ask_become_pass",
        hide_short_help = true
    )]
    pub become_password_file: Option<PathBuf>,
    /// User that sudo changes to
    #[arg(long, value_name = "USER", hide_short_help = true)]
    pub become_user: Option<String>,
    /// Only sudo is supported
    #[arg(long, value_name = "METHOD", value_parser = ["sudo"], hide_short_help = true)]
    pub become_method: Option<String>,
    /// -v results, -vv also commands and durations, -vvv also connections
    #[arg(short, long, action = ArgAction::Count)]
    pub verbose: u8,
    /// Maximum number of hosts to work on at once
    #[arg(
        short,
        long,
        value_name = "N",
        default_value_t = 50,
        hide_short_help = true
    )]
    pub forks: usize,
}

fn ssh_options(text: &str) -> Result<String, &'static str> {
    let words = runbook_inventory::Overrides::split(text);
    words
        .map(|_| text.to_owned())
        .ok_or("a quote in it isn't closed")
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
    #[arg(long, value_name = "GROUP", hide_short_help = true)]
    pub group: Option<String>,
    #[command(flatten)]
    pub connection: ConnectionArgs,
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
    #[command(flatten)]
    pub variables: VariableArgs,
}

impl RunHostsArgs {
    /// The inventory for a run that wasn't started here, and so has none of its own.
    pub fn inventory_or_default(&self) -> InventoryArgs {
        let variable = std::env::var("RUNBOOK_INVENTORY").ok();
        let variable = variable.filter(|name| !name.is_empty());
        let inventory = match self.inventory.as_slice() {
            [] => variable.into_iter().collect(),
            given => given.to_vec(),
        };
        InventoryArgs::new(inventory, &self.variables)
    }
}

/// What an operator may attest or accept in order to continue a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RunOverride {
    /// Don't wait until the run's process has been silent for 30 seconds
    TakeOver,
    /// The hosts that don't answer are dead
    AttestedDead,
    /// Resume or undo the run although it was unlocked, or a later run has changed the cluster
    Overtaken,
    /// Resume or undo the run although that gives up data
    DiscardData,
    /// Resume a restore although the cluster has quorum again
    RestoreOverLive,
}

/// Arguments of `resume`, `rollback` and `unlock`.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// Run ID from `runbook runs`, or `last`: this machine's last run, and with -i the cluster's
    #[arg(value_name = "RUN")]
    pub run: String,
    #[command(flatten)]
    pub hosts: RunHostsArgs,
    /// Don't ask before taking a run over, or before irreversible steps
    #[arg(short, long)]
    pub yes: bool,
    /// Go on despite the refusal that names this override; requires --reason
    #[arg(
        long = "override",
        value_enum,
        value_name = "NAME",
        requires = "reason"
    )]
    pub overrides: Vec<RunOverride>,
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
    #[value(alias = "human")]
    Table,
    /// JSON for scripts
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PlanFormat {
    /// Text for a terminal
    #[value(alias = "table")]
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
    #[value(alias = "table")]
    Human,
    /// One line per finished step, then the result
    Quiet,
    /// One timestamped line per event
    Plain,
    /// One JSON object per event, on standard output
    Jsonl,
}
