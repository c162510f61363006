//! Whether running members can still use their files and reach their peers, and whether they can start
//! again. A member's own answers show neither, because its files and connections stay open.
//!
//! This module defines the tests and judges their results, and `inspect.sh` in `engine/host` runs
//! them. A run compares the results with the baseline in its journal, so only a new defect fails it
//! (`execute/inspections.rs` in `engine/run`). `status` shows them without a baseline.
//!
//! A changed member must still be able to write to its data directory, read its private keys, and
//! connect to and from its peers. If a later step works on the same host, the change may be
//! incomplete, so only access to the data is checked at that point.
//!
//! Builds of etcd differ in which certificates they accept, so the member's own binary loads the
//! files. It binds a free port on 127.0.0.1 for a moment, and exits before it touches any data. The
//! etcd inside k3s can't be run like that, so only `openssl` reads its files.
//!
//! The control node caches passed tests while the etcd process, its configuration and its files are
//! unchanged. `restartable` and `status --deep` ignore that cache.

pub mod host_tests;
mod judgment;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use host_tests::{HostTest, MemberFiles, Test, TestAnswers, TestRequest};

use crate::guard::Verdict;
use crate::host::HostName;

const POD_NOT_STARTED: &str = "only a restart tests a pod's start";

/// One thing that is asked about a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// Its host runs the tests at all.
    Host,
    /// The process can write its data.
    Data,
    /// The process can read the certificates and keys that each new connection needs.
    Credentials,
    /// Its host can open a new connection to this peer.
    PathTo(HostName),
    Unit,
    Settings,
    /// The program runs, and takes its flags.
    Program,
    /// The next start's user can use the next start's files.
    StartFiles,
    /// etcd can load its certificates, and each key belongs to its certificate.
    Keys,
    /// A certificate that clients only get after the next start has the member's address.
    ClientUrl,
    /// This peer accepts the member's certificate, with the CA that the peer has loaded.
    HandshakeWith(HostName),
    /// This peer will accept the member's certificate, with the CA on the peer's disk.
    TrustedBy(HostName),
}

impl Subject {
    /// Whether the running process needs it, and not only the next one.
    pub const fn is_needed_now(&self) -> bool {
        matches!(self, Self::Data | Self::Credentials | Self::PathTo(_))
    }

    pub const fn peer(&self) -> Option<&HostName> {
        match self {
            Self::PathTo(peer) | Self::HandshakeWith(peer) | Self::TrustedBy(peer) => Some(peer),
            Self::Host
            | Self::Data
            | Self::Credentials
            | Self::Unit
            | Self::Settings
            | Self::Program
            | Self::StartFiles
            | Self::Keys
            | Self::ClientUrl => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Good,
    Bad(String),
    Unchecked(String),
    /// Only a restart tests a pod.
    AwaitsPodStart,
}

/// The answers about each member that runs, or may run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection(pub BTreeMap<HostName, BTreeMap<Subject, Answer>>);

/// For each member that ran before a run's first change: the subjects without a good answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline(BTreeMap<HostName, BTreeSet<Subject>>);

/// A bad answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Defect<'a> {
    pub host: &'a HostName,
    pub subject: &'a Subject,
    pub what: &'a str,
}

impl Baseline {
    /// Whether the answer was good before. If the run has started the member, that start has shown
    /// everything that doesn't involve a peer.
    pub fn is_new(&self, defect: &Defect<'_>) -> bool {
        let was_inspected =
            |host| self.0.get(host).is_some_and(|known| !known.contains(&Subject::Host));
        match self.0.get(defect.host) {
            Some(known) => {
                was_inspected(defect.host)
                    && !known.contains(defect.subject)
                    && defect.subject.peer().is_none_or(was_inspected)
            }
            None => defect.subject.peer().is_none(),
        }
    }
}

impl Inspection {
    fn answers(&self) -> impl Iterator<Item = (&HostName, &Subject, &Answer)> {
        let members = self.0.iter();
        members.flat_map(|(host, all)| {
            all.iter().map(move |(subject, answer)| (host, subject, answer))
        })
    }

    pub fn defects(&self) -> impl Iterator<Item = Defect<'_>> {
        self.answers().filter_map(|(host, subject, answer)| match answer {
            Answer::Bad(what) => Some(Defect { host, subject, what }),
            Answer::Good | Answer::Unchecked(_) | Answer::AwaitsPodStart => None,
        })
    }

    /// Notes that the member serves after a run has started its pod, which is the test of that start.
    pub fn add_pod_start(&mut self, host: &HostName) {
        let answers = self.0.get_mut(host);
        if let Some(answer) = answers.and_then(|all| all.get_mut(&Subject::Host))
            && *answer == Answer::AwaitsPodStart
        {
            *answer = Answer::Good;
        }
    }

    /// What couldn't be checked, as `the next start on HOSTS: REASON`.
    pub fn unchecked(&self) -> Vec<String> {
        let reasons = self.answers().filter_map(|(host, _, answer)| match answer {
            Answer::Unchecked(why) => Some((host, why.as_str())),
            Answer::AwaitsPodStart => Some((host, POD_NOT_STARTED)),
            Answer::Good | Answer::Bad(_) => None,
        });
        by_text(reasons).map(|(hosts, why)| format!("the next start on {hosts}: {why}")).collect()
    }

    pub fn baseline(&self) -> Baseline {
        let not_good = |all: &BTreeMap<Subject, Answer>| {
            let found = all.iter().filter(|(_, answer)| **answer != Answer::Good);
            found.map(|(subject, _)| subject.clone()).collect()
        };
        Baseline(self.0.iter().map(|(host, all)| (host.clone(), not_good(all))).collect())
    }

    /// The verdict of `restartable`. With a baseline, only new defects count.
    pub fn verdict(&self, members: &[HostName], before: Option<&Baseline>) -> Verdict {
        let defects = self.defects().filter(|defect| {
            members.contains(defect.host) && before.is_none_or(|before| before.is_new(defect))
        });
        if let Some(observed) = describe(defects) {
            let help = "correct that before a member restarts";
            return Verdict::Violated { observed, help: Some(help.to_owned()) };
        }
        let tested = members.iter().filter_map(|host| self.0.get(host));
        let passed =
            tested.filter(|all| all.values().all(|answer| *answer == Answer::Good)).count();
        let observed = if passed == members.len() {
            format!("{passed} of {passed} members pass the tests of their next start")
        } else {
            format!(
                "no new defect was found; {passed} of {} members have passed all tests",
                members.len()
            )
        };
        Verdict::Holds { observed }
    }
}

/// Names each defect once, with all members that have it. None if there are no defects.
pub fn describe<'a>(defects: impl Iterator<Item = Defect<'a>>) -> Option<String> {
    let grouped = by_text(defects.map(|defect| (defect.host, defect.what)));
    let lines: Vec<_> = grouped.map(|(hosts, what)| format!("on {hosts}, {what}")).collect();
    (!lines.is_empty()).then(|| lines.join("; "))
}

fn by_text<'a>(
    all: impl Iterator<Item = (&'a HostName, &'a str)>,
) -> impl Iterator<Item = (String, &'a str)> {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (host, text) in all {
        hosts.entry(text).or_default().push(host.as_str());
    }
    hosts.into_iter().map(|(text, mut hosts)| {
        hosts.dedup();
        (hosts.join(", "), text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inspection(answers: &[(&str, Subject, Answer)]) -> Inspection {
        let mut all = Inspection::default();
        for (host, subject, answer) in answers {
            all.0.entry(HostName::new(*host)).or_default().insert(subject.clone(), answer.clone());
        }
        all
    }

    fn bad() -> Answer {
        Answer::Bad("it fails".to_owned())
    }

    #[test]
    fn only_an_answer_that_was_good_before_counts() {
        let unchecked = || Answer::Unchecked(String::new());
        let before = inspection(&[
            ("good", Subject::Unit, Answer::Good),
            ("flawed", Subject::Unit, bad()),
            ("flawed", Subject::Keys, unchecked()),
            ("silent", Subject::Host, unchecked()),
        ])
        .baseline();
        let path = |peer| Subject::PathTo(HostName::new(peer));
        for (host, subject, counts) in [
            ("good", Subject::Unit, true),
            ("good", path("flawed"), true),
            ("good", path("silent"), false),
            ("good", path("stopped"), false),
            ("flawed", Subject::Unit, false),
            ("flawed", Subject::Keys, false),
            ("flawed", Subject::Program, true),
            ("silent", Subject::Program, false),
            ("stopped", Subject::Program, true),
            ("stopped", path("good"), false),
        ] {
            let now = inspection(&[(host, subject, bad())]);
            let members = [HostName::new(host)];
            assert_eq!(now.verdict(&members, Some(&before)).holds(), !counts, "{now:?}");
            assert!(!now.verdict(&members, None).holds());
            assert!(now.verdict(&[], None).holds());
        }
    }

    #[test]
    fn a_pod_that_was_started_needs_no_restart_as_a_test() {
        let unchecked = |why: &str| Answer::Unchecked(why.to_owned());
        let mut now = inspection(&[
            ("started", Subject::Host, Answer::AwaitsPodStart),
            ("untouched", Subject::Host, Answer::AwaitsPodStart),
            ("unread", Subject::Host, unchecked("forbidden")),
        ]);
        now.add_pod_start(&HostName::new("started"));
        now.add_pod_start(&HostName::new("unread"));
        assert_eq!(
            now.unchecked(),
            [
                "the next start on unread: forbidden".to_owned(),
                format!("the next start on untouched: {POD_NOT_STARTED}")
            ]
        );
    }

    #[test]
    fn what_is_unchecked_is_named_and_fails_nothing() {
        let why = || Answer::Unchecked("no openssl".to_owned());
        let now = inspection(&[
            ("a", Subject::Keys, why()),
            ("a", Subject::Unit, why()),
            ("b", Subject::Keys, why()),
        ]);
        assert_eq!(now.unchecked(), ["the next start on a, b: no openssl"]);
        let verdict = now.verdict(&[HostName::new("a")], None);
        assert!(verdict.holds() && verdict.headline().contains("0 of 1"));
    }
}
