//! How well a member works: a read through Raft, and its metrics.
//!
//! Metrics count since the member started, and one read may meet an election. So a first sample only
//! raises a suspicion, and a second one decides.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::host::HostName;
use crate::quorum::Quorum;
use crate::skipped_writes::skipped_writes;
use crate::thresholds;
use crate::view::View;

/// A linearizable read needs the leader, a majority, and all committed writes applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum RaftRead {
    Answered { ms: u64 },
    TimedOut { ms: u64 },
    NotChecked { why: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub read: RaftRead,
    /// The error says why they couldn't be read.
    pub metrics: Result<Metrics, String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Vitals {
    pub first: Sample,
    /// When the first sample had arrived, in milliseconds since the epoch.
    pub first_at_ms: i64,
    /// Only taken if the first one is suspect.
    pub second: Option<Sample>,
}

impl Vitals {
    pub fn latest(&self) -> &Sample {
        self.second.as_ref().unwrap_or(&self.first)
    }

    pub fn metrics(&self) -> Option<&Metrics> {
        self.latest().metrics.as_ref().or(self.first.metrics.as_ref()).ok()
    }
}

/// What a client gets from the cluster. None where it wasn't tried, or needs a login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClientTrial {
    pub takes_writes: Option<bool>,
    pub keys: Option<u64>,
}

/// Operations since the member started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Durations {
    pub count: f64,
    pub total_s: f64,
    /// How many took longer than their threshold.
    pub slow: f64,
}

/// A metric that the member doesn't report is None.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Metrics {
    pub syncs: Option<Durations>,
    pub commits: Option<Durations>,
    /// The first leader counts, too.
    pub leader_changes: Option<f64>,
    pub pending_proposals: Option<f64>,
    pub apply_lag: Option<f64>,
    pub open_files: Option<f64>,
    pub max_files: Option<f64>,
    pub memory_bytes: Option<f64>,
    /// Granted, less revoked, since the member started.
    pub new_leases: Option<f64>,
    pub watchers: Option<f64>,
    pub keys: Option<f64>,
    /// The puts that it has applied since it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub puts: Option<f64>,
    /// Seconds since the epoch, by the host's clock.
    pub started_s: Option<f64>,
    /// How often it has lost its connection to any peer.
    pub disconnections: f64,
    /// The IDs of the peers that it has lost its connection to.
    pub lost_peers: BTreeSet<u64>,
    /// The IDs of those that it is connected to. A peer that it never reached is in neither set.
    #[serde(skip)]
    pub connected_peers: BTreeSet<u64>,
}

impl Metrics {
    /// Reads Prometheus' text format. None if these aren't the metrics of an etcd member.
    pub fn parse(text: &str) -> Option<Self> {
        let own =
            text.lines().filter(|line| line.starts_with("etcd_") || line.starts_with("process_"));
        let all: Vec<(&str, f64)> = own
            .filter_map(|line| {
                let (series, value) = line.rsplit_once(' ')?;
                Some((series, value.parse().ok()?))
            })
            .collect();
        let get =
            |name: &str| all.iter().find(|(series, _)| *series == name).map(|(_, value)| *value);
        let difference = |a, b| Some(get(a)? - get(b)?);
        let durations = |name: &str, limit_s: f64| {
            let count = get(&format!("{name}_count"))?;
            let is_limit = |series: &str| {
                series.starts_with(name)
                    && label(series, "le").and_then(|le| le.parse::<f64>().ok()) >= Some(limit_s)
            };
            let (_, fast) = all.iter().find(|(series, _)| is_limit(series))?;
            Some(Durations { count, total_s: get(&format!("{name}_sum"))?, slow: count - fast })
        };
        let peers = |is_active: bool| {
            let matching = all.iter().filter(|(series, value)| {
                series.starts_with("etcd_network_active_peers{") && (*value >= 1.0) == is_active
            });
            matching
                .filter_map(|(series, _)| u64::from_str_radix(label(series, "Remote")?, 16).ok())
                .collect()
        };
        get("etcd_server_has_leader")?;
        Some(Self {
            syncs: durations("etcd_disk_wal_fsync_duration_seconds", thresholds::SYNC_S),
            commits: durations("etcd_disk_backend_commit_duration_seconds", thresholds::COMMIT_S),
            keys: get("etcd_debugging_mvcc_keys_total"),
            puts: get("etcd_mvcc_put_total"),
            leader_changes: get("etcd_server_leader_changes_seen_total"),
            pending_proposals: get("etcd_server_proposals_pending"),
            apply_lag: difference(
                "etcd_server_proposals_committed_total",
                "etcd_server_proposals_applied_total",
            ),
            open_files: get("process_open_fds"),
            max_files: get("process_max_fds"),
            memory_bytes: get("process_resident_memory_bytes"),
            new_leases: difference(
                "etcd_debugging_lease_granted_total",
                "etcd_debugging_lease_revoked_total",
            ),
            watchers: get("etcd_debugging_mvcc_watcher_total"),
            started_s: get("process_start_time_seconds"),
            disconnections: all
                .iter()
                .filter(|(series, _)| series.starts_with("etcd_network_disconnected_peers_total{"))
                .map(|(_, count)| count)
                .sum(),
            lost_peers: peers(false),
            connected_peers: peers(true),
        })
    }

    pub fn is_backlogged(&self) -> bool {
        self.pending_proposals > Some(thresholds::PENDING_PROPOSALS)
            || self.apply_lag > Some(thresholds::APPLY_LAG)
    }
}

fn label<'a>(series: &'a str, name: &str) -> Option<&'a str> {
    series.split_once(&format!("{name}=\""))?.1.split('"').next()
}

impl View {
    /// Whether the cluster serves, and all members that answer show that it has no keys.
    pub fn is_empty_cluster(&self) -> bool {
        let keys = |host| self.vitals.get(host)?.metrics()?.keys;
        self.quorum().holds()
            && self
                .cluster
                .serving()
                .all(|(host, status)| status.revision <= 1 || keys(host) == Some(0.0))
    }

    /// The number of keys in this member's metrics.
    pub fn reported_keys(&self, host: &HostName) -> Option<u64> {
        let keys = self.vitals.get(host)?.metrics()?.keys?;
        format!("{keys:.0}").parse().ok()
    }

    /// The cluster's age in seconds, if it still has its first leader. A new cluster begins in term 1,
    /// and each election raises the term.
    pub fn age_of_new_cluster(&self) -> Option<i64> {
        let (host, _) = self
            .cluster
            .serving()
            .find(|(_, status)| status.leader == status.member_id && status.raft_term == 2)?;
        let started_s: i64 =
            format!("{:.0}", self.vitals.get(host)?.metrics()?.started_s?).parse().ok()?;
        let offset_s = self.facts(host).map_or(0, |facts| facts.clock_offset_ms / 1000);
        Some((self.now + offset_s - started_s).max(0))
    }

    /// Whether the read took too long, apart from the way between this machine and the member.
    pub fn is_slow_read(&self, host: &HostName, read: &RaftRead) -> bool {
        let way_ms = self.cluster.status(host).map_or(0, |status| status.latency_us / 1000);
        match read {
            RaftRead::Answered { ms } => {
                ms.saturating_sub(way_ms) as f64 > thresholds::REQUEST_S * 1000.0
            }
            RaftRead::TimedOut { .. } => true,
            RaftRead::NotChecked { .. } => false,
        }
    }

    /// Whether a second sample is worth its time. Unless `is_deep`, the slowest 1% of the writes to disk
    /// don't count, as in the alerts.
    pub fn needs_second_sample(&self, host: &HostName, is_deep: bool) -> bool {
        let Some(Vitals { first, .. }) = self.vitals.get(host).filter(|_| self.is_led(host)) else {
            return false;
        };
        let share = if is_deep { 0.0 } else { 0.01 };
        let is_suspect = |metrics: &Metrics| {
            metrics.is_backlogged()
                || [metrics.syncs, metrics.commits]
                    .iter()
                    .flatten()
                    .any(|all| all.slow > all.count * share)
        };
        self.is_slow_read(host, &first.read) || first.metrics.as_ref().is_ok_and(is_suspect)
    }

    /// Whether the member answers, and knows a leader.
    pub fn is_led(&self, host: &HostName) -> bool {
        self.cluster.status(host).is_some_and(|status| status.leader != 0)
    }

    /// Whether the member knows a leader, but reads or writes through it time out.
    pub fn is_stalled(&self, host: &HostName) -> bool {
        let second = self.vitals.get(host).and_then(|vitals| vitals.second.as_ref());
        second.is_some_and(|sample| matches!(sample.read, RaftRead::TimedOut { .. }))
            || skipped_writes(self, host).is_some()
    }

    /// Like [`View::quorum`], but a stalled member isn't healthy. Remedies don't use this: a cluster
    /// that is only overloaded must never be rebuilt.
    pub fn working_quorum(&self) -> Quorum {
        let stalled = self.specs.keys().filter(|host| self.is_stalled(host)).count();
        let quorum = self.quorum();
        Quorum { healthy: quorum.healthy.saturating_sub(stalled), ..quorum }
    }

    /// Like [`View::has_quorum`], but false if every member that knows a leader is stalled.
    pub fn has_working_quorum(&self) -> Option<bool> {
        let working = self.working_quorum();
        match self.has_quorum()? {
            true if working.healthy == 0 => (working.unknown == 0).then_some(false),
            holds => Some(holds),
        }
    }
}
