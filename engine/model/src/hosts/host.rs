//! Hosts as the inventory declares them: how to reach one, and the etcd member on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::facts::Endpoint;
use crate::pod::KubectlOptions;
use crate::secret::{MASK, SecretText};
use crate::version::Version;

/// Begins the names in [`MemberSpec::pki_files`] of certificates that etcd has made for itself.
pub(crate) const SELF_SIGNED: &str = "self-signed ";

/// The override with which the operator confirms that unreachable hosts are off for good.
pub const ATTESTED_DEAD: &str = "attested-dead";

/// Unless the inventory or the host says otherwise.
pub const DEFAULT_UNIT: &str = "etcd";
pub const DEFAULT_DATA_DIR: &str = "/var/lib/etcd";
pub const DEFAULT_CLIENT_PORT: u16 = 2379;

/// A host's name in the inventory. Also the etcd member's name, unless `etcd_name` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct HostName(String);

impl HostName {
    const HERE: &str = "(here)";
    const BEFORE_ID: &str = " (ID ";

    /// The control machine, in steps `on here`. It has no facts, lock, journal or receipts.
    pub fn here() -> Self {
        Self::new(Self::HERE)
    }

    pub fn is_here(&self) -> bool {
        self.0 == Self::HERE
    }

    /// Stands for a member that is on none of the inventory's hosts. It has no facts or connection,
    /// and no step can work on it.
    pub fn for_member(name: &str, id: u64) -> Self {
        let name = if name.is_empty() { "unstarted" } else { name };
        Self(format!("{}{}{id:x})", name.escape_debug(), Self::BEFORE_ID))
    }

    /// The ID in [`Self::for_member`]. None for a real host.
    pub fn hostless_id(&self) -> Option<u64> {
        let (_, id) = self.0.strip_suffix(')')?.rsplit_once(Self::BEFORE_ID)?;
        u64::from_str_radix(id, 16).ok()
    }

    /// The name in [`Self::for_member`]. None for a real host.
    pub fn hostless_name(&self) -> Option<&str> {
        self.hostless_id()?;
        Some(self.0.rsplit_once(Self::BEFORE_ID)?.0)
    }

    pub fn is_hostless(&self) -> bool {
        self.hostless_id().is_some()
    }

    pub fn new(name: impl Into<String>) -> Self {
        Self(name.into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How the control host reaches a host (`ansible_connection`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// The user's own `ssh`, with one multiplexed connection.
    #[default]
    Ssh,
    /// A shell on the control host itself.
    Local,
    /// The user's own `kubectl`: the host is a pod.
    Kubectl,
}

/// Connection settings of one host, from Ansible's `ansible_*` variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    /// `ansible_connection`.
    pub transport: Transport,
    /// `ansible_host`, or the inventory name.
    pub address: String,
    /// `address` is the name of a member's container on the control host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_container: bool,
    /// `ansible_port`; none leaves it to ssh_config.
    pub port: Option<u16>,
    /// `ansible_user`; none leaves it to ssh_config.
    pub user: Option<String>,
    /// `ansible_ssh_private_key_file`.
    pub private_key_file: Option<String>,
    /// `ansible_ssh_args`, `ansible_ssh_common_args`, then `ansible_ssh_extra_args`, split into
    /// words as a shell would, never expanded.
    pub ssh_args: Vec<String>,
    /// Seconds to wait for the connection (`ansible_ssh_timeout`, `-T`).
    pub connect_timeout_s: Option<u32>,
    /// How to become another user; none if `ansible_become` is false.
    pub r#become: Option<Become>,
    /// `ansible_ssh_executable`, if it isn't `ssh`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh_program: Option<String>,
    /// Set with [`Transport::Kubectl`]. `address` is then the name of the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubectl: Option<KubectlOptions>,
    /// The texts in these settings that come from a vault.
    #[serde(skip)]
    pub secrets: Vec<SecretText>,
}

impl Connection {
    /// Where the connection leads, whatever an inventory calls the host.
    pub fn machine(&self) -> String {
        match (&self.kubectl, self.transport) {
            (Some(kubectl), _) => format!("pod/{} {}", self.address, kubectl.flags.join(" ")),
            (None, Transport::Local) => "localhost".to_owned(),
            (None, _) => format!("{}:{}", self.address, self.port.unwrap_or(22)),
        }
    }

    /// Hides this connection's secrets in a text.
    pub fn mask(&self, text: &str) -> String {
        let secrets = self.secrets.iter();
        secrets.fold(text.to_owned(), |text, s| text.replace(s.expose(), MASK))
    }

    /// The connection as plans and journals may describe it. Its address is never hidden.
    pub fn masked(&self) -> Self {
        let mask = |text: &String| self.mask(text);
        Self {
            user: self.user.as_ref().map(mask),
            private_key_file: self.private_key_file.as_ref().map(mask),
            ssh_args: self.ssh_args.iter().map(mask).collect(),
            r#become: self
                .r#become
                .as_ref()
                .map(|sudo| Become { user: mask(&sudo.user), ..sudo.clone() }),
            ..self.clone()
        }
    }
}

/// The secrets that a login and sudo may ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Passwords {
    pub login: Option<SecretText>,
    /// For the private key.
    pub passphrase: Option<SecretText>,
    pub sudo: Option<SecretText>,
    /// Why the inventory may have more than it gave, such as a vault that can't be opened.
    pub missing: Option<String>,
}

/// Privilege escalation by sudo.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Become {
    /// `ansible_become_user`, `root` by default.
    pub user: String,
    /// `ansible_become_flags`, split into words; none by default.
    pub flags: Vec<String>,
    /// `ansible_become_exe` split into words, if it isn't `sudo`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub program: Vec<String>,
}

/// Who starts and stops etcd on a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ServiceManager {
    /// systemd, by unit name.
    #[default]
    Systemd,
    /// A plain background process with a pid file: for local demonstrations only.
    Process,
}

/// Where a member's binaries come from (`etcd_install`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase", tag = "from")]
pub enum Install {
    /// They are already on the host. A blank host gets those of a member.
    #[default]
    Present,
    /// The distribution's packages of etcd and its tools, optionally of one version.
    Package {
        /// `etcd_version`, as the package manager spells it.
        version: Option<String>,
    },
    /// A release archive on the control host.
    Archive {
        /// `etcd_archive`: path of a `.tar.gz` on the control host, of a directory with some, or a
        /// glob pattern.
        path: String,
        /// `etcd_archive_sha256`: lower-case hex; none: it is in `SHA256SUMS` next to the archive.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sha256: Option<String>,
        /// `etcd_version`, as `3.5.16`: the release to choose among the archives.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        version: Option<String>,
    },
}

impl Install {
    /// The version that the inventory names, if it does.
    pub fn version(&self) -> Option<Version> {
        match self {
            Install::Present => None,
            Install::Package { version } => Version::parse(version.as_deref()?),
            Install::Archive { version: Some(version), .. } => Version::parse(version),
            // Such as `etcd-v3.5.16-linux-amd64.tar.gz`.
            Install::Archive { path, .. } => {
                Version::parse(path.rsplit('/').next()?.strip_prefix("etcd-")?)
            }
        }
    }
}

/// The scheme of a member's client URLs (`etcd_scheme`) or peer URLs (`etcd_peer_scheme`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Scheme {
    /// Mutual TLS.
    #[default]
    Https,
    /// Plain text: for local demonstrations only.
    Http,
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scheme::Https => "https",
            Scheme::Http => "http",
        })
    }
}

/// The etcd member on a host, from the inventory's `etcd_*` variables and their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MemberSpec {
    pub host: HostName,
    /// `etcd_name`, or the host's name.
    pub name: String,
    /// `etcd_cluster`, or the group's name.
    pub cluster: String,
    /// `etcd_address`, or the connection's address: the advertised host, without brackets or port.
    pub address: String,
    /// `etcd_peer_address`: the host in the peer URL, if it isn't `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_address: Option<String>,
    /// `etcd_nat_listen_address`: where NAT delivers the connections to the advertised addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen_address: Option<IpAddr>,
    /// The member's other peer URLs, if its host has several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_peer_urls: Vec<String>,
    /// IP addresses in the member's settings that its host no longer has.
    #[serde(skip)]
    pub former_addresses: Vec<IpAddr>,
    /// Where the member serves clients until it has moved to `address` and `client_port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_at: Option<Endpoint>,
    /// The run may move it away from `runs_at`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_move: bool,
    /// `etcd_cert_names`: more names and addresses for its server certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cert_names: Vec<String>,
    /// `etcd_scheme`: of the client URLs.
    pub scheme: Scheme,
    /// `etcd_peer_scheme`; none: that of the client URLs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_scheme: Option<Scheme>,
    /// The run turns TLS on, so the member may still use http.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub switches_to_tls: bool,
    /// The host is a pod. Its directories are paths in its container, and its user means nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_pod: bool,
    /// `etcd_tools_image`: the image of its maintenance pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tools_image: Option<String>,
    /// The run works on the pod's claim, in a second pod that exists while it holds the lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_maintenance_pod: bool,
    /// `etcd_learner`: it is meant to stay a learner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_learner: bool,
    /// `etcd_client_port`, 2379.
    pub client_port: u16,
    /// `etcd_peer_port`, 2380.
    pub peer_port: u16,
    /// `etcd_data_dir`, `/var/lib/etcd`.
    pub data_dir: String,
    /// `etcd_wal_dir`: the directory of the write-ahead log; none: `member/wal` in the data
    /// directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_dir: Option<String>,
    /// `etcd_data_copy`: the copy of the data directory that a recovery reads instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_copy: Option<String>,
    /// `etcd_pki_dir`, `/etc/etcd/pki`: where the certificates are on the host.
    pub pki_dir: String,
    /// Certificates and keys on the host that have other names, as found there: the path by usual
    /// name, such as `server.crt`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pki_files: BTreeMap<String, String>,
    /// `etcd_client_cert`: a client certificate on the host, for this machine if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_cert: Option<String>,
    /// `etcd_client_key`: its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key: Option<String>,
    /// `etcd_username`: the etcd user to log in as, if authentication is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// `etcd_password_file`: file on the control host with that user's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
    /// `etcd_config`, `/etc/etcd/etcd.conf`: the environment file.
    pub config: String,
    /// Files of another tool that decide how etcd starts, as found on the host. Only single
    /// settings are changed in them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings_files: Vec<String>,
    /// `etcd_unit`, `etcd`: systemd's unit name without `.service`.
    pub unit: String,
    /// `etcd_container`: the name of the member's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// The client port within that container, if it was found to have a network of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_port: Option<u16>,
    /// `etcd_service_manager`.
    pub manager: ServiceManager,
    /// `etcd_bin_dir`; none: found on PATH.
    pub bin_dir: Option<String>,
    /// `etcd_user`, `etcd`: owner of the data directory. With the plain process manager, the user
    /// of the connection.
    pub user: String,
    /// `etcd_install` and the variables that belong to it.
    pub install: Install,
    /// `etcd_quota_bytes`.
    pub quota_bytes: Option<u64>,
    /// `etcd_extra`: more `ETCD_*` lines for the environment file, in order.
    pub extra: Vec<(String, String)>,
    /// `pki_dir`: directory on the control host with the CA and issued certificates.
    pub control_pki_dir: String,
    /// Variables that the inventory doesn't set, and whose values were found on the host.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub found: BTreeSet<String>,
    /// Where the inventory sets the variables above.
    #[serde(skip)]
    pub origins: Origins,
}

/// The usual place of a certificate's key.
pub(crate) fn key_file_beside(certificate: &str) -> Option<String> {
    match certificate.rsplit_once('.')? {
        (stem, "crt") => Some(format!("{stem}.key")),
        (stem, _) => Some(format!("{stem}-key.pem")),
    }
}

/// Where variables are set, by name: `prod.inv:3`. Where a value comes from doesn't make it
/// different, so all origins are equal.
#[derive(Clone, Debug, Default)]
pub struct Origins(BTreeMap<String, String>);

impl Origins {
    pub fn new(places: impl IntoIterator<Item = (String, String)>) -> Self {
        Self(places.into_iter().collect())
    }

    pub fn insert(&mut self, variable: &str, place: String) {
        self.0.insert(variable.to_owned(), place);
    }

    pub fn remove(&mut self, variable: &str) {
        self.0.remove(variable);
    }

    /// Where a variable is set; none: it has its default.
    pub fn get(&self, variable: &str) -> Option<&str> {
        self.0.get(variable).map(String::as_str)
    }
}

impl PartialEq for Origins {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Origins {}

impl MemberSpec {
    /// `https://address:2379`, an IPv6 address in brackets.
    pub fn client_url(&self) -> String {
        url(self.scheme, &self.address, self.client_port)
    }

    /// `https://address:2380`, an IPv6 address in brackets.
    pub fn peer_url(&self) -> String {
        url(self.peer_scheme(), self.peer_address(), self.peer_port)
    }

    /// All URLs at which peers reach the member.
    pub fn peer_urls(&self) -> Vec<String> {
        [&[self.peer_url()], &self.more_peer_urls[..]].concat()
    }

    /// The host in the peer URL.
    pub fn peer_address(&self) -> &str {
        self.peer_address.as_ref().unwrap_or(&self.address)
    }

    /// Whether settings that are only in runbook's own file stay there: the inventory says nothing
    /// about further settings.
    pub fn keeps_extra_settings(&self) -> bool {
        self.extra.is_empty() && self.origins.get("etcd_extra").is_none()
    }

    /// Whether this file decides how the member starts.
    pub fn has_settings_in(&self, path: &str) -> bool {
        self.config == path || self.settings_files.iter().any(|file| file == path)
    }

    /// Describes the member as a run that turns TLS on will leave it, whatever the inventory says.
    pub fn switch_to_tls(&mut self) {
        (self.scheme, self.peer_scheme, self.switches_to_tls) = (Scheme::Https, None, true);
        if self.found.remove("etcd_peer_scheme") {
            self.origins.remove("etcd_peer_scheme");
        }
    }

    /// The member as it is until a run has turned TLS on.
    #[must_use]
    pub fn before_tls(&self) -> Self {
        let scheme = if self.switches_to_tls { Scheme::Http } else { self.scheme };
        Self { scheme, switches_to_tls: false, ..self.clone() }
    }

    /// The member at the client URL where it runs, if the inventory has another one.
    pub fn before_move(&self) -> Option<Self> {
        let Endpoint { address, port } = self.runs_at.clone()?;
        Some(Self {
            address,
            client_port: port,
            peer_address: Some(self.peer_address().to_owned()),
            runs_at: None,
            may_move: false,
            ..self.clone()
        })
    }

    /// The scheme of the peer URLs.
    pub fn peer_scheme(&self) -> Scheme {
        self.peer_scheme.unwrap_or(self.scheme)
    }

    /// The directories with the member's data: the data directory, and that of the write-ahead log
    /// unless it is in there.
    pub fn data_dirs(&self) -> Vec<String> {
        let is_inside = |dir: &&String| Path::new(dir).starts_with(&self.data_dir);
        let wal_dir = self.wal_dir.iter().filter(|dir| !is_inside(dir));
        std::iter::once(&self.data_dir).chain(wal_dir).cloned().collect()
    }

    /// The same member with its data in a copy of its directory. A log on another disk is still there.
    #[must_use]
    pub fn in_directory(&self, dir: &str) -> Self {
        let moved = |log: &String| match log.strip_prefix(&format!("{}/", self.data_dir)) {
            Some(rest) => format!("{dir}/{rest}"),
            None => log.clone(),
        };
        Self { data_dir: dir.to_owned(), wal_dir: self.wal_dir.as_ref().map(moved), ..self.clone() }
    }

    /// Where etcd writes its log. That disk decides how fast writes are.
    pub fn log_dir(&self) -> &str {
        self.wal_dir.as_ref().unwrap_or(&self.data_dir)
    }

    /// Certificate files on the host, each with its purpose: `server`, `peer` or `CA`.
    pub fn certificate_files(&self) -> Vec<(&'static str, String)> {
        let server = self.scheme == Scheme::Https;
        let peer = self.peer_scheme() == Scheme::Https;
        let all = [
            (server, "server", "server.crt"),
            (peer, "peer", "peer.crt"),
            (server || peer, "CA", "ca.crt"),
        ];
        let used = all.into_iter().filter(|(used, ..)| *used);
        used.map(|(_, kind, name)| (kind, self.pki_file(name))).collect()
    }

    /// The certificate that etcd has made for itself in place of `server.crt` or `peer.crt`, if it has
    /// `auto-tls` or `peer-auto-tls`.
    pub fn self_signed(&self, name: &str) -> Option<&String> {
        self.pki_files.get(&format!("{SELF_SIGNED}{name}"))
    }

    /// Where runbook writes the member's unit.
    pub fn unit_file(&self) -> String {
        format!("/etc/systemd/system/{}.service", self.unit)
    }

    /// The path on the host of `ca.crt`, `server.crt`, `server.key`, `peer.crt` or `peer.key`.
    pub fn pki_file(&self, name: &str) -> String {
        let own = || format!("{}/{name}", self.pki_dir);
        self.pki_files.get(name).cloned().unwrap_or_else(own)
    }

    /// Where kubeadm and kubespray keep the CA's key on the member's host.
    pub fn ca_key_file(&self) -> Option<String> {
        key_file_beside(&self.pki_file("ca.crt"))
    }

    /// Sets a variable to the value that was found on the host.
    pub(crate) fn set_found(&mut self, variable: &str, value: String) {
        match variable {
            "etcd_address" => self.address = value,
            "etcd_bin_dir" => self.bin_dir = Some(value),
            "etcd_client_port" => self.client_port = value.parse().unwrap_or(self.client_port),
            "etcd_config" => self.config = value,
            "etcd_container" => self.container = Some(value),
            "etcd_data_dir" => self.data_dir = value,
            "etcd_nat_listen_address" => self.listen_address = value.parse().ok(),
            "etcd_name" => self.name = value,
            "etcd_peer_address" => self.peer_address = Some(value),
            "etcd_peer_port" => self.peer_port = value.parse().unwrap_or(self.peer_port),
            "etcd_peer_scheme" if value == "http" => self.peer_scheme = Some(Scheme::Http),
            "etcd_peer_scheme" => self.peer_scheme = Some(Scheme::Https),
            "etcd_pki_dir" => self.pki_dir = value,
            "etcd_scheme" if value == "http" => self.scheme = Scheme::Http,
            "etcd_scheme" => self.scheme = Scheme::Https,
            "etcd_unit" => self.unit = value,
            "etcd_user" => self.user = value,
            "etcd_wal_dir" => self.wal_dir = Some(value).filter(|dir| !dir.is_empty()),
            _ => return,
        }
        self.found.insert(variable.to_owned());
    }

    /// The value of a variable that can be found on the host.
    pub fn found_value(&self, variable: &str) -> String {
        match variable {
            "etcd_address" => self.address.clone(),
            "etcd_bin_dir" => self.bin_dir.clone().unwrap_or_default(),
            "etcd_client_port" => self.client_port.to_string(),
            "etcd_config" => self.config.clone(),
            "etcd_container" => self.container.clone().unwrap_or_default(),
            "etcd_data_dir" => self.data_dir.clone(),
            "etcd_nat_listen_address" => {
                self.listen_address.iter().map(IpAddr::to_string).collect()
            }
            "etcd_name" => self.name.clone(),
            "etcd_peer_address" => self.peer_address().to_owned(),
            "etcd_peer_port" => self.peer_port.to_string(),
            "etcd_peer_scheme" => self.peer_scheme().to_string(),
            "etcd_pki_dir" => self.pki_dir.clone(),
            "etcd_scheme" => self.scheme.to_string(),
            "etcd_unit" => self.unit.clone(),
            "etcd_user" => self.user.clone(),
            "etcd_wal_dir" => self.wal_dir.clone().unwrap_or_default(),
            _ => String::new(),
        }
    }

    /// This member with the values that were found on its host earlier, except for variables that
    /// the inventory sets.
    #[must_use]
    pub fn with_found(mut self, earlier: &MemberSpec) -> Self {
        for variable in &earlier.found {
            if self.origins.get(variable).is_none() {
                self.set_found(variable, earlier.found_value(variable));
            }
        }
        self.more_peer_urls.clone_from(&earlier.more_peer_urls);
        self.container_port = earlier.container_port;
        (self.runs_at, self.may_move) = (earlier.runs_at.clone(), earlier.may_move);
        self.pki_files.clone_from(&earlier.pki_files);
        self.settings_files.clone_from(&earlier.settings_files);
        self.client_cert = self.client_cert.or_else(|| earlier.client_cert.clone());
        self.client_key = self.client_key.or_else(|| earlier.client_key.clone());
        if earlier.switches_to_tls {
            self.switch_to_tls();
        }
        self
    }

    /// Directory of the pid file and log of a plain process: that of the config file.
    pub fn run_dir(&self) -> String {
        match self.config.rsplit_once('/') {
            Some(("", _)) | None => "/".to_owned(),
            Some((dir, _)) => dir.to_owned(),
        }
    }
}

fn url(scheme: Scheme, address: &str, port: u16) -> String {
    if address.contains(':') {
        format!("{scheme}://[{address}]:{port}")
    } else {
        format!("{scheme}://{address}:{port}")
    }
}

/// Whether any of these members uses TLS for its peers: then all of them need a peer certificate to
/// reach it.
pub fn peers_over_tls<'a>(members: impl IntoIterator<Item = &'a MemberSpec>) -> bool {
    members.into_iter().any(|m| m.peer_scheme() == Scheme::Https)
}
