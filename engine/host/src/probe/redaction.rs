//! Removes a host's secrets from its logs, before they become facts.

use runbook_etcd::redaction::LogFilter;
use runbook_model::etcd_log::log_patterns;

use super::ProbeAnswers;
use crate::frame::Frame;

/// The frames that may have the variables of a unit, a process, a pod or a container.
const WITH_VARIABLES: [&str; 10] = [
    "distribution",
    "contents",
    "settings-file",
    "units",
    "etcd",
    "static-pod",
    "moved-manifest",
    "containers",
    "container-unit",
    "referenced",
];

impl ProbeAnswers<'_> {
    pub(super) fn note_variables(&mut self, frame: &Frame) {
        if WITH_VARIABLES.contains(&frame.tag()) {
            self.log_filter.learn(&frame.text());
        }
    }

    /// `filter` has what earlier probes of the host found, and learns what this one found.
    pub fn redact_logs(&mut self, filter: &mut LogFilter) {
        filter.merge(std::mem::take(&mut self.log_filter));
        for process in &self.facts.etcd_processes {
            filter.learn_settings(&process.settings);
        }
        filter.allow(&self.facts.hostname);
        if let Some(member) = self.member {
            filter.allow(&member.spec.name);
            filter.allow(&member.spec.address);
        }
        log_patterns().for_each(|pattern| filter.allow(pattern));
        let log = &mut self.facts.log;
        let timed = log.lines.iter_mut().map(|line| &mut line.text);
        for line in timed.chain(&mut log.notable).chain(&mut log.tail) {
            *line = filter.redact(line);
        }
    }
}
