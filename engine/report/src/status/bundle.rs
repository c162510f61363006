//! What a colleague needs besides the status. Each field is chosen here, so that no secret and no
//! value of a key can come along with something else.

use runbook_diagnosis::public_settings;
use runbook_model::facts::{HostFacts, LogLine};
use runbook_model::view::View;
use serde_json::{Value, json};

pub fn members_for_bundle(view: &View) -> Value {
    let members = view.specs.keys().map(|host| {
        json!({
            "host": host,
            "settings": public_settings(host, view),
            "metrics": view.vitals.get(host).and_then(|vitals| vitals.metrics()),
            "machine": view.facts(host).map(machine),
        })
    });
    members.collect()
}

fn machine(facts: &HostFacts) -> Value {
    let line = |line: &LogLine| LogLine { text: line.message(), ..*line };
    let file = |(age_s, path): &(i64, String)| json!({ "path": path, "age_s": age_s });
    json!({
        "os": facts.os,
        "kernel": facts.kernel,
        "cores": facts.cores,
        "memory_bytes": facts.memory_bytes,
        "clock_offset_ms": facts.clock_offset_ms,
        "disks": facts.disks,
        "paths_to_peers": facts.endpoints,
        "certificate_ends": facts.certificate_ends,
        "files": Vec::from_iter(facts.log.file_ages.iter().map(file)),
        "log": Vec::from_iter(facts.log.lines.iter().map(line)),
    })
}
