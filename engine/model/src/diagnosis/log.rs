//! What etcd's log says about why a member doesn't run.

use jiff::Timestamp;

use super::Cause;
use super::last_words::{fatal_message, json, last_words, message};
use crate::facts::LogFacts;

/// The first pattern that a line has decides: a log that can't be opened for lack of permission
/// isn't damaged.
const CAUSES: &[(&str, Cause)] = &[
    ("no space left on device", Cause::DiskFull),
    ("disk quota exceeded", Cause::DiskFull),
    ("read-only file system", Cause::DiskFault),
    ("input/output error", Cause::DiskFault),
    ("permission denied", Cause::NoPermission),
    ("cannot assign requested address", Cause::AddressChanged),
    ("address already in use", Cause::PortTaken),
    ("permanently removed from the cluster", Cause::Removed),
    ("cluster ID mismatch", Cause::OtherCluster),
    (
        "raft log corrupted, truncated, or lost",
        Cause::OutdatedData,
    ),
    ("has already been bootstrapped", Cause::NoData),
    ("found data inconsistency with peers", Cause::DataDiffers),
    ("crc mismatch", Cause::DamagedLog),
    ("max entry size limit exceeded", Cause::DamagedLog),
    ("wal: file not found", Cause::DamagedLog),
    ("failed to read WAL", Cause::DamagedLog),
    ("failed to open WAL", Cause::DamagedLog),
    ("read wal error", Cause::DamagedLog),
    ("open wal error", Cause::DamagedLog),
    (
        "recovering backend from snapshot error",
        Cause::DamagedDatabase,
    ),
    ("failed to open database", Cause::DamagedDatabase),
    (
        "failed to find database snapshot file",
        Cause::DamagedDatabase,
    ),
    ("failed to recover v3 backend", Cause::DamagedDatabase),
    ("failed to get all reachable pages", Cause::DamagedDatabase),
    ("assertion failed: Page expected", Cause::DamagedDatabase),
    ("invalid page type", Cause::DamagedDatabase),
    ("invalid freelist page", Cause::DamagedDatabase),
    ("flag provided but not defined", Cause::BadSetting),
    ("failed to verify flags", Cause::BadSetting),
];

/// After these lines, earlier trouble is over.
const SOUND: [&str; 2] = [
    "ready to serve client requests",
    "received signal; shutting down",
];
const FATAL: [&str; 5] = [
    "\"level\":\"fatal\"",
    "\"level\":\"panic\"",
    "panic: ",
    "fatal error: ",
    " C | ",
];
const ELECTION: &str = "elected leader";
const SLOW_SYNC: &str = "slow fdatasync";

/// How far back elections and slow writes count, in seconds.
pub(super) const RECENT_S: i64 = 600;

/// A line of the log is worth sending if it has one of these texts.
pub fn log_patterns() -> impl Iterator<Item = &'static str> {
    let causes = CAUSES.iter().map(|(pattern, _)| *pattern);
    causes
        .chain(SOUND)
        .chain(FATAL)
        .chain([ELECTION, SLOW_SYNC])
}

/// The lines since the member last became ready or was stopped, the newest first.
fn since_last_start(log: &LogFacts) -> impl Iterator<Item = &String> {
    let is_sound = |line: &&String| SOUND.iter().any(|text| line.contains(text));
    log.notable
        .iter()
        .rev()
        .take_while(move |line| !is_sound(line))
}

/// The last complaint since the member last ran well, and its cause. That is [`Cause::Crashes`] if
/// no pattern matches.
pub(super) fn complaint(log: &LogFacts) -> Option<(Cause, String)> {
    let mut said = since_last_start(log).filter_map(|line| {
        let fatal =
            fatal_message(line).or_else(|| line.starts_with("fatal error: ").then(|| line.clone()));
        let cause = CAUSES.iter().find(|(pattern, _)| line.contains(pattern));
        let cause = cause
            .map(|(_, cause)| *cause)
            .or(fatal.as_ref().map(|_| Cause::Crashes))?;
        let text = fatal.or_else(|| message(&json(line)?));
        Some((cause, text.unwrap_or_else(|| line.clone())))
    });
    let last = said.next()?;
    // A panic is logged and then printed, and a warning before it may say more than either.
    let explained = said.take(2).find(|(cause, _)| *cause != Cause::Crashes);
    let (cause, text) = explained
        .filter(|_| last.0 == Cause::Crashes)
        .unwrap_or(last);
    Some((cause, text.chars().take(300).collect()))
}

/// What a log in an unknown format ends with.
pub(super) fn last_line(log: &LogFacts) -> Option<String> {
    last_words(&log.tail.join("\n"))
}

pub(super) fn recent_elections(log: &LogFacts, now: i64) -> usize {
    count_recent(log, ELECTION, now)
}

pub(super) fn recent_slow_syncs(log: &LogFacts, now: i64) -> usize {
    count_recent(log, SLOW_SYNC, now)
}

fn count_recent(log: &LogFacts, pattern: &str, now: i64) -> usize {
    let lines = since_last_start(log).filter(|line| line.contains(pattern));
    let times = lines.filter_map(|line| json(line)?["ts"].as_str()?.parse::<Timestamp>().ok());
    times.filter(|at| at.as_second() > now - RECENT_S).count()
}
