//! Prometheus' configuration: one scrape job per cluster, one target per member.

use runbook_model::host::Scheme;
use serde::Serialize;

use crate::files::RULES;
use crate::target::{Cluster, ScrapeTarget, TlsFiles};

/// Prometheus' own default.
const MAX_TIMEOUT_MS: u64 = 10_000;

/// Scrapes the metrics of `runbook status`, from the node_exporter on Prometheus' own machine.
pub(crate) const STATUS_JOB: &str = "runbook-status";
pub(crate) const NODE_EXPORTER_PORT: u16 = 9100;

/// `prometheus.yml`.
#[derive(Debug, Serialize)]
pub(crate) struct PrometheusConfig {
    global: Global,
    rule_files: [&'static str; 1],
    scrape_configs: Vec<AnyJob>,
}

#[derive(Debug, Serialize)]
struct Global {
    scrape_interval: String,
    scrape_timeout: String,
    evaluation_interval: String,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum AnyJob {
    Members(ScrapeJob),
    Status(serde_json::Value),
}

#[derive(Debug, Serialize)]
struct ScrapeJob {
    job_name: String,
    scheme: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_config: Option<TlsConfig>,
    static_configs: Vec<StaticConfig>,
}

#[derive(Debug, Serialize)]
struct TlsConfig {
    ca_file: String,
    cert_file: String,
    key_file: String,
}

#[derive(Debug, Serialize)]
struct StaticConfig {
    targets: [String; 1],
    labels: TargetLabels,
}

#[derive(Debug, Serialize)]
struct TargetLabels {
    cluster: String,
    member: String,
    /// Set for a permanent learner, which some alerts leave out.
    #[serde(skip_serializing_if = "Option::is_none")]
    learner: Option<&'static str>,
    /// Set if it differs from the job's.
    #[serde(rename = "__scheme__", skip_serializing_if = "Option::is_none")]
    scheme: Option<String>,
}

pub(crate) fn prometheus_config(
    clusters: &[Cluster],
    tls: &TlsFiles,
    interval_ms: u64,
) -> PrometheusConfig {
    let members = clusters.iter().map(|c| AnyJob::Members(scrape_job(c, tls)));
    let status = AnyJob::Status(serde_json::json!({
        "job_name": STATUS_JOB,
        "honor_labels": true,
        "static_configs": [{ "targets": [format!("localhost:{NODE_EXPORTER_PORT}")] }],
    }));
    PrometheusConfig {
        global: Global {
            scrape_interval: duration(interval_ms),
            scrape_timeout: duration(interval_ms.min(MAX_TIMEOUT_MS)),
            evaluation_interval: duration(interval_ms),
        },
        rule_files: [RULES],
        scrape_configs: members.chain([status]).collect(),
    }
}

fn scrape_job(cluster: &Cluster, tls: &TlsFiles) -> ScrapeJob {
    let job_name = cluster.job();
    let scheme = cluster.targets.first().map_or(Scheme::Https, |t| t.scheme);
    let path = |chosen: &Option<String>, default_name: &str| {
        chosen.clone().unwrap_or_else(|| format!("/etc/prometheus/{job_name}-{default_name}"))
    };
    let uses_tls = cluster.targets.iter().any(|t| t.scheme == Scheme::Https);
    let tls_config = uses_tls.then(|| TlsConfig {
        ca_file: path(&tls.ca, "ca.crt"),
        cert_file: path(&tls.cert, "client.crt"),
        key_file: path(&tls.key, "client.key"),
    });
    let static_config = |target: &ScrapeTarget| StaticConfig {
        targets: [target.address.clone()],
        labels: TargetLabels {
            cluster: cluster.name.clone(),
            member: target.member.clone(),
            learner: target.is_learner.then_some("permanent"),
            scheme: (target.scheme != scheme).then(|| target.scheme.to_string()),
        },
    };
    ScrapeJob {
        scheme: scheme.to_string(),
        tls_config,
        static_configs: cluster.targets.iter().map(static_config).collect(),
        job_name,
    }
}

/// A duration in Prometheus' notation: whole seconds, or milliseconds.
fn duration(ms: u64) -> String {
    if ms.is_multiple_of(1000) { format!("{}s", ms / 1000) } else { format!("{ms}ms") }
}
