//! What etcd's log says about why a member doesn't run.

use jiff::Timestamp;
use runbook_model::etcd_log::{
    ELECTION, Fault, SIGNAL, SLOW_SYNC, SOUND, fatal_message, fault_in, has_system_error, json,
    last_words, message,
};
use runbook_model::facts::LogFacts;

use crate::Cause;

/// These are about a client, not about the member.
pub(crate) const OF_CLIENTS: [&str; 2] =
    ["auth: permission denied", "etcdserver: permission denied"];
/// A member that has gone on for this many seconds after a warning didn't stop because of it.
const OUTLIVED_S: i64 = 60;

/// How etcd and Go begin a panic. At a start, etcd panics if its data breaks one of its assumptions.
const PANICS: [&str; 3] = ["\"level\":\"panic\"", "panic: ", "fatal error: "];
/// The files with a member's data, and the packages that decode them.
const STORAGE: [&str; 8] =
    ["member/snap", "member/wal", "wal: ", "walpb: ", "snap: ", "mvcc: ", "proto: ", "bbolt"];

/// How far back elections and slow writes count, in seconds.
pub(crate) const RECENT_S: i64 = 600;

impl From<Fault> for Cause {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::DiskFull => Self::DiskFull,
            Fault::DiskFault => Self::DiskFault,
            Fault::NoPermission => Self::NoPermission,
            Fault::AddressChanged => Self::AddressChanged,
            Fault::PortTaken => Self::PortTaken,
            Fault::DataLocked => Self::DataLocked,
            Fault::Removed => Self::Removed,
            Fault::OtherCluster => Self::OtherCluster,
            Fault::OutdatedData => Self::OutdatedData,
            Fault::NoData => Self::NoData,
            Fault::DataDiffers => Self::DataDiffers,
            Fault::DamagedLog => Self::DamagedLog,
            Fault::DamagedDatabase => Self::DamagedDatabase,
            Fault::BadSetting => Self::BadSetting,
            Fault::OldBinary => Self::OldBinary,
        }
    }
}

/// The lines since the member last became ready or was stopped, the newest first.
fn since_last_start(log: &LogFacts) -> impl Iterator<Item = &String> {
    let is_sound = |line: &&String| SOUND.iter().any(|text| line.contains(text));
    log.notable.iter().rev().take_while(move |line| !is_sound(line))
}

/// An error in etcd's log.
pub(crate) struct Complaint {
    /// [`Cause::Crashes`] if no pattern matches.
    pub cause: Cause,
    pub text: String,
    /// Seconds since the epoch, by the host's clock.
    pub at_s: Option<i64>,
    /// Whether etcd blames the content of its data directory.
    pub is_about_data: bool,
}

impl Complaint {
    /// `end_s` is the time of the log's last line.
    fn from_line(line: &str, end_s: Option<i64>) -> Option<Self> {
        let at_s = logged_at(line);
        let is_from_runtime = line.starts_with("fatal error: ");
        let fatal = fatal_message(line).or_else(|| is_from_runtime.then(|| line.to_owned()));
        let is_outlived = at_s.zip(end_s).is_some_and(|(at, end)| end - at > OUTLIVED_S);
        if fatal.is_none() && (is_outlived || OF_CLIENTS.iter().any(|text| line.contains(text))) {
            return None;
        }

        let cause = match fault_in(line) {
            Some(fault) => Cause::from(fault),
            None if fatal.is_some() => Cause::Crashes,
            None => return None,
        };
        let text = fatal.or_else(|| message(&json(line)?));
        let text = text.unwrap_or_else(|| line.to_owned());
        let is_about_data = if cause == Cause::Crashes {
            let is_panic = PANICS.iter().any(|start| line.contains(start));
            !has_system_error(line) && (is_panic || STORAGE.iter().any(|part| text.contains(part)))
        } else {
            cause.needs_new_data()
        };
        Some(Self { cause, text: text.chars().take(300).collect(), at_s, is_about_data })
    }
}

/// The last complaint since the member last ran well.
pub(crate) fn complaint(log: &LogFacts) -> Option<Complaint> {
    let end_s = log.tail.iter().rev().find_map(|line| logged_at(line));
    let mut said = since_last_start(log).filter_map(|line| Complaint::from_line(line, end_s));
    let last = said.next()?;
    // A printed panic names only what etcd was doing, such as "failed to open database".
    let is_only_printed = last.at_s.is_none() && last.is_about_data;
    if last.cause != Cause::Crashes && !is_only_printed {
        return Some(last);
    }

    // A panic is logged with its error, and then printed without it. A warning before both may say
    // even more.
    let mut best = last;
    for earlier in said.take(2) {
        let has_its_error = earlier.text.starts_with(&format!("{}: ", best.text));
        let names_cause = best.cause == Cause::Crashes
            && earlier.cause != Cause::Crashes
            && !has_system_error(&best.text);
        if has_its_error || names_cause {
            best = earlier;
        }
    }
    Some(best)
}

/// The last error that has a time. [`complaint`] prefers a known one, even from the start before.
pub(crate) fn newest_error(log: &LogFacts) -> Option<String> {
    const KEPT_AT_EACH_END: usize = 60;
    let (line, complaint) = since_last_start(log)
        .filter_map(|line| Some((line, Complaint::from_line(line, None)?)))
        .find(|(_, complaint)| complaint.at_s.is_some())?;

    // After a failed join, etcd prints the whole member list, and only then the reason.
    let whole: Vec<_> = fatal_message(line).unwrap_or_default().chars().collect();
    if whole.len() <= complaint.text.chars().count() {
        return Some(complaint.text);
    }
    let start: String = whole[..KEPT_AT_EACH_END].iter().collect();
    let end: String = whole[whole.len() - KEPT_AT_EACH_END..].iter().collect();
    Some(format!("{start}...{end}"))
}

/// What a log in an unknown format ends with.
pub(crate) fn last_line(log: &LogFacts) -> Option<String> {
    last_words(&log.tail.join("\n"))
}

pub(crate) fn recent_elections(log: &LogFacts, now: i64) -> usize {
    count_recent(since_last_start(log), ELECTION, now)
}

pub(crate) fn recent_slow_syncs(log: &LogFacts, now: i64) -> usize {
    count_recent(since_last_start(log), SLOW_SYNC, now)
}

/// How often it was told to stop.
pub(crate) fn recent_signals(log: &LogFacts, now: i64) -> usize {
    count_recent(log.notable.iter(), SIGNAL, now)
}

fn count_recent<'a>(lines: impl Iterator<Item = &'a String>, pattern: &str, now: i64) -> usize {
    lines.filter(|line| line.contains(pattern) && logged_at(line) > Some(now - RECENT_S)).count()
}

/// Seconds since the epoch.
fn logged_at(line: &str) -> Option<i64> {
    Some(json(line)?["ts"].as_str()?.parse::<Timestamp>().ok()?.as_second())
}
