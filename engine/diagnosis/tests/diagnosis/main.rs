//! Findings and remedies for clusters that are described by hand.

#![allow(clippy::unwrap_used, reason = "a test that can't build its case fails")]

mod control_plane;
mod doubt;
mod findings;
mod found_copies;
mod harmless_start;
mod hidden;
mod ladder;
mod rescue;
mod rollouts;
#[allow(dead_code, reason = "the guards' tests use the rest")]
#[path = "../../../model/tests/guards/support.rs"]
mod support;
mod turned_away;
