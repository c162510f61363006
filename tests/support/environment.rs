//! The environment of the programs that tests start.

use std::ffi::OsStr;
use std::process::Command;

/// A command that has none of the caller's variables.
///
/// Without credentials, the clients of S3, Google Cloud and Azure ask the cloud's metadata
/// address. `no-metadata.env` points all three at a closed port on loopback.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let lines = include_str!("no-metadata.env").lines();
    let mut command = Command::new(program);
    command
        .env_clear()
        // Local members share this machine with all other tests and their copies.
        .env("RUNBOOK_SEARCH_PATH", "/nonexistent")
        .envs(lines.map(|line| line.split_once('=').unwrap()));
    command
}
