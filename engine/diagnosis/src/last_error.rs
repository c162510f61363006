//! What the error of a member's last start still proves.
//!
//! A line in a log says what was true at some time. It only names a cause if it is recent, and if the
//! host doesn't contradict it. Otherwise it is a hint, and a start is the test.
//!
//! Recent means at most ten minutes old. These are the main contradictions:
//!
//! | etcd has logged | the host contradicts it if |
//! |---|---|
//! | It can't listen on an address. | The host has that address now. |
//! | Its WAL or its database is corrupt. | The WAL decodes, or the database passes verification. |
//! | It was removed from the cluster. | The cluster lists its member ID. |
//! | A port is taken, the disk is full, or the data is locked. | That is no longer so. |
//!
//! For a hint, the finding is `crashes`, and `repair` starts the member to get a fresh log. If that
//! start fails with an unknown error, it counts as evidence against the data only if etcd panics,
//! or blames a file in its data directory. It never counts if the operating system has refused
//! something, as in `failed to open WAL: file too large`.

use std::net::{IpAddr, SocketAddr};

use runbook_model::facts::{HostFacts, Speaker};
use runbook_model::host::MemberSpec;
use runbook_model::sight::{Sight, has_address, has_intact_database, has_intact_wal};
use runbook_model::units::age;
use runbook_model::view::View;

use crate::explain;
use crate::finding::Hint;
use crate::log::{Complaint, RECENT_S, complaint};
use crate::supervisors::has_failed;
use crate::{Cause, Finding};

pub(crate) struct LastError {
    pub complaint: Complaint,
    /// None if neither the line nor its neighbors have a time.
    age_s: Option<i64>,
    pub standing: Standing,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Current,
    /// Its cause may have been removed since.
    Old,
    /// The host shows this instead.
    Contradicted(String),
}

impl LastError {
    /// None if the log has no error since the member last ran well.
    pub fn from_log(spec: &MemberSpec, view: &View) -> Option<Self> {
        let facts = view.facts(&spec.host)?;
        let complaint = complaint(&facts.log)?;
        // Both sides log a mismatch of cluster IDs. It only shows who is foreign if the others have
        // quorum, and the ID on the member's disk shows it better.
        let may_be_foreign = view.quorum().holds() && view.stored_data(&spec.host).is_none();
        if complaint.cause == Cause::OtherCluster && !may_be_foreign {
            return None;
        }

        let age_s = age_of(&complaint, facts, view.now);
        let is_recent = match age_s {
            Some(age_s) => age_s <= RECENT_S,
            None => has_failed(&spec.host, view),
        };
        let standing = match contradiction(&complaint, spec, facts, view) {
            Some(seen) => Standing::Contradicted(seen),
            None if is_recent || view.member_process(&spec.host).is_some() => Standing::Current,
            None => Standing::Old,
        };
        Some(Self { complaint, age_s, standing })
    }

    /// The cause that it proves. That is [`Cause::Crashes`] for an error that runbook doesn't know.
    pub fn cause(&self) -> Option<Cause> {
        (self.standing == Standing::Current).then_some(self.complaint.cause)
    }

    /// What it suggests about the data, where it names no cause.
    pub fn hint(&self) -> Option<Hint> {
        let is_about_data = self.complaint.is_about_data;
        match self.standing {
            Standing::Current => is_about_data.then_some(Hint::FailedOnData),
            Standing::Contradicted(_) if is_about_data && self.age_s <= Some(RECENT_S) => {
                Some(Hint::DisputedData)
            }
            Standing::Contradicted(_) | Standing::Old => Some(Hint::Outdated),
        }
    }

    /// The line, and what weighs for or against it.
    pub fn evidence(&self) -> String {
        let text = &self.complaint.text;
        let when = match self.age_s {
            Some(age_s) => format!("{} ago", age(age_s.max(0))),
            None => "at an earlier start".to_owned(),
        };
        match &self.standing {
            Standing::Current => format!("etcd says \"{text}\""),
            Standing::Old => format!("{when}, etcd said \"{text}\""),
            Standing::Contradicted(seen) => format!("{when}, etcd said \"{text}\", but {seen}"),
        }
    }

    /// Adds the line to a finding. If that names no cause, `explain` may still know the line.
    pub fn support(&self, finding: Finding) -> Finding {
        let is_unexplained = finding.cause == Cause::Crashes && self.standing == Standing::Current;
        let is_best_clue = match self.standing {
            Standing::Current => finding.cause.is_only_symptom(),
            Standing::Old | Standing::Contradicted(_) => finding.cause == Cause::Crashes,
        };
        let finding = if is_best_clue {
            finding.clearly_shown_by([self.evidence()])
        } else {
            finding.shown_by([self.evidence()])
        };
        match explain::meaning(&self.complaint.text) {
            Some(meaning) if is_unexplained => {
                finding.clearly_shown_by([format!("what that usually means: {meaning}")])
            }
            Some(_) | None => finding,
        }
    }

    /// For an error that no longer proves anything.
    pub fn outdated(&self) -> Finding {
        let summary =
            "down: its last start failed, and only another start shows whether it still does";
        Finding::new(Cause::Crashes, summary).with_hint(self.hint())
    }
}

/// A panic has no time of its own, so the end of that start dates it.
fn age_of(complaint: &Complaint, facts: &HostFacts, now: i64) -> Option<i64> {
    if let Some(at_s) = complaint.at_s {
        return Some(now + facts.clock_offset_ms / 1000 - at_s);
    }
    let ends = facts.log.lines.iter().filter(|line| match line.speaker {
        Speaker::Etcd => true,
        Speaker::Systemd => line.text.contains("process exited"),
        Speaker::Kubelet => line.text.contains("CrashLoopBackOff"),
        Speaker::KubeletExit | Speaker::Kernel => false,
    });
    ends.map(|line| line.age_s).min()
}

/// What the host shows against the complaint. None if it agrees, or can't tell.
fn contradiction(
    complaint: &Complaint,
    spec: &MemberSpec,
    facts: &HostFacts,
    view: &View,
) -> Option<String> {
    let host = &spec.host;
    let wal = view.stored_data(host).and_then(|data| data.log.as_ref());
    let runs = view.member_process(host).is_some();
    let (is_contradicted, seen) = match complaint.cause {
        Cause::AddressChanged => {
            let address = refused_address(&complaint.text)?;
            let is_back = has_address(view, host, address) == Sight::Yes;
            return is_back.then(|| format!("the host has the address {address} now"));
        }
        Cause::DamagedLog => (has_intact_wal(view, host) == Sight::Yes, "its WAL decodes"),
        Cause::DamagedDatabase => {
            (has_intact_database(view, host) == Sight::Yes, "its database passes verification")
        }
        Cause::NoData => (wal.is_some(), "it has a WAL now"),
        Cause::Removed => {
            let mut listed = view.cluster.membership()?.iter();
            let id = wal?.member_id;
            (listed.any(|member| member.id == id), "the cluster lists it")
        }
        // A taken port and a full disk have findings of their own, which come from the host.
        Cause::PortTaken => (
            facts.ports.contains_key(&spec.peer_port) && facts.ports.values().all(Option::is_none),
            "nothing listens on its ports now",
        ),
        // A quota shows only in starts that keep failing.
        Cause::DiskFull => (
            facts.disks.contains_key(&spec.data_dir) && facts.log.crash_loop().is_none(),
            "its disk has room now",
        ),
        Cause::DataLocked => {
            let dir = view.data_dir(host).filter(|dir| !dir.is_unreadable)?;
            (!runs && !dir.is_locked, "its database isn't locked now")
        }
        // Only a start tests any other cause.
        _ => return None,
    };
    is_contradicted.then(|| seen.to_owned())
}

/// The address in `listen tcp 10.0.0.1:2380: bind: cannot assign requested address`.
fn refused_address(text: &str) -> Option<IpAddr> {
    let (before, _) = text.split_once(": bind: ")?;
    let socket: SocketAddr = before.rsplit(' ').next()?.parse().ok()?;
    Some(socket.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_address_that_etcd_could_not_bind() {
        for (socket, address) in [
            ("10.0.0.1:2380", Some("10.0.0.1")),
            ("[fd00::1]:2379", Some("fd00::1")),
            ("etcd1:2380", None),
        ] {
            let text =
                format!("failed: listen tcp {socket}: bind: cannot assign requested address");
            assert_eq!(refused_address(&text), address.map(|ip| ip.parse().unwrap()));
        }
    }
}
