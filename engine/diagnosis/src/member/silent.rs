//! Why a member that may be running doesn't respond.

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::HostError;
use runbook_model::installation::BECOME_HELP;
use runbook_model::sight::{Sight, is_set_up};

use super::Member;
use crate::log::RECENT_S;
use crate::{Cause, Finding};

const BRING_BACK: &str = "check that the host is up and that the control node can reach it";
const OPEN_PATH: &str =
    "check that the control node can reach `etcd_address` on `etcd_client_port`";
/// What Go says about files that are empty, cut off, or of different pairs.
const BAD_KEY_PAIR: [&str; 4] = [
    "failed to find any PEM data",
    "failed to parse private key",
    "private key does not match public key",
    "private key type does not match",
];

impl Member<'_> {
    /// Without its settings, any other finding would rest on a default address and data directory.
    pub(super) fn unreadable(&self, probe: &MemberProbe) -> Option<Finding> {
        let MemberProbe::Silent { cause, detail } = probe else {
            return None;
        };
        let installation = self.view.installation_on_host(&self.spec.host)?;
        if let Some(obstacle) = self.view.facts(&self.spec.host)?.container_doubt() {
            let finding = Finding::new(Cause::NoAnswer, &obstacle.what).with_task(&obstacle.help);
            return Some(self.with_last_start(finding, probe));
        }
        let why = installation.unreadable_settings()?;
        let finding = Finding::new(Cause::NoAnswer, format!("its settings are unknown: {why}"));
        let has_answered = matches!(cause, SilentCause::NoLeader | SilentCause::Denied);
        // The member may not use TLS at all.
        let answer = (*cause != SilentCause::NoCertificate).then(|| detail.clone());
        (!has_answered).then(|| finding.shown_by(answer).with_task(BECOME_HELP))
    }

    /// It may well be running.
    pub(super) fn silent(&self, cause: SilentCause, detail: &str) -> Finding {
        let error = self.view.hosts.get(&self.spec.host).and_then(|answer| answer.as_ref().err());
        let summary = [Some(detail.to_owned()), self.service()].into_iter().flatten();
        let summary = summary.collect::<Vec<_>>().join("; ");
        let is_unreachable = error.is_some_and(HostError::is_unreachable);
        if cause == SilentCause::HostUnreachable && self.view.facts(&self.spec.host).is_some() {
            let task = format!(
                "its host responds, so check that {} is the member's address (`etcd_address`), and that it resolves and is routed",
                self.spec.address
            );
            return Finding::new(Cause::NoAnswer, summary).with_task(task);
        }
        if cause == SilentCause::HostUnreachable || (is_unreachable && !cause.shows_server()) {
            let evidence = error.map_or(summary, ToString::to_string);
            return Finding::new(Cause::HostUnreachable, "the host is unreachable")
                .shown_by([evidence])
                .with_task(BRING_BACK);
        }
        if cause == SilentCause::Error && self.cannot_load_key() {
            let task = format!(
                "check that {} and {} are a matching certificate and key, and that etcd's user may read them; etcd reads them for each connection, and wouldn't survive a restart without them",
                self.spec.pki_file("server.crt"),
                self.spec.pki_file("server.key")
            );
            return Finding::new(Cause::NoAnswer, summary).with_task(task);
        }
        let help = if cause == SilentCause::Timeout && error.is_none() {
            Some(OPEN_PATH)
        } else {
            cause.help()
        };
        let tasks = [error.map(HostError::help), help];
        let task = tasks.into_iter().flatten().collect::<Vec<_>>().join("; ");
        Finding {
            task: (!task.is_empty()).then_some(task),
            ..Finding::new(Cause::NoAnswer, summary).shown_by(error.map(ToString::to_string))
        }
    }

    /// Our own query has just made etcd log this.
    fn cannot_load_key(&self) -> bool {
        let Some(facts) = self.view.facts(&self.spec.host) else {
            return false;
        };
        let opened =
            ["server.crt", "server.key"].map(|name| format!("open {}", self.spec.pki_file(name)));
        let complaints = || BAD_KEY_PAIR.into_iter().chain(opened.iter().map(String::as_str));
        facts
            .log
            .lines
            .iter()
            .any(|line| line.age_s <= RECENT_S && complaints().any(|text| line.text.contains(text)))
    }

    /// What the host says about the member's service.
    pub(super) fn service(&self) -> Option<String> {
        let facts = self.view.facts(&self.spec.host)?;
        let service = facts.services.get(&self.spec.unit)?;
        if let Some(state) = crate::container::state(facts) {
            return Some(state);
        }
        if let [name, ..] = &facts.other_containers[..]
            && !service.is_running()
        {
            return Some(format!(
                "the container {name} has an etcd, too: if that is the member, set `etcd_container={name}`"
            ));
        }
        if !service.exists {
            return Some(match self.view.member_process(&self.spec.host) {
                Some(process) => format!("etcd runs {}", process.launcher),
                None => match is_set_up(self.view, &self.spec.host) {
                    Sight::Unseen(why) => why.to_string(),
                    Sight::Yes | Sight::No => "service is not installed".to_owned(),
                },
            });
        }
        let problem = match &service.problem {
            Some(why) => format!("; {why}"),
            None if facts.tool("etcd").is_none() => "; no `etcd` binary was found".to_owned(),
            None if service.restarts > 0 => format!("; restarts: {}", service.restarts),
            None => String::new(),
        };
        Some(format!("service is {}{problem}", service.active))
    }
}
