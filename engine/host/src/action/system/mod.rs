//! Prepares a host for etcd: its user, its programs, and the kernel's settings.

use super::call;
use crate::names::{BadValue, check_name, normalize_path, sysctl_path};

pub(crate) const SYSTEM: &str = include_str!("system.sh");
pub(super) const MEASURE: &str = include_str!("measure.sh");

pub(super) fn user(name: &str, home: &str) -> Result<String, BadValue> {
    call("user", [check_name("user", name)?.to_owned(), normalize_path(home)?])
}

pub(super) fn install_archive(
    archive: &str,
    sha256: &str,
    bin_dir: &str,
) -> Result<String, BadValue> {
    call(
        "install_archive",
        [
            normalize_path(archive)?,
            check_name("SHA-256", sha256)?.to_owned(),
            normalize_path(bin_dir)?,
        ],
    )
}

pub(super) fn sysctl(name: &str, value: &str) -> Result<String, BadValue> {
    call("set_sysctl", [sysctl_path(name)?, value.to_owned()])
}
