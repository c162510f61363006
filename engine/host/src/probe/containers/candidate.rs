//! One container that runs etcd, with the unit that starts it.

use runbook_etcd::{
    BOOTSTRAP_FLAGS, ComposeUnit, ContainerDefinition, FlagClass, InspectedContainer, NextStart,
    References, Settings, variable_of,
};
use runbook_model::advice::command::BACKUPS;
use runbook_model::container::{Container, ContainerFacts, ContainerObstacle, ContainerProblem};
use runbook_model::facts::{EtcdProcess, Launcher, ServiceFacts};

use super::unknown;
use crate::text::{escape_line, truncate};

/// These replace a container as soon as it stops. Each has the start of its labels.
const ORCHESTRATORS: [(&str, &str); 3] =
    [("Swarm", "com.docker.swarm."), ("Nomad", "com.hashicorp.nomad."), ("RKE", "io.rancher.rke.")];

#[derive(Clone)]
pub(super) struct OwnerUnit {
    pub name: String,
    /// The word of `systemctl is-active`.
    pub active: String,
    /// The word of `systemctl is-enabled`.
    pub at_boot: String,
}

pub(super) struct Candidate {
    /// For the next start.
    pub definition: ContainerDefinition,
    /// With the container's paths.
    pub settings: Result<Settings, String>,
    /// None if its unit has removed it.
    pub found: Option<InspectedContainer>,
    pub unit: Option<OwnerUnit>,
    /// The units that run `compose up` for its project.
    pub compose_units: Vec<ComposeUnit>,
    /// Whether the definition doesn't show etcd's settings.
    pub is_opaque: bool,
    /// Whether a part of the definition in its unit is unknown.
    pub has_gap: bool,
    /// Why the settings are unknown, and which variables would describe them.
    pub doubt: Option<ContainerProblem>,
    is_defined_by_unit: bool,
}

impl Candidate {
    /// `defined` is the definition in the unit. None if there is neither that nor a container.
    pub fn new(
        defined: Option<ContainerDefinition>,
        found: Option<InspectedContainer>,
        unit: Option<OwnerUnit>,
        references: &mut References,
    ) -> Option<Self> {
        let is_defined_by_unit = defined.is_some();
        let definition = defined.or_else(|| Some(found.as_ref()?.definition.clone()))?;
        let settings = definition.settings(references);
        // If the unit can't be understood, the container still says how to reach the member.
        let current =
            found.as_ref().filter(|_| settings.is_err()).map(|found| found.definition.clone());
        Some(Self {
            is_opaque: settings.is_err(),
            has_gap: definition.has_gap(),
            definition: current.unwrap_or(definition),
            compose_units: Vec::new(),
            doubt: None,
            settings,
            found,
            unit,
            is_defined_by_unit,
        })
    }

    pub fn name(&self) -> String {
        match &self.unit {
            Some(unit) if self.definition.name.is_empty() => unit.name.clone(),
            _ => self.definition.name.clone(),
        }
    }

    pub fn is_called(&self, name: &str) -> bool {
        self.name() == name
            || self
                .found
                .as_ref()
                .is_some_and(|found| name.len() >= 12 && found.id.starts_with(name))
    }

    pub fn container(&self) -> Container {
        Container {
            engine: self.definition.engine.clone(),
            name: self.name(),
            unit: self.unit.as_ref().map(|unit| unit.name.clone()),
            compose_units: self.compose_units.iter().map(|unit| unit.name.clone()).collect(),
        }
    }

    /// The image of the next start.
    pub fn image(&self) -> String {
        match &self.found {
            Some(found) if !self.is_defined_by_unit => found.image_id.clone(),
            _ => escape_line(self.definition.image.as_bytes()),
        }
    }

    fn status(&self) -> &str {
        self.found.as_ref().map_or("", |found| &found.status)
    }

    pub fn runs(&self) -> bool {
        matches!(self.status(), "running" | "paused" | "stopping")
    }

    pub fn has(&self, process: &EtcdProcess) -> bool {
        self.found.as_ref().is_some_and(|found| {
            found.pid == process.pid || matches!(&process.launcher, Launcher::Container(Some(id)) if found.id.starts_with(id))
        })
    }

    /// The data directory on the host, if the log is on the host, too.
    pub fn data_dir(&self) -> Result<String, String> {
        let settings = self.settings.as_ref()?;
        if settings.is_on("wal-dir") {
            self.definition.host_path(settings.value("wal-dir"))?;
        }
        self.definition.host_path(settings.value("data-dir"))
    }

    /// The number of its user on the host, unless that is root or unknown.
    fn owner(&self) -> Option<u32> {
        let user = self.definition.user.split(':').next()?.parse().ok();
        user.filter(|user| *user != 0 && !self.definition.maps_users)
    }

    pub fn service(&self) -> ServiceFacts {
        let unit = self.unit.as_ref();
        let active = match (self.status(), unit.map(|unit| unit.active.as_str())) {
            _ if self.runs() => "active",
            ("restarting", _) | (_, Some("active" | "activating")) => "activating",
            _ => "inactive",
        };
        let settings = self.settings.as_ref().ok().filter(|_| self.data_dir().is_ok());
        ServiceFacts {
            exists: true,
            enabled: match unit {
                Some(unit) => matches!(&unit.at_boot[..], "enabled" | "generated"),
                None => self.found.as_ref().is_some_and(|found| found.starts_at_boot),
            },
            active: active.to_owned(),
            pid: self.found.as_ref().map_or(0, |found| found.pid),
            restarts: self.found.as_ref().map_or(0, |found| found.restarts),
            next_start: settings.map(|settings| NextStart {
                user: self.owner().map_or("root".to_owned(), |user| user.to_string()),
                settings: self.definition.settings_on_host(settings),
                ..NextStart::default()
            }),
            data_outside_volumes: self.data_outside_volumes(),
            ..ServiceFacts::default()
        }
    }

    /// How it ended, if the engine keeps starting it.
    pub fn restarting_after(&self) -> Option<String> {
        let found = self
            .found
            .as_ref()
            .filter(|found| found.status == "restarting" && found.restarts > 1)?;
        Some(format!("exit code {}", found.exit_code))
    }

    /// Completes "the container".
    pub fn state(&self) -> String {
        let mut state = match (&self.found, &self.unit) {
            (Some(found), _) if found.status == "exited" => {
                format!("has exited with code {}", found.exit_code)
            }
            (None, Some(unit)) => {
                format!("isn't running, and {}.service is {}", unit.name, unit.active)
            }
            _ => format!("is {}", self.status()),
        };
        if let Some(found) =
            self.found.as_ref().filter(|found| !found.error.is_empty() && !self.runs())
        {
            state += &format!(": {}", truncate(&escape_line(found.error.as_bytes()), 300));
        }
        state
    }

    pub fn facts(&self, is_held: bool) -> ContainerFacts {
        ContainerFacts {
            container: self.container(),
            state: self.state(),
            is_held,
            keeps_owner: self.owner().is_none(),
            network: self.definition.network.clone(),
            twin_options: self.twin_options(),
            image: self.image(),
            has_script: self.needs_evidence(),
            has_data_on_host: self.data_dir().is_ok(),
            data_risk: self.data_risk(),
            stop_problem: self.stop_problem(),
            hold_problem: None,
        }
    }

    fn twin_options(&self) -> Vec<String> {
        let mounts = self.definition.mounts.iter();
        let mounts = mounts.filter_map(|mount| {
            Some(format!("--volume={}:{}", mount.source.as_ref().ok()?, mount.target))
        });
        // The run reads the twin's log, and gives it the member list.
        let is_kept = |flag: &str| {
            FlagClass::of(flag) != FlagClass::Unknown
                && !BOOTSTRAP_FLAGS.contains(&flag)
                && !["log", "enable-log", "discovery", "initial-"]
                    .iter()
                    .any(|start| flag.starts_with(start))
        };
        let settings =
            self.settings.iter().flat_map(Settings::iter).filter(|(flag, _)| is_kept(flag));
        let variables = settings
            .map(|(flag, setting)| format!("--env={}={}", variable_of(flag), setting.value));
        let program = [
            format!("--entrypoint={}etcd", self.definition.program_dir()),
            "--env=ETCD_CONFIG_FILE=".to_owned(),
        ];
        mounts.chain(program).chain(variables).collect()
    }

    /// `other_unit` is the member's unit, if it runs although it starts no container that is known.
    pub fn obstacle(
        &self,
        is_held: bool,
        other_unit: Option<&String>,
    ) -> Option<ContainerObstacle> {
        let name = self.name();
        let engine = &self.definition.engine;
        if self.status() == "paused" {
            return Some(unknown(
                format!("the container {name} is paused"),
                format!("run `{engine} unpause {name}` on the host"),
            ));
        }
        let labels = || self.found.iter().flat_map(|found| &found.labels);
        let orchestrator =
            ORCHESTRATORS.iter().find(|(_, start)| labels().any(|label| label.starts_with(start)));
        let (what, help) = match (&self.settings, self.data_dir(), &self.unit) {
            (Err(why), ..) => match &self.doubt {
                Some(doubt) => (doubt.what.clone(), doubt.help.clone()),
                None => (
                    format!("it is unknown how the container {name} starts etcd: {why}"),
                    "correct that where the container is defined".to_owned(),
                ),
            },
            (_, Err(why), _) => (
                format!("the data of the container {name} can't be reached from its host: {why}"),
                "take a backup while it runs; then define the container with a directory of the host or a local volume for its data, and restore".to_owned(),
            ),
            (_, _, Some(unit)) if unit.at_boot.starts_with("masked") && !is_held => (
                format!("{}.service, which starts the container {name}, is masked", unit.name),
                format!("run `systemctl unmask {}` on the host", unit.name),
            ),
            (_, _, Some(_)) => return None,
            _ if self.found.as_ref()?.is_removed_at_stop => (
                format!("a stop would remove the container {name}, and no unit is known to create it again"),
                "create it without `--rm`".to_owned(),
            ),
            _ => match (orchestrator, other_unit) {
                (Some((tool, _)), _) => (format!("the container {name} belongs to {tool}"), format!("use {tool} to stop and start it; {backups} gives you a snapshot file", backups = BACKUPS.with("get"))),
                (None, unit) => (
                    format!("{}.service runs, and may start the container {name} again", unit?),
                    format!("let the unit call `{engine} run`, `{engine} start` or `{engine} compose up`, or start the container without a unit"),
                ),
            },
        };
        Some(ContainerObstacle { what, help, explains_silence: !self.runs() })
    }
}
