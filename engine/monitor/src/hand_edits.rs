//! Keeps what an operator has added to a generated `prometheus.yml`, such as other jobs or an
//! Alertmanager. Only the members' jobs and the intervals are runbook's.

use serde_json::{Map, Value};

use crate::scrape::{NODE_EXPORTER_PORT, STATUS_JOB};

const JOBS: &str = "scrape_configs";
const GLOBAL: &str = "global";

/// Adds the parts of `current` that aren't runbook's to `generated`.
pub(crate) fn keep(generated: &mut Value, current: &Value) {
    let (Value::Object(new), Value::Object(old)) = (generated, current) else {
        return;
    };
    let earlier_times = changed_times(new.get(GLOBAL), old.get(GLOBAL));
    for (name, old) in old {
        match (name.as_str(), new.get_mut(name), old) {
            (JOBS, Some(Value::Array(jobs)), Value::Array(old)) => {
                keep_jobs(jobs, old, &earlier_times)
            }
            (_, Some(Value::Array(items)), Value::Array(old)) => {
                let added = old.iter().filter(|item| !items.contains(item));
                items.extend(added.cloned().collect::<Vec<_>>());
            }
            (_, Some(Value::Object(fields)), Value::Object(old)) => keep_fields(fields, old),
            (_, Some(_), _) => {}
            (_, None, _) => drop(new.insert(name.clone(), old.clone())),
        }
    }
}

/// The earlier interval and timeout, if the new ones differ. The operator's jobs may depend on them.
fn changed_times(new: Option<&Value>, old: Option<&Value>) -> Map<String, Value> {
    let times = |global: Option<&Value>| -> Map<String, Value> {
        let entry = |name: &str| Some((name.to_owned(), global?.get(name)?.clone()));
        ["scrape_interval", "scrape_timeout"].into_iter().filter_map(entry).collect()
    };
    Some(times(old)).filter(|old| *old != times(new)).unwrap_or_default()
}

fn keep_fields(fields: &mut Map<String, Value>, old: &Map<String, Value>) {
    for (name, value) in old {
        fields.entry(name).or_insert_with(|| value.clone());
    }
}

/// The job for node_exporter is only a start: the operator's version of it, or any other job for that
/// port, replaces it.
fn keep_jobs(jobs: &mut Vec<Value>, old: &[Value], earlier_times: &Map<String, Value>) {
    let name = |job: &Value| job["job_name"].as_str().unwrap_or_default().to_owned();
    let is_generated_again =
        |job: &Value| name(job) != STATUS_JOB && jobs.iter().any(|new| name(new) == name(job));
    let mut kept: Vec<_> =
        old.iter().filter(|job| !is_of_members(job) && !is_generated_again(job)).cloned().collect();
    if kept.iter().any(|job| name(job) == STATUS_JOB || scrapes_node_exporter(job)) {
        jobs.retain(|job| name(job) != STATUS_JOB);
    }
    let others = kept.iter_mut().filter(|job| name(job) != STATUS_JOB);
    for job in others.filter_map(Value::as_object_mut) {
        keep_fields(job, earlier_times);
    }
    jobs.extend(kept);
}

fn static_configs(job: &Value) -> impl Iterator<Item = &Value> {
    job["static_configs"].as_array().into_iter().flatten()
}

/// Also for a cluster that is no longer monitored.
fn is_of_members(job: &Value) -> bool {
    let name = job["job_name"].as_str().unwrap_or_default();
    let is_member = |config: &Value| {
        config["labels"]["member"].is_string() && config["labels"]["cluster"].is_string()
    };
    let cluster =
        static_configs(job).next().and_then(|config| config["labels"]["cluster"].as_str());
    let has_our_name =
        cluster.is_some_and(|cluster| name == cluster || name == format!("etcd-{cluster}"));
    has_our_name && static_configs(job).all(is_member)
}

fn scrapes_node_exporter(job: &Value) -> bool {
    let targets = static_configs(job).filter_map(|config| config["targets"].as_array());
    let mut addresses = targets.flatten().filter_map(Value::as_str);
    addresses.any(|address| {
        ["localhost", "127.0.0.1"]
            .iter()
            .any(|host| address == format!("{host}:{NODE_EXPORTER_PORT}"))
    })
}
