//! The directories on a host that a run must not move, replace or remove. The inventory, the planner
//! and the hosts' scripts all use this list.

use crate::facts::HostFacts;
use crate::host::MemberSpec;
use crate::tree::is_within;

/// The system doesn't work without these. A path with an empty value in it often ends up as one.
pub const ESSENTIAL: [&str; 18] = [
    "/",
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/home",
    "/lib",
    "/opt",
    "/proc",
    "/root",
    "/run",
    "/sys",
    "/usr",
    "/usr/bin",
    "/usr/lib",
    "/usr/local",
    "/var",
    "/var/lib",
];

/// Everything in these belongs to the kernel or to one program.
pub const RESERVED: [&str; 9] = [
    "/boot",
    "/etc/ssh",
    "/etc/systemd",
    "/proc",
    "/sys",
    "/var/lib/apt",
    "/var/lib/dpkg",
    "/var/lib/runbook",
    "/var/lib/systemd",
];

/// Many programs keep files in these.
pub const SHARED: [&str; 31] = [
    "/dev/shm",
    "/etc/default",
    "/etc/kubernetes",
    "/etc/kubernetes/pki",
    "/etc/pki",
    "/etc/ssl",
    "/lib32",
    "/lib64",
    "/libx32",
    "/lost+found",
    "/media",
    "/mnt",
    "/opt/bin",
    "/root/.ssh",
    "/sbin",
    "/srv",
    "/tmp",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/usr/sbin",
    "/usr/share",
    "/var/backups",
    "/var/cache",
    "/var/local",
    "/var/lock",
    "/var/log",
    "/var/mail",
    "/var/opt",
    "/var/run",
    "/var/spool",
    "/var/tmp",
];

/// Whose a directory is, judging by its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirOwner {
    /// No member can keep anything in it.
    System,
    /// It may have other programs' files, so it is never moved as a whole.
    Shared,
    Anyone,
}

impl DirOwner {
    /// `path` must be absolute and normalized.
    pub fn from_path(path: &str) -> Self {
        // A directory below the root is often a disk for several programs.
        let is_top_level_or_home = matches!(path.rsplit_once('/'), Some(("" | "/home", _)));
        if ESSENTIAL.contains(&path) || RESERVED.iter().any(|dir| is_within(path, dir)) {
            Self::System
        } else if SHARED.contains(&path) || is_top_level_or_home {
            Self::Shared
        } else {
            Self::Anyone
        }
    }
}

impl MemberSpec {
    /// Whether the data directory may hold more than the member's data. Only etcd's own files in it
    /// are moved then, and they stay within it.
    pub fn shares_data_dir(&self) -> bool {
        let own = [&self.config, &self.pki_dir].into_iter();
        let mut own = own.chain(&self.bin_dir).chain(&self.settings_files);
        self.platform().is_isolated()
            || DirOwner::from_path(&self.data_dir) == DirOwner::Shared
            || own.any(|path| !self.data_dir.is_empty() && is_within(path, &self.data_dir))
    }
}

impl HostFacts {
    /// Whether the member's paths or the directory's content show that its data directory is shared.
    pub fn has_shared_data_dir(&self, spec: &MemberSpec) -> bool {
        let found = self.data_dirs.get(&spec.data_dir);
        spec.shares_data_dir() || found.is_some_and(|dir| dir.own_bytes.is_some())
    }

    /// Describes a shared data directory like a mount point that only holds etcd's files.
    pub fn ignore_other_files_in_data_dir(&mut self, spec: &MemberSpec) {
        let is_on_host = !spec.platform().is_isolated();
        if is_on_host
            && self.has_shared_data_dir(spec)
            && let Some(dir) = self.data_dirs.get_mut(&spec.data_dir)
            && dir.exists
        {
            // Other files in a directory that has never had a member suggest a mistyped path.
            let had_member = dir.aside.iter().any(|old| is_within(old, &spec.data_dir));
            dir.empty =
                (spec.shares_data_dir() || had_member) && !dir.has_member && !dir.is_unreadable;
            dir.mount_point = true;
            dir.bytes = dir.own_bytes.unwrap_or(dir.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_whose_a_directory_is() {
        for (owner, paths) in [
            (DirOwner::System, &["/", "/etc", "/var/lib", "/proc/1", "/etc/ssh/x"][..]),
            (DirOwner::Shared, &["/data", "/default.etcd", "/home/ann", "/var/tmp"]),
            (
                DirOwner::Anyone,
                &[
                    "/var/lib/etcd",
                    "/usr/local/etcd/data",
                    "/etc/etcd/data",
                    "/var/lib/runbook-etcd",
                ],
            ),
        ] {
            for path in paths {
                assert_eq!(DirOwner::from_path(path), owner, "{path}");
            }
        }
    }

    #[test]
    fn a_data_directory_with_the_members_other_files_is_shared() {
        let shares = |data_dir: &str| {
            let spec = MemberSpec {
                data_dir: data_dir.to_owned(),
                config: "/etc/etcd/etcd.conf".to_owned(),
                bin_dir: Some("/opt/etcd/bin".to_owned()),
                ..MemberSpec::default()
            };
            spec.shares_data_dir()
        };
        assert!(shares("/etc/etcd") && shares("/opt/etcd"));
        assert!(!shares("/etc/etcd/data") && !shares("/opt/etcd/data"));
    }
}
