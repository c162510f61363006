//! The running etcd processes.

mod mounts;

use std::collections::BTreeMap;

use runbook_etcd::{CONFIG_FILE, Format, Settings, SettingsFile, absolute_path};
use runbook_model::facts::{EtcdProcess, Launcher};

use self::mounts::path_on_host;
use super::ProbeAnswers;
use super::network::parse_proc_net;
use crate::frame::Frame;

pub(super) const SCRIPTS: &str = include_str!("processes.sh");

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
}

pub(super) fn calls(calls: &mut String) {
    calls.push_str("etcds\n");
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "etcd" => answers.read_etcd_process(frame),
        "etcd-config" => answers.read_etcd_config(&frame.text()),
        "etcd-mounts" => answers.read_etcd_mounts(&frame.text()),
        "etcd-network" => answers.read_etcd_network(&frame.text()),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    /// Reads the working directory and the control group on a line each, then variables, a line
    /// `=`, and the command line with one word per line.
    fn read_etcd_process(&mut self, frame: &Frame) {
        let [pid, hides_variables, is_rootless, now, started] = frame.arguments();
        let Some(pid) = pid.number() else {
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
        if let Some(mut path) = settings.get(CONFIG_FILE).map(str::to_owned) {
            // The working directory of another user's process can't be read.
            if !directory.is_empty() {
                path = absolute_path(&path, directory);
            }
            settings = Settings::default();
            settings.set(CONFIG_FILE, &path, RUNNING);
        }
        let needs_environment = MEMBER_FLAGS.iter().any(|flag| settings.get(flag).is_none());
        let has_hidden_settings = reads_file || needs_environment && hides_variables.is_set();
        let data_dir = data_dir(&settings, directory).filter(|_| !reads_file);
        // Empty settings mean that none could be read. This etcd was read, and has only defaults.
        if settings.is_empty() && !has_hidden_settings {
            let name = settings.value("name").to_owned();
            settings.set("name", &name, RUNNING);
        }
        // The current time and the process's start, in hundredths of a second.
        let age = || {
            i64::try_from(now.number::<u64>()?.checked_sub(started.number()?)?)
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
                _ if is_rootless.is_set() => Launcher::RootlessContainer,
                launcher => launcher,
            },
        });
    }

    /// Reads the configuration file of the process in the previous frame. etcd ignores all other
    /// settings then.
    fn read_etcd_config(&mut self, text: &str) {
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
    fn read_etcd_mounts(&mut self, text: &str) {
        if let Some(process) = self.facts.etcd_processes.last() {
            self.etcd.mounts.insert(process.pid, text.to_owned());
        }
    }

    /// Reads the listeners of the process in the previous frame, which has a network of its own.
    fn read_etcd_network(&mut self, text: &str) {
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
            let paths: Vec<_> =
                paths.map(|(flag, setting)| (flag.to_owned(), setting.clone())).collect();
            for (flag, setting) in paths {
                let settings = &mut process.settings;
                settings.set(&flag, &on_host(&setting.value), &setting.source);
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
    const ENGINES: [&str; 6] = ["docker", "containerd", "libpod", "crio", "lxc", "machine.slice"];
    let unit = group
        .rsplit('/')
        .find_map(|part| part.strip_suffix(".service"))
        // Whatever a person starts in a shell may be in the unit of the login.
        .filter(|unit| !matches!(unit.split('@').next(), Some("ssh" | "sshd" | "user" | "getty")));
    // Without `cgroupsPerQOS`, containerd names the group after the kubelet's namespace.
    if group.contains("kubepods") || group.starts_with("/k8s.io/") {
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
            ("/k8s.io/0123456789abcdef", Launcher::Pod),
            ("/system.slice/system-etcd.slice/etcd@1.service", unit("etcd@1")),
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
            ("/machine.slice/libpod-0123.scope/container", Launcher::Container(None)),
            ("/user.slice/user-0.slice/session-3.scope", Launcher::Other),
            ("/system.slice/ssh.service", Launcher::Other),
            ("/", Launcher::Other),
        ] {
            assert_eq!(parse_launcher(group), launcher, "{group}");
        }
    }
}
