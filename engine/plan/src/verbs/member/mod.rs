//! Verbs that write a member's settings.

pub(super) mod configure;
pub(super) mod constraints;
mod convert;
mod inherited;
mod own_file;
pub(super) mod peers;
pub(super) mod settings;
mod wanted;
