//! Each guard: when it holds, is violated or is unknown.

#![allow(clippy::unwrap_used, reason = "a test that can't build its case fails")]

mod api_servers;
mod certificates;
mod copies;
mod data;
mod diagnosis;
mod evidence;
mod hosts;
mod installation;
mod membership;
mod old_hosts;
mod quorum;
mod rescue;
mod silence;
mod sizing;
mod snapshots;
mod support;
mod versions;
