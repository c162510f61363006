//! Predicts whether members accept each other's certificates. etcd reads its certificate for each
//! connection, but its CAs only when it starts. Whatever the plan can't know counts as accepted.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_model::action::{Action, CertificateRequest, Resource, Rotation};
use runbook_model::host::HostName;
use runbook_model::inspection::host_tests::dialed_url;
use runbook_model::peer_tls::PeerCheck;
use runbook_model::view::View;
use runbook_pki::layout::Layout;
use runbook_pki::store::{issued_names, issuer};
use runbook_pki::{
    GivenCa, PkiSpec, inspect, is_issued_by, missing_names, peer_refusal, pem_blocks,
};

use crate::request::Files;

const PEER_CAS: &str = "peer-trusted-ca-file";
/// Stands for the text of a CA that the run creates.
const NEW_CA: &str = "(the new CA)\n";

#[derive(Clone, Debug)]
enum Content {
    Pem(String),
    /// A certificate that the run issues.
    Issued {
        ca: String,
        names: Vec<String>,
    },
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PredictedTrust {
    /// By host and path. This machine only has the files that the run writes.
    files: BTreeMap<(HostName, String), Content>,
    /// The CAs that each member's process trusts its peers by.
    loaded: BTreeMap<HostName, String>,
    /// The CA that issues certificates, if the run changes that.
    issuer: Option<String>,
}

/// One member wouldn't accept another's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Distrust {
    pub verifier: HostName,
    pub owner: HostName,
    /// Begins with the certificate's path.
    pub why: String,
    /// Whether the verifier only has to read its CA file again.
    pub ends_with_restart: bool,
}

impl PredictedTrust {
    pub fn new(view: &View) -> Self {
        let mut trust = Self::default();
        for host in view.specs.keys() {
            for (path, pem) in view.facts(host).into_iter().flat_map(|facts| &facts.certificates) {
                trust.files.insert((host.clone(), path.clone()), Content::Pem(pem.clone()));
            }
            trust.load(host, view);
            // A handshake with the client port names the CAs that the process has.
            let has_one_file =
                setting(view, host, PEER_CAS) == setting(view, host, "trusted-ca-file");
            let status = view
                .cluster
                .status(host)
                .filter(|status| has_one_file && !status.loaded_cas.is_empty());
            if let Some((status, file)) = status.zip(trust.loaded.get(host)) {
                match with_subjects(file, status.loaded_cas.clone()) {
                    Some(loaded) => trust.loaded.insert(host.clone(), loaded),
                    None => trust.loaded.remove(host),
                };
            }
        }
        trust
    }

    /// The member has just started.
    pub fn load(&mut self, host: &HostName, view: &View) {
        match self.ca_file(host, view).map(str::to_owned) {
            Some(pem) => self.loaded.insert(host.clone(), pem),
            None => self.loaded.remove(host),
        };
    }

    fn ca_file(&self, host: &HostName, view: &View) -> Option<&str> {
        match self.files.get(&(host.clone(), setting(view, host, PEER_CAS)?.to_owned()))? {
            Content::Pem(pem) => Some(pem),
            Content::Issued { .. } => None,
        }
    }

    /// `view` is the state before the action.
    pub fn apply(&mut self, host: &HostName, action: &Action, view: &View, files: &dyn Files) {
        let keeps_content = matches!(action, Action::SetAccess { .. });
        for resource in action.resources().filter(|_| !keeps_content) {
            if let Resource::File { path, .. } = resource {
                self.files.remove(&(host.clone(), path.to_owned()));
            }
        }
        match action {
            Action::Upload { source, dest, .. } if is_certificate(view, host, dest) => {
                let content = self.local(Path::new(source.as_str()), view, files);
                self.files.extend(content.map(|content| ((host.clone(), dest.clone()), content)));
            }
            Action::IssueCertificates { dir, members, makes, .. }
                if !view.has_restored_certificates =>
            {
                let spec = PkiSpec { borrowed_key: files.borrowed_ca_key(), ..pki(dir, members) };
                self.issue(&spec, makes);
            }
            Action::RotateCa { dir, members, to, from, installed, .. } => {
                let path = Layout::new(dir).ca().cert;
                let old = match self.local(&path, view, files) {
                    Some(Content::Pem(pem)) => pem,
                    Some(Content::Issued { .. }) | None => installed.clone().unwrap_or_default(),
                };
                self.rotate(&pki(dir, members), *to, from.as_deref(), old, view, files);
            }
            _ => {}
        }
    }

    fn local(&self, path: &Path, view: &View, files: &dyn Files) -> Option<Content> {
        let path = path.display().to_string();
        let stored =
            || files.text(&path).filter(|_| !view.created_files.contains(&path)).map(Content::Pem);
        self.files.get(&(HostName::here(), path.clone())).cloned().or_else(stored)
    }

    fn write(&mut self, path: &Path, content: Content) {
        self.files.insert((HostName::here(), path.display().to_string()), content);
    }

    fn issue(&mut self, spec: &PkiSpec<'_>, makes: &[String]) {
        let layout = Layout::new(spec.dir);
        let is_made = |path: &Path| makes.contains(&path.display().to_string());
        if is_made(&layout.ca().cert) {
            self.write(&layout.ca().cert, Content::Pem(NEW_CA.to_owned()));
            self.issuer = Some(NEW_CA.to_owned());
        }
        let Some(ca) = self.issuer.clone().or_else(|| issuer(spec)) else {
            return;
        };
        for (id, names) in issued_names(spec).unwrap_or_default() {
            let path = id.pair(&layout).cert;
            if is_made(&path) {
                self.write(&path, Content::Issued { ca: ca.clone(), names });
            }
        }
    }

    fn rotate(
        &mut self,
        spec: &PkiSpec<'_>,
        to: Rotation,
        from: Option<&str>,
        old: String,
        view: &View,
        files: &dyn Files,
    ) {
        let given = from.and_then(|dir| GivenCa::read(Path::new(dir), spec, view.now).ok());
        let new = given.as_ref().map_or_else(|| NEW_CA.to_owned(), GivenCa::pem);
        let path = Layout::new(spec.dir).ca().cert;
        match to {
            Rotation::Add => self.write(&path, Content::Pem(format!("{old}\n{new}"))),
            Rotation::Drop => self.write(&path, Content::Pem(new)),
            Rotation::Switch => {
                self.issuer = Some(new);
                for (file, source) in
                    given.iter().flat_map(|given| given.replaced_files(spec)).flatten()
                {
                    let is_public = source.extension().is_some_and(|end| end == "crt");
                    if is_public && let Some(content) = self.local(&source, view, files) {
                        self.write(&file, content);
                    }
                }
            }
        }
    }

    /// Among the members that run.
    pub fn refusals(&self, view: &View) -> Vec<Distrust> {
        let pairs = view.specs.keys().flat_map(|a| view.specs.keys().map(move |b| (a, b)));
        let found = pairs.filter(|(a, b)| a != b).filter_map(|(verifier, owner)| {
            let why = self.refusal(verifier, self.loaded.get(verifier)?, owner, view)?;
            let ends_with_restart = self
                .ca_file(verifier, view)
                .is_some_and(|next| self.refusal(verifier, next, owner, view).is_none());
            Some(Distrust {
                verifier: verifier.clone(),
                owner: owner.clone(),
                why,
                ends_with_restart,
            })
        });
        found.collect()
    }

    fn refusal(
        &self,
        verifier: &HostName,
        trusted: &str,
        owner: &HostName,
        view: &View,
    ) -> Option<String> {
        view.member_process(verifier)?;
        let file = setting(view, owner, "peer-cert-file")?;
        let dialed =
            dialed_url(view, owner).filter(|url| url.scheme.as_deref() == Some("https"))?.host;
        let unknown_ca = || format!("is from a CA that etcd on `{verifier}` hasn't loaded");
        let why = match self.files.get(&(owner.clone(), file.to_owned()))? {
            Content::Pem(_) if trusted == NEW_CA => unknown_ca(),
            Content::Pem(certificate) => {
                let check = PeerCheck {
                    verifier,
                    trusted,
                    owner,
                    file,
                    certificate,
                    dialed,
                    is_for_dialing: false,
                    allowed_names: Vec::new(),
                };
                peer_refusal(&check, view.now)?.why
            }
            Content::Issued { ca, .. }
                if !trusted.contains(ca.trim()) && !is_issued_by(ca, trusted) =>
            {
                unknown_ca()
            }
            Content::Issued { names, .. } => {
                format!("is not valid for `{}`", missing_names(names, &[dialed]).first()?)
            }
        };
        Some(format!("{file} {why}"))
    }
}

fn pki<'a>(dir: &'a str, members: &'a [CertificateRequest]) -> PkiSpec<'a> {
    PkiSpec {
        dir: Path::new(dir),
        cluster: "",
        members,
        days: 0,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    }
}

fn setting<'a>(view: &'a View, host: &HostName, flag: &str) -> Option<&'a str> {
    view.member_process(host)?.settings.get(flag)
}

fn is_certificate(view: &View, host: &HostName, path: &str) -> bool {
    view.specs
        .get(host)
        .is_some_and(|spec| ["ca.crt", "peer.crt"].iter().any(|name| spec.pki_file(name) == path))
}

/// The CAs of a file that have these subjects. None if the subjects don't settle which they are.
fn with_subjects(file: &str, mut subjects: Vec<String>) -> Option<String> {
    let all =
        pem_blocks(file).into_iter().filter_map(|pem| Some((inspect(&pem).ok()?.subject, pem)));
    let (mut found, blocks): (Vec<_>, String) =
        all.filter(|(subject, _)| subjects.contains(subject)).unzip();
    found.sort();
    subjects.sort();
    (found == subjects).then_some(blocks)
}
