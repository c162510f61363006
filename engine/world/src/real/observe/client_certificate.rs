//! Uses a client certificate from a member's host, if this machine has none for the cluster.

use runbook_etcd::CertificateFiles;
use runbook_model::facts::{FileQuery, HostError, ProbeRequest};
use runbook_model::host::MemberSpec;
use runbook_pki::{Trust, certificates};
use runbook_run::world::Observe as _;
use secrecy::SecretString;

use super::probes::now_ms;
use crate::etcd::{ClientPem, Credentials, CredentialsError};
use crate::real::world::RealWorld;

/// Bytes that are read of a key.
const KEY_LIMIT: u64 = 64 * 1024;

/// Why a client certificate on a host can't be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientCertificateError {
    #[error(transparent)]
    Host(#[from] HostError),
    #[error("there is no readable file {path}")]
    NoFile { path: String },
    #[error(transparent)]
    Invalid(#[from] CredentialsError),
}

impl RealWorld {
    /// The first of these certificates that exists on the member's host and that the member's CA
    /// issued for clients. Reads no key.
    pub async fn find_client_certificate(
        &self,
        spec: &MemberSpec,
        candidates: Vec<CertificateFiles>,
    ) -> Result<Option<CertificateFiles>, HostError> {
        let ca = spec.pki_file("ca.crt");
        let paths = candidates.iter().map(|files| files.cert.clone());
        let request = ProbeRequest {
            certificates: paths.chain([ca.clone()]).collect(),
            ..ProbeRequest::default()
        };
        let facts = self.probe(&spec.host, &request).await?;
        let Some(ca) = facts.certificates.get(&ca) else {
            return Ok(None);
        };
        let Ok(trust) = Trust::from_pem(ca) else {
            return Ok(None);
        };
        let is_accepted = |files: &CertificateFiles| {
            let cert = facts.certificates.get(&files.cert);
            let chain = cert.and_then(|cert| certificates(cert).ok());
            chain.is_some_and(|chain| trust.verify_client(&chain, now_ms() / 1000).is_ok())
        };
        Ok(candidates.into_iter().find(is_accepted))
    }

    /// If this machine has no client certificate for a member's cluster, gets the one that
    /// the inventory names on a member's host. It stays in memory, and so does its key.
    pub(crate) async fn get_credentials(
        &self,
        spec: &MemberSpec,
    ) -> Result<(), ClientCertificateError> {
        if let Some(path) = spec.self_signed("server.crt") {
            let pinned = self.pin_certificate(spec, path).await;
            // An earlier reading, or a copy on the control node, may still fit.
            return if self.members.credentials(spec).is_ok() { Ok(()) } else { pinned };
        }
        let others = self.specs.values().filter(|other| other.cluster == spec.cluster);
        let named = std::iter::once(spec).chain(others);
        let named = named.filter(|spec| spec.client_cert.is_some() && spec.client_key.is_some());
        let is_known =
            || self.members.credentials(spec).is_ok_and(|found| !found.lacks_client_certificate());
        if named.clone().next().is_none() || is_known() {
            return Ok(());
        }
        // One member's host is enough for all.
        let _turn = self.state.reading_certificate.lock().await;
        let mut result = Ok(());
        for spec in named {
            if is_known() {
                return Ok(());
            }
            result = match self.read_credentials(spec).await {
                Ok(credentials) => {
                    self.members.use_from_host(spec, credentials);
                    Ok(())
                }
                // The first error is about the member's own host.
                Err(error) => result.and(Err(error)),
            };
        }
        result
    }

    /// Reads it each time: a member gets a new certificate with each new data directory.
    async fn pin_certificate(
        &self,
        spec: &MemberSpec,
        path: &str,
    ) -> Result<(), ClientCertificateError> {
        let request =
            ProbeRequest { certificates: vec![path.to_owned()], ..ProbeRequest::default() };
        let facts = self.probe(&spec.host, &request).await?;
        let pem = facts
            .certificates
            .get(path)
            .ok_or_else(|| ClientCertificateError::NoFile { path: path.to_owned() })?;
        self.members
            .use_from_host(spec, Credentials::pinned(&format!("{}:{path}", spec.host), pem)?);
        Ok(())
    }

    async fn read_credentials(
        &self,
        spec: &MemberSpec,
    ) -> Result<Credentials, ClientCertificateError> {
        self.state.access(&spec.host)?.credentials(self, spec).await
    }

    pub(crate) async fn credentials_on_host(
        &self,
        spec: &MemberSpec,
        cert: &str,
        key: &str,
    ) -> Result<Credentials, ClientCertificateError> {
        let ca = spec.pki_file("ca.crt");
        let request = ProbeRequest {
            certificates: vec![ca.clone(), cert.to_owned()],
            files: vec![FileQuery { path: key.to_owned(), content_limit: KEY_LIMIT }],
            ..ProbeRequest::default()
        };
        let mut facts = self.probe(&spec.host, &request).await?;
        let missing = |path: &str| ClientCertificateError::NoFile { path: path.to_owned() };
        let key_text = facts.files.remove(key).and_then(|file| file.content);
        let mut certificate = |path: &str| facts.certificates.remove(path);
        let pem = ClientPem {
            ca: certificate(&ca).ok_or_else(|| missing(&ca))?,
            cert: certificate(cert).ok_or_else(|| missing(cert))?,
            key: key_text.map(SecretString::from).ok_or_else(|| missing(key))?,
        };
        Ok(Credentials::from_host(&format!("{}:{cert}", spec.host), &pem)?)
    }
}
