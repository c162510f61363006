//! What the logs say about a member that doesn't answer.

use std::collections::BTreeMap;
use std::net::IpAddr;

use jiff::Timestamp;
use runbook_model::etcd_log::log_patterns;
use runbook_model::facts::{
    EvidenceQuery, LogLine, OtherUnit, ProbeRequest, ProcessState, Speaker, StartEnd, UnitStart,
};
use runbook_model::systemd::unit_name;
use serde_json::{Map, Value};

use super::ProbeAnswers;
use super::calls::{call, normalize_paths};
use super::containers::MemberImage;
use crate::frame::Frame;
use crate::names::{check_name, normalize_path};
use crate::quote::{NulByte, word, words};
use crate::text::escape_line;

pub(super) const SCRIPTS: &str = include_str!("logs.sh");

/// Stands for the unit of a member that has none.
const NO_UNIT: &str = "runbook-none";

/// An etcd without a leader logs that every 7 seconds at the least. It logs that it has found one
/// only at the level `info`, so an older line says nothing about now.
const FRESH_MS: i64 = 10_000;
const WITHOUT_LEADER: [&str; 4] =
    ["starting a new election", "lost leader", "publish error", "failed to publish local member"];

pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    image: Option<&MemberImage>,
) -> Result<(), NulByte> {
    if let Some(image) = image.filter(|_| request.log_of.is_some() || request.evidence.is_some()) {
        calls.push_str(&image.compile_log()?);
    }
    if let Some(query) = &request.evidence {
        let pid = query.pid.map(|pid| pid.to_string()).unwrap_or_default();
        calls.push_str(&format!("find_log {}\n", words([&pid, &query.log_output])?));
    }
    // The journal of a unit that doesn't start the container or pod is about another etcd.
    let owner = image.map(|image| image.container.unit.as_deref().unwrap_or(NO_UNIT));
    let evidence = request.evidence.as_ref();
    let is_static_pod = evidence.is_some_and(|query| query.is_static_pod);
    if let Some(Ok(unit)) =
        request.log_of.as_ref().map(|unit| check_name("unit", owner.unwrap_or(unit)))
    {
        let unit = if is_static_pod { NO_UNIT } else { unit };
        calls.push_str(&format!("logs {}\n", word(&unit_name(unit))?));
    }
    if let Some(query) = &request.evidence {
        calls.push_str(&compile_evidence(query, owner.unwrap_or(&query.service.unit))?);
    }
    Ok(())
}

fn compile_evidence(query: &EvidenceQuery, unit: &str) -> Result<String, NulByte> {
    let (Ok(name), Ok(data_dir), Ok(user)) = (
        check_name("unit", unit),
        normalize_path(&query.data_dir),
        // A plain process may have no user of its own.
        if query.user.is_empty() { Ok("root") } else { check_name("user", &query.user) },
    ) else {
        return Ok(String::new());
    };
    let run_dir = query.service.run_dir.as_ref();
    let log_file = run_dir.map_or_else(String::new, |dir| format!("{dir}/{name}.log"));
    let patterns = log_patterns().collect::<Vec<_>>().join("\n");
    let (journal, is_pod) = if query.is_static_pod { (NO_UNIT, "1") } else { (name, "") };
    let arguments = [name, &unit_name(journal), &log_file, &data_dir, user, &patterns, is_pod];
    let mut calls = format!("evidence {}\n", words(arguments)?);
    calls.push_str(&format!("peer_callers {}\n", query.peer_port));
    call(&mut calls, "file_ages", &normalize_paths(&query.files))?;
    Ok(calls)
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    let log = &mut answers.facts.log;
    let lines = || -> Vec<String> {
        let text = frame.text();
        let lines = text.lines().filter(|line| !line.is_empty());
        lines.map(str::to_owned).collect()
    };
    match frame.tag() {
        "unit-starts" => {
            let [now] = frame.arguments();
            if let Some(now_ms) = now.clock_ms() {
                log.starts = parse_starts(&frame.text(), now_ms);
            }
        }
        "election" => log.leaderless.extend(leaderless_process(frame)),
        "notable-lines" => log.notable = lines(),
        "last-lines" => log.tail = lines(),
        "no-log" => log.unread = lines().into_iter().next(),
        "foreign-file" => log.foreign_file = lines().into_iter().next(),
        "no-journal" => log.lacks_journal = true,
        "said" => log.lines.extend(said_lines(frame)),
        "file-ages" => {
            let [now] = frame.arguments();
            let now_s = now.clock_ms().unwrap_or(0) / 1000;
            log.file_ages = frame.text().lines().filter_map(|line| file_age(line, now_s)).collect();
        }
        "peer-callers" => {
            log.peer_callers = frame.text().lines().filter_map(remote_address).collect()
        }
        "etcd-units" => {
            let [own] = frame.arguments();
            log.other_units = other_units(&frame.text(), own.word().unwrap_or_default());
        }
        "paused-supervisor" => log.paused_supervisor = Some(frame.text()),
        "process-state" => log.processes.extend(process_state(frame)),
        "inodes" => {
            // Some file systems have no fixed number of inodes, and report none at all.
            let [total, free] = frame.arguments().map(|count| count.number::<u64>());
            log.lacks_inodes = total > Some(0) && free == Some(0);
        }
        _ => {}
    }
}

/// A unit that runs once, such as a job for backups, is no member.
fn other_units(shown: &str, own: &str) -> Vec<OtherUnit> {
    let other_unit = |block: &str| {
        let properties: BTreeMap<_, _> = block.lines().filter_map(|l| l.split_once('=')).collect();
        let id = *properties.get("Id")?;
        let state = *properties.get("ActiveState")?;
        let is_daemon = properties.get("LoadState") == Some(&"loaded")
            && properties.get("Type") != Some(&"oneshot");
        (is_daemon && id != own && state != "active").then(|| OtherUnit {
            name: escape_line(id.trim_end_matches(".service").as_bytes()),
            state: escape_line(state.as_bytes()),
        })
    };
    shown.split("\n\n").filter_map(other_unit).collect()
}

fn leaderless_process(frame: &Frame) -> Option<u32> {
    let [now, pid] = frame.arguments();
    if !is_leaderless(&frame.text(), now.clock_ms()?) {
        return None;
    }
    pid.number()
}

fn said_lines(frame: &Frame) -> Vec<LogLine> {
    let [now, speaker, zone] = frame.arguments();
    let speaker = speaker.word().and_then(|name| serde_json::from_value(name.into()).ok());
    let now_ms = now.clock_ms().unwrap_or(0);
    let offset = zone.word().unwrap_or("Z");
    let text = frame.text();
    let lines = text.lines();
    lines.filter_map(|line| log_line(speaker?, line, now_ms, offset)).collect()
}

fn file_age(line: &str, now_s: i64) -> Option<(i64, String)> {
    let (changed_s, path) = line.split_once(' ')?;
    Some((now_s - changed_s.parse::<i64>().ok()?, path.to_owned()))
}

/// A line of `ss -tn` ends with the other side's `ADDRESS:PORT`.
fn remote_address(line: &str) -> Option<IpAddr> {
    let (address, _) = line.split_whitespace().last()?.rsplit_once(':')?;
    let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
    Some(address.to_canonical())
}

fn process_state(frame: &Frame) -> Option<ProcessState> {
    let [pid, is_paused, open_files, max_files] = frame.arguments();
    Some(ProcessState {
        pid: pid.number()?,
        is_paused: is_paused.number::<u8>()? == 1,
        open_files: open_files.number()?,
        max_files: max_files.number()?,
    })
}

/// Reads a line as etcd writes it, or `TIME HOST PROGRAM: TEXT` from the journal. A line without a time is
/// no evidence, and JSON that was cut off may show more than its message. `offset` is the host's time zone.
fn log_line(speaker: Speaker, line: &str, now_ms: i64, offset: &str) -> Option<LogLine> {
    let local_ms = local_time_ms(line, offset);
    let starts_with_time = line.split_once('\t').is_some_and(|(time, _)| !time.contains(' '));
    let text = if line.starts_with('{') || local_ms.is_some() || starts_with_time {
        line
    } else {
        line.split_once(": ")?.1
    };
    let converted = console_as_json(text);
    let text = converted.as_deref().unwrap_or(text);
    let text = match speaker {
        Speaker::Etcd if text.starts_with('{') => {
            serde_json::from_str::<Value>(text).ok().and(Some(text))?
        }
        Speaker::Etcd => text.split_once(" | ").map_or(text, |(_, message)| message),
        // Kubernetes' programs start each line with its time and source, up to a bracket.
        Speaker::Kubelet | Speaker::KubeletExit => text
            .split_once("] ")
            .filter(|(head, _)| head.contains(".go:"))
            .map_or(text, |(_, message)| message),
        Speaker::Systemd | Speaker::Kernel => text,
    };
    Some(LogLine {
        speaker,
        age_s: (now_ms - local_ms.or_else(|| logged_ms(line))?) / 1000,
        text: text.to_owned(),
    })
}

/// The time in a line of etcd 3.4, such as `2026-12-18 05:50:00.123456 E | rafthttp: MESSAGE`.
fn local_time_ms(line: &str, offset: &str) -> Option<i64> {
    let (time, _level) = line.split_once(" | ")?.0.rsplit_once(' ')?;
    let time: Timestamp = format!("{time}{offset}").parse().ok()?;
    Some(time.as_millisecond())
}

/// With `log-format=console`, tabs separate the time, level, caller and message from the other fields.
fn console_as_json(text: &str) -> Option<String> {
    let mut parts = text.splitn(5, '\t');
    let time = parts.next().filter(|time| time.parse::<Timestamp>().is_ok())?;
    let level = parts.next()?;
    let _caller = parts.next()?;
    let message = parts.next()?;
    let mut entry: Map<_, _> =
        serde_json::from_str(parts.next().unwrap_or("{}")).unwrap_or_default();
    for (key, value) in [("ts", time), ("level", level), ("msg", message)] {
        entry.insert(key.to_owned(), value.into());
    }
    Some(Value::Object(entry).to_string())
}

/// The time and the message of a line of `journalctl --output=json`.
fn journal_entry(line: &str) -> Option<(i64, String)> {
    let entry: Value = serde_json::from_str(line).ok()?;
    let us: i64 = entry["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?;
    Some((us / 1000, entry["MESSAGE"].as_str()?.to_owned()))
}

/// Reads systemd's messages about a unit. A unit that reports its readiness logs `Starting` and
/// then `Started`; others log only `Started`.
fn parse_starts(text: &str, now_ms: i64) -> Vec<UnitStart> {
    let mut starts = Vec::new();
    let mut began_ms = None;
    for (at_ms, message) in text.lines().filter_map(journal_entry) {
        if message.starts_with("Starting ") || message.starts_with("Started ") {
            began_ms.get_or_insert(at_ms);
        } else if let Some(end) = end_of_start(&message)
            && let Some(began_ms) = began_ms.take()
        {
            let lasted_ms = at_ms - began_ms;
            starts.push(UnitStart { lasted_ms, end });
        }
    }
    starts.extend(
        began_ms.map(|began_ms| UnitStart { lasted_ms: now_ms - began_ms, end: StartEnd::Running }),
    );
    starts
}

fn end_of_start(message: &str) -> Option<StartEnd> {
    // systemd 219 starts the message in lower case.
    if let Some((_, how)) = message.split_once("ain process exited, ")
        && !how.contains("status=0/")
    {
        return Some(StartEnd::Failed(escape_line(how.as_bytes())));
    }
    let is_end = ["Stopping ", "Stopped ", "Failed to start "]
        .iter()
        .any(|start| message.starts_with(start));
    (is_end || message.contains("restart job") || message.contains("scheduling restart"))
        .then_some(StartEnd::Stopped)
}

/// Whether the last line about an election says that there is no leader, and is recent.
pub fn is_leaderless(line: &str, now_ms: i64) -> bool {
    let is_fresh = logged_ms(line.trim()).is_some_and(|at_ms| (now_ms - at_ms).abs() <= FRESH_MS);
    is_fresh && WITHOUT_LEADER.iter().any(|text| line.contains(text))
}

/// The time of a line from the journal, from a container runtime, or from etcd's own JSON.
fn logged_ms(line: &str) -> Option<i64> {
    let parse = |text: &str| Some(text.parse::<Timestamp>().ok()?.as_millisecond());
    let from_runtime = || parse(line.split([' ', '\t']).next()?);
    let from_etcd = || parse(serde_json::from_str::<Value>(line).ok()?["ts"].as_str()?);
    let from_journal = journal_entry(line).map(|(at_ms, _)| at_ms);
    from_journal.or_else(from_runtime).or_else(from_etcd)
}

#[cfg(test)]
mod tests {
    use runbook_model::facts::LogFacts;

    use super::*;

    const EXITED: &str = "etcd.service: Main process exited, code=exited, status=2/INVALIDARGUMENT";

    fn entry(at_ms: i64, message: &str) -> String {
        let time = (at_ms * 1000).to_string();
        serde_json::json!({ "__REALTIME_TIMESTAMP": time, "MESSAGE": message }).to_string()
    }

    fn crash_loop(entries: &[(i64, &str)], now_ms: i64) -> Option<String> {
        let lines: Vec<_> = entries.iter().map(|(at, text)| entry(*at, text)).collect();
        let log =
            LogFacts { starts: parse_starts(&lines.join("\n"), now_ms), ..LogFacts::default() };
        log.crash_loop().map(str::to_owned)
    }

    #[test]
    fn only_a_stopped_daemon_may_be_the_member_under_another_name() {
        let units = [
            ("etcd", "loaded", "failed", "notify"),
            ("etcd-backup", "loaded", "inactive", "oneshot"),
            ("etcd-events", "loaded", "active", "notify"),
            ("etcd2", "not-found", "inactive", ""),
            ("snap.etcd.etcd", "loaded", "failed", "simple"),
        ];
        let shown = units.map(|(name, load, state, kind)| {
            format!("Type={kind}\nId={name}.service\nLoadState={load}\nActiveState={state}\n")
        });
        let expected = OtherUnit { name: "snap.etcd.etcd".to_owned(), state: "failed".to_owned() };
        assert_eq!(other_units(&shown.join("\n"), "etcd.service"), [expected]);
    }

    #[test]
    fn finds_a_crash_loop_until_a_start_outlasts_it() {
        let entries = [
            (0, "Starting etcd.service - etcd..."),
            (200, EXITED),
            (201, "Failed to start etcd.service - etcd."),
            (5200, "etcd.service: Scheduled restart job, restart counter is at 1."),
            (5201, "Stopped etcd.service - etcd."),
            (5202, "Starting etcd.service - etcd..."),
            (5400, EXITED),
            (10_400, "Starting etcd.service - etcd..."),
        ];
        let how = "code=exited, status=2/INVALIDARGUMENT";
        assert_eq!(crash_loop(&entries, 10_500).as_deref(), Some(how));
        assert_eq!(crash_loop(&entries[..7], 9000).as_deref(), Some(how));
        assert_eq!(crash_loop(&entries, 14_000), None, "this start lasts");
        assert_eq!(crash_loop(&entries[..6], 5300), None, "one failure");
    }

    #[test]
    fn reads_the_messages_of_systemd_219() {
        let exited = "etcd.service: main process exited, code=killed, status=6/ABRT";
        let entries = [
            (0, "Started etcd."),
            (0, "Starting etcd..."),
            (100, exited),
            (200, "etcd.service holdoff time over, scheduling restart."),
            (200, "Started etcd."),
            (300, exited),
        ];
        assert!(crash_loop(&entries, 350).is_some());
    }

    #[test]
    fn restarts_and_rare_crashes_are_no_crash_loop() {
        let start = "Started etcd.";
        let restarted = [
            (0, start),
            (100, EXITED),
            (200, start),
            (300, "Stopping etcd..."),
            (400, EXITED),
            (500, start),
        ];
        assert_eq!(crash_loop(&restarted, 600), None);
        let hour = 3_600_000;
        let rare =
            [(0, start), (hour, EXITED), (hour, start), (2 * hour, EXITED), (2 * hour, start)];
        assert_eq!(crash_loop(&rare, 2 * hour + 100), None);
    }

    #[test]
    fn reads_the_time_and_the_message_of_each_format() {
        let console =
            "2023-11-14T22:13:20.000Z\twarn\thttp.go:5\trejected\t{\"error\": \"tls: bad\"}";
        for (line, message) in [
            (r#"{"ts":"2023-11-14T22:13:20.000Z","msg":"rejected"}"#, "rejected"),
            ("2023-11-14T23:13:20+0100 host etcd[7]: rejected", "rejected"),
            ("2023-11-14 23:13:20.000000 E | rafthttp: rejected", "rafthttp: rejected"),
            ("2023-11-14T22:13:20Z - etcd: 2023-11-14 17:13:20.0 E | rejected", "rejected"),
            (console, "rejected: tls: bad"),
            (
                format!("2023-11-14T22:13:20Z host etcd[7]: {console}").as_str(),
                "rejected: tls: bad",
            ),
        ] {
            let read = log_line(Speaker::Etcd, line, 1_700_000_003_000, "+0100").unwrap();
            assert_eq!((read.age_s, read.message().as_str()), (3, message), "{line}");
        }
    }

    #[test]
    fn only_a_recent_line_shows_that_there_is_no_leader() {
        let at_ms = 1_700_000_000_000;
        for line in [
            entry(at_ms, "publish error: etcdserver: request timed out"),
            "2023-11-14T22:13:20.000000001Z stderr F a1 is starting a new election at term 2"
                .into(),
            r#"{"ts":"2023-11-14T23:13:20.000+0100","msg":"failed to publish local member"}"#
                .into(),
        ] {
            assert!(is_leaderless(&line, at_ms + 7000), "{line}");
            assert!(!is_leaderless(&line, at_ms + 60_000), "{line}");
        }
        assert!(!is_leaderless(&entry(at_ms, "a1 elected leader b2"), at_ms));
        assert!(!is_leaderless("", at_ms));
    }
}
