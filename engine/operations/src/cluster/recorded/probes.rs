//! All probes of one host, merged. A recording stays valid if the planner asks the same questions
//! in other rounds or combinations.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::facts::{HostError, HostFacts, LogFacts, ProbeRequest};
use runbook_model::pod::PodObstacle;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The maps of [`HostFacts`] whose keys a request names. A replay leaves out the keys that only
/// other requests have named, so that a plan can't use a fact that it forgot to ask for.
const NAMED_FACTS: [&str; 9] = [
    "certificate_ends",
    "certificates",
    "data_dirs",
    "dirs",
    "disks",
    "files",
    "ports",
    "services",
    "users",
];

#[derive(Default, Serialize, Deserialize)]
pub struct Probes {
    /// Such as `dirs /etc/etcd`.
    questions: BTreeSet<String>,
    /// The entries of [`NAMED_FACTS`] that the host has reported without being asked for them.
    unasked: BTreeSet<String>,
    facts: Value,
    /// They depend on the member's data directory, which discovery may change.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pod_obstacles: BTreeMap<String, Vec<PodObstacle>>,
    error: Option<HostError>,
}

impl Probes {
    pub fn add(
        &mut self,
        request: &ProbeRequest,
        data_dir: &str,
        answer: &Result<HostFacts, HostError>,
    ) {
        let asked = questions(request);
        match answer {
            Ok(facts) => {
                let mut facts = facts.clone();
                // Free space isn't recorded, so a replay plans without it.
                facts.rooms = None;
                if let Some(pod) = facts.pod.as_mut().filter(|_| request.pod_obstacles) {
                    self.pod_obstacles
                        .insert(data_dir.to_owned(), std::mem::take(&mut pod.obstacles));
                }
                let json = to_json(&facts);
                for field in NAMED_FACTS {
                    let keys = json[field].as_object().unwrap().keys();
                    let keys = keys.filter(|key| !is_named(key, &asked));
                    self.unasked.extend(keys.map(|key| format!("{field} {key}")));
                }
                merge(&mut self.facts, json);
            }
            Err(error) => self.error = Some(error.clone()),
        }
        self.questions.extend(asked);
    }

    pub fn unanswered(&self, request: &ProbeRequest) -> Option<String> {
        let asked = questions(request);
        asked.difference(&self.questions).next().cloned()
    }

    pub fn answer(&self, request: &ProbeRequest, data_dir: &str) -> Result<HostFacts, HostError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let asked = questions(request);
        let mut json = self.facts.clone();
        for field in NAMED_FACTS {
            json[field].as_object_mut().unwrap().retain(|key, _| {
                is_named(key, &asked) || self.unasked.contains(&format!("{field} {key}"))
            });
        }
        let facts = serde_json::from_value(json);
        let mut facts: HostFacts = facts.expect("run `tests/lab/record` for the new facts");
        if request.log_of.is_none() && request.evidence.is_none() {
            facts.log = LogFacts::default();
        }
        if let Some(pod) = facts.pod.as_mut().filter(|_| request.pod_obstacles) {
            pod.obstacles = self.pod_obstacles[data_dir].clone();
        }
        Ok(facts)
    }
}

/// One line for each thing that a request asks for.
fn questions(request: &ProbeRequest) -> BTreeSet<String> {
    let mut json = json!(request);
    json["dependents_of"] = json!(request.dependents_of);
    json["fresh_packages"] = json!(request.fresh_packages);
    let evidence = request.evidence.as_ref();
    json["evidence"] = json!(evidence.map(|query| (&query.service, &query.data_dir, &query.user)));
    json["file_ages"] = json!(evidence.map(|query| &query.files));
    let mut all = BTreeSet::from(["basic facts".to_owned()]);
    for (field, value) in json.as_object().unwrap() {
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        let items = items.iter().filter(|item| !is_empty(item));
        all.extend(items.map(|item| format!("{field} {}", words(item))));
    }
    all
}

fn words(value: &Value) -> String {
    let parts: Vec<_> = match value {
        Value::String(text) => return text.clone(),
        Value::Array(items) => items.iter().collect(),
        Value::Object(fields) => fields.values().collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => return value.to_string(),
    };
    let parts = parts.into_iter().filter(|part| !is_empty(part));
    parts.map(words).collect::<Vec<_>>().join(" ")
}

fn is_named(key: &str, questions: &BTreeSet<String>) -> bool {
    let mut words = questions.iter().flat_map(|line| line.split(' ').skip(1));
    words.any(|word| word == key)
}

/// Includes the facts that `status --format json` leaves out.
fn to_json(facts: &HostFacts) -> Value {
    let mut json = json!(facts);
    json["process_ages_ms"] = json!(facts.process_ages_ms);
    if let Some(pod) = &facts.pod {
        json["pod"]["has_shell"] = json!(pod.has_shell);
        json["pod"]["image"] = json!(pod.image);
        json["pod"]["is_scripted"] = json!(pod.is_scripted);
        json["pod"]["is_ephemeral"] = json!(pod.is_ephemeral);
        json["pod"]["readiness"] = json!(pod.readiness);
        json["pod"]["ordered_set"] = json!(pod.ordered_set);
        json["pod"]["rollout_image"] = json!(pod.rollout_image);
        json["pod"]["revision"] = json!(pod.revision);
        json["pod"]["template"] = json!(pod.template);
        json["pod"]["end_own_recovery"] = json!(pod.end_own_recovery);
        if let Some(exit) = &pod.last_exit {
            json["pod"]["last_exit"]["ran_s"] = json!(exit.ran_s);
        }
        json["pod"]["has_stop_hook"] = json!(pod.has_stop_hook);
        json["pod"]["has_removal_hook"] = json!(pod.has_removal_hook);
        json["pod"]["config_maps"] = json!(pod.config_maps);
        json["pod"]["secrets"] = json!(pod.secrets);
        json["pod"]["etcd"] = json!(pod.etcd);
        json["pod"]["etcdctl_certificate"] = json!(pod.etcdctl_certificate);
    }
    let read: HostFacts = serde_json::from_value(json.clone()).unwrap();
    assert_eq!(read, *facts, "`to_json` has to add what serde skips");
    json
}

/// A fact that wasn't asked for is empty, so an empty value never replaces another one.
fn merge(known: &mut Value, new: Value) {
    match (known, new) {
        (Value::Object(known), Value::Object(new)) => {
            for (name, value) in new {
                let is_growing = name == "programs" || name == "groups";
                match (known.entry(name).or_insert(Value::Null), value) {
                    (Value::Array(known), Value::Array(mut new)) if is_growing => {
                        new.retain(|item| !known.contains(item));
                        known.append(&mut new);
                    }
                    (known, value) => merge(known, value),
                }
            }
        }
        (known, new) if known.is_null() || !is_empty(&new) => *known = new,
        _ => {}
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}
