//! Finds the known messages in a line, with one pass over it.

use std::ops::Range;

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use runbook_model::etcd_log::{FAULTS, Fault, has_system_error};

use super::{ERRORS, KnownError, VAGUE_ERRORS, describe};
use crate::log::OF_CLIENTS;

/// What precedes a client's request in etcd's formats. A request may quote any key or value.
const REQUEST_STARTS: [&str; 5] = [
    "\"request\":\"",
    "\"request\": \"",
    "\"request content\":\"",
    "\"request content\": \"",
    " request \"",
];

/// Several messages may mean the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// It keeps a member from running.
    Fault(Fault),
    Specific(&'static KnownError),
    /// It accompanies many other errors.
    Vague(&'static KnownError),
}

impl Meaning {
    /// The lower, the more it says.
    pub const fn rank(self) -> u8 {
        match self {
            Self::Fault(_) => 0,
            Self::Specific(_) => 1,
            Self::Vague(_) => 2,
        }
    }

    pub fn explain(self) -> String {
        match self {
            Self::Fault(fault) => describe(fault.into()),
            Self::Specific(error) | Self::Vague(error) => {
                format!("{} {}", error.meaning, error.advice)
            }
        }
    }
}

pub(super) struct Message {
    pub text: &'static str,
    pub meaning: Meaning,
}

pub(super) struct Catalog {
    /// In the order of their tables, the faults first.
    messages: Vec<Message>,
    /// Finds the messages, and after them the [`REQUEST_STARTS`].
    searcher: AhoCorasick,
}

impl Catalog {
    #[expect(clippy::expect_used, reason = "the patterns are a few constants")]
    pub fn new() -> Self {
        let faults =
            FAULTS.iter().map(|&(text, fault)| Message { text, meaning: Meaning::Fault(fault) });
        let specific = ERRORS.iter().flat_map(|(_, errors)| *errors);
        let specific = specific.map(|error| (error, Meaning::Specific(error)));
        let vague = VAGUE_ERRORS.iter().map(|error| (error, Meaning::Vague(error)));
        let errors = specific.chain(vague).flat_map(|(error, meaning)| {
            let texts = error.messages.iter();
            texts.map(move |text| Message { text, meaning })
        });
        let messages: Vec<_> = faults.chain(errors).collect();
        let searcher = AhoCorasick::builder()
            .ascii_case_insensitive(true)
            .kind(Some(AhoCorasickKind::DFA))
            .build(messages.iter().map(|one| one.text).chain(REQUEST_STARTS))
            .expect("the patterns fit into a searcher");
        Self { messages, searcher }
    }

    /// The messages that explain a line best.
    pub fn messages_in(&self, line: &str) -> Vec<&Message> {
        let mut found = Vec::new();
        let mut request = 0..0;
        for hit in self.searcher.find_overlapping_iter(line) {
            let index = hit.pattern().as_usize();
            if request.contains(&hit.start()) {
                continue;
            }
            let Some(message) = self.messages.get(index) else {
                request = quoted_from(line, hit.end());
                continue;
            };
            let is_about_client = message.meaning == Meaning::Fault(Fault::NoPermission)
                && OF_CLIENTS.iter().any(|text| ends_with(&line[..hit.end()], text));
            let is_only_context = has_system_error(line)
                && matches!(message.meaning, Meaning::Fault(fault) if fault.is_corruption());
            if !is_about_client && !is_only_context {
                found.push(index);
            }
        }
        self.best(found)
    }

    /// The messages of which this text is a part.
    pub fn messages_with(&self, part: &str) -> Vec<&Message> {
        let part = part.to_lowercase();
        let has_part = |index: &usize| self.messages[*index].text.to_lowercase().contains(&part);
        self.best((0..self.messages.len()).filter(has_part).collect())
    }

    /// The first fault alone, or else one message for each meaning of the best rank.
    fn best(&self, mut indexes: Vec<usize>) -> Vec<&Message> {
        indexes.sort_unstable();
        let mut found: Vec<_> = indexes.into_iter().map(|at| &self.messages[at]).collect();
        match found.first().map(|first| first.meaning) {
            Some(Meaning::Fault(_)) => found.truncate(1),
            Some(best) => found.retain(|one| one.meaning.rank() == best.rank()),
            None => {}
        }
        found.dedup_by_key(|one| one.meaning);
        found
    }
}

fn ends_with(text: &str, end: &str) -> bool {
    let tail = text.get(text.len().saturating_sub(end.len())..);
    tail.is_some_and(|tail| tail.eq_ignore_ascii_case(end))
}

/// The rest of a quoted string that begins at `start`.
fn quoted_from(line: &str, start: usize) -> Range<usize> {
    let bytes = line.as_bytes();
    let mut end = start;
    while end < bytes.len() && bytes[end] != b'"' {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    start..end
}
