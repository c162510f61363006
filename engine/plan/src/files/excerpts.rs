//! The few lines of a file that the diff of a `line` needs.
//!
//! What a diff may show of a line can depend on the whole file. A loop that parsed its file again in
//! each round would take the square of its rounds. So the planner remembers what the lines of each
//! edited file are like, and only looks at those that an edit changes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use runbook_etcd::redaction::{configures_service, is_self_contained};
use runbook_model::host::HostName;
use runbook_text::diff::CONTEXT;

/// The lines on each side of a change. A diff may move the change past an equal line.
const MARGIN: usize = CONTEXT + 2;

/// The same part of a file before and after an edit. Its lines are masked alike with and without the
/// rest of the file, given whether that file configures a service.
#[derive(Clone, Copy)]
pub(crate) struct Excerpt<'a> {
    pub old: &'a str,
    pub new: &'a str,
    /// The number of lines above it.
    pub skipped: usize,
    pub old_configures_service: bool,
    pub new_configures_service: bool,
}

/// The text that each file had after its last edit, with its counts.
#[derive(Default)]
pub(crate) struct EditedFiles(RefCell<BTreeMap<(HostName, String), (String, LineCounts)>>);

#[derive(Clone, Copy, Default)]
struct LineCounts {
    all: usize,
    /// The lines that may change what is shown of other lines.
    entangled: usize,
    /// The others that make the file one that configures a service.
    of_service: usize,
}

impl LineCounts {
    fn new(text: &str) -> Self {
        let mut counts = Self::default();
        for line in text.split_terminator('\n') {
            counts.all += 1;
            if !is_self_contained(line) {
                counts.entangled += 1;
            } else if configures_service(line) {
                counts.of_service += 1;
            }
        }
        counts
    }

    const fn replace(self, old: Self, new: Self) -> Self {
        Self {
            all: self.all - old.all + new.all,
            entangled: self.entangled - old.entangled + new.entangled,
            of_service: self.of_service - old.of_service + new.of_service,
        }
    }
}

impl EditedFiles {
    /// None if the whole file has to be parsed.
    pub(crate) fn excerpt<'a>(
        &self,
        host: &HostName,
        path: &str,
        old: &'a str,
        new: &'a str,
    ) -> Option<Excerpt<'a>> {
        let mut files = self.0.borrow_mut();
        let (text, counts) = files.entry((host.clone(), path.to_owned())).or_default();
        let before = if text == old { *counts } else { LineCounts::new(old) };
        let (above, below) = unchanged_lines(old, new);
        let [removed, added] =
            [old, new].map(|text| LineCounts::new(&text[above..text.len() - below]));
        let after = before.replace(removed, added);
        new.clone_into(text);
        *counts = after;
        if before.entangled + after.entangled > 0 {
            return None;
        }

        let lines_above = old[..above].split_inclusive('\n').rev();
        let start = above - lines_above.take(MARGIN).map(str::len).sum::<usize>();
        let lines_below = old[old.len() - below..].split_inclusive('\n');
        let rest = below - lines_below.take(MARGIN).map(str::len).sum::<usize>();
        Some(Excerpt {
            old: &old[start..old.len() - rest],
            new: &new[start..new.len() - rest],
            // Most edits are near the end.
            skipped: before.all - old[start..].split_terminator('\n').count(),
            old_configures_service: before.of_service > 0,
            new_configures_service: after.of_service > 0,
        })
    }
}

/// The bytes of the whole lines that both texts start with, and of those that they then end with.
fn unchanged_lines(old: &str, new: &str) -> (usize, usize) {
    let old = old.as_bytes();
    let new = new.as_bytes();
    let is_break = |byte: &u8| *byte == b'\n';
    let same = longest(old.len().min(new.len()), |part| old[part.clone()] == new[part]);
    let above = old[..same].iter().rposition(is_break).map_or(0, |at| at + 1);
    let same = longest(old.len().min(new.len()) - above, |part| {
        let from_end = |length: usize| length - part.end..length - part.start;
        old[from_end(old.len())] == new[from_end(new.len())]
    });
    let first_break = old[old.len() - same..].iter().position(is_break);
    (above, first_break.map_or(0, |at| same - at - 1))
}

/// The length up to which two texts are equal, at most `most`. A part that is equal isn't compared
/// again, because the static binary's `memcmp` takes one byte at a time.
fn longest(mut most: usize, is_equal: impl Fn(Range<usize>) -> bool) -> usize {
    let mut least = 0;
    while least < most {
        let middle = most - (most - least) / 2;
        if is_equal(least..middle) {
            least = middle;
        } else {
            most = middle - 1;
        }
    }
    least
}
