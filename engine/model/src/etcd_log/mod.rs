//! The lines of etcd's log that runbook knows. Hosts only send these, and the diagnosis explains them.

mod last_words;

use runbook_etcd::Settings;

pub use self::last_words::{fatal_message, json, last_words, message};
use crate::facts::LogLine;

/// What a line of the log complains about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    DiskFull,
    DiskFault,
    NoPermission,
    AddressChanged,
    PortTaken,
    Removed,
    OtherCluster,
    OutdatedData,
    NoData,
    DataDiffers,
    DamagedLog,
    DamagedDatabase,
    BadSetting,
    OldBinary,
}

/// The first pattern that a line has decides: a log that can't be opened for lack of permission
/// isn't damaged.
pub const FAULTS: &[(&str, Fault)] = &[
    ("no space left on device", Fault::DiskFull),
    ("disk quota exceeded", Fault::DiskFull),
    ("read-only file system", Fault::DiskFault),
    ("input/output error", Fault::DiskFault),
    ("permission denied", Fault::NoPermission),
    ("cannot assign requested address", Fault::AddressChanged),
    ("address already in use", Fault::PortTaken),
    ("permanently removed from the cluster", Fault::Removed),
    ("cluster ID mismatch", Fault::OtherCluster),
    (
        "raft log corrupted, truncated, or lost",
        Fault::OutdatedData,
    ),
    ("has already been bootstrapped", Fault::NoData),
    ("found data inconsistency with peers", Fault::DataDiffers),
    ("crc mismatch", Fault::DamagedLog),
    ("max entry size limit exceeded", Fault::DamagedLog),
    ("wal: file not found", Fault::DamagedLog),
    ("failed to read WAL", Fault::DamagedLog),
    ("failed to open WAL", Fault::DamagedLog),
    ("read wal error", Fault::DamagedLog),
    ("open wal error", Fault::DamagedLog),
    (
        "recovering backend from snapshot error",
        Fault::DamagedDatabase,
    ),
    ("failed to open database", Fault::DamagedDatabase),
    (
        "failed to find database snapshot file",
        Fault::DamagedDatabase,
    ),
    ("failed to recover v3 backend", Fault::DamagedDatabase),
    ("failed to get all reachable pages", Fault::DamagedDatabase),
    ("assertion failed: Page expected", Fault::DamagedDatabase),
    ("invalid page type", Fault::DamagedDatabase),
    ("invalid freelist page", Fault::DamagedDatabase),
    ("flag provided but not defined", Fault::BadSetting),
    ("failed to verify flags", Fault::BadSetting),
    ("cannot be downgraded", Fault::OldBinary),
    ("invalid downgrade", Fault::OldBinary),
    // As in `version \"3.7.0\" is not supported`.
    (".0\\\" is not supported", Fault::OldBinary),
];

/// After these lines, earlier trouble is over.
pub const SOUND: [&str; 2] = ["ready to serve client requests", SIGNAL];
const FATAL: [&str; 5] = [
    "\"level\":\"fatal\"",
    "\"level\":\"panic\"",
    "panic: ",
    "fatal error: ",
    " C | ",
];
pub const SIGNAL: &str = "received signal; shutting down";
pub const ELECTION: &str = "elected leader";
pub const SLOW_SYNC: &str = "slow fdatasync";

/// A line of the log is worth sending if it has one of these texts.
pub fn log_patterns() -> impl Iterator<Item = &'static str> {
    let faults = FAULTS.iter().map(|(pattern, _)| *pattern);
    faults
        .chain(SOUND)
        .chain(FATAL)
        .chain([ELECTION, SLOW_SYNC])
}

/// Where to read a member's log: `stderr`, `stdout`, or the path of a file. The journal counts as `stderr`,
/// and a file only if the log goes nowhere else.
pub fn log_output(settings: &Settings) -> &str {
    // etcd 3.4 also takes the older flag.
    let named = ["log-outputs", "log-output"]
        .into_iter()
        .flat_map(|flag| settings.list(flag));
    let mut file = None;
    for output in named {
        match output {
            "default" | "stderr" | "/dev/stderr" | "systemd/journal" => return "stderr",
            "stdout" | "/dev/stdout" => return "stdout",
            path => file = file.or(Some(path.strip_prefix("file://").unwrap_or(path))),
        }
    }
    file.unwrap_or("stderr")
}

/// Whether etcd leaves out its warnings, such as those about rejected peers.
pub fn hides_warnings(settings: &Settings) -> bool {
    let level = settings.value("log-level").to_ascii_lowercase();
    matches!(level.as_str(), "error" | "dpanic" | "panic" | "fatal")
}

impl LogLine {
    /// Without the other fields of etcd's JSON, and without requests, which may quote keys.
    pub fn message(&self) -> String {
        let text = json(&self.text)
            .and_then(|entry| message(&entry))
            .unwrap_or_else(|| match self.text.split_once("request \"") {
                Some((before, _)) => format!("{before}request ..."),
                None => self.text.clone(),
            });
        text.chars().take(400).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_only_read_if_the_log_goes_nowhere_else() {
        for (flag, output) in [
            ("--name=a", "stderr"),
            ("--log-outputs=/a.log", "/a.log"),
            ("--log-output=a.log", "a.log"),
            ("--log-outputs=/a.log,stdout", "stdout"),
            ("--log-outputs=systemd/journal", "stderr"),
        ] {
            assert_eq!(log_output(&Settings::from_flags([flag], "test")), output);
        }
    }
}
