//! What must hold for any text. The fuzz target `inventory` includes this file.

use runbook_inventory::{Overrides, Secrets, graph, list_json};

use crate::support::read;

/// Loads an inventory and, if it is valid, calls every method.
pub fn exercise(name: &str, bytes: &[u8]) {
    match read(name, bytes) {
        Ok(inventory) => {
            list_json(&inventory, None, Secrets::Masked);
            let _ = inventory.members_of("all", &Overrides::default());
            for host in inventory.hosts() {
                inventory.disagreements(host);
                inventory.member_warnings(host);
                inventory.connection_warnings(host);
            }
            graph(&inventory, "all");
        }
        Err(errors) => {
            // Every error can be shown, with its snippet.
            let _ = format!("{:?}", miette::Report::new(errors));
        }
    }
}
