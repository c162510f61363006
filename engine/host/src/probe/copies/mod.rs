//! Copies of the data on a host: old data directories, snapshots and archives.
//!
//! They are recognized by their content, because people and cron jobs give them any name. `status`
//! of a cluster with quorum only takes a quick look for data directories near the top of the file
//! system, and skips network mounts. `repair`, `status --deep` or without quorum, and the plan of a
//! restore or a recovery search for all kinds.
//!
//! That search delays the end of an outage, so `search.sh` limits its time, its depth and its
//! numbers of directories and files, and reports where it stopped. `RUNBOOK_SEARCH_PATH` reaches a
//! directory beyond those limits. It skips databases that a process has locked, data that earlier
//! runs moved aside, and PVCs.

use runbook_model::data::{CopySearch, FoundKind, FoundPath, SearchResult};
use runbook_model::facts::ProbeRequest;

use super::ProbeAnswers;
use crate::ProgramContext;
use crate::frame::Frame;
use crate::names::normalize_path;
use crate::quote::{NulByte, words};
use crate::text::escape_line;

pub(super) const SCRIPTS: &str = include_str!("search.sh");
const CLASSIFIER: &str = include_str!("classify.sh");

pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    context: &ProgramContext<'_>,
) -> Result<(), NulByte> {
    let Some(query) = &request.copies else {
        return Ok(());
    };
    let classifier = if query.extent == CopySearch::Complete { CLASSIFIER } else { "" };
    let places = context.search_path.unwrap_or("/").replace(':', "\n");
    let arguments = words([&query.data_dir, &query.wal_dir, &places, classifier])?;
    calls.push_str(&format!("search_copies {arguments}\n"));
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    if frame.tag() == "copies" {
        answers.facts.copies = parse_copies(&frame.text());
    }
}

fn parse_copies(text: &str) -> SearchResult {
    let mut result = SearchResult::default();
    let mut lines = text.lines().filter_map(|line| line.split_once(' ')).peekable();
    while let Some((word, rest)) = lines.next() {
        let parts = std::iter::from_fn(|| lines.next_if(|(word, _)| *word == "part"));
        let parts: Vec<_> = parts.filter_map(|(_, part)| Part::parse(part)).collect();
        if word == "stopped" {
            result.stops.extend(describe_stop(rest).filter(|new| !result.stops.contains(new)));
        } else if let (Some(kind), Some(first)) = (kind_of(word), parts.first()) {
            // The path becomes a value of `-e`, where braces would start a template.
            let Some(path) = normalize_path(rest).ok().filter(|path| !path.contains('{')) else {
                result
                    .stops
                    .push(format!("rename {} to have it read", escape_line(rest.as_bytes())));
                continue;
            };
            let writers = parts.iter().flat_map(|part| &part.writers);
            result.found.push(FoundPath {
                path,
                kind,
                size: first.size,
                modified_s: first.modified_s,
                writers: writers.map(|name| (*name).to_owned()).collect(),
            });
        }
    }
    result
}

fn kind_of(word: &str) -> Option<FoundKind> {
    serde_json::from_value(word.into()).ok()
}

fn describe_stop(text: &str) -> Option<String> {
    let (why, place) = text.split_once(' ')?;
    let place = escape_line(place.as_bytes());
    Some(match why {
        "program" => format!("the host has no `{place}`"),
        "mount" => format!("the mount {place} doesn't respond"),
        // Where a search happens to reach a limit says nothing about where a copy may be.
        _ => "there are too many files and directories to search them all".to_owned(),
    })
}

struct Part<'a> {
    size: u64,
    modified_s: i64,
    writers: Vec<&'a str>,
}

impl<'a> Part<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut words = text.splitn(4, ' ');
        let size = words.next()?.parse().ok()?;
        let modified_s = words.next()?.parse().ok()?;
        let mode = u32::from_str_radix(words.next()?, 8).ok()?;
        let (user, group) = words.next()?.split_once(':')?;
        let mut writers = vec![user];
        writers.extend((mode & 0o020 != 0).then_some(group));
        writers.extend((mode & 0o002 != 0).then_some("anyone"));
        Some(Self { size, modified_s, writers })
    }
}
