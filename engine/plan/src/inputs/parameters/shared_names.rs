//! Inventories that are older than a parameter may use its name for something else.

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::Parameter;
use runbook_inventory::Var;

use super::parse;
use crate::request::Request;

/// Ordinary words that shipped runbooks took for optional hosts after their first release. Some
/// inventories set them on purpose by now, so only a value that names no member is ignored.
const SHARED_NAMES: [&str; 1] = ["first"];

/// A warning, if the variable of this parameter's name is meant for something else.
pub(super) fn unrelated_variable(request: &Request<'_>, parameter: &Parameter) -> Option<String> {
    let name = parameter.variable.as_deref()?;
    let (Type::Optional(_), Type::HostOf(group)) = (&parameter.ty, parameter.ty.item()) else {
        return None;
    };
    if !SHARED_NAMES.contains(&name) {
        return None;
    }
    let is_own_argument = name == parameter.name.value;
    let is_typed = |var: &Var| var.origin.location.file() == "-e";
    let inventory = request.inventory;
    if !is_own_argument && request.arguments.contains_key(&parameter.name.value) {
        return None;
    }
    let hosts = inventory.hosts_of(inventory.resolve_group(group))?;
    hosts.iter().find_map(|host| {
        let var = inventory.var(host, name)?;
        let fits = inventory.value(host, name).is_ok_and(|value| {
            value.is_none_or(|value| parse(request, parameter, value.written(), None, "").is_ok())
        });
        // Whoever types `-e NAME=...` means the parameter, and has to hear about a typo.
        if fits || (is_own_argument && is_typed(var)) {
            return None;
        }
        Some(format!(
            "`{name}` in {} isn't a host of the group `{group}`, so it doesn't set the parameter of that name",
            var.origin
        ))
    })
}
