//! Whether a runbook's own program may stop a member.

use std::path::Path;

use super::{Installation, Runtime};
use crate::action::Action;
use crate::facts::Launcher;

const REBOOTS: [&str; 5] = ["reboot", "shutdown", "poweroff", "halt", "kexec"];
/// A member in a container or in a distribution may end with one of these services.
const SUPERVISORS: [&str; 7] =
    ["containerd", "crio", "docker", "podman", "k3s", "rke2-server", "k0scontroller"];
/// Containers usually outlive a restart of these supervisors.
const KEEP_CONTAINERS: [&str; 3] = ["containerd", "crio", "podman"];
/// The verbs of service managers and container engines that end a process.
const STOPS: [&str; 6] =
    ["stop", "restart", "try-restart", "reload-or-restart", "condrestart", "kill"];

impl Installation<'_> {
    /// The file that the kubelet runs the member from.
    pub fn manifest(&self) -> Option<&str> {
        match self.runtime {
            Runtime::StaticPod(pod) => Some(&pod.manifest),
            _ => None,
        }
    }

    /// The word in a program that shows that it may stop the member: a unit, a file, or a reboot. A
    /// program without such a word may still do so.
    pub fn named_by(&self, program: &Action) -> Option<String> {
        program.program_words().find(|word| {
            let name = word.rsplit('/').next().unwrap_or(word);
            REBOOTS.contains(&name) || self.depends_on_unit(word) || self.has_file(word)
        })
    }

    /// The one of a program's commands that plainly stops the member, even for a moment. Unlike
    /// [`Self::named_by`], this is a reason to refuse a run.
    pub fn stopped_by(&self, commands: &[Vec<String>]) -> Option<String> {
        let mut has_pid = false;
        commands.iter().find_map(|words| {
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            let stops = self.is_stop_command(&words, has_pid);
            has_pid = matches!(words[..], ["pidof" | "pgrep", .., "etcd"]);
            stops.then(|| words.join(" "))
        })
    }

    /// `has_pid`: the command before this one has looked up etcd's process.
    fn is_stop_command(&self, words: &[&str], has_pid: bool) -> bool {
        let (options, operands): (Vec<&str>, Vec<&str>) =
            words.iter().partition(|word| word.starts_with('-'));
        let has = |names: &[&str]| {
            options.iter().any(|option| names.contains(&option.split('=').next().unwrap_or(option)))
        };
        let is_unit = |name: &&str| self.ends_with_unit(name);
        let is_vital = |path: &&str| {
            self.manifest() == Some(path) || Path::new(path) == Path::new(&self.spec.data_dir)
        };
        match &operands[..] {
            _ if has(&["--help", "--dry-run", "--user", "--host", "--machine"]) => false,
            ["shutdown", ..] => !has(&["-c", "-k", "--show"]),
            ["kexec", ..] => has(&["-e", "--exec"]),
            [verb, ..] | ["systemctl", verb] if REBOOTS.contains(verb) => true,
            ["systemctl", "disable" | "mask", units @ ..] => {
                has(&["--now"]) && units.iter().any(is_unit)
            }
            ["docker" | "podman" | "nerdctl", "compose" | "container", verb, units @ ..]
            | [
                "systemctl" | "docker" | "docker-compose" | "podman" | "nerdctl",
                verb,
                units @ ..,
            ] => (STOPS.contains(verb) || *verb == "rm") && units.iter().any(is_unit),
            ["pkill" | "killall", .., "etcd"] => !has(&["-0"]),
            ["kill"] | ["kill", "_"] => has_pid && !has(&["-0"]),
            ["rm" | "mv", paths @ ..] => paths.iter().any(is_vital),
            ["sed", .., path] => has(&["-i", "--in-place"]) && is_vital(path),
            ["cp", .., path] => self.manifest() == Some(path),
            ["service", unit, verb] | [unit @ "etcd", verb] => {
                STOPS.contains(verb) && is_unit(unit)
            }
            _ => false,
        }
    }

    /// Whether the member ends if this unit or container is stopped.
    pub(super) fn ends_with_unit(&self, name: &str) -> bool {
        self.depends_on_unit(name) && !KEEP_CONTAINERS.contains(&name.trim_end_matches(".service"))
    }

    /// Whether it's the member's own unit or container, or what runs that container.
    pub(super) fn depends_on_unit(&self, name: &str) -> bool {
        let name = name.trim_end_matches(".service");
        let launcher = self.process.map(|process| &process.launcher);
        let is_supervised = !matches!(self.runtime, Runtime::Unit | Runtime::Process);
        ["etcd", &self.spec.unit].contains(&name)
            || matches!(launcher, Some(Launcher::Unit(unit)) if unit == name)
            || self.facts.container.as_ref().is_some_and(|found| {
                let container = &found.container;
                let mut units = container.unit.iter().chain(&container.compose_units);
                container.name == name || units.any(|unit| unit == name)
            })
            || is_supervised && SUPERVISORS.contains(&name)
    }

    fn has_file(&self, path: &str) -> bool {
        let spec = self.spec;
        let path = Path::new(path);
        let mut own = spec.data_dirs();
        own.extend([spec.config.clone(), spec.pki_dir.clone(), spec.run_dir()]);
        own.extend(spec.settings_files.iter().cloned());
        own.iter().any(|own| path.starts_with(own))
            || self.manifest().is_some_and(|file| Path::new(file).parent() == Some(path))
    }
}

impl Action {
    /// Whether a program has a word for ending any process.
    pub fn mentions_stop(&self) -> bool {
        self.program_words().any(|word| {
            let name = word.rsplit('/').next().unwrap_or(&word);
            STOPS.contains(&name) || REBOOTS.contains(&name) || ["pkill", "killall"].contains(&name)
        })
    }

    /// What a program and its values mention outside of comments.
    pub fn program_words(&self) -> impl Iterator<Item = String> + use<> {
        match self {
            Action::Shell { script, env, .. } => runbook_text::shell::mentions(script, env),
            _ => Vec::new(),
        }
        .into_iter()
    }
}
