//! Reads real snapshots, generated ones, and damaged ones.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod damage;
mod damage_codes;
mod fixtures;
mod formats;
mod history;
mod mutations;
mod real_snapshots;
mod salvage;
mod writer;
