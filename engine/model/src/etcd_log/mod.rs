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
    DataLocked,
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

impl Fault {
    /// Whether it says that a file has the wrong content.
    pub const fn is_corruption(self) -> bool {
        match self {
            Self::DamagedLog | Self::DamagedDatabase => true,
            Self::DiskFull
            | Self::DiskFault
            | Self::NoPermission
            | Self::AddressChanged
            | Self::PortTaken
            | Self::DataLocked
            | Self::Removed
            | Self::OtherCluster
            | Self::OutdatedData
            | Self::NoData
            | Self::DataDiffers
            | Self::BadSetting
            | Self::OldBinary => false,
        }
    }
}

/// The first pattern that a line has decides: a log that can't be opened for lack of permission
/// isn't damaged.
pub const FAULTS: &[(&str, Fault)] = &[
    ("no space left on device", Fault::DiskFull),
    ("disk quota exceeded", Fault::DiskFull),
    ("read-only file system", Fault::DiskFault),
    ("input/output error", Fault::DiskFault),
    ("structure needs cleaning", Fault::DiskFault),
    ("permission denied", Fault::NoPermission),
    ("cannot assign requested address", Fault::AddressChanged),
    ("address already in use", Fault::PortTaken),
    ("db file is flocked by another process", Fault::DataLocked),
    ("file already locked", Fault::DataLocked),
    ("permanently removed from the cluster", Fault::Removed),
    ("cluster ID mismatch", Fault::OtherCluster),
    ("raft log corrupted, truncated, or lost", Fault::OutdatedData),
    ("has already been bootstrapped", Fault::NoData),
    ("found data inconsistency with peers", Fault::DataDiffers),
    ("crc mismatch", Fault::DamagedLog),
    ("max entry size limit exceeded", Fault::DamagedLog),
    ("wal: file not found", Fault::DamagedLog),
    ("failed to read WAL", Fault::DamagedLog),
    ("failed to open WAL", Fault::DamagedLog),
    ("read wal error", Fault::DamagedLog),
    ("open wal error", Fault::DamagedLog),
    ("recovering backend from snapshot error", Fault::DamagedDatabase),
    ("failed to open database", Fault::DamagedDatabase),
    ("failed to find database snapshot file", Fault::DamagedDatabase),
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

/// How Go prints the other errors of a system call that a file's content can't cause.
const SYSTEM_ERRORS: [&str; 18] = [
    "bad file descriptor",
    "bad message",
    "cannot allocate memory",
    "device or resource busy",
    "failed to create new OS thread",
    "file too large",
    "function not implemented",
    "host is down",
    "invalid argument",
    "no locks available",
    "no such device",
    "operation not permitted",
    "operation not supported",
    "out of memory",
    "resource temporarily unavailable",
    "stale file handle",
    "too many open files",
    "transport endpoint is not connected",
];

/// Whether the operating system has refused something. etcd's own words around such an error, such
/// as "failed to open WAL", then only say what it was doing.
pub fn has_system_error(line: &str) -> bool {
    SYSTEM_ERRORS.iter().any(|error| line.contains(error))
}

/// What the line complains about, if it is a known one.
pub fn fault_in(line: &str) -> Option<Fault> {
    let (_, fault) = FAULTS.iter().find(|(pattern, _)| line.contains(pattern))?;
    if fault.is_corruption() && has_system_error(line) {
        return None;
    }
    Some(*fault)
}

/// After these lines, earlier trouble is over.
pub const SOUND: [&str; 2] = ["ready to serve client requests", SIGNAL];
const FATAL: [&str; 5] =
    ["\"level\":\"fatal\"", "\"level\":\"panic\"", "panic: ", "fatal error: ", " C | "];
pub const SIGNAL: &str = "received signal; shutting down";
/// etcd repeats these from its start until it has had a leader.
pub const NEVER_SERVED: [&str; 2] = ["publish error", "failed to publish local member"];
pub const ELECTION: &str = "elected leader";
pub const SLOW_SYNC: &str = "slow fdatasync";

/// How long a slow sync of the WAL took, as etcd has written it. None for any other line.
pub fn sync_duration(line: &str) -> Option<String> {
    if let Some(entry) = json(line).filter(|entry| entry["msg"] == SLOW_SYNC) {
        return Some(entry["took"].as_str()?.to_owned());
    }
    // etcd 3.4 logs `wal: sync duration of 1.2s, expected less than 1s`.
    let (_, rest) = line.split_once("sync duration of ")?;
    Some(rest.split_once(',')?.0.to_owned())
}

/// A line of the log is worth sending if it has one of these texts.
pub fn log_patterns() -> impl Iterator<Item = &'static str> {
    let faults = FAULTS.iter().map(|(pattern, _)| *pattern);
    faults.chain(SOUND).chain(FATAL).chain([ELECTION, SLOW_SYNC])
}

/// Where to read a member's log: `stderr`, `stdout`, or the path of a file. The journal counts as `stderr`,
/// and a file only if the log goes nowhere else.
pub fn log_output(settings: &Settings) -> &str {
    // etcd 3.4 also takes the older flag.
    let named = ["log-outputs", "log-output"].into_iter().flat_map(|flag| settings.list(flag));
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
        let text = json(&self.text).and_then(|entry| message(&entry)).unwrap_or_else(|| match self
            .text
            .split_once("request \"")
        {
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
    fn an_error_of_the_system_is_no_corruption() {
        for (error, fault) in [
            ("walpb: crc mismatch", Some(Fault::DamagedLog)),
            ("structure needs cleaning", Some(Fault::DiskFault)),
            ("operation not supported", None),
            ("file too large", None),
        ] {
            assert_eq!(fault_in(&format!("failed to open WAL: {error}")), fault);
        }
    }

    #[test]
    fn reads_the_duration_of_a_slow_sync_in_both_formats() {
        for (line, took) in [
            (r#"{"msg":"slow fdatasync","took":"6.2s"}"#, Some("6.2s")),
            ("wal: sync duration of 1.5s, expected less", Some("1.5s")),
            (r#"{"msg":"apply request took too long","took":"1s"}"#, None),
        ] {
            assert_eq!(sync_duration(line).as_deref(), took);
        }
    }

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
