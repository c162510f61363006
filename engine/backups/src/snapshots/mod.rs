//! A snapshot's bytes on the control node: packing, unpacking and hashing them, and reading the database.

pub(crate) mod content;
pub(crate) mod database;
pub(crate) mod frames;
pub(crate) mod hashing_copy;
pub(crate) mod hashing_writer;
pub(crate) mod key_evidence;
pub(crate) mod packing;
pub(crate) mod plain_snapshot;
pub(crate) mod temporary_file;
