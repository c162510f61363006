//! Inventories in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runbook_inventory::{
    Errors, FileError, Inventory, InventoryFiles, InventorySpec, PathKind, ScriptOutput, load,
};

/// Files by path, without scripts.
#[derive(Default)]
pub struct MemoryFiles(pub BTreeMap<PathBuf, Vec<u8>>);

impl MemoryFiles {
    pub fn new(files: &[(&str, &[u8])]) -> Self {
        Self(files.iter().map(|(p, b)| (PathBuf::from(p), b.to_vec())).collect())
    }
}

impl InventoryFiles for MemoryFiles {
    fn kind(&self, path: &Path) -> Option<PathKind> {
        if self.0.contains_key(path) {
            return Some(PathKind::File);
        }
        self.0.keys().any(|p| p.starts_with(path)).then_some(PathKind::Dir)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, FileError> {
        self.0.get(path).cloned().ok_or_else(|| FileError("no such file".into()))
    }

    fn list_dir(&self, path: &Path) -> Result<Vec<String>, FileError> {
        let below = self.0.keys().filter_map(|p| p.strip_prefix(path).ok()?.components().next());
        let mut names: Vec<String> =
            below.map(|c| c.as_os_str().to_string_lossy().into_owned()).collect();
        names.dedup();
        Ok(names)
    }

    fn is_executable(&self, _: &Path) -> bool {
        false
    }

    fn run_script(&self, _: &Path, _: &[&str]) -> Result<ScriptOutput, FileError> {
        Err(FileError("no scripts here".into()))
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        Path::new("/memory").join(path)
    }
}

/// Loads an inventory of one file.
pub fn read(name: &str, text: &[u8]) -> Result<Inventory, Errors> {
    load(&[InventorySpec::new(name)], &MemoryFiles::new(&[(name, text)]))
}
