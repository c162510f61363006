//! What differs between the systems that `runbook` itself runs on.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use runbook_world::MAX_SOCKET_DIR_BYTES;

use super::Failure;

/// Refuses a feature on every system but Linux.
pub fn require_linux(feature: &str, help: &str) -> Result<(), Failure> {
    match refusal(std::env::consts::OS, feature) {
        Some(message) => Err(Failure::input(message, help.to_owned())),
        None => Ok(()),
    }
}

fn refusal(system: &str, feature: &str) -> Option<String> {
    let name = system.replace("macos", "macOS");
    (system != "linux").then(|| format!("{feature} needs Linux, but the control node runs {name}"))
}

pub fn host_name() -> String {
    whoami::hostname().unwrap_or_default()
}

/// The login name of this process's user ID, or the number if it has none. USER isn't used, because
/// it can be set to anything.
pub fn user_name() -> String {
    // A static binary can't load the modules that know LDAP's users, but `id` can.
    let name = whoami::username().ok().or_else(|| output_of("id", "-un"));
    name.unwrap_or_else(|| user_id().to_string())
}

fn user_id() -> u32 {
    rustix::process::geteuid().as_raw()
}

fn output_of(program: &str, option: &str) -> Option<String> {
    let output = Command::new(program).arg(option).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// `preferred`, or a directory in /tmp if that path is too long for sockets, as it is below the
/// TMPDIR of macOS. The name depends on `preferred`, so separate CI jobs share no connections.
pub fn socket_dir(preferred: PathBuf) -> PathBuf {
    let bytes = preferred.as_os_str().as_encoded_bytes();
    if bytes.len() <= MAX_SOCKET_DIR_BYTES {
        return preferred;
    }
    let digest = <sha2::Sha256 as sha2::Digest>::digest(bytes);
    let short = PathBuf::from(format!("/tmp/runbook-{}-{}", user_id(), hex::encode(&digest[..8])));
    if claim_dir(&short) { short } else { preferred }
}

/// Creates the directory if it's missing. False if it isn't ours: anyone can take a name in /tmp.
fn claim_dir(dir: &Path) -> bool {
    let _ = fs::DirBuilder::new().mode(0o700).create(dir);
    fs::symlink_metadata(dir).is_ok_and(|found| found.is_dir() && found.uid() == user_id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_same_names_as_the_system() {
        assert_eq!(Some(host_name()), output_of("uname", "-n"));
        assert_eq!(user_name(), output_of("id", "-un").unwrap_or(user_id().to_string()));
    }

    #[test]
    fn a_refusal_names_the_feature_and_the_system() {
        assert_eq!(refusal("linux", "`schedule`"), None);
        let message = refusal("macos", "`schedule`").unwrap();
        assert_eq!(message, "`schedule` needs Linux, but the control node runs macOS");
    }

    #[test]
    fn a_link_is_no_directory_for_sockets() {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("own");
        let link = dir.path().join("link");
        assert!(claim_dir(&own) && claim_dir(&own));
        std::os::unix::fs::symlink(own, &link).unwrap();
        assert!(!claim_dir(&link));
    }
}
