//! Checks paths on hosts: which ones a run may use, and which it may move or replace.

use runbook_model::host::MemberSpec;

use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::runtime_limits::has_volume;

/// System directories are never moved, restored over or removed.
const SYSTEM_DIRS: &[&str] = &[
    "/",
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/etc/etcd",
    "/etc/ssh",
    "/etc/systemd",
    "/home",
    "/lib",
    "/lib64",
    "/media",
    "/mnt",
    "/opt",
    "/proc",
    "/root",
    "/run",
    "/sbin",
    "/srv",
    "/sys",
    "/tmp",
    "/usr",
    "/usr/bin",
    "/usr/lib",
    "/usr/local",
    "/usr/local/bin",
    "/usr/sbin",
    "/usr/share",
    "/var",
    "/var/cache",
    "/var/lib",
    "/var/log",
    "/var/run",
    "/var/spool",
    "/var/tmp",
];

fn refuse(path: &str, why: &'static str) -> PlanResult<()> {
    Err(PlanErrorKind::UnsafePath {
        path: quoted(path),
        why,
    }
    .into())
}

/// Requires an absolute path of plain components, within the kernel's length limit.
pub(crate) fn check_absolute(path: &str) -> PlanResult<()> {
    if !path.starts_with('/') {
        return refuse(path, "is not absolute");
    }
    if path.len() > 4000 {
        return refuse(path, "is too long");
    }
    if path.chars().any(char::is_control) {
        return refuse(path, "has control characters");
    }
    if path.len() > 1 && path.ends_with('/') {
        return refuse(path, "ends with `/`");
    }
    if path
        .split('/')
        .skip(1)
        .any(|part| part == ".." || part == ".")
    {
        return refuse(path, "has `.` or `..` in it");
    }
    if path.len() > 1 && path.split('/').skip(1).any(str::is_empty) {
        return refuse(path, "has `//` in it");
    }
    Ok(())
}

/// Requires a path that a run may rename, replace or remove: no system directory, no home
/// directory, nothing directly below the root.
pub(crate) fn check_replaceable(path: &str) -> PlanResult<()> {
    check_absolute(path)?;
    if SYSTEM_DIRS.contains(&path) {
        return refuse(path, "belongs to the system: it can't be a data directory");
    }
    let depth = path.split('/').skip(1).count();
    if depth < 2 {
        return refuse(path, "is directly below `/`: it can't be a data directory");
    }
    if depth == 2 && path.starts_with("/home/") {
        return refuse(path, "is a home directory: it can't be a data directory");
    }
    if ["/proc/", "/sys/", "/dev/"]
        .iter()
        .any(|p| path.starts_with(p))
    {
        return refuse(path, "belongs to the kernel: it can't be a data directory");
    }
    Ok(())
}

/// Like [`check_replaceable`]. In a container's volume, only etcd's own files move, so the volume may
/// be directly below `/`.
pub(crate) fn check_data_dir(spec: &MemberSpec, path: &str) -> PlanResult<()> {
    match has_volume(spec) && path == spec.data_dir && !SYSTEM_DIRS.contains(&path) {
        true => check_absolute(path),
        false => check_replaceable(path),
    }
}

pub(crate) fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(at) => &path[..at],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_unsafe_paths() {
        for path in [
            "/",
            "/etc",
            "/var/lib",
            "/home/ann",
            "/data",
            "var/lib/etcd",
            "/var/lib/../etcd",
            "/var/lib/etcd/",
            "/var//lib/etcd",
            "/var/lib/etcd\n",
            "/proc/1",
            "",
            "/var/./lib",
        ] {
            assert!(check_replaceable(path).is_err(), "{path:?}");
        }
        for path in [
            "/var/lib/etcd",
            "/home/ann/etcd",
            "/data/etcd-1",
            "/srv/a b",
        ] {
            assert!(check_replaceable(path).is_ok(), "{path:?}");
        }
    }

    #[test]
    fn finds_parent_directories() {
        assert_eq!(parent("/etc/etcd/etcd.conf"), "/etc/etcd");
        assert_eq!(parent("/etc"), "/");
    }
}
