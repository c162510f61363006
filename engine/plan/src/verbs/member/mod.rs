//! Verbs that write a member's settings.

pub(super) mod configure;
mod convert;
pub(super) mod peers;
pub(super) mod settings;
