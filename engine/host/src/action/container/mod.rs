//! Compiles what stops and starts a member's container.

use runbook_model::action::ServiceState;
use runbook_model::container::{Container, JoiningTwin};
use runbook_model::systemd::unit_name;

use crate::names::{BadValue, check_name, normalize_path};
use crate::quote::words;

pub(crate) const ENGINE: &str = include_str!("engine.sh");
pub(crate) const CONTAINER: &str =
    concat!(include_str!("container.sh"), include_str!("compose.sh"));

/// A tool of the host by its absolute path, or of an image as `ENGINE:IMAGE:PROGRAM`.
pub(crate) fn tool_word(tool: &str) -> Result<String, BadValue> {
    match tool.split_once(':') {
        Some(("docker" | "podman", _)) => Ok(tool.to_owned()),
        _ => normalize_path(tool),
    }
}

pub(super) fn compile(
    container: &Container,
    data_dir: &str,
    state: ServiceState,
    is_held: bool,
    join: Option<&JoiningTwin>,
    wait_s: u64,
) -> Result<String, BadValue> {
    let unit = container.unit.as_ref().map(|unit| check_name("unit", unit).map(unit_name));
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
    let join = join.map(compile_join).transpose()?.unwrap_or_default();
    let start = "release_container\nstart_container\nresume_compose_units start";
    let calls = match state {
        ServiceState::Stopped if is_held => "hold_container\nhalt_container\nmask_generated_unit",
        ServiceState::Stopped => "halt_container\nrelease_container\nresume_compose_units stay",
        ServiceState::Running | ServiceState::Reloaded => start,
        ServiceState::Restarted => &format!("halt_container\n{start}"),
    };
    Ok(format!("use_container {arguments}\n{join}{calls}"))
}

fn compile_join(twin: &JoiningTwin) -> Result<String, BadValue> {
    let mut calls = format!("if needs_twin; then\ncreate_twin {}\n", words(&twin.arguments)?);
    for network in &twin.other_networks {
        calls += &format!("connect_twin {}\n", words(network)?);
    }
    let wal_dir = twin.wal_dir.as_deref().map(normalize_path).transpose()?.unwrap_or_default();
    Ok(format!("{calls}run_twin {}\nread_container\nfi\n", words([&twin.owner, &wal_dir])?))
}
