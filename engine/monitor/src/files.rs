//! The generated files, and how to recognize them.

use std::collections::HashSet;

use runbook_model::host::{HostName, MemberSpec};

use crate::rules::rules_file;
use crate::scrape::prometheus_config;
use crate::target::{self, Cluster, TlsFiles};
use crate::{existing_job, hand_edits};

pub const PROMETHEUS: &str = "prometheus.yml";
pub const RULES: &str = "etcd.rules.yml";
pub const DASHBOARD: &str = "etcd.dashboard.json";

/// Marks generated files; near the beginning of each.
const MARK: &str = "Written by `runbook monitor`";
/// The comment at the top of the rules.
const YAML_HEADER: &str =
    "# Written by `runbook monitor` from the inventory. Changes here are lost on the next run.\n";

const CONFIG_HEADER: &str = "# Written by `runbook monitor` from the inventory. The next run replaces the members' jobs and the\n# intervals, and drops comments. It keeps everything else.\n";

/// The same for every inventory: clusters and members are chosen in Grafana.
const DASHBOARD_JSON: &str = include_str!("dashboard.json");

/// What to monitor, and how.
#[derive(Clone, Debug)]
pub struct MonitoringSpec {
    /// Groups of the inventory with their members, in order.
    pub groups: Vec<(String, Vec<MemberSpec>)>,
    /// ` -i prod.inv`, quoted for a shell: added to the commands in alerts.
    pub inventory_flags: String,
    /// Files on the Prometheus host.
    pub tls: TlsFiles,
    /// Scrape interval in milliseconds.
    pub interval_ms: u64,
    /// The name of a job that already scrapes the members.
    pub job: Option<String>,
    /// The content of an earlier `prometheus.yml`, or null.
    pub current_config: serde_json::Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MonitoringFile {
    pub name: &'static str,
    pub text: String,
}

/// Warnings about a target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Note {
    /// Its metrics listener can't be reached from other hosts.
    #[error("`{host}` serves its metrics on loopback only; `{url}` is scraped instead")]
    MetricsOnLoopback { host: HostName, url: String },
}

/// Why there is nothing to write.
#[derive(Debug, thiserror::Error)]
pub enum MonitorError {
    /// No group has a member.
    #[error("no members to monitor")]
    NoMembers,
    /// `ETCD_LISTEN_METRICS_URLS` is not a list of URLs.
    #[error(
        "`{url}` in `ETCD_LISTEN_METRICS_URLS` of `{host}` is not `http://ADDRESS:PORT` or `https://ADDRESS:PORT`"
    )]
    MetricsUrl { host: HostName, url: String },
    /// Two clusters have the same name.
    #[error("two groups both have a cluster `{name}` with a member `{member}`")]
    SameMember { name: String, member: String },
    #[error("the job `{job}` can only stand for one cluster, but there are {count}")]
    SharedJob { job: String, count: usize },
    #[error("cannot write JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error("cannot write YAML: {0}")]
    Yaml(#[from] serde_saphyr::ser::Error),
}

impl MonitorError {
    /// What the operator can do.
    pub fn help(&self) -> &'static str {
        match self {
            MonitorError::NoMembers => "add hosts to the group, or choose another one with --group",
            MonitorError::MetricsUrl { .. } => {
                "set it in `etcd_extra`, such as ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381"
            }
            MonitorError::SameMember { .. } => "give each cluster its own name with `etcd_cluster`",
            MonitorError::SharedJob { .. } => {
                "run `monitor` once for each cluster, with its own --job and --out"
            }
            MonitorError::Json(_) | MonitorError::Yaml(_) => {
                "this is a bug in runbook: please report it"
            }
        }
    }
}

/// Generates the monitoring files for some members.
///
/// # Errors
/// There are no members, or a member's metrics have no address.
pub fn generate(spec: &MonitoringSpec) -> Result<(Vec<MonitoringFile>, Vec<Note>), MonitorError> {
    generate_all(std::slice::from_ref(spec))
}

/// The same for the clusters of several inventories. The first spec's TLS files and interval apply
/// to all of them.
///
/// # Errors
/// Like [`generate`].
pub fn generate_all(
    specs: &[MonitoringSpec],
) -> Result<(Vec<MonitoringFile>, Vec<Note>), MonitorError> {
    let mut clusters = Vec::new();
    let mut notes = Vec::new();
    for spec in specs {
        clusters.extend(target::clusters(&spec.groups, &spec.inventory_flags, &mut notes)?);
    }
    let Some(spec) = specs.first().filter(|_| !clusters.is_empty()) else {
        return Err(MonitorError::NoMembers);
    };
    for cluster in &clusters {
        let mut names = HashSet::new();
        if let Some(duplicate) = cluster.targets.iter().find(|t| !names.insert(&t.member)) {
            return Err(MonitorError::SameMember {
                name: cluster.name.clone(),
                member: duplicate.member.clone(),
            });
        }
    }
    if let Some(job) = &spec.job {
        // The notes are about our own scrape targets.
        return Ok((for_existing_job(&clusters, job)?, Vec::new()));
    }

    let mut config =
        serde_json::to_value(prometheus_config(&clusters, &spec.tls, spec.interval_ms))?;
    hand_edits::keep(&mut config, &spec.current_config);
    let rules = rules_file(&clusters, None);
    let files = vec![
        MonitoringFile {
            name: PROMETHEUS,
            text: CONFIG_HEADER.to_owned() + &serde_saphyr::to_string(&config)?,
        },
        MonitoringFile { name: RULES, text: to_yaml(&rules)? },
        MonitoringFile { name: DASHBOARD, text: DASHBOARD_JSON.to_owned() },
    ];
    Ok((files, notes))
}

fn for_existing_job(clusters: &[Cluster], job: &str) -> Result<Vec<MonitoringFile>, MonitorError> {
    let [cluster] = clusters else {
        return Err(MonitorError::SharedJob { job: job.to_owned(), count: clusters.len() });
    };
    Ok(vec![
        MonitoringFile { name: RULES, text: to_yaml(&rules_file(clusters, Some(job)))? },
        MonitoringFile {
            name: DASHBOARD,
            text: existing_job::dashboard(DASHBOARD_JSON, &cluster.name, job)?,
        },
    ])
}

/// Whether a text was generated by any version of this crate.
pub fn is_generated(text: &str) -> bool {
    text.lines().take(20).any(|line| line.contains(MARK))
}

fn to_yaml(value: &impl serde::Serialize) -> Result<String, MonitorError> {
    Ok(YAML_HEADER.to_owned() + &serde_saphyr::to_string(value)?)
}
