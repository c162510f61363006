//! Observes a cluster without a runbook.

use std::collections::BTreeMap;
use std::sync::Arc;

use miette::{MietteDiagnostic, Severity};
use runbook_backups::BackupKeys;
use runbook_diagnosis::kubernetes::kubeadm_certificate;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::Inventory;
use runbook_model::advice::command::EXEC;
use runbook_model::cluster::MemberQuery;
use runbook_model::confirmation::{OtherCluster, is_cluster_of_one};
use runbook_model::data::{CopyQuery, CopySearch};
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{Guard, evaluate};
use runbook_model::guard::{MEMBER_TIMEOUT_MS, installation_probe, member_probe};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::installation::Runtime;
use runbook_model::member_list::{member_sources, other_members};
use runbook_model::view::{Coverage, Needs, View};
use runbook_report::text::escape;
use runbook_run::{gather_member_lists, observe};

use super::RealWorld;
use super::confirmation::confirmed_hosts;
use super::discovery::Discovery;
use super::open::{Cluster, Target};
use super::{host_facts, name_on_hosts, named_snapshot};
use crate::context::{Context, Failure, exit};
use crate::inputs::command_line::request_command;
use crate::inputs::inventories::{
    group_hosts, is_list, matching_hosts, overrides, read, warn_about_hosts,
};
use crate::inputs::request::{ClusterRequest, ConnectionOptions, InventoryRequest, RunbookRequest};
use crate::inputs::runbooks::read_with_hooks;
use crate::inputs::{backups, inventories};

/// The search for members ends at so many hosts, whatever their disks say.
const MOST_HOSTS: usize = 32;

/// What the members are asked.
#[derive(Clone, Copy, Default)]
pub(crate) struct Inquiry {
    pub query: MemberQuery,
    pub has_vitals: bool,
}

pub(crate) struct Observed {
    /// The request, with the hosts that were found.
    pub cluster: ClusterRequest,
    pub view: View,
    pub world: Arc<RealWorld>,
}

/// Observes the cluster, without looking for causes.
pub fn observe_cluster(request: &ClusterRequest, context: &Context) -> Result<View, Failure> {
    Ok(context.block_on(observe_all(request, Inquiry::default(), None, context))?.view)
}

/// Makes one call that needs the role `root`, as a backup does. etcd answers many others for anyone.
/// Returns a warning if etcd denies it.
pub fn denied_access(
    request: &ClusterRequest,
    context: &Context,
) -> Result<Option<MietteDiagnostic>, Failure> {
    Ok(denial(&observe_as_root(request, context)?))
}

pub(super) fn observe_as_root(
    request: &ClusterRequest,
    context: &Context,
) -> Result<View, Failure> {
    let query = MemberQuery { hash_at: Some(0), ..MemberQuery::default() };
    let inquiry = Inquiry { query, has_vitals: false };
    Ok(context.block_on(observe_all(request, inquiry, None, context))?.view)
}

pub(crate) fn denial(view: &View) -> Option<MietteDiagnostic> {
    let members = view.specs.keys().cloned().collect();
    let verdict = evaluate(&Guard::AccessGranted { members }, view);
    if verdict.holds() {
        return None;
    }
    let secret = if view.platform().uses_kubernetes_api() {
        ". To take that from a Secret, set `etcd_client_cert=secret:NAME/tls.crt` and `etcd_client_key=secret:NAME/tls.key`"
    } else {
        ""
    };
    let help = format!("{}{secret}", verdict.help().unwrap_or_default());
    let warning = MietteDiagnostic::new(escape(verdict.headline()));
    Some(warning.with_help(help).with_severity(Severity::Warning))
}

/// If the inventory is only a list of hosts, one member is enough: the others are found, and included
/// if they confirm that member. A `snapshot` becomes the view's only backup, and may name members, too.
pub(crate) async fn observe_all(
    request: &ClusterRequest,
    inquiry: Inquiry,
    snapshot: Option<&str>,
    context: &Context,
) -> Result<Observed, Failure> {
    let all = Box::pin(observe_hosts(request, Hosts::Named, inquiry, snapshot, context)).await?;
    if all.cluster.inventory.inventory == request.inventory.inventory {
        return Ok(all);
    }
    let given = chosen_hosts(request, &read(&request.inventory, context)?)?;
    let hosts = all.view.specs.keys();
    let found: Vec<_> = hosts.filter(|host| !given.contains(host)).cloned().collect();
    let (narrowed, other) = match Box::pin(confirmed_hosts(&all, &found, context)).await {
        Ok(hosts) if hosts == found => return Ok(all),
        Ok(hosts) => {
            for host in found.iter().filter(|host| !hosts.contains(host)) {
                context.warn_once(&escape(&format!(
                    "{host} is left out: it is no longer part of this cluster"
                )));
            }
            (with_more_hosts(request, &hosts, context), None)
        }
        Err(other) => {
            let addresses = other.addresses.join(",");
            context.warn_once(&escape(&if other.is_proven() {
                format!("{other}; that cluster is left alone, and `-i {addresses},` names it")
            } else {
                format!("{other}; those hosts are left alone")
            }));
            (request.clone(), Some(other))
        }
    };
    let mut observed =
        Box::pin(observe_hosts(&narrowed, Hosts::Listed, inquiry, snapshot, context)).await?;
    observed.view.other_cluster = other.filter(|other| {
        given.len() == 1
            && found.iter().any(|host| all.view.answers(host))
            && !is_cluster_of_one(&observed.view, &other.outsider)
    });
    if (observed.view.other_cluster.as_ref()).is_some_and(|other| !other.is_proven()) {
        observed.view.coverage = Coverage::Unknown;
    }
    Ok(observed)
}

/// Which hosts to observe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hosts {
    Listed,
    /// Also the hosts that their member lists name, if the inventory is only a list.
    Named,
}

fn with_more_hosts(
    request: &ClusterRequest,
    more: &[impl ToString],
    context: &Context,
) -> ClusterRequest {
    let listed = request.inventory.sources(context);
    let listed = listed.iter().map(|list| list.trim_end_matches(',').to_owned());
    request.with_hosts(listed.chain(more.iter().map(ToString::to_string)))
}

async fn observe_hosts(
    request: &ClusterRequest,
    wanted: Hosts,
    inquiry: Inquiry,
    mut snapshot: Option<&str>,
    context: &Context,
) -> Result<Observed, Failure> {
    let mut cluster = request.clone();
    let is_list = is_list(&request.inventory, context);
    let mut inventory = read(&request.inventory, context)?;
    let hosts = chosen_hosts(request, &inventory)?;
    let is_limited = hosts.len() < group_hosts(&inventory, &request.group)?.len();
    name_on_hosts::adopt(
        &mut inventory,
        &request.inventory,
        &request.group,
        &request.connection,
        context,
    )?;
    host_facts::gather_for_members(&mut inventory, &request.group, &request.connection, context)?;
    warn_about_hosts(&inventory, &hosts, &request.connection, context);
    let mut backups = Vec::new();
    loop {
        let hosts = chosen_hosts(&cluster, &inventory)?;
        let ClusterRequest { group, connection, .. } = &cluster;
        let (mut view, world) =
            observe_members(&hosts, group, connection, &mut inventory, inquiry, context).await?;
        view.has_final_hosts = wanted == Hosts::Listed;
        let shows_settings = |host| match view.runtime(host).and_then(Runtime::reported_settings) {
            // No further pods are looked for. A run also compares the list with their StatefulSet.
            Some(settings) => settings.list("initial-cluster").count().max(1) == view.specs.len(),
            None => view
                .installation_on_host(host)
                .is_some_and(|found| found.current_settings().is_some()),
        };
        view.coverage = if is_limited {
            Coverage::SomeMembers
        } else if is_list && !view.specs.keys().any(shows_settings) {
            Coverage::Unknown
        } else {
            Coverage::AllMembers
        };
        let finds_hosts =
            is_list && request.inventory.limit.is_none() && view.specs.len() < MOST_HOSTS;
        if finds_hosts {
            gather_member_lists(&world, &mut view).await;
        }
        // The snapshot may be on any of the hosts.
        if let Some(path) = snapshot.take_if(|_| !finds_hosts || other_members(&view).is_empty())
            && !named_snapshot::waits_for_hold(path, &view)
        {
            backups.push(named_snapshot::read(path, &cluster, &view, &world, context).await?);
        }
        view.backups.clone_from(&backups);
        if !finds_hosts || other_members(&view).is_empty() {
            return Ok(Observed { cluster, view, world });
        }
        // One list at a time: the next may know the same machines by other names, as only they can show.
        if let Some((source, addresses)) = member_sources(&view).into_iter().next() {
            context.inform(escape(&format!(
                "{source} also names {}; connecting there",
                addresses.join(", ")
            )));
            cluster = with_more_hosts(&cluster, &addresses, context);
        }
        inventory = read(&cluster.inventory, context)?;
        if chosen_hosts(&cluster, &inventory)?.len() == view.specs.len() {
            return Ok(Observed { cluster, view, world });
        }
        inventory.set_installed_members(view.specs);
    }
}

pub(crate) fn is_one_address(inventory: &InventoryRequest, context: &Context) -> bool {
    let sources = inventory.sources(context).join(",");
    sources.strip_suffix(',').is_some_and(|host| !host.contains(',')) && is_list(inventory, context)
}

/// A restore makes a cluster of exactly its hosts, so a single address stands for all members. Other
/// runbooks, and longer lists, stay as they are.
pub fn with_all_members(
    request: &RunbookRequest,
    context: &Context,
) -> Result<RunbookRequest, Failure> {
    let mut request = request.clone();
    if is_one_address(&request.inventory, context)
        && read_with_hooks(&request, context)?.restores_data()
    {
        let mut cluster = request.cluster();
        let snapshot = cluster
            .inventory
            .variables
            .take(&["snapshot"])
            .into_values()
            .find(|name| named_snapshot::is_path(name));
        let found = context.block_on(observe_all(
            &cluster,
            Inquiry::default(),
            snapshot.as_deref(),
            context,
        ))?;
        if let Some(other) = &found.view.other_cluster {
            let command =
                command_for(other, &request, &read_with_hooks(&request, context)?, context);
            let meant = if other.is_proven() { "that cluster" } else { "all of these hosts" };
            context.inform(escape(&format!("if you meant {meant}, run: {command}")));
        }
        request.inventory.inventory = found.cluster.inventory.inventory;
        // The operator may have named its host by the member's name.
        if let Some(file) =
            found.view.backups.first().filter(|file| Some(&file.id) != snapshot.as_ref())
        {
            request.inventory.variables.take(&["snapshot"]);
            request.inventory.variables.extra.push(format!("snapshot={}", file.id));
        }
    }
    Ok(request)
}

/// It has no overrides: the operator gave them for another host.
fn command_for(
    other: &OtherCluster,
    request: &RunbookRequest,
    runbook: &CheckedRunbook,
    context: &Context,
) -> String {
    let mut request = request.clone();
    let mut hosts = other.addresses.clone();
    if !other.is_proven() {
        hosts.insert(0, other.outsider.to_string());
    }
    request.inventory = request.cluster().with_hosts(&hosts).inventory;
    request.inventory.limit = None;
    request.overrides.clear();
    request.reason = None;
    request_command(EXEC.on(""), &request, runbook, context).to_string()
}

/// The hosts of the group, within `--limit`.
fn chosen_hosts(request: &ClusterRequest, inventory: &Inventory) -> Result<Vec<HostName>, Failure> {
    let mut hosts = group_hosts(inventory, &request.group)?;
    let chosen = matching_hosts(inventory, request.inventory.limit.as_deref())?;
    hosts.retain(|host| chosen.contains(host));
    Ok(hosts)
}

/// Observes the members as they are installed on their hosts.
pub(super) async fn observe_members(
    hosts: &[HostName],
    group: &str,
    connection: &ConnectionOptions,
    inventory: &mut Inventory,
    inquiry: Inquiry,
    context: &Context,
) -> Result<(View, Arc<RealWorld>), Failure> {
    let members = |inventory: &Inventory| -> Result<BTreeMap<_, _>, Failure> {
        let specs = inventory
            .members_of(group, &overrides(connection))
            .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
        let specs = specs.into_iter().filter(|spec| hosts.contains(&spec.host));
        Ok(specs.map(|spec| (spec.host.clone(), spec)).collect())
    };
    let mut specs = members(inventory)?;

    // Invalid settings for backups are reported by the commands that need backups.
    let settings = inventory.backup_settings(hosts);
    let keys =
        settings.map_or_else(|_| BackupKeys::default(), |found| backups::keys(&found, context));
    let target =
        Target { inventory, hosts, members: specs.clone(), needs_login: true, backup_keys: keys };
    let mut world = Cluster::open(target, connection, context)?.world;
    let mut discovery = Discovery::default();
    // By client URL: a later round may find a member at another one.
    let mut sampled = BTreeMap::new();
    loop {
        let mut needs = needs(&specs, inquiry);
        needs
            .vitals
            .retain(|host| !sampled.contains_key(&(host.clone(), specs[host].client_url())));
        let mut view = observe(&world, &needs, &specs, connection.forks).await;
        for (host, spec) in &specs {
            let key = (host.clone(), spec.client_url());
            sampled.extend(view.vitals.remove(host).map(|vitals| (key.clone(), vitals)));
            view.vitals.extend(sampled.get(&key).map(|vitals| (host.clone(), vitals.clone())));
        }
        let Some(installed) = discovery.learn(&view, &mut world, context).await else {
            inventory
                .check_set_aside(&view, &overrides(connection), false)
                .map_err(inventories::failure)?;
            context.cluster.backups.set_machines(view.machines());
            return Ok((view, world));
        };
        inventory.set_installed_members(installed);
        specs = members(inventory)?;
    }
}

pub(crate) fn needs(specs: &BTreeMap<HostName, MemberSpec>, inquiry: Inquiry) -> Needs {
    let probe = |spec: &MemberSpec| {
        let files = spec.certificate_files().into_iter();
        ProbeRequest {
            certificates: files
                .map(|(_, path)| path)
                .chain(kubeadm_certificate(spec).map(str::to_owned))
                .collect(),
            api_clients: spec.platform().has_own_host() && spec.scheme == Scheme::Https,
            files: installation_probe(spec).files,
            copies: spec.platform().has_own_host().then(|| CopyQuery::new(spec, CopySearch::Quick)),
            ..member_probe(spec)
        }
    };
    let mut needs = Needs {
        hosts: specs.iter().map(|(host, spec)| (host.clone(), probe(spec))).collect(),
        members: specs.clone(),
        query: inquiry.query,
        vitals: specs.keys().filter(|_| inquiry.has_vitals).cloned().collect(),
        ..Needs::default()
    };
    needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
    needs
}
