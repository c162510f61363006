//! `etcd_hooks`: the files with a site's hooks.

use std::path::PathBuf;

use serde_json::Value;

use crate::{Inventory, Location, Problem, ProblemKind};

const VARIABLE: &str = "etcd_hooks";

#[derive(Clone, Debug)]
pub struct HookFile {
    /// As it is written.
    pub name: String,
    /// The inventory's directory.
    pub dir: PathBuf,
    location: Location,
}

impl HookFile {
    /// The problem if there is no such file.
    pub fn not_found(&self) -> Problem {
        let name = crate::text::printable(&self.name);
        Problem::new(ProblemKind::HookMissing { name }, self.location.clone())
    }
}

impl Inventory {
    /// The files that any host of a group names, each once.
    ///
    /// # Errors
    /// The variable can't be evaluated, or doesn't name files.
    pub fn hook_files(&self, group: &str) -> Result<Vec<HookFile>, Problem> {
        let mut files: Vec<HookFile> = Vec::new();
        let hosts = self.hosts_of(group).unwrap_or_default();
        for (host, var) in self.values(&hosts, VARIABLE)? {
            let location = &var.origin.location;
            if let Some(kind) = var.refusal_to_show(VARIABLE) {
                return Err(Problem::new(kind, location.clone()));
            }
            let names: Option<Vec<_>> = match &var.value {
                Value::Null => continue,
                Value::String(text) => Some(text.split(',').map(str::trim).collect()),
                Value::Array(items) => items.iter().map(Value::as_str).collect(),
                _ => None,
            };
            let wrong = || ProblemKind::Value {
                name: VARIABLE.into(),
                expected: "a file's name, or a list of them".into(),
                found: None,
            };
            for name in names.ok_or_else(|| Problem::new(wrong(), location.clone()))? {
                if !name.is_empty() && files.iter().all(|file| file.name != name) {
                    files.push(HookFile {
                        name: name.to_owned(),
                        dir: self.dir_of(host).map(PathBuf::from).unwrap_or_default(),
                        location: location.clone(),
                    });
                }
            }
        }
        Ok(files)
    }

    /// The names of the files that the group would have without `-e`, and doesn't have with it.
    pub fn hooks_removed_by_arguments(&self, group: &str) -> Vec<String> {
        if self.extra.is_empty() {
            return Vec::new();
        }
        let mut as_written = self.clone();
        as_written.extra = Default::default();

        // A value that needs `-e` to be evaluated names no file without it.
        let written = as_written.hook_files(group).unwrap_or_default();
        let used = self.hook_files(group).unwrap_or_default();
        let names = written.into_iter().map(|file| file.name);
        names.filter(|name| used.iter().all(|file| file.name != *name)).collect()
    }
}
