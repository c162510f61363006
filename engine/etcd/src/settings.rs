//! etcd's settings by flag name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{CONFIG_FILE, Format, SettingsFile, command_line, flags};

const VARIABLE_PREFIX: &str = "ETCD_";

/// A value and where it was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// As written, without quotes.
    pub value: String,
    /// Such as `/etc/etcd.env:3`, `etcd.service` or `running process`.
    pub source: String,
}

/// Settings by flag name without leading dashes (`data-dir`). Passwords are left out, but other
/// values may be secrets, too: see [`crate::redaction::is_public`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Settings(BTreeMap<String, Setting>);

impl Settings {
    pub fn get(&self, flag: &str) -> Option<&str> {
        self.0.get(flag).map(|setting| setting.value.as_str())
    }

    /// The value that etcd uses: its default, if the flag isn't set.
    pub fn value(&self, flag: &str) -> &str {
        let value = self.get(flag).filter(|value| !value.is_empty());
        value.or_else(|| flags::default_of(flag)).unwrap_or_default()
    }

    /// Whether a flag has a value that turns something on. Go has many words for `false`.
    pub fn is_on(&self, flag: &str) -> bool {
        let value = self.get(flag).unwrap_or_default().to_ascii_lowercase();
        !matches!(value.as_str(), "" | "0" | "f" | "false" | "n" | "no" | "off")
    }

    /// The items of a flag whose value is a list.
    pub fn list(&self, flag: &str) -> impl Iterator<Item = &str> {
        let items = self.value(flag).split(',').map(str::trim);
        items.filter(|item| !item.is_empty())
    }

    /// Where a flag was set.
    pub fn source(&self, flag: &str) -> Option<&str> {
        self.0.get(flag).map(|setting| setting.source.as_str())
    }

    /// All settings, by flag.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Setting)> {
        let settings = self.0.iter();
        settings.map(|(flag, setting)| (flag.as_str(), setting))
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&Setting) -> bool) {
        self.0.retain(|_, setting| keep(setting));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets a flag, unless it is a password.
    pub fn set(&mut self, flag: &str, value: &str, source: &str) {
        if flag.contains("password") {
            return;
        }
        let setting = Setting { value: value.to_owned(), source: source.to_owned() };
        self.0.insert(flag.to_owned(), setting);
    }

    /// Adds settings from `other` that aren't set here.
    #[must_use]
    pub fn or(mut self, other: Settings) -> Self {
        for (flag, setting) in other.0 {
            self.0.entry(flag).or_insert(setting);
        }
        self
    }

    /// Reads environment variables: `ETCD_DATA_DIR` is `data-dir`. Like etcd, ignores variables
    /// without a value.
    pub fn from_variables<'a>(
        variables: impl IntoIterator<Item = (&'a str, &'a str)>,
        source: &str,
    ) -> Self {
        let mut settings = Self::default();
        for (name, value) in variables {
            if let Some(flag) = flag_of(name).filter(|_| !value.is_empty()) {
                settings.set(&flag, value, source);
            }
        }
        settings
    }

    /// Reads the text of an environment file. The source of each setting includes the line.
    pub fn from_environment_file(text: &str, path: &str) -> Self {
        // Every text is an environment file: systemd ignores what it doesn't understand.
        let file = SettingsFile::new(path, Format::Environment, text);
        file.settings().unwrap_or_default()
    }

    /// Reads a command line without the program's name: `--name=x`, `--name x` or `-name x`. A flag
    /// without a value is `true`.
    pub fn from_flags<'a>(words: impl IntoIterator<Item = &'a str>, source: &str) -> Self {
        let mut settings = Self::default();
        let words: Vec<_> = words.into_iter().collect();
        for flag in command_line::flags(&words) {
            // With an empty path, etcd reads no configuration file.
            if flag.name != CONFIG_FILE || !flag.value.is_empty() {
                settings.set(flag.name, flag.value, source);
            }
        }
        settings
    }

    /// Whether a member that was started with `running` uses all of these settings. Ignores those
    /// that only matter on the first start.
    pub fn match_running(&self, running: &Settings) -> bool {
        let mut lasting = self.0.keys().filter(|flag| !flag.starts_with("initial-"));
        lasting.all(|flag| running.get(flag) == self.get(flag))
    }

    /// The files that etcd reads, such as certificates and keys.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        let files = self.0.iter().filter(|(flag, _)| flag.ends_with("-file"));
        files.map(|(_, setting)| setting.value.as_str())
    }

    /// The data directory, including etcd's default. A relative one is below the working directory.
    pub fn data_dir(&self, working_dir: &str) -> String {
        let default = format!("{}.etcd", self.value("name"));
        let dir = self.get("data-dir").filter(|dir| !dir.is_empty());
        let dir = dir.unwrap_or(&default).trim_end_matches('/');
        if dir.starts_with('/') {
            dir.to_owned()
        } else {
            format!("{}/{dir}", working_dir.trim_end_matches('/'))
        }
    }
}

/// The path of a file that a process opens in its working directory.
pub fn absolute_path(path: &str, working_dir: &str) -> String {
    if path.starts_with('/') {
        return path.to_owned();
    }
    let directory = working_dir.trim_end_matches('/');
    format!("{directory}/{}", path.trim_start_matches("./"))
}

/// `ETCD_DATA_DIR` is `data-dir`; `None` for variables that aren't etcd's.
pub fn flag_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(VARIABLE_PREFIX)?;
    Some(name.to_ascii_lowercase().replace('_', "-"))
}

/// The environment variable that sets a flag: `data-dir` is `ETCD_DATA_DIR`.
pub fn variable_of(flag: &str) -> String {
    VARIABLE_PREFIX.to_owned() + &flag.to_ascii_uppercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_same_settings_from_files_flags_and_yaml() {
        let file = "# Environment file\nETCD_NAME=etcd1\nETCD_PEER_CERT_FILE=\"/a b/peer.pem\"\nETCDCTL_CERT=/x\n\n#ETCD_DATA_DIR=/no\nETCD_DATA_DIR=/data\n";
        let from_file = Settings::from_environment_file(file, "/etc/etcd.env");
        let flags = ["--name=etcd1", "--peer-cert-file", "/a b/peer.pem", "-data-dir", "/data"];
        let from_flags = Settings::from_flags(flags, "etcd.service");
        let yaml =
            "name: etcd1\ndata-dir: /data\npeer-transport-security:\n  cert-file: /a b/peer.pem\n";
        let from_yaml = SettingsFile::new("/etc/etcd.yml", Format::ConfigFile, yaml);
        let from_yaml = from_yaml.settings().unwrap();
        for settings in [&from_file, &from_flags, &from_yaml] {
            assert_eq!(settings.get("name"), Some("etcd1"));
            assert_eq!(settings.get("peer-cert-file"), Some("/a b/peer.pem"));
            assert_eq!(settings.data_dir("/"), "/data");
            assert_eq!(settings.0.len(), 3);
        }
        assert_eq!(from_file.source("data-dir"), Some("/etc/etcd.env:7"));
    }

    #[test]
    fn flags_override_the_environment_and_passwords_are_dropped() {
        let environment = [("ETCD_NAME", "b"), ("ETCD_DISCOVERY_PASSWORD", "x")];
        let settings = Settings::from_flags(["--client-cert-auth", "--name", "a"], "")
            .or(Settings::from_variables(environment, ""));
        assert_eq!(settings.get("name"), Some("a"));
        assert_eq!(settings.get("client-cert-auth"), Some("true"));
        assert_eq!(settings.0.len(), 2);
    }

    #[test]
    fn default_data_dir_is_named_after_the_member() {
        let named = Settings::from_flags(["--name=infra0"], "");
        assert_eq!(named.data_dir("/srv"), "/srv/infra0.etcd");
        assert_eq!(Settings::default().data_dir("/"), "/default.etcd");
    }
}
