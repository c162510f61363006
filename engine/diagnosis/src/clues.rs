//! What is known about a member whose trouble has no known cause.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::facts::{LogLine, Speaker};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Runtime;
use runbook_model::units::age;
use runbook_model::view::View;

use crate::Cause;
use crate::log::RECENT_S;
use crate::supervisors::Supervisors;

/// Lines of each kind.
const SHOWN: usize = 3;
/// etcd warns of these at every start or stop, or because of our own queries.
const ROUTINE: [&str; 7] = [
    "on single port",
    "simple token is not",
    "failed to find remote peer",
    "context canceled",
    "use of closed network connection",
    "request stats",
    "\"error\":\"EOF\"",
];
const DAY_S: i64 = 86_400;

pub(crate) fn clues(spec: &MemberSpec, cause: Cause, view: &View) -> Vec<String> {
    let Some(facts) = view.facts(&spec.host) else {
        return Vec::new();
    };
    let recent = |speaker| {
        facts
            .log
            .lines
            .iter()
            .rev()
            .filter(move |line| line.speaker == speaker && line.age_s <= RECENT_S)
    };
    let mut all = distinct(Supervisors { spec, facts }.unit_complaints(), SHOWN);
    for speaker in [Speaker::Kubelet, Speaker::Kernel] {
        // Their earlier lines may be about trouble that is over.
        all.extend(recent(speaker).next().map(quote));
    }
    // With these causes, etcd's log is about an earlier start, or is already quoted.
    if ![
        Cause::UnitFails,
        Cause::PodFails,
        Cause::Killed,
        Cause::BadSetting,
    ]
    .contains(&cause)
    {
        let is_routine = |line: &LogLine| ROUTINE.iter().any(|text| line.text.contains(text));
        // A member that is down has logged nothing since, however long ago that was.
        let is_down = view.member_process(&spec.host).is_none();
        let lines = facts.log.lines.iter().rev().filter(|line| {
            line.speaker == Speaker::Etcd
                && (is_down || line.age_s <= RECENT_S)
                && !is_routine(line)
        });
        all.extend(distinct(lines, SHOWN));
    }
    all.extend(differences(&spec.host, view).into_iter().take(SHOWN));
    let changed = facts
        .log
        .file_ages
        .iter()
        .filter(|(age_s, _)| (0..DAY_S).contains(age_s));
    let changed: Vec<_> = BTreeSet::from_iter(changed)
        .into_iter()
        .take(SHOWN)
        .map(|(age_s, path)| format!("{path} ({} ago)", age(*age_s)))
        .collect();
    all.extend((!changed.is_empty()).then(|| format!("last changed: {}", changed.join(", "))));
    all
}

pub(crate) fn quote(line: &LogLine) -> String {
    let who = match line.speaker {
        Speaker::Etcd => "etcd",
        Speaker::Systemd => "systemd",
        Speaker::Kubelet => "the kubelet",
        Speaker::KubeletExit => "the kubelet's unit",
        Speaker::Kernel => "the kernel",
    };
    format!("{who}, {} ago: {}", age(line.age_s.max(0)), line.message())
}

/// Quotes the first lines that differ in more than numbers and IDs.
pub(crate) fn distinct<'a>(lines: impl Iterator<Item = &'a LogLine>, count: usize) -> Vec<String> {
    let mut seen = BTreeSet::new();
    lines
        .filter(|line| seen.insert(line.message().replace(|c: char| c.is_ascii_hexdigit(), "")))
        .take(count)
        .map(quote)
        .collect()
}

/// The member's settings that can be shown to anyone, and its version of etcd.
pub fn public_settings(host: &HostName, view: &View) -> Option<BTreeMap<String, String>> {
    let reported = view.runtime(host).and_then(Runtime::reported_settings);
    let settings = reported
        .or_else(|| view.installation_on_host(host)?.current_settings())?
        .iter();
    // Plans need the cluster's token, but nobody who reads a bundle does.
    let is_public = |flag: &str, value: &str| {
        runbook_etcd::redaction::is_public(flag, value) && !flag.ends_with("token")
    };
    let public = settings
        .filter(|(flag, setting)| is_public(flag, &setting.value))
        .map(|(flag, setting)| (flag.to_owned(), setting.value.clone()));
    let version = view
        .cluster
        .status(host)
        .map(|status| &status.version)
        .or(view.facts(host)?.tool("etcd").map(|tool| &tool.version))
        .filter(|version| !version.is_empty());
    Some(
        public
            .chain(version.map(|version| ("version".to_owned(), version.clone())))
            .collect(),
    )
}

/// The settings that all other members agree on, but not this one.
fn differences(host: &HostName, view: &View) -> Vec<String> {
    let others = view.specs.keys().filter(|other| *other != host);
    let others: Vec<_> = others
        .filter_map(|other| public_settings(other, view))
        .collect();
    let (Some(own), Some(first)) = (public_settings(host, view), others.first()) else {
        return Vec::new();
    };
    let is_personal = |flag: &str| {
        flag == "name"
            || flag.starts_with("initial-")
            || ["-urls", "-file", "-dir"]
                .iter()
                .any(|end| flag.ends_with(end))
    };
    let differs = |flag: &&String| {
        let is_unknown =
            *flag == "version" && !(own.contains_key(*flag) && first.contains_key(*flag));
        !is_personal(flag)
            && !is_unknown
            && own.get(*flag) != first.get(*flag)
            && others
                .iter()
                .all(|other| other.get(*flag) == first.get(*flag))
    };
    let shown = |value: Option<&String>| {
        value.map_or_else(|| "not set".to_owned(), |value| format!("`{value}`"))
    };
    let flags = BTreeSet::from_iter(own.keys().chain(first.keys())).into_iter();
    flags
        .filter(differs)
        .map(|flag| {
            format!(
                "{flag} is {} here, and {} on the others",
                shown(own.get(flag)),
                shown(first.get(flag))
            )
        })
        .collect()
}
