//! The simulated hosts and the values that `given` lines describe.

use std::collections::BTreeMap;

use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::span::Node;
use runbook_dsl::test_spec::{FileCondition, HostCondition, MemberAlarm, TestSetup};
use runbook_model::host::{HostName, MemberSpec};
use runbook_operations::plan::observation::other_units;
use runbook_plan::PreparedRequest;
use runbook_sim::scenario::{HostEvent, InitialState};
use runbook_sim::{AlarmKind, ControlFile, Model};
use runbook_text::literal;
use serde_json::Value as Json;

/// The hosts as the `given` lines describe them.
pub fn described_state(
    given: &TestSetup,
    members: Vec<MemberSpec>,
    fresh: Vec<MemberSpec>,
    prepared: &PreparedRequest<'_>,
) -> InitialState {
    let by_host = |specs: Vec<MemberSpec>| -> BTreeMap<HostName, MemberSpec> {
        specs.into_iter().map(|s| (s.host.clone(), s)).collect()
    };
    let mut state = InitialState {
        members: by_host(members),
        fresh: by_host(fresh),
        units: BTreeMap::new(),
        version: given.version.clone(),
        full: given.full,
        alarms: given.alarms.iter().map(alarm).collect(),
        keys: given.keys,
        revision: given.revision.and_then(|r| i64::try_from(r).ok()),
        learners: Vec::new(),
        host_events: Vec::new(),
        control: BTreeMap::new(),
        snapshots: Vec::new(),
    };
    state.units = other_units(prepared, with_files_and_programs(Model::default(), given));
    for (host, condition) in &given.hosts {
        let host = HostName::new(host.clone());
        match host_event(*condition) {
            Some(event) => state.host_events.push((host, event)),
            None => state.learners.push(host),
        }
    }
    state
}

fn alarm((host, alarm): (&String, &MemberAlarm)) -> (HostName, AlarmKind) {
    let kind = match alarm {
        MemberAlarm::NoSpace => AlarmKind::NoSpace,
        MemberAlarm::Corrupt => AlarmKind::Corrupt,
    };
    (HostName::new(host), kind)
}

/// The hosts with the files, commands, keys and sizes of the `given` lines.
pub fn described_model(state: &InitialState, given: &TestSetup) -> Model {
    let mut model = with_files_and_programs(state.model(), given);
    for (key, value) in &given.key_values {
        model.set_key(key, value);
    }
    for (host, bytes) in &given.db_sizes {
        model.set_db_size(&HostName::new(host), *bytes);
    }
    for (host, bytes) in &given.sizes_in_use {
        let host = HostName::new(host);
        model.set_size_in_use(&host, *bytes);
        // The alarm is simulated with a tiny quota, which live data must not keep full.
        if given.full {
            model.widen_quota(&host, *bytes);
        }
    }
    model
}

fn with_files_and_programs(mut model: Model, given: &TestSetup) -> Model {
    for file in &given.host_files {
        for name in &file.hosts {
            let host = model.hosts.entry(HostName::new(name)).or_default();
            host.put_file(&file.path, &file.text);
        }
    }
    for (pattern, output) in &given.programs {
        for name in &pattern.hosts {
            let host = model.hosts.entry(HostName::new(name)).or_default();
            host.programs.given.push((pattern.text.clone(), output.clone()));
        }
    }
    model
}

/// The event that puts a host into a condition; none for learners.
pub const fn host_event(condition: HostCondition) -> Option<HostEvent> {
    match condition {
        HostCondition::Down => Some(HostEvent::EtcdStops),
        HostCondition::Dead => Some(HostEvent::PowerLoss),
        HostCondition::Unreachable => Some(HostEvent::Disconnect),
        HostCondition::Back => Some(HostEvent::Recovery),
        HostCondition::Learner => None,
    }
}

/// The snapshots that the run reads. Each is one of this cluster unless it has a condition.
pub fn add_snapshots<'a>(
    state: &mut InitialState,
    prepared: &PreparedRequest<'_>,
    condition: impl Fn(&str) -> Option<&'a FileCondition>,
) {
    for path in prepared.needs().snapshots.keys() {
        let store = || state.snapshot_store();
        let file = match condition(path) {
            // The runbook itself expects that the file isn't there yet.
            None if prepared.fetched_too_late(path).is_some() => continue,
            None => {
                state.snapshots.push(path.to_string());
                continue;
            }
            Some(FileCondition::Missing) => continue,
            Some(FileCondition::Corrupt) => ControlFile::corrupt_snapshot(store()),
            Some(FileCondition::Foreign) => ControlFile::foreign_snapshot(),
            Some(FileCondition::OfVersion(version)) => {
                ControlFile::snapshot_of(store(), Some(minor_version(version)))
            }
        };
        state.control.insert(path.to_string(), file);
    }
}

/// `3.6` of `3.6.0`.
fn minor_version(version: &str) -> String {
    let parts: Vec<&str> = version.trim_start_matches('v').split('.').collect();
    parts.get(..2).unwrap_or_default().join(".")
}

/// A literal value.
pub fn literal_json(node: &Node<Expr>) -> Json {
    match &node.value {
        Expr::Bool(value) => Json::from(*value),
        Expr::Int(value) => Json::from(*value),
        Expr::Bytes(value) => Json::from(format!("{value}B")),
        Expr::Mode(bits) => Json::from(literal::mode_text(*bits)),
        Expr::Duration(ms) => Json::from(format!("{ms}ms")),
        Expr::Name(word) => Json::from(word.clone()),
        Expr::List(items) => items.iter().map(literal_json).collect(),
        _ => Json::from(literal_text(node).unwrap_or_default()),
    }
}

/// A string literal without interpolated values.
pub fn literal_text(node: &Node<Expr>) -> Option<String> {
    let Expr::Text(parts) = &node.value else {
        return None;
    };
    let literal = |part: &TextPart| match part {
        TextPart::Literal(literal) => Some(literal.clone()),
        TextPart::Expr(_) => None,
    };
    parts.iter().map(literal).collect()
}
