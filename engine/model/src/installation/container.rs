//! What a member's container says about the member.

use super::differences::client_urls;
use super::{Hazard, Installation, Runtime};
use crate::action::{Action, ServiceState};
use crate::container::{ContainerObstacle, ContainerProblem, JoiningTwin};
use crate::endpoint_url::EndpointUrl;
use crate::facts::HostFacts;
use crate::host::{HostName, MemberSpec};
use crate::view::View;

/// Gives the member its container's name, and the port and name by which it is reached there.
pub(super) fn use_container(found: &mut MemberSpec, installation: &Installation<'_>) {
    let Runtime::Container(facts) = installation.runtime else {
        return;
    };
    let name = &facts.container.name;
    let set = |found: &mut MemberSpec, variable, value| {
        if found.origins.get(variable).is_none() {
            found.set_found(variable, value);
            found.origins.insert(variable, format!("the container {name}"));
        }
    };
    if found.container.is_none() {
        set(found, "etcd_container", name.clone());
    }
    let Some(settings) = installation.current_settings() else {
        return;
    };
    let ports = Vec::from_iter(client_urls(settings).iter().map(|url| url.port));
    let mut published = facts.network.published.iter();
    let published =
        published.find(|(outer, inner)| *outer == found.client_port && ports.contains(inner));
    let own = ports.iter().find(|port| **port == found.client_port).or(ports.first());
    found.container_port =
        published.map(|(_, inner)| inner).or(own).copied().filter(|_| !facts.network.is_hosts);
    let is_hidden = found.container_port.is_some() && published.is_none();
    if let Some(port) = found.container_port.filter(|port| is_hidden && *port != found.client_port)
    {
        set(found, "etcd_client_port", port.to_string());
    }
    // Its certificate is for the name that its clients use.
    if is_hidden || found.container.as_ref() == Some(&found.address) {
        let mut urls = settings.list("advertise-client-urls").filter_map(EndpointUrl::parse);
        let url = urls.find(|url| !url.is_wildcard());
        set(found, "etcd_address", url.map_or("127.0.0.1".to_owned(), |url| url.host));
    }
}

/// Keeps what a running member shows, even if it equals a default. Once a script's container has
/// stopped, nothing else shows it.
pub(super) fn keep_script_values(
    found: &mut MemberSpec,
    installation: &Installation<'_>,
    has_peers: bool,
) {
    let Runtime::Container(facts) = installation.runtime else {
        return;
    };
    if !facts.has_script || installation.running_settings().is_none() {
        return;
    }
    let variables = ["etcd_name", "etcd_data_dir", "etcd_scheme"];
    for variable in variables.into_iter().chain(has_peers.then_some("etcd_peer_address")) {
        keep_value(found, variable, &facts.container.name);
    }
}

fn keep_value(found: &mut MemberSpec, variable: &str, container: &str) {
    if found.origins.get(variable).is_none() {
        found.set_found(variable, found.found_value(variable));
        let source = format!("the container {container}");
        found.origins.insert(variable, source);
    }
}

impl View {
    /// The member with the found variables that an inventory should have. Of a container's settings,
    /// these are the ones that tell it from other containers, and those that a script hides.
    pub fn adopted_member(&self, spec: &MemberSpec) -> MemberSpec {
        let mut adopted = spec.clone();
        let Some(facts) = self.facts(&spec.host).and_then(|f| f.container.as_ref()) else {
            return adopted;
        };
        let container = &facts.container;
        adopted.found.retain(|variable| match variable.as_str() {
            "etcd_container" | "etcd_name" | "etcd_scheme" => true,
            "etcd_data_dir" => facts.has_data_on_host,
            "etcd_peer_address" | "etcd_peer_port" | "etcd_peer_scheme" => facts.has_script,
            _ => false,
        });
        if facts.has_data_on_host {
            keep_value(&mut adopted, "etcd_data_dir", &container.name);
        }
        let mut units = container.unit.iter().chain(&container.compose_units);
        if let Some(unit) = units.next().filter(|_| !spec.is_declared("etcd_unit")) {
            adopted.unit.clone_from(unit);
            keep_value(&mut adopted, "etcd_unit", &container.name);
        }
        adopted
    }

    /// Whether a host has several members of the cluster in containers. The addresses in the member
    /// list are then the containers', and name no host.
    pub fn has_container_peers(&self) -> bool {
        self.hosts.values().flatten().any(|facts| {
            let own = facts.container.as_ref().map(|found| &found.container.name);
            let mut clusters = facts.container_clusters.iter();
            clusters.any(|names| names.len() > 1 && own.is_some_and(|own| names.contains(own)))
        })
    }
}

impl<'a> Installation<'a> {
    /// Why this stop or start of the member's container would go wrong.
    pub(super) fn container_hazard(&self, action: &Action) -> Option<Hazard> {
        let (Runtime::Container(facts), Action::Container { state, is_held, join, .. }) =
            (self.runtime, action)
        else {
            return None;
        };
        let stops = matches!(state, ServiceState::Stopped | ServiceState::Restarted);
        let holds = (*is_held || join.is_some()) && !facts.is_held;
        let lacks_settings = |twin: &JoiningTwin| {
            let is_listener = |word: &String| word.starts_with("--env=ETCD_LISTEN_PEER_URLS=");
            facts.has_script && !twin.arguments.iter().any(is_listener)
        };
        let cannot_join = || ContainerProblem {
            what: format!(
                "a script computes the settings with which the container {} would have to join",
                facts.container.name
            ),
            help: "set them where the container is defined, as `ETCD_LISTEN_PEER_URLS` and so on"
                .to_owned(),
        };
        let problem = (facts.stop_problem.clone().filter(|_| stops))
            .or_else(|| facts.hold_problem.clone().filter(|_| holds))
            .or_else(|| join.as_deref().is_some_and(lacks_settings).then(cannot_join))?;
        Some(Hazard {
            host: self.spec.host.clone(),
            what: problem.what,
            help: problem.help,
            command: None,
        })
    }
}

impl MemberSpec {
    /// Whether its name was read from a container's definition. A script may have changed it.
    pub(crate) fn has_assumed_name(&self) -> bool {
        self.container.is_some() && self.found.contains("etcd_name")
    }
}

impl HostFacts {
    /// Why the member's container couldn't be identified. The member may then run unnoticed.
    pub(crate) fn unknown_container(&self) -> Option<&ContainerObstacle> {
        match self.container {
            Some(_) => None,
            None => self.container_obstacle.as_ref(),
        }
    }

    /// Reports that the member's container runs, although it should be stopped.
    pub(crate) fn container_still_runs(&self, host: &HostName) -> Option<String> {
        let found = self.container.as_ref()?;
        let name = &found.container.name;
        Some(if found.is_held {
            format!("someone has started the container `{name}` on `{host}` again")
        } else {
            format!("the container `{name}` still runs on `{host}`")
        })
    }

    /// Why nothing more can be said about a member that doesn't answer, if its container is the reason.
    pub fn container_doubt(&self) -> Option<&ContainerObstacle> {
        let found = self.container_obstacle.as_ref().or(self.container_trace.as_ref());
        found.filter(|obstacle| obstacle.explains_silence)
    }
}
