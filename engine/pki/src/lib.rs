//! Certificates for a cluster: a CA, and certificates for servers, peers and clients.
//!
//! - [`ensure`] brings a directory of certificates to the state that a [`PkiSpec`] describes;
//!   [`plan`] says what it would change. The user's own certificates stay.
//! - [`rotate`] replaces the CA in three steps, and [`reinstate`] undoes what a run replaced.
//! - [`layout::Layout`] knows where each file is.
//! - [`inspect()`] reads a certificate, and [`Trust`] checks it as etcd and its clients do.
//! - [`CertificateAuthority`] issues certificates in memory.
//!
//! Start with [`store`]: the rest serves it. Only `store` writes files, and only
//! keys and signatures use randomness. Callers pass the time, as seconds since the epoch.

mod ca;
mod chain;
mod fault;
mod inspect;
mod key;
pub mod layout;
mod names;
mod peers;
mod signature;
mod signer;
mod signing_key;
pub mod store;
mod trust;

pub use ca::{BACKDATE_S, CertificateAuthority, CertificateUsage, Leaf, pem_blocks};
pub use fault::{CertificateFault, Rfc3339};
pub use inspect::{
    CertificateInfo, file_not_after, inspect, inspect_all, inspect_der, is_issued_by,
    missing_names, subject_text,
};
pub use key::PrivateKey;
pub use peers::peer_refusal;
pub use signature::{SIGNATURE_SCHEMES, signed_handshake};
pub use signing_key::SigningKey;
pub use store::{
    BorrowedKey, CertificateAction, CertificateChange, CertificateId, GivenCa, PkiError, PkiSpec,
    certificate_ids, ensure, hide_from_git, import_ca, plan, plan_rotation, reinstate, request,
    rotate,
};
pub use trust::{Trust, certificates};
