//! Finds the inventories that a pattern of `--fleet` matches.

use std::path::{Path, PathBuf};

use runbook_inventory::matches_glob;
use runbook_report::text::escape;

use crate::context::Failure;

/// Directories that are kept next to inventories, by Ansible or by runbook.
const OTHER_DIRECTORIES: [&str; 4] = ["group_vars", "host_vars", "pki", "backups"];
/// Endings of files that are never inventories.
const OTHER_FILES: [&str; 11] =
    ["~", ".bak", ".cfg", ".db", ".etcdrb", ".md", ".orig", ".plan", ".retry", ".swp", ".txt"];

/// The matching paths, sorted. A wildcard passes over what can't be an inventory.
pub fn inventories(pattern: &str) -> Result<Vec<String>, Failure> {
    let mut paths = vec![PathBuf::new()];
    for part in Path::new(pattern).components() {
        let part = part.as_os_str().to_string_lossy();
        let mut longer = Vec::new();
        for path in paths {
            match part.contains(['*', '?', '[']) {
                true => longer.extend(entries(&path, &part)?),
                false => longer.push(path.join(&*part)),
            }
        }
        paths = longer;
    }
    // A link that leads nowhere is a broken inventory, not a missing one.
    paths.retain(|path| path.symlink_metadata().is_ok());
    paths.sort();
    if paths.is_empty() {
        return Err(Failure::input(
            format!("`--fleet {}` matches no inventory", escape(pattern)),
            "write a pattern such as 'inventory/*' or '*/hosts.ini'; it starts at the current directory".to_owned(),
        ));
    }
    Ok(paths.iter().map(|p| p.display().to_string()).collect())
}

fn entries(dir: &Path, pattern: &str) -> Result<Vec<PathBuf>, Failure> {
    let listed = Path::new(".").join(dir);
    if !listed.is_dir() {
        return Ok(Vec::new());
    }
    // Clusters must not go missing because their directory can't be read.
    let unreadable = |error: std::io::Error| {
        let dir = escape(&listed.display().to_string());
        Failure::input(format!("cannot list `{dir}`: {error}"), None)
    };
    let mut found = Vec::new();
    for entry in listed.read_dir().map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        let text = name.to_string_lossy();
        let is_other = text.starts_with('.') && !pattern.starts_with('.')
            || OTHER_DIRECTORIES.contains(&&*text)
            || OTHER_FILES.iter().any(|end| text.ends_with(end) && !pattern.ends_with(end));
        if !is_other && (pattern == "*" || matches_glob(pattern, &text)) {
            found.push(dir.join(name));
        }
    }
    Ok(found)
}
