//! Adapts alerts and the dashboard to a scrape job that someone else has configured.
//!
//! Such a job lacks our labels `cluster` and `member`. Its name stands for the cluster, and
//! `instance` for the member. The metrics of `runbook status` have both labels in any case.

use serde_json::Value;

use crate::escaping::{escape_template, promql_string};

pub(crate) fn description(text: &str, cluster: &str) -> String {
    text.replace("{{ $labels.member }} ({{ $labels.instance }})", "{{ $labels.instance }}")
        .replace("$labels.member", "$labels.instance")
        .replace("{{ $labels.cluster }}", &escape_template(cluster))
}

pub(crate) fn dashboard(own: &str, cluster: &str, job: &str) -> serde_json::Result<String> {
    let mut dashboard: Value = serde_json::from_str(own)?;
    if let Some(variables) = dashboard["templating"]["list"].as_array_mut() {
        variables.retain(|variable| variable["name"] != "cluster");
    }
    adapt(&mut dashboard, cluster, job);
    Ok(format!("{dashboard:#}\n"))
}

/// Adapts every query within `value`, together with its legend.
fn adapt(value: &mut Value, cluster: &str, job: &str) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| adapt(item, cluster, job)),
        Value::Object(fields) => {
            let query = fields.get("expr").or_else(|| fields.get("query"));
            let has_own_labels = query
                .and_then(Value::as_str)
                .is_some_and(|query| query.contains("runbook_etcd_") || query.contains("ALERTS"));
            for (name, field) in fields {
                match (name.as_str(), field) {
                    ("expr" | "query" | "legendFormat", Value::String(text)) if has_own_labels => {
                        *text = for_own_labels(text, cluster);
                    }
                    ("expr" | "query" | "legendFormat", Value::String(text)) => {
                        *text = for_job(text, job);
                    }
                    (_, field) => adapt(field, cluster, job),
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The variable `member` now holds instances, which these metrics don't have.
fn for_own_labels(text: &str, cluster: &str) -> String {
    text.replace(", member=~\"$member\"", "").replace("\"$cluster\"", &promql_string(cluster))
}

fn for_job(text: &str, job: &str) -> String {
    text.replace(", member!=\"\"", "")
        .replace("member=~", "instance=~")
        .replace("member)", "instance)")
        .replace("{{member}}", "{{instance}}")
        .replace("cluster=\"$cluster\"", &format!("job={}", promql_string(job)))
}
