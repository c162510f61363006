//! Encryption and signatures, their keys, and the secrets that are stored with a backup.

pub(crate) mod chain;
pub(crate) mod encryption;
pub(crate) mod keys;
pub(crate) mod passphrase;
pub(crate) mod protection;
pub(crate) mod secrets;
pub(crate) mod signature;
