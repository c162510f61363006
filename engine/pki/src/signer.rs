//! Signs certificates in the name of any CA.
//!
//! A certificate must repeat its CA's name byte for byte. rcgen keeps one value for each attribute,
//! so it can't write a name such as `DC=corp,DC=example`.

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, Issuer, KeyIdMethod, SigningKey as _};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

use crate::ca::refused;
use crate::fault::CertificateFault;
use crate::key::PrivateKey;
use crate::signing_key::SigningKey;

pub(crate) struct Signer {
    issuer: Issuer<'static, SigningKey>,
    /// The CA's subject, as DER.
    name: Vec<u8>,
}

impl Signer {
    pub fn new(ca: &X509Certificate<'_>, key: SigningKey) -> Self {
        let mut params = CertificateParams::default();
        for extension in ca.extensions() {
            if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
                params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
            }
        }
        Self { issuer: Issuer::new(params, key), name: ca.subject().as_raw().to_vec() }
    }

    /// Returns the certificate as PEM.
    pub fn sign(
        &self,
        params: &CertificateParams,
        key: &PrivateKey,
    ) -> Result<String, CertificateFault> {
        let draft = params.signed_by(key.pair(), &self.issuer).map_err(refused)?;
        let mut parts = fields(draft.der())?;
        // RFC 5280, section 4.1: a certificate is its content, an algorithm and a signature. The
        // issuer is the fourth field of the content.
        let mut content = fields(&parts[0])?;
        content[3].clone_from(&self.name);
        parts[0] = sequence(&content);
        let signature = self.issuer.key().sign(&parts[0]).map_err(refused)?;
        parts[2] =
            yasna::construct_der(|der| der.write_bitvec_bytes(&signature, signature.len() * 8));
        let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
        Ok(pem::encode_config(&Pem::new("CERTIFICATE", sequence(&parts)), config))
    }
}

fn fields(sequence: &[u8]) -> Result<Vec<Vec<u8>>, CertificateFault> {
    yasna::parse_der(sequence, |der| der.collect_sequence_of(|field| field.read_der()))
        .map_err(|error| CertificateFault::Malformed(error.to_string()))
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|der| {
        der.write_sequence(|all| fields.iter().for_each(|field| all.next().write_der(field)));
    })
}
