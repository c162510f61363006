//! Finds the inventory files in a directory.

use std::path::{Path, PathBuf};

use regex::Regex;

use super::text::is_key_file;
use runbook_text::limited::decode_lossy;

use crate::config::AnsibleConfig;
use crate::files::{InventoryFiles, PathKind};
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;

/// Maximum nesting of inventory directories.
const MAX_DEPTH: usize = 16;
/// Ansible skips files with these endings, unless its settings name others.
const SKIPPED_ENDINGS: [&str; 12] =
    [".pyc", ".pyo", ".swp", ".bak", "~", ".rpm", ".md", ".txt", ".rst", ".orig", ".cfg", ".retry"];

pub struct Walk<'a> {
    files: &'a dyn InventoryFiles,
    endings: Vec<&'a str>,
    patterns: Vec<Regex>,
}

impl<'a> Walk<'a> {
    pub fn new(
        files: &'a dyn InventoryFiles,
        config: &'a AnsibleConfig,
        warnings: &mut Vec<Problem>,
    ) -> Self {
        const PATTERNS: &str = "inventory_ignore_patterns";
        let patterns = config.list(PATTERNS).unwrap_or_default();
        let valid: Vec<Regex> = patterns.iter().filter_map(|p| Regex::new(p).ok()).collect();
        if let Some(setting) = config.get(PATTERNS).filter(|_| valid.len() < patterns.len()) {
            let reason =
                "a pattern is invalid, or looks around or back, which runbook can't".to_owned();
            warnings.push(Problem::new(ProblemKind::Ignored { reason }, setting.location.clone()));
        }
        let endings = config.list("inventory_ignore_extensions");
        Self {
            files,
            endings: endings.unwrap_or_else(|| SKIPPED_ENDINGS.to_vec()),
            patterns: valid,
        }
    }

    /// The files below a directory, in the order in which they are read.
    pub fn files_in(&self, dir: &Path, depth: usize) -> Result<Vec<PathBuf>, Problem> {
        let path = dir.display().to_string();
        let problem = |kind| Problem::new(kind, Location::without_text(path.clone()));
        let unreadable = |reason: String| problem(ProblemKind::Unreadable { reason });
        let mut names = self.files.list_dir(dir).map_err(|e| unreadable(e.to_string()))?;
        if depth >= MAX_DEPTH {
            return Err(unreadable("nested too deeply".into()));
        }
        names.sort_unstable();
        names.retain(|name| !self.is_skipped(name));
        if names.is_empty() && depth == 0 {
            return Err(problem(ProblemKind::EmptyDirectory { path: path.clone() }));
        }
        let mut found = Vec::new();
        for path in names.iter().map(|name| dir.join(name)) {
            match self.files.kind(&path) {
                Some(kind) if is_own_data(&path, kind, self.files) => {}
                Some(PathKind::Dir) if self.is_output_of_kubespray(&path) => {}
                Some(PathKind::Dir) => found.extend(self.files_in(&path, depth + 1)?),
                Some(PathKind::File) => found.push(path),
                None => {}
            }
        }
        Ok(found)
    }

    fn is_skipped(&self, name: &str) -> bool {
        name.starts_with('.')
            || matches!(name, "host_vars" | "group_vars" | "vars_plugins")
            || self.endings.iter().any(|ending| name.ends_with(ending))
            || self.patterns.iter().any(|pattern| pattern.is_match(name))
    }

    /// kubespray writes secrets and programs into the inventory's directory. Only its own
    /// `ansible.cfg` says that they aren't inventories.
    fn is_output_of_kubespray(&self, dir: &Path) -> bool {
        let is_output = |name: &String| match dir.file_name().and_then(|name| name.to_str()) {
            Some("artifacts") => matches!(name.as_str(), "admin.conf" | "kubectl"),
            Some("credentials") => name.ends_with(".creds"),
            _ => false,
        };
        self.files.list_dir(dir).is_ok_and(|names| names.iter().any(is_output))
    }
}

/// By default, certificates and backups are kept next to the inventory, and so within its directory.
fn is_own_data(path: &Path, kind: PathKind, files: &dyn InventoryFiles) -> bool {
    let is_backup_file = |name: &String| name.starts_with("snapshot.db");
    let is_backup_name = |name: &str| name.starts_with("pruned-") || name.contains("Z-r");
    match kind {
        PathKind::File => files.read(path).is_ok_and(|bytes| is_key_file(&decode_lossy(&bytes))),
        PathKind::Dir => {
            path.file_name().and_then(|name| name.to_str()).is_some_and(is_backup_name)
                && files.list_dir(path).is_ok_and(|names| {
                    names.iter().any(|name| name == "manifest.json" || is_backup_file(name))
                })
        }
    }
}
