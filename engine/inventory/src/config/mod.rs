//! Ansible's settings: `ansible.cfg`, and `ANSIBLE_*` in the environment.

mod file;
mod table;

use std::path::{Path, PathBuf};

use indexmap::IndexMap;
use serde_json::Value;

use crate::context::Process;
use crate::files::{InventoryFiles, PathKind};
use crate::load::read_text;
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::value::{Layer, Origin, Var, VarValue, Vars, is_secret_name};
use crate::var_reader::parse_bool;
use crate::vault::{VaultId, Vaults};
use file::ConfigFile;
use table::{FIXED, Known, SETTINGS};

const FILE_NAME: &str = "ansible.cfg";

/// The value of one setting.
#[derive(Clone)]
pub struct Setting {
    text: String,
    pub location: Location,
    /// Where its relative paths start.
    base: PathBuf,
}

impl Setting {
    fn items(&self) -> impl Iterator<Item = &str> {
        let items = self.text.split(',').map(|item| unquote(item.trim()));
        items.filter(|item| !item.is_empty())
    }
}

#[derive(Clone, Default)]
pub struct AnsibleConfig {
    /// The `ansible.cfg` that was read.
    pub file: Option<PathBuf>,
    settings: IndexMap<&'static str, Setting>,
    /// The defaults of connection variables.
    pub(crate) defaults: Vars,
    warnings: Vec<Problem>,
}

impl std::fmt::Debug for AnsibleConfig {
    /// Leaves out the values, which may be secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AnsibleConfig({:?})", self.file)
    }
}

impl AnsibleConfig {
    /// # Errors
    /// Ansible wouldn't accept the `ansible.cfg` either.
    pub fn read(process: &Process, files: &dyn InventoryFiles) -> Result<Self, Problem> {
        let mut config = Self::default();
        config.file = config.find_file(process, files);
        let text = config.file.as_deref().map(|path| {
            let name = path.strip_prefix(&process.directory).unwrap_or(path);
            let text = read_text(path, files, &Vaults::default())?;
            ConfigFile::parse(&text.with_name(name.display().to_string()))
        });
        let file = text.transpose()?.unwrap_or_default();
        for known in &SETTINGS {
            if let Some(setting) = config.find_setting(known, &file, process) {
                config.add(known.name, setting, process);
            }
        }
        Ok(config)
    }

    /// The first file that can be read: ANSIBLE_CONFIG, the working directory's, the user's, the
    /// machine's.
    fn find_file(&mut self, process: &Process, files: &dyn InventoryFiles) -> Option<PathBuf> {
        let directory = &process.directory;
        if let Some(name) = process.environment.get("ANSIBLE_CONFIG") {
            let path = process.resolve(name, directory);
            let is_dir = files.kind(&path) == Some(PathKind::Dir);
            let path = if is_dir { path.join(FILE_NAME) } else { path };
            if files.read(&path).is_ok() {
                return Some(path);
            }
            let reason = format!("`{}` can't be read", path.display());
            self.ignore(Location::without_text("$ANSIBLE_CONFIG"), reason);
        }
        let mut own = Some(directory.join(FILE_NAME)).filter(|path| self.can_read(path, files));
        if own.is_some() && files.is_world_writable(directory) {
            let reason = "everyone can write to this directory; run `chmod o-w .`, or set ANSIBLE_CONFIG to the file";
            self.ignore(Location::without_text(FILE_NAME), reason.to_owned());
            own = None;
        }
        let others = ["~/.ansible.cfg", "/etc/ansible/ansible.cfg"];
        let others = others.map(|path| process.resolve(path, directory));
        own.or_else(|| others.into_iter().find(|path| self.can_read(path, files)))
    }

    /// Like Ansible, skips a file that can't be read. Unlike Ansible, says so.
    fn can_read(&mut self, path: &Path, files: &dyn InventoryFiles) -> bool {
        let Err(error) = files.read(path) else {
            return true;
        };
        let names = path.parent().and_then(|dir| files.list_dir(dir).ok());
        if names.iter().flatten().any(|name| path.ends_with(name)) {
            self.ignore(
                Location::without_text(path.display().to_string()),
                format!("it can't be read: {error}"),
            );
        }
        false
    }

    fn find_setting(&self, known: &Known, file: &ConfigFile, process: &Process) -> Option<Setting> {
        known.places.rsplit(' ').find_map(|place| {
            Some(match place.split_once('.') {
                Some((section, key)) => {
                    let (text, location) = file.get(section, key)?;
                    Setting {
                        text: unquote(text).to_owned(),
                        location: location.clone(),
                        base: self.file.as_deref()?.parent()?.to_owned(),
                    }
                }
                None => Setting {
                    text: process.environment.get(place)?.clone(),
                    location: Location::without_text(format!("${place}")),
                    base: process.directory.clone(),
                },
            })
        })
    }

    fn add(&mut self, name: &'static str, setting: Setting, process: &Process) {
        if let Some((_, only)) = FIXED.iter().find(|(fixed, _)| *fixed == name) {
            let items = setting.items().map(|i| i.trim_start_matches("ansible.builtin."));
            if !items.eq(only.split(',')) {
                let reason = format!("only `{name} = {only}` is supported");
                self.ignore(setting.location, reason);
            }
        } else if name.starts_with("ansible_") {
            let text = match name {
                "ansible_private_key_file" if !setting.text.is_empty() => {
                    process.resolve(&setting.text, &setting.base).display().to_string()
                }
                _ => setting.text,
            };
            let origin = Origin { layer: Layer::Config, location: setting.location };
            let var = Var::new(VarValue::from(Value::from(text)).into_data(), origin);
            self.defaults.insert(name.to_owned(), var);
        } else {
            self.settings.insert(name, setting);
        }
    }

    fn ignore(&mut self, location: Location, reason: String) {
        let kind = ProblemKind::Ignored { reason };
        self.warnings.push(Problem::new(kind, location));
    }

    /// What was found, but isn't used.
    pub fn warnings(&self) -> &[Problem] {
        &self.warnings
    }

    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.settings.get(name).filter(|s| !s.text.is_empty())
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.get(name).and_then(|s| parse_bool(&s.text)) == Some(true)
    }

    pub(crate) fn list(&self, name: &str) -> Option<Vec<&str>> {
        Some(self.settings.get(name)?.items().collect())
    }

    pub fn path(&self, name: &str, process: &Process) -> Option<PathBuf> {
        self.get(name).map(|s| process.resolve(&s.text, &s.base))
    }

    /// The inventories that Ansible reads without `-i`; relative, if they are below the working
    /// directory.
    pub fn inventories(&self, process: &Process) -> Vec<String> {
        let Some(setting) = self.get("inventory") else {
            return Vec::new();
        };
        let paths = setting.items().map(|item| {
            let path = process.resolve(item, &setting.base);
            let short = path.strip_prefix(&process.directory).unwrap_or(&path);
            let short = Some(short).filter(|short| *short != Path::new(""));
            short.unwrap_or(&path).display().to_string()
        });
        paths.collect()
    }

    pub fn vault_ids(&self, process: &Process) -> Vec<VaultId> {
        let listed = self.list("vault_identity_list").unwrap_or_default();
        let resolve = |path: &str| process.resolve(path, &process.directory);
        let listed = listed.iter().map(|id| VaultId::parse(id, resolve));
        let file = self.path("vault_password_file", process);
        let prompt = self.is_on("ask_vault_pass").then(VaultId::prompt);
        listed.chain(file.map(VaultId::of_file)).chain(prompt).collect()
    }

    /// The variables of the environment that are read and aren't secrets.
    pub fn public_variables() -> impl Iterator<Item = &'static str> {
        let is_public = |known: &&Known| !is_secret_name(known.name);
        let places = SETTINGS.iter().filter(is_public).flat_map(|k| k.places.split(' '));
        let variables = places.filter(|place| !place.contains('.'));
        variables.chain(["ANSIBLE_CONFIG"])
    }
}

/// Removes one pair of quotes around the whole text.
pub(crate) fn unquote(text: &str) -> &str {
    let inner = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(text)
}
