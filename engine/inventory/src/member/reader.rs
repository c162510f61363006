//! Reads a member's variables one by one.

use std::path::Path;

use runbook_model::host::{
    Connection, DEFAULT_CLIENT_PORT, DEFAULT_DATA_DIR, DEFAULT_UNIT, Install, MemberSpec, Origins,
    Scheme, ServiceManager,
};
use runbook_model::pod::secret_key;
use runbook_model::version::Version;
use runbook_text::literal::is_sha256;
use serde_json::Value;

use super::VARIABLES;
use super::limits::{
    PathPurpose, forbidden_path, invalid_extra, invalid_path, is_address_char, is_name_char,
    is_unit_char, is_version_char,
};
use crate::context::join;
use crate::problem::Location;
use crate::problem_kind::ProblemKind;
use crate::text::printable;
use crate::var_reader::{VarReader, invalid_word};

struct ServiceSettings {
    manager: ServiceManager,
    unit: String,
    user: String,
}

/// Absolute paths on the member's host.
struct MemberPaths {
    data_dir: String,
    wal_dir: Option<String>,
    pki_dir: String,
    config: String,
}

/// Reports invalid values, and replaces them by defaults so that reading can continue.
///
/// `host_location` is where messages point that have no variable to point at.
pub(super) struct MemberReader<'a> {
    pub vars: VarReader<'a>,
    pub host_location: &'a Location,
    /// Whether the member runs on the control host.
    pub is_local: bool,
}

impl<'a> MemberReader<'a> {
    pub fn read(&mut self, group: &str, connection: &Connection) -> MemberSpec {
        let host = self.vars.host;
        let name = self.word_or(
            &["etcd_name", "etcd_member_name"],
            host.as_str(),
            "as a member name",
            is_name_char,
        );
        let default = self.vars.inventory.cluster_of(group);
        let cluster = self.word_or(&["etcd_cluster"], default, "as a cluster name", is_name_char);
        let addresses: &[_] = match self.vars.inventory.is_kubespray(host) {
            true => &["etcd_address", "access_ip", "ip"],
            false => &["etcd_address"],
        };
        let address =
            self.word_or(addresses, &connection.address, "as an address in a URL", is_address_char);
        let peer_address =
            self.vars.word(&["etcd_peer_address"], "as an address in a URL", is_address_char);
        let schemes = [("https", Scheme::Https), ("http", Scheme::Http)];
        let scheme = self.vars.choice(&["etcd_scheme"], &schemes);
        let peer_scheme = self.vars.choice(&["etcd_peer_scheme"], &schemes);
        let (client_port, peer_port) = self.ports();
        let service = self.service(connection);
        let container = self.container(connection);
        let paths = self.paths(container.is_some());
        let control_pki_dir = self.control_pki_dir(&cluster);
        MemberSpec {
            host: host.clone(),
            name,
            cluster,
            address,
            peer_address,
            listen_address: self.listen_address(),
            cert_names: self.cert_names(),
            scheme: scheme.unwrap_or_default(),
            peer_scheme,
            client_port,
            peer_port,
            data_dir: paths.data_dir,
            wal_dir: paths.wal_dir,
            data_copy: self.path("etcd_data_copy", PathPurpose::Found),
            pki_dir: paths.pki_dir,
            client_cert: self.credential("etcd_client_cert"),
            client_key: self.credential("etcd_client_key"),
            username: self.vars.text(&["etcd_username"]).map(|found| found.text),
            password_file: self.password_file(),
            config: paths.config,
            container,
            unit: service.unit,
            manager: service.manager,
            bin_dir: self.path("etcd_bin_dir", PathPurpose::Read),
            user: service.user,
            install: self.install(),
            quota_bytes: self.vars.bytes(&["etcd_quota_bytes"]),
            extra: self.extra(),
            control_pki_dir,
            is_pod: connection.kubectl.is_some(),
            tools_image: self.vars.word(&["etcd_tools_image"], "as the name of an image", |c| {
                c.is_ascii_alphanumeric() || "._-/:@".contains(c)
            }),
            is_learner: self.vars.boolean(&["etcd_learner"]).unwrap_or(false),
            origins: self.origins(),
            ..MemberSpec::default()
        }
    }

    fn listen_address(&mut self) -> Option<std::net::IpAddr> {
        const NAME: &str = "etcd_nat_listen_address";
        let address = self.vars.text(&[NAME])?.text.parse().ok();
        if address.is_none() {
            let kind = ProblemKind::Unsafe {
                name: NAME.into(),
                purpose: "as an address to listen on",
                reason: "etcd needs an IP address, such as 10.0.0.5 or 0.0.0.0",
            };
            self.report_at(&[NAME], kind);
        }
        address
    }

    /// A list, or a text with commas.
    fn cert_names(&mut self) -> Vec<String> {
        const NAME: &str = "etcd_cert_names";
        let text = match self.vars.find(&[NAME]).and_then(|(_, var)| var.value.as_array().cloned())
        {
            Some(items) => {
                items.iter().map(|item| item.as_str().unwrap_or("?")).collect::<Vec<_>>().join(",")
            }
            None => self.vars.text(&[NAME]).map(|found| found.text).unwrap_or_default(),
        };
        let names: Vec<_> =
            text.split([',', ' ']).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let is_valid = |name: &String| {
            name.parse::<std::net::IpAddr>().is_ok()
                || name.trim_start_matches("*.").chars().all(is_name_char)
        };
        if !names.iter().all(is_valid) {
            let kind = ProblemKind::Unsafe {
                name: NAME.into(),
                purpose: "in a certificate",
                reason: "list only host names and IP addresses, without schemes or ports",
            };
            self.report_at(&[NAME], kind);
        }
        names
    }

    /// The ports for clients and for peers.
    fn ports(&mut self) -> (u16, u16) {
        let client_port = self.vars.port(&["etcd_client_port"]).unwrap_or(DEFAULT_CLIENT_PORT);
        let peer_port = self.vars.port(&["etcd_peer_port"]).unwrap_or(2380);
        if client_port == peer_port {
            let kind = ProblemKind::Clash {
                first: "etcd_client_port".into(),
                second: "etcd_peer_port".into(),
                what: "number".into(),
            };
            self.report_at(&["etcd_peer_port", "etcd_client_port"], kind);
        }
        (client_port, peer_port)
    }

    /// Reports a problem where the first of these variables that is set was written.
    fn report_at(&mut self, names: &[&'a str], kind: ProblemKind) {
        let location = self.vars.location_of(names, self.host_location);
        self.vars.report(kind, &location);
    }

    fn origins(&self) -> Origins {
        // Another reader, because the errors of variables that aren't needed don't count.
        let mut vars = VarReader::new(self.vars.inventory, self.vars.host);
        vars.set_aside = self.vars.set_aside;
        let found = VARIABLES.iter().filter_map(|name| vars.find(&[name]));
        Origins::new(found.map(|(name, var)| (name.to_owned(), var.origin.to_string())))
    }

    fn container(&mut self, connection: &Connection) -> Option<String> {
        let named = self.vars.word(&["etcd_container"], "as a container name", is_name_char);
        named.or_else(|| connection.is_container.then(|| connection.address.clone()))
    }

    fn service(&mut self, connection: &Connection) -> ServiceSettings {
        let managers = [("systemd", ServiceManager::Systemd), ("process", ServiceManager::Process)];
        let manager = self.vars.choice(&["etcd_service_manager"], &managers).unwrap_or_default();
        let unit = self.vars.word(&["etcd_unit"], "as a systemd unit name", is_unit_char);
        let unit = unit
            .map_or(DEFAULT_UNIT.into(), |u| u.strip_suffix(".service").unwrap_or(&u).to_owned());
        let user =
            self.vars.word(&["etcd_user"], "as a user name", is_name_char).unwrap_or_else(|| {
                match manager {
                    ServiceManager::Systemd => "etcd".into(),
                    ServiceManager::Process => connection.user.clone().unwrap_or_default(),
                }
            });
        ServiceSettings { manager, unit, user }
    }

    /// A container's data directory is never moved as a whole, and has to be one of its mounts. So it
    /// may be anywhere.
    fn paths(&mut self, has_container: bool) -> MemberPaths {
        let purpose = if has_container { PathPurpose::Read } else { PathPurpose::WrittenDir };
        let data_dir = self.path("etcd_data_dir", purpose);
        let pki_dir = self.path("etcd_pki_dir", PathPurpose::WrittenDir);
        let config = self.path("etcd_config", PathPurpose::File);
        let paths = MemberPaths {
            data_dir: data_dir.unwrap_or_else(|| DEFAULT_DATA_DIR.into()),
            wal_dir: self.path("etcd_wal_dir", PathPurpose::WrittenDir),
            pki_dir: pki_dir.unwrap_or_else(|| "/etc/etcd/pki".into()),
            config: config.unwrap_or_else(|| "/etc/etcd/etcd.conf".into()),
        };
        if !has_container {
            self.check_overlap(&paths);
        }
        paths
    }

    /// The value of the first variable that is set, which is used as a name, or else the default.
    /// Checks both.
    fn word_or(
        &mut self,
        names: &[&'static str],
        default: &str,
        purpose: &'static str,
        is_allowed: fn(char) -> bool,
    ) -> String {
        let Some((name, _)) = self.vars.find(names) else {
            if let Some(reason) = invalid_word(default, is_allowed) {
                let kind = ProblemKind::Unsafe { name: printable(default), purpose, reason };
                self.vars.report(kind, self.host_location);
            }
            return default.to_owned();
        };
        let word = self.vars.word(&[name], purpose, is_allowed);
        if matches!(word.as_deref(), Some("." | "..")) {
            let kind = ProblemKind::Unsafe {
                name: name.into(),
                purpose,
                reason: "`.` and `..` are reserved directory names",
            };
            self.report_at(&[name], kind);
        }
        word.unwrap_or_default()
    }

    /// A file on the member's host, or a key of a Secret in its pod's namespace.
    fn credential(&mut self, name: &'static str) -> Option<String> {
        let text = self.vars.text(&[name])?.text;
        if secret_key(&text).is_some() { Some(text) } else { self.path(name, PathPurpose::Read) }
    }

    /// A path on the host: absolute, or, for a local host, relative to the inventory.
    fn path(&mut self, name: &'static str, purpose: PathPurpose) -> Option<String> {
        let text = self.vars.text(&[name])?.text;
        let result = match invalid_path(&text, purpose) {
            Some(reason) => Err(reason),
            None if text.starts_with('/') => Ok(join(Path::new("/"), &text)),
            None if self.is_local => Ok(join(self.inventory_dir(), &text)),
            None => Err("it must be absolute, because the host is reached over SSH"),
        };
        let result = result.and_then(|path| match forbidden_path(&path, purpose) {
            Some(reason) => Err(reason),
            None => Ok(path),
        });
        match result {
            Ok(path) => Some(path.to_string_lossy().into_owned()),
            Err(reason) => {
                let kind =
                    ProblemKind::Path { name: name.to_owned(), path: printable(&text), reason };
                self.report_at(&[name], kind);
                None
            }
        }
    }

    /// Data directories are moved as a whole, so nothing else may be in them.
    fn check_overlap(&mut self, paths: &MemberPaths) {
        let is_within = |path: &str, dir: &str| Path::new(path).starts_with(dir);
        let Some(wal_dir) = &paths.wal_dir else {
            return;
        };
        for (name, path) in [
            ("etcd_pki_dir", &paths.pki_dir),
            ("etcd_config", &paths.config),
            ("etcd_data_dir", &paths.data_dir),
        ] {
            if is_within(path, wal_dir) {
                let kind = ProblemKind::Path {
                    name: name.into(),
                    path: printable(path),
                    reason: "it overlaps with `etcd_wal_dir`, which runbook moves as a whole",
                };
                self.report_at(&[name, "etcd_wal_dir"], kind);
            }
        }
    }

    fn inventory_dir(&self) -> &'a Path {
        let dir = self.vars.inventory.dir_of(self.vars.host);
        dir.unwrap_or(Path::new("/"))
    }

    /// A path on the control host, relative to the inventory.
    fn control_path(&self, path: &str) -> String {
        let path = self.vars.inventory.context.process.expand_home(path);
        join(self.inventory_dir(), &path).to_string_lossy().into_owned()
    }

    /// Directory of the CA and the certificates on the control host.
    fn control_pki_dir(&mut self, cluster: &str) -> String {
        let dir = self.vars.text(&["pki_dir"]).map(|found| found.text);
        let root = self.vars.inventory.defaults.pki_root.as_deref();
        let root = root.unwrap_or(Path::new("pki")).display();
        self.control_path(&dir.unwrap_or_else(|| format!("{root}/{cluster}")))
    }

    fn password_file(&mut self) -> Option<String> {
        let path = self.vars.text(&["etcd_password_file"])?.text;
        Some(self.control_path(&path))
    }

    fn install(&mut self) -> Install {
        let methods = ["present", "package", "archive"].map(|method| (method, method));
        match self.vars.choice(&["etcd_install"], &methods) {
            Some("package") => Install::Package {
                version: self.vars.word(&["etcd_version"], "as a package version", is_version_char),
            },
            Some("archive") => {
                let archive = self.archive();
                Install::Archive {
                    path: self.control_path(&archive),
                    sha256: self.archive_sha256(),
                    version: self.archive_version(),
                }
            }
            _ => Install::Present,
        }
    }

    fn archive(&mut self) -> String {
        if self.vars.find(&["etcd_archive"]).is_none() {
            let kind = ProblemKind::Missing {
                name: "etcd_archive",
                reason: "`etcd_install` is `archive`",
            };
            self.report_at(&["etcd_install"], kind);
        }
        let path = self.vars.text(&["etcd_archive"]);
        path.map(|found| found.text).unwrap_or_default()
    }

    fn archive_version(&mut self) -> Option<String> {
        let (name, var) = self.vars.find(&["etcd_version"])?;
        let text = self.vars.text(&[name])?.text;
        let version = Version::parse(&text);
        if version.is_none() {
            let kind = ProblemKind::Value {
                name: name.into(),
                expected: "a release of etcd, such as 3.6.17".into(),
                found: Some(printable(&text)),
            };
            self.vars.report(kind, &var.origin.location);
        }
        version.map(|version| version.to_string())
    }

    fn archive_sha256(&mut self) -> Option<String> {
        let (name, var) = self.vars.find(&["etcd_archive_sha256"])?;
        let sha256 = self.vars.text(&[name])?.text.to_ascii_lowercase();
        if !is_sha256(&sha256) {
            let kind = ProblemKind::Value {
                name: name.into(),
                expected: "64 hexadecimal digits".into(),
                found: Some(printable(&sha256)),
            };
            self.vars.report(kind, &var.origin.location);
        }
        Some(sha256)
    }

    /// `etcd_extra`: a mapping, a list of `NAME=VALUE`, or text with one per line.
    fn extra(&mut self) -> Vec<(String, String)> {
        let Some((_, var)) = self.vars.find(&["etcd_extra"]) else {
            return Vec::new();
        };
        let location = &var.origin.location;
        if let Some(kind) = var.refusal_to_show("etcd_extra") {
            self.vars.report(kind, location);
            return Vec::new();
        }
        let Some(variables) = parse_extra(&var.value) else {
            let kind = ProblemKind::Value {
                name: "etcd_extra".into(),
                expected: "a mapping of `ETCD_*` names, or a list of `ETCD_NAME=value`".into(),
                found: None,
            };
            self.vars.report(kind, location);
            return Vec::new();
        };
        let mut extra = Vec::new();
        for (name, value) in variables {
            match (invalid_extra(&name, value.as_deref()), value) {
                (None, Some(value)) => extra.push((name, value)),
                (reason, _) => {
                    let kind = ProblemKind::Unsafe {
                        name: format!("etcd_extra.{}", printable(&name)),
                        purpose: "in the environment file",
                        reason: reason.unwrap_or("its value must be text or a number"),
                    };
                    self.vars.report(kind, location);
                }
            }
        }
        extra
    }
}

/// Names and values; a value that is neither text nor a number is `None`.
fn parse_extra(value: &Value) -> Option<Vec<(String, Option<String>)>> {
    let text = |value: &Value| match value {
        Value::String(s) => Some(s.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    };
    let split = |line: &str| {
        let (name, value) = line.split_once('=')?;
        Some((name.trim().to_owned(), Some(value.trim().to_owned())))
    };
    match value {
        Value::Object(map) => Some(map.iter().map(|(k, v)| (k.clone(), text(v))).collect()),
        Value::Array(items) => items.iter().map(|i| i.as_str().and_then(split)).collect(),
        Value::String(s) => s.lines().filter(|l| !l.trim().is_empty()).map(split).collect(),
        _ => None,
    }
}
