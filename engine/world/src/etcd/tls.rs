//! The TLS handshake with a member. Keeps the certificate that the member presents, and explains
//! why a handshake failed.

use std::io;
use std::sync::{Arc, OnceLock};

use runbook_model::cluster::SilentCause;
use runbook_pki::subject_text;
use runbook_pki::{
    CertificateFault, CertificateInfo, SIGNATURE_SCHEMES, Trust, inspect_der, signed_handshake,
};
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, OtherError,
    SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::credentials::TlsCredentials;
use super::endpoint::ClientEndpoint;
use super::error::ConnectError;

/// What the member presented in a handshake, even in one that failed.
#[derive(Debug, Default)]
pub(crate) struct Presented {
    leaf: OnceLock<CertificateDer<'static>>,
    /// The subjects of the CAs whose client certificates it asks for.
    pub accepted_cas: OnceLock<Vec<String>>,
}

pub(crate) type ServerCertificate = Arc<Presented>;

/// Runs the handshake. The member's certificate must be valid for `address`, unless the credentials
/// name another server.
pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    tls: &TlsCredentials,
    address: &str,
    certificate: &ServerCertificate,
) -> Result<TlsStream<S>, HandshakeError> {
    let name = tls.server_name.as_deref().unwrap_or(address).to_owned();
    let name = ServerName::try_from(name).map_err(|e| HandshakeError::Setup(e.to_string()))?;
    let config = config(tls, certificate)?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(HandshakeError::Broken)
}

#[derive(Debug)]
pub(crate) enum HandshakeError {
    /// The name or the configuration is unusable.
    Setup(String),
    /// The handshake failed.
    Broken(io::Error),
}

fn config(
    tls: &TlsCredentials,
    certificate: &ServerCertificate,
) -> Result<ClientConfig, HandshakeError> {
    let setup = |e: &dyn std::fmt::Display| HandshakeError::Setup(e.to_string());
    let verifier =
        RecordingVerifier { trust: tls.trust.clone(), certificate: Arc::clone(certificate) };
    #[expect(deprecated, reason = "ring is the only provider: see deny.toml")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| setup(&e))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &tls.identity {
        Some(identity) => {
            let key = CertifiedKey::new(identity.chain.clone(), Arc::new(identity.key.clone()));
            builder.with_client_cert_resolver(Arc::new(RecordingIdentity {
                key: Arc::new(key),
                presented: Arc::clone(certificate),
            }))
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    // A resumed session wouldn't show the certificate.
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}

#[derive(Debug)]
struct RecordingIdentity {
    key: Arc<CertifiedKey>,
    presented: ServerCertificate,
}

impl ResolvesClientCert for RecordingIdentity {
    fn resolve(&self, cas: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let subjects = || cas.iter().filter_map(|der| subject_text(der)).collect();
        self.presented.accepted_cas.get_or_init(subjects);
        Some(Arc::clone(&self.key))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Verifies as etcd's own clients do, and keeps the certificate.
#[derive(Debug)]
struct RecordingVerifier {
    trust: Trust,
    certificate: ServerCertificate,
}

impl ServerCertVerifier for RecordingVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.certificate.leaf.get_or_init(|| end_entity.clone().into_owned());
        let chain = [std::slice::from_ref(end_entity), intermediates].concat();
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        match self.trust.verify_server(&chain, &server_name.to_str(), now) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            Err(fault) => Err(CertificateError::Other(OtherError(Arc::new(fault))).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        check_signature(cert, false, message, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        check_signature(cert, true, message, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SIGNATURE_SCHEMES.to_vec()
    }
}

fn check_signature(
    certificate: &[u8],
    is_tls13: bool,
    message: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    if signed_handshake(certificate, is_tls13, signed.scheme, message, signed.signature()) {
        return Ok(HandshakeSignatureValid::assertion());
    }
    let why = "the server didn't prove that it has the key".to_owned();
    Err(CertificateError::Other(OtherError(Arc::new(CertificateFault::Refused(why)))).into())
}

pub(crate) fn certificate_info(certificate: &ServerCertificate) -> Option<CertificateInfo> {
    certificate.leaf.get().and_then(|der| inspect_der(der).ok())
}

/// Explains why the handshake with `endpoint` failed.
pub(crate) fn explain_handshake_error(
    error: &HandshakeError,
    tls: &TlsCredentials,
    certificate: &ServerCertificate,
    endpoint: &ClientEndpoint,
    now: i64,
) -> ConnectError {
    let error = match error {
        HandshakeError::Setup(text) => {
            return ConnectError::new(SilentCause::NotAsked, text.clone());
        }
        HandshakeError::Broken(error) => error,
    };
    let tls_error = error.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
    match tls_error {
        Some(rustls::Error::AlertReceived(alert)) => {
            explain_rejection(Some(*alert), tls, endpoint, now)
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(fault)))) => {
            let cause = match fault.downcast_ref::<CertificateFault>() {
                Some(fault) if fault.is_expired() => SilentCause::CertificateExpired,
                _ => SilentCause::CertificateUntrusted,
            };
            ConnectError::new(cause, format!("the certificate of {endpoint} {fault}"))
        }
        Some(rustls::Error::InvalidMessage(_)) => ConnectError::new(
            SilentCause::Scheme,
            format!("{endpoint} doesn't use TLS: does it need http?"),
        ),
        Some(other) => {
            ConnectError::new(SilentCause::Tls, format!("no TLS with {endpoint}: {other}"))
        }
        // It has spoken TLS, so it hung up on our certificate before the handshake was over for us.
        None if certificate.leaf.get().is_some() => explain_rejection(None, tls, endpoint, now),
        None => explain_io_error(error, endpoint),
    }
}

fn explain_io_error(error: &io::Error, endpoint: &ClientEndpoint) -> ConnectError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::BrokenPipe => endpoint
            .explain_early_close(SilentCause::Scheme, "instead of using TLS: does it need http?"),
        _ => ConnectError::new(
            SilentCause::Error,
            format!("the connection to {endpoint} broke: {error}"),
        ),
    }
}

/// The member ended TLS because of our certificate, by an alert or (seen with 3.4.23) by a reset
/// that overtook the alert. Servers give only vague reasons, so we check our certificate ourselves.
pub(crate) fn explain_rejection(
    alert: Option<AlertDescription>,
    tls: &TlsCredentials,
    endpoint: &ClientEndpoint,
    now: i64,
) -> ConnectError {
    // etcd reads its certificate and key again for each connection.
    if alert == Some(AlertDescription::InternalError) {
        return ConnectError::new(
            SilentCause::Error,
            format!(
                "{endpoint} reports an internal TLS error: check that etcd can read its own certificate and key"
            ),
        );
    }
    let Some(identity) = &tls.identity else {
        return ConnectError::new(
            SilentCause::NoCertificate,
            format!("{endpoint} requires a client certificate, but none is configured"),
        );
    };
    let path = identity.path.display();
    let alert_text = alert.map_or_else(String::new, |alert| format!(" ({alert:?})"));
    match tls.trust.verify_client(&identity.chain, now) {
        Err(fault) => ConnectError::new(
            if fault.is_expired() {
                SilentCause::CertificateExpired
            } else {
                SilentCause::CertificateRefused
            },
            format!("{endpoint} rejects `{path}`, which {fault}"),
        ),
        Ok(()) => ConnectError::new(
            SilentCause::CertificateRefused,
            format!(
                "{endpoint} rejects `{path}`{alert_text}: it trusts another CA, or its clock is wrong"
            ),
        ),
    }
}
