//! The arguments of `docker run` and `podman run`.

use std::collections::BTreeMap;

use super::inspected::{inspect, text, texts, variables, volume_dir};
use super::{ContainerDefinition, ContainerMount, Reference, References, Storage};
use crate::next_start::UNKNOWN;

/// The long options without a value.
const SWITCHES: &str = "detach disable-content-trust env-host http-proxy init interactive no-healthcheck no-hostname no-hosts \
    oom-kill-disable passwd privileged publish-all quiet read-only read-only-tmpfs replace rm rmi rootfs sig-proxy tls-verify tty \
    unsetenv-all use-api-socket";
const SHORT_SWITCHES: [char; 5] = ['d', 'i', 't', 'P', 'q'];

/// Splits off the options, each without its dashes. The rest is the image and its command.
fn options(mut words: &[String]) -> (Vec<(&str, &str)>, &[String]) {
    let mut found = Vec::new();
    while let Some((word, rest)) = words.split_first().filter(|(word, _)| word.starts_with('-')) {
        words = rest;
        let (name, value) = match word.strip_prefix("--") {
            Some(long) => {
                long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)))
            }
            None => {
                let letters = word[1..].trim_start_matches(SHORT_SWITCHES);
                let (name, value) = letters.split_at_checked(1).unwrap_or_default();
                (name, Some(value.trim_start_matches('=')).filter(|value| !value.is_empty()))
            }
        };
        let is_switch = name.is_empty() || SWITCHES.split(' ').any(|switch| switch == name);
        let value = value
            .or_else(|| if is_switch { None } else { words.split_off_first().map(String::as_str) });
        found.push((name, value.unwrap_or_default()));
    }
    (found, words)
}

impl ContainerDefinition {
    /// `words` follow `run`. `environment` is that of the engine's client.
    pub(super) fn of_run(
        engine: &str,
        words: &[String],
        environment: &BTreeMap<String, String>,
        references: &mut References,
    ) -> Option<Self> {
        let (mut options, rest) = options(words);
        let (image, arguments) = rest.split_first()?;
        let described = inspect(Reference::Image(engine.to_owned(), image.clone()), references);
        let gap = described
            .is_none()
            .then(|| format!("the host doesn't have its image, {}", image.replace(UNKNOWN, "...")));
        let config = &described.unwrap_or_default()["Config"];
        let entry_point = options.iter().rfind(|(name, _)| *name == "entrypoint");
        let mut command = match entry_point {
            Some((_, "")) => Vec::new(),
            Some((_, value)) => {
                serde_json::from_str(value).unwrap_or_else(|_| vec![(*value).to_owned()])
            }
            None if arguments.is_empty() => {
                [texts(&config["Entrypoint"]), texts(&config["Cmd"])].concat()
            }
            None => texts(&config["Entrypoint"]),
        };
        command.extend_from_slice(arguments);
        let mut found = Self {
            engine: engine.to_owned(),
            image: image.clone(),
            user: text(&config["User"]),
            variables: variables(config),
            working_dir: text(&config["WorkingDir"]),
            command,
            gap,
            ..Self::default()
        };
        // `--env` wins over the files, wherever it stands.
        options.sort_by_key(|(name, _)| *name != "env-file");
        for (name, value) in options {
            if let Err(why) = found.apply(name, value, environment, references) {
                found.gap.get_or_insert(why);
            }
        }
        let own = found.variables.iter().filter(|(name, _)| name.starts_with("ETCD_"));
        if own.map(|(_, value)| value).chain(&found.command).any(|word| word.contains(UNKNOWN)) {
            found.gap = Some("its unit computes some of etcd's settings at each start".to_owned());
        }
        if found.name.is_empty() {
            found.gap = Some("its unit gives it no fixed `--name`".to_owned());
        }
        let is_named_network = |word: &String| {
            word.starts_with("--network=")
                && !word.contains(':')
                && !matches!(&word[10..], "host" | "none" | "bridge" | "podman")
        };
        if found.network.options.iter().any(is_named_network) {
            found.network.options.push(format!("--network-alias={}", found.name));
        }
        Some(found)
    }

    fn apply(
        &mut self,
        option: &str,
        value: &str,
        environment: &BTreeMap<String, String>,
        references: &mut References,
    ) -> Result<(), String> {
        let known = || match value.contains(UNKNOWN) {
            true => Err(format!("its unit computes the option `{option}` at each start")),
            false => Ok(value),
        };
        match option {
            "name" => known()?.clone_into(&mut self.name),
            "u" | "user" => value.clone_into(&mut self.user),
            "w" | "workdir" => known()?.clone_into(&mut self.working_dir),
            "userns" | "uidmap" | "subuidname" => self.maps_users = value != "host",
            "e" | "env" => self.set_variable(value, environment),
            "env-file" => {
                // Unlike systemd, the engines take quotes as a part of the value.
                for line in references.file(known()?)?.lines() {
                    self.set_variable(line.trim_start(), environment);
                }
            }
            "v" | "volume" => match known()?.split(':').collect::<Vec<_>>()[..] {
                [source, target, ..] => self.mount(source, "", target, references),
                _ => self.mount("", "", value, references),
            },
            "mount" => {
                let fields =
                    Vec::from_iter(known()?.split(',').filter_map(|field| field.split_once('=')));
                let field = |names: &[&str]| {
                    fields
                        .iter()
                        .find(|(name, _)| names.contains(name))
                        .map_or("", |(_, value)| value)
                };
                self.mount(
                    field(&["source", "src"]),
                    field(&["volume-subpath", "subpath"]),
                    field(&["target", "dst", "destination"]),
                    references,
                );
            }
            "tmpfs" => {
                let target = value.split(':').next().unwrap_or(value);
                self.mounts.push(ContainerMount::in_memory(target));
            }
            "net" | "network" => {
                self.network.is_hosts = value == "host";
                self.network.options.push(format!("--network={}", known()?));
            }
            "p" | "publish" => self.network.publish(known()?),
            "network-alias" | "ip" | "ip6" | "add-host" | "dns" | "dns-search" | "pod"
            | "pod-id-file" => {
                self.network.options.push(format!("--{option}={}", known()?));
            }
            "volumes-from" | "rootfs" | "env-host" => {
                return Err(format!("its unit has the option `{option}`, which isn't supported"));
            }
            _ => {}
        }
        Ok(())
    }

    /// A name without a value passes the client's variable on.
    fn set_variable(&mut self, entry: &str, environment: &BTreeMap<String, String>) {
        let inherited = || Some((entry, environment.get(entry)?.as_str()));
        if let Some((name, value)) = entry.split_once('=').or_else(inherited) {
            self.variables.insert(name.to_owned(), value.to_owned());
        }
    }

    fn mount(&mut self, source: &str, subpath: &str, target: &str, references: &mut References) {
        let storage = if source.starts_with('/') {
            Storage::PathOnHost
        } else {
            Storage::from_volume(source)
        };
        let source = match source {
            "" => Err("on a volume that is new at each start".to_owned()),
            path if path.starts_with('/') => Ok(path.to_owned()),
            name => {
                volume_dir(&self.engine, name, references).map(|dir| format!("{dir}/{subpath}"))
            }
        };
        self.mounts.push(ContainerMount { target: target.to_owned(), source, storage });
    }
}
