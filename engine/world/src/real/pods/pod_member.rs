//! Queries a member in a pod, with certificates from the pod's Secrets if this machine has none.

use std::io::ErrorKind;

use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::facts::HostError;
use runbook_model::host::MemberSpec;

use crate::etcd::{ClientPem, ConnectError, Credentials, CredentialsError};
use crate::pod::Pod;
use crate::real::observe::client_certificate::ClientCertificateError;
use crate::real::world::RealWorld;

impl RealWorld {
    pub(crate) async fn member_in_pod(
        &self,
        pod: &Pod,
        spec: &MemberSpec,
        query: MemberQuery,
    ) -> MemberProbe {
        if let Err(HostError::Kubectl { detail, .. }) = pod.check().await {
            return ConnectError::new(SilentCause::NoForward, detail).into();
        }
        if let Err(error) = self.get_credentials(spec).await {
            return ConnectError::new(SilentCause::NoCertificate, error.to_string()).into();
        }
        self.trust_ca_of(pod, spec).await;
        self.members.probe_among(&self.specs, spec, query).await
    }

    /// A member that asks for no client certificate only needs its CA, which isn't secret. If that
    /// can't be read, the query names the file that this machine lacks.
    async fn trust_ca_of(&self, pod: &Pod, spec: &MemberSpec) {
        let _turn = self.state.reading_certificate.lock().await;
        let given = &self.state.settings.credentials;
        let is_missing = matches!(self.members.credentials(spec), Err(CredentialsError::File { source, .. }) if source.kind() == ErrorKind::NotFound);
        if is_missing
            && given.cacert.is_none()
            && given.cert.is_none()
            && let Some(path) = spec.pki_files.get("ca.crt")
            && let Ok(pem) = pod.file(path).await
            && let Ok(credentials) = Credentials::from_ca(&format!("{}:{path}", spec.host), &pem)
        {
            self.members.use_from_host(spec, credentials);
        }
    }
}

/// The client certificate that the inventory names in a pod.
pub(crate) async fn credentials(
    pod: &Pod,
    spec: &MemberSpec,
    cert: &str,
    key: &str,
) -> Result<Credentials, ClientCertificateError> {
    let pem = ClientPem {
        ca: pod.file(&spec.pki_file("ca.crt")).await?,
        cert: pod.file(cert).await?,
        key: pod.file(key).await?.into(),
    };
    Ok(Credentials::from_host(&format!("{}:{cert}", spec.host), &pem)?)
}
