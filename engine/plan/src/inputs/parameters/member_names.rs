//! Parameters of the type `member`. Only the cluster knows its members' names and IDs, so such a value
//! is left out at first. Once the members are observed, the request is prepared again.

use std::collections::BTreeMap;

use runbook_dsl::checked::Parameter;
use runbook_model::host::HostName;
use runbook_model::hostless::{hostless_members, member_named};
use runbook_model::view::View;

use super::Parameters;
use crate::error::{PlanErrorKind, SpannedError, quoted};
use crate::hosts;
use crate::request::Request;
use crate::value::Value;

/// Replaces the names and IDs that are known by their hosts, and notes the others.
pub(super) fn replace(request: &Request<'_>, parameters: &mut Parameters) {
    let inventory = request.inventory;
    let group = hosts::in_group(inventory, "etcd").unwrap_or_default();
    for parameter in request.checked.parameters().iter().filter(|p| p.takes_members) {
        let name = &parameter.name.value;
        let mut resolve = |value: &Value| {
            let Value::Text(text) = value else {
                return value.clone();
            };
            if group.contains(&HostName::new(text)) {
                return value.clone();
            }
            parameters.awaits_members = true;
            if let Some(host) = inventory.host_of_member(text) {
                return Value::Text(host.to_string());
            }
            parameters.open_members.push((name.clone(), text.clone()));
            Value::Unset
        };
        let resolved = match parameters.common.get(name) {
            Some(Value::List(items)) => {
                let hosts = items.iter().map(resolve);
                Value::List(hosts.filter(|host| *host != Value::Unset).collect())
            }
            Some(single) => resolve(single),
            None => continue,
        };
        parameters.common.insert(name.clone(), resolved);
    }
}

impl Parameters {
    /// The hosts of the names and IDs that were left out.
    pub(crate) fn find_members(
        &self,
        request: &Request<'_>,
        view: &View,
    ) -> Result<BTreeMap<String, HostName>, SpannedError> {
        let mut found = BTreeMap::new();
        for parameter in request.checked.parameters() {
            let open = self.open_members.iter().filter(|(name, _)| *name == parameter.name.value);
            for (_, text) in open {
                let host = member_named(text, view);
                let host = host.ok_or_else(|| unknown_member(request, parameter, text, view))?;
                found.insert(text.clone(), host);
            }
        }
        Ok(found)
    }
}

fn unknown_member(
    request: &Request<'_>,
    parameter: &Parameter,
    text: &str,
    view: &View,
) -> SpannedError {
    let hostless: Vec<_> = hostless_members(view)
        .map(|member| HostName::for_member(&member.name, member.id))
        .collect();
    let as_host = hosts::check_in_group(request.inventory, &parameter.name.value, "etcd", text);
    let problem = match as_host {
        Err(problem) if hostless.is_empty() => problem,
        _ => PlanErrorKind::Verb {
            why: format!("{} is neither a host of the members' group, nor the name or ID of exactly one member", quoted(text)),
            help: format!("the members that have no host are: {}", crate::targets::join_names(&hostless)),
        }
        .into(),
    };
    problem.at(parameter.name.span)
}
