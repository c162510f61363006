//! Finds the pods of a StatefulSet, and fits a CronJob into their namespace.

use runbook_model::facts::HostError;
use runbook_model::pod::KubectlFault;
use runbook_report::text::escape;
pub use runbook_world::{
    BACKUP_JOB_NAME, BackupJob, LONGEST_JOB_NAME, PRUNE_JOB_NAME, StatefulSet,
};
use serde_json::Value;

use super::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::inventories;
use crate::inputs::request::ClusterRequest;

/// The request's inventory has one host with a kubectl connection, which is named like the StatefulSet.
pub fn read(request: &ClusterRequest, context: &Context) -> Result<StatefulSet, Failure> {
    let inventory = inventories::read(&request.inventory, context)?;
    let mut cluster =
        Cluster::open(Target::hosts(&inventory, inventory.hosts()), &request.connection, context)?;
    let (_, connection) = cluster.connections.pop_first().unwrap_or_default();
    let name = &connection.address;
    let limit_s = connection.connect_timeout_s;
    let Some(options) = connection.kubectl else {
        return Err(Failure::usage("only kubectl reaches a StatefulSet", "leave out -c"));
    };
    let reading = StatefulSet::read(name, options, limit_s, cluster.world.settings().clone());
    let found = context.block_on(async { reading.await.map_err(failure) })?;
    if found.pods.is_empty() {
        let message = escape(&format!(
            "the StatefulSet `{name}` is scaled to 0, so there is nothing to write"
        ));
        return Err(Failure::with_message(
            exit::REFUSED,
            message,
            "run the same command again once it has pods".to_owned(),
        ));
    }
    Ok(found)
}

/// Whether the inventory reaches its members with kubectl.
pub fn has_pods(request: &ClusterRequest, context: &Context) -> Result<bool, Failure> {
    let inventory = inventories::read(&request.inventory, context)?;
    let hosts = inventories::group_hosts(&inventory, &request.group)?;
    let connections = inventories::connections(&inventory, &hosts, &request.connection)?;
    Ok(connections.values().any(|found| found.kubectl.is_some()))
}

/// `make_spec` returns the `spec` of the job's pod for the job's final name.
pub fn backup_job(
    request: &ClusterRequest,
    name: &str,
    make_spec: impl Fn(&str) -> Value,
    context: &Context,
) -> Result<BackupJob, Failure> {
    let inventory = inventories::read(&request.inventory, context)?;
    let hosts = inventories::group_hosts(&inventory, &request.group)?;
    let cluster = Cluster::open(Target::hosts(&inventory, &hosts), &request.connection, context)?;
    let no_pod =
        || Failure::input("the inventory has no pod", "for hosts, use --on-calendar".to_owned());
    let first = hosts.iter().min().ok_or_else(no_pod)?;
    let fitting = cluster.world.backup_job(first, name, make_spec);
    let job = context.block_on(async { fitting.await.map_err(failure) })?.ok_or_else(no_pod)?;
    Ok(job)
}

fn failure(error: HostError) -> Failure {
    match error {
        HostError::Kubectl { fault: KubectlFault::NotFound, detail, .. } => Failure::input(
            detail,
            "check the name, --namespace and --context; `kubectl get statefulsets --all-namespaces` lists them".to_owned(),
        ),
        error => Failure::with_message(exit::UNREACHABLE, &error, error.help().to_owned()),
    }
}
