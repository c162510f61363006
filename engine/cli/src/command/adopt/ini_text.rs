//! Writes what was found on the hosts as an inventory in INI format.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use runbook_model::host::{HostName, MemberSpec};
use runbook_model::member_list::other_members;
use runbook_model::view::View;
use runbook_operations::inputs::inventories::absolute_key;
use runbook_operations::inputs::request::{ClusterRequest, ConnectionOptions};
use runbook_report::text::escape;

use super::containers;

/// The variable for a member's name, which each host has for itself.
pub(super) const NAME: &str = "etcd_name";

/// A host that is added to the group later must not get these values from its only member.
const ADDRESSES: [&str; 3] = ["etcd_address", "etcd_nat_listen_address", "etcd_peer_address"];

/// The members, with the found variables that are written.
fn adopted(view: &View) -> BTreeMap<HostName, MemberSpec> {
    let adopt = |spec: &MemberSpec| {
        let mut adopted = view.adopted_member(spec);
        containers::omit_variables(&mut adopted);
        adopted
    };
    let specs = view.specs.iter();
    specs.map(|(host, spec)| (host.clone(), adopt(spec))).collect()
}

/// An inventory that describes the view's members. `address` is that of their host, if they share one.
pub fn whole_inventory(
    view: &View,
    request: &ClusterRequest,
    address: Option<&HostName>,
) -> String {
    let mut members = adopted(view);
    members.values_mut().for_each(containers::add_container_variable);
    let Variables { shared, mut own } = found_variables(&members);
    let mut hosts = String::new();
    for (host, spec) in &members {
        // A host reports its own name. Anything but a plain one could set variables here.
        let name = match is_plain(&spec.name) {
            true => spec.name.as_str(),
            false => host.as_str(),
        };
        let mut variables = own.remove(host).unwrap_or_default();
        // Once its container has stopped, etcd's default name would be assumed.
        if containers::has_script(host, view) && name == spec.name {
            variables += &format!(" {NAME}={name}");
        }
        let address = quoted(address.unwrap_or(host).as_str());
        hosts += &own_sources(spec, &shared);
        hosts += &format!("{name} ansible_host={address}{variables}\n");
    }
    let group = &request.group;
    let login = login(&request.connection);
    format!("[{group}]\n{hosts}\n[{group}:vars]\n{login}{shared}")
}

/// What an existing inventory lacks to describe these members; empty if it lacks nothing.
pub fn missing_parts(view: &View, request: &ClusterRequest) -> String {
    let members = adopted(view);
    let group = &request.group;
    let Variables { shared, mut own } = found_variables(&members);
    for (host, spec) in &members {
        if spec.found.contains(NAME) && is_plain(&spec.name) {
            let _ = write!(own.entry(host).or_default(), " {NAME}={}", spec.name);
        }
    }
    let own = own.iter();
    let own = own.map(|(host, variables)| {
        let sources = own_sources(&members[*host], &shared);
        format!("{sources}{host}{variables}\n")
    });
    let others = other_members(view).into_iter();
    let others = others.map(|address| format!("{address}\n"));
    let hosts: String = own.chain(others).collect();
    let mut text = String::new();
    if !hosts.is_empty() {
        text += &format!("[{group}]\n{hosts}");
    }
    let shared = login(&request.connection) + &shared;
    if !shared.is_empty() {
        let gap = if text.is_empty() { "" } else { "\n" };
        text += &format!("{gap}[{group}:vars]\n{shared}");
    }
    text
}

/// A comment for each value that was found on a member's host and isn't in the text `shared`.
fn own_sources(spec: &MemberSpec, shared: &str) -> String {
    let own = spec.found.iter().filter(|variable| !shared.contains(&format!("\n{variable}=")));
    own.filter_map(|variable| {
        Some(format!("# {variable}: {}\n", escape(spec.origins.get(variable)?)))
    })
    .collect()
}

/// Variables that the inventory doesn't set, except for names, as lines and words of an INI
/// inventory.
struct Variables<'a> {
    /// With the same value for all members, each after a comment with its source.
    shared: String,
    own: BTreeMap<&'a HostName, String>,
}

fn found_variables(members: &BTreeMap<HostName, MemberSpec>) -> Variables<'_> {
    // What a pod shows may change with its next start.
    let found = members
        .values()
        .filter(|spec| !spec.platform().is_orchestrated())
        .flat_map(|spec| &spec.found);
    let found: BTreeSet<&String> = found.filter(|variable| *variable != NAME).collect();
    let mut shared = String::new();
    let mut own: BTreeMap<&HostName, String> = BTreeMap::new();
    for variable in found {
        let values: BTreeSet<_> = members.values().map(|spec| spec.found_value(variable)).collect();
        let everywhere = members.values().all(|spec| spec.found.contains(variable));
        let is_of_one_host = members.len() == 1 && ADDRESSES.contains(&variable.as_str());
        if everywhere
            && values.len() == 1
            && !is_of_one_host
            && let Some(first) = members.values().next()
        {
            let source = first.origins.get(variable).unwrap_or("the command line");
            let value = quoted(&first.found_value(variable));
            let _ = writeln!(shared, "# {}\n{variable}={value}", escape(source));
            continue;
        }
        for (host, spec) in members.iter().filter(|(_, spec)| spec.found.contains(variable)) {
            let value = quoted(&spec.found_value(variable));
            let _ = write!(own.entry(host).or_default(), " {variable}={value}");
        }
    }
    for (host, spec) in members {
        for (variable, path) in
            [("etcd_client_cert", &spec.client_cert), ("etcd_client_key", &spec.client_key)]
        {
            if let (Some(path), None) = (path, spec.origins.get(variable)) {
                let _ = write!(own.entry(host).or_default(), " {variable}={}", quoted(path));
            }
        }
    }
    Variables { shared, own }
}

/// The variables for the connection flags.
fn login(connection: &ConnectionOptions) -> String {
    let key = connection.private_key.as_deref().map(absolute_key);
    let variables = [
        ("ansible_user", connection.user.clone()),
        ("ansible_ssh_private_key_file", key),
        ("ansible_become", connection.r#become.then(|| "true".to_owned())),
        ("ansible_become_user", connection.become_user.clone()),
        ("ansible_connection", connection.transport.clone()),
        ("ansible_ssh_common_args", connection.ssh_common_args.clone()),
        ("ansible_ssh_extra_args", connection.ssh_extra_args.clone()),
    ];
    let set = variables.into_iter().filter_map(|(name, value)| Some((name, value?)));
    set.map(|(name, value)| format!("{name}={}\n", quoted(&value))).collect()
}

/// A value as an INI inventory reads it.
pub fn quoted(value: &str) -> String {
    if is_safe(value) {
        return value.to_owned();
    }
    format!("{value:?}")
}

pub(super) fn is_safe(value: &str) -> bool {
    value.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:@%+,".contains(c))
}

fn is_plain(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_members_name_sets_no_variables() {
        let host = HostName::new("10.0.0.11");
        let spec = MemberSpec {
            host: host.clone(),
            name: "x ansible_ssh_common_args=-oProxyCommand=id".to_owned(),
            ..MemberSpec::default()
        };
        let view = View { specs: BTreeMap::from([(host, spec)]), ..View::default() };
        let request = ClusterRequest::offline(Default::default(), "etcd");
        let text = whole_inventory(&view, &request, None);
        assert_eq!(text, "[etcd]\n10.0.0.11 ansible_host=10.0.0.11\n\n[etcd:vars]\n");
    }

    #[test]
    fn a_single_members_address_is_not_the_groups() {
        let spec = MemberSpec {
            address: "localhost".to_owned(),
            found: ["etcd_address".to_owned()].into(),
            ..MemberSpec::default()
        };
        let members = BTreeMap::from([(HostName::new("one"), spec)]);

        let Variables { shared, own } = found_variables(&members);
        assert_eq!(shared, "");
        assert_eq!(own[&HostName::new("one")], " etcd_address=localhost");
    }
}
