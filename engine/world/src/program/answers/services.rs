//! systemd units, and services that run as plain processes.

use std::collections::BTreeMap;

use runbook_etcd::{CONFIG_FILE, Format, NextStart, SettingsError, SettingsFile, StaticPod};
use runbook_model::facts::{FileFacts, FileKind, ServiceFacts, StaticPodFacts, sha256};

use super::ProbeAnswers;
use crate::frame::Frame;
use crate::program::probe::systemd_units;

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

    /// Reads the kubelet's directory, the manifest's path, and its mode and owner, on a line each,
    /// and then the manifest.
    ///
    /// A unit of the same name is used only if it's running: next to a static pod, it is usually
    /// left over from a package.
    pub(super) fn read_static_pod(&mut self, frame: &Frame) {
        let units = systemd_units(&self.request.services);
        let unit = frame.number(0).and_then(|at| units.get(at).copied());
        let text = frame.text();
        let mut parts = text.splitn(4, '\n');
        let mut line = || parts.next().unwrap_or_default();
        let (manifests, path, access, content) = (line(), line(), line(), line());
        let (Some(unit), Some((dir, name))) = (unit, path.rsplit_once('/')) else {
            return;
        };
        let service = self.facts.services.get(unit);
        if service.is_some_and(ServiceFacts::is_running) {
            return;
        }
        let pod = StaticPodFacts {
            manifest: format!("{manifests}/{name}"),
            moved_to: (dir != manifests).then(|| dir.to_owned()),
            copies: Vec::new(),
        };
        self.manifest = Some(SettingsFile::new(path, Format::Manifest, content));
        let is_active = pod.moved_to.is_none();
        let next_start = read_manifest(&pod.manifest, content);
        let problem = next_start.as_ref().err().map(ToString::to_string);
        let is_etcd = next_start.is_ok();
        let facts = ServiceFacts {
            exists: true,
            enabled: is_active,
            active: if is_active { "active" } else { "inactive" }.to_owned(),
            next_start: next_start.ok(),
            problem,
            static_pod: Some(pod),
            ..ServiceFacts::default()
        };
        self.etcd.units.remove(unit);
        self.facts.services.insert(unit.to_owned(), facts);
        let mut access = access.split(' ');
        let mut word = || access.next().unwrap_or_default();
        let file = FileFacts {
            kind: FileKind::File,
            mode: u32::from_str_radix(word(), 8).unwrap_or(0o600),
            owner: word().to_owned(),
            group: word().to_owned(),
            size: content.len() as u64,
            sha256: Some(sha256(content.as_bytes())),
            // Manifests of other pods may have secrets.
            content: is_etcd.then(|| content.to_owned()),
            ..FileFacts::default()
        };
        self.facts.files.insert(path.to_owned(), file);
    }

    /// Reads the path of another file in the kubelet's directory on the first line, and then its text.
    pub(super) fn read_other_manifest(&mut self, frame: &Frame) {
        let text = frame.text();
        let (path, content) = text.split_once('\n').unwrap_or_default();
        let other = SettingsFile::new(path, Format::Manifest, content);
        let is_copy = self
            .manifest
            .as_ref()
            .is_some_and(|m| m.is_same_pod(&other));
        let service = self.service_of(frame).filter(|_| is_copy);
        if let Some(pod) = service.and_then(|service| service.static_pod.as_mut()) {
            pod.copies.push(path.to_owned());
        }
    }

    pub(super) fn read_unloaded_files(&mut self, frame: &Frame) {
        if let Some(service) = self.service_of(frame) {
            service.unloaded_files = frame.text().lines().map(str::to_owned).collect();
        }
    }

    /// The unit or static pod whose index a frame has.
    fn service_of(&mut self, frame: &Frame) -> Option<&mut ServiceFacts> {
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

/// How a static pod starts etcd.
fn read_manifest(path: &str, text: &str) -> Result<NextStart, SettingsError> {
    let manifest = SettingsFile::new(path, Format::Manifest, text);
    let next = NextStart::from_manifest(&manifest, &BTreeMap::new())?;
    if let Some(file) = next.settings.get(CONFIG_FILE) {
        return Err(SettingsError {
            place: path.to_owned(),
            reason: format!("the pod reads its settings from {file}"),
        });
    }
    StaticPod::read(&manifest)?.check_paths(&next.settings)?;
    Ok(next)
}
