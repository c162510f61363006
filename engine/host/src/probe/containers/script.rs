//! The settings of an etcd that a script starts. The definition only suggests them.
//!
//! The script could change any setting, and a run must never change a directory that isn't the
//! member's. So while the container is stopped, and the inventory lacks `etcd_data_dir`, the
//! suggested directory has to be the one that the last run used. If no run has recorded one, it has
//! to contain a database, or be fixed by the definition, as by a `--data-dir` flag.

use runbook_etcd::{CONFIG_FILE, References, Settings};
use runbook_model::advice::command::ADOPT;
use runbook_model::container::ContainerProblem;
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::facts::EtcdProcess;
use runbook_model::host::MemberSpec;

use super::candidate::Candidate;
use super::choice::EarlierMember;
use crate::ProbedMember;

const CLIENT_URLS: &str = "listen-client-urls";
const PEER_URLS: &str = "initial-advertise-peer-urls";

/// Whether the inventory sets a variable, or the member showed it earlier in this command.
pub(super) fn is_known(spec: &MemberSpec, variable: &str) -> bool {
    spec.origins.get(variable).is_some() || spec.found.contains(variable)
}

impl Candidate {
    /// Whether only evidence shows how etcd starts.
    pub fn needs_evidence(&self) -> bool {
        !self.has_gap && (self.definition.has_script() || self.is_opaque)
    }

    /// The same script will start etcd again.
    pub fn use_process(&mut self, process: &EtcdProcess) {
        let mut shown = Settings::default();
        let settings = process.settings.iter();
        for (flag, setting) in settings.filter(|(flag, _)| *flag != CONFIG_FILE) {
            shown.set(flag, &setting.value, &setting.source);
        }
        if let Some(dir) = &process.data_dir {
            shown.set("data-dir", dir, "running process");
        }
        self.settings = Ok(self.definition.with_absolute_paths(&shown));
    }

    /// For a container without a process that shows its settings. The inventory decides. Otherwise
    /// something has to confirm the data directory that the definition suggests.
    pub fn use_other_evidence(
        &mut self,
        member: ProbedMember<'_>,
        earlier: &EarlierMember,
        references: &mut References,
    ) {
        let spec = member.spec;
        let in_container = |dir: &str| self.definition.container_path(dir);
        let declared = in_container(&spec.data_dir).filter(|_| is_known(spec, "etcd_data_dir"));
        let suggested = self.data_dir().ok();
        let used = earlier.data_dir.as_deref();
        let used = used.filter(|dir| in_container(dir).is_some());
        let is_confirmed = match (&suggested, used) {
            (Some(dir), Some(used)) => dir == used,
            (None, Some(_)) => false,
            (_, None) => {
                self.settings.is_ok() && self.definition.fixes_data_dir()
                    || suggested.as_ref().is_some_and(|dir| references.has_database(dir))
            }
        };
        let mut lacking = Vec::new();
        if declared.is_none() && !is_confirmed {
            let dir = used.or(suggested.as_deref()).unwrap_or("DIRECTORY");
            lacking.push(format!("etcd_data_dir={dir}"));
        }
        if self.settings.is_err() {
            lacking.extend((!is_known(spec, "etcd_scheme")).then(|| "etcd_scheme".to_owned()));
            let lacks_address = !member.is_alone && !is_known(spec, "etcd_peer_address");
            lacking.extend(lacks_address.then(|| "etcd_peer_address".to_owned()));
        }
        if lacking.is_empty() {
            self.settings = Ok(self.with_inventory(spec, declared.as_deref()));
        } else {
            self.doubt = Some(self.doubt(spec, lacking));
            self.settings = Err("nothing shows them".to_owned());
        }
    }

    /// The suggested settings, corrected by what is known about the member.
    fn with_inventory(&self, spec: &MemberSpec, data_dir: Option<&str>) -> Settings {
        let suggested = self.settings.clone().unwrap_or_default();
        let has_scheme = |url: EndpointUrl| url.scheme == Some(spec.scheme.to_string());
        let mut urls = suggested.list(CLIENT_URLS).filter_map(EndpointUrl::parse);
        let published = self.definition.network.published.iter();
        let mut inner_ports = published.filter(|(outer, _)| *outer == spec.client_port);
        let inner_port = inner_ports.next().map_or(spec.client_port, |(_, inner)| *inner);
        let port = spec.container_port.unwrap_or(inner_port);
        let listener = (is_known(spec, "etcd_scheme") && !urls.any(has_scheme))
            .then(|| format!("{}://0.0.0.0:{port}", spec.scheme));
        let lacks_peer_url = is_known(spec, "etcd_peer_address") && !suggested.is_on(PEER_URLS);
        let wal_dir = spec.wal_dir.as_ref();
        let known = [
            ("name", is_known(spec, "etcd_name").then(|| spec.name.clone())),
            ("data-dir", data_dir.map(str::to_owned)),
            ("wal-dir", wal_dir.and_then(|dir| self.definition.container_path(dir))),
            (CLIENT_URLS, listener),
            (PEER_URLS, lacks_peer_url.then(|| spec.peer_url())),
        ];
        let mut settings = suggested.clone();
        for (flag, value) in known {
            if let Some(value) = value {
                settings.set(flag, &value, "the inventory");
            }
        }
        settings
    }

    fn doubt(&self, spec: &MemberSpec, mut variables: Vec<String>) -> ContainerProblem {
        let name = self.name();
        if !spec.is_declared("etcd_container") && spec.container.as_ref() != Some(&spec.address) {
            variables.insert(0, format!("etcd_container={name}"));
        }
        let why = match &self.settings {
            Err(why) if !self.definition.has_script() => why,
            _ => "a script starts it, and may change any setting",
        };
        let other_way = if self.runs() {
            "pass `--become`".to_owned()
        } else {
            format!("start it with `{} start {name}`", self.definition.engine)
        };
        ContainerProblem {
            what: format!(
                "the container {name} {}, and it is unknown where its etcd keeps its data: {why}",
                self.state()
            ),
            help: format!(
                "if it still has its data, {other_way}, and let {ADOPT} write down what etcd shows; or else set `{}`, with paths as the host has them",
                variables.join("`, `")
            ),
        }
    }
}
