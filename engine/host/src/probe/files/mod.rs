//! Files, directories, trees and certificates.

mod tree;

use std::collections::BTreeMap;

use runbook_model::facts::{DirFacts, FileFacts, FileKind, Obstacle, ProbeRequest, SIGNATURE};
use runbook_pki::file_not_after;
use sha2::{Digest, Sha256};

use super::ProbeAnswers;
use super::calls::{call, call_indexed, normalize_paths};
use super::disks::room_dirs;
use crate::frame::Frame;
use crate::names::normalize_path;
use crate::quote::{NulByte, word, words};

pub(super) const SCRIPTS: &str = concat!(include_str!("files.sh"), include_str!("tree_facts.sh"));

/// Maximum size of the files in one frame, which is below the limit for payloads.
const CONTENTS_LIMIT: u64 = 6 * 1024 * 1024;

/// The output of `stat` for one path.
#[derive(Clone, Debug, Default)]
pub(super) struct Stat {
    kind: FileKind,
    mode: u32,
    owner: String,
    group: String,
    size: u64,
    modified_s: Option<i64>,
    pub(super) mount: String,
}

pub(super) fn calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let all_paths = normalize_paths(
        request
            .files
            .iter()
            .map(|f| &f.path)
            .chain(&request.unread_files)
            .chain(&request.dirs)
            .chain(&request.data_dirs),
    );
    call(calls, "stats", &all_paths)?;
    let files = normalize_paths(request.files.iter().map(|f| &f.path));
    let links = [files.clone(), normalize_paths(&request.unread_files)].concat();
    call(calls, "targets", &links)?;
    call(calls, "hashes", &files)?;
    compile_contents(calls, request)?;
    for (at, path) in request.trees.iter().enumerate() {
        calls.push_str(&format!("tree_facts {at} {}\n", word(path)?));
    }
    call(calls, "rooms", &room_dirs(request))?;
    if !request.files.is_empty() {
        calls.push_str("written\n");
        call(calls, "unlisted", &files)?;
    }
    call_indexed(calls, "names", &request.dirs)?;
    call_indexed(calls, "certificate", &request.certificates)
}

/// Reads several files per frame. Starting a program for each file would take longer than the rest
/// of the probe.
fn compile_contents(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let mut groups: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (at, file) in request.files.iter().enumerate() {
        if let (true, Ok(file_path)) = (file.content_limit > 0, normalize_path(&file.path)) {
            let limit = file.content_limit.saturating_add(1);
            let group = groups.entry(limit).or_default();
            group.extend([at.to_string(), file_path]);
        }
    }
    for (limit, files) in groups {
        let files_per_frame = (CONTENTS_LIMIT / limit).clamp(1, 64) as usize;
        for files in files.chunks(2 * files_per_frame) {
            calls.push_str(&format!("contents {limit} {}\n", words(files)?));
        }
    }
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "stats" => answers.read_stats(&frame.payload),
        "targets" => answers.read_targets(frame),
        "hashes" => answers.read_hashes(&frame.payload),
        "contents" => answers.read_contents(frame),
        "denied" => answers.read_denied(frame.text()),
        "written" => answers.read_written(&frame.text()),
        "unlisted" => answers.unlisted = frame.text().lines().map(str::to_owned).collect(),
        "secret-files" => answers.read_secret_files(&frame.text()),
        "linked-dir" => answers.facts.dirs.entry(frame.text()).or_default().is_linked = true,
        "names" => answers.read_names(frame),
        "unwritable" => {
            let dir = frame.subject(&answers.request.dirs);
            answers.facts.unwritable.extend(dir.cloned());
        }
        "broken-link" => answers.read_obstacle(frame, Obstacle::BrokenLink),
        "not-a-dir" => answers.read_obstacle(frame, Obstacle::File),
        "tree" => answers.read_tree(frame),
        "certificate" => answers.read_certificate(frame),
        _ => {}
    }
}

/// Reads a number of paths, and then where each of them leads.
pub(super) fn name_pairs(frame: &Frame) -> Vec<(String, String)> {
    let texts = frame.payload.split(|byte| *byte == 0);
    let mut texts = texts.map(|text| String::from_utf8_lossy(text).into_owned());
    let [count] = frame.arguments();
    let count = count.number().unwrap_or(0);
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
    fn read_stats(&mut self, payload: &[u8]) {
        let fields: Vec<&[u8]> = payload.split(|b| *b == 0).collect();
        for pair in fields.as_chunks::<2>().0 {
            let facts = String::from_utf8_lossy(pair[0]);
            let name = String::from_utf8_lossy(pair[1]);
            if let Some(stat) = parse_stat(&facts) {
                self.stats.insert(name.into_owned(), stat);
            }
        }
    }

    fn read_targets(&mut self, frame: &Frame) {
        self.targets.extend(name_pairs(frame));
    }

    fn read_hashes(&mut self, payload: &[u8]) {
        for line in String::from_utf8_lossy(payload).split('\n') {
            // `HEX`, a space, a space or `*`, and the name. A backslash in front means that the
            // name has escapes. `--zero` would avoid those, but only since coreutils 8.30.
            let text = line.strip_prefix('\\').unwrap_or(line);
            if let (Some(hex), Some(name)) = (text.get(..64), text.get(66..)) {
                let parts =
                    name.split("\\\\").map(|part| part.replace("\\n", "\n").replace("\\r", "\r"));
                let name = if text == line {
                    name.to_owned()
                } else {
                    parts.collect::<Vec<_>>().join("\\")
                };
                self.hashes.insert(name, hex.to_owned());
            }
        }
    }

    fn read_obstacle(&mut self, frame: &Frame, kind: fn(String) -> Obstacle) {
        if let Some(requested) = frame.subject(&self.request.dirs) {
            let path = String::from_utf8_lossy(&frame.payload).into_owned();
            self.facts.dirs.entry(requested.clone()).or_default().obstacle = Some(kind(path));
        }
    }

    fn read_names(&mut self, frame: &Frame) {
        let Some(requested) = frame.subject(&self.request.dirs) else {
            return;
        };
        let names = frame.payload.split(|b| *b == 0).filter(|n| !n.is_empty());
        let entries = names.map(|n| String::from_utf8_lossy(n).into_owned()).collect();
        self.facts.dirs.entry(requested.clone()).or_default().entries = entries;
    }

    /// Reads the contents of several files, one after another, each cut at its limit. A file that
    /// no longer matches its hash has changed in the meantime, and is skipped.
    fn read_contents(&mut self, frame: &Frame) {
        let mut rest = frame.payload.as_slice();
        let indices = frame.head.iter().skip(1).filter_map(|w| w.parse::<usize>().ok());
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

    fn read_written(&mut self, text: &str) {
        for (sha256, path) in text.lines().filter_map(|line| line.split_once(' ')) {
            self.written.insert((path.to_owned(), sha256.to_owned()));
        }
    }

    fn read_secret_files(&mut self, text: &str) {
        self.secret_files.extend(text.lines().map(str::to_owned));
    }

    fn read_tree(&mut self, frame: &Frame) {
        let path = frame.subject(&self.request.trees);
        self.facts.trees.extend(path.cloned().zip(tree::parse(&frame.text())));
    }

    fn read_certificate(&mut self, frame: &Frame) {
        let found = frame.subject(&self.request.certificates);
        if let (Some(path), false) = (found, frame.payload.is_empty()) {
            let text = frame.text();
            let ends = &mut self.facts.certificate_ends;
            ends.extend(file_not_after(&text).map(|end| (path.clone(), end)));
            self.facts.certificates.insert(path.clone(), text);
        }
    }

    /// The other facts have the path as it was requested.
    fn read_denied(&mut self, path: String) {
        let files = self.request.files.iter().map(|file| &file.path);
        let mut requested = files.chain(&self.request.dirs);
        let found = requested.find(|p| normalize_path(p).is_ok_and(|p| p == path));
        self.facts.unreadable.insert(found.cloned().unwrap_or(path));
    }

    pub(super) fn add_files(&mut self) {
        for (at, query) in self.request.files.iter().enumerate() {
            let Some(stat) =
                normalize_path(&query.path).ok().and_then(|p| self.stats.get(&p).cloned())
            else {
                self.facts.files.insert(query.path.clone(), FileFacts::default());
                continue;
            };
            let text =
                self.contents.get(&at).filter(|bytes| bytes.len() as u64 <= query.content_limit);
            let hash = match text {
                Some(bytes) => Some(hex::encode(Sha256::digest(bytes))),
                None => normalize_path(&query.path).ok().and_then(|p| self.hashes.get(&p).cloned()),
            };
            let content = text.and_then(|bytes| String::from_utf8(bytes.clone()).ok());
            let Stat { kind, mode, owner, group, size, modified_s, .. } = stat;
            let path = normalize_path(&query.path).unwrap_or_default();
            let is_recorded = |hash| self.written.contains(&(path.clone(), hash));
            let has_signature = content.as_deref().is_some_and(|text| text.starts_with(SIGNATURE));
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
                lines: None,
            };
            self.facts.files.insert(query.path.clone(), facts);
        }
        for requested in &self.request.unread_files {
            let path = normalize_path(requested).unwrap_or_default();
            let stat = self.stats.get(&path).cloned().unwrap_or_default();
            self.facts.files.entry(requested.clone()).or_insert(FileFacts {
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
            if let Some(stat) = normalize_path(requested).ok().and_then(|p| self.stats.get(&p)) {
                let DirFacts { exists, mode, owner, group, .. } = facts;
                (*exists, *mode) = (stat.kind == FileKind::Dir, stat.mode);
                (*owner, *group) = (stat.owner.clone(), stat.group.clone());
            }
        }
    }
}

/// Parses `%f %u %U %g %G %s %Y %m`.
fn parse_stat(text: &str) -> Option<Stat> {
    let mut words = text.splitn(8, ' ');
    let raw = u32::from_str_radix(words.next()?, 16).ok()?;
    let name_or_id = |number: &str, name: &str| {
        if name == "UNKNOWN" { number.to_owned() } else { name.to_owned() }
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
