//! Reads the snapshot that an operator passes to `status` or `repair`, so that it can be compared with
//! the members' data.

use std::path::Path;

use jiff::Timestamp;
use runbook_backups::BackupError;
use runbook_model::host::HostName;
use runbook_model::snapshot::KnownBackup;
use runbook_model::snapshot_name::{HostPath, Location, SnapshotName};
use runbook_model::view::View;
use runbook_report::text::escape;
use runbook_run::world::Observe as _;

use super::RealWorld;
use super::host_snapshots;
use crate::context::{Context, Failure};
use crate::inputs::request::ClusterRequest;
use crate::inputs::{backups, inventories};

fn parse(text: &str) -> SnapshotName {
    SnapshotName::from_typed(text, |path| Path::new(path).exists())
}

/// False for a backup of the store, such as `latest`, an id or a time.
pub(crate) fn is_path(text: &str) -> bool {
    !matches!(parse(text).location(), Location::Store(_) | Location::InvalidTime)
}

/// Whether it is on a pod that a repair holds first anyway, and can't be read before that.
pub(crate) fn waits_for_hold(name: &str, view: &View) -> bool {
    let name = parse(name);
    let is_unread = |file: &HostPath| view.is_read_in_run(&HostName::new(&file.host));
    name.on_host().is_some_and(is_unread) && view.cluster.serving().next().is_none()
}

/// The result's id names the same snapshot for `restore.etcdrb`.
pub(crate) async fn read(
    name: &str,
    cluster: &ClusterRequest,
    view: &View,
    world: &RealWorld,
    context: &Context,
) -> Result<KnownBackup, Failure> {
    let name = parse(name);
    if let Location::Store(wanted) = name.location() {
        let (backups, _) = backups::of_cluster(cluster, context)?;
        return Ok(backups.choose(wanted, Timestamp::now())?.backup.known());
    }
    let path = with_host_name(&name, view);
    let keys = world.backup_keys();
    let inventory = inventories::read(&cluster.inventory, context)?;
    let ClusterRequest { group, connection, .. } = cluster;
    host_snapshots::fetch(&path, keys, &inventory, group, connection, context).await?;
    let facts = world.snapshot(&path, None).await;
    keys.memory.searched(Path::new(path.as_str())).transpose().map_err(BackupError::from)?;
    if !facts.refused.is_empty() {
        let help = if facts.size > 0 {
            "name another snapshot, or save what is left of this one: `runbook snapshot salvage FILE -o salvaged.db`"
        } else {
            "name a file on the control node, or one on a member's host as `HOST:/PATH`"
        };
        return Err(Failure::input(
            escape(&format!("`{name}` can't be restored: {}", facts.refused.join("; "))),
            format!("nothing was changed; {help}"),
        ));
    }
    let cluster_id =
        facts.source.as_ref().and_then(|source| u64::from_str_radix(&source.cluster_id, 16).ok());
    Ok(KnownBackup {
        id: path.to_string(),
        revision: facts.current_revision(),
        cluster_id: cluster_id.unwrap_or(0),
        size: facts.size,
        taken_s: facts.taken_s,
        database: world.snapshot_data(&path).await,
        path: path.into(),
        is_named: true,
        has_node_keys: facts.source.as_ref().is_some_and(|source| source.has_node_keys),
        ..KnownBackup::default()
    })
}

/// Without an inventory, hosts are named by their addresses, but people know them by their names.
fn with_host_name(name: &SnapshotName, view: &View) -> SnapshotName {
    let renamed = name.on_host().and_then(|file| {
        let mut specs = view.specs.values();
        let own = specs
            .clone()
            .find(|spec| spec.host.as_str() == file.host)
            .or_else(|| specs.find(|spec| spec.name == file.host))?;
        Some(format!("{}{}", own.host, &name[file.host.len()..]).into())
    });
    renamed.unwrap_or_else(|| name.clone())
}
