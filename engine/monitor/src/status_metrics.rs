//! Writes the result of `runbook status` for node_exporter's textfile collector.
//!
//! It covers what etcd's own metrics don't: certificate expiry, backups and, up to 3.5,
//! alarms.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use runbook_diagnosis::diagnose;
use runbook_model::cluster::{MemberProbe, MemberStatus};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::quorum::quorum;
use runbook_model::view::View;
use runbook_pki::{certificates, inspect, inspect_der};

use crate::alert::AlertSeverity;
use crate::backup_status::BackupStatus;

/// These alarms are always reported, with value 0 while they aren't active.
const ALARMS: [&str; 2] = ["NOSPACE", "CORRUPT"];

/// Every metric, in output order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    StatusTimestamp,
    MemberUp,
    Voters,
    HealthyVoters,
    Quorum,
    HasQuorum,
    Alarm,
    CertificateExpiry,
    ClientCertificateExpiry,
    DbSize,
    DbSizeInUse,
    Quota,
    BackupTimestamp,
    BackupAgeLimit,
    BackupSize,
    BackupFailed,
    BackupDataDiffers,
    BackupStoreReadable,
    BackupProven,
    RestoreEstimate,
    ScheduleFailed,
    Findings,
    Finding,
}

impl Metric {
    pub const ALL: [Metric; 23] = [
        Metric::StatusTimestamp,
        Metric::MemberUp,
        Metric::Voters,
        Metric::HealthyVoters,
        Metric::Quorum,
        Metric::HasQuorum,
        Metric::Alarm,
        Metric::CertificateExpiry,
        Metric::ClientCertificateExpiry,
        Metric::DbSize,
        Metric::DbSizeInUse,
        Metric::Quota,
        Metric::BackupTimestamp,
        Metric::BackupAgeLimit,
        Metric::BackupSize,
        Metric::BackupFailed,
        Metric::BackupDataDiffers,
        Metric::BackupStoreReadable,
        Metric::BackupProven,
        Metric::RestoreEstimate,
        Metric::ScheduleFailed,
        Metric::Findings,
        Metric::Finding,
    ];

    pub const fn name(self) -> &'static str {
        self.name_and_help().0
    }

    // One arm per metric.
    #[allow(clippy::too_many_lines)]
    const fn name_and_help(self) -> (&'static str, &'static str) {
        match self {
            Metric::StatusTimestamp => {
                ("runbook_etcd_status_timestamp_seconds", "Time of the last cluster check.")
            }
            Metric::MemberUp => ("runbook_etcd_member_up", "Whether the member answered."),
            Metric::Voters => (
                "runbook_etcd_voters",
                "Voting members; if no member responds, the members in the inventory.",
            ),
            Metric::HealthyVoters => {
                ("runbook_etcd_healthy_voters", "Voting members that respond and have a leader.")
            }
            Metric::Quorum => ("runbook_etcd_quorum", "Healthy voting members needed for writes."),
            Metric::HasQuorum => (
                "runbook_etcd_has_quorum",
                "Whether the cluster has quorum; also 0 if members belong to different clusters; absent if too few could be checked.",
            ),
            Metric::Alarm => (
                "runbook_etcd_alarm",
                "Whether this member has raised an alarm that is still active.",
            ),
            Metric::CertificateExpiry => (
                "runbook_etcd_certificate_not_after_timestamp_seconds",
                "When the certificate expires. server: as served, or the file on the host; peer and ca: the files on the host; client: the file on the control node.",
            ),
            Metric::DbSize => ("runbook_etcd_db_size_bytes", "Size of the database file."),
            Metric::DbSizeInUse => {
                ("runbook_etcd_db_size_in_use_bytes", "Size of the database file that is in use.")
            }
            Metric::Quota => (
                "runbook_etcd_quota_bytes",
                "Database quota, if the member reports it (3.6 and later) or the inventory sets one.",
            ),
            Metric::BackupTimestamp => (
                "runbook_etcd_backup_timestamp_seconds",
                "When the newest backup was taken; 0 if there is none.",
            ),
            Metric::BackupFailed => (
                "runbook_etcd_backup_failed",
                "Whether the last backup failed, and there is no newer one; missing if that is unknown.",
            ),
            Metric::BackupStoreReadable => (
                "runbook_etcd_backup_store_readable",
                "Whether the newest backups in the store can be read.",
            ),
            Metric::BackupProven => (
                "runbook_etcd_backup_proven_timestamp_seconds",
                "When a rehearsal from this control node last restored a backup; 0 if none has.",
            ),
            Metric::RestoreEstimate => (
                "runbook_etcd_restore_estimate_seconds",
                "How long the rehearsed steps of a restore take, rounded up.",
            ),
            Metric::ClientCertificateExpiry => (
                "runbook_etcd_client_certificate_not_after_timestamp_seconds",
                "When a certificate that `client-certificate` has issued expires.",
            ),
            Metric::BackupAgeLimit => (
                "runbook_etcd_backup_age_limit_seconds",
                "How old the newest backup may get, by its schedule.",
            ),
            Metric::BackupSize => {
                ("runbook_etcd_backup_size_bytes", "Size of the newest backup's snapshot.")
            }
            Metric::BackupDataDiffers => (
                "runbook_etcd_backup_data_differs",
                "Whether the members' data differed when this user last took a backup.",
            ),
            Metric::ScheduleFailed => (
                "runbook_etcd_schedule_failed",
                "Whether the last run of a timer, other than a backup's, failed.",
            ),
            Metric::Findings => ("runbook_etcd_findings", "How many things are wrong."),
            Metric::Finding => (
                "runbook_etcd_finding",
                "1 for each thing that is wrong, by cause; the member is empty if it is the whole cluster. It is critical if it harms clients.",
            ),
        }
    }
}

/// Label names and values, in output order.
type Labels = Vec<(&'static str, String)>;
/// Sorted, and without duplicates.
type Samples = BTreeMap<(Metric, Labels), i128>;

/// The result of `runbook status` in Prometheus' text format. `client_certificates` are those of
/// the control host (PEM). Both they and `backups` are by cluster.
pub fn status_metrics(
    view: &View,
    client_certificates: &BTreeMap<String, String>,
    backups: &BTreeMap<String, BackupStatus>,
) -> String {
    StatusSamples::of(view, client_certificates, backups).text()
}

/// The samples of one or more clusters. A document may describe each metric only once, so the texts
/// of several clusters can't just be joined.
#[derive(Clone, Debug, Default)]
pub struct StatusSamples {
    samples: Samples,
    /// For the clusters of a fleet: whether `status` got as far as asking their members.
    examined: BTreeMap<String, bool>,
}

impl StatusSamples {
    /// See [`status_metrics`].
    pub fn of(
        view: &View,
        client_certificates: &BTreeMap<String, String>,
        backups: &BTreeMap<String, BackupStatus>,
    ) -> Self {
        Self { samples: samples_of(view, client_certificates, backups), examined: BTreeMap::new() }
    }

    /// Adds a certificate that was issued to a client.
    pub fn add_client_certificate(&mut self, cluster: &str, client: &str, not_after: i64) {
        let labels = vec![("cluster", cluster.to_owned()), ("client", client.to_owned())];
        let key = (Metric::ClientCertificateExpiry, labels);
        self.samples.insert(key, not_after.into());
    }

    /// Adds a cluster of a fleet. It has no samples if its inventory can't be used.
    pub fn add_cluster(&mut self, name: &str, found: Option<Self>) {
        self.examined.insert(name.to_owned(), found.is_some());
        self.samples.extend(found.unwrap_or_default().samples);
    }

    pub fn text(&self) -> String {
        const NAME: &str = "runbook_fleet_cluster_examined";
        let mut out = to_text(&self.samples);
        if !self.examined.is_empty() {
            let help =
                "0 if the cluster has no other metrics, because its inventory can't be used.";
            let _ = writeln!(out, "# HELP {NAME} {help}\n# TYPE {NAME} gauge");
        }
        for (cluster, is_examined) in &self.examined {
            let cluster = escape_label(cluster);
            let value = u8::from(*is_examined);
            let _ = writeln!(out, "{NAME}{{cluster=\"{cluster}\"}} {value}");
        }
        out
    }
}

fn samples_of(
    view: &View,
    client_certificates: &BTreeMap<String, String>,
    backups: &BTreeMap<String, BackupStatus>,
) -> Samples {
    let mut samples = Samples::new();
    let clusters: BTreeSet<&str> = view.specs.values().map(|s| s.cluster.as_str()).collect();
    for cluster in clusters {
        let specs: BTreeMap<_, _> = view
            .specs
            .iter()
            .filter(|(_, spec)| spec.cluster == cluster)
            .map(|(host, spec)| (host.clone(), spec.clone()))
            .collect();
        let mut exporter = ClusterExporter { cluster, view, specs: &specs, samples: &mut samples };
        exporter.add_cluster(client_certificates.get(cluster));
        for (metric, value) in backups.get(cluster).into_iter().flat_map(|b| b.samples()) {
            exporter.add(metric, &[], value);
        }
        for (name, failure) in backups.get(cluster).into_iter().flat_map(|b| &b.schedules) {
            let labels = [("schedule", name.as_str())];
            exporter.add(Metric::ScheduleFailed, &labels, failure.is_some().into());
        }
        for (host, spec) in &specs {
            exporter.add_member(host, spec);
        }
        exporter.add_alarms();
    }
    samples
}

/// Collects the samples of one cluster.
struct ClusterExporter<'a> {
    cluster: &'a str,
    /// Of all clusters.
    view: &'a View,
    /// The cluster's members.
    specs: &'a BTreeMap<HostName, MemberSpec>,
    samples: &'a mut Samples,
}

impl<'a> ClusterExporter<'a> {
    /// Adds a sample with these labels, after the label `cluster`.
    fn add(&mut self, metric: Metric, labels: &[(&'static str, &str)], value: i128) {
        let mut all = vec![("cluster", self.cluster.to_owned())];
        all.extend(labels.iter().map(|(name, value)| (*name, (*value).to_owned())));
        self.samples.insert((metric, all), value);
    }

    /// The status of the cluster's members that answer.
    fn serving(&self) -> impl Iterator<Item = (&'a HostName, &'a MemberStatus)> + use<'a> {
        let specs = self.specs;
        let serving = self.view.cluster.serving();
        serving.filter(move |(host, _)| specs.contains_key(*host))
    }

    /// The view, without other clusters.
    fn cluster_view(&self) -> View {
        let mut view = self.view.clone();
        view.specs.clone_from(self.specs);
        let members = &mut view.cluster.members;
        members.retain(|host, _| self.specs.contains_key(host));
        view
    }

    fn add_cluster(&mut self, client_certificate: Option<&String>) {
        let view = self.cluster_view();
        let seen = view.working_quorum();
        self.add(Metric::StatusTimestamp, &[], i128::from(self.view.now));
        self.add(Metric::Voters, &[], to_i128(seen.voters));
        self.add(Metric::HealthyVoters, &[], to_i128(seen.healthy));
        self.add(Metric::Quorum, &[], to_i128(quorum(seen.voters)));
        if let Some(holds) = view.has_working_quorum() {
            self.add(Metric::HasQuorum, &[], i128::from(holds));
        }
        let findings = diagnose(&view);
        self.add(Metric::Findings, &[], to_i128(findings.len()));
        for finding in findings {
            let severity = if finding.harms_clients(&view) {
                AlertSeverity::Critical
            } else {
                AlertSeverity::Warning
            };
            let spec = finding.host.and_then(|host| view.specs.get(&host));
            let member = ("member", spec.map_or("", |spec| spec.name.as_str()));
            self.add(
                Metric::Finding,
                &[member, ("cause", finding.cause.name()), ("severity", severity.name())],
                1,
            );
        }
        if let Some(expiry) = client_certificate.and_then(|pem| Some(inspect(pem).ok()?.not_after))
        {
            let labels = [("certificate", "client")];
            self.add(Metric::CertificateExpiry, &labels, expiry.into());
        }
    }

    fn add_member(&mut self, host: &HostName, spec: &MemberSpec) {
        let status = match self.view.cluster.members.get(host) {
            Some(MemberProbe::Serving(status)) => Some(status.as_ref()),
            _ => None,
        };
        let member = ("member", spec.name.as_str());
        self.add(Metric::MemberUp, &[member], i128::from(status.is_some()));
        if let Some(quota) = self.view.quota(host) {
            self.add(Metric::Quota, &[member], quota.into());
        }
        if let Some(status) = status {
            self.add(Metric::DbSize, &[member], status.db_size.into());
            self.add(Metric::DbSizeInUse, &[member], status.db_size_in_use.into());
        }
        for (certificate, expiry) in self.certificate_expiries(host, spec, status) {
            let labels = [member, ("certificate", certificate)];
            self.add(Metric::CertificateExpiry, &labels, expiry.into());
        }
    }

    /// When a member's certificates expire. An expired one can't be read from a TLS connection, so
    /// the file is used instead.
    fn certificate_expiries(
        &self,
        host: &HostName,
        spec: &MemberSpec,
        status: Option<&MemberStatus>,
    ) -> Vec<(&'static str, i64)> {
        let pem = |name: &str| {
            let facts = self.view.facts(host)?;
            facts.certificates.get(&spec.pki_file(&format!("{name}.crt")))
        };
        let leaf = |name| inspect(pem(name)?).ok();
        let server = leaf("server");
        let peer = leaf("peer");
        let served = status.and_then(|s| s.certificate_not_after);
        // The file may hold several CAs; of two with the same name, use the one that expires last.
        let issuer = server.as_ref().or(peer.as_ref()).map(|leaf| &leaf.issuer);
        let ca = pem("ca").and_then(|pem| {
            let bundle = certificates(pem).ok()?;
            let infos = bundle.iter().filter_map(|der| inspect_der(der).ok());
            let issuers = infos.filter(|info| Some(&info.subject) == issuer);
            issuers.map(|info| info.not_after).max()
        });
        [
            ("server", served.or(server.map(|leaf| leaf.not_after))),
            ("peer", peer.map(|leaf| leaf.not_after)),
            ("ca", ca),
        ]
        .into_iter()
        .filter_map(|(name, expiry)| Some((name, expiry?)))
        .collect()
    }

    /// Alarms by the member that raised them, no matter which member reported them.
    fn add_alarms(&mut self) {
        let specs = self.specs;
        let names: BTreeMap<u64, &str> = self
            .serving()
            .filter_map(|(host, s)| Some((s.member_id, specs.get(host)?.name.as_str())))
            .collect();
        for name in names.values() {
            for alarm in ALARMS {
                self.add(Metric::Alarm, &[("member", *name), ("alarm", alarm)], 0);
            }
        }
        for alarm in self.serving().flat_map(|(_, s)| &s.alarms) {
            let name = names.get(&alarm.member_id).map(|name| (*name).to_owned());
            let member = name
                .or_else(|| self.listed_name(alarm.member_id))
                .unwrap_or_else(|| format!("{:x}", alarm.member_id));
            let labels = [("member", member.as_str()), ("alarm", alarm.kind.as_str())];
            self.add(Metric::Alarm, &labels, 1);
        }
    }

    /// The name of a member that didn't answer, as the others list it.
    fn listed_name(&self, id: u64) -> Option<String> {
        let lists = self.serving().filter_map(|(_, s)| s.members.as_ref());
        let member = lists.flatten().find(|m| m.id == id && !m.name.is_empty());
        member.map(|m| m.name.clone())
    }
}

fn to_i128(count: usize) -> i128 {
    i128::try_from(count).unwrap_or(i128::MAX)
}

fn to_text(samples: &Samples) -> String {
    let mut out = String::new();
    let mut last = None;
    for ((metric, labels), value) in samples {
        let (name, help) = metric.name_and_help();
        if last.replace(*metric) != Some(*metric) {
            let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        }
        let labels: Vec<_> = labels
            .iter()
            .map(|(label, value)| format!("{label}=\"{}\"", escape_label(value)))
            .collect();
        let _ = writeln!(out, "{name}{{{}}} {value}", labels.join(","));
    }
    out
}

fn escape_label(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
