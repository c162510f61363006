//! What would go wrong if a container is stopped or removed.

use runbook_etcd::Storage;
use runbook_model::container::ContainerProblem;
use runbook_model::facts::{DataOutsideVolumes, Volume};

use super::candidate::Candidate;

const DEFINE_VOLUME: &str = "take a backup now; then define the container with a named volume or a directory of the host for its data, and restore";

impl Candidate {
    /// How ordinary work with the container would delete etcd's data.
    pub fn data_risk(&self) -> Option<ContainerProblem> {
        let settings = self.settings.as_ref().ok()?;
        let flags = ["data-dir", "wal-dir"].into_iter();
        let mut dirs = flags.filter(|flag| settings.is_on(flag));
        dirs.find_map(|flag| self.risk_of(settings.value(flag)))
    }

    pub fn data_outside_volumes(&self) -> Option<DataOutsideVolumes> {
        let data_dir = self.settings.as_ref().ok()?.get("data-dir")?;
        if self.definition.storage_of(data_dir) != Storage::Layer {
            return None;
        }
        let volumes = self.definition.mounts.iter().filter_map(|mount| {
            Some(Volume { on_host: mount.source.clone().ok()?, mounted_at: mount.target.clone() })
        });
        Some(DataOutsideVolumes { data_dir: data_dir.to_owned(), volumes: volumes.collect() })
    }

    fn risk_of(&self, dir: &str) -> Option<ContainerProblem> {
        let project = self.found.as_ref().and_then(|found| found.compose.as_ref());
        let removal = match project {
            Some(_) => "`docker compose down`",
            None => "removing the container",
        };
        let what = match self.definition.storage_of(dir) {
            Storage::Layer => format!("isn't on a volume: {removal} deletes it"),
            Storage::Memory => "is in memory, not on a volume: every stop deletes it".to_owned(),
            Storage::AnonymousVolume => {
                format!("is on an anonymous volume: after {removal}, etcd starts empty")
            }
            // Compose doesn't remove the volumes that it didn't create.
            Storage::Volume(name) if name.starts_with(&format!("{}_", project?.name)) => {
                let unit = self.compose_units.iter().find(|unit| unit.removes_volumes)?;
                return Some(ContainerProblem {
                    what: format!(
                        "its data is on the volume {name}, which {}.service deletes with `compose down -v`",
                        unit.name
                    ),
                    help: "remove `-v` from that command, and run `systemctl daemon-reload`"
                        .to_owned(),
                });
            }
            Storage::Volume(_) | Storage::PathOnHost => return None,
        };
        Some(ContainerProblem {
            what: format!("its data in {dir} {what}"),
            help: DEFINE_VOLUME.to_owned(),
        })
    }

    /// Why a stop of the container would do harm.
    pub fn stop_problem(&self) -> Option<ContainerProblem> {
        let mut units = self.compose_units.iter();
        let unit = &units.find(|unit| unit.aborts && unit.has_process)?.name;
        Some(ContainerProblem {
            what: format!(
                "{unit}.service has told Compose to stop all containers as soon as {} exits",
                self.name()
            ),
            help: format!(
                "remove `--abort-on-container-exit` or `--exit-code-from` from the unit, and restart it; or run `systemctl stop {unit}`, and then `docker compose create`"
            ),
        })
    }

    /// Why a stop can't outlast a reboot, on a host whose Podman can't change restart policies.
    pub fn fixed_policy_problem(&self) -> Option<ContainerProblem> {
        let found = self.found.as_ref()?;
        (found.has_restart_policy && self.definition.engine == "podman").then(|| ContainerProblem {
            what: format!(
                "podman-restart.service would start the container {} at boot, and Podman before 5.1 has no `update --restart`",
                self.name()
            ),
            help: "run `systemctl disable podman-restart` before the run and enable it afterward, or upgrade Podman".to_owned(),
        })
    }
}
