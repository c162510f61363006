//! The connection options that journals and saved plans record, and how they are used again.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_inventory::Arguments;
use runbook_model::saved_plan::{Login, RunConnections};
use runbook_plan::connection_properties;
use runbook_report::text::escape;
use serde_json::Value as Json;

use super::real_hosts::HostAccess;
use crate::context::{Context, Failure, exit};
use crate::inputs::inventories;
use crate::inputs::inventories::absolute_inventory;
use crate::inputs::request::{ConnectionOptions, RunbookRequest, VariableOptions};

/// The connection settings that the journal records. Passwords aren't stored: they are asked for or
/// read from the inventory again.
pub fn connection_record(
    request: &RunbookRequest,
    access: &HostAccess,
    context: &Context,
) -> RunConnections {
    let inventory = request.inventory.sources(context).into_iter();
    let hosts = access.cluster.connections.iter();
    RunConnections {
        inventory: inventory.map(|name| absolute_inventory(&name)).collect(),
        group: access.group.clone(),
        login: login_flags(request, access),
        hosts: hosts
            .map(|(host, connection)| (host.clone(), connection_properties(connection)))
            .collect(),
        variables: access.extra.variables.clone(),
    }
}

/// The connection flags, with absolute paths.
pub fn login_flags(request: &RunbookRequest, access: &HostAccess) -> Login {
    let connection = &request.connection;
    let key = connection.private_key.as_deref();
    Login {
        user: connection.user.clone(),
        private_key: key.map(inventories::absolute_key),
        r#become: connection.r#become,
        ask_become_pass: connection.ask_become_pass,
        become_user: connection.become_user.clone(),
        transport: connection.transport.clone(),
        directory: access.directory.as_ref().map(|dir| dir.display().to_string()),
        not_stored: not_stored(connection, &request.inventory.variables, &access.extra),
    }
}

/// The options that decide where a connection leads, but whose values aren't stored.
fn not_stored(
    connection: &ConnectionOptions,
    variables: &VariableOptions,
    extra: &Arguments,
) -> Vec<String> {
    let flags = [
        ("--ssh-common-args", &connection.ssh_common_args),
        ("--ssh-extra-args", &connection.ssh_extra_args),
        ("--playbook-dir", &variables.playbook_dir),
    ];
    let flags = flags.iter().filter(|(_, value)| value.is_some());
    let secrets = extra.secret_variables.iter().map(|name| format!("-e {name}"));
    flags.map(|(flag, _)| (*flag).to_owned()).chain(secrets).collect()
}

/// Moves the variables that a run didn't store to the secret ones, and returns their names. Only the
/// journal of a later run still knows which secrets it has inherited.
pub(crate) fn keep_secret(login: &Login, extra: &mut Arguments) -> Vec<String> {
    let names = login.not_stored.iter();
    let mut moved = Vec::new();
    for name in names.filter_map(|option| option.strip_prefix("-e ")) {
        if extra.variables.remove(name).is_some() {
            moved.push(name.to_owned());
        }
    }
    extra.secret_variables.extend_from_slice(&moved);
    moved
}

/// Fails unless the options that weren't stored are given again.
pub fn check_given_again(
    login: &Login,
    connection: &ConnectionOptions,
    variables: &VariableOptions,
    extra: &Arguments,
) -> Result<(), Failure> {
    let given = not_stored(connection, variables, extra);
    match login.not_stored.iter().find(|option| !given.contains(option)) {
        Some(option) => Err(Failure::with_message(
            exit::USAGE,
            format!("it was planned with `{}`, whose value isn't stored", escape(option)),
            "pass that option again".to_owned(),
        )),
        None => Ok(()),
    }
}

/// Fills in missing flags from the recorded ones. What isn't on this machine is left out.
pub fn apply_saved_login(
    connection: &mut ConnectionOptions,
    variables: &mut VariableOptions,
    login: &Login,
) {
    connection.user = connection.user.take().or_else(|| login.user.clone());
    let key = connection.private_key.take();
    let is_here = |key: &String| key.starts_with('~') || Path::new(key).exists();
    connection.private_key = key.or_else(|| login.private_key.clone().filter(is_here));
    connection.r#become |= login.r#become;
    connection.become_user = connection.become_user.take().or_else(|| login.become_user.clone());
    connection.transport = connection.transport.take().or_else(|| login.transport.clone());
    variables.directory = login.directory.clone().filter(is_here).map(Into::into);
}

/// Puts recorded values of `-e` before those that are given now.
pub fn apply_saved_variables(variables: &mut VariableOptions, saved: &BTreeMap<String, Json>) {
    if !saved.is_empty() {
        variables.extra.insert(0, Json::from_iter(saved.clone()).to_string());
    }
}
