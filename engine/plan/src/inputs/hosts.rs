//! Looks up hosts and members in the inventory, and turns its errors into planning errors.

use runbook_inventory::{Errors, Inventory, Overrides};
use runbook_model::host::{HostName, MemberSpec};

use crate::error::{PlanErrorKind, PlanResult, SpannedError, closest_match};
use crate::targets::join_names;

/// The hosts of a group; an error for an unknown group suggests the closest match.
pub(crate) fn in_group(inventory: &Inventory, name: &str) -> PlanResult<Vec<HostName>> {
    let name = inventory.resolve_group(name);
    inventory.hosts_of(name).ok_or_else(|| {
        PlanErrorKind::UnknownGroup {
            name: name.to_owned(),
            suggestion: closest_match(name, inventory.groups()),
            known: inventory.groups().map(str::to_owned).collect(),
        }
        .into()
    })
}

/// The hosts that a pattern selects, in inventory order.
pub(crate) fn matching(inventory: &Inventory, pattern: &str) -> PlanResult<Vec<HostName>> {
    inventory.hosts_matching(pattern).map_err(|error| {
        PlanErrorKind::Pattern {
            text: error.to_string(),
            help: miette::Diagnostic::help(&error).map(|h| h.to_string()),
        }
        .into()
    })
}

pub(crate) fn find(inventory: &Inventory, name: &str) -> PlanResult<HostName> {
    let host = HostName::new(name);
    if inventory.has_host(&host) {
        return Ok(host);
    }
    Err(PlanErrorKind::UnknownHost {
        name: name.to_owned(),
        suggestion: closest_match(name, inventory.hosts().iter().map(HostName::as_str)),
        known: inventory.hosts().iter().map(HostName::to_string).collect(),
    }
    .into())
}

/// Checks that the host `name` is in a group. `parameter` is the parameter with that value.
pub(crate) fn check_in_group(
    inventory: &Inventory,
    parameter: &str,
    group: &str,
    name: &str,
) -> PlanResult<()> {
    let group = inventory.resolve_group(group);
    // A missing group is reported where its hosts are needed.
    let Some(hosts) = inventory.hosts_of(group) else {
        return Ok(());
    };
    let host = HostName::new(name);
    if hosts.contains(&host) {
        return Ok(());
    }
    if inventory.has_host(&host) {
        return Err(PlanErrorKind::NotInGroup {
            parameter: parameter.to_owned(),
            name: name.to_owned(),
            group: group.to_owned(),
            known: join_names(&hosts),
        }
        .into());
    }
    let has_member_name = |host: &&HostName| {
        let own = inventory.value(host, "etcd_name").ok().flatten();
        own.is_some_and(|var| var.value.as_str() == Some(name))
    };
    let suggestion = match hosts.iter().find(has_member_name) {
        Some(host) => Some(host.to_string()),
        None => closest_match(name, hosts.iter().map(HostName::as_str)),
    };
    Err(PlanErrorKind::UnknownHost {
        name: name.to_owned(),
        suggestion,
        known: hosts.iter().map(HostName::to_string).collect(),
    }
    .into())
}

/// The `hosts` that `--limit` allows.
pub(crate) fn apply_limit(
    inventory: &Inventory,
    pattern: &str,
    hosts: &[HostName],
) -> PlanResult<Vec<HostName>> {
    let chosen = matching(inventory, pattern)?;
    Ok(hosts.iter().filter(|h| chosen.contains(h)).cloned().collect())
}

/// The members on some hosts of a group, or everything that is wrong with them.
pub(crate) fn members(
    inventory: &Inventory,
    group: &str,
    hosts: &[HostName],
    connection: &Overrides,
) -> Result<Vec<MemberSpec>, Vec<SpannedError>> {
    let mut specs = inventory.members_of(group, connection).map_err(to_problems)?;
    specs.retain(|spec| hosts.contains(&spec.host));
    for host in hosts {
        if !specs.iter().any(|spec| spec.host == *host) {
            specs.push(inventory.member_spec(host, group, connection).map_err(to_problems)?);
        }
    }
    Ok(specs)
}

pub(crate) fn to_problems(errors: Errors) -> Vec<SpannedError> {
    let problems = errors.into_problems().into_iter();
    problems.map(|problem| PlanErrorKind::Inventory(Box::new(problem)).into()).collect()
}

/// The address of a host: `host.address`.
pub(crate) fn address(
    inventory: &Inventory,
    connection: &Overrides,
    host: &HostName,
) -> PlanResult<String> {
    let found = inventory.connection(host, connection);
    found.map(|c| c.address).map_err(|errors| {
        let first = errors.into_problems().into_iter().next();
        match first {
            Some(problem) => PlanErrorKind::Inventory(Box::new(problem)).into(),
            None => PlanErrorKind::UnknownHost {
                name: host.to_string(),
                suggestion: None,
                known: inventory.hosts().iter().map(HostName::to_string).collect(),
            }
            .into(),
        }
    })
}
