//! The `group_vars/` and `host_vars/` files in a directory.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::builder::InventoryBuilder;
use super::text::{open, read_decoded};
use super::yaml_inventory::{value_span, wrong_type};
use crate::files::{FileError, InventoryFiles, PathKind};
use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::yaml::{self, Data};
use crate::value::{Layer, Origin, Var, Vars};
use crate::vault::{Vaults, is_vault};

const EXTENSIONS: [&str; 4] = ["", ".yml", ".yaml", ".json"];
/// Maximum nesting of directories below `group_vars/GROUP` and `host_vars/HOST`.
const MAX_DEPTH: usize = 16;

/// A file of variables. Its errors only matter to the hosts that it's for.
#[derive(Debug)]
pub struct VarsFile {
    path: PathBuf,
    layer: Layer,
    /// A vault is only opened once a variable of one of its hosts is needed.
    vault: String,
    vars: OnceLock<Result<Vars, Problem>>,
}

impl VarsFile {
    pub(crate) const fn is_vault(&self) -> bool {
        !self.vault.is_empty()
    }

    /// Stands for the files in a directory that can't be listed.
    fn unreadable(path: &Path, layer: &Layer, error: &FileError) -> Arc<Self> {
        let kind = ProblemKind::Unreadable { reason: error.to_string() };
        let problem = Problem::new(kind, Location::without_text(path.display().to_string()));
        Arc::new(Self {
            path: path.to_owned(),
            layer: layer.clone(),
            vault: String::new(),
            vars: Err(problem).into(),
        })
    }

    fn read(
        path: PathBuf,
        layer: &Layer,
        files: &dyn InventoryFiles,
        warnings: &mut Vec<Problem>,
    ) -> Self {
        let (vault, vars) = match read_decoded(&path, files) {
            Ok(text) if is_vault(text.as_bytes()) => (text, OnceLock::new()),
            text => {
                let input = text.and_then(|text| open(&path, text, &Vaults::default()));
                let vars = input.and_then(|input| parse_vars(&input, layer, warnings));
                (String::new(), vars.into())
            }
        };
        let layer = layer.clone();
        Self { path, layer, vault, vars }
    }

    pub fn vars(&self, vaults: &Vaults) -> Result<&Vars, &Problem> {
        let read = || {
            let input = open(&self.path, self.vault.clone(), vaults)?;
            parse_vars(&input, &self.layer, &mut Vec::new())
        };
        self.vars.get_or_init(read).as_ref()
    }
}

/// Reads the variables of all groups and hosts from `dir`. They override those of earlier calls.
pub fn read(dir: &Path, files: &dyn InventoryFiles, builder: &mut InventoryBuilder) {
    let group_vars = VarsDir::open(dir.join("group_vars"), files);
    for (name, group) in &mut builder.groups {
        let layer = Layer::GroupFile(name.clone());
        group.files.push(group_vars.read(name, &layer, &mut builder.problems));
    }
    let host_vars = VarsDir::open(dir.join("host_vars"), files);
    for (name, host) in &mut builder.hosts {
        host.files.extend(host_vars.read(name, &Layer::HostFile, &mut builder.problems));
    }
}

/// `group_vars` or `host_vars`.
struct VarsDir<'a> {
    path: PathBuf,
    /// Names of its files and directories: one listing replaces four lookups per host.
    names: Result<HashSet<String>, FileError>,
    files: &'a dyn InventoryFiles,
}

impl<'a> VarsDir<'a> {
    fn open(path: PathBuf, files: &'a dyn InventoryFiles) -> Self {
        let names = match files.kind(&path) {
            Some(PathKind::Dir) => files.list_dir(&path),
            _ => Ok(Vec::new()),
        };
        Self { path, names: names.map(HashSet::from_iter), files }
    }

    /// Reads the first of NAME, NAME.yml, NAME.yaml and NAME.json that exists. If it's a directory,
    /// reads all files below it.
    fn read(&self, name: &str, layer: &Layer, warnings: &mut Vec<Problem>) -> Vec<Arc<VarsFile>> {
        let names = match &self.names {
            Ok(names) => names,
            Err(error) => return vec![VarsFile::unreadable(&self.path, layer, error)],
        };
        // A name with a slash could point outside the directory.
        if names.is_empty() || name.contains('/') || matches!(name, "." | "..") {
            return Vec::new();
        }
        let Some(file_name) = EXTENSIONS
            .iter()
            .map(|extension| format!("{name}{extension}"))
            .find(|file_name| names.contains(file_name))
        else {
            return Vec::new();
        };
        let path = self.path.join(file_name);
        let mut paths = Vec::new();
        match self.files.kind(&path) {
            Some(PathKind::Dir) => {
                if let Err((dir, error)) = find_files(&path, 0, self.files, &mut paths) {
                    return vec![VarsFile::unreadable(&dir, layer, &error)];
                }
            }
            _ => paths.push(path),
        }
        let read = |path| Arc::new(VarsFile::read(path, layer, self.files, warnings));
        paths.into_iter().map(read).collect()
    }
}

fn find_files(
    dir: &Path,
    depth: usize,
    files: &dyn InventoryFiles,
    found: &mut Vec<PathBuf>,
) -> Result<(), (PathBuf, FileError)> {
    if depth > MAX_DEPTH {
        return Err((dir.to_owned(), FileError("nested too deeply".to_owned())));
    }
    let mut names = files.list_dir(dir).map_err(|error| (dir.to_owned(), error))?;
    names.sort_unstable();
    for name in names {
        if name.starts_with('.') || name.ends_with('~') {
            continue;
        }
        let path = dir.join(&name);
        let extension =
            path.extension().map_or(String::new(), |e| format!(".{}", e.to_string_lossy()));
        match files.kind(&path) {
            Some(PathKind::Dir) if extension.is_empty() => {
                find_files(&path, depth + 1, files, found)?;
            }
            Some(PathKind::File) if EXTENSIONS.contains(&extension.as_str()) => found.push(path),
            _ => {}
        }
    }
    Ok(())
}

/// Reads a YAML or JSON mapping of variables.
pub fn parse_vars(
    input: &Arc<InputText>,
    layer: &Layer,
    warnings: &mut Vec<Problem>,
) -> Result<Vars, Problem> {
    let document = yaml::parse(input.text()).map_err(|error| {
        let kind = ProblemKind::Yaml { reason: error.reason };
        Problem::new(kind, Location::new(input, error.span)).without_decrypted_text()
    })?;
    let root = &document.root;
    let entries = match &root.data {
        Data::Map(entries) => entries,
        _ if root.is_falsy() => return Ok(Vars::new()),
        _ => {
            let kind = wrong_type("a variables file", "a mapping", root);
            return Err(Problem::new(kind, Location::new(input, root.span.clone())));
        }
    };
    warnings.extend(document.duplicate_keys.iter().map(|(span, key)| {
        let kind = ProblemKind::DuplicateKey { key: key.clone() };
        Problem::new(kind, Location::new(input, span.clone()))
    }));
    let vars = entries.iter().map(|(key, value)| {
        let origin =
            Origin { layer: layer.clone(), location: Location::new(input, value_span(key, value)) };
        (key.key(), Var::new(value.var_value(), origin))
    });
    Ok(vars.collect())
}
