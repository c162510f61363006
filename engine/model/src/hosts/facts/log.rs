//! What a host's logs say about a member that doesn't answer.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// A start that lasted longer than this may have served clients, so it isn't part of a crash loop.
const LONGEST_FAILED_START_MS: i64 = 60_000;
/// How much longer than the failed starts the current one may take, besides twice their time.
const SLACK_MS: i64 = 2_000;

/// Empty if the logs can't be read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFacts {
    /// The last starts of the member's unit since the host booted, oldest first.
    pub starts: Vec<UnitStart>,
    /// How the member's container last ended, if its engine keeps starting it.
    pub restarting_after: Option<String>,
    /// The etcd processes that logged within the last seconds that they have no leader.
    pub leaderless: Vec<u32>,
    /// The last lines that have one of [`crate::etcd_log::log_patterns`], oldest first.
    pub notable: Vec<String>,
    /// Whether a pod's log shows that etcd has crashed, and hasn't started since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_crash: bool,
    /// The very last lines.
    pub tail: Vec<String>,
    /// A file in the data directory that doesn't belong to the member's user, with its owner.
    pub foreign_file: Option<String>,
    /// What etcd and the programs around it have complained about; each speaker's oldest line first.
    pub lines: Vec<LogLine>,
    /// Whether the user lacks access to the system's journal, or the host keeps none.
    pub lacks_journal: bool,
    /// Why the log of a running member wasn't read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unread: Option<String>,
    /// The member's settings, certificates and program, with the seconds since each was changed.
    pub file_ages: Vec<(i64, String)>,
    pub processes: Vec<ProcessState>,
    /// For a static pod: the unit of the kubelet or of the container runtime, if its process is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_supervisor: Option<String>,
    /// Whether the data's file system has no inode left.
    pub lacks_inodes: bool,
    /// The addresses that are connected to the member's peer port. Empty on a host without `ss`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub peer_callers: BTreeSet<IpAddr>,
    /// Only known if the member is down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_units: Vec<OtherUnit>,
}

/// A service that doesn't run, and has `etcd` in its name, but isn't the member's unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherUnit {
    /// Without `.service`.
    pub name: String,
    /// Such as `failed`.
    pub state: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Speaker {
    Etcd,
    /// About the member's unit.
    Systemd,
    /// About the member's pod, or the container runtime.
    Kubelet,
    /// The kubelet as it exits, or systemd about that.
    KubeletExit,
    Kernel,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    pub speaker: Speaker,
    /// By the host's own clock.
    pub age_s: i64,
    pub text: String,
}

/// An etcd process as the kernel sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessState {
    pub pid: u32,
    /// By a signal, or with its cgroup.
    pub is_paused: bool,
    pub open_files: u64,
    pub max_files: u64,
}

/// One start of a unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitStart {
    /// Until it ended, or until now.
    pub lasted_ms: i64,
    pub end: StartEnd,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StartEnd {
    /// It hasn't ended.
    Running,
    /// It was stopped, or it exited without an error.
    Stopped,
    /// Its process exited with an error, in systemd's words: `code=exited, status=2`.
    Failed(String),
}

impl LogFacts {
    /// How the last start failed, if the unit is in a crash loop: its last two starts failed soon,
    /// and the current one, if any, hasn't clearly outlasted them.
    pub fn crash_loop(&self) -> Option<&str> {
        if let Some(how) = &self.restarting_after {
            return Some(how);
        }
        let (current_ms, ended) = match self.starts.split_last()? {
            (last, ended) if last.end == StartEnd::Running => (last.lasted_ms, ended),
            _ => (0, &self.starts[..]),
        };
        let [.., before, last] = ended else {
            return None;
        };
        let (StartEnd::Failed(_), StartEnd::Failed(how)) = (&before.end, &last.end) else {
            return None;
        };
        let longest_ms = before.lasted_ms.max(last.lasted_ms);
        let is_loop = longest_ms <= LONGEST_FAILED_START_MS
            && (0..=2 * longest_ms + SLACK_MS).contains(&current_ms);
        is_loop.then_some(how)
    }
}
