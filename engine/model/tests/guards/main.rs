//! Each guard: when it holds, is violated or is unknown.

#![allow(clippy::unwrap_used, reason = "a test that can't build its case fails")]

mod api_servers;
mod blank_hosts;
mod certificates;
mod comparisons;
mod confirmation;
mod copies;
mod data;
mod evidence;
mod hosts;
mod identity;
mod installation;
mod last_check;
mod losses;
mod membership;
mod moments;
mod old_hosts;
mod old_voters;
mod quorum;
mod reading;
mod silence;
mod sizing;
mod snapshots;
mod support;
mod verdicts;
mod versions;
