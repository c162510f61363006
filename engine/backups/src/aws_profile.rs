//! The configuration files of AWS' own tools.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use object_store::aws::AmazonS3ConfigKey as Setting;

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

impl AwsProfile {
    pub(crate) fn load() -> Result<Self, BackupError> {
        let named = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let name = named.clone().unwrap_or_else(|| "default".to_owned());
        let mut profile = Self {
            name: named.filter(|name| name != "default"),
            ..Self::default()
        };
        for (file, place) in [
            ("AWS_CONFIG_FILE", ".aws/config"),
            ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        ] {
            let home = || Some(Path::new(&variable("HOME")?).join(place));
            let Some(path) = variable(file).map(PathBuf::from).or_else(home) else {
                continue;
            };
            match std::fs::read_to_string(&path) {
                Ok(text) => profile.add(&text, &name),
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
        Some(
            command
                .and_then(ProgramLogin::start)
                .map_err(|why| BackupError::ProfileLogin {
                    profile: profile.to_owned(),
                    setting: setting.clone(),
                    why,
                }),
        )
    }

    pub(crate) fn wants_checksums(&self) -> bool {
        let setting = || self.settings.get("request_checksum_calculation").cloned();
        let when = variable("AWS_REQUEST_CHECKSUM_CALCULATION").or_else(setting);
        !when.is_some_and(|when| when.eq_ignore_ascii_case("when_required"))
    }

    fn add(&mut self, text: &str, name: &str) {
        let mut is_in_profile = false;
        for line in text.lines() {
            if let Some(section) = line.strip_prefix('[') {
                let section = section.split(']').next().unwrap_or_default().trim();
                let section = section.strip_prefix("profile ").unwrap_or(section);
                is_in_profile = section.trim().trim_matches('"') == name;
                self.exists |= is_in_profile;
            } else if is_in_profile
                && !line.starts_with(['#', ';', ' ', '\t'])
                && let Some((key, value)) = line.split_once('=')
            {
                let key = key.trim().to_ascii_lowercase();
                self.settings.insert(key, value.trim().to_owned());
            }
        }
    }

    /// The file with the CAs of servers, if it isn't the system's.
    pub(crate) fn ca_bundle(&self) -> Option<PathBuf> {
        let variable = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty());
        let setting = || self.settings.get("ca_bundle").map(Into::into);
        variable.map(PathBuf::from).or_else(setting)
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
    fn reads_one_profile() {
        let mut profile = AwsProfile::default();
        profile.add(
            "[default]\nregion = eu-west-1\n[profile lab]\nregion=eu-north-1\ns3 =\n  region = no\n# region=no\n",
            "lab",
        );
        profile.add(
            "[lab]\naws_access_key_id = key\naws_secret_access_key = a=b\n[other]\naws_access_key_id = no\n",
            "lab",
        );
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
