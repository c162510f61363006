//! Why a service stopped, according to the end of its log.

use serde_json::Value;

/// Maximum length in characters.
const LIMIT: usize = 300;

/// The line of a log that says why etcd stopped, without time and other fields. `log` ends with the
/// failed start; systemd's own lines may follow. None if there is no such line.
pub fn last_words(log: &str) -> Option<String> {
    let lines: Vec<_> = log.lines().map(str::trim).collect();
    let lines = since_requested_restart(&lines).unwrap_or(&lines);
    let fatal = lines.iter().rev().find_map(|line| fatal_message(line));
    let found = fatal.or_else(|| {
        let mut lines =
            lines.iter().rev().filter(|line| !line.is_empty() && !is_from_systemd(line));
        let mut last = lines.next()?;
        // Parsers print their message, the faulty line, and a marker below it.
        if last.chars().all(|c| c == '^' || c == '~') {
            last = lines.nth(1)?;
        }
        match json(last) {
            // Without an error, it only says what etcd did last.
            Some(entry) => entry.get("error").and_then(|_| message(&entry)),
            None => Some((*last).to_owned()),
        }
    })?;
    Some(found.chars().take(LIMIT).collect())
}

/// What a service logged before someone restarted it doesn't explain why that start failed. systemd
/// logs no `Stopping` when it restarts a crashed service by itself.
fn since_requested_restart<'a>(lines: &'a [&'a str]) -> Option<&'a [&'a str]> {
    let stop = lines.iter().rposition(|line| line.starts_with("Stopping "))?;
    let start = lines[stop..]
        .iter()
        .position(|line| line.starts_with("Starting ") || line.starts_with("Started "))?;
    Some(&lines[stop + start..])
}

/// The message of a line that etcd writes right before it exits.
pub fn fatal_message(line: &str) -> Option<String> {
    if let Some(entry) = json(line) {
        let level = entry.get("level").and_then(Value::as_str);
        return message(&entry).filter(|_| matches!(level, Some("fatal" | "panic")));
    }
    // 3.4 writes `2026-12-18 05:50:00.123456 C | etcdmain: MESSAGE` by default.
    let critical = line.split_once(" C | ").map(|(_, message)| message);
    critical.or_else(|| line.strip_prefix("panic: ")).map(str::to_owned)
}

pub fn json(line: &str) -> Option<Value> {
    line.starts_with('{').then(|| serde_json::from_str(line).ok()).flatten()
}

pub fn message(entry: &Value) -> Option<String> {
    let text = |key| entry.get(key).and_then(Value::as_str);
    let message = text("msg")?;
    Some(match text("error") {
        Some(error) => format!("{message}: {error}"),
        None => message.to_owned(),
    })
}

fn is_from_systemd(line: &str) -> bool {
    let starts =
        ["Starting ", "Started ", "Finished ", "Stopping ", "Stopped ", "Failed to start "];
    line.contains(".service: ") || starts.iter().any(|start| line.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::last_words;

    #[test]
    fn finds_why_etcd_stopped() {
        let systemd = "etcd.service: Main process exited, code=exited, status=1/FAILURE\nFailed to start etcd.service - etcd key-value store.\n";
        let cases = [
            (
                r#"{"level":"info","msg":"starting"}
{"level":"fatal","ts":"2026-12-18T05:50:00Z","caller":"etcdmain/etcd.go:204","msg":"discovery failed","error":"listen tcp: address in use"}"#,
                Some("discovery failed: listen tcp: address in use"),
            ),
            (
                r#"{"level":"panic","msg":"detected disallowed v2 WAL"}
panic: detected disallowed v2 WAL

goroutine 1 [running]:
main.main()"#,
                Some("detected disallowed v2 WAL"),
            ),
            (
                "2026-12-18 05:50:00.123456 C | etcdmain: walpb: crc mismatch",
                Some("etcdmain: walpb: crc mismatch"),
            ),
            (
                r#"{"level":"warn","msg":"failed to verify flags","error":"--name is empty"}"#,
                Some("failed to verify flags: --name is empty"),
            ),
            ("flag provided but not defined: -nme", Some("flag provided but not defined: -nme")),
            (r#"{"level":"info","msg":"serving client traffic"}"#, None),
            ("sudoers:1:5: syntax error\nann ALL\n    ^~~", Some("sudoers:1:5: syntax error")),
            ("panic: old\nStopping etcd...\nbye\nStarting etcd...", None),
            ("panic: old\nStopping etcd...\nStarting etcd...\nnew", Some("new")),
            ("panic: bad page\nStopped etcd.\nStarting etcd...", Some("bad page")),
            ("", None),
        ];
        for (log, expected) in cases {
            let log = format!("{log}\n{systemd}");
            assert_eq!(last_words(&log).as_deref(), expected, "{log}");
        }
    }
}
