//! Actions, probes, receipts and locks, with a shell on this machine.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod archives;
mod disks;
mod files;
mod hostile_data;
mod line;
mod locks;
mod orders;
mod patch;
mod probe;
mod receipts;
mod search;
mod shared_dirs;
mod undo;

use crate::hosts::{self, Lab, done, failed, lock_facts, order};
use runbook_model::action::{Access, Action, FileContent, Outcome};
use runbook_model::facts::{FileKind, FileQuery, HostError, HostFacts, ProbeRequest};
use runbook_run::world::{Observe, Order, Progress, World};

fn walk(dir: &str) -> Vec<std::path::PathBuf> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap().flatten() {
        match entry.file_type().unwrap().is_dir() {
            true => all.extend(walk(&entry.path().display().to_string())),
            false => all.push(entry.path()),
        }
    }
    all
}

fn attempt(attempt: u32, actions: Vec<Action>) -> Order {
    Order { attempt, ..order("r1", actions) }
}
