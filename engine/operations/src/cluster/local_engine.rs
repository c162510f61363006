//! Refuses `ansible_connection=docker` and `podman` if the operator's client talks to another engine.
//! runbook only reaches root's engine on this machine, where the same name may be another container.

use std::path::{Path, PathBuf};

use runbook_model::facts::sha256;
use runbook_report::text::escape;
use serde_json::Value;

use crate::context::Failure;

const OWN_SOCKETS: [&str; 4] = [
    "unix:///run/docker.sock",
    "unix:///var/run/docker.sock",
    "unix:///run/podman/podman.sock",
    "unix:///var/run/podman/podman.sock",
];

/// `variable` reads the environment.
pub(super) fn check(
    is_podman: bool,
    home: &Path,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<(), Failure> {
    let found = if is_podman { podman_choice(&variable) } else { docker_choice(home, &variable) };
    let Some(choice) = found.filter(|choice| !OWN_SOCKETS.contains(&choice.endpoint.as_str()))
    else {
        return Ok(());
    };
    let (engine, other_way) = if choice.endpoint.contains("/desktop/")
        || choice.what.contains("desktop-")
    {
        (
            "Docker Desktop, which keeps containers and volumes in a virtual machine",
            "for `status` and backups, publish the client port and use `ansible_connection=local`",
        )
    } else {
        (
            "another engine than root's on the control node",
            "for another machine, put its address into the inventory, and set `etcd_container`",
        )
    };
    Err(Failure::input(
        format!("{} selects {engine}; runbook can't reach it", escape(&choice.what)),
        format!("{other_way}; for root's engine on the control node, {}", choice.way_back),
    ))
}

/// A setting that selects an engine.
struct Choice {
    what: String,
    /// Empty if it is unknown.
    endpoint: String,
    way_back: String,
}

impl Choice {
    fn from_variable(name: &str, endpoint: String) -> Self {
        Self { what: name.to_owned(), endpoint, way_back: format!("unset {name}") }
    }
}

fn podman_choice(variable: &impl Fn(&str) -> Option<String>) -> Option<Choice> {
    let named = |name| Some(Choice::from_variable(name, variable(name)?));
    named("CONTAINER_CONNECTION").or_else(|| named("CONTAINER_HOST"))
}

fn docker_choice(home: &Path, variable: &impl Fn(&str) -> Option<String>) -> Option<Choice> {
    if let Some(endpoint) = variable("DOCKER_HOST") {
        return Some(Choice::from_variable("DOCKER_HOST", endpoint));
    }
    let dir = variable("DOCKER_CONFIG").map_or_else(|| home.join(".docker"), PathBuf::from);
    let text_in = |file: &str, pointer: &str| {
        let json: Value = serde_json::from_slice(&std::fs::read(dir.join(file)).ok()?).ok()?;
        Some(json.pointer(pointer)?.as_str()?.to_owned())
    };
    let context = variable("DOCKER_CONTEXT")
        .or_else(|| text_in("config.json", "/currentContext"))
        .filter(|name| !matches!(name.as_str(), "" | "default"))?;
    let file = format!("contexts/meta/{}/meta.json", sha256(context.as_bytes()));
    Some(Choice {
        what: format!("Docker's context `{context}`"),
        endpoint: text_in(&file, "/Endpoints/docker/Host").unwrap_or_default(),
        way_back: "set DOCKER_CONTEXT=default".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_setting_that_selects_another_engine() {
        let home = tempfile::tempdir().unwrap();
        let refusal = |is_podman, variables: &[(&str, &str)]| {
            let variable = |name: &str| {
                let found = variables.iter().find(|(own, _)| *own == name);
                found.map(|(_, value)| (*value).to_owned())
            };
            let failure = check(is_podman, home.path(), variable).err()?;
            Some(failure.reports[0].to_string())
        };
        let remote = ("DOCKER_HOST", "ssh://ops:secret@db");
        assert_eq!(refusal(false, &[]), None);
        assert_eq!(refusal(true, &[remote]), None);
        assert_eq!(refusal(false, &[("DOCKER_HOST", "unix:///var/run/docker.sock")]), None);
        assert!(
            refusal(false, &[remote]).unwrap().starts_with("DOCKER_HOST selects another engine")
        );
        assert!(
            refusal(true, &[("CONTAINER_CONNECTION", "db")])
                .unwrap()
                .starts_with("CONTAINER_CONNECTION")
        );

        let dir = home.path().join(".docker");
        let own = dir.join(format!("contexts/meta/{}", sha256(b"own")));
        std::fs::create_dir_all(&own).unwrap();
        let endpoint = r#"{"Endpoints": {"docker": {"Host": "unix:///run/docker.sock"}}}"#;
        std::fs::write(own.join("meta.json"), endpoint).unwrap();
        std::fs::write(dir.join("config.json"), r#"{"currentContext": "desktop-linux"}"#).unwrap();
        assert!(refusal(false, &[]).unwrap().contains("`desktop-linux` selects Docker Desktop"));
        assert_eq!(refusal(false, &[("DOCKER_CONTEXT", "default")]), None);
        assert_eq!(refusal(false, &[("DOCKER_CONTEXT", "own")]), None);
    }
}
