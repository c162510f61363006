//! Snapshots that are read outside of a run.

use std::collections::BTreeMap;

use runbook_backups::TemporaryFile;
use runbook_model::advice::command::STATUS;
use runbook_model::cluster::MemberStatus;
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::view::SnapshotFacts;
use runbook_report::text::escape;
use runbook_run::world::Observe as _;
use runbook_world::{RealWorld, WorldSettings};

use super::observe::{Inquiry, Observed, observe_all};
use crate::context::{Context, Failure, exit};
use crate::inputs::request::ClusterRequest;

/// A snapshot is the gentlest way to read history: a watch from far back stalls writes.
pub fn snapshot_of_cluster(
    request: &ClusterRequest,
    context: &Context,
) -> Result<TemporaryFile, Failure> {
    let Observed { view, world, .. } =
        context.block_on(observe_all(request, Inquiry::default(), None, context))?;
    let failed = |why: String| {
        let help = format!("`{}` shows why", STATUS.on(request.flags(context)));
        Failure::with_message(exit::UNREACHABLE, escape(&why), help)
    };
    if view.cluster.is_split() {
        return Err(failed("the members belong to different clusters".to_owned()));
    }
    let progress = |status: &MemberStatus| (status.revision, status.leader != status.member_id);
    let newest = view.cluster.serving().max_by_key(|(_, status)| progress(status));
    let spec = newest.and_then(|(host, _)| view.specs.get(host));
    let spec = spec.ok_or_else(|| failed("no member of the cluster responds".to_owned()))?;
    let copied = context.block_on(async { Ok(world.temporary_snapshot(spec).await) })?;
    copied.map_err(|error| match error {
        runbook_world::etcd::SaveError::Store(error) => error.into(),
        error => failed(error.to_string()),
    })
}

/// Reads a snapshot as a real run does, without any hosts.
pub fn read_snapshot(
    path: &SnapshotName,
    sha256: Option<&str>,
    context: &Context,
) -> Result<SnapshotFacts, Failure> {
    let world =
        RealWorld::new(WorldSettings::new(BTreeMap::new(), context.environment.control_dir()));
    context.block_on(async { Ok(world.snapshot(path, sha256).await) })
}
