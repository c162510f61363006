//! What is known about a member whose trouble has no known cause.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::facts::{HostFacts, LogLine, Speaker};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Runtime;
use runbook_model::units::age;
use runbook_model::view::View;

use crate::log::RECENT_S;
use crate::supervisors::Supervisors;
use crate::{Cause, Finding};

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

/// Adds the clues to the evidence, and highlights the best one of each kind.
pub(crate) fn add_clues(finding: &mut Finding, spec: &MemberSpec, view: &View) {
    let Some(facts) = view.facts(&spec.host) else {
        return;
    };
    let known = finding.evidence.concat();
    let is_new =
        |clue: &String| clue.split_once(" ago: ").is_none_or(|(_, text)| !known.contains(text));
    let supervisors = Supervisors { spec, facts };
    let mut of_unit = distinct(supervisors.unit_complaints(), SHOWN);
    of_unit.retain(is_new);

    // The newest line of a unit that keeps failing only says that systemd has given up.
    let has_exited = supervisors.last_exit().is_some();
    let exit = supervisors.last_exit().filter(is_new);
    let best = match finding.cause {
        Cause::UnitFails => of_unit.clone(),
        _ => exit.or(of_unit.first().cloned()).into_iter().collect(),
    };
    finding.highlights.extend(best);
    finding.highlights.extend(crate::container::state(facts));
    finding.evidence.extend(of_unit);

    for mut kind in other_clues(spec, facts, finding.cause, view) {
        let was_quoted = kind.iter().any(|clue| !is_new(clue));
        kind.retain(is_new);
        // A process that dies without a fatal line leaves only warnings of better times.
        let is_stale = has_exited && kind.first().is_some_and(|clue| clue.starts_with("etcd, "));
        if !was_quoted && !is_stale {
            finding.highlights.extend(kind.first().cloned());
        }
        finding.evidence.extend(kind);
    }
}

/// One list for each kind of clue.
fn other_clues(
    spec: &MemberSpec,
    facts: &HostFacts,
    cause: Cause,
    view: &View,
) -> Vec<Vec<String>> {
    let recent = |speaker| {
        facts
            .log
            .lines
            .iter()
            .rev()
            .filter(move |line| line.speaker == speaker && line.age_s <= RECENT_S)
    };
    let mut all = Vec::new();
    for speaker in [Speaker::Kubelet, Speaker::Kernel] {
        // Their earlier lines may be about trouble that is over.
        all.push(recent(speaker).take(1).map(quote).collect());
    }
    // With these causes, etcd's log is about an earlier start, or is already quoted.
    if ![Cause::UnitFails, Cause::PodFails, Cause::Killed, Cause::BadSetting].contains(&cause) {
        let is_routine = |line: &LogLine| ROUTINE.iter().any(|text| line.text.contains(text));
        // A member that is down has logged nothing since, however long ago that was.
        let is_down = view.member_process(&spec.host).is_none();
        let lines = facts.log.lines.iter().rev().filter(|line| {
            line.speaker == Speaker::Etcd
                && (is_down || line.age_s <= RECENT_S)
                && !is_routine(line)
        });
        all.push(distinct(lines, SHOWN));
    }
    let differences = differences(&spec.host, view);
    all.push(differences.into_iter().take(SHOWN).collect());
    let changed = facts.log.file_ages.iter().filter(|(age_s, _)| (0..DAY_S).contains(age_s));
    let changed: Vec<_> = BTreeSet::from_iter(changed)
        .into_iter()
        .take(SHOWN)
        .map(|(age_s, path)| format!("{path} ({} ago)", age(*age_s)))
        .collect();
    if !changed.is_empty() {
        all.push(vec![format!("last changed: {}", changed.join(", "))]);
    }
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
    let settings = reported.or_else(|| view.installation_on_host(host)?.current_settings())?.iter();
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
    Some(public.chain(version.map(|version| ("version".to_owned(), version.clone()))).collect())
}

/// The settings that all other members agree on, but not this one.
fn differences(host: &HostName, view: &View) -> Vec<String> {
    let others = view.specs.keys().filter(|other| *other != host);
    let others: Vec<_> = others.filter_map(|other| public_settings(other, view)).collect();
    let (Some(own), Some(first)) = (public_settings(host, view), others.first()) else {
        return Vec::new();
    };
    let is_personal = |flag: &str| {
        flag == "name"
            || flag.starts_with("initial-")
            || ["-urls", "-file", "-dir"].iter().any(|end| flag.ends_with(end))
    };
    let differs = |flag: &&String| {
        let is_unknown =
            *flag == "version" && !(own.contains_key(*flag) && first.contains_key(*flag));
        !is_personal(flag)
            && !is_unknown
            && own.get(*flag) != first.get(*flag)
            && others.iter().all(|other| other.get(*flag) == first.get(*flag))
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
