//! Connects to the hosts of an earlier run, as recorded in its journal.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use runbook_inventory::{Arguments, Inventory};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::saved_plan::{Login, RunConnections};
use runbook_plan::{Drift, connection_properties, diff_connections};
use runbook_report::text::escape;
use runbook_run::RunState;
use runbook_world::RealWorld;
use serde_json::Value as Json;

use crate::args::{
    ConnectionArgs, InventoryArgs, MEMBER_GROUP, RunHostsArgs, RunbookArgs, VariableArgs,
};
use crate::backups;
use crate::command_line::{is_secret, quoted};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::host_facts;
use crate::inventories::{self, absolute_inventory};
use crate::plan_file::format_drift;
use crate::real_hosts::HostAccess;
use crate::runner;

/// The connection settings that the journal records. Passwords aren't stored: they are asked for or
/// read from the inventory again.
pub fn connection_record(args: &RunbookArgs, access: &HostAccess) -> RunConnections {
    let inventory = args.inventory.sources().into_iter();
    let hosts = access.connections.iter();
    RunConnections {
        inventory: inventory.map(|name| absolute_inventory(&name)).collect(),
        group: access.group.clone(),
        login: login_flags(args, access),
        hosts: hosts
            .map(|(host, connection)| (host.clone(), connection_properties(connection)))
            .collect(),
        variables: access.extra.variables.clone(),
    }
}

/// The connection flags, with absolute paths.
pub fn login_flags(args: &RunbookArgs, access: &HostAccess) -> Login {
    let connection = &args.connection;
    let key = connection.private_key.as_deref();
    Login {
        user: connection.user.clone(),
        private_key: key.map(inventories::absolute_key),
        r#become: connection.r#become,
        ask_become_pass: connection.ask_become_pass,
        become_user: connection.become_user.clone(),
        transport: connection.transport.clone(),
        directory: access
            .directory
            .as_ref()
            .map(|dir| dir.display().to_string()),
        not_stored: not_stored(connection, &args.inventory.variables, &access.extra),
    }
}

/// The options that decide where a connection leads, but whose values aren't stored.
fn not_stored(
    connection: &ConnectionArgs,
    variables: &VariableArgs,
    extra: &Arguments,
) -> Vec<String> {
    let flags = [
        ("--ssh-common-args", &connection.ssh_common_args),
        ("--ssh-extra-args", &connection.ssh_extra_args),
        ("--playbook-dir", &variables.playbook_dir),
    ];
    let flags = flags.iter().filter(|(_, value)| value.is_some());
    let secrets = extra
        .secret_variables
        .iter()
        .map(|name| format!("-e {name}"));
    flags
        .map(|(flag, _)| (*flag).to_owned())
        .chain(secrets)
        .collect()
}

/// Fails unless the options that weren't stored are given again.
pub fn check_given_again(
    login: &Login,
    connection: &ConnectionArgs,
    variables: &VariableArgs,
    extra: &Arguments,
) -> Result<(), Failure> {
    let given = not_stored(connection, variables, extra);
    match login
        .not_stored
        .iter()
        .find(|option| !given.contains(option))
    {
        Some(option) => Err(Failure::with_message(
            exit::USAGE,
            format!(
                "it was planned with `{}`, whose value isn't stored",
                escape(option)
            ),
            "pass that option again".to_owned(),
        )),
        None => Ok(()),
    }
}

/// Fills in missing flags from the recorded ones. What isn't on this machine is left out.
pub fn apply_saved_login(
    connection: &mut ConnectionArgs,
    variables: &mut VariableArgs,
    login: &Login,
) {
    connection.user = connection.user.take().or_else(|| login.user.clone());
    let key = connection.private_key.take();
    let is_here = |key: &String| key.starts_with('~') || Path::new(key).exists();
    connection.private_key = key.or_else(|| login.private_key.clone().filter(is_here));
    connection.r#become |= login.r#become;
    connection.become_user = connection
        .become_user
        .take()
        .or_else(|| login.become_user.clone());
    connection.transport = connection
        .transport
        .take()
        .or_else(|| login.transport.clone());
    variables.directory = login.directory.clone().filter(is_here).map(Into::into);
}

/// Puts recorded values of `-e` before those that are given now.
pub fn apply_saved_variables(variables: &mut VariableArgs, saved: &BTreeMap<String, Json>) {
    if !saved.is_empty() {
        variables
            .extra
            .insert(0, Json::from_iter(saved.clone()).to_string());
    }
}

/// How this machine reaches the hosts of a run.
pub struct Reconnection {
    pub world: Arc<RealWorld>,
    pub inventory: Inventory,
    /// The parameters that `-e` has set.
    pub arguments: BTreeMap<String, Json>,
    /// The names of that inventory.
    pub sources: Vec<String>,
    /// The group of the members.
    pub group: String,
    /// The plan's members, with the certificates and passwords of this machine.
    pub members: BTreeMap<HostName, MemberSpec>,
}

/// Reads the run's inventory again. One passed with -i overrides the recorded one, and may differ
/// from it. If the journal `is_adopted` from the hosts, no path or variable in it is used. No host is
/// changed.
pub fn reconnect(
    plan: &Plan,
    state: &RunState,
    args: &RunHostsArgs,
    is_adopted: bool,
    environment: &Environment,
) -> Result<Reconnection, Failure> {
    let id = &plan.run;
    let mut connection = args.connection.clone();
    let recorded = state.connections.as_deref();
    let mut inventory = args.inventory_or_default();
    match recorded {
        _ if is_adopted || !args.inventory.is_empty() => {}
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
            check_can_ask_password(environment)?;
            connection.ask_become_pass = true;
        }
    }
    let parameters = plan
        .parameters
        .iter()
        .map(|p| (p.name.clone(), is_secret(&p.name, plan)));
    let (mut inventory_now, extra) =
        inventories::read_with(&inventory, Some(&parameters.collect()))?;
    inventories::print_notes(inventory_now.warnings());
    if let Some(recorded) = recorded.filter(|_| !is_adopted && args.inventory.is_empty()) {
        check_given_again(&recorded.login, &connection, &inventory.variables, &extra)?;
    }
    let hosts = plan.members.keys().chain(plan.targets.values().flatten());
    let connections = inventories::connections(&inventory_now, hosts, &connection)?;
    let group = args.group.as_deref().or(recorded.map(|r| r.group.as_str()));
    let group = group.unwrap_or(MEMBER_GROUP).to_owned();
    if !plan.members.is_empty() {
        host_facts::gather_for_members(&mut inventory_now, &group, &connection, environment)?;
    }
    let current = current_members(&inventory_now, plan, &group, &connection)?;
    let members = with_local_files(&plan.members, &current, is_adopted);
    if let Some(recorded) = recorded {
        let mut changed = diff_connections(recorded, &members, &connections, &current);
        changed.retain(|drift| !(is_adopted && drift.is_about_login()));
        let is_explicit = is_adopted || !args.inventory.is_empty();
        check_changes(id, &changed, is_explicit, &inventory, environment)?;
    }
    let member_hosts: Vec<HostName> = members.keys().cloned().collect();
    let backup_settings = inventory_now
        .backup_settings(&member_hosts)
        .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
    let world = runner::real_world(
        connections,
        members.clone(),
        &connection,
        &inventory_now,
        backups::keys(&backup_settings),
        environment,
    )?;
    Ok(Reconnection {
        world,
        inventory: inventory_now,
        arguments: extra.parameters,
        sources: inventory.sources(),
        group,
        members,
    })
}

/// A run from this machine keeps its files, unless they were moved together with the inventory.
fn with_local_files(
    planned: &BTreeMap<HostName, MemberSpec>,
    current: &BTreeMap<HostName, MemberSpec>,
    is_adopted: bool,
) -> BTreeMap<HostName, MemberSpec> {
    let is_replaced = |path: &str| is_adopted || !Path::new(path).exists();
    let mut members = planned.clone();
    for (spec, now) in members.values_mut().zip(current.values()) {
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
    args: &ConnectionArgs,
) -> Result<BTreeMap<HostName, MemberSpec>, Failure> {
    let overrides = inventories::overrides(args);
    let mut members = BTreeMap::new();
    for (host, earlier) in &plan.members {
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

fn check_can_ask_password(environment: &Environment) -> Result<(), Failure> {
    if environment.can_ask {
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
    inventory: &InventoryArgs,
    environment: &Environment,
) -> Result<(), Failure> {
    if changed.is_empty() {
        return Ok(());
    }
    let style = environment.stderr;
    let then = match is_explicit {
        true => "; its original plan still applies",
        false => "",
    };
    eprintln!(
        "{} since run {run} was planned{then}:",
        style.warn("The inventory changed")
    );
    eprint!("{}", format_drift(changed, style));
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
