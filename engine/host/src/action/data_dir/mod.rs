//! Moves a member's data, and restores it from a snapshot.
//!
//! Normally, the whole data directory is renamed. That is impossible if it's a mount point or a
//! symlink, and harmful if it's shared with other programs. Then only etcd's own files move, into a
//! subdirectory named `.runbook-aside-*`: `member`, the member's WAL, and the two files that
//! Bitnami's image adds. A separate WAL directory is moved aside, too.
//!
//! A data directory counts as shared in these cases:
//!
//! - It's directly below `/`, a home directory, a common one such as `/var/tmp`, or a container's
//!   volume.
//! - It holds the member's configuration, certificates or binaries.
//! - A subdirectory has the data of a second etcd, which keeps running.
//! - Its real path doesn't contain `etcd`, and it holds visible files that aren't etcd's.
//!
//! The data directory may be missing, because the member's paths, name and URLs come from its unit
//! or manifest. The restored directory belongs to the user that etcd runs as, even if that is a
//! numeric ID or systemd's `DynamicUser`.

use std::sync::LazyLock;

use runbook_model::action::RestoredMember;
use runbook_model::facts::DataDirOrigin;
use runbook_model::system_dirs::{ESSENTIAL, RESERVED, SHARED};
use runbook_model::systemd::unit_name;

use super::call;
use super::container::tool_word;
use crate::ProgramContext;
use crate::names::{BadValue, check_name, normalize_path};
use crate::quote::{NulByte, word};

pub(crate) static DATA_DIR: LazyLock<String> = LazyLock::new(|| {
    let reserved = RESERVED.map(|dir| format!("{dir} | {dir}/*"));
    format!(
        "is_system_dir() {{ case $1 in {} | {} | /home/*/.ssh) ;; *) false ;; esac; }}\n\
         is_shared_dir() {{ case $1 in {}) ;; *) false ;; esac; }}\n{}{}",
        ESSENTIAL.join(" | "),
        reserved.join(" | "),
        SHARED.join(" | "),
        include_str!("../../probe/data_dirs/other_files.sh"),
        include_str!("data_dir.sh")
    )
});
pub(super) const TRIAL: &str = include_str!("trial.sh");
pub(super) const MOVE_DATA: &str = include_str!("move_data.sh");

/// Tells the scripts what is the member's in its data directory:
///
/// - `SHARED` is the directory if the member's paths show that it's shared.
/// - `MEMBER_DIR` is the directory if its content has to show that.
/// - `MEMBER_WAL` and `MEMBER_FILES` are the relative paths of its WAL, and of its configuration and
///   certificates, if they are within the directory.
/// - `MEMBER_UNIT` is its unit, unless runbook starts it itself.
/// - `LISTED_DIR` is the directory if its data moves away while the cluster still lists the member.
pub(crate) fn data_dir_variables(
    context: &ProgramContext<'_>,
    libraries: &[&str],
) -> Result<String, NulByte> {
    if !libraries.contains(&DATA_DIR.as_str()) {
        return Ok(String::new());
    }
    let Some(spec) = context.member.filter(|spec| spec.platform().has_own_host()) else {
        let unset = "SHARED=\nMEMBER_DIR=\nMEMBER_WAL=\nMEMBER_FILES=\nMEMBER_UNIT=\nLISTED_DIR=\n";
        return Ok(unset.to_owned());
    };

    let dir = spec.data_dir.as_str();
    let (shared, undecided) = if spec.shares_data_dir() { (dir, "") } else { ("", dir) };
    let relative = |path: &String| {
        let path = normalize_path(path).ok()?;
        Some(path.strip_prefix(dir)?.strip_prefix('/')?.to_owned())
    };
    let wal = spec.wal_dir.as_ref().and_then(relative).unwrap_or_default();
    let files = [&spec.config, &spec.pki_dir].into_iter();
    let files = files.chain(&spec.settings_files).chain(spec.pki_files.values());
    let files: Vec<_> = files.filter_map(relative).collect();
    let unit = if spec.manager.is_runbook() { String::new() } else { unit_name(&spec.unit) };
    let listed = if context.empties_listed_member { dir } else { "" };
    Ok(format!(
        "SHARED={}\nMEMBER_DIR={}\nMEMBER_WAL={}\nMEMBER_FILES={}\nMEMBER_UNIT={}\nLISTED_DIR={}\n",
        word(shared)?,
        word(undecided)?,
        word(&wal)?,
        word(&files.join("\n"))?,
        word(&unit)?,
        word(listed)?
    ))
}

/// How etcd's tool is called.
pub(super) struct Restore<'a> {
    pub tool: &'a str,
    pub snapshot: &'a str,
    pub name: &'a str,
    /// None for data that is never started.
    pub member: Option<RestoredMember>,
    pub skip_hash_check: bool,
}

/// Where the restored data goes.
pub(super) struct Destination<'a> {
    pub data_dir: &'a str,
    pub wal_dir: Option<&'a str>,
    /// Empty if systemd creates the user at each start.
    pub owner: &'a str,
    pub origin: &'a DataDirOrigin,
    /// Where a trial has kept its result.
    pub trial: Option<&'a str>,
}

impl Restore<'_> {
    pub fn try_in(self, scratch: &str) -> Result<String, BadValue> {
        let paths =
            [tool_word(self.tool)?, normalize_path(self.snapshot)?, normalize_path(scratch)?];
        let function = if self.member.is_some() { "keep_trial" } else { "trial_restore" };
        call(function, paths.into_iter().chain(self.flags()))
    }

    pub fn to(self, destination: &Destination<'_>) -> Result<String, BadValue> {
        let optional = |path: Option<&str>| path.map_or(Ok(String::new()), normalize_path);
        let arguments = [
            tool_word(self.tool)?,
            normalize_path(self.snapshot)?,
            normalize_path(destination.data_dir)?,
            optional(destination.wal_dir)?,
            match destination.owner {
                "" => String::new(),
                owner => check_name("owner", owner)?.to_owned(),
            },
            serde_json::to_string(destination.origin).unwrap_or_default(),
            optional(destination.trial)?,
        ];
        call("restore", arguments.into_iter().chain(self.flags()))
    }

    fn flags(self) -> Vec<String> {
        let name = self.name;
        let member = self.member.unwrap_or_else(|| RestoredMember {
            initial_cluster: format!("{name}=http://127.0.0.1:2380"),
            token: "trial".to_owned(),
            peer_url: "http://127.0.0.1:2380".to_owned(),
            bump: None,
        });
        let mut flags = vec![
            format!("--name={name}"),
            format!("--initial-cluster={}", member.initial_cluster),
            format!("--initial-cluster-token={}", member.token),
            format!("--initial-advertise-peer-urls={}", member.peer_url),
        ];
        if let Some(bump) = member.bump {
            flags.push(format!("--bump-revision={bump}"));
            flags.push("--mark-compacted=true".to_owned());
        }
        flags.extend(self.skip_hash_check.then(|| "--skip-hash-check=true".to_owned()));
        flags
    }
}
