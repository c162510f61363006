//! Connects to the hosts of an earlier run, as recorded in its journal.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use runbook_inventory::Inventory;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_plan::{Drift, diff_connections, secrets_at_hand};
use runbook_run::RunState;
use serde_json::Value as Json;

use crate::cluster::RealWorld;
use crate::cluster::open::{Cluster, Target};
use crate::cluster::{host_facts, name_on_hosts};
use crate::context::{Context, Failure, Notice, exit};
use crate::inputs::command_line::{is_secret, quoted};
use crate::inputs::request::{
    ClusterRequest, ConnectionOptions, InventoryRequest, MEMBER_GROUP, RunHosts, VariableOptions,
};
use crate::inputs::secret_variables;
use crate::inputs::{backups, inventories};
use crate::plan::saved_login::keep_secret;
use crate::plan::saved_login::{apply_saved_login, apply_saved_variables, check_given_again};

/// How this machine reaches the hosts of a run.
pub struct Reconnection {
    pub world: Arc<RealWorld>,
    pub inventory: Inventory,
    pub connection: ConnectionOptions,
    /// The parameters that `-e` has set.
    pub arguments: BTreeMap<String, Json>,
    /// The names of that inventory.
    pub sources: Vec<String>,
    /// Those that were given, and those that the run has recorded.
    pub variables: VariableOptions,
    /// The group of the members.
    pub group: String,
    /// The plan's members, with the certificates and passwords of this machine.
    pub members: BTreeMap<HostName, MemberSpec>,
}

impl Reconnection {
    pub(super) fn cluster_request(&self) -> ClusterRequest {
        ClusterRequest {
            inventory: InventoryRequest::new(self.sources.clone(), &self.variables),
            connection: self.connection.clone(),
            group: self.group.clone(),
        }
    }
}

/// Reads the run's inventory again. One passed with -i overrides the recorded one, and may differ
/// from it. If the journal `is_adopted` from the hosts, no path or variable in it is used. No host is
/// changed.
pub fn reconnect(
    plan: &Plan,
    state: &RunState,
    request: &RunHosts,
    is_adopted: bool,
    context: &Context,
) -> Result<Reconnection, Failure> {
    let id = &plan.run;
    let mut connection = request.connection.clone();
    let recorded = state.connections.as_deref();
    let mut inventory = request.inventory_or_default();
    match recorded {
        _ if is_adopted || !request.inventory.is_empty() => {}
        Some(recorded) => inventory.inventory = check_sources_exist(id, &recorded.inventory)?,
        None => return Err(inventory_not_recorded(id)),
    }
    if let Some(recorded) = recorded.filter(|_| !is_adopted) {
        apply_saved_login(&mut connection, &mut inventory.variables, &recorded.login);
        apply_saved_variables(&mut inventory.variables, &recorded.variables);
        if recorded.login.ask_become_pass
            && !connection.ask_become_pass
            && connection.become_password_file.is_none()
        {
            check_can_ask_password(context)?;
            connection.ask_become_pass = true;
        }
    }
    let names = plan.parameters.iter().map(|parameter| &parameter.name);
    let parameters = names.map(|name| (name.clone(), is_secret(name, plan)));
    let of_later_runs = plan.then.iter().flat_map(|later| &later.secrets);
    let parameters = parameters.chain(of_later_runs.map(|name| (name.clone(), true)));
    let (mut inventory_now, mut extra) =
        inventories::read_with(&inventory, Some(&parameters.collect()), context)?;
    if let Some(recorded) = recorded {
        let inherited = keep_secret(&recorded.login, &mut extra);
        inventory_now.inherit_secrets(inherited.clone());
        inventory.variables.inherited_secrets.extend(inherited);
        secret_variables::remember(&inventory_now, &extra, context);
    }
    inventories::warn_in_lines(inventory_now.warnings(), context);
    if let Some(recorded) = recorded.filter(|_| !is_adopted && request.inventory.is_empty()) {
        check_given_again(&recorded.login, &connection, &inventory.variables, &extra)?;
    }
    let hosts = known_hosts(plan, &inventory_now, context);
    let connections = inventories::connections(&inventory_now, &hosts, &connection)?;
    let group = request.group.as_deref().or(recorded.map(|r| r.group.as_str()));
    let group = group.unwrap_or(MEMBER_GROUP).to_owned();
    if !plan.members.is_empty() {
        name_on_hosts::adopt(&mut inventory_now, &inventory, &group, &connection, context)?;
        host_facts::gather_for_members(&mut inventory_now, &group, &connection, context)?;
    }
    let current = current_members(&inventory_now, plan, &group, &connection)?;
    let members = with_local_files(&plan.members, &current, is_adopted);
    if let Some(recorded) = recorded {
        let mut planned = members.clone();
        planned.retain(|host, _| current.contains_key(host));
        let mut changed = diff_connections(recorded, &planned, &connections, &current);
        changed.retain(|drift| !(is_adopted && drift.is_about_login()));
        let is_explicit = is_adopted || !request.inventory.is_empty();
        check_changes(id, &changed, is_explicit, &inventory, context)?;
    }
    let member_hosts: Vec<HostName> = current.keys().cloned().collect();
    let backup_settings = inventory_now
        .backup_settings(&member_hosts)
        .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
    let target = Target {
        inventory: &inventory_now,
        hosts: &hosts,
        members,
        needs_login: true,
        backup_keys: backups::keys(&backup_settings, context),
    };
    let Cluster { members, world, .. } = Cluster::open(target, &connection, context)?;
    world.hide(secrets_at_hand(plan, &extra.parameters, &inventory_now));
    world.hide(inventory_now.inherited_secret_texts());
    Ok(Reconnection {
        world,
        inventory: inventory_now,
        connection,
        arguments: extra.parameters,
        sources: inventory.sources(context),
        variables: inventory.variables,
        group,
        members,
    })
}

/// The run's hosts that the inventory still has. The others count as unreachable. An inventory that
/// lacks all of them, or all members, is most likely the wrong one, and connecting then says so.
fn known_hosts(plan: &Plan, inventory: &Inventory, context: &Context) -> Vec<HostName> {
    let all = plan.hosts();
    let is_known = |host: &&HostName| inventory.has_host(host);
    let lacks_members = !plan.members.is_empty() && !plan.members.keys().any(|h| is_known(&h));
    let (known, left): (Vec<_>, Vec<_>) = all.iter().partition(is_known);
    if known.is_empty() || lacks_members {
        return all.into_iter().collect();
    }
    for host in left {
        context.warn_once(&format!("`{host}` has left the inventory, so it counts as unreachable"));
    }
    known.into_iter().cloned().collect()
}

/// A run from this machine keeps its files, unless they were moved together with the inventory.
fn with_local_files(
    planned: &BTreeMap<HostName, MemberSpec>,
    current: &BTreeMap<HostName, MemberSpec>,
    is_adopted: bool,
) -> BTreeMap<HostName, MemberSpec> {
    let is_replaced = |path: &str| is_adopted || !Path::new(path).exists();
    let mut members = planned.clone();
    for spec in members.values_mut() {
        // A member that has left the inventory is reached like the others.
        let Some(now) = current.get(&spec.host).or(current.values().next()) else {
            continue;
        };
        if is_replaced(&spec.control_pki_dir) {
            spec.control_pki_dir.clone_from(&now.control_pki_dir);
        }
        if is_adopted || spec.password_file.as_deref().is_some_and(is_replaced) {
            spec.username.clone_from(&now.username);
            spec.password_file.clone_from(&now.password_file);
        }
        if is_adopted {
            spec.client_cert.clone_from(&now.client_cert);
            spec.client_key.clone_from(&now.client_key);
            spec.install.clone_from(&now.install);
        }
    }
    members
}

/// The run's members in the current inventory, with what was found on their hosts at that time.
fn current_members(
    inventory: &Inventory,
    plan: &Plan,
    group: &str,
    options: &ConnectionOptions,
) -> Result<BTreeMap<HostName, MemberSpec>, Failure> {
    let overrides = inventories::overrides(options);
    let mut members = BTreeMap::new();
    let has_any = plan.members.keys().any(|host| inventory.has_host(host));
    for (host, earlier) in &plan.members {
        if has_any && !inventory.has_host(host) {
            continue;
        }
        let spec = inventory
            .member_spec(host, group, &overrides)
            .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
        members.insert(host.clone(), spec.with_found(earlier));
    }
    Ok(members)
}

/// Checks that the recorded inventory files still exist. A list of hosts isn't a path.
fn check_sources_exist(run: &str, sources: &[String]) -> Result<Vec<String>, Failure> {
    for source in sources.iter().filter(|source| source.starts_with('/')) {
        if let Err(error) = Path::new(source).metadata() {
            return Err(Failure::input(
                format!(
                    "cannot read the inventory `{source}` that run `{run}` was started with: {error}"
                ),
                "use `-i INV` to pass its new path, or another inventory with the same hosts"
                    .to_owned(),
            ));
        }
    }
    Ok(sources.to_vec())
}

fn inventory_not_recorded(run: &str) -> Failure {
    Failure::with_message(
        exit::USAGE,
        format!("the journal of run `{run}` doesn't record its inventory"),
        "it was started by an older version; pass the inventory with `-i INV`".to_owned(),
    )
}

fn check_can_ask_password(context: &Context) -> Result<(), Failure> {
    if context.ui.can_ask_secret() {
        return Ok(());
    }
    Err(Failure::with_message(
        exit::USAGE,
        "the run was started with -K, but there is no terminal to ask for the sudo password on",
        "run this in a terminal, or pass --become-password-file: the journal doesn't store passwords".to_owned(),
    ))
}

/// A recorded inventory that changed is refused. For one passed with -i, the changes are only
/// shown.
fn check_changes(
    run: &str,
    changed: &[Drift],
    is_explicit: bool,
    inventory: &InventoryRequest,
    context: &Context,
) -> Result<(), Failure> {
    if changed.is_empty() {
        return Ok(());
    }
    context.ui.notify(Notice::InventoryDrift { run, drift: changed, is_accepted: is_explicit });
    if is_explicit {
        return Ok(());
    }
    let names = inventory.inventory.iter();
    let flags: String = names.map(|name| format!(" -i {}", quoted(name))).collect();
    Err(Failure::with_message(
        exit::STALE,
        "the run's inventory has changed since the run started; nothing was changed",
        format!("to connect as the inventory says now, run the same command with{flags}"),
    ))
}
