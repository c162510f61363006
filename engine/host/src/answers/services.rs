//! systemd units, and services that run as plain processes.

use runbook_model::facts::ServiceFacts;

use super::ProbeAnswers;
use crate::frame::Frame;
use crate::probe::systemd_units;

impl ProbeAnswers<'_> {
    pub(super) fn read_units(&mut self, text: &str) {
        let units = systemd_units(&self.request.services);
        for (unit, block) in units.into_iter().zip(text.split("\n\n")) {
            let value = |key: &str| {
                block
                    .lines()
                    .find_map(|l| l.strip_prefix(key)?.strip_prefix('='))
                    .unwrap_or_default()
            };
            let sources = [value("FragmentPath")]
                .into_iter()
                .chain(value("DropInPaths").split_whitespace());
            let facts = ServiceFacts {
                exists: value("LoadState") != "not-found",
                enabled: false,
                active: value("ActiveState").to_owned(),
                pid: value("MainPID").parse().unwrap_or(0),
                restarts: value("NRestarts").parse().unwrap_or(0),
                has_dynamic_user: value("DynamicUser") == "yes",
                lacks_reload: value("CanReload") == "no",
                sources: sources
                    .filter(|s| !s.is_empty())
                    .map(str::to_owned)
                    .collect(),
                ..ServiceFacts::default()
            };
            self.etcd.units.insert(unit.to_owned(), block.to_owned());
            self.facts.services.insert(unit.to_owned(), facts);
        }
    }

    /// Reads the output of `systemctl is-enabled`, one line per unit.
    pub(super) fn read_enabled(&mut self, text: &str) {
        let units = systemd_units(&self.request.services);
        for (unit, state) in units.into_iter().zip(text.lines()) {
            let enabled = matches!(
                state,
                "enabled" | "enabled-runtime" | "static" | "alias" | "generated"
            );
            if let Some(facts) = self.facts.services.get_mut(unit) {
                facts.enabled = enabled;
            }
        }
    }

    pub(super) fn read_unloaded_files(&mut self, frame: &Frame) {
        if let Some(service) = self.service_of(frame) {
            service.unloaded_files = frame.text().lines().map(str::to_owned).collect();
        }
    }

    /// The unit or static pod whose index a frame has.
    pub(super) fn service_of(&mut self, frame: &Frame) -> Option<&mut ServiceFacts> {
        let units = systemd_units(&self.request.services);
        self.facts.services.get_mut(*units.get(frame.number(0)?)?)
    }

    pub(super) fn read_process(&mut self, frame: &Frame) {
        let Some(query) = frame.number(0).and_then(|at| self.request.services.get(at)) else {
            return;
        };
        let running = frame.number(2) == Some(1);
        let facts = ServiceFacts {
            exists: frame.number(1) == Some(1),
            active: if running { "active" } else { "inactive" }.to_owned(),
            pid: if running {
                frame
                    .number(3)
                    .and_then(|p| u32::try_from(p).ok())
                    .unwrap_or(0)
            } else {
                0
            },
            ..ServiceFacts::default()
        };
        self.facts.services.insert(query.unit.clone(), facts);
    }
}
