//! The etcd member of a host: `etcd_*` variables, their defaults, and their validation.

mod backup_settings;
mod limits;
mod reader;

use std::collections::{BTreeSet, HashMap};

use runbook_model::host::{Connection, HostName, MemberSpec, Transport};

use crate::connection::Overrides;
use crate::inventory::{Inventory, unknown_host};
use crate::problem::{Errors, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::text::{nearest, printable};
use crate::var_reader::VarReader;
use reader::MemberReader;

pub use backup_settings::BackupSettings;

/// Every `etcd_*` variable that is read, and those for directories on the control host.
pub const VARIABLES: [&str; 34] = [
    "backup_identity",
    "backup_keep",
    "backup_recipients",
    "backup_signers",
    "backup_passphrase_file",
    "backup_signing_key",
    "backup_store",
    "etcd_address",
    "etcd_archive",
    "etcd_archive_sha256",
    "etcd_bin_dir",
    "etcd_client_cert",
    "etcd_client_key",
    "etcd_client_port",
    "etcd_cluster",
    "etcd_config",
    "etcd_data_dir",
    "etcd_extra",
    "etcd_install",
    "etcd_name",
    "etcd_password_file",
    "etcd_peer_address",
    "etcd_peer_port",
    "etcd_peer_scheme",
    "etcd_pki_dir",
    "etcd_quota_bytes",
    "etcd_scheme",
    "etcd_service_manager",
    "etcd_unit",
    "etcd_user",
    "etcd_username",
    "etcd_version",
    "etcd_wal_dir",
    "pki_dir",
];

impl Inventory {
    /// The member on a host, for the cluster of `group`. The error lists every invalid variable.
    pub fn member_spec(
        &self,
        host: &HostName,
        group: &str,
        overrides: &Overrides,
    ) -> Result<MemberSpec, Errors> {
        let Some(location) = self.location_of(host) else {
            return Err(unknown_host(host).into());
        };
        let (connection, mut problems) = match self.connection(host, overrides) {
            Ok(connection) => (connection, Vec::new()),
            // Read the member's own variables anyway, to report all errors at once.
            Err(errors) => (self.placeholder_connection(host), errors.into_problems()),
        };
        let mut reader = MemberReader {
            vars: VarReader::new(self, host),
            host_location: location,
            is_local: connection.transport == Transport::Local,
        };
        let spec = reader.read(group, &connection);
        problems.extend(reader.vars.problems);
        let installed = self.installed.get(host).cloned();
        Errors::unless_empty(problems, installed.unwrap_or(spec))
    }

    /// A valid placeholder for an invalid connection.
    fn placeholder_connection(&self, host: &HostName) -> Connection {
        let is_local = self
            .var(host, "ansible_connection")
            .is_some_and(|v| v.value == "local");
        let transport = if is_local {
            Transport::Local
        } else {
            Transport::Ssh
        };
        Connection {
            transport,
            address: "unknown".into(),
            ..Connection::default()
        }
    }

    /// Warnings from the sources, and about the connections and members of these hosts, without
    /// duplicates.
    pub fn warnings_for(&self, hosts: &[HostName]) -> Vec<Problem> {
        let mut warnings = self.warnings().to_vec();
        for host in hosts {
            warnings.extend(self.connection_warnings(host));
            warnings.extend(self.member_warnings(host));
        }
        without_duplicates(warnings)
    }

    /// The clusters that have a member on a host: that of `group`, and those of other groups with
    /// `etcd` in their names.
    pub fn clusters_on(&self, host: &HostName, group: &str) -> BTreeSet<String> {
        let groups = self.groups_of(host);
        let mut groups = groups
            .filter(|name| *name == group || name.to_lowercase().contains("etcd"))
            .peekable();
        let cluster = self
            .var(host, "etcd_cluster")
            .and_then(|v| v.value.as_str());
        match cluster.filter(|_| groups.peek().is_some()) {
            Some(name) => BTreeSet::from([name.to_owned()]),
            None => groups
                .map(|name| self.cluster_of(name).to_owned())
                .collect(),
        }
    }

    /// The members of a group, which may be empty, but must exist. No two may have the same name or
    /// URL, or the same directory on one machine.
    pub fn members_of(
        &self,
        group: &str,
        overrides: &Overrides,
    ) -> Result<Vec<MemberSpec>, Errors> {
        let Some(hosts) = self.hosts_of(group) else {
            let kind = ProblemKind::UndefinedChild {
                child: printable(group),
                suggestion: nearest(group, self.groups()),
            };
            return Err(Problem::new(kind, Location::without_text("the inventory")).into());
        };
        let (mut specs, mut problems) = (Vec::new(), Vec::new());
        for host in &hosts {
            match self.member_spec(host, group, overrides) {
                Ok(spec) => specs.push(spec),
                Err(errors) => problems.extend(errors.into_problems()),
            }
        }
        let mut unique = without_duplicates(problems);
        unique.extend(self.find_clashes(&specs, overrides));
        Errors::unless_empty(unique, specs)
    }

    fn find_clashes(&self, specs: &[MemberSpec], overrides: &Overrides) -> Vec<Problem> {
        let mut seen: HashMap<(String, &str), &MemberSpec> = HashMap::new();
        let mut found = Vec::new();
        for spec in specs {
            let Ok(connection) = self.connection(&spec.host, overrides) else {
                continue;
            };
            let machine = match connection.transport {
                Transport::Local => "local".to_owned(),
                Transport::Ssh => {
                    format!("{}:{}", connection.address, connection.port.unwrap_or(22))
                }
            };
            let claims = [
                (spec.name.clone(), "member name"),
                (spec.client_url(), "client URL"),
                (spec.peer_url(), "peer URL"),
                (format!("{machine}{}", spec.data_dir), "data directory"),
                (format!("{machine}{}", spec.config), "configuration file"),
            ];
            for (value, what) in claims {
                if let Some(other) = seen.insert((value, what), spec)
                    && let Some(location) = self.location_of(&spec.host)
                {
                    found.push(Problem::new(
                        ProblemKind::Clash {
                            first: other.host.to_string(),
                            second: spec.host.to_string(),
                            what: what.to_owned(),
                        },
                        location.clone(),
                    ));
                }
            }
        }
        found
    }

    /// Whether the inventory is also kubespray's, which has `etcd_*` variables of its own. Those for
    /// names and addresses are used for members that aren't installed yet.
    pub(crate) fn is_kubespray(&self, host: &HostName) -> bool {
        let names = ["etcd_deployment_type", "etcd_member_name"];
        names.iter().any(|name| self.var(host, name).is_some())
    }

    /// Warnings about unknown `etcd_*` variables.
    pub fn member_warnings(&self, host: &HostName) -> Vec<Problem> {
        let is_kubespray = self.is_kubespray(host);
        let is_unknown = |name: &&str| name.starts_with("etcd_") && !VARIABLES.contains(name);
        let vars = self.vars(host);
        let unknown = vars.iter().filter(|(name, _)| is_unknown(name));
        let warnings = unknown.filter_map(|(name, var)| {
            let suggestion = nearest(name, VARIABLES);
            if is_kubespray && suggestion.is_none() {
                return None;
            }
            let kind = ProblemKind::UnknownVariable {
                name: printable(name),
                suggestion,
            };
            Some(Problem::new(kind, var.origin.location.clone()))
        });
        warnings.collect()
    }
}

/// A problem with a group's variable is reported once, not once per host.
fn without_duplicates(problems: Vec<Problem>) -> Vec<Problem> {
    let mut seen = std::collections::HashSet::new();
    problems
        .into_iter()
        .filter(|p| seen.insert((p.kind.to_string(), p.location.to_string())))
        .collect()
}
