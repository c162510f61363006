//! Everything besides its own files that decides what an inventory means.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use crate::config::AnsibleConfig;
use crate::vault::Vaults;

/// The process that reads the inventory.
#[derive(Clone, Default)]
pub struct Process {
    /// The absolute working directory.
    pub directory: PathBuf,
    pub environment: BTreeMap<String, String>,
}

impl std::fmt::Debug for Process {
    /// Leaves out the environment, which may hold secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Process({})", self.directory.display())
    }
}

impl Process {
    /// Replaces `~` at the start.
    pub fn expand_home(&self, path: &str) -> String {
        match (path.strip_prefix('~'), self.environment.get("HOME")) {
            (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => {
                format!("{}{rest}", home.trim_end_matches('/'))
            }
            _ => path.to_owned(),
        }
    }

    /// The absolute path, with `~` and `$NAME` replaced. A relative one starts at `base`.
    pub fn resolve(&self, path: &str, base: &Path) -> PathBuf {
        let path = path.replace("{{CWD}}", &self.directory.to_string_lossy());
        join(base, &self.expand_home(&self.expand_variables(&path)))
    }

    fn expand_variables(&self, text: &str) -> String {
        let mut parts = text.split('$');
        let mut out = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let in_braces = part.strip_prefix('{').and_then(|rest| rest.split_once('}'));
            let (name, rest) = in_braces.unwrap_or(part.split_at(end.unwrap_or(part.len())));
            match self.environment.get(name) {
                Some(value) => out.extend([value, rest]),
                None => out.extend(["$", part]),
            }
        }
        out
    }
}

/// Joins two paths, and resolves `.` and `..` without looking at the file system.
pub(crate) fn join(base: &Path, relative: &str) -> PathBuf {
    let mut out = PathBuf::new();
    for part in base.join(relative).components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => {
                out.pop();
            }
            other => out.push(other),
        }
    }
    out
}

/// The default is for an inventory on its own: without settings, passwords or environment.
#[derive(Debug, Default)]
pub struct Context {
    pub process: Process,
    pub config: AnsibleConfig,
    pub vaults: Vaults,
    /// Its `group_vars` and `host_vars` count too, and `lookup('file')` starts there.
    pub playbook_dir: Option<PathBuf>,
}
