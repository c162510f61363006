//! Makes an inspection from what the hosts have tried, and from what the view already shows.

use std::collections::BTreeMap;

use runbook_etcd::redaction::is_public;
use runbook_etcd::{NextStart, Settings};

use super::host_tests::DialedPeer;
use super::{Answer, Inspection, Subject, TestAnswers};
use crate::facts::{Connect, Endpoint, HostError};
use crate::host::HostName;
use crate::inspection::host_tests::dialed_peers;
use crate::installation::{BECOME_HELP, Installation, Runtime, is_literal};
use crate::peer_tls::{PeerCheck, RefusedCertificate, peer_check};
use crate::view::View;

/// With etcd's default for one of these, a member doesn't find its data, or nobody finds the member.
const PLACES: [&str; 4] = ["data-dir", "wal-dir", "listen-peer-urls", "listen-client-urls"];

type Refusal<'a> = &'a dyn Fn(&PeerCheck<'_>) -> Option<RefusedCertificate>;

impl View {
    /// Sets [`View::inspection`]. `tried` has the answer to each [`crate::inspection::host_tests::test_request`].
    pub fn add_inspection(
        &mut self,
        hosts: &[HostName],
        mut tried: BTreeMap<HostName, Result<TestAnswers, HostError>>,
        refusal: Refusal<'_>,
    ) {
        for (host, answers) in &mut tried {
            if let (Ok(answers), Some(Ok(facts))) = (answers, self.hosts.get_mut(host)) {
                facts.certificates.append(&mut answers.certificates);
            }
        }
        let unchecked = |why: String| BTreeMap::from([(Subject::Host, Answer::Unchecked(why))]);
        let mut inspection = Inspection::default();
        for host in hosts {
            let answers = match (tried.get(host), self.hosts.get(host)) {
                (Some(Ok(tried)), _) => self.answers_about(host, hosts, tried, refusal),
                (Some(Err(error)), _) | (None, Some(Err(error))) => unchecked(error.to_string()),
                _ if self.specs.get(host).is_some_and(|spec| !spec.platform().has_own_host()) => {
                    BTreeMap::from([(Subject::Host, Answer::AwaitsPodStart)])
                }
                _ if self.is_led(host) => unchecked("its process wasn't found".to_owned()),
                _ => continue,
            };
            inspection.0.insert(host.clone(), answers);
        }
        self.inspection = Some(inspection);
    }

    /// Adds the failures in the answer to a [`crate::inspection::host_tests::start_test_request`].
    pub fn add_start_tests(&mut self, host: HostName, mut tried: TestAnswers) {
        let failure = self
            .installation_on_host(&host)
            .and_then(|found| found.start_failures().into_iter().next());
        tried.tests.extend(failure.map(|failure| (Subject::Settings, Answer::Bad(failure.what))));
        tried.tests.retain(|_, answer| matches!(answer, Answer::Bad(_)));
        self.inspection.get_or_insert_default().0.insert(host, tried.tests);
    }

    fn answers_about(
        &self,
        host: &HostName,
        hosts: &[HostName],
        tried: &TestAnswers,
        refusal: Refusal<'_>,
    ) -> BTreeMap<Subject, Answer> {
        let mut answers = tried.tests.clone();
        let Some(installation) = self.installation_on_host(host) else {
            return answers;
        };
        for DialedPeer { host: peer, url, .. } in dialed_peers(self, host, hosts) {
            let endpoint = Endpoint::from(&url).to_string();
            let answer =
                path_answer(&format!("{peer} at {endpoint}"), tried.endpoints.get(&endpoint));
            if matches!(answer, Answer::Bad(_)) {
                answers.remove(&Subject::HandshakeWith(peer.clone()));
            }
            answers.insert(Subject::PathTo(peer.clone()), answer);
        }
        let own = installation.inspected_settings();
        let others = hosts
            .iter()
            .filter(|peer| *peer != host)
            .filter_map(|peer| self.installation_on_host(peer));
        for other in others.filter(|other| other.process.is_some()) {
            let peer = &other.spec.host;
            let demands = other.inspected_settings();
            if let Some(refused) =
                peer_check(self, (peer, &demands), (host, &own)).and_then(|check| refusal(&check))
            {
                let what =
                    format!("{} {}, so its peers would refuse it", refused.file, refused.why);
                answers.insert(Subject::TrustedBy(peer.clone()), Answer::Bad(what));
            }
        }
        answers.extend(
            uncovered_address(&installation, refusal)
                .map(|what| (Subject::ClientUrl, Answer::Bad(what))),
        );
        answers.insert(Subject::Settings, settings_answer(&installation));
        answers
    }
}

/// The peer runs, so even a refused connection is a defect.
fn path_answer(peer: &str, connect: Option<&Connect>) -> Answer {
    let why = match connect {
        Some(Connect::Accepted) => return Answer::Good,
        Some(Connect::NotTried { why }) => return Answer::Unchecked(why.clone()),
        None => return Answer::Unchecked(format!("{peer} wasn't dialed")),
        Some(Connect::Refused) => "is refused".to_owned(),
        Some(Connect::Rejected) => "is rejected by a firewall".to_owned(),
        Some(Connect::Silent { limit_s }) => format!("gets no response within {limit_s} s"),
        Some(Connect::Unresolved) => "fails: the name doesn't resolve".to_owned(),
        Some(Connect::Failed { why }) => format!("fails: {why}"),
    };
    Answer::Bad(format!("a new connection to {peer} {why}"))
}

fn uncovered_address(installation: &Installation<'_>, refusal: Refusal<'_>) -> Option<String> {
    let file = installation.next_server_certificate()?;
    let host = &installation.spec.host;
    let certificate = installation.facts.certificates.get(&file)?;
    let refused = refusal(&PeerCheck {
        verifier: host,
        // It is unknown which CAs the clients trust.
        trusted: certificate,
        owner: host,
        file: &file,
        certificate,
        dialed: installation.spec.address.clone(),
        is_for_dialing: false,
        allowed_names: Vec::new(),
    })?;
    refused.is_unfit.then(|| format!("{file} {}", refused.why))
}

fn settings_answer(installation: &Installation<'_>) -> Answer {
    let unchecked = |why: &str| Answer::Unchecked(why.to_owned());
    if installation.unreadable_settings().is_some() {
        return unchecked(&format!("its settings can't be read; {BECOME_HELP}"));
    }
    let Some(running) = installation.running_settings() else {
        return unchecked(&format!("its process doesn't show its settings; {BECOME_HELP}"));
    };
    let service = installation.service();
    match installation.runtime {
        Runtime::Unit if !installation.is_started_by_unit() => {
            return unchecked("its unit didn't start it");
        }
        Runtime::Unit => {
            if let Some(problem) = service.and_then(|service| service.problem.clone()) {
                return Answer::Bad(problem);
            }
            if service.is_some_and(|service| !service.unloaded_files.is_empty()) {
                return unchecked(
                    "systemd hasn't loaded the changed unit; run `systemctl daemon-reload`",
                );
            }
            if installation.unit_program().is_none() {
                return unchecked("its unit doesn't start etcd directly");
            }
        }
        Runtime::Process | Runtime::StaticPod(_) => {}
        // A container keeps the definition that it has started with.
        Runtime::Container(_) => return Answer::Good,
        Runtime::Pod(_) | Runtime::Unmanaged(_) | Runtime::Embedded(_) => {
            return unchecked("another tool starts etcd");
        }
    }
    if let Some(failure) = installation.start_failures().into_iter().next() {
        return Answer::Bad(failure.what);
    }
    let next = installation.inspected_settings();
    // Only a unit shows all that the process will get.
    let is_hidden = installation.next_start().is_some_and(NextStart::is_init_script);
    changes_answer(running, &next, installation.runtime == Runtime::Unit && !is_hidden)
}

fn changes_answer(running: &Settings, next: &Settings, is_next_complete: bool) -> Answer {
    let is_dropped = |flag: &&str| {
        is_next_complete && next.get(flag).is_none() && next.value(flag) != running.value(flag)
    };
    let dropped = running.iter().map(|(flag, _)| flag).filter(is_dropped);
    let dropped: Vec<_> = dropped.collect();
    if let Some(flag) = PLACES.iter().find(|flag| dropped.contains(flag)) {
        return Answer::Bad(format!(
            "its settings no longer have `{flag}`, which is {} now",
            running.value(flag)
        ));
    }
    let changed = next.iter().filter(|(flag, setting)| {
        let value = setting.value.as_str();
        is_literal(value)
            && running
                .get(flag)
                .map_or(!value.is_empty(), |now| now != value && is_public(flag, value))
    });
    let untried: Vec<_> = changed
        .map(|(flag, _)| flag)
        .chain(dropped)
        // etcd ignores these once it has data.
        .filter(|flag| !flag.starts_with("initial-"))
        .map(|flag| format!("`{flag}`"))
        .collect();
    if untried.is_empty() {
        return Answer::Good;
    }
    Answer::Unchecked(format!("only a restart fully tests the change of {}", untried.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        let mut settings = Settings::default();
        for (flag, value) in pairs {
            settings.set(flag, value, "etcd.conf");
        }
        settings
    }

    #[test]
    fn a_dropped_setting_is_a_change() {
        let data = ("data-dir", "/srv/etcd");
        let level = ("log-level", "debug");
        let running = settings(&[data, level, ("initial-cluster-state", "existing")]);
        let answer = |next: &[_]| changes_answer(&running, &settings(next), true);
        assert_eq!(answer(&[data, level]), Answer::Good);
        assert_eq!(
            answer(&[data]),
            Answer::Unchecked("only a restart fully tests the change of `log-level`".to_owned())
        );
        assert_eq!(
            answer(&[]),
            Answer::Bad(
                "its settings no longer have `data-dir`, which is /srv/etcd now".to_owned()
            )
        );
    }
}
