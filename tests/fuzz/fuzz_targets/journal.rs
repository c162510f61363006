//! Reads any bytes as a journal, and decides how its run would go on. Copies of journals come from
//! hosts, so a record can have a valid checksum and still be nonsense.
#![no_main]

use std::fs;
use std::sync::LazyLock;

use runbook_run::{RunState, RunsDir, next, summarize};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

static DIR: LazyLock<TempDir> = LazyLock::new(|| tempfile::tempdir().expect("a directory"));

/// `tests/fuzz/run` gives the runs in its seeds this name.
const RUN: &str = "20260101T000000Z-any-000000";

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    read(bytes);
    read(with_checksums(&String::from_utf8_lossy(bytes)).as_bytes());
});

fn read(journal: &[u8]) {
    let runs = RunsDir::new(DIR.path());
    let path = runs.path(RUN).expect("a valid name");
    fs::create_dir_all(DIR.path().join(RUN)).expect("a directory");
    fs::write(path, journal).expect("a file");
    let Ok(records) = runs.read(RUN) else {
        return;
    };
    summarize(&records);
    let state = RunState::fold(&records);
    if let Some(plan) = &state.plan {
        next(plan, &state);
    }
}

/// Numbers the records and chains them, to reach the code behind these checks.
fn with_checksums(text: &str) -> String {
    let mut chain = "runbook-journal-1".to_owned();
    let events = text.lines().filter_map(|line| line.split_once(",\"at_ms\":"));
    let lines = events.enumerate().map(|(seq, (_, rest))| {
        let rest = rest.split(",\"chain\":").next().unwrap_or_default();
        let record = format!("{{\"seq\":{seq},\"at_ms\":{rest}");
        chain = hex::encode(&Sha256::digest(format!("{chain}{record}}}"))[..8]);
        format!("{record},\"chain\":\"{chain}\"}}\n")
    });
    lines.collect()
}
