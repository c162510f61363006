//! Reads inventories, and applies the connection flags of the command line.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_inventory::{Defaults, Inventory, InventorySpec, Overrides, StdFiles, load};
use runbook_model::host::{Connection, HostName};
use runbook_plan::Files as _;
use runbook_report::text::escape;

use crate::args::{ConnectionArgs, DEFAULT_INVENTORY, InventoryArgs, RunbookArgs};
use crate::cluster_name::own_name;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::local_files::LocalFiles;
use crate::output::print_warnings;
use crate::places::Places;

pub fn read(args: &InventoryArgs) -> Result<Inventory, Failure> {
    let sources = args.sources();
    if sources.is_empty() {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("no inventory given, and there is no {DEFAULT_INVENTORY}"),
            "pass `-i prod.inv`, or set RUNBOOK_INVENTORY; to write one for a running cluster: `runbook adopt ADDRESS -o prod.inv`".to_owned(),
        ));
    }
    let specs: Vec<_> = sources.iter().map(InventorySpec::new).collect();
    let mut inventory = load(&specs, &StdFiles::default())
        .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
    inventory.set_defaults(Defaults {
        cluster: own_name(&inventory),
        pki_root: Places::of_members(&inventory).and_then(Places::unusual_pki),
    });
    Ok(inventory)
}

/// Reads the inventories of a runbook, with the group of its members.
pub fn read_for_runbook(args: &RunbookArgs) -> Result<Inventory, Failure> {
    let mut inventory = read(&args.inventory)?;
    if let Some(group) = &args.group {
        group_hosts(&inventory, group)?;
        inventory.set_member_group(group);
    }
    Ok(inventory)
}

/// The hosts of the group that `--group` names.
pub fn group_hosts(inventory: &Inventory, group: &str) -> Result<Vec<HostName>, Failure> {
    inventory.hosts_of(group).ok_or_else(|| {
        let known: Vec<_> = inventory.groups().collect();
        Failure::input(
            format!("the inventory has no group `{}`", escape(group)),
            format!(
                "its groups are {}; choose one with --group",
                known.join(", ")
            ),
        )
    })
}

/// Whether the inventory is only a list of hosts, such as `-i 10.0.0.11,`.
pub fn is_list(args: &InventoryArgs) -> bool {
    args.sources().iter().all(|name| !Path::new(name).exists())
}

/// Makes the path absolute, so that it works from any directory. A list of hosts isn't a path.
pub fn absolute_inventory(inventory: &str) -> String {
    if Path::new(inventory).exists() {
        LocalFiles::default().absolute(inventory)
    } else {
        inventory.to_owned()
    }
}

/// Makes the path absolute. ssh expands `~` itself.
pub fn absolute_key(key: &str) -> String {
    if key.starts_with('~') {
        key.to_owned()
    } else {
        LocalFiles::default().absolute(key)
    }
}

/// Shows warnings about the inventory and these hosts, each once.
pub fn print_advice(inventory: &Inventory, hosts: &[HostName], environment: &Environment) {
    let advice = inventory.warnings_for(hosts);
    print_warnings(
        advice.iter().map(|w| w as &dyn miette::Diagnostic),
        environment,
    );
}

/// The hosts that match `--limit`.
pub fn matching_hosts(
    inventory: &Inventory,
    limit: Option<&str>,
) -> Result<Vec<HostName>, Failure> {
    match limit {
        None => Ok(inventory.hosts().to_vec()),
        Some(pattern) => inventory
            .hosts_matching(pattern)
            .map_err(|error| Failure::new(exit::BAD_INPUT, error)),
    }
}

pub fn overrides(args: &ConnectionArgs) -> Overrides {
    Overrides {
        user: args.user.clone(),
        private_key_file: args.private_key.clone(),
        connect_timeout_s: args.timeout,
        r#become: args.r#become,
        become_user: None,
    }
}

pub fn connections<'a>(
    inventory: &Inventory,
    hosts: impl IntoIterator<Item = &'a HostName>,
    args: &ConnectionArgs,
) -> Result<BTreeMap<HostName, Connection>, Failure> {
    let overrides = overrides(args);
    let mut connections = BTreeMap::new();
    let mut problems = Vec::new();
    for host in hosts {
        match inventory.connection(host, &overrides) {
            Ok(connection) => drop(connections.insert(host.clone(), connection)),
            Err(errors) => problems.extend(errors.into_problems()),
        }
    }
    if problems.is_empty() {
        Ok(connections)
    } else {
        Err(Failure::all(exit::BAD_INPUT, problems))
    }
}
