//! Files that set etcd's flags: reads them, and changes single settings in place.
//!
//! Each format finds its settings in the text, with the byte ranges that an edit replaces
//! ([`written::Written`]). Everything else is the same for all of them and is here.

mod config_file;
mod config_keys;
mod containers;
mod encryption_config;
mod environment;
mod manifest;
mod static_pod;
mod unit;
mod values;
mod written;
mod yaml;
mod yaml_parser;
mod yaml_value;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use self::config_keys::KeyType;
use self::written::{Addition, Kind, Problem, Written};
use crate::Settings;

pub use containers::{PodContainer, pod_containers};
pub use encryption_config::{EncryptionKey, encryption_keys, encryption_providers};
pub use static_pod::{StaticPod, image_version, image_with_version};
pub use values::{check_value, value_text};

/// A file that sets etcd's flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsFile {
    pub path: String,
    pub format: Format,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `ETCD_DATA_DIR=/var/lib/etcd`, as in `EnvironmentFile=`.
    Environment,
    /// A systemd unit or a drop-in.
    Unit,
    /// The YAML file of `--config-file`.
    ConfigFile,
    /// The manifest of a static pod.
    Manifest,
}

/// Why a file's settings can't be read or changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsError {
    /// Such as `/etc/etcd.env:3`.
    pub place: String,
    pub reason: String,
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.reason)
    }
}

impl std::error::Error for SettingsError {}

impl SettingsFile {
    pub fn new(path: impl Into<String>, format: Format, text: impl Into<String>) -> Self {
        Self { path: path.into(), format, text: text.into() }
    }

    /// The flags that the file sets. The source of each is a line, such as `/etc/etcd.env:3`.
    ///
    /// Values are as written: variables (`$(POD_IP)`) and specifiers (`%H`) aren't replaced.
    ///
    /// # Errors
    /// It isn't a valid file of this format, or doesn't start etcd itself but a shell, for example.
    pub fn settings(&self) -> Result<Settings, SettingsError> {
        let written = self.written()?;
        // If a setting is repeated, the last one is used, even if it has no value.
        let used = written.iter().filter(|written| written.kind != Kind::Argument);
        let used: BTreeMap<_, _> = used.map(|written| (&written.flag, written)).collect();
        let mut settings = Settings::default();
        for (flag, written) in used {
            if written.kind == Kind::Flag || !written.value.is_empty() {
                settings.set(flag, &written.value, &self.place(written.at));
            }
        }
        Ok(settings)
    }

    /// The file with one setting changed or added. Everything else stays as it is.
    ///
    /// # Errors
    /// The change isn't safe. The error says where and why.
    pub fn set(&self, flag: &str, value: &str) -> Result<Self, SettingsError> {
        self.check(flag, value)?;
        let written = self.written()?;
        let current = written.iter().rfind(|written| written.flag == flag);
        let (at, text) = match current {
            Some(current) => {
                let slot = current.value_slot.as_ref();
                let slot = slot.map_err(|why| self.unsafe_change(current, why))?;
                (slot.at.clone(), slot.write(value))
            }
            None => {
                let Addition { at, text } = self.addition(flag, value)?;
                (at..at, text)
            }
        };
        let edited = self.with_replaced(at, &text);
        self.check_edit(&edited, flag, Some(value))?;
        if self.format == Format::Manifest && flag == "advertise-client-urls" {
            return Ok(edited.with_annotated_url(value).unwrap_or(edited));
        }
        Ok(edited)
    }

    /// The file without a setting. Everything else stays as it is.
    ///
    /// # Errors
    /// The change isn't safe. The error says where and why.
    pub fn remove(&self, flag: &str) -> Result<Self, SettingsError> {
        let mut edited = self.clone();
        // Repeated settings go one by one, because each removal moves the others.
        while let Some(current) = edited.written()?.iter().find(|w| w.flag == flag) {
            let whole = current.whole.clone();
            let whole = whole.map_err(|why| edited.unsafe_change(current, why))?;
            if whole.is_empty() {
                return Err(edited.unsafe_change(current, "it has no text of its own"));
            }
            edited = edited.with_replaced(whole, "");
        }
        self.check_edit(&edited, flag, None)?;
        Ok(edited)
    }

    /// Sets or removes a flag of another program than etcd, in its unit or manifest.
    ///
    /// # Errors
    /// The file doesn't start that program itself, or the change isn't safe.
    pub fn change_flag_of(
        &self,
        program: &str,
        flag: &str,
        value: Option<&str>,
    ) -> Result<Self, SettingsError> {
        // Commands are found by their program's file name, so the program has etcd's name meanwhile.
        let alias = format!("{program}/(alias)/etcd");
        let file = Self::new(&self.path, self.format, self.text.replace(program, &alias));
        if self.format == Format::Unit && !file.has_flag(flag) && self.text.contains('$') {
            let reason =
                format!("a variable of the unit may set `--{flag}`: change it with `line`");
            return Err(self.error(Problem::new(0, reason)));
        }
        let edited = value.map_or_else(|| file.remove(flag), |value| file.set(flag, value));
        let edited = edited.map_err(|error| SettingsError {
            reason: error.reason.replace(" etcd", &format!(" {program}")),
            ..error
        })?;
        Ok(Self::new(&self.path, self.format, edited.text.replace(&alias, program)))
    }

    fn with_replaced(&self, at: Range<usize>, text: &str) -> Self {
        let mut edited = self.clone();
        edited.text.replace_range(at, text);
        edited
    }

    /// Whether the file has the command that starts etcd.
    pub fn has_command(&self) -> bool {
        match self.format {
            Format::Unit => unit::has_command(&self.text),
            Format::Manifest => true,
            Format::Environment | Format::ConfigFile => false,
        }
    }

    /// Whether the file's command line has this flag.
    pub(crate) fn has_flag(&self, flag: &str) -> bool {
        self.last(flag).is_some_and(|written| written.kind == Kind::Flag)
    }

    /// Whether the file sets a flag in another way than on its command line.
    pub(crate) fn has_variable(&self, flag: &str) -> bool {
        self.last(flag).is_some_and(|written| written.kind != Kind::Flag)
    }

    /// The line that sets a flag.
    pub(crate) fn place_of(&self, flag: &str) -> Option<String> {
        self.last(flag).map(|written| self.place(written.at))
    }

    /// Where the values are written that `is_wanted` chooses by flag and value.
    pub(crate) fn value_ranges(&self, is_wanted: fn(&str, &str) -> bool) -> Vec<Range<usize>> {
        let all = self.written().unwrap_or_default().into_iter();
        all.filter(|written| is_wanted(&written.flag, &written.value))
            .filter_map(|written| Some(written.value_slot.ok()?.at))
            .collect()
    }

    fn last(&self, flag: &str) -> Option<Written> {
        let written = self.written().unwrap_or_default();
        written.into_iter().rfind(|written| written.flag == flag)
    }

    fn written(&self) -> Result<Vec<Written>, SettingsError> {
        let written = match self.format {
            Format::Environment => Ok(environment::written(&self.text)),
            Format::Unit => Ok(unit::written(&self.text)),
            Format::ConfigFile => config_file::written(&self.text),
            Format::Manifest => manifest::written(&self.text),
        };
        written.map_err(|problem| self.error(problem))
    }

    fn addition(&self, flag: &str, value: &str) -> Result<Addition, SettingsError> {
        let addition = match self.format {
            Format::Environment => Ok(environment::add(&self.text, flag, value)),
            Format::Unit => unit::add(&self.text, flag, value),
            Format::ConfigFile => config_file::add(&self.text, flag, value),
            Format::Manifest => manifest::add(&self.text, flag, value),
        };
        addition.map_err(|problem| self.error(problem))
    }

    /// Refuses values that this format can't express.
    fn check(&self, flag: &str, value: &str) -> Result<(), SettingsError> {
        let is_flag_char = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        let checked = if flag.is_empty() || !flag.chars().all(is_flag_char) {
            Err(format!("`{flag}` isn't the name of a flag"))
        } else if value.chars().any(char::is_control) {
            Err(format!("the new value of `{flag}` has a line break or another control character"))
        } else {
            match self.format {
                Format::Environment | Format::Unit => Ok(()),
                Format::ConfigFile => KeyType::of(flag).check(flag, value),
                Format::Manifest => manifest::check_value(value),
            }
        };
        let place = self.path.clone();
        checked.map_err(|reason| SettingsError { place, reason })
    }

    /// Reads an edited file again: the edit must have changed this setting, and no other.
    fn check_edit(
        &self,
        edited: &Self,
        flag: &str,
        value: Option<&str>,
    ) -> Result<(), SettingsError> {
        let before = self.written()?;
        let after = edited.written().unwrap_or_default();
        let others = |written: &[Written]| {
            let others = written.iter().filter(|written| written.flag != flag);
            let others = others.map(|written| (written.flag.clone(), written.value.clone()));
            others.collect::<Vec<_>>()
        };
        let found = after.iter().rfind(|written| written.flag == flag);
        let found = found.map(|written| written.value.as_str());
        if found == value && others(&after) == others(&before) {
            return Ok(());
        }
        let current = before.iter().find(|written| written.flag == flag);
        let at = current.map_or(0, |written| written.at);
        let reason = format!("`{flag}` can't be changed safely here: change it by hand");
        Err(self.error(Problem::new(at, reason)))
    }

    fn unsafe_change(&self, written: &Written, why: &str) -> SettingsError {
        let reason = format!("`{}` can't be changed safely, because {why}", written.flag);
        self.error(Problem::new(written.at, reason))
    }

    fn error(&self, problem: Problem) -> SettingsError {
        SettingsError { place: self.place(problem.at), reason: problem.reason }
    }

    fn place(&self, at: usize) -> String {
        let before = self.text.bytes().take(at);
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        format!("{}:{line}", self.path)
    }
}
