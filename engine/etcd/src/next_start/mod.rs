//! How etcd will start next time.

mod change;
mod pod_command;
mod shell_script;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::pod_command::PodCommand;
use self::shell_script::IMPLICIT;
pub(crate) use self::shell_script::{EtcdCall, UNKNOWN, code_of, next_command};
use crate::command_line::{assignment, flags, script_position};
use crate::environment_file::variables;
use crate::settings::absolute_path;
use crate::{Setting, Settings, SettingsError, SettingsFile, StaticPod, variable_of};

/// The flag that makes etcd ignore all others, and the environment.
pub const CONFIG_FILE: &str = "config-file";

/// How a unit or a static pod will start etcd next time, according to the files on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextStart {
    /// `root` if neither unit nor pod names one.
    pub user: String,
    /// Settings from flags, variables and files, as etcd would read them.
    pub settings: Settings,
    /// Files that settings are read from, in order: environment files, or the file of
    /// `--config-file`.
    pub files: Vec<String>,
    /// The unit and its drop-ins, in the order in which systemd reads them, or the pod's manifest.
    /// Empty if they are unknown.
    #[serde(default)]
    pub launch_files: Vec<String>,
    /// The pod's image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The etcd that the unit starts, as the unit names it, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
}

impl NextStart {
    /// Such a script is named `etcd`, but has the settings itself.
    pub fn is_init_script(&self) -> bool {
        self.program.as_ref().is_some_and(|path| path.contains("/init.d/"))
    }

    /// Parses a unit's `properties`, as printed by
    /// `systemctl show -p User -p Environment -p EnvironmentFiles -p ExecStart`. To change settings,
    /// `-p FragmentPath -p DropInPaths` is needed, too, and to find a configuration file,
    /// `-p WorkingDirectory -p RootDirectory`.
    ///
    /// `files` has the text of the files that they name, by path, and that of the
    /// [configuration file](Self::config_file_of_unit). Returns `None` if the unit doesn't start etcd.
    ///
    /// # Errors
    /// Why etcd can't start that way: a file is missing or isn't valid, or a setting is both a flag
    /// and a variable.
    pub fn from_unit(
        unit: &str,
        properties: &str,
        files: &BTreeMap<String, String>,
    ) -> Result<Option<Self>, SettingsError> {
        let Some(mut next) = Self::without_config_file(unit, properties, files)? else {
            return Ok(None);
        };
        if let Some(path) = next.settings.get(CONFIG_FILE).map(str::to_owned) {
            check_exists(&path, &format!("{unit}.service"), files)?;
            next.read_config_file(&path, Some(path.clone()), files)?;
        }
        Ok(Some(next))
    }

    /// The absolute path of the configuration file that the unit's etcd reads, if it reads one. An
    /// environment file may name it, so this needs the same arguments as [`from_unit`](Self::from_unit).
    pub fn config_file_of_unit(
        unit: &str,
        properties: &str,
        files: &BTreeMap<String, String>,
    ) -> Option<String> {
        let next = Self::without_config_file(unit, properties, files).ok()??;
        next.settings.get(CONFIG_FILE).map(str::to_owned)
    }

    /// The flags and variables that etcd gets.
    fn without_config_file(
        unit: &str,
        properties: &str,
        files: &BTreeMap<String, String>,
    ) -> Result<Option<Self>, SettingsError> {
        let values = |key: &'static str| {
            let lines = properties.lines();
            lines.filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
        };
        let text_of = |path: &str| files.get(path).map_or("", String::as_str);
        let unit = format!("{unit}.service");
        let mut environment: BTreeMap<String, Setting> = BTreeMap::new();
        for word in values("Environment").flat_map(assignments) {
            if let Some((name, value)) = word.split_once('=') {
                let setting = Setting { value: value.to_owned(), source: unit.clone() };
                environment.insert(name.to_owned(), setting);
            }
        }
        let mut read_files = Vec::new();
        let mut missing_file = None;
        for line in values("EnvironmentFiles") {
            let (path, is_optional) = match line.rsplit_once(" (ignore_errors=") {
                Some((path, rest)) => (path, rest.starts_with("yes")),
                None => (line, true),
            };
            if !is_optional && !files.contains_key(path) {
                missing_file = Some(path.to_owned());
            }
            for variable in variables(text_of(path)) {
                let setting =
                    Setting { value: variable.value, source: format!("{path}:{}", variable.line) };
                environment.insert(variable.name.to_owned(), setting);
            }
            read_files.push(path.to_owned());
        }
        let place = values("FragmentPath").next().unwrap_or(&unit);
        let Some(call) = etcd_call(values("ExecStart"), &mut environment, &unit).map_err(|why| SettingsError {
            place: place.to_owned(),
            reason: format!(
                "runbook can't tell how {unit} will start etcd, because {why}: write each setting once, as a flag, with `Environment=`, or in an `EnvironmentFile=`"
            ),
        })? else {
            return Ok(None);
        };
        if let Some(path) = missing_file {
            check_exists(&path, &unit, files)?;
        }
        let words = call.arguments.iter().map(String::as_str);
        let mut from_environment = Settings::default();
        for (name, variable) in &environment {
            let pair = [(name.as_str(), variable.value.as_str())];
            let setting = Settings::from_variables(pair, &variable.source);
            from_environment = setting.or(from_environment);
        }
        let flags = Settings::from_flags(words, &unit);
        check_conflicts(&flags, &from_environment, &unit)?;
        let user = values("User").find(|user| !user.is_empty());
        let paths = values("FragmentPath").chain(values("DropInPaths"));
        let mut next = Self {
            user: user.unwrap_or("root").to_owned(),
            settings: flags.or(from_environment),
            files: read_files,
            launch_files: paths.flat_map(str::split_whitespace).map(str::to_owned).collect(),
            image: None,
            program: call.program,
        };
        next.find_lines(&unit, files);
        next.locate_config_file(&unit, place, |key| values(key).next().unwrap_or_default())?;
        Ok(Some(next))
    }

    /// Makes the path of the configuration file absolute. `value` gives a property of the unit.
    fn locate_config_file<'a>(
        &mut self,
        unit: &str,
        place: &str,
        value: impl Fn(&'static str) -> &'a str,
    ) -> Result<(), SettingsError> {
        let Some(path) = self.settings.get(CONFIG_FILE) else {
            return Ok(());
        };
        let path = config_path(path, value).map_err(|why| SettingsError {
            place: place.to_owned(),
            reason: format!(
                "runbook can't tell which file {unit} means by `{path}`, because {why}"
            ),
        })?;
        let source = self.settings.source(CONFIG_FILE).unwrap_or(unit).to_owned();
        self.settings.set(CONFIG_FILE, &path, &source);
        Ok(())
    }

    /// Reads a static pod's manifest, and follows its mounts: the settings have the host's paths.
    /// `files` has the text of other files on the host, by path.
    ///
    /// # Errors
    /// It isn't the manifest of a pod that runs etcd, or starts it through a shell, for example.
    pub fn from_manifest(
        manifest: &SettingsFile,
        files: &BTreeMap<String, String>,
    ) -> Result<Self, SettingsError> {
        let pod = StaticPod::read(manifest)?;
        let mut next = Self {
            user: pod.user.clone().unwrap_or_else(|| "root".to_owned()),
            settings: pod.on_host(&manifest.settings()?),
            files: Vec::new(),
            launch_files: vec![manifest.path.clone()],
            image: Some(pod.image.clone()),
            program: None,
        };
        if let Some(path) = next.settings.get(CONFIG_FILE).map(str::to_owned) {
            next.read_config_file(&path, pod.host_path(&path), files)?;
        }
        Ok(next)
    }

    /// Replaces all settings with those of the configuration file, as etcd does.
    fn read_config_file(
        &mut self,
        path: &str,
        path_on_host: Option<String>,
        files: &BTreeMap<String, String>,
    ) -> Result<(), SettingsError> {
        let source = self.settings.source(CONFIG_FILE).unwrap_or_default();
        let source = source.to_owned();
        self.files = path_on_host.into_iter().collect();
        self.settings = match self.config_file(files) {
            Ok(file) => file.settings()?,
            Err(_) => Settings::default(),
        };
        self.settings.set(CONFIG_FILE, path, &source);
        Ok(())
    }
}

/// Where the configuration file is on the host, or why that is unknown.
fn config_path<'a>(
    path: &str,
    value: impl Fn(&'static str) -> &'a str,
) -> Result<String, &'static str> {
    if !value("RootDirectory").is_empty() {
        return Err("it has its own `RootDirectory=`");
    }
    if path.starts_with('/') {
        return Ok(path.to_owned());
    }
    // systemd marks a directory that may be missing with `!`.
    let directory = value("WorkingDirectory").trim_start_matches(['!', '-']);
    let mut words = value("ExecStart").split_whitespace();
    if directory.starts_with('~') || words.any(|word| word == "cd") {
        return Err("it depends on the working directory: write the absolute path");
    }
    Ok(absolute_path(path, directory))
}

fn check_exists(
    path: &str,
    unit: &str,
    files: &BTreeMap<String, String>,
) -> Result<(), SettingsError> {
    match files.contains_key(path) {
        true => Ok(()),
        false => Err(SettingsError {
            place: path.to_owned(),
            reason: format!("{unit} reads this file, but there is none"),
        }),
    }
}

/// etcd refuses to start if a setting is both a flag and a variable.
fn check_conflicts(
    flags: &Settings,
    variables: &Settings,
    unit: &str,
) -> Result<(), SettingsError> {
    let place = |flag| Some((flag, variables.source(flag)?));
    match flags.iter().find_map(|(flag, _)| place(flag)) {
        Some((flag, place)) if flags.get(CONFIG_FILE).is_none() => Err(SettingsError {
            place: place.to_owned(),
            reason: format!(
                "etcd doesn't start, because `{}` is also set as `--{flag}` in {unit}: remove one of them",
                variable_of(flag)
            ),
        }),
        _ => Ok(()),
    }
}

/// The words of `Environment=`. Older versions of systemd print values with spaces without quotes.
fn assignments(line: &str) -> Vec<String> {
    let unquoted = || line.split_whitespace().map(str::to_owned).collect();
    let mut all: Vec<String> = Vec::new();
    for word in shlex::split(line).unwrap_or_else(unquoted) {
        match all.last_mut() {
            Some(last) if assignment(&word).is_none() => *last += &format!(" {word}"),
            _ => all.push(word),
        }
    }
    all
}

/// How the values of `ExecStart` call etcd; none if they don't start it. Adds the variables that the
/// command sets for it.
fn etcd_call<'a>(
    mut commands: impl Iterator<Item = &'a str>,
    environment: &mut BTreeMap<String, Setting>,
    unit: &str,
) -> Result<Option<EtcdCall>, String> {
    let Some((_, line)) = commands.find_map(|line| line.split_once("argv[]=")) else {
        return Ok(None);
    };
    // A script may contain the separator of systemd's fields.
    let end = line.rfind(" ; ignore_errors=").or_else(|| line.find(" ; "));
    let line = &line[..end.unwrap_or(line.len())];
    if let Some(name) = implicit_in_config_path(line, environment) {
        return Err(format!("the path of its configuration file depends on `{name}`"));
    }
    let words = expand(line, environment);
    let call = match script_position(&words) {
        // systemd prints the words without quotes, so the script is the rest of the line.
        Some(at) => {
            let script = line.splitn(at + 1, ' ').nth(at).unwrap_or_default();
            let values = environment.iter().map(|(name, var)| (name.clone(), var.value.clone()));
            EtcdCall::of_script(&script.replace("$$", "$"), values.collect())?
        }
        None => EtcdCall::of_command(&words),
    };
    let Some(call) = call else {
        // A wrapper script or a container engine passes the flags on. k3s runs etcd in its own
        // process, and its flags have other meanings.
        let starts_etcd = words.iter().any(|word| is_etcd(word));
        return Ok(
            starts_etcd.then(|| EtcdCall { arguments: words[1..].to_vec(), ..EtcdCall::default() })
        );
    };
    for (name, value) in call.variables.clone() {
        let source = unit.to_owned();
        let is_own = name.starts_with("ETCD_");
        if let Some(other) = environment.insert(name.clone(), Setting { value, source })
            && is_own
        {
            return Err(format!("its command overrides `{name}` of {}", other.source));
        }
    }
    Ok(Some(call))
}

/// A variable in the value of `--config-file` that systemd only sets when it starts the unit.
fn implicit_in_config_path(
    line: &str,
    environment: &BTreeMap<String, Setting>,
) -> Option<&'static str> {
    let words: Vec<_> = line.split_whitespace().collect();
    let flag = flags(&words).into_iter().find(|flag| flag.name == CONFIG_FILE)?;
    let is_used = |name: &&str| flag.value.contains(&format!("${{{name}}}"));
    let mut unset = IMPLICIT.into_iter().filter(|name| !environment.contains_key(*name));
    unset.find(is_used)
}

/// Whether a word of a command line names the program, perhaps within a shell command.
fn is_etcd(word: &str) -> bool {
    let word = word.trim_matches(['"', '\'']);
    word.rsplit('/').next().is_some_and(|name| name.starts_with("etcd"))
}

/// Splits a command line into words and replaces variables. Like systemd, splits the value of
/// `$NAME` into words, but not that of `${NAME}`.
fn expand(line: &str, environment: &BTreeMap<String, Setting>) -> Vec<String> {
    let value_of = |name: &str| environment.get(name).map_or("", |var| var.value.as_str());
    let mut words = Vec::new();
    for word in line.split_whitespace() {
        let name = word.strip_prefix('$').filter(|name| !name.starts_with('{'));
        if let Some(name) = name {
            words.extend(value_of(name).split_whitespace().map(str::to_owned));
            continue;
        }
        // A value isn't expanded again: it may name its own variable.
        let mut text = String::new();
        let mut rest = word;
        while let Some((before, tail)) = rest.split_once("${")
            && let Some((name, after)) = tail.split_once('}')
        {
            text = text + before + value_of(name);
            rest = after;
        }
        words.push(text + rest);
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_start(properties: &str, files: &[(&str, &str)]) -> NextStart {
        let files = files.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        NextStart::from_unit("etcd", properties, &files.collect()).unwrap().unwrap()
    }

    fn exec_start(words: &str) -> String {
        format!("ExecStart={{ path=/usr/bin/etcd ; argv[]={words} ; ignore_errors=no ; pid=0 }}\n")
    }

    #[test]
    fn other_programs_have_no_settings_of_etcd() {
        let start = |words: &str| {
            NextStart::from_unit("k3s", &exec_start(words), &BTreeMap::new()).unwrap()
        };
        assert_eq!(start("/usr/local/bin/k3s server --data-dir=/srv --etcd-expose-metrics"), None);
        assert!(start("/bin/sh -c 'exec /opt/etcd/etcd --data-dir=/srv'").is_some());
    }

    #[test]
    fn reads_etcd_behind_a_shell_or_a_wrapper() {
        for command in [
            "/bin/bash -c GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"${NAME}\"",
            "/bin/sh -ec cd / ; exec etcd --name $$NAME",
            "/usr/bin/ionice -c2 -n0 /usr/bin/etcd --name=${NAME}",
            "/usr/bin/env ETCD_NAME=a etcd",
        ] {
            let next = next_start(&format!("Environment=NAME=a\n{}", exec_start(command)), &[]);
            let found: Vec<_> =
                next.settings.iter().map(|(flag, s)| (flag, s.value.as_str())).collect();
            assert_eq!(found, [("name", "a")], "{command}");
        }
        let unit = format!(
            "FragmentPath=/u/etcd.service\n{}",
            exec_start("/bin/sh -c etcd --name=$(hostname)")
        );
        let error = NextStart::from_unit("etcd", &unit, &BTreeMap::new()).unwrap_err();
        assert_eq!(error.place, "/u/etcd.service");
    }

    #[test]
    fn reads_values_with_spaces_as_systemd_219_prints_them() {
        let properties = format!(
            "Environment=ARGS=--name a --wal-dir=/w ETCD_DATA_DIR=/d\n{}",
            exec_start("/bin/etcd $ARGS")
        );
        let settings = next_start(&properties, &[]).settings;
        assert_eq!(
            ["name", "wal-dir", "data-dir"].map(|flag| settings.value(flag)),
            ["a", "/w", "/d"]
        );
    }

    #[test]
    fn finds_the_program_that_a_unit_starts() {
        for (command, program) in [
            ("/opt/bin/etcd --data-dir /var/lib/etcd", Some("/opt/bin/etcd")),
            ("/usr/bin/nice -n 1 /usr/bin/etcd", Some("/usr/bin/etcd")),
            ("/bin/sh -c cd /var/lib/etcd ; exec /usr/bin/etcd", Some("/usr/bin/etcd")),
            ("/bin/sh -c $(cat /etc/release)/etcd", None),
            ("/opt/start.sh --data-dir /var/lib/etcd", None),
        ] {
            let next = next_start(&exec_start(command), &[]);
            assert_eq!(next.program.as_deref(), program, "{command}");
        }
    }

    #[test]
    fn reads_debians_unit() {
        let properties = "User=etcd\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/default \"ETCD_NAME=a b\"\nEnvironmentFiles=/etc/default/etcd (ignore_errors=yes)\n";
        let properties = format!("{properties}{}", exec_start("/usr/bin/etcd $DAEMON_ARGS"));
        let file = "# ETCD_NAME=no\nDAEMON_ARGS=\"--quota-backend-bytes 5 --wal-dir=/w\"\n";
        let next = next_start(&properties, &[("/etc/default/etcd", file)]);
        assert_eq!(next.user, "etcd");
        assert_eq!(next.files, ["/etc/default/etcd"]);
        assert_eq!(next.settings.get("name"), Some("a b"));
        assert_eq!(next.settings.data_dir("/"), "/var/lib/etcd/default");
        assert_eq!(next.settings.source("data-dir"), Some("etcd.service"));
        assert_eq!(next.settings.get("quota-backend-bytes"), Some("5"));
        assert_eq!(next.settings.get("wal-dir"), Some("/w"));
    }

    #[test]
    fn files_override_the_unit() {
        let properties = "User=\nEnvironment=ETCD_NAME=unit ETCD_WAL_DIR=/w\nEnvironmentFiles=/etc/etcd.env (ignore_errors=no)\n";
        let file = [("/etc/etcd.env", "ETCD_NAME=file\n")];
        let next = next_start(
            &format!(
                "{properties}{}",
                exec_start("/usr/local/bin/etcd --data-dir ${ETCD_WAL_DIR}/x")
            ),
            &file,
        );
        assert_eq!(next.user, "root");
        assert_eq!(next.settings.source("name"), Some("/etc/etcd.env:1"));
        assert_eq!(next.settings.get("data-dir"), Some("/w/x"));
    }

    #[test]
    fn explains_why_etcd_would_not_start() {
        let unit = |command: &str| {
            let files = "EnvironmentFiles=/etc/etcd.env (ignore_errors=no)\n";
            format!("{files}{}", exec_start(command))
        };
        let file = |path: &str, text: &str| (path.to_owned(), text.to_owned());
        let name = file("/etc/etcd.env", "\nETCD_NAME=a\n");
        for (command, files, expected) in [
            ("/bin/etcd", vec![], "/etc/etcd.env: etcd.service reads this file, but there is none"),
            (
                "/bin/etcd --name=b",
                vec![name.clone()],
                "/etc/etcd.env:2: etcd doesn't start, because `ETCD_NAME` is also set as `--name` in etcd.service: remove one of them",
            ),
            (
                "/bin/etcd --config-file=/etc/etcd.yml",
                vec![name.clone()],
                "/etc/etcd.yml: etcd.service reads this file, but there is none",
            ),
            (
                "/bin/etcd --config-file=/etc/etcd.yml",
                vec![name, file("/etc/etcd.yml", "name: [a\n")],
                "/etc/etcd.yml",
            ),
        ] {
            let files = files.into_iter().collect();
            let error = NextStart::from_unit("etcd", &unit(command), &files).unwrap_err();
            assert!(error.to_string().starts_with(expected), "{error}");
        }
    }

    #[test]
    fn expands_variables_once() {
        let properties = "Environment=WHO=${WHO}x\n";
        let exec_start = exec_start("/bin/etcd --name=a${WHO}${NONE}b --data-dir=/d");
        let next = next_start(&format!("{properties}{exec_start}"), &[]);
        assert_eq!(next.settings.get("name"), Some("a${WHO}xb"));
        assert_eq!(next.settings.get("data-dir"), Some("/d"));
    }

    #[test]
    fn finds_the_configuration_file_wherever_it_is_named() {
        let found = |more: &str, command: &str, variables: &str| {
            let properties = format!(
                "EnvironmentFiles=/etc/etcd.env (ignore_errors=no)\n{more}\n{}",
                exec_start(command)
            );
            let files = [("/etc/etcd.env".to_owned(), variables.to_owned())].into();
            let path = NextStart::config_file_of_unit("etcd", &properties, &files);
            let error = NextStart::from_unit("etcd", &properties, &files).err();
            path.or(error.map(|error| error.reason))
        };
        for (more, command, variables) in [
            ("", "/bin/etcd", "ETCD_CONFIG_FILE=\"/c/e.yml\""),
            ("", "/bin/etcd $ARGS", "ARGS=--config-file /c/e.yml"),
            ("", "/bin/etcd --config-file=${DIR}/e.yml", "DIR=/c"),
            ("", "/bin/sh -c etcd -config-file $FILE", "FILE=/c/e.yml"),
            ("", "/bin/etcd --config-file=c/e.yml", ""),
            ("WorkingDirectory=!/c", "/bin/etcd", "ETCD_CONFIG_FILE=./e.yml"),
        ] {
            let path = found(more, command, variables);
            assert_eq!(path.as_deref(), Some("/c/e.yml"), "{command}");
        }
        for (more, command) in [
            ("RootDirectory=/jail", "/bin/etcd --config-file=/e.yml"),
            ("WorkingDirectory=~", "/bin/etcd --config-file=e.yml"),
            ("", "/bin/sh -c cd /c ; exec etcd --config-file=e.yml"),
            ("", "/bin/etcd --config-file ${CONFIGURATION_DIRECTORY}/e.yml"),
        ] {
            let why = found(more, command, "").unwrap();
            assert!(why.starts_with("runbook can't tell"), "{command}: {why}");
        }
        assert_eq!(found("", "/bin/etcd --config-file=${FILE}", ""), None);
    }

    #[test]
    fn configuration_file_replaces_all_other_settings() {
        let properties = "Environment=ETCD_NAME=ignored\n";
        let file = [("/etc/etcd/etcd.yml", r#"{"name": "etcd1", "data-dir": "/d"}"#)];
        let next = next_start(
            &format!(
                "{properties}{}",
                exec_start("/bin/etcd --config-file=/etc/etcd/etcd.yml --data-dir=/no")
            ),
            &file,
        );
        assert_eq!(next.files, ["/etc/etcd/etcd.yml"]);
        assert_eq!(next.settings.get("name"), Some("etcd1"));
        assert_eq!(next.settings.data_dir("/"), "/d");
        assert_eq!(next.settings.get(CONFIG_FILE), Some("/etc/etcd/etcd.yml"));
    }
}
