//! The etcd of the local clusters. It is the same on every machine, and can be fetched without Go.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// `./test` fetches this version before it runs the tests.
const VERSION: &str = "3.5.16";

/// Fetches it if it is missing.
pub fn bin_dir() -> &'static Path {
    static DIR: OnceLock<PathBuf> = OnceLock::new();
    DIR.get_or_init(|| {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/etcd-versions");
        let found = Command::new(script).args(["path", VERSION]).output().unwrap();
        assert!(found.status.success(), "{found:?}");
        Path::new(String::from_utf8(found.stdout).unwrap().trim()).join("bin")
    })
}

pub fn etcdctl() -> Command {
    Command::new(bin_dir().join("etcdctl"))
}

/// The inventory's line that chooses this etcd. Empty if these variables choose another one.
pub fn inventory_line(variables: &str) -> String {
    if variables.contains("etcd_bin_dir=") || variables.contains("etcd_install=archive") {
        return String::new();
    }
    format!("etcd_bin_dir={}\n", bin_dir().display())
}
