#![allow(clippy::unwrap_used, reason = "tests")]

mod plans;
mod random;
mod simulation;

use runbook_fleet::ClusterEntry;

fn cluster(name: &str, stage: Option<i64>) -> ClusterEntry {
    ClusterEntry { name: name.to_owned(), stage, changes: true, ..ClusterEntry::default() }
}
