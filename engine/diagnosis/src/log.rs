//! What etcd's log says about why a member doesn't run.

use jiff::Timestamp;
use runbook_model::etcd_log::{
    ELECTION, FAULTS, Fault, SIGNAL, SLOW_SYNC, SOUND, fatal_message, json, last_words, message,
};
use runbook_model::facts::LogFacts;

use crate::Cause;

/// These are about a client, not about the member.
pub(crate) const OF_CLIENTS: [&str; 2] =
    ["auth: permission denied", "etcdserver: permission denied"];
/// A member that has gone on for this many seconds after a warning didn't stop because of it.
const OUTLIVED_S: i64 = 60;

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
    log.notable
        .iter()
        .rev()
        .take_while(move |line| !is_sound(line))
}

/// The last complaint since the member last ran well, and its cause. That is [`Cause::Crashes`] if
/// no pattern matches.
pub(crate) fn complaint(log: &LogFacts) -> Option<(Cause, String)> {
    let end = log.tail.iter().rev().find_map(|line| logged_at(line));
    let mut said = since_last_start(log).filter_map(|line| {
        let fatal =
            fatal_message(line).or_else(|| line.starts_with("fatal error: ").then(|| line.clone()));
        let is_outlived = logged_at(line)
            .zip(end)
            .is_some_and(|(at, end)| end - at > OUTLIVED_S);
        if fatal.is_none() && (is_outlived || OF_CLIENTS.iter().any(|text| line.contains(text))) {
            return None;
        }
        let cause = FAULTS.iter().find(|(pattern, _)| line.contains(pattern));
        let cause = cause
            .map(|(_, fault)| Cause::from(*fault))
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
    lines
        .filter(|line| line.contains(pattern) && logged_at(line) > Some(now - RECENT_S))
        .count()
}

/// Seconds since the epoch.
fn logged_at(line: &str) -> Option<i64> {
    Some(
        json(line)?["ts"]
            .as_str()?
            .parse::<Timestamp>()
            .ok()?
            .as_second(),
    )
}
