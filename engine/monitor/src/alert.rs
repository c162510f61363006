//! The table of alerts. All expressions were checked against the metrics of real members, and `for`
//! is long enough for a restart or an election.

use runbook_model::thresholds;

use crate::remediation::{AlertRunbook, Remediation};

/// The members that `status` has found serving since Prometheus last reached them.
const ONLY_UNSCRAPED: &str = "(up{@} == 0 and on (member) runbook_etcd_member_up{@} == 1 unless max_over_time(timestamp(up{@} == 1)[30m:]) >= scalar(max(runbook_etcd_status_timestamp_seconds{@})))";

/// The targets whose members are no longer in the inventory that `status` reads.
const REMOVED: &str = "(up{@, member!=\"\"} and on () runbook_etcd_member_up{@} unless on (member) runbook_etcd_member_up{@})";

/// The prefix of the metrics of `runbook status`.
const OWN_PREFIX: &str = "runbook_etcd_";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertSeverity {
    /// Someone must act now.
    Critical,
    /// It can wait for working hours.
    Warning,
}

impl AlertSeverity {
    pub const fn name(self) -> &'static str {
        match self {
            AlertSeverity::Critical => "critical",
            AlertSeverity::Warning => "warning",
        }
    }
}

/// An alert, for every cluster.
#[derive(Clone, Copy, Debug)]
pub struct Alert {
    pub name: &'static str,
    pub severity: AlertSeverity,
    /// `@` stands for the cluster's selector: its job, or its name for metrics of `runbook status`.
    /// `$NAME` stands for one of the [`thresholds`], or for one of the expressions above.
    pub expr: &'static str,
    /// How long the expression must hold before the alert fires.
    pub r#for: &'static str,
    pub summary: &'static str,
    /// A Prometheus template.
    pub description: &'static str,
    pub remediation: Remediation,
}

impl Alert {
    /// Whether its labels come from the metrics of `runbook status`, and not from etcd's. The first
    /// metric in an expression decides that.
    pub fn uses_status_metrics(&self) -> bool {
        self.expr.split('@').next().is_some_and(ends_in_own_metric)
    }

    /// The expression with selectors such as `job="etcd"` and `cluster="prod"`.
    pub fn expression(&self, job: &str, cluster: &str) -> String {
        let whole =
            self.expr.replace("$ONLY_UNSCRAPED", ONLY_UNSCRAPED).replace("$REMOVED", REMOVED);
        let with_value =
            |text: String, (name, value): &(&str, f64)| text.replace(name, &value.to_string());
        let whole = thresholds::OF_ALERTS.iter().fold(whole, with_value);
        let with_selector = |part: &str| match part.strip_suffix('@') {
            Some(before) if ends_in_own_metric(before) => format!("{before}{cluster}"),
            Some(before) => format!("{before}{job}"),
            None => part.to_owned(),
        };
        whole.split_inclusive('@').map(with_selector).collect()
    }
}

/// `text` ends in the name of a metric, and its opening brace.
fn ends_in_own_metric(text: &str) -> bool {
    let name = text.rsplit([' ', '(']).next();
    name.is_some_and(|name| name.starts_with(OWN_PREFIX))
}

/// Every alert, grouped by subject.
pub const ALERTS: &[Alert] = &[
    // members and quorum
    Alert {
        name: "EtcdInsufficientMembers",
        severity: AlertSeverity::Critical,
        // A count of targets would be wrong after members were removed, or if Prometheus can't
        // scrape some. If it reaches none, only `status` can tell.
        expr: "max by (job, cluster) (etcd_server_has_leader{@}) == 0 or (max by (cluster) (runbook_etcd_has_quorum{@}) == 0 unless on () etcd_server_has_leader{@})",
        r#for: "2m",
        summary: "etcd has no quorum",
        description: "Cluster {{ $labels.cluster }}: no member that responds has a leader. The cluster has lost quorum and accepts no writes.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdNoLeader",
        severity: AlertSeverity::Critical,
        expr: "etcd_server_has_leader{@} == 0",
        r#for: "1m",
        summary: "etcd has no leader",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} ({{ $labels.instance }}) has no leader.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdSeveralLeaders",
        severity: AlertSeverity::Critical,
        expr: "sum by (job, cluster) (etcd_server_is_leader{@}) > 1",
        r#for: "2m",
        summary: "etcd has split into several clusters",
        description: "Cluster {{ $labels.cluster }}: {{ $value }} members are leaders at once. They no longer form one cluster, and their data is diverging.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdMemberDown",
        severity: AlertSeverity::Warning,
        expr: "up{@} == 0 unless $ONLY_UNSCRAPED unless $REMOVED",
        r#for: "3m",
        summary: "an etcd member is down, or can't be scraped",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} ({{ $labels.instance }}) doesn't respond to Prometheus. If it is down, the cluster tolerates one failure fewer.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdMemberNotScraped",
        severity: AlertSeverity::Warning,
        expr: "$ONLY_UNSCRAPED",
        r#for: "3m",
        summary: "Prometheus can't scrape a running etcd member",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} ({{ $labels.instance }}) serves, but Prometheus can't scrape it. Its Targets page has the error. After a new CA, it needs a new client certificate.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdTargetsOutdated",
        severity: AlertSeverity::Warning,
        expr: "max by (cluster, member) ($REMOVED or (runbook_etcd_member_up{@} == 1 and on () up{@, member!=\"\"} unless on (member) up{@}))",
        r#for: "30m",
        summary: "Prometheus doesn't scrape etcd's current members",
        description: "Cluster {{ $labels.cluster }}: {{ $labels.member }} is only in the inventory, or only among the targets. Generate the monitoring files again, and reload Prometheus.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdNotScraped",
        severity: AlertSeverity::Critical,
        // Unless `status` has seen quorum since. `for` waits for its next run.
        expr: "absent(etcd_server_has_leader{@}) unless on () (runbook_etcd_has_quorum{@} == 1 and on () time() - runbook_etcd_status_timestamp_seconds{@} < 360 unless on () max(max_over_time(timestamp(etcd_server_has_leader{@})[30m:])) >= on () max(runbook_etcd_status_timestamp_seconds{@}))",
        r#for: "6m",
        summary: "no metrics from an etcd cluster",
        description: "Prometheus gets no metrics from any member: the cluster is down, or Prometheus can't reach it.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdPeerUnreachable",
        severity: AlertSeverity::Warning,
        expr: "rate(etcd_network_peer_sent_failures_total{@}[5m]) > 0.01",
        r#for: "10m",
        summary: "etcd members can't reach each other",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} fails to send {{ $value | humanize }} messages per second to member ID {{ $labels.To }}.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdHighNumberOfLeaderChanges",
        severity: AlertSeverity::Warning,
        // Each member only counts the changes that it has seen, so take the highest count.
        expr: "max by (job, cluster) (increase(etcd_server_leader_changes_seen_total{@}[1h])) > $LEADER_CHANGES",
        r#for: "5m",
        summary: "etcd's leader changes often",
        description: "Cluster {{ $labels.cluster }}: the leader changed {{ $value | humanize }} times within an hour. Common causes are slow disks, a slow network and overloaded hosts.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdLearnerLeft",
        severity: AlertSeverity::Warning,
        expr: "etcd_server_is_learner{@, learner=\"\"} == 1",
        r#for: "1h",
        summary: "an etcd learner was never promoted",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} has been a learner for an hour.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdVersionsDiffer",
        severity: AlertSeverity::Warning,
        expr: "count by (job, cluster) (count by (job, cluster, server_version) (etcd_server_version{@})) > 1",
        r#for: "2h",
        summary: "etcd members run different versions",
        description: "Cluster {{ $labels.cluster }}: members run {{ $value }} different versions. An upgrade wasn't finished.",
        remediation: Remediation::Status,
    },
    // proposals
    Alert {
        name: "EtcdHighNumberOfFailedProposals",
        severity: AlertSeverity::Warning,
        expr: "increase(etcd_server_proposals_failed_total{@}[1h]) > 5",
        r#for: "5m",
        summary: "etcd writes are failing",
        description: "Cluster {{ $labels.cluster }}: {{ $value | humanize }} proposals failed on member {{ $labels.member }} within an hour. Common causes are elections and lost quorum.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdProposalsPending",
        severity: AlertSeverity::Warning,
        expr: "etcd_server_proposals_pending{@} > $PENDING_PROPOSALS",
        r#for: "5m",
        summary: "etcd writes are queuing up",
        description: "Cluster {{ $labels.cluster }}: {{ $value }} proposals are pending on member {{ $labels.member }}.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdApplyLag",
        severity: AlertSeverity::Warning,
        // At 5000 a member refuses writes: `etcdserver: too many requests`.
        expr: "etcd_server_proposals_committed_total{@} - etcd_server_proposals_applied_total{@} > $APPLY_LAG",
        r#for: "5m",
        summary: "an etcd member applies writes too slowly",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} is {{ $value }} entries behind the last commit. At 5000, it refuses writes.",
        remediation: Remediation::DeepStatus,
    },
    // requests
    Alert {
        name: "EtcdHighNumberOfFailedGRPCRequests",
        severity: AlertSeverity::Critical,
        expr: "sum by (job, cluster, instance, member, grpc_service, grpc_method) (rate(grpc_server_handled_total{@, grpc_type=\"unary\", grpc_method!=\"Defragment\", grpc_code=~\"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded\"}[5m])) / sum by (job, cluster, instance, member, grpc_service, grpc_method) (rate(grpc_server_handled_total{@, grpc_type=\"unary\", grpc_method!=\"Defragment\"}[5m])) > 0.05",
        r#for: "5m",
        summary: "etcd requests are failing",
        description: "Cluster {{ $labels.cluster }}: {{ $value | humanizePercentage }} of {{ $labels.grpc_method }} requests fail on member {{ $labels.member }}.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdGRPCRequestsSlow",
        severity: AlertSeverity::Warning,
        // Members only report durations with ETCD_METRICS=extensive. Maintenance calls are expected
        // to be slow.
        expr: "histogram_quantile(0.99, sum by (job, cluster, instance, member, grpc_method, le) (rate(grpc_server_handling_seconds_bucket{@, grpc_type=\"unary\", grpc_method!~\"Defragment|Compact|Hash|HashKV|MoveLeader\"}[5m]))) > $REQUEST_S",
        r#for: "10m",
        summary: "etcd requests are slow",
        description: "Cluster {{ $labels.cluster }}: the slowest 1% of {{ $labels.grpc_method }} requests take {{ $value | humanizeDuration }} on member {{ $labels.member }}.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdHighPeerRTT",
        severity: AlertSeverity::Warning,
        expr: "histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{@}[5m])) > 0.15",
        r#for: "10m",
        summary: "the network between etcd members is slow",
        description: "Cluster {{ $labels.cluster }}: the slowest 1% of round trips from member {{ $labels.member }} to member ID {{ $labels.To }} take {{ $value | humanizeDuration }}.",
        remediation: Remediation::DeepStatus,
    },
    // disk
    Alert {
        name: "EtcdHighFsyncDurations",
        severity: AlertSeverity::Warning,
        expr: "histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{@}[5m])) > $SYNC_S",
        r#for: "5m",
        summary: "the disk for etcd's WAL is slow",
        description: "Cluster {{ $labels.cluster }}: the slowest 1% of fsyncs of the WAL take {{ $value | humanizeDuration }} on member {{ $labels.member }}.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdHighCommitDurations",
        severity: AlertSeverity::Warning,
        expr: "histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{@}[5m])) > $COMMIT_S",
        r#for: "10m",
        summary: "the disk for etcd's database is slow",
        description: "Cluster {{ $labels.cluster }}: the slowest 1% of commits to the database take {{ $value | humanizeDuration }} on member {{ $labels.member }}.",
        remediation: Remediation::DeepStatus,
    },
    // space; a negative quota means no limit
    Alert {
        name: "EtcdNoSpace",
        severity: AlertSeverity::Critical,
        // etcd's metric of alarms counts them, and isn't reset when they are cleared. A `Txn` may only
        // read, so its success doesn't end the alert. Unlike a range of one minute, the offset
        // also works with one scrape per minute. The last part keeps old refusals from raising the alert
        // again when clients go idle after the cure.
        expr: "sum by (job, cluster, instance, member) (increase(grpc_server_handled_total{@, grpc_code=\"ResourceExhausted\", grpc_method=~\"Put|Txn|LeaseGrant\"}[5m])) > 0 unless on () (grpc_server_handled_total{@, grpc_code=\"OK\", grpc_method=~\"Put|LeaseGrant\"} > 0) != grpc_server_handled_total{@} offset 1m unless on () (increase(grpc_server_handled_total{@, grpc_code=\"OK\", grpc_method=~\"Put|LeaseGrant\"}[5m]) > 0 unless on () grpc_server_handled_total{@, grpc_code=\"ResourceExhausted\", grpc_method=~\"Put|Txn|LeaseGrant\"} != grpc_server_handled_total{@} offset 1m)",
        r#for: "1m",
        summary: "etcd refuses writes, probably for lack of space",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} refuses writes. It is probably over its quota (NOSPACE).",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdCorrupt",
        severity: AlertSeverity::Critical,
        expr: "max by (job, cluster, instance, member) (etcd_debugging_server_alarms{@, alarm_type=\"CORRUPT\"}) > 0",
        r#for: "0s",
        summary: "etcd members have different data",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} reports a CORRUPT alarm. The members' data differs.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdDatabaseQuotaLowSpace",
        severity: AlertSeverity::Critical,
        expr: "etcd_mvcc_db_total_size_in_bytes{@} / (etcd_server_quota_backend_bytes{@} > 0) > 0.95",
        r#for: "5m",
        summary: "the etcd database is nearly full",
        description: "Cluster {{ $labels.cluster }}: the database of member {{ $labels.member }} takes {{ $value | humanizePercentage }} of its quota. At 100%, etcd refuses writes.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdBackendQuotaLowSpace",
        severity: AlertSeverity::Warning,
        expr: "etcd_mvcc_db_total_size_in_bytes{@} / (etcd_server_quota_backend_bytes{@} > 0) > $QUOTA",
        r#for: "5m",
        summary: "the etcd database is filling up",
        description: "Cluster {{ $labels.cluster }}: the database of member {{ $labels.member }} takes {{ $value | humanizePercentage }} of its quota.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdExcessiveDatabaseGrowth",
        severity: AlertSeverity::Warning,
        expr: "predict_linear(etcd_mvcc_db_total_size_in_bytes{@}[4h], 4 * 3600) > (etcd_server_quota_backend_bytes{@} > 0)",
        r#for: "10m",
        summary: "the etcd database will be full within four hours",
        description: "Cluster {{ $labels.cluster }}: at its current growth, the database of member {{ $labels.member }} reaches {{ $value | humanize1024 }}B in four hours, more than its quota.",
        remediation: Remediation::LargestKeys,
    },
    Alert {
        name: "EtcdDatabaseHighFragmentationRatio",
        severity: AlertSeverity::Warning,
        // Below 100 MiB, there is little to free.
        expr: "etcd_mvcc_db_total_size_in_use_in_bytes{@} / etcd_mvcc_db_total_size_in_bytes{@} < 0.5 and etcd_mvcc_db_total_size_in_bytes{@} > 104857600",
        r#for: "10m",
        summary: "half of the etcd database is empty",
        description: "Cluster {{ $labels.cluster }}: only {{ $value | humanizePercentage }} of the database of member {{ $labels.member }} is in use. Defragment it to free the rest.",
        remediation: Remediation::Exec(AlertRunbook::Maintain),
    },
    // process
    Alert {
        name: "EtcdFileDescriptorsExhausted",
        severity: AlertSeverity::Warning,
        expr: "process_open_fds{@} / process_max_fds{@} > $FILE_DESCRIPTORS",
        r#for: "10m",
        summary: "etcd is running out of file descriptors",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} uses {{ $value | humanizePercentage }} of its file descriptors (LimitNOFILE of its unit).",
        remediation: Remediation::Status,
    },
    // metrics of `runbook status`
    Alert {
        name: "EtcdFinding",
        severity: AlertSeverity::Critical,
        // These two cover every cause. `for` lets a second run of `status` confirm it.
        expr: "runbook_etcd_finding{@, severity=\"critical\"} == 1",
        r#for: "6m",
        summary: "etcd's clients get wrong data, or can't write",
        description: "Cluster {{ $labels.cluster }}: `status` has found {{ $labels.cause }}{{ with $labels.member }} on member {{ . }}{{ end }}.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdFinding",
        severity: AlertSeverity::Warning,
        // Runs stop members and hold the lock for a while.
        expr: "runbook_etcd_finding{@, severity=\"warning\"} == 1",
        r#for: "30m",
        summary: "something is wrong with etcd",
        description: "Cluster {{ $labels.cluster }}: `status` has found {{ $labels.cause }}{{ with $labels.member }} on member {{ . }}{{ end }}.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdCertificateExpires",
        severity: AlertSeverity::Critical,
        expr: "runbook_etcd_certificate_not_after_timestamp_seconds{@, certificate!=\"ca\"} - time() < 7 * 86400",
        r#for: "10m",
        summary: "an etcd certificate expires within a week",
        description: "Cluster {{ $labels.cluster }}: the {{ $labels.certificate }} certificate{{ with $labels.member }} of member {{ . }}{{ end }} expires in {{ $value | humanizeDuration }}. After that, connections will fail.",
        remediation: Remediation::Exec(AlertRunbook::RotateCerts),
    },
    Alert {
        name: "EtcdCertificateExpires",
        severity: AlertSeverity::Warning,
        // The default of `rotate-certs`, so that it renews every certificate that fires this alert.
        expr: "runbook_etcd_certificate_not_after_timestamp_seconds{@, certificate!=\"ca\"} - time() < 30 * 86400",
        r#for: "10m",
        summary: "an etcd certificate expires within a month",
        description: "Cluster {{ $labels.cluster }}: the {{ $labels.certificate }} certificate{{ with $labels.member }} of member {{ . }}{{ end }} expires in {{ $value | humanizeDuration }}.",
        remediation: Remediation::Exec(AlertRunbook::RotateCerts),
    },
    Alert {
        name: "EtcdCaExpires",
        severity: AlertSeverity::Warning,
        // No certificate outlives the CA, and replacing it involves every client.
        expr: "min by (cluster) (runbook_etcd_certificate_not_after_timestamp_seconds{@, certificate=\"ca\"}) - time() < 90 * 86400",
        r#for: "10m",
        summary: "etcd's CA expires within three months",
        description: "Cluster {{ $labels.cluster }}: the CA expires in {{ $value | humanizeDuration }}, and so do all certificates it issued.",
        remediation: Remediation::Exec(AlertRunbook::RotateCa),
    },
    Alert {
        name: "EtcdClientCertificateExpires",
        severity: AlertSeverity::Warning,
        expr: "runbook_etcd_client_certificate_not_after_timestamp_seconds{@} - time() < 30 * 86400",
        r#for: "10m",
        summary: "the certificate of an etcd client expires within a month",
        description: "Cluster {{ $labels.cluster }}: the certificate of {{ $labels.client }} expires in {{ $value | humanizeDuration }}.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdAlarm",
        severity: AlertSeverity::Critical,
        expr: "runbook_etcd_alarm{@} == 1",
        r#for: "0s",
        summary: "etcd raised an alarm",
        description: "Cluster {{ $labels.cluster }}: member {{ $labels.member }} has an active {{ $labels.alarm }} alarm.",
        remediation: Remediation::Repair,
    },
    Alert {
        name: "EtcdBackupTooOld",
        severity: AlertSeverity::Warning,
        expr: "time() - runbook_etcd_backup_timestamp_seconds{@} > scalar(max(runbook_etcd_backup_age_limit_seconds{@}) or vector(26 * 3600))",
        r#for: "10m",
        summary: "etcd has no recent backup",
        description: "Cluster {{ $labels.cluster }}: {{ if gt $value 1e9 }}there is no backup{{ else }}the newest backup is {{ $value | humanizeDuration }} old{{ end }}.",
        remediation: Remediation::Exec(AlertRunbook::Backup),
    },
    Alert {
        name: "EtcdBackupStoreUnreadable",
        severity: AlertSeverity::Warning,
        expr: "runbook_etcd_backup_store_readable{@} == 0",
        r#for: "10m",
        summary: "etcd's backups can't be read",
        description: "Cluster {{ $labels.cluster }}: the backup store can't be read, so a restore would fail, and the age of the newest backup is unknown.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdBackupFailed",
        severity: AlertSeverity::Warning,
        expr: "runbook_etcd_backup_failed{@} == 1",
        r#for: "10m",
        summary: "etcd's last backup failed",
        description: "Cluster {{ $labels.cluster }}: the last attempt to take a backup failed.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdBackupDataDiffers",
        severity: AlertSeverity::Critical,
        // `status` only compares small databases by itself.
        expr: "runbook_etcd_backup_data_differs{@} == 1",
        r#for: "0s",
        summary: "etcd's last backup found different data",
        description: "Cluster {{ $labels.cluster }}: the members' data differed at the last backup. After the repair, take a backup.",
        remediation: Remediation::DeepStatus,
    },
    Alert {
        name: "EtcdBackupUnproven",
        severity: AlertSeverity::Warning,
        // A weekly rehearsal may be a day late.
        expr: "time() - runbook_etcd_backup_proven_timestamp_seconds{@} > 8 * 86400",
        r#for: "10m",
        summary: "etcd's backups haven't been rehearsed recently",
        description: "Cluster {{ $labels.cluster }}: {{ if gt $value 1e9 }}no rehearsal has restored a backup{{ else }}a rehearsal last restored a backup {{ $value | humanizeDuration }} ago{{ end }}.",
        remediation: Remediation::Rehearse,
    },
    Alert {
        name: "EtcdScheduleFailed",
        severity: AlertSeverity::Warning,
        expr: "runbook_etcd_schedule_failed{@} == 1",
        r#for: "10m",
        summary: "a scheduled command for etcd failed",
        description: "Cluster {{ $labels.cluster }}: the last run of the schedule {{ $labels.schedule }} failed.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdStatusOld",
        severity: AlertSeverity::Warning,
        // Old, missing, or from a clock that is ahead. The next alert is for a cluster that
        // was never checked.
        expr: "abs(time() - max by (cluster) (last_over_time(runbook_etcd_status_timestamp_seconds{@}[7d]))) > 1800",
        r#for: "5m",
        summary: "etcd's certificates and alarms are no longer monitored",
        description: "Cluster {{ $labels.cluster }}: the last output of `runbook status` is {{ $value | humanizeDuration }} old. Its timer has stopped or is failing, or its file isn't collected.",
        remediation: Remediation::Status,
    },
    Alert {
        name: "EtcdBackupsNotMonitored",
        severity: AlertSeverity::Warning,
        // Without these metrics, the alerts above would be silent forever.
        expr: "absent(last_over_time(runbook_etcd_status_timestamp_seconds{@}[7d]))",
        r#for: "1h",
        summary: "etcd's backups and certificates aren't monitored",
        description: "Prometheus has no metrics of `runbook status`, so no alert would notice missing backups, expiring certificates or corrupt data. Set up its timer and node_exporter, as the guide to monitoring describes.",
        remediation: Remediation::Status,
    },
];
