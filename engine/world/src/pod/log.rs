//! The end of the log of a pod's etcd.

use http::Method;
use jiff::Timestamp;
use runbook_etcd::redaction::LogFilter;
use runbook_host::is_leaderless;
use runbook_host::text::escape_line;
use runbook_model::etcd_log::{SOUND, fatal_message, fault_in, log_patterns};
use runbook_model::facts::{LogFacts, LogLine, Speaker};
use runbook_model::pod::PodFacts;
use serde_json::Value;

use super::container::Container;
use super::kubectl::{Kind, KubectlError};
use super::{Pod, text};

const TAIL_LINES: usize = 20;
/// After these lines, a member has a leader.
const WITH_LEADER: [&str; 3] = ["elected leader", "became leader", "ready to serve"];

/// How etcd's last words begin.
const CRASHES: [&str; 4] =
    ["panic: ", "fatal error: ", r#"{"level":"panic""#, r#"{"level":"fatal""#];

/// The annotation in which a held pod keeps the last errors of its log.
pub(super) const LAST_ERRORS: &str = "runbook/last-errors";
/// A panic, its log entry, and a warning before them.
const KEPT_ERRORS: usize = 3;

impl Pod {
    pub(super) async fn log(
        &self,
        pod: &Value,
        facts: &PodFacts,
    ) -> Result<LogFacts, KubectlError> {
        if facts.is_stopped() {
            let kept = text(&pod["metadata"]["annotations"][LAST_ERRORS]);
            return Ok(parse(kept, Timestamp::now(), 0, &LogFilter::default()));
        }
        if facts.started_s.is_none() && facts.last_exit.is_none() {
            return Ok(LogFacts::default());
        }

        // While a container waits for its restart, this is the log of its last start.
        let current = self.read_log(facts, false).await?;
        let whole = self.previous_log(facts).await + &current;
        Ok(LogFacts {
            ends_with_crash: ends_with_crash(&current),
            ..parse(&whole, Timestamp::now(), facts.etcd.pid, &filter_for(facts))
        })
    }

    /// The value for [`LAST_ERRORS`]. None if the container has never failed, or has served since.
    pub(super) async fn last_errors(&self, pod: &Value) -> Result<Option<String>, KubectlError> {
        let mut facts = self.facts(pod)?;
        if facts.last_exit.is_none() {
            return Ok(None);
        }
        Container::of(self, pod)?.read_settings(&mut facts).await;
        let log = self.previous_log(&facts).await + &self.read_log(&facts, false).await?;
        Ok(last_errors(&log, &filter_for(&facts)))
    }

    async fn read_log(&self, facts: &PodFacts, is_previous: bool) -> Result<String, KubectlError> {
        let pod = self.kubectl.path(Kind::Pod, &self.name);
        let options = format!("timestamps=true&tailLines=500&previous={is_previous}");
        let path = format!("{pod}/log?container={}&{options}", facts.container);
        let none = Value::Null;
        self.kubectl.send(&self.host, Method::GET, &path, &none).await
    }

    /// Empty if there is none. The kubelet may have removed that container.
    async fn previous_log(&self, facts: &PodFacts) -> String {
        if facts.started_s.is_none() || facts.restarts == 0 {
            return String::new();
        }
        self.read_log(facts, true).await.unwrap_or_default()
    }
}

fn filter_for(facts: &PodFacts) -> LogFilter {
    let mut filter = LogFilter::default();
    filter.learn_settings(&facts.etcd.settings);
    filter
}

/// The filter can't know the values that a pod gets from Secrets, so these lines are left out.
fn is_public(line: &str) -> bool {
    !line.contains("environment variable") && !line.contains("PASSWORD")
}

/// The last known or fatal errors since etcd was ready, each with its time, and without secrets.
fn last_errors(log: &str, filter: &LogFilter) -> Option<String> {
    let lines = log.lines().rev().filter(|line| is_public(line));
    let since_ready = lines.take_while(|line| !SOUND.iter().any(|text| line.contains(text)));
    let stamped = since_ready.filter_map(|line| line.split_once(' '));
    let errors =
        stamped.filter(|(_, said)| fault_in(said).is_some() || fatal_message(said).is_some());
    let mut kept: Vec<_> = errors
        .take(KEPT_ERRORS)
        .map(|(at, said)| format!("{at} {}\n", filter.redact(said)))
        .collect();
    kept.reverse();
    (!kept.is_empty()).then(|| kept.concat())
}

/// Goes by the last line that etcd has logged. A stack trace and a script's output may follow it.
fn ends_with_crash(log: &str) -> bool {
    for (_, line) in log.lines().rev().filter_map(|line| line.split_once(' ')) {
        if CRASHES.iter().any(|start| line.starts_with(start)) {
            return true;
        }
        if line.starts_with(r#"{"level":"#) {
            return false;
        }
        // etcd 3.4 logs `DATE TIME LEVEL | text`.
        if let Some((head, _)) = line.split_once(" | ") {
            return head.ends_with(" C");
        }
    }
    false
}

fn parse(text: &str, now: Timestamp, pid: u32, filter: &LogFilter) -> LogFacts {
    let mut log = LogFacts::default();
    for line in text.lines().filter(|line| is_public(line)) {
        let stamped =
            line.split_once(' ').and_then(|(at, said)| Some((at.parse::<Timestamp>().ok()?, said)));
        let Some((at, said)) = stamped.filter(|(_, said)| !said.trim().is_empty()) else {
            continue;
        };
        if is_leaderless(line, now.as_millisecond()) {
            log.leaderless = vec![pid];
        } else if WITH_LEADER.iter().any(|text| said.contains(text)) {
            log.leaderless.clear();
        }
        // Bitnami's scripts color their output.
        let text = escape_line(filter.redact(&console::strip_ansi_codes(said)).as_bytes());
        if log_patterns().any(|pattern| said.contains(pattern)) {
            log.notable.push(text.clone());
        }
        let speaker = Speaker::Etcd;
        let age_s = now.as_second() - at.as_second();
        log.lines.push(LogLine { speaker, age_s, text });
    }
    log.lines.drain(..log.lines.len().saturating_sub(TAIL_LINES));
    log.tail = log.lines.iter().map(|line| line.text.clone()).collect();
    log
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_counts_until_etcd_logs_again() {
        let crash = "T panic: bad page\nT goroutine 1\nT the script waits\n";
        assert!(ends_with_crash(crash));
        assert!(!ends_with_crash(&format!(r#"{crash}T {{"level":"info"}}"#)));
        assert!(!ends_with_crash("T the script waits"));
    }

    #[test]
    fn a_held_pod_keeps_the_errors_since_etcd_was_ready() {
        let log = "2026-01-01T00:00:00Z panic: cured long ago
2026-01-01T00:00:01Z ready to serve client requests
2026-01-01T00:00:02Z panic: bad PASSWORD hunter2
2026-01-01T00:00:03Z panic: tocommit(9) is out of range
2026-01-01T00:00:03Z goroutine 1 [running]:";
        let filter = LogFilter::default();
        let kept = last_errors(log, &filter).unwrap();
        let held = parse(&kept, Timestamp::UNIX_EPOCH, 0, &filter);
        assert_eq!(held.notable, ["panic: tocommit(9) is out of range"]);
    }

    #[test]
    fn leaves_out_colors() {
        let text = "2026-01-01T00:00:00Z \x1b[38;5;6metcd \x1b[0m==> Starting";
        let log = parse(text, Timestamp::UNIX_EPOCH, 0, &LogFilter::default());
        assert_eq!(log.tail, ["etcd ==> Starting"]);
    }

    #[test]
    fn leaves_out_the_variables_that_etcd_logs() {
        let text = r#"2026-01-01T00:00:00Z {"msg":"unrecognized environment variable","environment-variable":"ETCD_PASS=hunter2"}
2026-01-01T00:00:01Z panic: failed to open database"#;
        let log = parse(text, Timestamp::UNIX_EPOCH, 0, &LogFilter::default());
        assert_eq!(log.tail, ["panic: failed to open database"]);
        assert_eq!(log.notable, log.tail);
    }
}
