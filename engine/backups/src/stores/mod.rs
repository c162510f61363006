//! Where backups are kept: a directory or a bucket, with its login and its failures. Nothing here knows
//! what a backup contains.

pub(crate) mod aws_login;
pub(crate) mod aws_profile;
pub(crate) mod bucket;
pub(crate) mod bucket_client;
pub(crate) mod bucket_error;
pub(crate) mod bucket_settings;
pub(crate) mod directory;
pub(crate) mod download;
pub(crate) mod http;
pub(crate) mod memory;
pub(crate) mod mounts;
pub(crate) mod provider;
pub(crate) mod silence;
pub(crate) mod store;
pub(crate) mod upload;
