//! The alert rules file for Prometheus.

use serde::Serialize;

use crate::alert::{ALERTS, Alert};
use crate::escaping::{escape_template, promql_string};
use crate::existing_job;
use crate::target::Cluster;

/// `etcd.rules.yml`.
#[derive(Debug, Serialize)]
pub(crate) struct RulesFile {
    groups: Vec<RuleGroup>,
}

#[derive(Debug, Serialize)]
struct RuleGroup {
    name: String,
    rules: Vec<AlertRule>,
}

#[derive(Debug, Serialize)]
struct AlertRule {
    alert: &'static str,
    expr: String,
    r#for: &'static str,
    labels: AlertLabels,
    annotations: Annotations,
}

#[derive(Debug, Serialize)]
struct AlertLabels {
    severity: &'static str,
    /// Set if the expression's result lacks this label.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
}

#[derive(Debug, Serialize)]
struct Annotations {
    summary: &'static str,
    description: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    runbook: Option<&'static str>,
    runbook_command: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    repair_command: Option<String>,
}

/// One group per cluster. `existing_job` scrapes the members instead of our own job.
pub(crate) fn rules_file(clusters: &[Cluster], existing_job: Option<&str>) -> RulesFile {
    let group = |cluster: &Cluster| {
        let rule = |alert| alert_rule(alert, cluster, existing_job);
        RuleGroup { name: cluster.job(), rules: ALERTS.iter().map(rule).collect() }
    };
    RulesFile { groups: clusters.iter().map(group).collect() }
}

fn alert_rule(alert: &Alert, cluster: &Cluster, existing_job: Option<&str>) -> AlertRule {
    let job = existing_job.map_or_else(|| cluster.job(), str::to_owned);
    let lacks_our_labels = existing_job.is_some() && !alert.uses_status_metrics();
    let description = if lacks_our_labels {
        existing_job::description(alert.description, &cluster.name)
    } else {
        alert.description.to_owned()
    };
    let lacks_cluster = lacks_our_labels || alert.expr.starts_with("absent");
    // Members are selected by job. The metrics of `runbook status` can come from any job.
    let by_job = format!("job={}", promql_string(&job));
    let by_cluster = format!("cluster={}", promql_string(&cluster.name));

    AlertRule {
        alert: alert.name,
        expr: alert.expression(&by_job, &by_cluster),
        r#for: alert.r#for,
        labels: AlertLabels {
            severity: alert.severity.name(),
            cluster: lacks_cluster.then(|| escape_template(&cluster.name)),
        },
        annotations: Annotations {
            summary: alert.summary,
            description,
            runbook: alert.remediation.runbook(),
            runbook_command: alert.remediation.command(cluster),
            repair_command: alert.remediation.repair_command(cluster),
        },
    }
}
