//! What an inventory says about its cluster's place in a rollout.

use std::collections::BTreeSet;

use runbook_inventory::{Inventory, Secrecy};
use runbook_report::text::escape;
use serde_json::Value as Json;

use crate::context::{Failure, exit};

/// The cluster's stage, and the failure domains of all its members.
pub fn placement(
    inventory: &Inventory,
    group: &str,
) -> Result<(Option<i64>, BTreeSet<String>), Failure> {
    let hosts = inventory.hosts_of(group).unwrap_or_default();
    let mut stages = BTreeSet::new();
    let mut domains = BTreeSet::new();
    let values = |name| {
        let values = inventory.values(&hosts, name);
        values.map_err(|problem| Failure::new(exit::BAD_INPUT, problem))
    };
    let invalid = |var: &runbook_inventory::Var, message: &str| {
        let place = escape(&var.origin.location.to_string());
        Failure::input(format!("{place}: {message}"), None)
    };
    for (_, var) in values("etcd_stage")? {
        let stage = word(&var.value).and_then(|text| text.parse::<i64>().ok());
        let help =
            "`etcd_stage` must be a whole number, such as 1 for staging and 2 for production";
        stages.insert(stage.ok_or_else(|| invalid(&var, help))?);
        if stages.len() > 1 {
            return Err(invalid(&var, "`etcd_stage` must be the same for all members"));
        }
    }
    for (_, var) in values("etcd_failure_domain")? {
        if var.secrecy != Secrecy::Public {
            return Err(invalid(
                &var,
                "`etcd_failure_domain` is shown in plans, so it can't be secret",
            ));
        }
        let items = var.value.as_array().map_or(std::slice::from_ref(&var.value), |items| items);
        for item in items {
            let help = "`etcd_failure_domain` must be a name, or a list of names";
            domains.insert(word(item).ok_or_else(|| invalid(&var, help))?);
        }
    }
    Ok((stages.pop_first(), domains))
}

fn word(value: &Json) -> Option<String> {
    match value {
        Json::String(text) if !text.trim().is_empty() => Some(text.trim().to_owned()),
        Json::Number(number) => Some(number.to_string()),
        _ => None,
    }
}
