//! A member's data directories, the mounts around them, and its v2 store.

use runbook_model::facts::{DataDirFacts, ProbeRequest};

use super::ProbeAnswers;
use super::calls::{call, call_indexed, normalize_paths};
use crate::frame::Frame;
use crate::names::normalize_path;
use crate::quote::NulByte;
use crate::text::escape_line;

pub(super) const SCRIPTS: &str = concat!(
    include_str!("data_dirs.sh"),
    include_str!("mounts.sh"),
    include_str!("other_files.sh"),
    include_str!("v2_store.sh")
);

pub(super) fn calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    call_indexed(calls, "data_dir", &request.data_dirs)
}

pub(super) fn v2_store_calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let Some(query) = &request.v2_store else {
        return Ok(());
    };
    call(calls, "v2_keys", &normalize_paths([&query.snap_dir, &query.wal_dir]))
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "v2-keys" => {
            let [has_keys] = frame.arguments();
            answers.facts.has_v2_keys = has_keys.number::<u8>().map(|found| found == 1);
        }
        "used" | "data-dir" | "origin" | "aside" | "aside-sizes" | "old-trial"
        | "unreadable-dir" | "shared-dir" | "locked-dir" | "mounts-within" | "missing-mount" => {
            answers.read_data_dir(frame)
        }
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_data_dir(&mut self, frame: &Frame) {
        let Some(requested) = frame.subject(&self.request.data_dirs) else {
            return;
        };
        let facts = self.facts.data_dirs.entry(requested.clone()).or_default();
        match frame.tag() {
            "used" => {
                let [_, bytes] = frame.arguments();
                facts.bytes = bytes.number().unwrap_or(0);
                facts.database_bytes = frame.text().trim().parse().ok();
            }
            "shared-dir" => {
                let [_, bytes] = frame.arguments();
                facts.own_bytes = bytes.number();
            }
            "data-dir" => {
                let [_, has_member, is_empty] = frame.arguments();
                facts.exists = true;
                facts.has_member = has_member.is_set();
                facts.empty = is_empty.is_set();
                let text = frame.text();
                let (owner, real) = text.split_once('\n').unwrap_or_default();
                facts.owner = owner.to_owned();
                // A symbolic link can't be renamed either, so it's treated like a mount point.
                facts.mount_point =
                    normalize_path(requested).is_ok_and(|p| p != real.trim_end_matches('\n'));
            }
            "origin" => {
                let [_, modified_s] = frame.arguments();
                facts.origin = serde_json::from_slice(&frame.payload).ok();
                // The kubelet creates an empty file for the backup job to mount.
                if !frame.payload.is_empty() {
                    facts.restored_s = modified_s.number();
                }
            }
            "unreadable-dir" => (facts.is_unreadable, facts.empty) = (true, false),
            "old-trial" => drop(facts.old_trials.insert(escape_line(&frame.payload))),
            "locked-dir" => facts.is_locked = true,
            "mounts-within" => {
                for line in frame.text().lines().filter(|line| !line.is_empty()) {
                    match line.trim_matches('/') {
                        "" => facts.mount_point = true,
                        below => drop(facts.mounts_below.insert(escape_line(below.as_bytes()))),
                    }
                }
            }
            "missing-mount" => facts.missing_mount = Some(escape_line(&frame.payload)),
            "aside-sizes" => {
                let size = |entry: &str| {
                    let (bytes, path) = entry.split_once('\t')?;
                    Some((path.to_owned(), bytes.parse().ok()?))
                };
                let text = String::from_utf8_lossy(&frame.payload);
                facts.aside_bytes = text.split('\0').filter_map(size).collect();
            }
            _ => facts.aside = newest_first(&frame.payload),
        }
    }

    pub(super) fn add_mount_points(&mut self) {
        for requested in &self.request.data_dirs {
            let facts: &mut DataDirFacts =
                self.facts.data_dirs.entry(requested.clone()).or_default();
            let Ok(requested) = normalize_path(requested) else {
                continue;
            };
            if let Some(stat) = self.stats.get(&requested) {
                facts.mount_point |= stat.mount == requested;
            }
        }
    }
}

/// Sorts `DATE NAME` entries by date, and returns the names.
fn newest_first(payload: &[u8]) -> Vec<String> {
    let entries = payload.split(|b| *b == 0).filter(|e| !e.is_empty());
    let mut dated: Vec<(i64, String)> = entries
        .filter_map(|entry| {
            let text = String::from_utf8_lossy(entry);
            let (date, name) = text.split_once(' ')?;
            Some((date.parse().ok()?, name.to_owned()))
        })
        .collect();
    dated.sort_by(|a, b| b.cmp(a));
    dated.into_iter().map(|(_, name)| name).collect()
}
