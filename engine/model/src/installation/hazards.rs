//! What would go wrong if a member stopped or started now.

use runbook_etcd::{BOOTSTRAP_FLAGS, FlagClass, Settings};

use super::urls::{LISTEN_FLAGS, addresses_in};
use super::{Installation, Runtime};
use crate::facts::StaticPodFacts;
use crate::guard::Verdict;
use crate::host::HostName;
use crate::shell::quote;
use crate::units::time;

const RELOAD: &str = "systemctl daemon-reload";

/// Something on a host that would do harm, or make a run fail halfway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    pub host: HostName,
    /// With the file and the line, where there is one.
    pub what: String,
    pub help: String,
    /// A shell command that removes the hazard, if root runs it on the host.
    pub command: Option<String>,
}

impl Hazard {
    fn removed_by(self, command: Option<String>) -> Self {
        Self { command, ..self }
    }

    /// The refusal for these hazards, if there are any.
    pub fn verdict(hazards: &[Self]) -> Option<Verdict> {
        let mut whats = Vec::new();
        let mut helps = Vec::new();
        for Self { host, what, help, .. } in hazards {
            whats.push(format!("`{host}`: {what}"));
            if !helps.contains(&help.as_str()) {
                helps.push(help.as_str());
            }
        }
        (!hazards.is_empty())
            .then(|| Verdict::Violated { observed: whats.join("; "), help: Some(helps.join("; ")) })
    }

    /// The kubelet runs every file in its directory whose name doesn't start with a dot.
    pub(super) fn of_pod(host: &HostName, pod: &StaticPodFacts) -> Option<Self> {
        if pod.moved_by_hand.len() > 1 {
            let files = pod.moved_by_hand.iter();
            let files: Vec<_> =
                files.map(|file| format!("{} ({})", file.path, time(file.modified_s))).collect();
            return Some(Self {
                host: host.clone(),
                what: format!(
                    "{} was moved away, and its copies differ: {}",
                    pod.manifest,
                    files.join(", ")
                ),
                help: pod.how_to_choose(),
                command: None,
            });
        }
        (!pod.copies.is_empty()).then(|| Self {
            host: host.clone(),
            what: format!(
                "the pod of {} is also in {}, which the kubelet may run instead",
                pod.manifest,
                pod.copies.join(" and ")
            ),
            help: "move copies of manifests out of the kubelet's directory".to_owned(),
            command: Some(format!(
                "mv --backup=numbered -t /root {}",
                pod.copies.iter().map(|path| quote(path)).collect::<Vec<_>>().join(" ")
            )),
        })
    }
}

impl Installation<'_> {
    /// What would do harm at the member's next start.
    pub fn hazards(&self) -> Vec<Hazard> {
        let settings = self.start_settings();
        let flags = settings.iter();
        let dangerous = flags.filter(|(flag, _)| {
            FlagClass::of(flag) == FlagClass::Dangerous && settings.is_on(flag)
        });
        let dangerous = dangerous.map(|(flag, setting)| {
            self.hazard(
                format!(
                    "{} sets `{flag}`: at its next start, the member throws all others out of the cluster",
                    self.current_place(&setting.source)
                ),
                format!("remove `{flag}` from that file, and from `etcd_extra` if it is there; it is only for a single start"),
            ).removed_by(turn_off(flag, &self.current_place(&setting.source)))
        });
        let mut found: Vec<_> = dangerous.collect();
        found.extend(match self.runtime {
            Runtime::Unit => self.unloaded_unit(),
            Runtime::StaticPod(pod) => Hazard::of_pod(&self.spec.host, pod),
            Runtime::Process
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => None,
        });
        found
    }

    /// systemd reports the unit as it was loaded, but a reload or a reboot brings the one on disk.
    fn unloaded_unit(&self) -> Option<Hazard> {
        let files = &self.service()?.unloaded_files;
        (!files.is_empty()).then(|| {
            self.hazard(
                format!(
                    "{} changed since systemd loaded {}.service, so it is unknown how etcd starts next time",
                    files.join(" or "),
                    self.spec.unit
                ),
                "check that the change is wanted, and run `systemctl daemon-reload` on that host",
            ).removed_by(Some(RELOAD.to_owned()))
        })
    }

    /// Why etcd would exit at its next start.
    pub(crate) fn start_failures(&self) -> Vec<Hazard> {
        let settings = self.start_settings();
        let failures = [
            self.missing_address(&settings),
            self.two_bootstraps(&settings),
            self.bad_timing(&settings),
        ];
        failures.into_iter().flatten().collect()
    }

    fn missing_address(&self, settings: &Settings) -> Option<Hazard> {
        let known = &self.facts.addresses;
        let (flag, address) = LISTEN_FLAGS.iter().find_map(|flag| {
            let mut addresses = addresses_in(settings, flag);
            Some((flag, addresses.find(|address| !known.contains(address))?))
        })?;
        let spec = self.spec;
        let is_advertised = [&*spec.address, spec.peer_address()].contains(&&*address.to_string());
        let help = if spec.former_addresses.contains(&address) {
            format!(
                "correct the address in that file, or let `restore.etcdrb` move the member to {}",
                spec.address
            )
        } else if spec.listen_address.is_some() && self.settings.is_ours() {
            "give the host that address, or set `etcd_nat_listen_address` to one that it has"
                .to_owned()
        } else if is_advertised && self.settings.is_ours() {
            "if the host is behind NAT, set `etcd_nat_listen_address=0.0.0.0` in the inventory, or its private address; \
             otherwise give the host that address again, or set `etcd_address` to one that it has".to_owned()
        } else {
            "give the host that address again, or set `etcd_address` to one that it has".to_owned()
        };
        let place = settings.source(flag)?;
        let what = format!(
            "etcd wouldn't start: {place} makes it listen on {address}, which the host doesn't have"
        );
        (!known.is_empty()).then(|| self.hazard(what, help))
    }

    fn two_bootstraps(&self, settings: &Settings) -> Option<Hazard> {
        let set = BOOTSTRAP_FLAGS.iter().filter(|flag| settings.is_on(flag));
        let set = set.filter_map(|flag| Some(format!("`{flag}` ({})", settings.source(flag)?)));
        let set: Vec<_> = set.collect();
        (set.len() > 1).then(|| {
            self.hazard(
                format!("etcd wouldn't start with both {}", set.join(" and ")),
                "remove all but one of these settings: a member that has data needs none of them",
            )
        })
    }

    fn bad_timing(&self, settings: &Settings) -> Option<Hazard> {
        let ms = |flag, default| {
            settings.get(flag).map_or(Some(default), |text| text.parse::<u64>().ok())
        };
        let heartbeat = ms("heartbeat-interval", 100)?;
        let election = ms("election-timeout", 1000)?;
        let what = format!(
            "etcd wouldn't start with `heartbeat-interval={heartbeat}` and `election-timeout={election}`"
        );
        let help = "`election-timeout` must be at least five heartbeats and at most 50000: set both in one step";
        (heartbeat == 0 || election / 5 < heartbeat || election > 50_000)
            .then(|| self.hazard(what, help))
    }

    /// The settings that no supported version of etcd has, each with its place.
    pub fn unknown_settings(&self) -> Vec<String> {
        let settings = self.start_settings();
        let unknown = settings.iter();
        let unknown = unknown.filter(|(flag, _)| FlagClass::of(flag) == FlagClass::Unknown);
        unknown.map(|(flag, setting)| format!("`{flag}` ({})", setting.source)).collect()
    }

    /// A setting's source names the manifest in the kubelet's directory, even if it was moved away.
    fn current_place(&self, source: &str) -> String {
        if let Runtime::StaticPod(pod) = self.runtime {
            source.replacen(&pod.manifest, &pod.path(), 1)
        } else {
            source.to_owned()
        }
    }

    fn hazard(&self, what: String, help: impl Into<String>) -> Hazard {
        Hazard { host: self.spec.host.clone(), what, help: help.into(), command: None }
    }
}

/// The command that sets a flag to `false` at `FILE:LINE`, whether it is a flag, a variable or a key
/// of YAML there. The line may have other settings, so it can't be deleted.
fn turn_off(flag: &str, source: &str) -> Option<String> {
    let (file, line) = source.rsplit_once(':')?;
    let line = line.parse::<u32>().ok()?;
    let name = flag.replace('-', ".");
    let script = format!(r"{line}{{s/({name}[=:]\W*)\w+/\1false/I;t;s/{flag}/&=false/}}");
    Some(format!("sed -i -E \"{script}\" {} && {RELOAD}", quote(file)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_turns_a_flag_off_in_every_format() {
        for (line, expected) in [
            ("- --force-new-cluster", "- --force-new-cluster=false"),
            ("etcd --force-new-cluster --name a", "etcd --force-new-cluster=false --name a"),
            ("ETCD_FORCE_NEW_CLUSTER=\"true\"", "ETCD_FORCE_NEW_CLUSTER=\"false\""),
            ("force-new-cluster: yes", "force-new-cluster: false"),
        ] {
            let command = turn_off("force-new-cluster", "-:1").unwrap();
            let filter = command.replace(" -i", "").replace(RELOAD, ":");
            let script = format!("printf %s {} | {filter}", quote(line));
            let output = std::process::Command::new("sh").args(["-c", &script]).output();
            assert_eq!(String::from_utf8(output.unwrap().stdout).unwrap(), expected);
        }
    }
}
