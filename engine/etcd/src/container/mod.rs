//! How a container of Docker or Podman starts etcd: according to its engine, or to the unit that
//! creates it.

mod compose;
mod inspected;
mod run_command;
mod unit;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

pub use compose::{ComposeProject, ComposeUnit};
pub use inspected::InspectedContainer;
pub use unit::UnitContainer;

use crate::command_line::{program_name, script_position, starts_etcd};
use crate::next_start::EtcdCall;
use crate::{CONFIG_FILE, Format, Settings, SettingsFile};

/// What the scripts in Bitnami's image set, unless the container does.
const BITNAMI_DEFAULTS: [(&str, &str); 2] = [
    ("ETCD_LISTEN_CLIENT_URLS", "http://0.0.0.0:2379"),
    ("ETCD_ADVERTISE_CLIENT_URLS", "http://127.0.0.1:2379"),
];
/// Bitnami's scripts set this, whatever the container says.
const BITNAMI_DATA_DIR: (&str, &str) = ("ETCD_DATA_DIR", "/bitnami/etcd/data");
/// Bitnami's scripts pass this file to etcd if it exists.
const BITNAMI_CONFIG_FILE: &str = "/opt/bitnami/etcd/conf/etcd.yaml";

/// Something that a definition refers to, and that has to be read from the host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference {
    File(String),
    /// Whether this data directory has a database.
    Database(String),
    /// The engine, and the volume's name.
    Volume(String, String),
    /// The engine, and the image's name.
    Image(String, String),
}

/// The texts that were read so far. It notes what is asked for, so that the rest can be read next.
#[derive(Debug, Default)]
pub struct References {
    pub texts: BTreeMap<Reference, String>,
    pub asked: BTreeSet<Reference>,
}

impl References {
    fn get(&mut self, reference: Reference) -> Option<String> {
        let text = self.texts.get(&reference).cloned();
        self.asked.insert(reference);
        text
    }

    pub fn has_database(&mut self, data_dir: &str) -> bool {
        self.get(Reference::Database(data_dir.to_owned())).is_some()
    }

    fn file(&mut self, path: &str) -> Result<String, String> {
        self.get(Reference::File(path.to_owned())).ok_or_else(|| format!("{path} can't be read"))
    }
}

/// It has the values of all variables, so it is never stored or printed.
#[derive(Clone, Default)]
pub struct ContainerDefinition {
    /// `docker` or `podman`.
    pub engine: String,
    pub name: String,
    pub image: String,
    /// As in `--user`.
    pub user: String,
    /// Whether its users have other numbers on the host.
    pub maps_users: bool,
    pub mounts: Vec<ContainerMount>,
    pub network: ContainerNetwork,
    /// The entry point and its arguments.
    command: Vec<String>,
    variables: BTreeMap<String, String>,
    working_dir: String,
    /// Why a part of the definition is unknown.
    gap: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerMount {
    pub target: String,
    /// The path on the host, or why there is none that outlasts the container.
    pub source: Result<String, String>,
    pub storage: Storage,
}

/// What holds a container's file. That decides how long the file lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// The container itself.
    Layer,
    Memory,
    AnonymousVolume,
    /// With its name.
    Volume(String),
    PathOnHost,
}

impl Storage {
    fn from_volume(name: &str) -> Self {
        let is_generated = name.len() == 64 && name.bytes().all(|b| b.is_ascii_hexdigit());
        if name.is_empty() || is_generated {
            Self::AnonymousVolume
        } else {
            Self::Volume(name.to_owned())
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerNetwork {
    pub is_hosts: bool,
    /// Each port of the host, with the container's port that it leads to.
    pub published: Vec<(u16, u16)>,
    /// The options of `run` that give another container the same addresses, names and ports.
    pub options: Vec<String>,
    /// The arguments of `network connect` for each further network.
    pub others: Vec<Vec<String>>,
}

impl ContainerDefinition {
    /// Whether it starts a member, and not a client, a proxy or another program.
    pub fn runs_etcd(&self) -> bool {
        let words =
            || self.command.iter().flat_map(|word| word.split_whitespace()).map(program_name);
        let is_proxy = words().any(|word| matches!(word, "grpc-proxy" | "gateway" | "--version"));
        let is_client =
            words().any(|word| matches!(word, "etcdctl" | "etcdutl" | "sleep" | "tail"));
        let has_image = program_name(&self.image).split([':', '@']).next() == Some("etcd");
        let may_be_script =
            has_image || self.is_bitnami() || self.variables.contains_key("ETCD_DATA_DIR");
        !is_proxy && (self.call() != Ok(None) || may_be_script && !is_client)
    }

    fn is_bitnami(&self) -> bool {
        self.command.iter().any(|word| word.starts_with("/opt/bitnami/scripts/etcd/"))
    }

    /// The words in front of the program that the command names: a shell with a script, other
    /// scripts, and init programs.
    fn entry_points(&self) -> &[String] {
        let is_shell = |word: &String| matches!(program_name(word), "sh" | "bash" | "dash" | "ash");
        let mut count = 0;
        while let Some(word) = self.command.get(count) {
            let has_file = || {
                let next = self.command.get(count + 1);
                next.is_some_and(|next| !next.starts_with('-'))
            };
            if is_shell(word) && has_file() {
                count += 2;
            } else if word.ends_with(".sh") || is_init(word) {
                count += 1;
            } else {
                break;
            }
        }
        &self.command[..count]
    }

    /// None if the command doesn't name etcd.
    fn call(&self) -> Result<Option<EtcdCall>, String> {
        let command = &self.command[self.entry_points().len()..];
        match script_position(command).and_then(|at| command.get(at)) {
            Some(script) => EtcdCall::of_script(script, self.variables.clone()),
            None => Ok(EtcdCall::of_command(command)),
        }
    }

    /// Whether a script starts etcd. It may change any setting, so the definition proves none.
    pub fn has_script(&self) -> bool {
        !matches!(self.call(), Ok(Some(_))) || !self.entry_points().iter().all(|word| is_init(word))
    }

    /// Whether the data directory is more than a variable that a script may overwrite: a flag sets
    /// it, or the scripts are known.
    pub fn fixes_data_dir(&self) -> bool {
        let is_flag = |word: &String| {
            let name = word.trim_start_matches('-').split('=').next();
            word.starts_with('-') && matches!(name, Some("data-dir" | CONFIG_FILE))
        };
        let arguments = self.call().ok().flatten().map(|call| call.arguments);
        let mut words = arguments.iter().flatten().chain(&self.command);
        self.is_bitnami() || words.any(is_flag)
    }

    /// Whether a part of the definition itself is unknown.
    pub const fn has_gap(&self) -> bool {
        self.gap.is_some()
    }

    /// The directory of etcd in the image, with a slash at its end. Empty if etcd is on the PATH.
    pub fn program_dir(&self) -> String {
        let program = self.call().ok().flatten().and_then(|call| call.program);
        let program = program.filter(|path| path.starts_with('/') && starts_etcd(path));
        program.unwrap_or_default().trim_end_matches("etcd").to_owned()
    }

    /// etcd's settings, with absolute paths as the container sees them.
    ///
    /// # Errors
    /// Why they are unknown.
    pub fn settings(&self, references: &mut References) -> Result<Settings, String> {
        self.gap.clone().map_or(Ok(()), Err)?;
        let source = format!("the container {}", self.name);
        let call = self.call()?;
        let (arguments, more) = match &call {
            Some(call) => (&call.arguments, Some(&call.variables)),
            None => (&self.command, None),
        };
        let variables = self.variables.iter().chain(more.into_iter().flatten());
        let mut variables: Vec<_> = variables.map(|(k, v)| (&k[..], &v[..])).collect();
        if self.is_bitnami() {
            variables = [&BITNAMI_DEFAULTS[..], &variables, &[BITNAMI_DATA_DIR]].concat();
            let file = self.host_path(BITNAMI_CONFIG_FILE);
            if file.is_ok_and(|path| references.file(&path).is_ok()) {
                variables.push(("ETCD_CONFIG_FILE", BITNAMI_CONFIG_FILE));
            }
        }
        let mut settings = Settings::from_flags(arguments.iter().map(String::as_str), &source)
            .or(Settings::from_variables(variables, &source));
        if let Some(path) = settings.get(CONFIG_FILE) {
            let path = self.host_path(path)?;
            let file = SettingsFile::new(&path, Format::ConfigFile, references.file(&path)?);
            settings = file.settings().map_err(|error| error.to_string())?;
        } else if call.is_none() && settings.get("data-dir").is_none() {
            return Err(
                "a script in its image starts etcd, and `ETCD_DATA_DIR` isn't set".to_owned()
            );
        }
        Ok(self.with_absolute_paths(&settings))
    }

    /// The same settings with absolute paths, and with etcd's default for the data directory.
    pub fn with_absolute_paths(&self, settings: &Settings) -> Settings {
        self.with_paths(settings, |path| self.absolute(path))
    }

    /// The same settings with the host's paths, as far as the host has the files.
    pub fn settings_on_host(&self, settings: &Settings) -> Settings {
        self.with_paths(settings, |path| self.host_path(path).unwrap_or_else(|_| path.to_owned()))
    }

    fn with_paths(&self, settings: &Settings, map: impl Fn(&str) -> String) -> Settings {
        let mut mapped = settings.clone();
        mapped.set("data-dir", &map(&settings.data_dir(&self.working_dir)), "etcd's default");
        for (flag, setting) in settings.iter() {
            if (flag.ends_with("-dir") || flag.ends_with("-file")) && !setting.value.is_empty() {
                mapped.set(flag, &map(&setting.value), &setting.source);
            }
        }
        mapped
    }

    fn absolute(&self, path: &str) -> String {
        plain_path(&Path::new("/").join(&self.working_dir).join(path))
    }

    /// Where the host has a path of the container.
    ///
    /// # Errors
    /// Why it has no such path.
    pub fn host_path(&self, path: &str) -> Result<String, String> {
        let path = self.absolute(path);
        let (mount, rest) =
            self.mount_of(&path).ok_or_else(|| format!("{path} isn't on a volume"))?;
        match &mount.source {
            Ok(source) => Ok(plain_path(&Path::new(source).join(rest))),
            Err(why) => Err(format!("{path} is {why}")),
        }
    }

    /// Where the container has a path of the host. None if it doesn't have it.
    pub fn container_path(&self, on_host: &str) -> Option<String> {
        self.mounts.iter().find_map(|mount| {
            let rest = Path::new(on_host).strip_prefix(mount.source.as_ref().ok()?);
            let path = plain_path(&Path::new(&mount.target).join(rest.ok()?));
            // Another mount may hide it.
            (self.host_path(&path).ok()? == on_host).then_some(path)
        })
    }

    pub fn storage_of(&self, path: &str) -> Storage {
        let path = self.absolute(path);
        self.mount_of(&path).map_or(Storage::Layer, |(mount, _)| mount.storage.clone())
    }

    /// The innermost mount with an absolute path, and the rest of the path.
    fn mount_of<'a>(&self, path: &'a str) -> Option<(&ContainerMount, &'a Path)> {
        let mounts = self.mounts.iter();
        mounts
            .filter_map(|mount| Some((mount, Path::new(path).strip_prefix(&mount.target).ok()?)))
            .max_by_key(|(mount, _)| mount.target.len())
    }
}

/// Whether a word of a command only passes the following ones on.
fn is_init(word: &str) -> bool {
    matches!(program_name(word), "tini" | "dumb-init" | "--")
}

/// Without `.` and a slash at the end.
fn plain_path(path: &Path) -> String {
    std::path::PathBuf::from_iter(path.components()).display().to_string()
}
