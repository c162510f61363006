//! One thing that is wrong, and how that shows.

use runbook_model::facts::LogLine;
use runbook_model::host::HostName;
use serde::{Serialize, Serializer};

use crate::clues::quote;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// It is down, and nothing shows that it couldn't start.
    Stopped,
    /// Its last start failed, for a reason that runbook doesn't know, or that may be gone.
    Crashes,
    /// Nothing starts or stops its static pod.
    KubeletStopped,
    DamagedLog,
    DamagedDatabase,
    /// It lacks entries that it had acknowledged, as with an old disk image or a new volume.
    OutdatedData,
    NoData,
    /// Its host has the data, but not what it takes to run etcd.
    NotSetUp,
    /// The volume for its data isn't mounted.
    NotMounted,
    /// It has writes that the working cluster lacks.
    UniqueData,
    WrongOwner,
    /// It can't open a file, although it owns its data.
    NoPermission,
    /// Also if the member still runs.
    DiskFull,
    /// The disk is read-only, or reports errors.
    DiskFault,
    SlowDisk,
    /// Its host no longer has the address that it listens on, or the cluster has another one for it.
    AddressChanged,
    PortTaken,
    /// It waits for the lock on its database.
    DataLocked,
    /// etcd refuses its settings, or its unit or program is missing.
    BadSetting,
    /// Its etcd is older than its data.
    OldBinary,
    /// Its next start would do harm.
    DangerousSetting,
    /// It has data, but the cluster no longer lists it.
    Removed,
    /// Its host is in the inventory, but it hasn't joined.
    NotAMember,
    NotInInventory,
    /// Two of the inventory's hosts are the same member.
    ListedTwice,
    /// A learner that the inventory doesn't declare, or a member that never started.
    UnfinishedJoin,
    /// It is listed as a voter, but Raft has it as a learner.
    NoVote,
    OtherCluster,
    /// It was restored without its member flags, and is a cluster of its own.
    RestoredAlone,
    /// It runs, but too few others do.
    WaitsForQuorum,
    /// It has no leader although enough members run.
    NoLeader,
    /// It can't connect to another member.
    CutOff,
    UnstableLeader,
    HostUnreachable,
    /// This machine gets no answer from it, and its host doesn't show why.
    NoAnswer,
    ClockSkew,
    CertificateExpired,
    DataDiffers,
    /// The alarm.
    Corrupt,
    /// The alarm.
    Nospace,
    NearQuota,
    /// The cluster's revision is below that of a backup.
    BehindBackup,
    /// A run holds the cluster's lock.
    Locked,
    /// It knows a leader, but requests through it time out.
    CannotServe,
    /// It answers late, or has a backlog.
    Slow,
    /// It is running out of file descriptors.
    FewFiles,
    /// It has used up its memory, or nearly.
    LowMemory,
    ManyLeases,
    /// A signal or its cgroup has stopped its process.
    Paused,
    /// Something else ends it again and again.
    Killed,
    /// It runs now, but has failed a short while ago.
    Restarted,
    /// systemd doesn't get as far as running etcd.
    UnitFails,
    /// The kubelet doesn't get as far as running etcd.
    PodFails,
    /// A StatefulSet's new template keeps it from starting, or is about to restart it.
    UnfinishedRollout,
    /// Members don't accept each other's connections.
    PeerRefused,
    /// Someone has moved the manifest of another pod of the control plane away.
    ManifestMoved,
    /// A run has disabled the member, and has stopped before it enabled it again.
    LeftDisabled,
    /// A directory such as `/var/lib/etcd.bak` has writes that the members lack.
    UnusedCopy,
    /// etcd runs, but its unit or static pod didn't start it.
    StartedByHand,
    /// Its data would be gone with its container.
    DataNotPersistent,
    /// It serves, but neither the control node nor another member's host can connect to its client port.
    ClientPortClosed,
    /// It serves, but a test of its next start has failed.
    NotRestartable,
    /// It serves, but the other members contradict its member list.
    WrongMemberList,
    /// It serves, and members of another cluster keep calling it.
    SplitBrain,
    /// The certificate with which the API server connects to etcd has expired.
    ApiServerCertificate,
}

impl Cause {
    /// Its name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::Crashes => "crashes",
            Self::KubeletStopped => "kubelet-stopped",
            Self::DamagedLog => "damaged-log",
            Self::DamagedDatabase => "damaged-database",
            Self::OutdatedData => "outdated-data",
            Self::NoData => "no-data",
            Self::NotSetUp => "not-set-up",
            Self::NotMounted => "not-mounted",
            Self::UniqueData => "unique-data",
            Self::WrongOwner => "wrong-owner",
            Self::NoPermission => "no-permission",
            Self::DiskFull => "disk-full",
            Self::DiskFault => "disk-fault",
            Self::SlowDisk => "slow-disk",
            Self::AddressChanged => "address-changed",
            Self::PortTaken => "port-taken",
            Self::DataLocked => "data-locked",
            Self::BadSetting => "bad-setting",
            Self::OldBinary => "old-binary",
            Self::DangerousSetting => "dangerous-setting",
            Self::Removed => "removed",
            Self::NotAMember => "not-a-member",
            Self::NotInInventory => "not-in-inventory",
            Self::ListedTwice => "listed-twice",
            Self::UnfinishedJoin => "unfinished-join",
            Self::NoVote => "no-vote",
            Self::OtherCluster => "other-cluster",
            Self::RestoredAlone => "restored-alone",
            Self::WaitsForQuorum => "waits-for-quorum",
            Self::NoLeader => "no-leader",
            Self::CutOff => "cut-off",
            Self::UnstableLeader => "unstable-leader",
            Self::HostUnreachable => "host-unreachable",
            Self::NoAnswer => "no-answer",
            Self::ClockSkew => "clock-skew",
            Self::CertificateExpired => "certificate-expired",
            Self::DataDiffers => "data-differs",
            Self::Corrupt => "corrupt",
            Self::Nospace => "nospace",
            Self::NearQuota => "near-quota",
            Self::BehindBackup => "behind-backup",
            Self::Locked => "locked",
            Self::CannotServe => "cannot-serve",
            Self::Slow => "slow",
            Self::FewFiles => "few-files",
            Self::LowMemory => "low-memory",
            Self::ManyLeases => "many-leases",
            Self::Paused => "paused",
            Self::Killed => "killed",
            Self::Restarted => "restarted",
            Self::UnitFails => "unit-fails",
            Self::PodFails => "pod-fails",
            Self::UnfinishedRollout => "unfinished-rollout",
            Self::PeerRefused => "peer-refused",
            Self::ManifestMoved => "manifest-moved",
            Self::LeftDisabled => "left-disabled",
            Self::UnusedCopy => "unused-copy",
            Self::StartedByHand => "started-by-hand",
            Self::DataNotPersistent => "data-not-persistent",
            Self::ClientPortClosed => "client-port-closed",
            Self::NotRestartable => "not-restartable",
            Self::WrongMemberList => "wrong-member-list",
            Self::SplitBrain => "split-brain",
            Self::ApiServerCertificate => "api-server-certificate",
        }
    }
}

impl Serialize for Cause {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub cause: Cause,
    /// None if it is about the whole cluster.
    pub host: Option<HostName>,
    pub summary: String,
    /// What was observed.
    pub evidence: Vec<String>,
    /// What an operator would look at first. See [`Self::main_evidence`].
    #[serde(skip)]
    pub(crate) highlights: Vec<String>,
    /// What a person has to do, if no runbook can.
    pub task: Option<String>,
    /// A shell command that does the task, if root runs it on the host.
    #[serde(skip)]
    pub command: Option<String>,
    /// If the only evidence is a log line that etcd repeats while the fault lasts: that line's age.
    #[serde(skip)]
    pub log_age_s: Option<i64>,
    #[serde(skip)]
    pub(crate) hint: Option<Hint>,
    /// Whether a run has brought this about on purpose, and will end it.
    #[serde(skip)]
    pub(crate) is_caused_by_run: bool,
}

/// What the error of a member's last start suggests, if it proves no cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hint {
    /// Nothing: the error is old, or its cause is gone.
    Outdated,
    /// etcd has just blamed data that reads as intact.
    DisputedData,
    /// etcd has just failed on its data, in a way that runbook doesn't know.
    FailedOnData,
}

impl Finding {
    pub(crate) fn new(cause: Cause, summary: impl Into<String>) -> Self {
        Self {
            cause,
            host: None,
            summary: summary.into(),
            evidence: Vec::new(),
            highlights: Vec::new(),
            task: None,
            command: None,
            log_age_s: None,
            hint: None,
            is_caused_by_run: false,
        }
    }

    /// Whether its task comes before any run. A run may well end a symptom.
    pub const fn is_obstacle(&self) -> bool {
        self.task.is_some() && !self.cause.is_only_symptom()
    }

    /// The evidence that a screen shows without `-v`: the first line, and the highlights.
    pub fn main_evidence(&self) -> Vec<&String> {
        let first = match self.cause {
            // The summary says all that the first line does.
            Cause::Stopped | Cause::NoData | Cause::WaitsForQuorum | Cause::Nospace => 0,
            // Each line is about another copy of the data.
            Cause::DataDiffers | Cause::NotRestartable => self.evidence.len(),
            _ => 1,
        };
        self.with_highlights(&self.evidence[..first.min(self.evidence.len())])
    }

    /// The evidence that a screen shows with `-v`.
    pub fn all_evidence(&self) -> Vec<&String> {
        self.with_highlights(&self.evidence)
    }

    fn with_highlights<'a>(&'a self, evidence: &'a [String]) -> Vec<&'a String> {
        let mut lines: Vec<_> = evidence.iter().collect();
        for highlight in &self.highlights {
            if !lines.iter().any(|line| line.contains(highlight.as_str())) {
                lines.push(highlight);
            }
        }
        lines
    }

    /// Whether etcd has blamed the member's data, whatever a reading of that data shows.
    pub const fn doubts_data(&self) -> bool {
        matches!(self.hint, Some(Hint::DisputedData | Hint::FailedOnData))
    }

    pub(crate) fn on(mut self, host: &HostName) -> Self {
        self.host = Some(host.clone());
        self
    }

    pub(crate) fn shown_by(mut self, evidence: impl IntoIterator<Item = String>) -> Self {
        self.evidence.extend(evidence);
        self
    }

    /// For evidence that changes what an operator does, wherever it stands in the list.
    pub(crate) fn clearly_shown_by(self, evidence: impl IntoIterator<Item = String>) -> Self {
        let lines: Vec<_> = evidence.into_iter().collect();
        self.shown_by(lines.clone()).highlight(lines)
    }

    pub(crate) fn highlight(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.highlights.extend(lines);
        self
    }

    pub(crate) fn shown_by_repeated(mut self, line: &LogLine) -> Self {
        self.log_age_s = Some(line.age_s);
        self.shown_by([quote(line)])
    }

    pub(crate) fn done_by(self, command: impl Into<Option<String>>) -> Self {
        Self { command: command.into(), ..self }
    }

    pub(crate) const fn with_hint(mut self, hint: Option<Hint>) -> Self {
        self.hint = hint;
        self
    }

    pub(crate) fn with_task(mut self, task: impl Into<String>) -> Self {
        self.task = Some(task.into());
        self
    }
}

/// Whether a path from a host needs no quoting in a command, even inside another command or a pattern.
pub(crate) fn is_plain_path(path: &str) -> bool {
    path.starts_with('/') && path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
}
