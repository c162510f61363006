//! Checks signatures with every kind of key that etcd can use.
//!
//! `ring` is faster, so it does what it can. The RustCrypto crates do the rest: P-521, a hash that
//! doesn't belong to the curve, and RSA keys below 2048 bits.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::signature as fast;
use rsa::pkcs1::DecodeRsaPublicKey;
use rustls::SignatureScheme as Scheme;
use sha2::{Digest, Sha256, Sha384, Sha512};
use x509_parser::prelude::{AlgorithmIdentifier, FromDer, X509Certificate};
use x509_parser::signature_algorithm::RsaSsaPssParams;

/// All schemes, the preferred ones first. As in TLS 1.2, an ECDSA scheme names only the hash. Go
/// accepts no SHA-1 and no MD5, and neither do we.
pub const SIGNATURE_SCHEMES: [Scheme; 10] = [
    Scheme::ECDSA_NISTP256_SHA256,
    Scheme::ECDSA_NISTP384_SHA384,
    Scheme::ECDSA_NISTP521_SHA512,
    Scheme::ED25519,
    Scheme::RSA_PSS_SHA256,
    Scheme::RSA_PSS_SHA384,
    Scheme::RSA_PSS_SHA512,
    Scheme::RSA_PKCS1_SHA256,
    Scheme::RSA_PKCS1_SHA384,
    Scheme::RSA_PKCS1_SHA512,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    P256,
    P384,
    P521,
    Ed25519,
    Rsa,
}

impl KeyKind {
    pub(crate) fn of_curve(oid: &str) -> Option<Self> {
        match oid {
            "1.2.840.10045.3.1.7" => Some(Self::P256),
            "1.3.132.0.34" => Some(Self::P384),
            "1.3.132.0.35" => Some(Self::P521),
            _ => None,
        }
    }

    /// The schemes that TLS 1.3 allows for this kind of key.
    pub(crate) fn tls13_schemes(self) -> &'static [Scheme] {
        match self {
            Self::P256 => &SIGNATURE_SCHEMES[0..1],
            Self::P384 => &SIGNATURE_SCHEMES[1..2],
            Self::P521 => &SIGNATURE_SCHEMES[2..3],
            Self::Ed25519 => &SIGNATURE_SCHEMES[3..4],
            Self::Rsa => &SIGNATURE_SCHEMES[4..7],
        }
    }
}

/// The key in a certificate.
pub(crate) struct PublicKey<'a> {
    pub(crate) kind: KeyKind,
    pub(crate) bytes: &'a [u8],
}

impl<'a> PublicKey<'a> {
    /// None if it's of another kind.
    pub(crate) fn of(certificate: &'a X509Certificate<'_>) -> Option<Self> {
        let info = certificate.public_key();
        let kind = match info.algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => KeyKind::Rsa,
            "1.3.101.112" => KeyKind::Ed25519,
            "1.2.840.10045.2.1" => {
                let curve = info.algorithm.parameters.as_ref()?.as_oid().ok()?;
                KeyKind::of_curve(&curve.to_id_string())?
            }
            _ => return None,
        };
        let bytes = &info.subject_public_key.data;
        Some(Self { kind, bytes })
    }

    pub(crate) fn verifies(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> bool {
        match self.fast_algorithm(scheme) {
            Some(algorithm) => fast::UnparsedPublicKey::new(algorithm, self.bytes)
                .verify(message, signature)
                .is_ok(),
            None => self.verify_slowly(scheme, message, signature).is_some(),
        }
    }

    fn fast_algorithm(&self, scheme: Scheme) -> Option<&'static dyn fast::VerificationAlgorithm> {
        /// A key of 2048 bits with the usual exponent, as PKCS #1.
        const SMALLEST_RSA_BYTES: usize = 270;
        Some(match (self.kind, scheme) {
            (KeyKind::P256, Scheme::ECDSA_NISTP256_SHA256) => &fast::ECDSA_P256_SHA256_ASN1,
            (KeyKind::P384, Scheme::ECDSA_NISTP384_SHA384) => &fast::ECDSA_P384_SHA384_ASN1,
            (KeyKind::Ed25519, Scheme::ED25519) => &fast::ED25519,
            (KeyKind::Rsa, _) if self.bytes.len() < SMALLEST_RSA_BYTES => return None,
            (KeyKind::Rsa, Scheme::RSA_PKCS1_SHA256) => &fast::RSA_PKCS1_2048_8192_SHA256,
            (KeyKind::Rsa, Scheme::RSA_PSS_SHA256) => &fast::RSA_PSS_2048_8192_SHA256,
            _ => return None,
        })
    }

    fn verify_slowly(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> Option<()> {
        macro_rules! ecdsa {
            ($curve:ident) => {{
                let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes(self.bytes).ok()?;
                let signature = $curve::ecdsa::Signature::from_der(signature).ok()?;
                key.verify_prehash(&ecdsa_hash(scheme, message)?, &signature).ok()
            }};
        }
        match self.kind {
            KeyKind::P256 => ecdsa!(p256),
            KeyKind::P384 => ecdsa!(p384),
            KeyKind::P521 => ecdsa!(p521),
            KeyKind::Ed25519 => None,
            KeyKind::Rsa => {
                let key = rsa::PublicKey::from_pkcs1_der(self.bytes).ok()?;
                match scheme {
                    Scheme::RSA_PKCS1_SHA256 => key.pkcs1v15_verify::<Sha256>(message, signature),
                    Scheme::RSA_PKCS1_SHA384 => key.pkcs1v15_verify::<Sha384>(message, signature),
                    Scheme::RSA_PKCS1_SHA512 => key.pkcs1v15_verify::<Sha512>(message, signature),
                    Scheme::RSA_PSS_SHA256 => key.pss_verify::<Sha256>(message, signature),
                    Scheme::RSA_PSS_SHA384 => key.pss_verify::<Sha384>(message, signature),
                    Scheme::RSA_PSS_SHA512 => key.pss_verify::<Sha512>(message, signature),
                    _ => return None,
                }
                .ok()
            }
        }
    }
}

/// The hash that an ECDSA scheme signs; none for other schemes.
pub(crate) fn ecdsa_hash(scheme: Scheme, message: &[u8]) -> Option<Vec<u8>> {
    match scheme {
        Scheme::ECDSA_NISTP256_SHA256 => Some(Sha256::digest(message).to_vec()),
        Scheme::ECDSA_NISTP384_SHA384 => Some(Sha384::digest(message).to_vec()),
        Scheme::ECDSA_NISTP521_SHA512 => Some(Sha512::digest(message).to_vec()),
        _ => None,
    }
}

/// The scheme that a certificate is signed with; none if it's not an accepted one.
pub(crate) fn scheme_of(algorithm: &AlgorithmIdentifier<'_>) -> Option<Scheme> {
    Some(match algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.10045.4.3.2" => Scheme::ECDSA_NISTP256_SHA256,
        "1.2.840.10045.4.3.3" => Scheme::ECDSA_NISTP384_SHA384,
        "1.2.840.10045.4.3.4" => Scheme::ECDSA_NISTP521_SHA512,
        "1.3.101.112" => Scheme::ED25519,
        "1.2.840.113549.1.1.11" => Scheme::RSA_PKCS1_SHA256,
        "1.2.840.113549.1.1.12" => Scheme::RSA_PKCS1_SHA384,
        "1.2.840.113549.1.1.13" => Scheme::RSA_PKCS1_SHA512,
        "1.2.840.113549.1.1.10" => {
            let parameters = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
            let hash = parameters.hash_algorithm_oid().to_id_string();
            // Go requires a salt of the hash's length.
            match (hash.as_str(), parameters.salt_length()) {
                ("2.16.840.1.101.3.4.2.1", 32) => Scheme::RSA_PSS_SHA256,
                ("2.16.840.1.101.3.4.2.2", 48) => Scheme::RSA_PSS_SHA384,
                ("2.16.840.1.101.3.4.2.3", 64) => Scheme::RSA_PSS_SHA512,
                _ => return None,
            }
        }
        _ => return None,
    })
}

/// Whether the issuer's key signed a certificate. Nothing else is checked.
pub(crate) fn is_signed_by(child: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let (Some(key), Some(scheme)) = (PublicKey::of(issuer), scheme_of(&child.signature_algorithm))
    else {
        return false;
    };
    key.verifies(scheme, child.tbs_certificate.as_ref(), &child.signature_value.data)
}

/// Whether the key of a certificate (DER) signed a message of a TLS handshake.
pub fn signed_handshake(
    certificate: &[u8],
    is_tls13: bool,
    scheme: Scheme,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
        return false;
    };
    PublicKey::of(&certificate).is_some_and(|key| {
        (!is_tls13 || key.kind.tls13_schemes().contains(&scheme))
            && key.verifies(scheme, message, signature)
    })
}
