//! Compares how etcd is installed on a host with what the inventory says, setting by setting.
//!
//! Only variables that the inventory sets are claims. Discovery gives the others the values that the
//! host has.

use std::borrow::Cow;

use runbook_etcd::{CONFIG_FILE, NextStart, Settings};

use super::urls::addresses_in;
use super::{Installation, Runtime};
use crate::endpoint_url::EndpointUrl;
use crate::facts::{EtcdProcess, Launcher};
use crate::host::MemberSpec;

/// A setting that differs between a host and the inventory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SettingDifference {
    /// The inventory's variable; none: the inventory has no variable for it.
    pub variable: Option<&'static str>,
    /// The variable's value and where it is set.
    pub inventory: String,
    /// What the host has, and where that is set.
    pub host: String,
    /// The value with which the variable would match the host.
    pub value: Option<String>,
    /// Where the host has it: a unit, or a file and a line.
    pub source: Option<String>,
}

/// With `installs`, the run writes the unit itself, so one that isn't running doesn't count.
pub(crate) fn differences(
    installation: &Installation<'_>,
    installs: bool,
) -> Vec<SettingDifference> {
    let next = installation.next_start();
    let is_written_again = installs && installation.process.is_none();
    differences_with(installation, if is_written_again { None } else { next })
}

/// For discovery. A unit without any setting, as for a script, says nothing about the etcd that runs.
pub(super) fn proven_differences(installation: &Installation<'_>) -> Vec<SettingDifference> {
    let next = installation.next_start();
    let is_informative =
        |next: &&NextStart| !next.settings.is_empty() || installation.process.is_none();
    differences_with(installation, next.filter(is_informative))
}

fn differences_with(
    installation: &Installation<'_>,
    next: Option<&NextStart>,
) -> Vec<SettingDifference> {
    let Installation { spec, facts, runtime, process: running, .. } = *installation;
    let mut found: Vec<SettingDifference> = Vec::new();
    let mut add = |more: Vec<SettingDifference>| {
        for difference in more {
            let subject = |d: &SettingDifference| {
                (d.variable, d.variable.is_none().then(|| d.inventory.clone()))
            };
            if !found.iter().any(|d| subject(d) == subject(&difference)) {
                found.push(difference);
            }
        }
    };
    let launcher = running.map(|process| &process.launcher);
    if let Some(Launcher::Unit(unit)) = launcher.filter(|_| runtime != Runtime::Process)
        && *unit != spec.unit
    {
        add(vec![spec.differs("etcd_unit", &spec.unit, unit, None)]);
    }
    if let Some(server) = installation.server() {
        let unit = server.distribution.unit();
        if spec.unit != unit {
            add(vec![spec.differs("etcd_unit", &spec.unit, unit, None)]);
        }
        if running.is_none() {
            add(settings_differences(spec, &server.etcd));
        }
    }
    let is_pod = matches!(runtime, Runtime::StaticPod(_));
    let next = next.map(|next| next_start_differences(spec, next));
    let process = running.map(|process| process_differences(spec, process));
    // Files say where a setting is. But a unit that isn't running may be an unused one.
    let is_own_unit = matches!(runtime, Runtime::Container(_))
        || is_pod
        || launcher.is_none_or(|launcher| *launcher == Launcher::Unit(spec.unit.clone()));
    let found_there = if is_own_unit { [next, process] } else { [process, next] };
    found_there.into_iter().flatten().for_each(&mut add);
    if runtime == Runtime::Process
        && let Some(file) = facts.files.get(&spec.config)
    {
        let text = file.content.as_deref().unwrap_or_default();
        let next = Settings::from_environment_file(text, &spec.config);
        if !next.is_empty() {
            add(settings_differences(spec, &next));
        }
    }
    found
}

/// Only for the settings that the process shows.
fn process_differences(spec: &MemberSpec, process: &EtcdProcess) -> Vec<SettingDifference> {
    // A relative data directory, such as etcd's default, is in the process's working directory.
    let mut settings = Cow::Borrowed(&process.settings);
    if let Some(dir) = &process.data_dir
        && !settings.value("data-dir").starts_with('/')
    {
        settings.to_mut().set("data-dir", dir, "running process");
    }

    let mut found = settings_differences(spec, &settings);
    found.retain(|difference| {
        process.shows(match difference.variable {
            Some("etcd_name") => "name",
            Some("etcd_data_dir") => "data-dir",
            Some("etcd_pki_dir") => "cert-file",
            Some("etcd_wal_dir") => "wal-dir",
            _ => "listen-client-urls",
        })
    });
    found
}

fn next_start_differences(spec: &MemberSpec, next: &NextStart) -> Vec<SettingDifference> {
    let unit = match (&next.image, &spec.container) {
        (Some(_), _) => next.launch_files.concat(),
        (None, Some(name)) => format!("the container {name}"),
        (None, None) => format!("{}.service", spec.unit),
    };
    let mut found = Vec::new();
    let mut files = next.files.iter().chain(&next.launch_files);
    if spec.container.is_none() && !files.any(|file| *file == spec.config) {
        let is_environment = next.settings.get(CONFIG_FILE).is_none();
        let file = next.files.last().filter(|_| is_environment);
        // Without an environment file, the default is where runbook would write one.
        if file.is_some() || spec.origins.get("etcd_config").is_some() {
            let shown = file.map_or("no environment file", String::as_str);
            found.push(SettingDifference {
                value: file.cloned(),
                ..spec.differs("etcd_config", &spec.config, shown, Some(&unit))
            });
        }
    }
    if next.user != spec.user {
        found.push(spec.differs("etcd_user", &spec.user, &next.user, Some(&unit)));
    }
    found.extend(settings_differences(spec, &next.settings));
    found
}

/// Whether a member's name can be part of paths on the control host.
pub(crate) fn is_file_name(name: &str) -> bool {
    !name.is_empty() && !name.contains('/') && !matches!(name, "." | "..")
}

/// Name, addresses and directories. Not peer URLs: the inventory may have others than the host,
/// because `member-update` changes them.
fn settings_differences(spec: &MemberSpec, settings: &Settings) -> Vec<SettingDifference> {
    let mut found = Vec::new();
    let name = settings.value("name");
    if name != spec.name {
        let mut difference = spec.differs("etcd_name", &spec.name, name, settings.source("name"));
        if !is_file_name(name) {
            difference.value = None;
        }
        found.push(difference);
    }
    let data_dir = settings.data_dir("/");
    if data_dir != spec.data_dir {
        let source = settings.source("data-dir");
        found.push(spec.differs("etcd_data_dir", &spec.data_dir, &data_dir, source));
    }
    let certificate = settings.get("cert-file").and_then(|path| path.rsplit_once('/'));
    if let Some((dir, _)) = certificate.filter(|(dir, _)| *dir != spec.pki_dir) {
        let source = settings.source("cert-file");
        found.push(spec.differs("etcd_pki_dir", &spec.pki_dir, dir, source));
    }
    let usual = format!("{data_dir}/member/wal");
    let wal_dir = settings.get("wal-dir").filter(|dir| **dir != usual);
    let wal_dir = wal_dir.unwrap_or_default().trim_end_matches('/');
    let expected = spec.wal_dir.as_deref().unwrap_or_default();
    if wal_dir != expected {
        let shown = |dir: &str| match dir {
            "" => format!("{data_dir}/member/wal"),
            dir => dir.to_owned(),
        };
        let source = settings.source("wal-dir").or(settings.source("data-dir"));
        found.push(SettingDifference {
            value: Some(wal_dir.to_owned()),
            ..spec.differs("etcd_wal_dir", &shown(expected), &shown(wal_dir), source)
        });
    }
    let old = spec.before_move().filter(|_| spec.may_move);
    if old.is_none_or(|old| address_difference(&old, settings).is_some()) {
        found.extend(address_difference(spec, settings));
    }
    found
}

/// The difference if etcd doesn't listen for clients where the inventory says.
pub(crate) fn address_difference(
    spec: &MemberSpec,
    settings: &Settings,
) -> Option<SettingDifference> {
    let urls = client_urls(settings);
    let found = settings.value("listen-client-urls");
    let differs = |variable, inventory: &str, value: Option<String>| SettingDifference {
        value,
        ..spec.differs(variable, inventory, found, settings.source("listen-client-urls"))
    };
    // Others can reach this one, if there is any.
    let main = urls.iter().find(|url| !url.is_loopback()).or(urls.first());
    let on_port =
        || urls.iter().filter(|url| url.port == spec.container_port.unwrap_or(spec.client_port));
    if on_port().next().is_none() {
        let value = main.map(|url| url.port.to_string());
        return Some(differs("etcd_client_port", &spec.client_port.to_string(), value));
    }
    let scheme = spec.scheme.to_string();
    if !spec.switches_to_tls && !on_port().any(|url| url.scheme.as_ref() == Some(&scheme)) {
        let value = on_port().find_map(|url| url.scheme.clone());
        return Some(differs("etcd_scheme", &scheme, value));
    }
    // A host name could be any address, and a container's own address is looked up.
    let expected =
        spec.address.parse::<std::net::IpAddr>().ok().filter(|_| spec.container_port.is_none())?;
    let reaches = |url: &EndpointUrl| match url.ip() {
        Some(ip) => ip == expected || ip.is_unspecified() || spec.former_addresses.contains(&ip),
        None => !url.is_loopback() || expected.is_loopback(),
    };
    // Behind NAT, either address identifies the member, so that a run can change the other one.
    let is_translated = spec.listen_address.is_some_and(|listener| {
        on_port().any(|url| url.ip() == Some(listener))
            || addresses_in(settings, "advertise-client-urls").any(|ip| ip == expected)
    });
    let is_reachable = is_translated || on_port().any(reaches);
    let value = on_port().find(|url| !url.is_loopback()).or(on_port().next());
    let value = value.map(|url| url.host.clone());
    (!is_reachable).then(|| differs("etcd_address", &spec.address, value))
}

pub(crate) fn client_urls(settings: &Settings) -> Vec<EndpointUrl> {
    let urls = settings.value("listen-client-urls").split(',');
    urls.filter_map(|url| EndpointUrl::parse(url.trim())).collect()
}

impl MemberSpec {
    fn differs(
        &self,
        variable: &'static str,
        inventory: &str,
        host: &str,
        source: Option<&str>,
    ) -> SettingDifference {
        let origin = self.origins.get(variable).unwrap_or("default");
        let place = source.map(|source| format!(" ({source})"));
        SettingDifference {
            variable: Some(variable),
            inventory: format!("{inventory} ({origin})"),
            host: format!("{host}{}", place.unwrap_or_default()),
            value: Some(host.to_owned()),
            source: source.map(str::to_owned),
        }
    }
}
