//! The variables of `-e` that turned out to be secrets. Only an inventory can tell, but commands are
//! suggested in many places that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use runbook_inventory::{Arguments, Inventory, Parameters};
use runbook_model::shell::quote;

use crate::context::Context;
use crate::context::threads::lock;

/// Each name, and the value of `-e` that passes it again.
#[derive(Default)]
struct SecretVariables(Mutex<BTreeMap<String, String>>);

/// The `secret` parameters of all runbooks that the command has read, with those of their later runs.
#[derive(Default)]
struct SecretParameters(Mutex<BTreeSet<String>>);

pub(super) fn remember_parameters(parameters: &Parameters, context: &Context) {
    let secrets = parameters.iter().filter(|(_, is_secret)| **is_secret);
    lock(&context.shared::<SecretParameters>().0).extend(secrets.map(|(name, _)| name.clone()));
}

/// Unlike a plan, this also has the secrets of `then run` lines that are skipped.
pub(crate) fn parameters(context: &Context) -> BTreeSet<String> {
    lock(&context.shared::<SecretParameters>().0).clone()
}

pub fn remember(inventory: &Inventory, arguments: &Arguments, context: &Context) {
    for name in &arguments.secret_variables {
        let var = inventory.hosts().first().and_then(|host| inventory.var(host, name));
        let again = match var.map(|var| var.origin.location.file()) {
            Some("-e") | None => format!("{name}=SECRET"),
            Some(file) => format!("@{file}"),
        };
        lock(&context.shared::<SecretVariables>().0).insert(name.clone(), again);
    }
}

/// Options for ssh aren't stored either, but a suggested command needs them to reach the hosts.
pub fn is_masked(name: &str, context: &Context) -> bool {
    lock(&context.shared::<SecretVariables>().0).contains_key(name)
        && !(name.starts_with("ansible_") && name.ends_with("_args"))
}

/// The flags that pass all of them again.
pub fn flags(context: &Context) -> String {
    let values =
        BTreeSet::from_iter(lock(&context.shared::<SecretVariables>().0).values().cloned());
    values.iter().map(|value| format!(" -e {}", quote(value))).collect()
}
