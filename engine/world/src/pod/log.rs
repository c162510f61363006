//! The end of the log of a pod's etcd.

use http::Method;
use jiff::Timestamp;
use runbook_etcd::redaction::LogFilter;
use runbook_host::is_leaderless;
use runbook_host::text::escape_line;
use runbook_model::etcd_log::log_patterns;
use runbook_model::facts::{LogFacts, LogLine, Speaker};
use runbook_model::pod::PodFacts;
use serde_json::Value;

use super::Pod;
use super::kubectl::{Kind, KubectlError};

const TAIL_LINES: usize = 20;
/// After these lines, a member has a leader.
const WITH_LEADER: [&str; 3] = ["elected leader", "became leader", "ready to serve"];

/// How etcd's last words begin.
const CRASHES: [&str; 4] = [
    "panic: ",
    "fatal error: ",
    r#"{"level":"panic""#,
    r#"{"level":"fatal""#,
];

impl Pod {
    pub(super) async fn log(&self, facts: &PodFacts) -> Result<LogFacts, KubectlError> {
        if facts.started_s.is_none() && facts.last_exit.is_none() {
            return Ok(LogFacts::default());
        }
        let (pod, container) = (self.kubectl.path(Kind::Pod, &self.name), &facts.container);
        let read = async |is_previous: bool| {
            let options = format!("timestamps=true&tailLines=500&previous={is_previous}");
            let path = format!("{pod}/log?container={container}&{options}");
            let (kubectl, none) = (&self.kubectl, Value::Null);
            kubectl.send(&self.host, Method::GET, &path, &none).await
        };
        // While a container waits for its restart, this is the log of its last start.
        let mut text = read(false).await?;
        let ends_with_crash = ends_with_crash(&text);
        if facts.started_s.is_some() && facts.restarts > 0 {
            // The kubelet may have removed that container.
            text = read(true).await.unwrap_or_default() + &text;
        }
        let mut filter = LogFilter::default();
        filter.learn_settings(&facts.etcd.settings);
        Ok(LogFacts {
            ends_with_crash,
            ..parse(&text, Timestamp::now(), facts.etcd.pid, &filter)
        })
    }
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

/// Bitnami's scripts color their output.
fn without_colors(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let start = parts.next().unwrap_or_default();
    let rest = parts.map(|part| {
        part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';')
            .strip_prefix('m')
            .unwrap_or(part)
    });
    [start].into_iter().chain(rest).collect()
}

fn parse(text: &str, now: Timestamp, pid: u32, filter: &LogFilter) -> LogFacts {
    let mut log = LogFacts::default();
    // The filter can't know the values that a pod gets from Secrets, so these lines are left out.
    let is_public =
        |line: &&str| !line.contains("environment variable") && !line.contains("PASSWORD");
    for line in text.lines().filter(is_public) {
        let stamped = line
            .split_once(' ')
            .and_then(|(at, said)| Some((at.parse::<Timestamp>().ok()?, said)));
        let Some((at, said)) = stamped.filter(|(_, said)| !said.trim().is_empty()) else {
            continue;
        };
        if is_leaderless(line, now.as_millisecond()) {
            log.leaderless = vec![pid];
        } else if WITH_LEADER.iter().any(|text| said.contains(text)) {
            log.leaderless.clear();
        }
        let text = escape_line(filter.redact(&without_colors(said)).as_bytes());
        if log_patterns().any(|pattern| said.contains(pattern)) {
            log.notable.push(text.clone());
        }
        let (speaker, age_s) = (Speaker::Etcd, now.as_second() - at.as_second());
        log.lines.push(LogLine {
            speaker,
            age_s,
            text,
        });
    }
    log.lines
        .drain(..log.lines.len().saturating_sub(TAIL_LINES));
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
    fn leaves_out_the_variables_that_etcd_logs() {
        let text = r#"2026-01-01T00:00:00Z {"msg":"unrecognized environment variable","environment-variable":"ETCD_PASS=hunter2"}
2026-01-01T00:00:01Z panic: failed to open database"#;
        let log = parse(text, Timestamp::UNIX_EPOCH, 0, &LogFilter::default());
        assert_eq!(log.tail, ["panic: failed to open database"]);
        assert_eq!(log.notable, log.tail);
    }
}
