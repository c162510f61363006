//! `runbook adopt` for members in containers: finding several on one host, and choosing their
//! variables.

use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::View;
use runbook_operations::context::{Failure, exit};
use runbook_operations::inputs::request::ClusterRequest;
use runbook_report::text::escape;

use super::ini_text::is_safe;

const CONTAINER: &str = "etcd_container";
const DATA_DIR: &str = "etcd_data_dir";

/// The containers of one cluster.
pub struct Containers {
    pub host: HostName,
    names: Vec<String>,
}

impl Containers {
    /// None unless the view has one host, and that host has several containers with etcd. Tells the
    /// operator which ones belong to other clusters.
    pub fn find(view: &View) -> Result<Option<Self>, Failure> {
        let (Some(host), 1) = (view.specs.keys().next(), view.specs.len()) else {
            return Ok(None);
        };
        let Some(facts) = view.facts(host) else {
            return Ok(None);
        };
        let clusters = &facts.container_clusters;
        let is_undecided =
            facts.container_obstacle.is_some() && view.specs[host].container.is_none();
        let chosen: Vec<_> = match &facts.container {
            Some(own) => {
                clusters.iter().filter(|names| names.contains(&own.container.name)).collect()
            }
            // An application's own etcd is alone.
            None if is_undecided && clusters.concat().len() > 1 => {
                clusters.iter().filter(|names| names.len() > 1).collect()
            }
            None => return Ok(None),
        };
        let [chosen] = chosen[..] else {
            return Err(Failure::with_message(
                exit::UNREACHABLE,
                format!("{host} has the containers of several clusters: {}", listed(clusters)),
                "name one container of your cluster: `-e etcd_container=NAME`".to_owned(),
            ));
        };
        let others: Vec<_> = clusters.iter().filter(|names| *names != chosen).cloned().collect();
        if !others.is_empty() {
            eprintln!(
                "Left out, because they aren't in this cluster: {}. To adopt one of them instead, pass `-e etcd_container=NAME`.",
                listed(&others)
            );
        }
        Ok((chosen.len() > 1).then(|| Self { host: host.clone(), names: chosen.clone() }))
    }

    /// A request with one host for each container. `base` has the command's other options.
    pub fn request(&self, base: &ClusterRequest) -> ClusterRequest {
        let mut request = base.clone();
        let variables = serde_json::json!({
            "ansible_host": self.host.as_str(),
            "etcd_container": "{{ inventory_hostname }}",
        });
        request.inventory.inventory = vec![format!("{},", self.names.join(","))];
        request.inventory.variables.extra.push(variables.to_string());
        // No other hosts are searched for: they would get these variables, too.
        request.inventory.limit = Some("all".to_owned());
        request
    }
}

fn listed(clusters: &[Vec<String>]) -> String {
    let each: Vec<_> = clusters.iter().map(|names| names.join(" and ")).collect();
    escape(&each.join("; "))
}

/// Drops the found variables that aren't written for a member in a container.
pub(super) fn omit_variables(member: &mut MemberSpec) {
    if member.container.is_some() && !is_safe(&member.data_dir) {
        // An inventory can't have this path, but the container shows it.
        member.found.remove(DATA_DIR);
    }
}

/// Has the name of the member's container written, even if it wasn't found but given.
pub(super) fn add_container_variable(member: &mut MemberSpec) {
    if member.container.is_some() && member.found.insert(CONTAINER.to_owned()) {
        member.origins.remove(CONTAINER);
    }
}

/// Whether the host's member runs in a container in which a script starts etcd.
pub(super) fn has_script(host: &HostName, view: &View) -> bool {
    let container = view.facts(host).and_then(|facts| facts.container.as_ref());
    container.is_some_and(|found| found.has_script)
}
