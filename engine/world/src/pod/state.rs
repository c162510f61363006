//! What a pod's status says about the container that runs etcd.

use jiff::Timestamp;
use runbook_etcd::redaction::LogFilter;
use runbook_host::text::{escape_line, truncate};
use runbook_model::pod::{ContainerExit, PodFacts};
use serde_json::Value;

use super::hold::{HELD_BY, has_finalizer};
use super::{items, text};

pub(super) fn read(object: &Value, container: &str) -> PodFacts {
    let metadata = &object["metadata"];
    let status = &object["status"];
    let own = items(&status["containerStatuses"]).find(|found| found["name"] == container);
    let own = own.unwrap_or(&Value::Null);
    let condition = |kind: &str| items(&status["conditions"]).find(|found| found["type"] == kind);
    let exits = [&own["state"]["terminated"], &own["lastState"]["terminated"]];
    // The pod's own reason, such as an eviction, says more than that of its container.
    let causes = [status, &own["state"]["waiting"], exits[0]].into_iter();
    let cause = causes.chain(condition("PodScheduled")).find(|found| found["reason"].is_string());
    let started_s = seconds(&own["state"]["running"]["startedAt"]);
    let state = match cause {
        _ if metadata["deletionTimestamp"].is_string() => "Terminating".to_owned(),
        Some(cause) => shown(&cause["reason"]),
        None => shown(&status["phase"]),
    };
    PodFacts {
        namespace: shown(&metadata["namespace"]),
        name: shown(&metadata["name"]),
        container: container.to_owned(),
        image: items(&object["spec"]["containers"])
            .find(|found| found["name"] == container)
            .map(|found| shown(&found["image"]))
            .unwrap_or_default(),
        revision: shown(&metadata["labels"]["controller-revision-hash"]),
        phase: shown(&status["phase"]),
        state,
        message: cause.map(|cause| shown(&cause["message"])).filter(|message| !message.is_empty()),
        is_ready: condition("Ready").is_some_and(|ready| ready["status"] == "True"),
        started_s,
        restarts: own["restartCount"].as_u64().unwrap_or(0),
        last_exit: exits.into_iter().find_map(|exit| {
            Some(ContainerExit {
                code: exit["exitCode"].as_i64()?,
                reason: shown(&exit["reason"]),
                at_s: seconds(&exit["finishedAt"]),
                ran_s: run_time_s(exit).unwrap_or(0),
            })
        }),
        due_s: seconds(&metadata["deletionTimestamp"]).or(seconds(&metadata["creationTimestamp"])),
        held_by: has_finalizer(object).then(|| shown(&metadata["annotations"][HELD_BY])),
        ..PodFacts::default()
    }
}

fn shown(value: &Value) -> String {
    // The message of a container that has ended may be the end of its log.
    let redacted = LogFilter::default().redact(text(value));
    truncate(&escape_line(redacted.as_bytes()), 400)
}

/// None if the container's process never started.
fn run_time_s(exit: &Value) -> Option<i64> {
    let started_s = seconds(&exit["startedAt"]).filter(|at_s| *at_s > 0)?;
    Some(seconds(&exit["finishedAt"])? - started_s)
}

fn seconds(time: &Value) -> Option<i64> {
    Some(text(time).parse::<Timestamp>().ok()?.as_second())
}
