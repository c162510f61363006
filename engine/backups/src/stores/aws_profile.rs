//! The configuration files of AWS' own tools.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use object_store::aws::AmazonS3ConfigKey as Setting;
use runbook_text::limited;

use crate::aws_login::ProgramLogin;
use crate::error::BackupError;

/// The settings of `AWS_PROFILE` (default: `default`) in `~/.aws/config` and `~/.aws/credentials`.
#[derive(Default)]
pub(crate) struct AwsProfile {
    /// None for the default.
    name: Option<String>,
    exists: bool,
    settings: BTreeMap<String, String>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn local_path(path: impl AsRef<Path>) -> PathBuf {
    match (path.as_ref().strip_prefix("~"), variable("HOME")) {
        (Ok(rest), Some(home)) => Path::new(&home).join(rest),
        _ => path.as_ref().to_owned(),
    }
}

impl AwsProfile {
    pub(crate) fn load() -> Result<Self, BackupError> {
        let named = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let name = named.clone().unwrap_or_else(|| "default".to_owned());
        let mut profile = Self { name: named.filter(|name| name != "default"), ..Self::default() };
        for (file, place) in [
            ("AWS_CONFIG_FILE", ".aws/config"),
            ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        ] {
            let home = || Some(Path::new(&variable("HOME")?).join(place));
            let Some(path) = variable(file).map(local_path).or_else(home) else {
                continue;
            };
            match limited::read_text(&path, limited::SMALL_FILE) {
                Ok(text) => profile
                    .add(&text, &name)
                    .map_err(|line| BackupError::InvalidProfile { path, line })?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(BackupError::file("read", &path, error)),
            }
        }
        match profile.exists || !profile.is_named() {
            true => Ok(profile),
            // Or the backups would go to another account.
            false => Err(BackupError::NoProfile(name)),
        }
    }

    pub(crate) const fn is_named(&self) -> bool {
        self.name.is_some()
    }

    /// Logs in, if the profile has another way than keys.
    pub(crate) fn login(&self) -> Option<Result<ProgramLogin, BackupError>> {
        let profile = self.name.as_deref().unwrap_or("default");
        let needs_aws = |key: &&String| {
            matches!(key.as_str(), "role_arn" | "login_session") || key.starts_with("sso_")
        };
        let (setting, command) = match self.settings.keys().find(needs_aws) {
            Some(setting) => {
                let words = [
                    "aws",
                    "configure",
                    "export-credentials",
                    "--format",
                    "process",
                    "--profile",
                    profile,
                ];
                (setting, Some(words.map(str::to_owned).to_vec()))
            }
            None if self.settings.contains_key("aws_access_key_id") => return None,
            None => {
                let (setting, command) = self.settings.get_key_value("credential_process")?;
                (setting, shlex::split(command))
            }
        };
        let command = command.ok_or_else(|| "a quote in its command isn't closed".to_owned());
        Some(command.and_then(ProgramLogin::start).map_err(|why| BackupError::ProfileLogin {
            profile: profile.to_owned(),
            setting: setting.clone(),
            why,
        }))
    }

    pub(crate) fn wants_checksums(&self) -> bool {
        let setting = || self.settings.get("request_checksum_calculation").cloned();
        let when = variable("AWS_REQUEST_CHECKSUM_CALCULATION").or_else(setting);
        !when.is_some_and(|when| when.eq_ignore_ascii_case("when_required"))
    }

    /// The error is the number of a line of the profile that can't be read.
    fn add(&mut self, text: &str, name: &str) -> Result<(), usize> {
        let mut is_in_profile = false;
        // The indentation of a key without a value, such as `s3 =`. Deeper lines belong to that key.
        let mut block = None;
        for (index, whole) in text.lines().enumerate() {
            let line = whole.trim();
            let indent = whole.len() - whole.trim_start().len();
            if line.is_empty()
                || line.starts_with(['#', ';'])
                || block.is_some_and(|outer| indent > outer)
            {
                continue;
            }
            block = None;
            if let Some(section) = line.strip_prefix('[') {
                let section = section.split(']').next().unwrap_or_default().trim();
                let section = section.strip_prefix("profile ").unwrap_or(section);
                is_in_profile = section.trim().trim_matches(['"', '\'']) == name;
                self.exists |= is_in_profile;
            } else if is_in_profile {
                match line.split_once(['=', ':']) {
                    Some((_, "")) => block = Some(indent),
                    Some((key, value)) => drop(
                        self.settings
                            .insert(key.trim().to_ascii_lowercase(), value.trim().to_owned()),
                    ),
                    None => return Err(index + 1),
                }
            }
        }
        Ok(())
    }

    /// The file with the CAs of servers, if it isn't the system's.
    pub(crate) fn ca_bundle(&self) -> Option<PathBuf> {
        let variable = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty());
        let setting = || self.settings.get("ca_bundle").map(local_path);
        variable.map(local_path).or_else(setting)
    }

    pub(crate) fn settings(&self) -> impl Iterator<Item = (Setting, &str)> {
        let known = [
            ("aws_access_key_id", Setting::AccessKeyId),
            ("aws_secret_access_key", Setting::SecretAccessKey),
            ("aws_session_token", Setting::Token),
            ("region", Setting::Region),
            ("endpoint_url", Setting::Endpoint),
        ];
        let known = known.into_iter();
        known.filter_map(|(name, setting)| Some((setting, self.settings.get(name)?.as_str())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_indented_keys_and_names_a_line_that_is_no_setting() {
        let mut profile = AwsProfile::default();
        let text = " [lab]\r\n  aws_access_key_id = key\r\n  s3 =\n    region = no\n\taws_secret_access_key: a\n";
        profile.add(text, "lab").unwrap();
        assert_eq!(
            Vec::from_iter(profile.settings()),
            [(Setting::AccessKeyId, "key"), (Setting::SecretAccessKey, "a")]
        );
        assert_eq!(profile.add("[other]\nx\n[lab]\naws_access_key_id key", "lab"), Err(4));
    }

    #[test]
    fn reads_one_profile() {
        let mut profile = AwsProfile::default();
        profile.add(
            "[default]\nregion = eu-west-1\n[profile lab]\nregion=eu-north-1\ns3 =\n  region = no\n# region=no\n",
            "lab",
        ).unwrap();
        profile.add(
            "[lab]\naws_access_key_id = key\naws_secret_access_key = a=b\n[other]\naws_access_key_id = no\n",
            "lab",
        ).unwrap();
        let found: Vec<_> = profile.settings().collect();
        assert_eq!(
            found,
            [
                (Setting::AccessKeyId, "key"),
                (Setting::SecretAccessKey, "a=b"),
                (Setting::Region, "eu-north-1"),
            ]
        );
    }
}
