//! Verbs that write a member's settings.

pub(super) mod configure;
pub(super) mod constraints;
mod convert;
mod history;
mod inherited;
mod listeners;
pub(super) mod loopback;
pub(super) mod move_data;
pub(super) mod moves;
mod new_beginning;
mod overwrite;
mod own_file;
pub(super) mod peers;
pub(super) mod setting;
pub(super) mod settings;
pub(super) mod tls;
pub(super) mod wal_dir;
mod wanted;
