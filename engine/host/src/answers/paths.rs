//! Files and directories, including data directories.

use runbook_model::facts::{DataDirFacts, DirFacts, FileFacts, FileKind, Obstacle, SIGNATURE};
use sha2::{Digest, Sha256};

use super::ProbeAnswers;
use crate::frame::Frame;
use crate::names::normalize_path;
use crate::text::escape_line;

/// The output of `stat` for one path.
#[derive(Clone, Debug, Default)]
pub(super) struct Stat {
    kind: FileKind,
    mode: u32,
    owner: String,
    group: String,
    size: u64,
    modified_s: Option<i64>,
    mount: String,
}

/// Reads a number of paths, and then where each of them leads.
pub(super) fn name_pairs(frame: &Frame) -> Vec<(String, String)> {
    let texts = frame.payload.split(|byte| *byte == 0);
    let mut texts = texts.map(|text| String::from_utf8_lossy(text).into_owned());
    let count = frame.number(0).unwrap_or(0);
    let names: Vec<_> = texts.by_ref().take(count).collect();
    // The last NUL is followed by an empty text. If a link disappeared in the meantime, the targets
    // can't be assigned.
    let targets: Vec<_> = texts.collect();
    if targets.len() != count + 1 {
        return Vec::new();
    }
    names.into_iter().zip(targets).collect()
}

impl ProbeAnswers<'_> {
    pub(super) fn read_stats(&mut self, payload: &[u8]) {
        let fields: Vec<&[u8]> = payload.split(|b| *b == 0).collect();
        for pair in fields.chunks_exact(2) {
            let (facts, name) = (
                String::from_utf8_lossy(pair[0]),
                String::from_utf8_lossy(pair[1]),
            );
            if let Some(stat) = parse_stat(&facts) {
                self.stats.insert(name.into_owned(), stat);
            }
        }
    }

    pub(super) fn read_targets(&mut self, frame: &Frame) {
        self.targets.extend(name_pairs(frame));
    }

    pub(super) fn read_hashes(&mut self, payload: &[u8]) {
        for line in String::from_utf8_lossy(payload).split('\n') {
            // `HEX`, a space, a space or `*`, and the name. A backslash in front means that the
            // name has escapes. `--zero` would avoid those, but only since coreutils 8.30.
            let text = line.strip_prefix('\\').unwrap_or(line);
            if let (Some(hex), Some(name)) = (text.get(..64), text.get(66..)) {
                let parts = name
                    .split("\\\\")
                    .map(|part| part.replace("\\n", "\n").replace("\\r", "\r"));
                let name = if text == line {
                    name.to_owned()
                } else {
                    parts.collect::<Vec<_>>().join("\\")
                };
                self.hashes.insert(name, hex.to_owned());
            }
        }
    }

    pub(super) fn read_obstacle(&mut self, frame: &Frame, kind: fn(String) -> Obstacle) {
        if let Some(requested) = frame.number(0).and_then(|at| self.request.dirs.get(at)) {
            let path = String::from_utf8_lossy(&frame.payload).into_owned();
            self.facts
                .dirs
                .entry(requested.clone())
                .or_default()
                .obstacle = Some(kind(path));
        }
    }

    pub(super) fn read_names(&mut self, frame: &Frame) {
        let Some(requested) = frame.number(0).and_then(|at| self.request.dirs.get(at)) else {
            return;
        };
        let names = frame.payload.split(|b| *b == 0).filter(|n| !n.is_empty());
        let entries = names
            .map(|n| String::from_utf8_lossy(n).into_owned())
            .collect();
        self.facts
            .dirs
            .entry(requested.clone())
            .or_default()
            .entries = entries;
    }

    pub(super) fn read_data_dir(&mut self, frame: &Frame) {
        let Some(requested) = frame
            .number(0)
            .and_then(|at| self.request.data_dirs.get(at))
        else {
            return;
        };
        let facts = self.facts.data_dirs.entry(requested.clone()).or_default();
        match frame.tag() {
            "used" => facts.bytes = frame.head.get(2).and_then(|b| b.parse().ok()).unwrap_or(0),
            "data-dir" => {
                facts.exists = true;
                facts.has_member = frame.number(1) == Some(1);
                facts.empty = frame.number(2) == Some(1);
                let text = frame.text();
                let (owner, real) = text.split_once('\n').unwrap_or_default();
                facts.owner = owner.to_owned();
                // A symbolic link can't be renamed either, so it's treated like a mount point.
                facts.mount_point =
                    normalize_path(requested).is_ok_and(|p| p != real.trim_end_matches('\n'));
            }
            "origin" => {
                facts.origin = serde_json::from_slice(&frame.payload).ok();
                facts.restored_s = frame.head.get(2).and_then(|time| time.parse().ok());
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
            _ => facts.aside = newest_first(&frame.payload),
        }
    }

    /// Reads the contents of several files, one after another, each cut at its limit. A file that
    /// no longer matches its hash has changed in the meantime, and is skipped.
    pub(super) fn read_contents(&mut self, frame: &Frame) {
        let mut rest = frame.payload.as_slice();
        let indices = frame
            .head
            .iter()
            .skip(1)
            .filter_map(|w| w.parse::<usize>().ok());
        for at in indices {
            let query = self.request.files.get(at);
            let found = query.and_then(|q| Some((q.content_limit, normalize_path(&q.path).ok()?)));
            let Some((limit, stat, hash)) = found.and_then(|(limit, path)| {
                Some((limit, self.stats.get(&path)?, self.hashes.get(&path)?))
            }) else {
                return;
            };
            let length = stat.size.min(limit.saturating_add(1));
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            let (content, after) = rest.split_at(length.min(rest.len()));
            rest = after;
            if hex::encode(Sha256::digest(content)) == *hash {
                self.contents.insert(at, content.to_vec());
            }
        }
    }

    pub(super) fn read_written(&mut self, text: &str) {
        for (sha256, path) in text.lines().filter_map(|line| line.split_once(' ')) {
            self.written.insert((path.to_owned(), sha256.to_owned()));
        }
    }

    pub(super) fn add_files(&mut self) {
        for (at, query) in self.request.files.iter().enumerate() {
            let Some(stat) = normalize_path(&query.path)
                .ok()
                .and_then(|p| self.stats.get(&p).cloned())
            else {
                self.facts
                    .files
                    .insert(query.path.clone(), FileFacts::default());
                continue;
            };
            let text = self
                .contents
                .get(&at)
                .filter(|bytes| bytes.len() as u64 <= query.content_limit);
            let hash = match text {
                Some(bytes) => Some(hex::encode(Sha256::digest(bytes))),
                None => normalize_path(&query.path)
                    .ok()
                    .and_then(|p| self.hashes.get(&p).cloned()),
            };
            let content = text.and_then(|bytes| String::from_utf8(bytes.clone()).ok());
            let Stat {
                kind,
                mode,
                owner,
                group,
                size,
                modified_s,
                ..
            } = stat;
            let path = normalize_path(&query.path).unwrap_or_default();
            let is_recorded = |hash| self.written.contains(&(path.clone(), hash));
            let has_signature = content
                .as_deref()
                .is_some_and(|text| text.starts_with(SIGNATURE));
            let secret = self.secret_files.contains(&path)
                || self.request.secret_files.contains(&query.path);
            let is_recorded =
                hash.clone().is_some_and(is_recorded) || self.unlisted.contains(&path);
            let facts = FileFacts {
                ours: has_signature || is_recorded,
                edited: has_signature && !is_recorded,
                kind,
                mode,
                owner,
                group,
                size,
                sha256: hash,
                content: content.filter(|_| !secret),
                secret,
                modified_s: modified_s.filter(|_| secret),
                target: self.targets.get(&path).cloned(),
            };
            self.facts.files.insert(query.path.clone(), facts);
        }
        for requested in &self.request.unread_files {
            let path = normalize_path(requested).unwrap_or_default();
            let stat = self.stats.get(&path).cloned().unwrap_or_default();
            self.facts
                .files
                .entry(requested.clone())
                .or_insert(FileFacts {
                    kind: stat.kind,
                    mode: stat.mode,
                    owner: stat.owner,
                    group: stat.group,
                    size: stat.size,
                    target: self.targets.get(&path).cloned(),
                    ..FileFacts::default()
                });
        }
    }

    pub(super) fn add_dirs(&mut self) {
        for requested in &self.request.dirs {
            let facts = self.facts.dirs.entry(requested.clone()).or_default();
            if let Some(stat) = normalize_path(requested)
                .ok()
                .and_then(|p| self.stats.get(&p))
            {
                let DirFacts {
                    exists,
                    mode,
                    owner,
                    group,
                    ..
                } = facts;
                (*exists, *mode) = (stat.kind == FileKind::Dir, stat.mode);
                (*owner, *group) = (stat.owner.clone(), stat.group.clone());
            }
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

/// Parses `%f %u %U %g %G %s %Y %m`.
fn parse_stat(text: &str) -> Option<Stat> {
    let mut words = text.splitn(8, ' ');
    let raw = u32::from_str_radix(words.next()?, 16).ok()?;
    let name_or_id = |number: &str, name: &str| {
        if name == "UNKNOWN" {
            number.to_owned()
        } else {
            name.to_owned()
        }
    };
    let owner = name_or_id(words.next()?, words.next()?);
    let group = name_or_id(words.next()?, words.next()?);
    let size = words.next()?.parse().ok()?;
    let kind = match raw & 0o170_000 {
        0o100_000 => FileKind::File,
        0o040_000 => FileKind::Dir,
        0o120_000 => FileKind::Link,
        _ => FileKind::Other,
    };
    Some(Stat {
        kind,
        mode: raw & 0o7777,
        owner,
        group,
        size,
        modified_s: words.next()?.parse().ok(),
        mount: words.next()?.to_owned(),
    })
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
