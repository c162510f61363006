//! The running etcd processes, and how each unit will start etcd next time.

use std::collections::BTreeMap;

use runbook_etcd::{CONFIG_FILE, Format, NextStart, Settings, SettingsFile};
use runbook_model::facts::{EtcdProcess, Launcher};
use runbook_model::installation::BECOME_HELP;

use super::ProbeAnswers;
use super::mounts::path_on_host;
use super::ports::parse_proc_net;
use crate::frame::Frame;
use crate::names::normalize_path;
use crate::probe::systemd_units;

/// The source of settings that were read from a running process.
const RUNNING: &str = "running process";

/// Flags override the environment, so a command line with all of these describes its member.
const MEMBER_FLAGS: [&str; 4] = ["name", "data-dir", "listen-client-urls", "listen-peer-urls"];

/// Frames about etcd that can only be interpreted together.
#[derive(Debug, Default)]
pub(super) struct EtcdFrames {
    directories: BTreeMap<u32, String>,
    /// The mounts of a process in a container, a line `=`, and those of the host.
    pub(super) mounts: BTreeMap<u32, String>,
    /// The ports on which each process with a network of its own listens.
    pub(super) own_networks: BTreeMap<u32, Vec<u16>>,
    /// The processes that are only scripts named `etcd`, which may start a container.
    pub(super) scripts: Vec<u32>,
    /// The output of `systemctl show`, by unit.
    pub(super) units: BTreeMap<String, String>,
    /// Contents of the files that units read settings from, by path.
    files: BTreeMap<String, String>,
    /// Those that the user can't read.
    unreadable: Vec<String>,
    /// Unit files and programs that no longer exist.
    pub(super) removed: Vec<String>,
}

impl ProbeAnswers<'_> {
    /// Reads the working directory and the control group on a line each, then variables, a line
    /// `=`, and the command line with one word per line.
    pub(super) fn read_etcd_process(&mut self, frame: &Frame) {
        let Some(pid) = frame.number(0).and_then(|p| u32::try_from(p).ok()) else {
            return;
        };
        let text = frame.text();
        let mut lines = text.lines();
        let directory = lines.next().unwrap_or_default();
        let group = lines.next().unwrap_or_default();
        let variables = lines.by_ref().take_while(|line| *line != "=");
        let variables: Vec<_> = variables.filter_map(|l| l.split_once('=')).collect();
        if lines.next().is_some_and(|program| program.ends_with("sh")) {
            self.etcd.scripts.push(pid);
        }
        let mut settings =
            Settings::from_flags(lines, RUNNING).or(Settings::from_variables(variables, RUNNING));
        let reads_file = settings.get(CONFIG_FILE).is_some();
        if let Some(path) = settings.get(CONFIG_FILE).map(str::to_owned) {
            settings = Settings::default();
            settings.set(CONFIG_FILE, &path, RUNNING);
        }
        let needs_environment = MEMBER_FLAGS.iter().any(|flag| settings.get(flag).is_none());
        let has_hidden_settings = reads_file || needs_environment && frame.number(1) == Some(1);
        let data_dir = data_dir(&settings, directory).filter(|_| !reads_file);
        // The current time and the process's start, in hundredths of a second.
        let age = || {
            i64::try_from(frame.number(3)?.checked_sub(frame.number(4)?)?)
                .ok()?
                .checked_mul(10)
        };
        self.facts.process_ages_ms.extend(age().map(|ms| (pid, ms)));
        self.etcd.directories.insert(pid, directory.to_owned());
        self.facts.etcd_processes.push(EtcdProcess {
            pid,
            data_dir,
            settings,
            has_hidden_settings,
            launcher: match parse_launcher(group) {
                _ if frame.number(2) == Some(1) => Launcher::RootlessContainer,
                launcher => launcher,
            },
        });
    }

    /// Reads the configuration file of the process in the previous frame. etcd ignores all other
    /// settings then.
    pub(super) fn read_etcd_config(&mut self, text: &str) {
        let Some(process) = self.facts.etcd_processes.last_mut() else {
            return;
        };
        let path = process.settings.get(CONFIG_FILE).unwrap_or_default();
        let path = path.to_owned();
        let file = SettingsFile::new(path.as_str(), Format::ConfigFile, text);
        let Ok(settings) = file.settings() else {
            return;
        };
        (process.settings, process.has_hidden_settings) = (settings, false);
        process.settings.set(CONFIG_FILE, &path, RUNNING);
        let directory = self.etcd.directories.get(&process.pid);
        let directory = directory.map(String::as_str).unwrap_or_default();
        process.data_dir = data_dir(&process.settings, directory);
    }

    /// Reads the mounts of the process in the previous frame, which is in a container.
    pub(super) fn read_etcd_mounts(&mut self, text: &str) {
        if let Some(process) = self.facts.etcd_processes.last() {
            self.etcd.mounts.insert(process.pid, text.to_owned());
        }
    }

    /// Reads the listeners of the process in the previous frame, which has a network of its own.
    pub(super) fn read_etcd_network(&mut self, text: &str) {
        if let Some(process) = self.facts.etcd_processes.last_mut() {
            let ports = parse_proc_net(text).into_iter().map(|(port, _)| port);
            self.etcd.own_networks.insert(process.pid, ports.collect());
            if matches!(process.launcher, Launcher::Unit(_) | Launcher::Other) {
                process.launcher = Launcher::Container(None);
            }
        }
    }

    /// Gives processes in containers the host's paths, once their settings are known.
    pub(super) fn add_paths_on_host(&mut self) {
        for process in &mut self.facts.etcd_processes {
            let mounts = self.etcd.mounts.get(&process.pid);
            let Some((container, host)) = mounts.and_then(|text| text.split_once("\n=\n")) else {
                continue;
            };
            let on_host = |path: &str| {
                let found = path_on_host(path, container, host);
                found.unwrap_or_else(|| path.to_owned())
            };
            process.data_dir = process.data_dir.as_deref().map(on_host);
            let paths = process.settings.iter();
            let paths = paths.filter(|(_, setting)| setting.value.starts_with('/'));
            let paths: Vec<_> = paths
                .map(|(flag, setting)| (flag.to_owned(), setting.clone()))
                .collect();
            for (flag, setting) in paths {
                let settings = &mut process.settings;
                settings.set(&flag, &on_host(&setting.value), &setting.source);
            }
        }
    }

    /// Reads a path on the first line, and the file's content after it.
    pub(super) fn read_settings_file(&mut self, text: &str) {
        if let Some((path, content)) = text.split_once('\n') {
            let files = &mut self.etcd.files;
            files.insert(path.to_owned(), content.to_owned());
        }
    }

    /// Reads a path that the user isn't allowed to read.
    pub(super) fn read_unreadable(&mut self, frame: &Frame) {
        let path = frame.text();
        match frame.tag() {
            "unreadable-file" => self.etcd.unreadable.push(path),
            "unreadable-manifest" => {
                let units = systemd_units(&self.request.services);
                let unit = frame.number(0).and_then(|at| units.get(at));
                let settings = &mut self.facts.unreadable_settings;
                settings.extend(unit.map(|unit| ((*unit).to_owned(), path)));
            }
            _ => {
                // The other facts have the path as it was requested.
                let files = self.request.files.iter().map(|file| &file.path);
                let mut requested = files.chain(&self.request.dirs);
                let found = requested.find(|p| normalize_path(p).is_ok_and(|p| p == path));
                self.facts.unreadable.insert(found.cloned().unwrap_or(path));
            }
        }
    }

    /// Finds out how units will start etcd, once all files are known.
    pub(super) fn add_next_starts(&mut self) {
        for (unit, shown) in &self.etcd.units {
            let Some(service) = self.facts.services.get_mut(unit) else {
                continue;
            };
            let mut unreadable = self.etcd.unreadable.iter();
            if let Some(path) = unreadable.find(|path| shown.contains(path.as_str())) {
                let user = &self.facts.user;
                let why = format!("`{user}` can't read it; {BECOME_HELP}");
                self.facts
                    .unreadable_settings
                    .insert(unit.clone(), path.clone());
                service.problem = Some(format!("{path}: {why}"));
                continue;
            }
            // A stopped member may be about to get them from the run.
            let mut removed = self.etcd.removed.iter().filter(|_| service.pid != 0);
            if let Some(path) = removed.find(|path| shown.contains(path.as_str())) {
                let why = format!("{unit}.service wouldn't start again: put the file back");
                service.problem = Some(format!("{path} no longer exists, so {why}"));
            }
            match NextStart::from_unit(unit, shown, &self.etcd.files) {
                Ok(next_start) => service.next_start = next_start,
                Err(error) => service.problem = Some(error.to_string()),
            }
        }
    }
}

/// None if the process belongs to another user, which hides its working directory.
fn data_dir(settings: &Settings, directory: &str) -> Option<String> {
    let is_known = !directory.is_empty() || settings.get("data-dir").is_some();
    is_known.then(|| settings.data_dir(directory))
}

/// Finds out who started a process from its control group, as `/system.slice/etcd.service`.
fn parse_launcher(group: &str) -> Launcher {
    const ENGINES: [&str; 6] = [
        "docker",
        "containerd",
        "libpod",
        "crio",
        "lxc",
        "machine.slice",
    ];
    let unit = group
        .rsplit('/')
        .find_map(|part| part.strip_suffix(".service"))
        // Whatever a person starts in a shell may be in the unit of the login.
        .filter(|unit| {
            !matches!(
                unit.split('@').next(),
                Some("ssh" | "sshd" | "user" | "getty")
            )
        });
    if group.contains("kubepods") {
        Launcher::Pod
    } else if ENGINES.iter().any(|engine| group.contains(engine)) {
        Launcher::Container(container_id(group))
    } else {
        unit.map_or(Launcher::Other, |unit| Launcher::Unit(unit.to_owned()))
    }
}

/// The first twelve digits of the id in a control group, as `docker ps` and `podman ps` show it.
fn container_id(group: &str) -> Option<String> {
    let is_id = |word: &&str| word.len() == 64 && word.bytes().all(|b| b.is_ascii_hexdigit());
    let id = group.split(['/', '-', '.']).find(is_id)?;
    Some(id[..12].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_launchers_by_control_group() {
        let unit = |name: &str| Launcher::Unit(name.to_owned());
        for (group, launcher) in [
            ("/system.slice/etcd.service", unit("etcd")),
            (
                "/system.slice/system-etcd.slice/etcd@1.service",
                unit("etcd@1"),
            ),
            (
                "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1.slice/cri-containerd-a.scope",
                Launcher::Pod,
            ),
            ("/kubepods/burstable/pod1/a", Launcher::Pod),
            (
                "/system.slice/docker-0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef.scope",
                Launcher::Container(Some("0123456789ab".to_owned())),
            ),
            (
                "/system.slice/etcd.service/libpod-payload-fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210",
                Launcher::Container(Some("fedcba987654".to_owned())),
            ),
            (
                "/machine.slice/libpod-0123.scope/container",
                Launcher::Container(None),
            ),
            ("/user.slice/user-0.slice/session-3.scope", Launcher::Other),
            ("/system.slice/ssh.service", Launcher::Other),
            ("/", Launcher::Other),
        ] {
            assert_eq!(parse_launcher(group), launcher, "{group}");
        }
    }
}
