//! File systems, their free space, their block devices, and the latency of small writes.

mod room;

use std::collections::BTreeSet;

use runbook_model::facts::{BlockDevice, DiskFacts, FsyncFacts, ProbeRequest};
use runbook_model::room::directory_of;

use super::ProbeAnswers;
use super::calls::{call, call_indexed, normalize_paths};
use crate::frame::Frame;
use crate::names::{normalize_path, path_component};
use crate::quote::{NulByte, word};

pub(super) const SCRIPTS: &str = concat!(include_str!("disks.sh"), include_str!("room.sh"));

pub(super) fn calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    call(calls, "disks", &normalize_paths(&request.disks))?;
    call_indexed(calls, "media", &request.media)
}

pub(super) fn latency_calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    if let Some(run) = &request.measured_by {
        calls.push_str(&format!("measured {}\n", word(&path_component(run))?));
    }
    Ok(())
}

/// The directories whose free space is read, in the order of the answer.
pub(super) fn room_dirs(request: &ProbeRequest) -> Vec<String> {
    if !request.room {
        return Vec::new();
    }
    let paths = request
        .files
        .iter()
        .map(|file| &file.path)
        .chain(&request.unread_files)
        .chain(&request.trees);
    let usable = paths.filter(|path| normalize_path(path).is_ok());
    let dirs: BTreeSet<_> = usable.map(|path| directory_of(path)).collect();
    dirs.into_iter().map(str::to_owned).collect()
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "disks" => answers.read_disks(&frame.text()),
        "media" => answers.read_media(frame),
        "rooms" => answers.facts.rooms = room::parse(&frame.text(), answers.request),
        "fsync" => answers.facts.fsync = parse_fsync(&frame.text()),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_disks(&mut self, text: &str) {
        for (requested, line) in
            normalize_paths(&self.request.disks).into_iter().zip(text.lines().skip(1))
        {
            let mut words = line.split_whitespace();
            let mut number = || words.next().and_then(|w| w.parse().ok()).unwrap_or(0);
            let available = number();
            let total = number();
            let mount = words.collect::<Vec<_>>().join(" ");
            for key in
                self.request.disks.iter().filter(|d| normalize_path(d).as_ref() == Ok(&requested))
            {
                self.facts
                    .disks
                    .insert(key.clone(), DiskFacts { available, total, mount: mount.clone() });
            }
        }
    }

    fn read_media(&mut self, frame: &Frame) {
        let Some(requested) = frame.subject(&self.request.media) else {
            return;
        };
        let device = |line: &str| {
            let mut words = line.split(' ');
            let name = words.next().filter(|n| !n.is_empty())?.to_owned();
            let rotational = match words.next() {
                Some("1") => Some(true),
                Some("0") => Some(false),
                _ => None,
            };
            Some(BlockDevice { name, rotational })
        };
        let devices = frame.text().lines().filter_map(device).collect();
        self.facts.media.insert(requested.clone(), devices);
    }
}

/// Parses the directory on the first line, and the duration of one write in seconds on each further
/// line.
fn parse_fsync(text: &str) -> Option<FsyncFacts> {
    let (dir, times) = text.split_once('\n')?;
    let seconds: Vec<f64> = times.lines().filter_map(|t| t.parse().ok()).collect();
    FsyncFacts::from_seconds(dir, &seconds)
}
