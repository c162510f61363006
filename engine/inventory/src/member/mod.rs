//! The etcd member of a host: `etcd_*` variables, their defaults, and their validation.

mod backup_settings;
mod limits;
mod near_miss;
mod reader;
mod set_aside;

use std::collections::{BTreeSet, HashMap};

use runbook_model::endpoint_url::is_loopback;
use runbook_model::host::{HostName, MemberSpec, Transport};

use crate::connection::Overrides;
use crate::inventory::{Inventory, MEMBER_GROUP, unknown_host};
use crate::problem::{Errors, Location, Problem, without_duplicates};
use crate::problem_kind::ProblemKind;
use crate::text::{nearest, printable};
use crate::var_reader::VarReader;
use reader::MemberReader;

pub use backup_settings::BackupSettings;
pub(crate) use near_miss::near_miss;

/// Every `etcd_*` variable that is read, and those for directories on the control host.
pub const VARIABLES: [&str; 47] = [
    "backup_conditional_writes",
    "backup_identity",
    "backup_keep",
    "backup_recipients",
    "backup_secrets",
    "backup_kubernetes_keys",
    "backup_signers",
    "backup_passphrase_file",
    "backup_signing_key",
    "backup_store",
    "etcd_address",
    "etcd_archive",
    "etcd_archive_sha256",
    "etcd_bin_dir",
    "etcd_cert_names",
    "etcd_client_cert",
    "etcd_client_key",
    "etcd_client_port",
    "etcd_cluster",
    "etcd_config",
    "etcd_container",
    "etcd_data_copy",
    "etcd_data_dir",
    "etcd_extra",
    "etcd_failure_domain",
    "etcd_hooks",
    "etcd_install",
    "etcd_learner",
    "etcd_nat_listen_address",
    "etcd_name",
    "etcd_password_file",
    "etcd_peer_address",
    "etcd_peer_port",
    "etcd_peer_scheme",
    "etcd_pki_dir",
    "etcd_quota_bytes",
    "etcd_scheme",
    "etcd_service_manager",
    "etcd_stage",
    "etcd_tools_image",
    "etcd_unit",
    "etcd_user",
    "etcd_username",
    "etcd_version",
    "etcd_wal_base",
    "etcd_wal_dir",
    "pki_dir",
];

/// kubespray's variables for a member's name and address.
pub(crate) const FOREIGN_VARIABLES: [&str; 3] = ["etcd_member_name", "access_ip", "ip"];

impl Inventory {
    /// The member on a host, for the cluster of `group`. The error lists every invalid variable.
    pub fn member_spec(
        &self,
        host: &HostName,
        group: &str,
        overrides: &Overrides,
    ) -> Result<MemberSpec, Errors> {
        let (spec, problems) =
            self.read_member(host, group, overrides).ok_or_else(|| unknown_host(host))?;
        let errors = problems.into_iter().filter(|p| !p.kind.is_warning());
        let installed = self.installed.get(host).cloned();
        Errors::unless_empty(errors.collect(), installed.unwrap_or(spec))
    }

    /// The member as far as it can be read, with errors and warnings.
    fn read_member(
        &self,
        host: &HostName,
        group: &str,
        overrides: &Overrides,
    ) -> Option<(MemberSpec, Vec<Problem>)> {
        let (spec, problems) = self.read_member_without(host, group, overrides, &[])?;
        let set_aside = self.set_aside(host, &problems);
        if set_aside.is_empty() {
            return Some((spec, problems));
        }
        let names: Vec<_> = set_aside.iter().map(|variable| variable.name).collect();
        let (spec, mut problems) = self.read_member_without(host, group, overrides, &names)?;
        problems.extend(set_aside.into_iter().map(|v| v.problem.into_warning()));
        Some((spec, problems))
    }

    fn read_member_without(
        &self,
        host: &HostName,
        group: &str,
        overrides: &Overrides,
        set_aside: &[&'static str],
    ) -> Option<(MemberSpec, Vec<Problem>)> {
        let host_location = self.location_of(host)?;
        let (connection, mut problems) = self.read_connection(host, overrides)?;
        let mut reader = MemberReader {
            vars: VarReader::for_member(self, host),
            host_location,
            is_local: connection.transport == Transport::Local,
        };
        reader.vars.set_aside = set_aside;
        let spec = reader.read(group, &connection);
        problems.extend(reader.vars.problems);
        Some((spec, problems))
    }

    /// The members of a group and the addresses of their hosts, with defaults for whatever can't be
    /// read. That is enough to tell clusters apart, even without a vault's password.
    pub fn outline(&self, group: &str) -> Vec<(MemberSpec, String)> {
        let overrides = Overrides::default();
        let read = |host: &HostName| {
            let (spec, _) = self.read_member(host, group, &overrides)?;
            Some((spec, self.read_connection(host, &overrides)?.0.address))
        };
        self.hosts_of(group).iter().flatten().filter_map(read).collect()
    }

    /// The hosts whose facts the variables of a member need, and that aren't known.
    pub fn missing_facts(&self, host: &HostName, group: &str) -> BTreeSet<HostName> {
        let member = self.read_member(host, group, &Overrides::default());
        let problems = member.iter().flat_map(|(_, problems)| problems);
        problems.filter_map(|problem| problem.kind.missing_facts()).flatten().cloned().collect()
    }

    /// Warnings from the sources, and about the connections and members of these hosts, without
    /// duplicates.
    pub fn warnings_for(&self, hosts: &[HostName], overrides: &Overrides) -> Vec<Problem> {
        let mut warnings = self.warnings().to_vec();
        if warnings.iter().any(|warning| warning.as_note().is_none()) {
            // They may quote the files of other hosts.
            self.trace_secrets(self.hosts());
        }
        let group = self.resolve_group(MEMBER_GROUP);
        for host in hosts {
            warnings.extend(self.file_problems(host).0.into_iter().map(Problem::into_warning));
            let problems = match self.groups_of(host).any(|name| name == group) {
                true => self.read_member(host, group, overrides).map(|(_, problems)| problems),
                false => self.read_connection(host, overrides).map(|(_, problems)| problems),
            };
            warnings.extend(problems.into_iter().flatten().filter(|p| p.kind.is_warning()));
            warnings.extend(self.connection_warnings(host));
            warnings.extend(self.member_warnings(host));
        }
        // A name that is misspelled on every host's line is one mistake.
        let mut misspelled = BTreeSet::new();
        warnings.retain(|warning| match &*warning.kind {
            ProblemKind::UnknownVariable { name, .. } => misspelled.insert(name.clone()),
            _ => true,
        });
        without_duplicates(warnings)
    }

    /// The clusters that have a member on a host: that of `group`, and those of other groups with
    /// `etcd` in their names.
    pub fn clusters_on(&self, host: &HostName, group: &str) -> BTreeSet<String> {
        let groups = self.groups_of(host);
        let mut groups =
            groups.filter(|name| *name == group || name.to_lowercase().contains("etcd")).peekable();
        let cluster = self.value(host, "etcd_cluster").ok().flatten();
        let cluster = cluster.as_ref().and_then(|v| v.value.as_str());
        match cluster.filter(|_| groups.peek().is_some() && self.names_cluster(host)) {
            Some(name) => BTreeSet::from([name.to_owned()]),
            None => groups.map(|name| self.cluster_of(name).to_owned()).collect(),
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
        let mut specs = Vec::new();
        let mut problems = Vec::new();
        for host in &hosts {
            match self.member_spec(host, group, overrides) {
                Ok(spec) => specs.push(spec),
                Err(errors) => problems.extend(errors.into_problems()),
            }
        }
        problems.extend(self.find_clashes(&specs, overrides));
        Errors::unless_empty(problems, specs)
    }

    fn find_clashes(&self, specs: &[MemberSpec], overrides: &Overrides) -> Vec<Problem> {
        let mut seen: HashMap<(String, &str), &MemberSpec> = HashMap::new();
        let mut found = Vec::new();
        for spec in specs {
            let Ok(connection) = self.connection(&spec.host, overrides) else {
                continue;
            };
            let machine = connection.machine();
            // What only listens on the loopback address can't clash with another machine's etcd.
            let scope = |url: &str| {
                if is_loopback(url) { machine.clone() } else { String::new() }
            };
            let claims = [
                (format!("{}{}", scope(&spec.peer_url()), spec.name), "member name"),
                (scope(&spec.client_url()) + &spec.client_url(), "client URL"),
                (scope(&spec.peer_url()) + &spec.peer_url(), "peer URL"),
                (format!("{machine}{}", spec.data_dir), "data directory"),
                (format!("{machine}{}", spec.config), "configuration file"),
            ];
            // Containers have their own ports and files, which only their host knows.
            let claims = match &spec.container {
                Some(name) => vec![(format!("{machine} {name}"), "container")],
                None if !spec.platform().has_own_host() => vec![(machine, "pod")],
                None => claims.into(),
            };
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

    /// Warnings about misspelled variables. Any other name may be another tool's.
    pub fn member_warnings(&self, host: &HostName) -> Vec<Problem> {
        let is_unknown = |name: &&str| !VARIABLES.contains(name);
        let vars = self.vars(host);
        let unknown = vars.iter().filter(|(name, _)| is_unknown(name));
        let warnings = unknown.filter_map(|(name, var)| {
            let suggestion = Some(near_miss(name, VARIABLES)?);
            let kind = ProblemKind::UnknownVariable { name: printable(name), suggestion };
            Some(Problem::new(kind, var.origin.location.clone()))
        });
        warnings.collect()
    }

    /// The misspelled variables that leave one of runbook's unset.
    pub fn misspellings(&self, host: &HostName) -> Vec<Misspelling> {
        let warnings = self.member_warnings(host).into_iter();
        let found = warnings.filter_map(|warning| match *warning.kind {
            ProblemKind::UnknownVariable { name, suggestion: Some(meant) }
                if self.var(host, &meant).is_none() =>
            {
                Some(Misspelling { name, meant, place: warning.location.to_string() })
            }
            _ => None,
        });
        found.collect()
    }
}

/// A variable whose name is one typo away from one of runbook's.
pub struct Misspelling {
    pub name: String,
    pub meant: String,
    /// Such as `prod.inv:3`.
    pub place: String,
}
