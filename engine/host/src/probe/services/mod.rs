//! systemd's units, how each will start etcd next time, and services that run as plain processes.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_etcd::NextStart;
use runbook_model::facts::{ServiceFacts, ServiceQuery};
use runbook_model::host::ServiceManager;
use runbook_model::installation::BECOME_HELP;
use runbook_model::systemd::unit_name;

use super::calls::call;
use super::{NamedFiles, ProbeAnswers};
use crate::frame::Frame;
use crate::names::{check_name, normalize_path};
use crate::quote::{NulByte, word, words};

pub(super) const SCRIPTS: &str = include_str!("services.sh");

/// Frames about units, which can only be interpreted together.
#[derive(Debug, Default)]
pub(super) struct UnitFrames {
    /// The output of `systemctl show`, by unit.
    pub(super) shown: BTreeMap<String, String>,
    /// Contents of the files that units read settings from, by path.
    files: BTreeMap<String, String>,
    /// The real paths of those that are links.
    links: BTreeMap<String, String>,
    /// Those that the user can't read.
    unreadable: Vec<String>,
    /// Those that the host has looked for in vain.
    absent: Vec<String>,
    /// Unit files and programs that no longer exist.
    removed: Vec<String>,
}

impl UnitFrames {
    /// The units' configuration files that the host hasn't looked for.
    pub(super) fn unread_config_files(&self) -> impl Iterator<Item = String> {
        let units = self.shown.keys();
        let paths = units.filter_map(|unit| self.config_file(unit));
        paths.filter(|path| self.is_unread(path))
    }

    fn config_file(&self, unit: &str) -> Option<String> {
        NextStart::config_file_of_unit(unit, self.shown.get(unit)?, &self.files)
    }

    fn is_unread(&self, path: &String) -> bool {
        !self.files.contains_key(path)
            && !self.unreadable.contains(path)
            && !self.absent.contains(path)
    }

    fn read_link(&mut self, text: &str) {
        if let Some((link, real)) = text.split_once('\n')
            && let Some(content) = self.files.get(link).cloned()
            // The extension tells a file's format, and spaces separate systemd's paths.
            && Path::new(link).extension() == Path::new(real).extension()
            && !real.contains(char::is_whitespace)
        {
            self.files.insert(real.to_owned(), content);
            self.links.insert(link.to_owned(), real.to_owned());
        }
    }

    /// A unit's properties with the real paths of its linked unit files, so that runs read and edit
    /// those, and the links stay.
    fn with_real_paths(&self, shown: &str) -> String {
        let lines = shown.lines().map(|line| match line.split_once('=') {
            Some((key @ ("FragmentPath" | "DropInPaths"), paths)) => {
                let real =
                    paths.split(' ').map(|path| self.links.get(path).map_or(path, String::as_str));
                format!("{key}={}", real.collect::<Vec<_>>().join(" "))
            }
            _ => line.to_owned(),
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

pub(super) fn calls(
    calls: &mut String,
    queries: &[ServiceQuery],
    named: &NamedFiles,
) -> Result<(), NulByte> {
    let units: Vec<String> = systemd_units(queries).iter().map(|unit| unit_name(unit)).collect();
    if !queries.is_empty() {
        calls.push_str("versions\n");
    }
    call(calls, "units", &units)?;
    if !units.is_empty() {
        for path in &named.config_files {
            calls.push_str(&format!("settings_file {}\n", word(path)?));
        }
    }
    let names: Vec<String> = systemd_units(queries).into_iter().map(str::to_owned).collect();
    call(calls, "static_pods", &names)?;
    for (at, query) in queries.iter().enumerate() {
        let (ServiceManager::Process, Some(run_dir)) = (query.manager, &query.run_dir) else {
            continue;
        };
        if let (Ok(run_dir), Ok(unit)) = (normalize_path(run_dir), check_name("unit", &query.unit))
        {
            calls.push_str(&format!("plain_process {at} {}\n", words([run_dir.as_str(), unit])?));
        }
    }
    Ok(())
}

/// The systemd units among the queries, in the order in which the program reads them.
pub(super) fn systemd_units(queries: &[ServiceQuery]) -> Vec<&str> {
    let of_systemd = queries.iter().filter(|q| q.manager == ServiceManager::Systemd);
    of_systemd.filter_map(|q| check_name("unit", &q.unit).ok()).collect()
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "units" => answers.read_units(&frame.text()),
        "at-boot" => answers.read_enabled(&frame.text()),
        "unloaded-files" => answers.read_unloaded_files(frame),
        "settings-file" => answers.read_settings_file(&frame.text()),
        "settings-link" => answers.units.read_link(&frame.text()),
        "unreadable-file" => answers.units.unreadable.push(frame.text()),
        "absent-file" => answers.units.absent.push(frame.text()),
        "removed-file" => answers.units.removed.push(frame.text()),
        "process" => answers.read_process(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_units(&mut self, text: &str) {
        let units = systemd_units(&self.request.services);
        for (unit, block) in units.into_iter().zip(text.split("\n\n")) {
            let value = |key: &str| {
                block
                    .lines()
                    .find_map(|l| l.strip_prefix(key)?.strip_prefix('='))
                    .unwrap_or_default()
            };
            let sources =
                [value("FragmentPath")].into_iter().chain(value("DropInPaths").split_whitespace());
            let facts = ServiceFacts {
                exists: value("LoadState") != "not-found",
                enabled: false,
                active: value("ActiveState").to_owned(),
                pid: value("MainPID").parse().unwrap_or(0),
                restarts: value("NRestarts").parse().unwrap_or(0),
                has_dynamic_user: value("DynamicUser") == "yes",
                lacks_reload: value("CanReload") == "no",
                sources: sources.filter(|s| !s.is_empty()).map(str::to_owned).collect(),
                ..ServiceFacts::default()
            };
            self.units.shown.insert(unit.to_owned(), block.to_owned());
            self.facts.services.insert(unit.to_owned(), facts);
        }
    }

    /// Reads the output of `systemctl is-enabled`, one line per unit.
    fn read_enabled(&mut self, text: &str) {
        let units = systemd_units(&self.request.services);
        for (unit, state) in units.into_iter().zip(text.lines()) {
            let enabled =
                matches!(state, "enabled" | "enabled-runtime" | "static" | "alias" | "generated");
            if let Some(facts) = self.facts.services.get_mut(unit) {
                facts.enabled = enabled;
            }
        }
    }

    fn read_unloaded_files(&mut self, frame: &Frame) {
        if let Some(service) = self.service_of(frame) {
            service.unloaded_files = frame.text().lines().map(str::to_owned).collect();
        }
    }

    /// The unit or static pod whose index a frame has.
    pub(super) fn service_of(&mut self, frame: &Frame) -> Option<&mut ServiceFacts> {
        let units = systemd_units(&self.request.services);
        self.facts.services.get_mut(*frame.subject(&units)?)
    }

    fn read_process(&mut self, frame: &Frame) {
        let Some(query) = frame.subject(&self.request.services) else {
            return;
        };
        let [_, has_directory, is_running, pid] = frame.arguments();
        let mut facts = ServiceFacts {
            exists: has_directory.is_set(),
            active: "inactive".to_owned(),
            ..ServiceFacts::default()
        };
        if is_running.is_set() {
            facts.active = "active".to_owned();
            facts.pid = pid.number().unwrap_or(0);
        }
        self.facts.services.insert(query.unit.clone(), facts);
    }

    /// Reads a path on the first line, and the file's content after it.
    fn read_settings_file(&mut self, text: &str) {
        if let Some((path, content)) = text.split_once('\n') {
            let files = &mut self.units.files;
            files.insert(path.to_owned(), content.to_owned());
        }
    }

    /// Finds out how units will start etcd, once all files are known.
    pub(super) fn add_next_starts(&mut self) {
        for (unit, shown) in &self.units.shown {
            let Some(service) = self.facts.services.get_mut(unit) else {
                continue;
            };
            let config_file = self.units.config_file(unit);
            let is_its = |path: &&String| {
                shown.contains(path.as_str()) || config_file.as_ref() == Some(path)
            };
            if let Some(path) = self.units.unreadable.iter().find(is_its) {
                let user = &self.facts.user;
                let why = format!("`{user}` can't read it; {BECOME_HELP}");
                self.facts.unreadable_settings.insert(unit.clone(), path.clone());
                service.problem = Some(format!("{path}: {why}"));
                continue;
            }
            if let Some(path) = config_file.filter(|path| self.units.is_unread(path)) {
                service.problem = Some(format!(
                    "{path}: {unit}.service reads this file, but runbook hasn't read it"
                ));
                continue;
            }
            // A stopped member may be about to get them from the run.
            let mut removed = self.units.removed.iter().filter(|_| service.pid != 0);
            if let Some(path) = removed.find(|path| shown.contains(path.as_str())) {
                let why = format!("{unit}.service wouldn't start again: put the file back");
                service.problem = Some(format!("{path} no longer exists, so {why}"));
            }
            let shown = self.units.with_real_paths(shown);
            match NextStart::from_unit(unit, &shown, &self.units.files) {
                Ok(next_start) => service.next_start = next_start,
                Err(error) => service.problem = Some(error.to_string()),
            }
        }
    }
}
