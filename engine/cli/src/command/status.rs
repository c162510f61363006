//! `runbook status`.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{MEMBER_TIMEOUT_MS, installation_probe, member_probe};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::units::age;
use runbook_model::view::{Needs, View};
use runbook_monitor::{BACKUP_AGE_LIMIT_S, BackupStatus, status_metrics};
use runbook_pki::layout::Layout;
use runbook_report::status::{table, to_json};
use runbook_run::observe;

use super::CommandResult;
use crate::args::{ConnectionArgs, InventoryArgs};
use crate::backup_status;
use crate::backups;
use crate::command_line::{connection_flags, quoted};
use crate::discovery::Discovery;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::{
    connections, group_hosts, is_list, matching_hosts, overrides, print_advice, read,
};
use crate::output::{print, print_json};
use crate::runner;

#[derive(Args, Clone, Debug)]
pub struct StatusArgs {
    #[command(flatten)]
    pub inventory: InventoryArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
    /// Output format
    #[arg(short = 'w', long, value_enum, default_value_t = StatusFormat::Table)]
    pub format: StatusFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum StatusFormat {
    /// Human-readable table
    #[default]
    Table,
    /// JSON for scripts
    Json,
    /// Metrics for node_exporter's textfile collector: certificate expiry, alarms, backups
    Prometheus,
}

/// Exits with 0 if the cluster has quorum, 3 if not, 4 if too few members could be checked.
pub fn run(args: &StatusArgs, environment: &Environment) -> CommandResult {
    let view = runner::block_on(observe_cluster(args, environment))?;
    show(args, &view, environment)
}

/// Prints the status, and returns the exit code.
pub fn show(args: &StatusArgs, view: &View, environment: &Environment) -> CommandResult {
    match args.format {
        StatusFormat::Json => print_json(&to_json(view))?,
        StatusFormat::Table => {
            print(&table(view, environment.stdout))?;
            if let Some(status) = read_backups(args, environment) {
                print(&backup_warning(args, &status, view.now))?;
            }
        }
        StatusFormat::Prometheus => {
            let certificates = client_certificates(&view.specs, environment);
            let cluster = view.specs.values().next().map(|spec| spec.cluster.clone());
            let backups = cluster
                .zip(read_backups(args, environment))
                .into_iter()
                .collect();
            print(&status_metrics(view, &certificates, &backups))?;
        }
    }
    Ok(match view.has_quorum() {
        Some(true) => exit::OK,
        Some(false) => exit::REFUSED,
        None => exit::UNREACHABLE,
    })
}

fn read_backups(args: &StatusArgs, environment: &Environment) -> Option<BackupStatus> {
    let inventory = read(&args.inventory).ok()?;
    let sources = &args.inventory.sources();
    let found = backups::of_group(sources, &inventory, &args.group, &args.connection);
    let (backups, settings) = found.ok()??;
    Some(backup_status::read(backups, &settings, environment))
}

/// Empty if the newest backup is recent enough, and none has failed since.
fn backup_warning(args: &StatusArgs, status: &BackupStatus, now: i64) -> String {
    let mut what = match status.newest_at {
        Some(0) => "there is no backup\n".to_owned(),
        Some(at) if now - at > BACKUP_AGE_LIMIT_S => {
            format!("the newest backup is {} old\n", age(now - at))
        }
        _ => String::new(),
    };
    if let Some(at) = status.failed_at {
        what += &format!(
            "the last attempt to take a backup failed {} ago\n",
            age(now - at)
        );
    }
    if what.is_empty() {
        return what;
    }
    let mut flags = connection_flags(&args.inventory.inventory, &args.connection);
    if args.group != "etcd" {
        flags += &format!(" --group {}", quoted(&args.group));
    }
    format!("{what}  `runbook exec backup.etcdrb{flags}` takes one\n")
}

/// Observes the cluster. If the inventory is only a list of hosts, one member is enough: the others
/// are found.
pub async fn observe_cluster(
    args: &StatusArgs,
    environment: &Environment,
) -> Result<View, Failure> {
    let mut inventory = read(&args.inventory)?;
    let hosts = chosen_hosts(args, &inventory)?;
    print_advice(&inventory, &hosts, environment);
    let mut view = observe_members(args, &mut inventory, environment).await?;
    view.is_partial =
        is_list(&args.inventory) || hosts.len() < group_hosts(&inventory, &args.group)?.len();
    let others = view.other_members();
    if !is_list(&args.inventory) || others.is_empty() {
        return Ok(view);
    }
    let mut args = args.clone();
    let others = format!("{},", others.join(","));
    args.inventory.inventory.push(others);
    let mut inventory = read(&args.inventory)?;
    inventory.set_installed_members(view.specs);
    observe_members(&args, &mut inventory, environment).await
}

/// The hosts of the group, within `--limit`.
fn chosen_hosts(args: &StatusArgs, inventory: &Inventory) -> Result<Vec<HostName>, Failure> {
    let mut hosts = group_hosts(inventory, &args.group)?;
    let chosen = matching_hosts(inventory, args.inventory.limit.as_deref())?;
    hosts.retain(|host| chosen.contains(host));
    Ok(hosts)
}

/// Observes the members as they are installed on their hosts.
async fn observe_members(
    args: &StatusArgs,
    inventory: &mut Inventory,
    environment: &Environment,
) -> Result<View, Failure> {
    let hosts = chosen_hosts(args, inventory)?;
    let members = |inventory: &Inventory| -> Result<BTreeMap<_, _>, Failure> {
        let specs = inventory
            .members_of(&args.group, &overrides(&args.connection))
            .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
        let specs = specs.into_iter().filter(|spec| hosts.contains(&spec.host));
        Ok(specs.map(|spec| (spec.host.clone(), spec)).collect())
    };
    let mut specs = members(inventory)?;
    let connections = connections(inventory, &hosts, &args.connection)?;
    let mut world = runner::real_world(
        connections,
        specs.clone(),
        &args.connection,
        inventory,
        BackupKeys::default(),
        environment,
    )?;
    let mut discovery = Discovery::default();
    loop {
        let view = observe(&world, &status_needs(&specs), &specs, args.connection.forks).await;
        let Some(installed) = discovery.learn(&view, &mut world, environment).await else {
            return Ok(view);
        };
        inventory.set_installed_members(installed);
        specs = members(inventory)?;
    }
}

fn status_needs(specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    let probe = |spec: &MemberSpec| {
        let files = spec.certificate_files().into_iter();
        ProbeRequest {
            certificates: files.map(|(_, path)| path).collect(),
            files: installation_probe(spec).files,
            ..member_probe(spec)
        }
    };
    let mut needs = Needs {
        hosts: specs
            .iter()
            .map(|(host, spec)| (host.clone(), probe(spec)))
            .collect(),
        members: specs.clone(),
        ..Needs::default()
    };
    needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
    needs
}

/// The client certificates, by cluster, if they are readable.
fn client_certificates(
    specs: &BTreeMap<HostName, MemberSpec>,
    environment: &Environment,
) -> BTreeMap<String, String> {
    let secure = specs.values().filter(|spec| spec.scheme == Scheme::Https);
    let certificate = |spec: &MemberSpec| {
        let own = || Layout::new(&spec.control_pki_dir).client().cert;
        let path = environment.access.cert.clone().unwrap_or_else(own);
        Some((spec.cluster.clone(), std::fs::read_to_string(path).ok()?))
    };
    secure.filter_map(certificate).collect()
}
