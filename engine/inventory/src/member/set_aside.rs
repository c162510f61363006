//! Variables that have one of runbook's names, but may mean something else to another tool.
//!
//! Such a variable is set aside with a warning, and the hosts are asked instead. It never becomes a
//! default: if the hosts have no answer, its error stands.

use runbook_model::host::HostName;
use runbook_model::view::View;
use serde_json::Value;

use super::VARIABLES;
use super::near_miss::near_miss;
use crate::connection::Overrides;
use crate::inventory::{Inventory, MEMBER_GROUP};
use crate::problem::{Errors, Problem};
use crate::problem_kind::ProblemKind;
use crate::value::{Layer, Var};

/// What an installed member shows.
const ON_HOSTS: [&str; 16] = [
    "etcd_address",
    "etcd_bin_dir",
    "etcd_client_port",
    "etcd_config",
    "etcd_container",
    "etcd_data_dir",
    "etcd_nat_listen_address",
    "etcd_name",
    "etcd_peer_address",
    "etcd_peer_port",
    "etcd_peer_scheme",
    "etcd_pki_dir",
    "etcd_scheme",
    "etcd_unit",
    "etcd_user",
    "etcd_wal_dir",
];
/// No host shows these, so they are only set aside if they can't be a mistyped value for runbook.
const NOT_ON_HOSTS: [&str; 4] =
    ["etcd_client_cert", "etcd_client_key", "etcd_cluster", "etcd_install"];
/// If a host runs several etcds, these say which one is the member.
const SELECTORS: [&str; 4] = ["etcd_address", "etcd_client_port", "etcd_data_dir", "etcd_unit"];

pub(super) struct SetAside {
    pub name: &'static str,
    pub problem: Problem,
}

/// Whether it's a switch, a collection or URLs, where runbook expects a name, a number or a path.
fn has_other_form(var: &Var) -> bool {
    match &var.value {
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => true,
        // Punctuation in a template says nothing about its value.
        Value::String(text) => {
            text.contains("://") || !text.contains('{') && text.contains([',', '=', ':'])
        }
        Value::Null | Value::Number(_) => false,
    }
}

impl Inventory {
    /// The variables to do without, given the problems of reading all of a member's variables.
    pub(super) fn set_aside(&self, host: &HostName, problems: &[Problem]) -> Vec<SetAside> {
        let errors: Vec<_> = problems.iter().filter(|p| !p.kind.is_warning()).collect();
        if errors.is_empty() {
            return Vec::new();
        }
        let is_shared = self.vars(host).keys().any(|name| {
            name.starts_with("etcd_")
                && !VARIABLES.contains(name)
                && near_miss(name, VARIABLES).is_none()
        });
        let names = ON_HOSTS.into_iter().chain(NOT_ON_HOSTS);
        let found = names.filter_map(|name| {
            let (var, problem) = self.unusable(host, name, &errors)?;
            // A name is a name in every tool.
            let means_other = name != "etcd_name" && has_other_form(&var);
            let may_be_theirs = means_other || is_shared && ON_HOSTS.contains(&name);
            let is_typed_for_runbook =
                var.origin.layer == Layer::Extra && var.origin.location.file() == "-e";
            (may_be_theirs && !is_typed_for_runbook).then_some(SetAside { name, problem })
        });
        found.collect()
    }

    /// A variable that is invalid, or that needs what only a play has, such as a role's defaults.
    fn unusable(&self, host: &HostName, name: &str, errors: &[&Problem]) -> Option<(Var, Problem)> {
        use ProblemKind::{Path, Template, Undefined, Unsafe, Value};
        let mut errors = errors.iter().copied();
        let (var, problem) = match self.value(host, name) {
            Ok(var) => (var?, errors.find(|error| {
                matches!(&*error.kind, Value { name: of, .. } | Unsafe { name: of, .. } | Path { name: of, .. } if of == name)
            })),
            Err(problem) => (self.var(host, name)?.clone(), errors.find(|error| {
                matches!(*error.kind, Undefined { .. } | Template { .. }) && error.kind == problem.kind
            })),
        };
        Some((var, problem?.clone()))
    }

    /// Whether the inventory names the cluster of this host.
    pub(crate) fn names_cluster(&self, host: &HostName) -> bool {
        let member = self.read_member(host, MEMBER_GROUP, &Overrides::default());
        member.is_some_and(|(spec, _)| spec.origins.get("etcd_cluster").is_some())
    }

    /// Checks that the hosts have an answer for each variable that was set aside. With `moves_peers`,
    /// the run takes peer URLs from the inventory instead of the hosts.
    ///
    /// # Errors
    /// The errors of the variables for which a default would be used.
    pub fn check_set_aside(
        &self,
        view: &View,
        overrides: &Overrides,
        moves_peers: bool,
    ) -> Result<(), Errors> {
        let installations = || view.specs.keys().filter_map(|host| view.installation_on_host(host));
        let has_members = installations().any(|found| found.exists());
        let mut errors = Vec::new();
        for found in installations() {
            let host = &found.spec.host;
            let member = self.read_member_without(host, MEMBER_GROUP, overrides, &[]);
            let problems = member.map(|(_, problems)| problems).unwrap_or_default();
            for SetAside { name, problem } in self.set_aside(host, &problems) {
                let is_in_peer_url = name.starts_with("etcd_peer_")
                    || matches!(name, "etcd_scheme" | "etcd_address");
                let is_ambiguous =
                    SELECTORS.contains(&name) && found.facts.etcd_processes.len() > 1;
                // A host that joins gets these from the other members.
                let is_inherited =
                    has_members && runbook_model::installation::INHERITED.contains(&name);
                // A member that needs this one is refused with its own advice.
                let is_optional = name == "etcd_nat_listen_address";
                let is_answered = (found.exists() || is_inherited || is_optional) && !is_ambiguous;
                if ON_HOSTS.contains(&name) && (!is_answered || moves_peers && is_in_peer_url) {
                    errors.push(problem);
                }
            }
        }
        Errors::unless_empty(errors, ())
    }
}
