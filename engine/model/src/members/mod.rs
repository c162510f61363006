//! A running cluster: what its members report, and what follows from that for quorum, votes and health.
//! Conditions that a runbook can name are in `guard`.

pub mod agreement;
pub mod auth;
pub mod client_path;
pub mod cluster;
pub mod endpoint_url;
pub mod hostless;
pub mod identity;
pub mod last_check;
pub mod member_list;
pub mod old_voters;
pub mod peer_tls;
pub mod quorum;
pub mod restored_alone;
pub mod settling;
pub mod silence;
pub mod sizing;
pub mod skipped_writes;
pub mod thresholds;
pub mod vitals;
pub mod votes;
pub mod witnesses;
