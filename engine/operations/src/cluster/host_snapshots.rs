//! Fetches snapshots that are named as `HOST:/PATH`. The host need not be part of the run.

use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::host::HostName;
use runbook_model::snapshot_name::{HostPath, SnapshotName};
use runbook_report::text::escape;

use super::observe::{Inquiry, observe_members};
use super::old_directory;
use super::open::{Cluster, Target};
use crate::context::{Context, Failure};
use crate::inputs::inventories;
use crate::inputs::request::{ClusterRequest, ConnectionOptions};

/// Afterwards, `keys` open the path like a local one. Does nothing for other paths.
pub(crate) async fn fetch(
    path: &SnapshotName,
    keys: &BackupKeys,
    inventory: &Inventory,
    group: &str,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<(), Failure> {
    let Some(on_host) = path.on_host() else {
        return Ok(());
    };
    let hosts = [find_host(on_host, inventory, options)?];
    let world = Cluster::open(Target::hosts(inventory, &hosts), options, context)?.world;
    let [host] = hosts;

    let members = inventory.hosts_of(group).unwrap_or_default();
    let is_new = keys.memory.searched(on_host.to_string().as_ref()).is_none();
    if is_new && members.contains(&host) && world.is_data_directory(&host, &on_host.path).await {
        let mut inventory = inventory.clone();
        let inquiry = Inquiry::default();
        let observing = observe_members(&members, group, options, &mut inventory, inquiry, context);
        let (view, world) = Box::pin(observing).await?;
        Box::pin(old_directory::fetch(on_host, &host, &view, &world, keys, context)).await?;
    }
    world.fetch_snapshot(host, on_host, keys.clone()).await?;
    Ok(())
}

/// Fetches a host's snapshot for a command that makes no plan.
pub fn fetch_for_cluster(
    path: &SnapshotName,
    keys: &BackupKeys,
    cluster: &ClusterRequest,
    context: &Context,
) -> Result<(), Failure> {
    let inventory = inventories::read(&cluster.inventory, context)?;
    let ClusterRequest { group, connection, .. } = cluster;
    context.block_on(fetch(path, keys, &inventory, group, connection, context))
}

fn find_host(
    path: &HostPath,
    inventory: &Inventory,
    options: &ConnectionOptions,
) -> Result<HostName, Failure> {
    let name = path.host.trim_matches(['[', ']']);
    let hosts = inventory.hosts();
    if let Some(host) = hosts.iter().find(|host| host.as_str() == name) {
        return Ok(host.clone());
    }
    let overrides = inventories::overrides(options);
    let has_address = |host: &&HostName| {
        inventory.connection(host, &overrides).is_ok_and(|connection| connection.address == name)
    };
    let at_address: Vec<_> = hosts.iter().filter(has_address).collect();
    let (problem, example) = match at_address[..] {
        [host] => return Ok(host.clone()),
        [] => ("the inventory has no host with the name or address", hosts.first()),
        [first, ..] => ("several hosts have the address", Some(first)),
    };
    let example = example.map_or("HOST", HostName::as_str);
    Err(Failure::input(
        escape(&format!("cannot read `{path}`: {problem} `{name}`")),
        escape(&format!(
            "name a host of the inventory, as in `{example}:{}`; for a file on the control node, start the path with `./`",
            path.path
        )),
    ))
}
