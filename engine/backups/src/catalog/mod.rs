//! The backups in a store: their names and manifests, which one to restore, and which ones to remove.
//! Whose they are is decided in `history`.

pub(crate) mod backup;
pub(crate) mod backups;
pub(crate) mod checkout;
pub(crate) mod choice;
pub(crate) mod cluster;
pub(crate) mod failures;
pub(crate) mod held;
pub(crate) mod keep_rules;
pub(crate) mod known;
pub(crate) mod listing;
pub(crate) mod manifest;
pub(crate) mod names;
pub(crate) mod prune;
pub(crate) mod revisions;
pub(crate) mod run_backup;
