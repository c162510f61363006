//! Compiles what reads, stops and starts a member's container.

use std::collections::BTreeSet;

use runbook_etcd::Reference;
use runbook_model::action::{Action, ServiceState};
use runbook_model::container::{Container, JoiningTwin};
use runbook_model::host::MemberSpec;
use runbook_model::systemd::unit_name;

use super::names::{BadValue, check_name, normalize_path, path_component};
use super::{KnownTools, wrap_program};
use crate::quote::{NulByte, word, words};

pub(super) const ENGINE: &str = include_str!("sh/engine.sh");
pub(super) const CONTAINER: &str = concat!(
    include_str!("sh/container.sh"),
    include_str!("sh/compose.sh")
);
pub(super) const CONTAINER_PROBE: &str = include_str!("sh/container_probe.sh");

/// What a probe reads about containers. Each answer may show more to read: a unit names a script, which
/// names a file. So a probe is repeated until its answer leaves this as it was.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerQuery {
    pub(super) references: BTreeSet<Reference>,
    pub(super) member: Option<MemberImage>,
}

/// Where the member's log and tools are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberImage {
    pub container: Container,
    pub image: String,
    pub program_dir: String,
}

impl ContainerQuery {
    pub(super) fn compile(&self, spec: &MemberSpec) -> Result<String, NulByte> {
        let name = word(spec.container.as_deref().unwrap_or_default())?;
        let mut calls = format!(
            "containers {name}\ncontainer_units {}\n",
            word(&unit_name(&spec.unit))?
        );
        let records = [&spec.cluster, spec.host.as_str()].map(path_component);
        calls += &format!("earlier_member {}\n", word(&records.join("/"))?);
        for (at, reference) in self.references.iter().enumerate() {
            let (function, arguments) = match reference {
                Reference::File(path) => ("referenced_file", word(path)),
                Reference::Database(dir) => ("referenced_database", word(dir)),
                Reference::Volume(engine, name) => {
                    ("referenced_object", words([engine, "volume", name]))
                }
                Reference::Image(engine, name) => {
                    ("referenced_object", words([engine, "image", name]))
                }
            };
            // A name with a part that a script computes can't be asked for.
            calls.extend(arguments.map(|arguments| format!("{function} {at} {arguments}\n")));
        }
        Ok(calls)
    }
}

impl MemberImage {
    pub(super) fn compile_tools(&self, known: &KnownTools) -> Result<String, NulByte> {
        let own = [
            &self.container.engine,
            &self.container.name,
            &self.image,
            &self.program_dir,
        ];
        let known = known.values().map(|(_, tool)| &tool.path);
        Ok(format!(
            "tools_of_image {}\n",
            words(own.into_iter().chain(known))?
        ))
    }

    pub(super) fn compile_log(&self) -> Result<String, NulByte> {
        Ok(format!(
            "read_container_log {}\n",
            words([&self.container.engine, &self.container.name])?
        ))
    }
}

/// A program that reports where a container can be reached now.
pub fn locate_container(nonce: &str, name: &str) -> Result<String, NulByte> {
    let body = format!("N={nonce}\nlocate_container {}", word(name)?);
    Ok(wrap_program(&[ENGINE, CONTAINER_PROBE], &body))
}

/// A tool of the host by its absolute path, or of an image as `ENGINE:IMAGE:PROGRAM`.
pub(super) fn tool_word(tool: &str) -> Result<String, BadValue> {
    match tool.split_once(':') {
        Some(("docker" | "podman", _)) => Ok(tool.to_owned()),
        _ => normalize_path(tool),
    }
}

pub(super) fn compile_action(action: &Action) -> Result<String, BadValue> {
    // INVARIANT: `compile` calls this with this action only.
    let Action::Container {
        container,
        data_dir,
        state,
        is_held,
        join,
        wait_s,
        ..
    } = action
    else {
        unreachable!("not a container")
    };
    let unit = container
        .unit
        .as_ref()
        .map(|unit| check_name("unit", unit).map(unit_name));
    let compose_units = container.compose_units.iter();
    let compose_units = compose_units.map(|unit| check_name("unit", unit).map(unit_name));
    let arguments = words([
        check_name("engine", &container.engine)?,
        check_name("container", &container.name)?,
        &unit.transpose()?.unwrap_or_default(),
        &normalize_path(data_dir)?,
        &wait_s.to_string(),
        &compose_units.collect::<Result<Vec<_>, _>>()?.join(" "),
    ])?;
    let join = join
        .as_deref()
        .map(compile_join)
        .transpose()?
        .unwrap_or_default();
    let start = "release_container\nstart_container\nresume_compose_units start";
    let calls = match state {
        ServiceState::Stopped if *is_held => "hold_container\nhalt_container\nmask_generated_unit",
        ServiceState::Stopped => "halt_container\nrelease_container\nresume_compose_units stay",
        ServiceState::Running | ServiceState::Reloaded => start,
        ServiceState::Restarted => &format!("halt_container\n{start}"),
    };
    Ok(format!("use_container {arguments}\n{join}{calls}"))
}

fn compile_join(twin: &JoiningTwin) -> Result<String, BadValue> {
    let mut calls = format!(
        "if needs_twin; then\ncreate_twin {}\n",
        words(&twin.arguments)?
    );
    for network in &twin.other_networks {
        calls += &format!("connect_twin {}\n", words(network)?);
    }
    let wal_dir = twin
        .wal_dir
        .as_deref()
        .map(normalize_path)
        .transpose()?
        .unwrap_or_default();
    Ok(format!(
        "{calls}run_twin {}\nread_container\nfi\n",
        words([&twin.owner, &wal_dir])?
    ))
}
