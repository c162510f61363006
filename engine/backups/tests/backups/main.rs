//! Backups that are stored, found, damaged and removed.

#![allow(clippy::unwrap_used, reason = "a test that fails panics")]

mod bucket;
mod chain;
mod choice;
mod directory;
mod encryption;
#[path = "../../../../tests/support/environment.rs"]
mod environment;
#[path = "../../../../tests/support/fake_s3.rs"]
mod fake_s3;
mod held;
mod node_jobs;
mod owners;
#[path = "../../../../tests/support/ports.rs"]
mod ports;
mod revisions;
#[path = "../../../../tests/support/s3.rs"]
mod s3;
mod signatures;
mod stores;
mod timelines;
#[allow(dead_code)]
#[path = "../../../snapshot/tests/snapshot/writer.rs"]
mod writer;

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::Path;

use jiff::Timestamp;
use runbook_backups::{BackupError, BackupKeys, Backups, Cluster, Manifest, PlainSnapshot, Store};
use sha2::{Digest as _, Sha256};

const CONTENT: &[u8] = b"not a snapshot, but stores don't look inside";

fn backups(dir: &Path, name: &str, hosts: &[&str]) -> Backups {
    backups_with(dir, name, hosts, BackupKeys::default())
}

fn backups_with(dir: &Path, name: &str, hosts: &[&str], keys: BackupKeys) -> Backups {
    let cluster = Cluster {
        name: name.to_owned(),
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
        inventory: None,
    };
    Backups::new(Store::new(dir), cluster, keys)
}

fn add(backups: &Backups, taken_at: &str, revision: i64) -> Result<String, BackupError> {
    add_content(backups, taken_at, revision, CONTENT)
}

fn add_content(
    backups: &Backups,
    taken_at: &str,
    revision: i64,
    content: &[u8],
) -> Result<String, BackupError> {
    add_from(backups, &["10.0.0.2", "10.0.0.3"], taken_at, revision, content)
}

/// Stores a backup of a cluster on these hosts.
fn add_from(
    backups: &Backups,
    hosts: &[&str],
    taken_at: &str,
    revision: i64,
    content: &[u8],
) -> Result<String, BackupError> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    let manifest = Manifest {
        run: format!("run-{revision}"),
        cluster: "prod".to_owned(),
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
        taken_at: taken_at.to_owned(),
        sha256: hex::encode(Sha256::digest(content)),
        size: content.len() as u64,
        revision,
        ..Manifest::default()
    };
    backups.add(&mut file, manifest).map(|backup| backup.id)
}

/// Later than most backups of these tests.
fn now() -> Timestamp {
    "2026-12-18T00:00:00Z".parse().unwrap()
}

fn read(path: &Path) -> Vec<u8> {
    let plain = PlainSnapshot::open(path, &BackupKeys::default()).unwrap();
    let mut content = Vec::new();
    let mut file = fs::File::open(plain.path()).unwrap();
    file.read_to_end(&mut content).unwrap();
    content
}
