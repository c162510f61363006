//! The programs on a host, besides etcd's own tools.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Tool;
use crate::host::HostName;

/// Directories that a probe searches for etcd's tools, after those in its request.
pub const PATH_DIRS: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// Programs that only some actions run, and that a host may lack.
pub const HELPERS: [&str; 7] = ["apt-get", "crictl", "ctr", "gzip", "setpriv", "tar", "useradd"];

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
    /// By the path of each tool that is a script: the binary that it calls. A probe never runs the
    /// script, so without that binary, the tool's version and abilities are unknown.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub wrappers: BTreeMap<String, Option<String>>,
}

/// What to do about [`BinaryFacts::why_unknown`].
pub const WRAPPER_HELP: &str = "make the script call the binary by its absolute path, \
    or set `etcd_bin_dir` to a directory with etcd's binaries";

impl BinaryFacts {
    /// The file that does the work of the tool at this path. None for a script whose binary is unknown.
    pub fn binary_of<'a>(&'a self, path: &'a str) -> Option<&'a str> {
        self.wrappers.get(path).map_or(Some(path), Option::as_deref)
    }

    /// Why it's unknown what the first of these tools is, and what it can do. None if all are known.
    pub fn why_unknown<'a>(
        &self,
        tools: impl IntoIterator<Item = &'a Tool>,
        host: &HostName,
    ) -> Option<String> {
        let mut paths = tools.into_iter().map(|tool| &tool.path);
        let path = paths.find(|path| self.binary_of(path).is_none())?;
        Some(format!("`{path}` on `{host}` is a script, and it's unknown which binary it calls"))
    }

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
