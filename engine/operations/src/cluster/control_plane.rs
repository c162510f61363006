//! Finds out what a CronJob needs of kubeadm's control plane nodes, and whether each node has it.

use std::collections::{BTreeMap, BTreeSet};

use runbook_backups::{JobFile, MemberMachine, Roster, in_any_checkout};
use runbook_etcd::client_certificates;
use runbook_model::advice::command::STATUS;
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::facts::{FileFacts, FileKind, FileQuery, HostFacts, ProbeRequest};
use runbook_model::format::Format;
use runbook_model::guard::{API_SERVER, host_of, listed_member, member_text};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::installation::Runtime;
use runbook_model::key_coverage::{
    BackupMaker, KeyCoverage, Omission, SecretSettings, SecretsKey, UnreadFile,
};
use runbook_model::kubernetes_keys::KEY_FILE_LIMIT;
use runbook_model::snapshot::{HostSecrets, machine_fingerprint};
use runbook_model::view::{Needs, View};
use runbook_report::text::escape;
use runbook_run::observe;
use serde_json::json;

use super::job_access::{JobVariables, try_credentials};
use super::observe::{Inquiry, Observed, observe_all};
use crate::context::{Context, Failure, exit};
use crate::inputs::node_job::MACHINE_ID;
use crate::inputs::request::ClusterRequest;

/// How a pod on a node reaches the member there. One manifest has to fit all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLayout {
    pub data_dir: String,
    pub client_port: u16,
    /// None if the member only listens on the node's address.
    pub loopback: Option<&'static str>,
    /// None without TLS.
    pub tls: Option<ClientFiles>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFiles {
    pub ca: String,
    pub cert: String,
    pub key: String,
}

/// The nodes that have responded.
pub struct ControlPlane {
    pub layout: NodeLayout,
    pub file: JobFile,
    pub members: Vec<MemberSpec>,
    pub warnings: Vec<String>,
    observed: Observed,
}

impl ControlPlane {
    /// Fails unless the members are static pods with the same layout.
    pub fn read(request: &ClusterRequest, context: &Context) -> Result<Self, Failure> {
        let observed = context.block_on(observe_all(request, Inquiry::default(), None, context))?;
        let view = &observed.view;
        let specs = view.specs.values().cloned();
        let (members, unreachable): (Vec<_>, Vec<_>) =
            specs.partition(|spec| view.facts(&spec.host).is_some());
        let Some((first, others)) = members.split_first() else {
            return Err(Failure::with_message(
                exit::BAD_INPUT,
                "no host can be read, so it's unknown what the CronJob needs",
                format!("{STATUS} shows why"),
            ));
        };

        let layout = layout_of(first, view)?;
        for other in others {
            if let Some(what) = layout.difference(&layout_of(other, view)?) {
                return Err(Failure::input(
                    format!(
                        "one CronJob can't fit both `{}` and `{}`, because {what} differ",
                        first.host, other.host
                    ),
                    "make them the same, or take the backups with --on-calendar".to_owned(),
                ));
            }
        }

        let warnings = unreachable.iter().map(|spec| {
            format!("`{}` is unreachable, so it's unknown whether the job works there", spec.host)
        });
        let listed = view.member_list().unwrap_or_default().iter();
        let untried = listed.filter(|member| host_of(member, view).is_none()).map(|member| {
            escape(&format!(
                "member {} is on none of the given hosts, so it's unknown whether the job works on its node",
                member_text(member, None)
            ))
        });
        let inventory = observed.world.settings().inventory.as_deref();
        let file = JobFile {
            format: Format::NODE_JOB.newest,
            name: first.cluster.clone(),
            inventory: inventory.map(in_any_checkout),
            roster: roster(&observed),
            secrets: HostSecrets::default(),
        };
        Ok(Self { layout, file, warnings: warnings.chain(untried).collect(), members, observed })
    }

    /// Finds the secrets for the backups, and checks every file that the job's pod will mount.
    pub fn find_files(
        &mut self,
        settings: SecretSettings,
        context: &Context,
    ) -> Result<(), Failure> {
        let mut secrets = self.locate_secrets(settings, context)?;
        let tls = self.layout.tls.iter();
        let mut required: BTreeSet<_> =
            tls.flat_map(|tls| [tls.ca.clone(), tls.cert.clone(), tls.key.clone()]).collect();
        required.insert(MACHINE_ID.to_owned());

        let paths: BTreeSet<_> = required.iter().chain(secrets.paths()).collect();
        let files = paths.iter().map(|path| FileQuery { path: (*path).clone(), content_limit: 0 });
        let request = ProbeRequest { files: files.collect(), ..ProbeRequest::default() };
        let view = self.probe(&request, context)?;

        let mut faults = BTreeMap::new();
        for MemberSpec { host, .. } in &self.members {
            for path in &paths {
                let Some(found) = view.facts(host).and_then(|facts| facts.files.get(*path)) else {
                    self.warnings.push(escape(&format!(
                        "{path} on `{host}` can't be checked, and the job needs it"
                    )));
                    continue;
                };
                if let Some(fault) = fault_of(found) {
                    faults.insert((*path).clone(), format!("{path} on `{host}` {fault}"));
                }
            }
        }
        for (path, fault) in &faults {
            if required.contains(path) {
                self.warnings.push(escape(&format!("{fault}, so the job fails there")));
            } else if secrets.encryption_config.as_ref() == Some(path) {
                let why =
                    format!("{fault}, so the CronJob doesn't mount it until it is printed again");
                secrets.coverage.secrets_key = SecretsKey::Missing(Omission::Unreadable(why));
            } else {
                secrets.coverage.unread.push(UnreadFile {
                    what: path.clone(),
                    why: fault.clone(),
                    is_required: false,
                });
            }
        }

        // A pod doesn't start if a file is missing, and a backup without that file is better than none.
        let is_faulty = |path: &mut String| faults.contains_key(path);
        secrets.kubernetes_keys.retain(|_, path| !is_faulty(path));
        secrets.encryption_config.take_if(is_faulty);
        self.file.secrets = secrets;
        Ok(())
    }

    fn locate_secrets(
        &mut self,
        settings: SecretSettings,
        context: &Context,
    ) -> Result<HostSecrets, Failure> {
        let request =
            ProbeRequest { api_server: Some(API_SERVER.to_owned()), ..ProbeRequest::default() };
        let view = self.probe(&request, context)?;

        let mut all = HostSecrets::default();
        for spec in &self.members {
            let Some(facts) = view.facts(&spec.host) else {
                self.warnings.push(format!(
                    "the API server's flags on `{}` can't be read, so the job's backups may lack the keys that they name",
                    spec.host
                ));
                continue;
            };
            if facts.installed_api_server().is_none() {
                self.warnings.push(format!(
                    "no API server was found on `{}`: the job runs on control plane nodes, and only works where they have a member",
                    spec.host
                ));
            }
            let mut found = HostSecrets::locate(settings.included(), Some(spec), facts);
            all.kubernetes_keys.append(&mut found.kubernetes_keys);
            all.encryption_config = all.encryption_config.or(found.encryption_config);
        }
        all.coverage = self.key_coverage(settings, &view, context)?;
        Ok(all)
    }

    /// What the job's backups will lack because of the inventory's settings, or of a KMS.
    fn key_coverage(
        &self,
        settings: SecretSettings,
        view: &View,
        context: &Context,
    ) -> Result<KeyCoverage, Failure> {
        let mut coverage = KeyCoverage::default();
        if !settings.kubernetes_keys.is_on() {
            let omission = settings.kubernetes_keys.omission(BackupMaker::NodeJob);
            coverage.without_kubernetes_keys = Some(omission);
        }
        let Some(path) = view.hosts.values().flatten().find_map(HostFacts::encryption_config)
        else {
            return Ok(coverage);
        };
        if !settings.secrets_key().is_on() {
            let omission = settings.secrets_key().omission(BackupMaker::NodeJob);
            coverage.secrets_key = SecretsKey::Missing(omission);
        }

        let request = ProbeRequest {
            files: vec![FileQuery { path: path.clone(), content_limit: KEY_FILE_LIMIT }],
            ..ProbeRequest::default()
        };
        let read = self.probe(&request, context)?;
        let mut hosts = read.hosts.values().flatten();
        if let Some(text) = hosts.find_map(|facts| facts.files.get(path)?.content.as_ref()) {
            coverage.add_config(text);
        }
        Ok(coverage)
    }

    fn probe(&self, request: &ProbeRequest, context: &Context) -> Result<View, Failure> {
        let hosts = self.members.iter();
        let needs = Needs {
            hosts: hosts.map(|spec| (spec.host.clone(), request.clone())).collect(),
            ..Needs::default()
        };
        let Observed { cluster, view, world } = &self.observed;
        let forks = cluster.connection.forks;
        context.block_on(async { Ok(observe(world, &needs, &view.specs, forks).await) })
    }

    /// Each node has a certificate of its own, so each is tried with its own member.
    pub fn try_certificates(&mut self, context: &Context) -> Result<(), Failure> {
        for spec in &self.members {
            let mut request = self.observed.cluster.clone();
            request.inventory.limit = Some(spec.host.to_string());
            if let Some(tls) = &self.layout.tls {
                let files = json!({"etcd_client_cert": tls.cert, "etcd_client_key": tls.key});
                request.inventory.variables.extra.push(files.to_string());
            }
            let warning = try_credentials(&request, &JobVariables::new(), context)?;
            self.warnings.extend(warning);
        }
        Ok(())
    }
}

impl NodeLayout {
    fn difference(&self, other: &Self) -> Option<&'static str> {
        if self == other {
            None
        } else if self.data_dir != other.data_dir {
            Some("their data directories")
        } else if self.tls != other.tls {
            Some("the paths of their certificates")
        } else {
            Some("their `listen-client-urls`")
        }
    }
}

fn layout_of(spec: &MemberSpec, view: &View) -> Result<NodeLayout, Failure> {
    let installation = view.installation_on_host(&spec.host);
    let static_pod = installation.filter(|found| matches!(found.runtime, Runtime::StaticPod(_)));
    let Some(settings) = static_pod.and_then(|found| found.current_settings()) else {
        return Err(no_static_pod(&spec.host));
    };

    let named = spec.client_cert.clone().zip(spec.client_key.clone());
    let usual = client_certificates(settings).into_iter().next();
    let pair = named.or(usual.map(|files| (files.cert, files.key)));
    let tls = match pair {
        Some((cert, key)) if spec.scheme == Scheme::Https => {
            Some(ClientFiles { ca: spec.pki_file("ca.crt"), cert, key })
        }
        Some(_) | None => None,
    };
    Ok(NodeLayout {
        data_dir: spec.data_dir.clone(),
        client_port: spec.client_port,
        loopback: loopback_among(settings.list("listen-client-urls"), spec.client_port),
        tls,
    })
}

fn no_static_pod(host: &HostName) -> Failure {
    Failure::input(
        format!(
            "no static pod of etcd can be read on `{host}`, and a CronJob only works for static pods and StatefulSets"
        ),
        format!(
            "with kubeadm, check that {STATUS} can read the host, which needs `ansible_become=true`; for other hosts, use --on-calendar"
        ),
    )
}

fn loopback_among<'a>(mut urls: impl Iterator<Item = &'a str>, port: u16) -> Option<&'static str> {
    urls.find_map(|url| {
        let url = EndpointUrl::parse(url)?;
        match url.host.as_str() {
            _ if url.port != port => None,
            "127.0.0.1" | "0.0.0.0" => Some("127.0.0.1"),
            "::1" | "::" => Some("::1"),
            _ => None,
        }
    })
}

fn roster(observed: &Observed) -> Roster {
    let view = &observed.view;
    let connections = &observed.world.settings().connections;
    let members = view.specs.values().filter_map(|spec| {
        let member = listed_member(&spec.host, view)?;
        Some(MemberMachine {
            id: format!("{:x}", member.id),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            machine: machine_fingerprint(view.facts(&spec.host)?, spec),
            hosts: vec![connections.get(&spec.host)?.address.clone()],
        })
    });
    Roster {
        cluster_id: format!("{:x}", view.cluster.main_cluster_id().unwrap_or(0)),
        members: members.collect(),
    }
}

/// Why the job can't read a file. It runs as root, but without the capability to ignore permissions.
fn fault_of(file: &FileFacts) -> Option<String> {
    let read_bit = if file.owner == "root" {
        0o400
    } else if file.group == "root" {
        0o040
    } else {
        0o004
    };
    match file.kind {
        FileKind::Absent => Some("doesn't exist".to_owned()),
        FileKind::Dir | FileKind::Other => Some("isn't a file".to_owned()),
        FileKind::File if file.mode & read_bit == 0 => Some(format!(
            "has the owner {} and the mode {:04o}, and the job runs as root without capabilities",
            file.owner, file.mode
        )),
        FileKind::File | FileKind::Link => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_without_capabilities_only_reads_what_the_mode_allows() {
        for (owner, group, mode, is_readable) in [
            ("root", "root", 0o600, true),
            ("etcd", "root", 0o640, true),
            ("etcd", "etcd", 0o644, true),
            ("etcd", "etcd", 0o640, false),
        ] {
            let file = FileFacts {
                kind: FileKind::File,
                owner: owner.to_owned(),
                group: group.to_owned(),
                mode,
                ..FileFacts::default()
            };
            assert_eq!(fault_of(&file).is_none(), is_readable, "{file:?}");
        }
    }

    #[test]
    fn the_job_uses_a_loopback_address_only_if_etcd_listens_there() {
        let loopback = |urls: &str| loopback_among(urls.split(','), 2379);
        assert_eq!(loopback("https://10.0.0.1:2379,https://127.0.0.1:2379"), Some("127.0.0.1"));
        assert_eq!(loopback("https://[::1]:2379"), Some("::1"));
        assert_eq!(loopback("https://10.0.0.1:2379,http://127.0.0.1:4001"), None);
    }
}
