//! Asks hosts and members: probes, votes, found copies, client certificates, and what is cached of those.

pub(super) mod client_certificate;
pub(super) mod exchange;
pub(super) mod forward;
pub(super) mod found_copies;
pub(super) mod host_cache;
pub(super) mod host_tree;
pub(super) mod probes;
pub(super) mod votes;
