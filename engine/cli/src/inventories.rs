//! Reads inventories, and applies the connection flags of the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{
    Arguments, Defaults, Errors, Inventory, InventorySpec, Overrides, Parameters, Problem,
    ProblemKind, StdFiles, load_in,
};
use runbook_model::host::{Connection, HostName, Transport};
use runbook_plan::Files as _;
use runbook_report::text::escape;

use crate::ansible;
use crate::args::{ConnectionArgs, DEFAULT_INVENTORY, InventoryArgs, RunbookArgs};
use crate::cluster_name::own_name;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::local_files::LocalFiles;
use crate::output::print_warnings;
use crate::places::Places;

pub fn read(args: &InventoryArgs) -> Result<Inventory, Failure> {
    let unknown = args.variables.has_parameters.then(Parameters::new);
    Ok(read_with(args, unknown.as_ref())?.0)
}

/// Also returns what `-e` has set. `parameters` are those of the runbook, if there is one.
pub fn read_with(
    args: &InventoryArgs,
    parameters: Option<&Parameters>,
) -> Result<(Inventory, Arguments), Failure> {
    let mut inventory = load_once(args)?;
    let arguments =
        inventory.add_extra_vars(&args.variables.extra, parameters, &StdFiles::default());
    let arguments = arguments.map_err(failure)?;
    crate::secret_variables::remember(&inventory, &arguments);
    Ok((inventory, arguments))
}

/// A command reads its inventory for each plan, but scripts and plugins can be slow.
fn load_once(args: &InventoryArgs) -> Result<Inventory, Failure> {
    /// The sources, and the address of their context.
    type Key = (Vec<String>, usize);
    static KNOWN: Mutex<BTreeMap<Key, Arc<Mutex<Option<Inventory>>>>> = Mutex::new(BTreeMap::new());
    let (context, sources) = (ansible::context(&args.variables)?, args.sources());
    // Each has a lock of its own, so that the inventories of a fleet are read at the same time.
    let entry = {
        let mut all = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (sources.clone(), Arc::as_ptr(&context).addr());
        Arc::clone(all.entry(key).or_default())
    };
    let mut known = entry.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(inventory) = &*known {
        return Ok(inventory.clone());
    }
    // They may be the reason for whatever fails next.
    print_notes(context.config.warnings());
    if sources.is_empty() {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("no inventory given, and there is no {DEFAULT_INVENTORY}"),
            "pass `-i prod.inv`, or set RUNBOOK_INVENTORY; to write one for a running cluster: `runbook adopt ADDRESS -o prod.inv`".to_owned(),
        ));
    }
    if let Some(setting) = context
        .config
        .get("inventory")
        .filter(|_| args.inventory.is_empty() && sources == [DEFAULT_INVENTORY])
    {
        print_note(&format!(
            "{}: ignored: {DEFAULT_INVENTORY} comes first; choose with -i",
            setting.location
        ));
    }
    let specs: Vec<_> = sources.iter().map(InventorySpec::new).collect();
    let mut inventory = load_in(&specs, &StdFiles::default(), context).map_err(failure)?;
    print_notes(inventory.warnings());
    inventory.set_defaults(Defaults {
        cluster: own_name(&inventory),
        pki_root: Places::of_members(&inventory).and_then(Places::unusual_pki),
    });
    *known = Some(inventory.clone());
    Ok(inventory)
}

pub fn failure(errors: Errors) -> Failure {
    let is_usage =
        |problem: &Problem| matches!(*problem.kind, ProblemKind::ExtraWithoutValue { .. });
    let code = match errors.problems().iter().all(is_usage) {
        true => exit::USAGE,
        false => exit::BAD_INPUT,
    };
    Failure::all(code, errors.into_problems())
}

pub fn parameters_of(runbook: &CheckedRunbook) -> Parameters {
    let parameters = runbook.parameters().iter();
    parameters
        .map(|p| (p.name.value.clone(), *p.ty.item() == Type::Secret))
        .collect()
}

/// Reads the inventories of a runbook, with the group of its members.
pub fn read_for_runbook(
    args: &RunbookArgs,
    runbook: &CheckedRunbook,
) -> Result<(Inventory, Arguments), Failure> {
    let (mut inventory, arguments) = read_with(&args.inventory, Some(&parameters_of(runbook)))?;
    if let Some(group) = &args.group {
        group_hosts(&inventory, group)?;
        inventory.set_member_group(group);
    }
    Ok((inventory, arguments))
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
pub fn print_advice(
    inventory: &Inventory,
    hosts: &[HostName],
    args: &ConnectionArgs,
    environment: &Environment,
) {
    let mut advice = inventory.warnings_for(hosts, &overrides(args));
    print_notes(&advice);
    advice.retain(|problem| problem.as_note().is_none());
    print_warnings(
        advice.iter().map(|w| w as &dyn miette::Diagnostic),
        environment,
    );
}

/// Shows the warnings that need only a line.
pub fn print_notes(warnings: &[Problem]) {
    warnings
        .iter()
        .filter_map(Problem::as_note)
        .for_each(|note| print_note(&note));
}

pub fn print_note(note: &str) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if PRINTED
        .lock()
        .is_ok_and(|mut printed| printed.insert(note.to_owned()))
    {
        eprintln!("warning: {}", escape(note));
    }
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
        transport: args.transport.as_deref().map(|name| match name {
            "local" => Transport::Local,
            _ => Transport::Ssh,
        }),
        ssh_common_args: args.ssh_common_args.as_deref().and_then(Overrides::split),
        ssh_extra_args: args.ssh_extra_args.as_deref().and_then(Overrides::split),
        user: args.user.clone(),
        private_key_file: args.private_key.clone(),
        connect_timeout_s: args.timeout,
        r#become: args.r#become,
        become_user: args.become_user.clone(),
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
    Errors::unless_empty(problems, connections).map_err(failure)
}
