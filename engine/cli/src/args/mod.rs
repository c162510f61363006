//! Arguments that several commands share, and the requests that they stand for.

pub mod ansible;
pub mod fleet;
pub mod stateful_set;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};
use runbook_operations::context::{Context, Failure};
use runbook_operations::inputs::request::{
    ClusterRequest, ConnectionOptions, InventoryRequest, RunHosts, RunRequest, RunbookRequest,
    VariableOptions,
};
use runbook_report::plan::Detail;
use runbook_report::run::Verbosity;

use self::stateful_set::StatefulSetArgs;
use crate::ui::{ProgressFormat, ViewOptions};

#[derive(Args, Clone, Debug)]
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
    pub fn request(&self) -> InventoryRequest {
        InventoryRequest {
            inventory: self.inventory.clone(),
            limit: self.limit.clone(),
            variables: self.variables.options(),
        }
    }
}

/// What gives the inventory's variables their values, besides its files.
#[derive(Args, Clone, Debug)]
pub struct VariableArgs {
    /// Parameter or variable; also JSON, or `@FILE` with YAML
    #[arg(short = 'e', long = "extra-vars", value_name = "NAME=VALUE")]
    pub extra: Vec<String>,
    /// Ask for the vault password
    #[arg(short = 'J', long, alias = "ask-vault-password", hide_short_help = true)]
    pub ask_vault_pass: bool,
    /// File or program with a vault password
    #[arg(long, alias = "vault-pass-file", value_name = "FILE", hide_short_help = true)]
    pub vault_password_file: Vec<String>,
    /// Vault password: `LABEL@FILE` or `LABEL@prompt`
    #[arg(long, value_name = "ID", hide_short_help = true)]
    pub vault_id: Vec<String>,
    /// Directory whose `group_vars` and `host_vars` are read instead of the current one's
    #[arg(long, value_name = "DIR", hide_short_help = true)]
    pub playbook_dir: Option<String>,
}

impl VariableArgs {
    pub fn options(&self) -> VariableOptions {
        VariableOptions {
            extra: self.extra.clone(),
            typed: self.extra.clone(),
            vault_password_file: self.vault_password_file.clone(),
            vault_id: self.vault_id.clone(),
            playbook_dir: self.playbook_dir.clone(),
            ask_vault_pass: self.ask_vault_pass,
            directory: None,
            has_parameters: false,
            inherited_secrets: Default::default(),
            stateful_set: None,
        }
    }
}

/// Connection options; each overrides the inventory.
#[derive(Args, Clone, Debug)]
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
    /// `local` works on the control node instead of logging in
    #[arg(short = 'c', long = "connection", value_name = "TYPE", value_parser = ["ssh", "local", "kubectl"], hide_short_help = true)]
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
    /// -v whole plans and results, -vv commands and times, -vvv connections
    #[arg(short, long, action = ArgAction::Count)]
    pub verbose: u8,
    /// Maximum number of hosts to work on at once
    #[arg(short, long, value_name = "N", default_value_t = 50, hide_short_help = true)]
    pub forks: usize,
}

impl ConnectionArgs {
    pub const fn detail(&self) -> Detail {
        Detail { verbose: self.verbose > 0, diff: false }
    }

    pub fn options(&self) -> ConnectionOptions {
        ConnectionOptions {
            user: self.user.clone(),
            private_key: self.private_key.clone(),
            connection_password_file: self.connection_password_file.clone(),
            ssh_common_args: self.ssh_common_args.clone(),
            ssh_extra_args: self.ssh_extra_args.clone(),
            transport: self.transport.clone(),
            become_password_file: self.become_password_file.clone(),
            become_user: self.become_user.clone(),
            ask_pass: self.ask_pass,
            timeout: self.timeout,
            r#become: self.r#become,
            ask_become_pass: self.ask_become_pass,
            forks: self.forks,
            is_logged: Verbosity::of(self.verbose) == Verbosity::Connections,
        }
    }
}

#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    #[command(flatten)]
    pub inventory: InventoryArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
}

impl ClusterArgs {
    pub fn request(&self) -> ClusterRequest {
        ClusterRequest {
            inventory: self.inventory.request(),
            connection: self.connection.options(),
            group: self.group.clone(),
        }
    }
}

fn ssh_options(text: &str) -> Result<String, &'static str> {
    let words = runbook_inventory::Overrides::split(text);
    words.map(|_| text.to_owned()).ok_or("a quote in it isn't closed")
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

impl RunbookArgs {
    pub const fn detail(&self) -> Detail {
        self.view(ProgressFormat::Human).detail()
    }

    pub fn request(&self) -> RunbookRequest {
        RunbookRequest {
            runbook: self.runbook.clone(),
            group: self.group.clone(),
            overrides: self.overrides.clone(),
            reason: self.reason.clone(),
            inventory: self.inventory.request(),
            connection: self.connection.options(),
        }
    }

    pub const fn view(&self, format: ProgressFormat) -> ViewOptions {
        ViewOptions { format, verbose: self.connection.verbose, diff: self.diff }
    }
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
    #[command(flatten)]
    pub stateful_set: StatefulSetArgs,
}

impl RunHostsArgs {
    pub fn request(&self, context: &Context) -> Result<RunHosts, Failure> {
        let mut hosts = RunHosts {
            inventory: self.inventory.clone(),
            group: self.group.clone(),
            connection: self.connection.options(),
            variables: self.variables.options(),
        };
        if self.stateful_set.is_given() {
            let pods = self.stateful_set.request(hosts.cluster(), context)?.inventory;
            hosts.inventory = pods.inventory;
            hosts.variables = pods.variables;
        }
        Ok(hosts)
    }
}

/// What an operator may attest or accept in order to continue a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RunOverride {
    TakeOver,
    AttestedDead,
    Overtaken,
    DiscardData,
    RestoreOverLive,
    WithoutHooks,
    WithoutSetup,
}

/// Arguments of `resume`, `rollback` and `unlock`.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// Run ID from `runbook runs`, or `last`: the cluster's last unfinished run, or else its last run
    #[arg(value_name = "RUN")]
    pub run: String,
    #[command(flatten)]
    pub hosts: RunHostsArgs,
    /// Don't ask before changes, or before taking a run over
    #[arg(short, long, overrides_with = "yes")]
    pub yes: bool,
    /// Continue despite the refusal that names this override (see `runbook explain overrides`); requires --reason
    #[arg(long = "override", value_enum, value_name = "NAME", requires = "reason")]
    pub overrides: Vec<RunOverride>,
    /// Reason for the override, recorded in the run's history
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = ProgressFormat::Human)]
    pub format: ProgressFormat,
    /// Same as `--format quiet`
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
}

impl RunArgs {
    pub fn request(&self, context: &Context) -> Result<RunRequest, Failure> {
        Ok(RunRequest {
            run: self.run.clone(),
            hosts: self.hosts.request(context)?,
            yes: self.yes,
            overrides: self.override_reasons(),
        })
    }

    /// Reasons by the name of the override.
    fn override_reasons(&self) -> BTreeMap<String, String> {
        let reason = self.reason.clone().unwrap_or_default();
        let names = self.overrides.iter().filter_map(ValueEnum::to_possible_value);
        names.map(|name| (name.get_name().to_owned(), reason.clone())).collect()
    }

    pub const fn view(&self) -> ViewOptions {
        ViewOptions {
            format: if self.quiet { ProgressFormat::Quiet } else { self.format },
            verbose: self.hosts.connection.verbose,
            diff: false,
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

#[cfg(test)]
mod tests {
    use clap::Parser;
    use runbook_model::advice::command::EXEC;
    use runbook_model::plan::{Parameter, Plan};

    use runbook_operations::context::{Context, Environment};
    use runbook_operations::inputs::command_line::with_runbook;

    use crate::command::{Cli, Command};
    use crate::ui::{Terminal, ViewOptions};

    fn plan() -> Plan {
        let parameter = |name: &str, value: &str| Parameter {
            name: name.to_owned(),
            value: value.to_owned(),
            from: runbook_model::reasons::ValueSource::Place("command line".to_owned()),
        };
        let value = serde_json::json!({
            "version": 1, "tool": "", "run": "", "runbook": "", "about": "", "sources": [], "cluster": "",
            "parameters": [parameter("password", "********"), parameter("to", "x")], "targets": {}, "members": {},
            "quorum_before": {"voters": 0, "healthy": 0}, "converged": null, "requires": [], "items": [],
            "on_failure": "pause", "warnings": [],
        });
        serde_json::from_value(value).unwrap()
    }

    fn exec_command(words: &[&str]) -> String {
        let words = [&["runbook", "plan"], words].concat();
        let context = Context::new(
            Environment::read(""),
            std::sync::Arc::new(Terminal::start(ViewOptions::default())),
        );
        match Cli::try_parse_from(words).unwrap().command {
            Command::Plan(args) => {
                with_runbook(EXEC.on(""), &args.common.0.unwrap().request(), &plan(), &context)
                    .to_string()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn everything_that_went_into_the_plan_is_in_the_command() {
        let words = [
            "restore",
            "-i",
            "prod.inv",
            "-l",
            "etcd:!etcd3",
            "-e",
            "to=a b",
            "-e",
            "@more.yml",
            "--override",
            "x",
            "--reason",
            "it's dead",
            "-b",
        ];
        assert_eq!(
            exec_command(&words),
            "runbook exec restore -i prod.inv -b -l 'etcd:!etcd3' -e 'to=a b' -e @more.yml --override x --reason 'it'\\''s dead'"
        );
    }

    #[test]
    fn a_secret_is_not_in_the_command() {
        let text = exec_command(&["own", "-i", "a.inv", "-e", "password=canary"]);
        assert_eq!(text, "runbook exec own -i a.inv -e 'password=********'");
    }
}
