//! Tests without a host: what the scripts say, and what is read from their answers.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod actions;
mod answers;
#[path = "../../../../tests/support/binary.rs"]
mod binary;
mod inputs;
mod named_files;
mod read_only;
mod scripts;
mod unused_config;
