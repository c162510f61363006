//! The variables of `-e` that turned out to be secrets. Only an inventory can tell, but commands are
//! suggested in many places that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use clap::{ArgMatches, FromArgMatches as _};
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{Arguments, Inventory};
use runbook_model::shell::quote;

use crate::args::{InventoryArgs, VariableArgs};
use crate::inventories::{parameters_of, read_with};

/// Each name, and the value of `-e` that passes it again.
fn known() -> MutexGuard<'static, BTreeMap<String, String>> {
    static KNOWN: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn remember(inventory: &Inventory, arguments: &Arguments) {
    for name in &arguments.secret_variables {
        let var = inventory
            .hosts()
            .first()
            .and_then(|host| inventory.var(host, name));
        let again = match var.map(|var| var.origin.location.file()) {
            Some("-e") | None => format!("{name}=SECRET"),
            Some(file) => format!("@{file}"),
        };
        known().insert(name.clone(), again);
    }
}

/// Finds the secret variables of a command that will run later. That command reports the errors of its inventory.
pub fn find(command: &ArgMatches, runbook: Option<&CheckedRunbook>) {
    let Ok(variables) = VariableArgs::from_arg_matches(command) else {
        return;
    };
    let sources = command
        .try_get_many::<String>("inventory")
        .into_iter()
        .flatten()
        .flatten();
    let args = InventoryArgs::new(sources.cloned().collect(), &variables);
    drop(read_with(&args, runbook.map(parameters_of).as_ref()));
}

/// Options for ssh aren't stored either, but a suggested command needs them to reach the hosts.
pub fn is_masked(name: &str) -> bool {
    known().contains_key(name) && !(name.starts_with("ansible_") && name.ends_with("_args"))
}

/// The flags that pass all of them again.
pub fn flags() -> String {
    let values = BTreeSet::from_iter(known().values().cloned());
    values
        .iter()
        .map(|value| format!(" -e {}", quote(value)))
        .collect()
}
