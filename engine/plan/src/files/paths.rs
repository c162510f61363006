//! Checks paths on hosts: which ones a run may use, and which it may move or replace.

use runbook_model::system_dirs::DirOwner;

use crate::error::{PlanErrorKind, PlanResult, quoted};

fn refuse(path: &str, why: &'static str) -> PlanResult<()> {
    Err(PlanErrorKind::UnsafePath { path: quoted(path), why }.into())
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
    if path.split('/').skip(1).any(|part| part == ".." || part == ".") {
        return refuse(path, "has `.` or `..` in it");
    }
    if path.len() > 1 && path.split('/').skip(1).any(str::is_empty) {
        return refuse(path, "has `//` in it");
    }
    Ok(())
}

/// Requires a path that a run may rename, replace or remove as a whole.
pub(crate) fn check_replaceable(path: &str) -> PlanResult<()> {
    check_absolute(path)?;
    match DirOwner::from_path(path) {
        DirOwner::System => refuse(path, "belongs to the system: it can't be a data directory"),
        DirOwner::Shared => {
            refuse(path, "may have other programs' files: choose a directory in it")
        }
        DirOwner::Anyone => Ok(()),
    }
}

/// Like [`check_replaceable`], for one of a member's own directories. It may be a shared one.
pub(crate) fn check_data_dir(path: &str) -> PlanResult<()> {
    match DirOwner::from_path(path) {
        DirOwner::Shared => check_absolute(path),
        DirOwner::System | DirOwner::Anyone => check_replaceable(path),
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
        for path in ["/var/lib/etcd", "/home/ann/etcd", "/data/etcd-1", "/srv/a b"] {
            assert!(check_replaceable(path).is_ok(), "{path:?}");
        }
    }

    #[test]
    fn finds_parent_directories() {
        assert_eq!(parent("/etc/etcd/etcd.conf"), "/etc/etcd");
        assert_eq!(parent("/etc"), "/");
    }
}
