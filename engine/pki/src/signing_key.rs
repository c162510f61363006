//! Signs with the key of an existing certificate, of every kind that etcd can use.

use std::fmt;
use std::sync::Arc;

use p256::ecdsa::signature::hazmat::PrehashSigner;
use rsa::pkcs1::DecodeRsaPrivateKey;
use rsa::pkcs8::PrivateKeyInfoRef;
use rustls::pki_types::PrivateKeyDer;
use rustls::{SignatureAlgorithm, SignatureScheme as Scheme};
use sha2::Sha256;
use x509_parser::prelude::X509Certificate;

use crate::chain::parse;
use crate::fault::CertificateFault;
use crate::key::key_der;
use crate::signature::{KeyKind, PublicKey, ecdsa_hash};

/// A private key that is known to belong to a certificate. `Debug` never shows it.
#[derive(Clone)]
pub struct SigningKey {
    kind: KeyKind,
    /// As in the certificate.
    public: Vec<u8>,
    secret: Arc<Secret>,
}

/// `ring` signs with all keys that it can read. It can't read P-521 keys, EC keys without their
/// public part, and RSA keys of unusual sizes.
enum Secret {
    Ring(Arc<dyn rustls::sign::SigningKey>),
    P256(p256::ecdsa::SigningKey),
    P384(p384::ecdsa::SigningKey),
    P521(p521::ecdsa::SigningKey),
    Rsa(rsa::PrivateKey),
}

impl SigningKey {
    /// Reads the PEM key (PKCS #8, SEC 1 or PKCS #1) of a certificate (DER).
    pub fn of_certificate(certificate: &[u8], key_pem: &str) -> Result<Self, CertificateFault> {
        let der = key_der(key_pem)?;
        let secret = match rustls::crypto::ring::sign::any_supported_type(&der) {
            Ok(key) => Secret::Ring(key),
            Err(_) => other_secret(&der).ok_or(CertificateFault::UnusableKey)?,
        };
        Self::matching(&parse(certificate)?, secret).ok_or(CertificateFault::KeyMismatch)
    }

    /// A key belongs to a certificate if the certificate verifies what the key signs.
    fn matching(certificate: &X509Certificate<'_>, secret: Secret) -> Option<Self> {
        let public = PublicKey::of(certificate)?;
        let key =
            Self { kind: public.kind, public: public.bytes.to_vec(), secret: Arc::new(secret) };
        let scheme = key.schemes()[0];
        let message = b"does this key match?";
        let signature = key.sign_with(scheme, message)?;
        public.verifies(scheme, message, &signature).then_some(key)
    }

    /// The schemes for TLS, the preferred one first.
    fn schemes(&self) -> &'static [Scheme] {
        match self.kind {
            KeyKind::Rsa => &[Scheme::RSA_PSS_SHA256, Scheme::RSA_PKCS1_SHA256],
            kind => kind.tls13_schemes(),
        }
    }

    fn sign_with(&self, scheme: Scheme, message: &[u8]) -> Option<Vec<u8>> {
        macro_rules! ecdsa {
            ($curve:ident, $key:ident) => {{
                let hash = ecdsa_hash(scheme, message)?;
                let signature: $curve::ecdsa::Signature = $key.sign_prehash(&hash).ok()?;
                Some(signature.to_der().as_bytes().to_vec())
            }};
        }
        let random = &mut getrandom::SysRng;
        match (&*self.secret, scheme) {
            (Secret::Ring(key), _) => key.choose_scheme(&[scheme])?.sign(message).ok(),
            (Secret::P256(key), _) => ecdsa!(p256, key),
            (Secret::P384(key), _) => ecdsa!(p384, key),
            (Secret::P521(key), _) => ecdsa!(p521, key),
            (Secret::Rsa(key), Scheme::RSA_PSS_SHA256) => {
                key.pss_sign_with_rng::<Sha256, _>(random, message).ok()
            }
            (Secret::Rsa(key), Scheme::RSA_PKCS1_SHA256) => {
                key.pkcs1v15_sign_with_rng::<Sha256, _>(random, message).ok()
            }
            (Secret::Rsa(_), _) => None,
        }
    }

    /// How it signs certificates. rcgen has no algorithm for P-521, but a certificate names only the
    /// hash of its signature, not the curve.
    fn issuing_algorithm(&self) -> (Scheme, &'static rcgen::SignatureAlgorithm) {
        match self.kind {
            KeyKind::P256 => (Scheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            KeyKind::P384 | KeyKind::P521 => {
                (Scheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384)
            }
            KeyKind::Ed25519 => (Scheme::ED25519, &rcgen::PKCS_ED25519),
            KeyKind::Rsa => (Scheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        }
    }
}

fn other_secret(der: &PrivateKeyDer<'_>) -> Option<Secret> {
    let rsa = |der| rsa::PrivateKey::from_pkcs1_der(der).ok().map(Secret::Rsa);
    match der {
        PrivateKeyDer::Pkcs1(key) => rsa(key.secret_pkcs1_der()),
        PrivateKeyDer::Sec1(key) => ec_secret(key.secret_sec1_der(), None),
        PrivateKeyDer::Pkcs8(key) => {
            let info = PrivateKeyInfoRef::try_from(key.secret_pkcs8_der()).ok()?;
            let inner = info.private_key.as_bytes();
            match info.algorithm.parameters_oid() {
                Ok(curve) => ec_secret(inner, Some(curve.to_string())),
                Err(_) => rsa(inner),
            }
        }
        _ => None,
    }
}

/// Reads a SEC 1 key, which names its curve unless PKCS #8 has done that.
fn ec_secret(der: &[u8], curve: Option<String>) -> Option<Secret> {
    let key = sec1::EcPrivateKey::try_from(der).ok()?;
    let curve = curve.or_else(|| Some(key.parameters?.named_curve()?.to_string()))?;
    let scalar = key.private_key;
    Some(match KeyKind::of_curve(&curve)? {
        KeyKind::P256 => Secret::P256(p256::ecdsa::SigningKey::from_slice(scalar).ok()?),
        KeyKind::P384 => Secret::P384(p384::ecdsa::SigningKey::from_slice(scalar).ok()?),
        KeyKind::P521 => Secret::P521(p521::ecdsa::SigningKey::from_slice(scalar).ok()?),
        KeyKind::Ed25519 | KeyKind::Rsa => return None,
    })
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SigningKey({:?})", self.kind)
    }
}

impl rustls::sign::SigningKey for SigningKey {
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn rustls::sign::Signer>> {
        let scheme = *self.schemes().iter().find(|own| offered.contains(own))?;
        Some(Box::new(TlsSigner(self.clone(), scheme)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.kind {
            KeyKind::P256 | KeyKind::P384 | KeyKind::P521 => SignatureAlgorithm::ECDSA,
            KeyKind::Ed25519 => SignatureAlgorithm::ED25519,
            KeyKind::Rsa => SignatureAlgorithm::RSA,
        }
    }
}

#[derive(Debug)]
struct TlsSigner(SigningKey, Scheme);

impl rustls::sign::Signer for TlsSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature = self.0.sign_with(self.1, message);
        signature.ok_or_else(|| rustls::Error::General("the client key can't sign".to_owned()))
    }

    fn scheme(&self) -> Scheme {
        self.1
    }
}

impl rcgen::PublicKeyData for SigningKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        self.issuing_algorithm().1
    }
}

impl rcgen::SigningKey for SigningKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature = self.sign_with(self.issuing_algorithm().0, message);
        signature.ok_or(rcgen::Error::RemoteKeyError)
    }
}
