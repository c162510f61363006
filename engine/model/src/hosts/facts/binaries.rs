//! The programs on a host, besides etcd's own tools.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Directories that a probe searches for etcd's tools, after those in its request.
pub const PATH_DIRS: [&str; 6] = [
    "/usr/local/sbin",
    "/usr/local/bin",
    "/usr/sbin",
    "/usr/bin",
    "/sbin",
    "/bin",
];

/// Programs that only some actions run, and that a host may lack.
pub const HELPERS: [&str; 7] = [
    "apt-get", "crictl", "ctr", "gzip", "setpriv", "tar", "useradd",
];

/// Reported together with etcd's tools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BinaryFacts {
    /// The [`HELPERS`] that the host doesn't have.
    pub missing: BTreeSet<String>,
    /// By the path of each `etcd` in the searched directories: that path without symbolic links.
    pub etcd_files: BTreeMap<String, String>,
    /// The version of the etcdutl that was found, if the request asked for it.
    pub etcdutl_version: Option<String>,
}

impl BinaryFacts {
    /// The file that starting this `etcd` runs, as far as that is known.
    pub fn resolve<'a>(&'a self, path: &'a str) -> &'a str {
        self.etcd_files.get(path).map_or(path, String::as_str)
    }

    /// Whether `program` runs a new file that is put at `path`. If `path` is a symbolic link, the new
    /// file replaces the link, and not its target.
    pub fn leads_to(&self, program: &str, path: &str) -> bool {
        let target = self.resolve(program);
        program == path || (target != program && target == self.resolve(path))
    }
}
