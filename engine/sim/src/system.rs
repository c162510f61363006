//! Packages and kernel settings. Every name exists, and each host has one package to upgrade.

use std::collections::BTreeMap;

use runbook_model::facts::{HostFacts, ProbeRequest};
use runbook_model::package::{PackageChange, PackageManager, version_matches};
use runbook_run::world::Order;

use crate::actions::backup_key;
use crate::model::SimHost;

const OUTDATED_PACKAGE: &str = "linux-image";
const OLD_VERSION: &str = "1.0";
const NEW_VERSION: &str = "1.1";

/// The value of a kernel setting that was never set.
const DEFAULT: &str = "default";

/// By package; none: it wasn't installed.
pub(crate) type FormerVersions = BTreeMap<String, Option<String>>;

pub(crate) fn base_packages() -> BTreeMap<String, String> {
    BTreeMap::from([(OUTDATED_PACKAGE.to_owned(), OLD_VERSION.to_owned())])
}

/// What an undo must restore. That of `install etcd` leaves new packages installed.
pub(crate) fn image(host: &SimHost) -> BTreeMap<String, String> {
    let packages = host.packages.iter().filter(|(name, _)| !name.starts_with("etcd"));
    let packages = packages.map(|(name, version)| (format!("package {name}"), version.clone()));
    packages.chain(host.sysctls.clone()).collect()
}

pub(crate) fn add_facts(host: &SimHost, request: &ProbeRequest, facts: &mut HostFacts) {
    facts.package_manager = Some(PackageManager::Apt);
    for package in &request.packages {
        facts.packages.insert(package.clone(), host.packages.get(package).cloned());
    }
    if request.upgrades {
        let upgrades = facts.upgrades.get_or_insert_default();
        for (name, old) in host.packages.iter().filter(|(_, v)| *v == OLD_VERSION) {
            upgrades.insert(name.clone(), NEW_VERSION.to_owned());
            facts.packages.insert(name.clone(), Some(old.clone()));
        }
    }
    for name in &request.sysctls {
        let value = host.sysctls.get(name).map_or(DEFAULT, String::as_str);
        facts.sysctls.insert(name.clone(), value.to_owned());
    }
}

pub(crate) fn set_sysctl(host: &mut SimHost, name: &str, value: &str) -> bool {
    let value = (value != DEFAULT).then(|| value.to_owned());
    replace(&mut host.sysctls, name, value.clone()) != value
}

pub(crate) fn change_package(
    host: &mut SimHost,
    order: &Order,
    name: &str,
    change: &PackageChange,
) -> bool {
    let before = host.packages.clone();
    let former = host.former_packages.entry(backup_key(order, name)).or_default();
    let mut set = |name: &str, version| {
        let old = replace(&mut host.packages, name, version);
        former.entry(name.to_owned()).or_insert(old);
    };
    match change {
        PackageChange::Install(packages) => {
            for (name, version) in packages {
                let version = version.as_deref();
                if !before.get(name).is_some_and(|old| version_matches(old, version)) {
                    set(name, Some(version.unwrap_or(NEW_VERSION).replace('*', "")));
                }
            }
        }
        PackageChange::Upgrade { except } => {
            for (package, _) in before.iter().filter(|(_, version)| *version == OLD_VERSION) {
                if (name == "*" || package == name) && !except.contains(package) {
                    set(package, Some(NEW_VERSION.to_owned()));
                }
            }
        }
        PackageChange::Refresh => {}
        PackageChange::Remove => set(name, None),
        PackageChange::Restore => {
            for (name, version) in std::mem::take(former) {
                replace(&mut host.packages, &name, version);
            }
        }
    }
    host.packages != before
}

/// Sets or removes an entry, and returns its previous value.
fn replace(
    map: &mut BTreeMap<String, String>,
    name: &str,
    value: Option<String>,
) -> Option<String> {
    match value {
        Some(value) => map.insert(name.to_owned(), value),
        None => map.remove(name),
    }
}
