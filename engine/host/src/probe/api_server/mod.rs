//! How Kubernetes' API server reaches etcd: its endpoints and its certificates.

mod command;

use std::collections::BTreeMap;

use runbook_model::facts::{ApiClient, EtcdServers, EtcdServersError, ProbeRequest};
use runbook_model::host::MemberSpec;
use runbook_pki::file_not_after;

use super::{ProbeAnswers, ProbedMember};
use crate::frame::Frame;
use crate::names::{check_name, normalize_path};
use crate::quote::{NulByte, words};

pub(super) const SCRIPTS: &str =
    concat!(include_str!("api_server.sh"), include_str!("api_clients.sh"));

pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    member: Option<ProbedMember<'_>>,
) -> Result<(), NulByte> {
    if let Some(manifest) = &request.api_server {
        calls.push_str(&compile_api_server(manifest)?);
    }
    if let Some(ProbedMember { spec, .. }) = member
        && request.api_clients
    {
        calls.push_str(&compile_api_clients(spec)?);
    }
    Ok(())
}

/// Reads the manifest, or the unit of the same name if there is no manifest.
fn compile_api_server(manifest: &str) -> Result<String, NulByte> {
    let Ok(manifest) = normalize_path(manifest) else {
        return Ok(String::new());
    };
    let limit = command::MANIFEST_LIMIT + 1;
    Ok(match unit_of(&manifest) {
        Some(unit) => format!("api_server {limit} {}\n", words([&manifest, unit])?),
        None => String::new(),
    })
}

/// The unit with the same name as a manifest: `kube-apiserver` for
/// `/etc/kubernetes/manifests/kube-apiserver.yaml`.
fn unit_of(manifest: &str) -> Option<&str> {
    let file = manifest.rsplit('/').next()?;
    let stem = file.rsplit_once('.').map_or(file, |(stem, _)| stem);
    check_name("unit", stem).ok()
}

fn compile_api_clients(spec: &MemberSpec) -> Result<String, NulByte> {
    let files = [
        spec.pki_file("ca.crt"),
        spec.ca_key_file().unwrap_or_default(),
        spec.pki_file("server.crt"),
    ];
    Ok(format!("api_clients {}\n", words(files)?))
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "api-manifest" | "api-unreadable" | "api-unit" => answers.read_api_server(frame),
        "api-client" => answers.read_api_client(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_api_server(&mut self, frame: &Frame) {
        let Some(manifest) = &self.request.api_server else {
            return;
        };
        let mut container = None;
        let (source, command) = match frame.tag() {
            "api-manifest" => {
                let found = command::manifest_container(&frame.payload);
                container = found.clone().ok();
                (manifest.clone(), found.map(|found| found.command))
            }
            "api-unreadable" => (manifest.clone(), Err(EtcdServersError::Unreadable)),
            _ => match command::unit_command(&frame.text()) {
                Err(EtcdServersError::Absent) => (manifest.clone(), Err(EtcdServersError::Absent)),
                command => {
                    let unit = unit_of(manifest).unwrap_or_default();
                    (format!("{unit}.service"), command)
                }
            },
        };

        let mut files = BTreeMap::new();
        let mut earlier_files = Vec::new();
        for (flag, mut path) in command::parse_files(command.as_deref().unwrap_or_default()) {
            if let Some(container) = &container {
                path = normalize_path(&container.host_path(&path)).unwrap_or(path);
            }
            if let Some(earlier) = files.insert(flag.clone(), path) {
                earlier_files.push((flag, earlier));
            }
        }
        self.facts.api_server = Some(EtcdServers {
            source,
            files,
            earlier_files,
            overrides: command::parse_overrides(command.as_deref().unwrap_or_default()),
            endpoints: command.and_then(|words| command::parse_endpoints(&words)),
        });
    }

    fn read_api_client(&mut self, frame: &Frame) {
        let [is_used_here, has_ca_key] = frame.arguments();
        let text = frame.text();
        let (path, pem) = text.split_once('\n').unwrap_or_default();
        if let (Ok(path), Some(not_after)) = (normalize_path(path), file_not_after(pem)) {
            self.facts.api_clients.push(ApiClient {
                path,
                not_after,
                is_used_here: is_used_here.is_set(),
                has_ca_key: has_ca_key.is_set(),
            });
        }
    }
}
