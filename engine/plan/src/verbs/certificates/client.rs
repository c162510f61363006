//! `install-client-certificates`: during a CA rotation, the files on a host that depend on the CA
//! and aren't the member's own.

use std::path::Path;

use runbook_etcd::CertificateFiles;
use runbook_model::action::CertificateRequest;
use runbook_model::facts::{EtcdServers, FileKind, HostFacts, ProbeRequest};
use runbook_model::guard::API_SERVER;
use runbook_model::host::{MemberSpec, Scheme};
use runbook_model::installation::api_server_link;
use runbook_pki::layout::Layout;
use runbook_pki::{inspect, inspect_all, is_issued_by};

use super::{DEFAULT_DAYS, Issuance, is_created, on_hosts, rotation};
use crate::error::PlanResult;
use crate::verbs::file::{self, PlannedUpload, upload_file};
use crate::verbs::member::configure::CERTIFICATES;
use crate::verbs::{VerbCall, VerbContext, Work, refuse};

const DAY_S: i64 = 24 * 60 * 60;

/// Where the tool that installed a member may have put client certificates, and the one that the
/// inventory names.
fn next_to(spec: &MemberSpec) -> Vec<CertificateFiles> {
    let server =
        CertificateFiles { cert: spec.pki_file("server.crt"), key: spec.pki_file("server.key") };
    let named = spec.client_cert.clone().zip(spec.client_key.clone());
    let mut all = server.of_clients();
    all.extend(named.map(|(cert, key)| CertificateFiles { cert, key }));
    all
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let pairs = call.member.into_iter().flat_map(next_to);
    let paths = pairs.flat_map(|pair| [pair.cert, pair.key]);
    let paths = paths.chain(call.member.and_then(MemberSpec::ca_key_file));
    Ok(ProbeRequest {
        api_server: Some(API_SERVER.to_owned()),
        api_server_files: true,
        ..ProbeRequest::tls_files(paths.collect())
    })
}

pub(in crate::verbs) fn install(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let mut members = call.member.into_iter().chain(call.run.members);
    let spec = members.find(|member| member.scheme == Scheme::Https);
    let lacks_new_ca =
        |spec: &MemberSpec| !is_created(context, &Layout::new(&spec.control_pki_dir).ca().cert);
    // A runbook without `rotate-ca` may have no members at all.
    if call.run.members.is_empty() || spec.is_some_and(lacks_new_ca) {
        return refuse(
            "`install-client-certificates` only works while the CA is being replaced",
            "add `rotate-ca add` before it",
        );
    }
    let (Some(spec), Some(facts)) = (spec, context.observed.facts(call.host)) else {
        return Ok(Work::default());
    };
    let layout = Layout::new(&spec.control_pki_dir);
    let old_ca = on_hosts::installed(context.observed, spec, "ca.crt");
    let clients = Clients {
        context,
        facts,
        dir: &spec.control_pki_dir,
        old_ca: old_ca.map_or("", String::as_str),
    };
    let mut work = Work::default();
    let mut pairs: Vec<_> = call.member.into_iter().flat_map(next_to).collect();
    if let Some(api_server) = clients.api_server()? {
        let [ca, cert, key] = api_server.tls_files();
        if let Some(ca) = ca {
            work.append(clients.upload(&layout.ca().cert, ca));
        }
        let pair = cert.cloned().zip(key.cloned());
        pairs.extend(pair.map(|(cert, key)| CertificateFiles { cert, key }));
    }
    if is_created(context, &layout.ca().key) {
        pairs.sort_by(|a, b| a.cert.cmp(&b.cert));
        pairs.dedup();
        for pair in &pairs {
            work.append(clients.reissue(pair)?);
        }
        if let Some(path) = call.member.and_then(MemberSpec::ca_key_file) {
            work.append(match context.view.given_ca {
                // The key of a company's CA doesn't belong on hosts. kubeadm takes a CA without a key as external.
                Some(_) if clients.is_file(&path) => file::remove_file(context, &path)?,
                Some(_) | None => clients.upload(&layout.ca().key, &path),
            });
        }
    }
    Ok(work)
}

/// The clients on one host.
struct Clients<'a> {
    context: &'a VerbContext<'a>,
    /// The host before the run.
    facts: &'a HostFacts,
    /// `pki_dir`.
    dir: &'a str,
    /// What the members trusted before the run, as PEM.
    old_ca: &'a str,
}

impl Clients<'_> {
    /// The host's API server, if it has one. Refuses one whose files can't be replaced.
    fn api_server(&self) -> PlanResult<Option<&EtcdServers>> {
        let host = self.context.call.host;
        let Some(link) = api_server_link(host, self.context.observed) else {
            return Ok(None);
        };
        if link.is_shared {
            return refuse(
                format!(
                    "the API server on `{host}` also uses another etcd cluster with the same certificate, so new files would cut it off from that one"
                ),
                "make both clusters trust the new CA, give the API server the new files yourself, and remove its steps from a copy of the runbook",
            );
        }
        let found = link.server;
        let [ca, cert, key] = found.tls_files();
        let ca = ca.and_then(|path| self.facts.certificates.get(path));
        let old = inspect_all(self.old_ca);
        let trusts_members =
            ca.is_some_and(|pem| inspect_all(pem).iter().any(|ca| old.contains(ca)));
        let mut paths = found.tls_files().into_iter().flatten();
        if !trusts_members
            || cert.is_some() != key.is_some()
            || !paths.all(|path| self.is_file(path))
        {
            return refuse(
                format!(
                    "can't find the files that the API server on `{host}` uses to connect to this cluster"
                ),
                format!(
                    "in {}, `--etcd-cafile`, `--etcd-certfile` and `--etcd-keyfile` must name regular files on the host, the first with the members' CA; or give it the new files yourself, and remove its steps from a copy of the runbook",
                    found.source
                ),
            );
        }
        let is_shared = |(flag, path): &(&String, &String)| {
            !EtcdServers::TLS_FLAGS.contains(&flag.as_str())
                && (found.tls_files().contains(&Some(path)) || self.is_members(path))
        };
        match found.files.iter().find(is_shared) {
            Some((flag, path)) => {
                rotation::refuse_shared(host, path, &format!("the API server's `--{flag}`"))
            }
            None => Ok(Some(found)),
        }
    }

    fn is_file(&self, path: &str) -> bool {
        let found = self.facts.files.get(path);
        found.is_some_and(|file| file.kind == FileKind::File)
    }

    /// Whether `install-certificates` replaces this file.
    fn is_members(&self, path: &str) -> bool {
        let member = self.context.call.member;
        member.is_some_and(|spec| CERTIFICATES.iter().any(|name| spec.pki_file(name) == path))
    }

    /// Replaces a certificate of the old CA, unless an earlier step does.
    fn reissue(&self, files: &CertificateFiles) -> PlanResult<Work> {
        let call = &self.context.call;
        let name = format!("{}{}", call.host, Path::new(&files.cert).with_extension("").display());
        let name = name.replace('/', "_");
        let stored = Layout::new(self.dir).host_client(&name);
        let is_done = is_created(self.context, &stored.cert) || self.is_members(&files.cert);
        let pem = self.facts.certificates.get(&files.cert);
        let old = pem.filter(|pem| !is_done && is_issued_by(pem, self.old_ca));
        let Some(old) = old.and_then(|pem| inspect(pem).ok()) else {
            return Ok(Work::default());
        };
        if files.cert == files.key || !self.is_file(&files.cert) || !self.is_file(&files.key) {
            return refuse(
                format!("{} on `{}` can't be replaced", files.cert, call.host),
                format!("it and its key, {}, must be two regular files", files.key),
            );
        }
        if let Some(layout) = rotation::signed_elsewhere(self.context) {
            return self.install_signed(&layout, &name, files, &old.subject);
        }
        // `rotate-certs` doesn't renew it, so it must not expire sooner than its owner expects.
        let days_left = u32::try_from((old.not_after - call.run.now) / DAY_S).unwrap_or_default();
        let issuance = Issuance {
            dir: self.dir,
            members: vec![CertificateRequest {
                name,
                client_names: Some(old.names()),
                ..CertificateRequest::default()
            }],
            days: days_left.max(1).next_multiple_of(DEFAULT_DAYS),
            renew_s: None,
        };
        let summary = format!("a new certificate for {}, with the same names", files.cert);
        let mut work = Work::from(vec![issuance.with_new_ca(self.context, &summary)?]);
        work.append(self.upload(&stored.cert, &files.cert));
        work.append(self.upload(&stored.key, &files.key));
        Ok(work)
    }

    fn install_signed(
        &self,
        layout: &Layout,
        name: &str,
        files: &CertificateFiles,
        subject: &str,
    ) -> PlanResult<Work> {
        let call = &self.context.call;
        let signed = layout.host_client(name);
        let request = CertificateRequest {
            name: name.to_owned(),
            client_names: Some(Default::default()),
            ..CertificateRequest::default()
        };
        let dir = layout.dir().display().to_string();
        let issuance = Issuance { dir: &dir, members: vec![request], days: 0, renew_s: None };
        if !call.run.files.exists(&signed.cert.display().to_string()) {
            return refuse(
                format!(
                    "{} on `{}` is from the old CA, and runbook can't reissue it without the new CA's key",
                    files.cert, call.host
                ),
                format!(
                    "put a client certificate for `{subject}` at {}, and its key at {}",
                    signed.cert.display(),
                    signed.key.display()
                ),
            );
        }
        issuance.plan(self.context)?;
        let mut work = self.upload(&signed.cert, &files.cert);
        work.append(self.upload(&signed.key, &files.key));
        Ok(work)
    }

    /// Replaces a file if it exists, and keeps its owner and mode.
    fn upload(&self, source: &Path, dest: &str) -> Work {
        let found = self.facts.files.get(dest);
        let Some(found) = found.filter(|_| self.is_file(dest) && !self.is_members(dest)) else {
            return Work::default();
        };
        let file = PlannedUpload {
            source: source.display().to_string(),
            dest: dest.to_owned(),
            digest: None,
            access: found.access(),
            secret: source.extension().is_some_and(|end| end == "key"),
            may_replace: false,
        };
        upload_file(self.context, file)
    }
}
