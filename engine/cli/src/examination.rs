//! Observes a cluster without a runbook, and finds out what is wrong with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use jiff::Timestamp;
use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::cluster::MemberQuery;
use runbook_model::diagnosis::{Finding, diagnose};
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{MEMBER_TIMEOUT_MS, installation_probe, member_probe};
use runbook_model::history::UnfinishedRun;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::snapshot::KnownBackup;
use runbook_model::view::{Needs, View};
use runbook_monitor::BackupStatus;
use runbook_run::{gather_evidence, observe, unfinished_run};
use runbook_world::RealWorld;

use crate::args::{ConnectionArgs, InventoryArgs};
use crate::backup_status::Seen;
use crate::command_line::{cluster_flags, extra_flags};
use crate::discovery::Discovery;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::{
    connections, group_hosts, is_list, matching_hosts, overrides, print_advice, read,
};
use crate::{backup_status, backups, host_facts, runner};

/// A member hashes a database of this many bytes in a few milliseconds.
const QUICK_HASH_BYTES: u64 = 16 << 20;

#[derive(Args, Clone, Debug)]
pub struct ExaminedCluster {
    #[command(flatten)]
    pub inventory: InventoryArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
}

impl ExaminedCluster {
    /// The flags that make another command work on the same cluster.
    pub fn flags(&self) -> String {
        let flags = cluster_flags(&self.inventory, &self.connection, &self.group);
        flags + &extra_flags(&self.inventory.variables, |_| false)
    }
}

pub struct Examination {
    pub view: View,
    pub findings: Vec<Finding>,
    /// None if the inventory's settings for backups can't be used.
    pub backups: Option<BackupStatus>,
}

/// Unless `is_deep`, it leaves out what would take long.
pub async fn examine(
    args: &ExaminedCluster,
    is_deep: bool,
    environment: &Environment,
) -> Result<Examination, Failure> {
    let started = Timestamp::now();
    let query = MemberQuery {
        hash_at: Some(0),
        hash_up_to: (!is_deep).then_some(QUICK_HASH_BYTES),
        ..MemberQuery::default()
    };
    let (mut view, world) = observe_all(args, query, environment).await?;
    view.unfinished = unfinished_run(&world, &view)
        .await
        .map(|run| UnfinishedRun {
            flags: args.flags(),
            ..run
        });
    // Without quorum, no backup can be ahead of the view because of writes since.
    let revisions = view.cluster.serving().map(|(_, status)| status.revision);
    let seen = match revisions.max().filter(|_| view.quorum().holds()) {
        Some(revision) => Seen {
            at: started,
            revision,
        },
        None => Seen {
            at: Timestamp::MAX,
            revision: 0,
        },
    };
    let (backups, known) = read_backups(args, seen, is_deep, environment).unzip();
    view.backups = known.unwrap_or_default();
    gather_evidence(&world, &mut view, is_deep).await;
    let findings = diagnose(&view);
    Ok(Examination {
        view,
        findings,
        backups,
    })
}

fn read_backups(
    args: &ExaminedCluster,
    seen: Seen,
    is_patient: bool,
    environment: &Environment,
) -> Option<(BackupStatus, Vec<KnownBackup>)> {
    let inventory = read(&args.inventory).ok()?;
    let sources = &args.inventory.sources();
    let found = backups::of_group(sources, &inventory, &args.group, &args.connection);
    let (backups, settings) = match found {
        Ok(found) => found?,
        Err(failure) => return Some((backup_status::unreadable(&failure), Vec::new())),
    };
    Some(backup_status::read(
        backups,
        &settings,
        seen,
        is_patient,
        environment,
    ))
}

/// Observes the cluster, without looking for causes.
pub async fn observe_cluster(
    args: &ExaminedCluster,
    environment: &Environment,
) -> Result<View, Failure> {
    Ok(observe_all(args, MemberQuery::default(), environment)
        .await?
        .0)
}

/// If the inventory is only a list of hosts, one member is enough: the others are found.
pub async fn observe_all(
    args: &ExaminedCluster,
    query: MemberQuery,
    environment: &Environment,
) -> Result<(View, Arc<RealWorld>), Failure> {
    let mut inventory = read(&args.inventory)?;
    let hosts = chosen_hosts(args, &inventory)?;
    host_facts::gather_for_members(&mut inventory, &args.group, &args.connection, environment)?;
    print_advice(&inventory, &hosts, &args.connection, environment);
    let (mut view, world) = observe_members(args, &mut inventory, query, environment).await?;
    view.is_partial =
        is_list(&args.inventory) || hosts.len() < group_hosts(&inventory, &args.group)?.len();
    let others = view.other_members();
    if !is_list(&args.inventory) || others.is_empty() {
        return Ok((view, world));
    }
    let mut args = args.clone();
    let others = format!("{},", others.join(","));
    args.inventory.inventory.push(others);
    let mut inventory = read(&args.inventory)?;
    inventory.set_installed_members(view.specs);
    observe_members(&args, &mut inventory, query, environment).await
}

/// The hosts of the group, within `--limit`.
fn chosen_hosts(args: &ExaminedCluster, inventory: &Inventory) -> Result<Vec<HostName>, Failure> {
    let mut hosts = group_hosts(inventory, &args.group)?;
    let chosen = matching_hosts(inventory, args.inventory.limit.as_deref())?;
    hosts.retain(|host| chosen.contains(host));
    Ok(hosts)
}

/// Observes the members as they are installed on their hosts.
async fn observe_members(
    args: &ExaminedCluster,
    inventory: &mut Inventory,
    query: MemberQuery,
    environment: &Environment,
) -> Result<(View, Arc<RealWorld>), Failure> {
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
    // Invalid settings for backups are reported by the commands that need backups.
    let settings = inventory.backup_settings(&hosts);
    let keys = settings.map_or_else(|_| BackupKeys::default(), |found| backups::keys(&found));
    let mut world = runner::real_world(
        connections,
        specs.clone(),
        &args.connection,
        inventory,
        keys,
        environment,
    )?;
    let mut discovery = Discovery::default();
    loop {
        let view = observe(&world, &needs(&specs, query), &specs, args.connection.forks).await;
        let Some(installed) = discovery.learn(&view, &mut world, environment).await else {
            inventory
                .check_set_aside(&view, &overrides(&args.connection), false)
                .map_err(crate::inventories::failure)?;
            return Ok((view, world));
        };
        inventory.set_installed_members(installed);
        specs = members(inventory)?;
    }
}

fn needs(specs: &BTreeMap<HostName, MemberSpec>, query: MemberQuery) -> Needs {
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
        query,
        ..Needs::default()
    };
    needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
    needs
}
