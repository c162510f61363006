//! The output of `inspect`, which is nearly the same for Docker and Podman.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    ComposeProject, ContainerDefinition, ContainerMount, ContainerNetwork, Reference, References,
    Storage,
};

const IN_MEMORY: &str = "in memory, not on a volume";

/// A container that exists.
#[derive(Clone)]
pub struct InspectedContainer {
    pub definition: ContainerDefinition,
    pub id: String,
    /// The name in the definition may mean another image by now.
    pub image_id: String,
    /// The engine's word: `running`, `exited`, `restarting`, `paused`...
    pub status: String,
    pub pid: u32,
    pub exit_code: i64,
    /// Why the engine couldn't start it, or ended it.
    pub error: String,
    pub restarts: u32,
    pub starts_at_boot: bool,
    pub has_restart_policy: bool,
    /// `--rm`.
    pub is_removed_at_stop: bool,
    /// Only their names.
    pub labels: Vec<String>,
    pub compose: Option<ComposeProject>,
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Podman 4 writes an entry point as one text.
pub(super) fn texts(value: &Value) -> Vec<String> {
    match value.as_str() {
        Some(line) => line.split_whitespace().map(str::to_owned).collect(),
        None => items(value).map(text).collect(),
    }
}

pub(super) fn variables(config: &Value) -> BTreeMap<String, String> {
    let pairs = items(&config["Env"]).filter_map(|entry| entry.as_str()?.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The description of a volume or an image; none if the engine has none.
pub(super) fn inspect(reference: Reference, references: &mut References) -> Option<Value> {
    serde_json::from_str::<Vec<Value>>(&references.get(reference)?).ok()?.pop()
}

/// A volume with options is only mounted while its container runs, so its directory says nothing.
pub(super) fn volume_dir(
    engine: &str,
    name: &str,
    references: &mut References,
) -> Result<String, String> {
    let volume = inspect(Reference::Volume(engine.to_owned(), name.to_owned()), references)
        .ok_or_else(|| format!("on the volume {name}, which doesn't exist"))?;
    let device = text(&volume["Options"]["device"]);
    let options = text(&volume["Options"]["o"]);
    match volume["Driver"].as_str() {
        Some("local") if device.is_empty() => Ok(text(&volume["Mountpoint"])),
        Some("local") if options.split(',').any(|word| word.ends_with("bind")) => Ok(device),
        _ => Err(format!("on the volume {name}, which is only mounted while the container runs")),
    }
}

impl InspectedContainer {
    /// Reads the output of `container inspect`.
    ///
    /// # Errors
    /// It isn't a list in JSON.
    pub fn read_all(
        engine: &str,
        output: &str,
        references: &mut References,
    ) -> Result<Vec<Self>, String> {
        let all: Vec<Value> = serde_json::from_str(output)
            .map_err(|_| format!("`{engine} inspect` printed no list of containers"))?;
        Ok(all.iter().map(|one| Self::read(engine, one, references)).collect())
    }

    fn read(engine: &str, found: &Value, references: &mut References) -> Self {
        let config = &found["Config"];
        let host = &found["HostConfig"];
        let state = &found["State"];
        let number = |value: &Value| value.as_u64().and_then(|n| n.try_into().ok()).unwrap_or(0);
        let name = text(&found["Name"]).trim_start_matches('/').to_owned();
        // With `userns-remap`, Docker keeps its files in a directory such as `231072.231072`.
        let is_range = |part: &str| part.contains('.') && part.parse::<f64>().is_ok();
        let definition = ContainerDefinition {
            engine: engine.to_owned(),
            image: text(&config["Image"]),
            user: text(&config["User"]),
            maps_users: host["IDMappings"].is_object()
                || text(&found["HostsPath"]).split('/').any(is_range),
            mounts: mounts(engine, found, references),
            network: network(found, &name),
            command: [texts(&config["Entrypoint"]), texts(&config["Cmd"])].concat(),
            variables: variables(config),
            working_dir: text(&config["WorkingDir"]),
            gap: None,
            name,
        };
        Self {
            definition,
            id: text(&found["Id"]),
            image_id: text(&found["Image"]),
            status: text(&state["Status"]),
            pid: number(&state["Pid"]),
            exit_code: state["ExitCode"].as_i64().unwrap_or(0),
            error: match state["OOMKilled"].as_bool() {
                Some(true) => "killed for lack of memory".to_owned(),
                _ => text(&state["Error"]),
            },
            restarts: number(&found["RestartCount"]),
            starts_at_boot: engine == "docker"
                && matches!(
                    host["RestartPolicy"]["Name"].as_str(),
                    Some("always" | "unless-stopped")
                ),
            has_restart_policy: !matches!(
                host["RestartPolicy"]["Name"].as_str(),
                None | Some("" | "no")
            ),
            compose: compose_project(&config["Labels"]),
            is_removed_at_stop: host["AutoRemove"] == true,
            labels: entries(&config["Labels"]).map(|(name, _)| name.clone()).collect(),
        }
    }
}

fn compose_project(labels: &Value) -> Option<ComposeProject> {
    Some(ComposeProject {
        name: labels["com.docker.compose.project"].as_str()?.to_owned(),
        dir: text(&labels["com.docker.compose.project.working_dir"]).into(),
    })
}

impl ContainerMount {
    pub(super) fn in_memory(target: &str) -> Self {
        Self {
            target: target.to_owned(),
            source: Err(IN_MEMORY.to_owned()),
            storage: Storage::Memory,
        }
    }
}

fn mounts(engine: &str, found: &Value, references: &mut References) -> Vec<ContainerMount> {
    let host = &found["HostConfig"];
    let mut all = Vec::new();
    for mount in items(&found["Mounts"]) {
        let asked = items(&host["Mounts"]).find(|asked| asked["Target"] == mount["Destination"]);
        let subpath =
            text(asked.map_or(&mount["SubPath"], |asked| &asked["VolumeOptions"]["Subpath"]));
        let target = text(&mount["Destination"]);
        let name = text(&mount["Name"]);
        all.push(match mount["Type"].as_str() {
            Some("bind") => ContainerMount {
                target,
                source: Ok(text(&mount["Source"])),
                storage: Storage::PathOnHost,
            },
            Some("volume") => ContainerMount {
                target,
                source: volume_dir(engine, &name, references).map(|dir| format!("{dir}/{subpath}")),
                storage: Storage::from_volume(&name),
            },
            _ => ContainerMount::in_memory(&target),
        });
    }
    all.extend(entries(&host["Tmpfs"]).map(|(target, _)| ContainerMount::in_memory(target)));
    // Docker lists them in another order each time.
    all.sort_by(|a, b| a.target.cmp(&b.target));
    all
}

fn network(found: &Value, name: &str) -> ContainerNetwork {
    let host = &found["HostConfig"];
    let id = text(&found["Id"]);
    let mode = text(&host["NetworkMode"]);
    let mut network = ContainerNetwork { is_hosts: mode == "host", ..ContainerNetwork::default() };
    let is_shared = network.is_hosts || mode == "none" || mode.contains(':');
    for (net, link) in entries(&found["NetworkSettings"]["Networks"]).filter(|_| !is_shared) {
        let is_first = network.options.is_empty();
        let mut aliases =
            [texts(&link["Aliases"]), vec![name.to_owned(), text(&found["Config"]["Hostname"])]]
                .concat();
        // The default networks have no names.
        aliases.retain(|alias| !id.starts_with(alias) && !matches!(&net[..], "bridge" | "podman"));
        aliases.sort();
        aliases.dedup();
        let option = if is_first { "network-alias" } else { "alias" };
        let mut words = Vec::from_iter(aliases.iter().map(|alias| format!("--{option}={alias}")));
        for (option, key) in [("ip", "IPv4Address"), ("ip6", "IPv6Address")] {
            let address = link["IPAMConfig"][key].as_str().filter(|text| !text.is_empty());
            words.extend(address.map(|address| format!("--{option}={address}")));
        }
        match is_first {
            true => network.options = [vec![format!("--network={net}")], words].concat(),
            false => network.others.push([words, vec![net.clone()]].concat()),
        }
    }
    if network.options.is_empty() {
        network.options.push(format!("--network={mode}"));
    }
    for (port, bindings) in entries(&host["PortBindings"]).filter(|_| !is_shared) {
        for binding in items(bindings) {
            let address = match text(&binding["HostIp"]) {
                address if address.contains(':') => format!("[{address}]:"),
                address if address.is_empty() => address,
                address => address + ":",
            };
            network.publish(&format!("{address}{}:{port}", text(&binding["HostPort"])));
        }
    }
    for (option, key) in [("add-host", "ExtraHosts"), ("dns", "Dns"), ("dns-search", "DnsSearch")] {
        network.options.extend(texts(&host[key]).iter().map(|value| format!("--{option}={value}")));
    }
    network
}

impl ContainerNetwork {
    /// Adds a value of `--publish`, as in `127.0.0.1:12379:2379/tcp`.
    pub(super) fn publish(&mut self, value: &str) {
        let mut ports = value.trim_end_matches("/tcp").rsplit(':').map(|port| port.parse().ok());
        if let (Some(Some(inner)), Some(Some(outer))) = (ports.next(), ports.next()) {
            self.published.push((outer, inner));
        }
        self.options.push(format!("--publish={}", value.trim_start_matches(':')));
    }
}
