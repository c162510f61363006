//! Changes settings for the next start: finds the file that decides.
//!
//! A flag that is also set as a variable stops etcd. So a setting is changed where it is.

use std::collections::BTreeMap;

use super::{CONFIG_FILE, NextStart};
use crate::{Format, SettingsError, SettingsFile, StaticPod};

impl NextStart {
    /// Changes a setting for the next start. Returns the file that has to change, with its new
    /// text.
    ///
    /// `files` has the texts of [`launch_files`](Self::launch_files) and of those
    /// [`files`](Self::files) that exist, by path.
    ///
    /// # Errors
    /// A file is missing, or the change isn't safe.
    pub fn set(
        &self,
        flag: &str,
        value: &str,
        files: &BTreeMap<String, String>,
    ) -> Result<SettingsFile, SettingsError> {
        if self.settings.get(CONFIG_FILE).is_some() {
            return self.config_file(files)?.set(flag, value);
        }
        let all = self.settings_files(files)?;
        let environment = all.iter().rfind(|file| file.format == Format::Environment);
        let current = setting_files(&all, flag).next_back();
        if let (None, Some(place)) = (current, self.settings.source(flag)) {
            return Err(SettingsError {
                place: place.to_owned(),
                reason: format!("`{flag}` is set here, but not as a separate setting"),
            });
        }
        // A unit may belong to a package. Its variables are overridden, not changed.
        let stays = |found: &&SettingsFile| {
            let is_in_unit = found.format == Format::Unit && !found.has_flag(flag);
            !(is_in_unit && environment.is_some())
        };
        let command = all.iter().rfind(|file| file.has_command());
        let file = current.filter(stays).or(environment).or(command);
        let file = file.ok_or_else(|| SettingsError {
            place: self.launch_files.join(", "),
            reason: format!("there is no command to add `--{flag}` to"),
        })?;
        file.set(flag, value)
    }

    /// Removes a setting for the next start. Returns the files that have to change, with their new
    /// texts.
    ///
    /// # Errors
    /// See [`set`](Self::set).
    pub fn remove(
        &self,
        flag: &str,
        files: &BTreeMap<String, String>,
    ) -> Result<Vec<SettingsFile>, SettingsError> {
        if self.settings.get(CONFIG_FILE).is_some() {
            return Ok(vec![self.config_file(files)?.remove(flag)?]);
        }
        let all = self.settings_files(files)?;
        setting_files(&all, flag).map(|file| file.remove(flag)).collect()
    }

    /// Changes the image of a static pod. Returns its manifest with the new text.
    ///
    /// # Errors
    /// See [`set`](Self::set).
    pub fn set_image(
        &self,
        image: &str,
        files: &BTreeMap<String, String>,
    ) -> Result<SettingsFile, SettingsError> {
        let manifest = self.launch_files.first().map_or("", String::as_str);
        read(manifest, Format::Manifest, files)?.set_image(image)
    }

    /// Reads a file again that has changed.
    pub fn file_changed(&mut self, path: &str, text: &str) {
        let format = match self.settings.get(CONFIG_FILE) {
            Some(config_file) if config_file == path => Format::ConfigFile,
            _ if self.launch_files.iter().any(|file| file == path) => launch_format(path),
            _ if self.files.iter().any(|file| file == path) => Format::Environment,
            _ => return,
        };
        let file = SettingsFile::new(path, format, text);
        let Ok(mut found) = file.settings() else {
            return;
        };
        if let (Format::Manifest, Ok(pod)) = (format, StaticPod::read(&file)) {
            found = pod.on_host(&found);
            self.image = Some(pod.image);
        }
        if format == Format::Unit {
            // What systemd fills in has the same value as before.
            for (flag, setting) in self.settings.iter() {
                if found.get(flag).is_some_and(|written| written.contains(['$', '%']))
                    && !setting.value.contains(['$', '%'])
                {
                    found.set(flag, &setting.value, &setting.source);
                }
            }
        }
        let prefix = format!("{path}:");
        self.settings.retain(|setting| !setting.source.starts_with(&prefix));
        self.settings = found.or(std::mem::take(&mut self.settings));
    }

    /// Finds the lines of settings that systemd only reports as part of the unit.
    pub(super) fn find_lines(&mut self, unit: &str, files: &BTreeMap<String, String>) {
        let all = self.settings_files(files).unwrap_or_default();
        for (flag, setting) in self.settings.clone().iter() {
            let file = setting_files(&all, flag).next_back();
            let place = file.filter(|_| setting.source == unit);
            if let Some(place) = place.and_then(|file| file.place_of(flag)) {
                self.settings.set(flag, &setting.value, &place);
            }
        }
    }

    pub(super) fn config_file(
        &self,
        files: &BTreeMap<String, String>,
    ) -> Result<SettingsFile, SettingsError> {
        let path = self.files.first();
        let path = path.ok_or_else(|| SettingsError {
            place: self.launch_files.concat(),
            reason: "etcd's configuration file isn't on the host".to_owned(),
        })?;
        read(path, Format::ConfigFile, files)
    }

    /// All files that can set something. If two set the same variable, the last one is used.
    fn settings_files(
        &self,
        files: &BTreeMap<String, String>,
    ) -> Result<Vec<SettingsFile>, SettingsError> {
        if self.launch_files.is_empty() {
            return Err(SettingsError {
                place: self.files.join(", "),
                reason: "the file that starts etcd is unknown".to_owned(),
            });
        }
        let launch_files = self.launch_files.iter();
        let launch_files = launch_files.map(|path| read(path, launch_format(path), files));
        let mut all = launch_files.collect::<Result<Vec<_>, _>>()?;
        let environment = self.files.iter().filter(|path| files.contains_key(*path));
        for path in environment {
            all.push(read(path, Format::Environment, files)?);
        }
        Ok(all)
    }
}

fn read(
    path: &str,
    format: Format,
    files: &BTreeMap<String, String>,
) -> Result<SettingsFile, SettingsError> {
    let text = files.get(path).ok_or_else(|| SettingsError {
        place: path.to_owned(),
        reason: "this file decides how etcd starts, but it wasn't read".to_owned(),
    })?;
    Ok(SettingsFile::new(path, format, text.as_str()))
}

/// systemd only reads files with these names.
fn launch_format(path: &str) -> Format {
    if path.ends_with(".service") || path.ends_with(".conf") {
        Format::Unit
    } else {
        Format::Manifest
    }
}

/// The files that set a flag, without commands that a later file replaces.
fn setting_files<'a>(
    all: &'a [SettingsFile],
    flag: &'a str,
) -> impl DoubleEndedIterator<Item = &'a SettingsFile> {
    let command = all.iter().rposition(SettingsFile::has_command);
    let files = all.iter().enumerate();
    let files = files.filter(move |(index, file)| {
        let is_used = !file.has_command() || Some(*index) == command;
        file.has_variable(flag) || is_used && file.has_flag(flag)
    });
    files.map(|(_, file)| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENVIRONMENT: (&str, &str) =
        ("/d/etcd.env", "ETCD_MAX_WALS=5\nDAEMON_ARGS='--wal-dir /w'\n");

    /// A unit with these files, and its command as systemd reports it.
    fn installed(files: &[(&str, &str)], command: &str) -> (NextStart, BTreeMap<String, String>) {
        let texts = files.iter().map(|(path, text)| (path.to_string(), text.to_string()));
        let texts: BTreeMap<_, _> = texts.collect();
        let property = |(path, _): &(&str, &str)| match path.rsplit_once('.') {
            Some((_, "service")) => format!("FragmentPath={path}\n"),
            Some((_, "conf")) => format!("DropInPaths={path}\n"),
            _ => format!("EnvironmentFiles={path} (ignore_errors=no)\n"),
        };
        let properties: String = files.iter().map(property).collect();
        let properties = format!("{properties}ExecStart={{ path=x ; argv[]={command} ; pid=0 }}\n");
        (NextStart::from_unit("etcd", &properties, &texts).unwrap().unwrap(), texts)
    }

    #[test]
    fn overrides_variables_of_a_packages_unit() {
        let unit = "[Service]\nEnvironment=ETCD_NAME=%H\nExecStart=/bin/etcd $DAEMON_ARGS\n";
        let files = [("/u/etcd.service", unit), ENVIRONMENT];
        let (next, texts) = installed(&files, "/bin/etcd $DAEMON_ARGS");
        let changed = next.set("name", "etcd1", &texts).unwrap();
        assert_eq!(changed.path, ENVIRONMENT.0);
        assert!(changed.text.starts_with("ETCD_MAX_WALS=5\nETCD_NAME=etcd1\n"));

        assert_eq!(next.settings.source("wal-dir"), Some("/d/etcd.env:2"));
        let error = next.set("wal-dir", "/x", &texts).unwrap_err();
        assert_eq!(error.place, "/d/etcd.env:2");
    }

    #[test]
    fn changes_the_command_that_systemd_uses() {
        let unit = ("/u/etcd.service", "[Service]\nExecStart=/bin/etcd --name=old\n");
        let drop_in = ("/u/a.conf", "[Service]\nExecStart=\nExecStart=/bin/etcd --name=new\n");
        let (next, texts) = installed(&[unit, drop_in, ENVIRONMENT], "/bin/etcd --name=new");
        assert_eq!(next.settings.source("name"), Some("/u/a.conf:3"));
        let changed = next.set("name", "x", &texts).unwrap();
        assert_eq!(changed.path, drop_in.0);
        assert_eq!(changed.text, drop_in.1.replace("new", "x"));
        let changed = next.remove("name", &texts).unwrap();
        assert_eq!(changed.iter().map(|f| f.path.as_str()).collect::<Vec<_>>(), [drop_in.0]);
        assert_eq!(next.set("metrics", "basic", &texts).unwrap().path, ENVIRONMENT.0);
        assert!(next.set("name", "x", &BTreeMap::new()).is_err());
    }

    #[test]
    fn changes_plain_flags_inside_a_script() {
        let script = "mkdir -p /var/lib/etcd && exec etcd --name a --wal-dir=$$W 2>&1";
        let unit = format!("[Service]\nEnvironment=W=/w\nExecStart=/bin/sh -c '{script}'\n");
        let (next, texts) =
            installed(&[("/u/etcd.service", &unit)], &format!("/bin/sh -c {script}"));
        let set = |flag, value| next.set(flag, value, &texts).map(|file| file.text);
        assert_eq!(set("name", "b").unwrap(), unit.replace("name a", "name b"));
        assert_eq!(set("metrics", "basic").unwrap(), unit.replace(" 2>", " --metrics=basic 2>"));
        assert_eq!(next.remove("name", &texts).unwrap()[0].text, unit.replace(" --name a", ""));
        assert!(set("wal-dir", "/x").is_err());
        for value in ["a b", "a;b", "$b", "*", "a'b", "a\"b\"", "{a,b}", "a\\b", ">b", ""] {
            assert!(set("name", value).is_err(), "{value}");
        }
    }

    #[test]
    fn changes_a_configuration_file_where_the_pod_has_it() {
        let manifest = "spec:\n  containers:\n  - command: [etcd, --config-file=/c/etcd.yml]\n    volumeMounts: [{name: c, mountPath: /c}]\n  volumes: [{name: c, hostPath: {path: /etc/etcd}}]\n";
        let manifest = SettingsFile::new("/m/etcd.yaml", Format::Manifest, manifest);
        let config = ("/etc/etcd/etcd.yml".to_owned(), "name: a\n".to_owned());
        let texts = BTreeMap::from([config]);
        let next = NextStart::from_manifest(&manifest, &texts).unwrap();
        assert_eq!(next.settings.source("name"), Some("/etc/etcd/etcd.yml:1"));
        let changed = next.set("name", "b", &texts).unwrap();
        assert_eq!(
            (changed.path.as_str(), changed.text.as_str()),
            ("/etc/etcd/etcd.yml", "name: b\n")
        );
    }

    #[test]
    fn replaces_a_value_that_comes_from_a_variable() {
        let command = "/bin/etcd --name=${NODE} --initial-cluster-state=${STATE}";
        let unit = format!("[Service]\nExecStart={command}\n");
        let files = [("/d/etcd.service", unit.as_str()), ("/d/node", "NODE=a\nSTATE=new\n")];
        let (mut next, texts) = installed(&files, command);
        let file = next.set("initial-cluster-state", "existing", &texts).unwrap();
        assert_eq!(file.text, unit.replace("${STATE}", "existing"));
        next.file_changed(&file.path, &file.text);
        assert_eq!(next.settings.get("name"), Some("a"));
        assert_eq!(next.settings.get("initial-cluster-state"), Some("existing"));
    }
}
