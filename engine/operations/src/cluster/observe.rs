//! Observes a cluster without a runbook.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::cluster::MemberQuery;
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{MEMBER_TIMEOUT_MS, installation_probe, member_probe};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::{Needs, View};
use runbook_run::observe;
use runbook_world::RealWorld;

use super::discovery::Discovery;
use super::host_facts;
use super::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::inventories::{
    group_hosts, is_list, matching_hosts, overrides, read, warn_about_hosts,
};
use crate::inputs::request::ClusterRequest;
use crate::inputs::{backups, inventories};

/// What the members are asked.
#[derive(Clone, Copy, Default)]
pub(crate) struct Inquiry {
    pub query: MemberQuery,
    pub has_vitals: bool,
}

/// Observes the cluster, without looking for causes.
pub fn observe_cluster(request: &ClusterRequest, context: &Context) -> Result<View, Failure> {
    Ok(context
        .block_on(observe_all(request, Inquiry::default(), context))?
        .0)
}

/// If the inventory is only a list of hosts, one member is enough: the others are found.
pub(crate) async fn observe_all(
    request: &ClusterRequest,
    inquiry: Inquiry,
    context: &Context,
) -> Result<(View, Arc<RealWorld>), Failure> {
    let mut inventory = read(&request.inventory, context)?;
    let hosts = chosen_hosts(request, &inventory)?;
    host_facts::gather_for_members(&mut inventory, &request.group, &request.connection, context)?;
    warn_about_hosts(&inventory, &hosts, &request.connection, context);
    let (mut view, world) = observe_members(request, &mut inventory, inquiry, context).await?;
    view.is_partial = is_list(&request.inventory, context)
        || hosts.len() < group_hosts(&inventory, &request.group)?.len();
    let others = view.other_members();
    if !is_list(&request.inventory, context) || others.is_empty() {
        return Ok((view, world));
    }
    let mut request = request.clone();
    let others = format!("{},", others.join(","));
    request.inventory.inventory.push(others);
    let mut inventory = read(&request.inventory, context)?;
    inventory.set_installed_members(view.specs);
    observe_members(&request, &mut inventory, inquiry, context).await
}

/// The hosts of the group, within `--limit`.
fn chosen_hosts(request: &ClusterRequest, inventory: &Inventory) -> Result<Vec<HostName>, Failure> {
    let mut hosts = group_hosts(inventory, &request.group)?;
    let chosen = matching_hosts(inventory, request.inventory.limit.as_deref())?;
    hosts.retain(|host| chosen.contains(host));
    Ok(hosts)
}

/// Observes the members as they are installed on their hosts.
async fn observe_members(
    request: &ClusterRequest,
    inventory: &mut Inventory,
    inquiry: Inquiry,
    context: &Context,
) -> Result<(View, Arc<RealWorld>), Failure> {
    let hosts = chosen_hosts(request, inventory)?;
    let members = |inventory: &Inventory| -> Result<BTreeMap<_, _>, Failure> {
        let specs = inventory
            .members_of(&request.group, &overrides(&request.connection))
            .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
        let specs = specs.into_iter().filter(|spec| hosts.contains(&spec.host));
        Ok(specs.map(|spec| (spec.host.clone(), spec)).collect())
    };
    let mut specs = members(inventory)?;

    // Invalid settings for backups are reported by the commands that need backups.
    let settings = inventory.backup_settings(&hosts);
    let keys = settings.map_or_else(
        |_| BackupKeys::default(),
        |found| backups::keys(&found, context),
    );
    let target = Target {
        inventory,
        hosts: &hosts,
        members: specs.clone(),
        backup_keys: keys,
    };
    let mut world = Cluster::open(target, &request.connection, context)?.world;
    let mut discovery = Discovery::default();
    // By client URL: a later round may find a member at another one.
    let mut sampled = BTreeMap::new();
    loop {
        let mut needs = needs(&specs, inquiry);
        needs
            .vitals
            .retain(|host| !sampled.contains_key(&(host.clone(), specs[host].client_url())));
        let mut view = observe(&world, &needs, &specs, request.connection.forks).await;
        for (host, spec) in &specs {
            let key = (host.clone(), spec.client_url());
            sampled.extend(view.vitals.remove(host).map(|vitals| (key.clone(), vitals)));
            view.vitals.extend(
                sampled
                    .get(&key)
                    .map(|vitals| (host.clone(), vitals.clone())),
            );
        }
        let Some(installed) = discovery.learn(&view, &mut world, context).await else {
            inventory
                .check_set_aside(&view, &overrides(&request.connection), false)
                .map_err(inventories::failure)?;
            context.cluster.backups.set_machines(view.machines());
            return Ok((view, world));
        };
        inventory.set_installed_members(installed);
        specs = members(inventory)?;
    }
}

fn needs(specs: &BTreeMap<HostName, MemberSpec>, inquiry: Inquiry) -> Needs {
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
        query: inquiry.query,
        vitals: specs
            .keys()
            .filter(|_| inquiry.has_vitals)
            .cloned()
            .collect(),
        ..Needs::default()
    };
    needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
    needs
}
