//! How distributions package etcd.

use runbook_model::facts::HostFacts;
use runbook_model::host::MemberSpec;
use runbook_model::package::PackageManager;

use crate::paths;

const DEBS: [&str; 2] = ["etcd-server", "etcd-client"];
/// Fedora has all programs in the first package. SUSE has a package for each.
const RPMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// Only `install etcd` changes these packages, because it knows which versions are safe.
pub(crate) const ETCD_PACKAGES: [&str; 5] = [RPMS[0], RPMS[1], RPMS[2], DEBS[0], DEBS[1]];

/// Where packages install etcd's tools, and usually etcd itself.
pub(crate) const BIN_DIR: &str = "/usr/bin";
const SUSE_SERVER_DIR: &str = "/usr/sbin";

pub(crate) const fn uses_rpm(facts: &HostFacts) -> bool {
    match facts.package_manager {
        Some(PackageManager::Dnf | PackageManager::Zypper) => true,
        Some(PackageManager::Apt) | None => false,
    }
}

/// The packages that give a host etcd and its tools. The server's comes first.
pub(crate) fn names(facts: &HostFacts) -> Vec<&'static str> {
    if !uses_rpm(facts) {
        return DEBS.to_vec();
    }
    let is_installed = |name: &str| facts.packages.get(name).is_some_and(Option::is_some);
    let [server, tools @ ..] = RPMS;
    let is_offered = |name: &str| match facts.offered_packages.get(name) {
        Some(versions) => !versions.is_empty(),
        // The host has no package lists yet.
        None => facts.package_manager == Some(PackageManager::Zypper),
    };
    let tools = tools.into_iter().filter(|name| is_installed(name) || is_offered(name));
    std::iter::once(server).chain(tools).collect()
}

/// The versions of the server's package, or None if the host has no package lists.
pub(crate) fn offered(facts: &HostFacts) -> Option<&Vec<String>> {
    facts.offered_packages.get(names(facts)[0])
}

/// The pattern for every build of a release. Sources of RPMs often have both 3.5.2 and 3.5.21.
pub(crate) fn any_build(facts: &HostFacts, release: &str) -> String {
    let separator = if uses_rpm(facts) { "-" } else { "" };
    format!("{release}{separator}*")
}

/// A version without the end that [`any_build`] adds.
pub(crate) fn without_pattern(version: &str) -> &str {
    version.trim_end_matches(['*', '-'])
}

/// Where the host's package puts `etcd`.
pub(crate) fn server_dir(spec: &MemberSpec, facts: &HostFacts) -> &'static str {
    if !uses_rpm(facts) {
        return BIN_DIR;
    }
    let found = facts.tool("etcd").map(|tool| paths::parent(&tool.path));
    let is_suse = facts.package_manager == Some(PackageManager::Zypper) && names(facts).len() > 1;
    match spec.bin_dir.as_deref().or(found) {
        Some(BIN_DIR) => BIN_DIR,
        Some(SUSE_SERVER_DIR) => SUSE_SERVER_DIR,
        _ if is_suse => SUSE_SERVER_DIR,
        _ => BIN_DIR,
    }
}

/// How to keep the package manager from updating etcd.
pub(crate) fn how_to_hold(facts: &HostFacts) -> String {
    let names = names(facts).join(" ");
    match facts.package_manager {
        Some(PackageManager::Dnf) => format!("`excludepkgs={names}` in /etc/dnf/dnf.conf"),
        Some(PackageManager::Zypper) => format!("`zypper addlock {names}`"),
        None if !facts.has_program("apt-get") => "your package manager's version lock".to_owned(),
        Some(PackageManager::Apt) | None => format!("`apt-mark hold {names}`"),
    }
}

#[cfg(test)]
mod tests {
    use runbook_model::package::PackageManager::{Apt, Dnf, Zypper};
    use runbook_model::package::version_matches;

    use super::*;

    /// Without any `listed` package, the host has no package lists.
    fn host(manager: PackageManager, listed: &[&str]) -> HostFacts {
        let mut facts = HostFacts { package_manager: Some(manager), ..HostFacts::default() };
        if listed.is_empty() {
            return facts;
        }
        for name in &ETCD_PACKAGES {
            let versions = facts.offered_packages.entry(name.to_string()).or_default();
            versions.extend(listed.contains(name).then(|| "3.5.21-1".to_owned()));
        }
        facts
    }

    #[test]
    fn follows_the_package_lists() {
        for (manager, listed, chosen, dir) in [
            (Apt, &ETCD_PACKAGES[..], &DEBS[..], "/usr/bin"),
            (Dnf, &[], &["etcd"], "/usr/bin"),
            (Dnf, &RPMS, &RPMS, "/usr/bin"),
            (Zypper, &[], &RPMS, "/usr/sbin"),
            (Zypper, &RPMS[..2], &RPMS[..2], "/usr/sbin"),
            (Zypper, &["etcd"], &["etcd"], "/usr/bin"),
        ] {
            let facts = host(manager, listed);
            assert_eq!(names(&facts), chosen);
            assert_eq!(server_dir(&MemberSpec::default(), &facts), dir);
            assert_eq!(how_to_hold(&facts).contains("apt"), manager == Apt);
        }
    }

    #[test]
    fn a_release_does_not_match_a_longer_number() {
        let pattern = any_build(&host(Dnf, &[]), "3.5.2");
        assert!(version_matches("3.5.2-1.el9", Some(&pattern)));
        assert!(!version_matches("3.5.21-1.el9", Some(&pattern)));
        assert_eq!(without_pattern(&pattern), "3.5.2");
    }
}
