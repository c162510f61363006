//! The compactions recorded in bucket `meta`. They are read before the main walk, which reaches
//! bucket `key` first.

use std::io;

use crate::damage::Findings;
use crate::image::DatabaseImage;
use crate::records::parse_revision;
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor, TreeWalk};

/// Main revisions of the last scheduled and the last finished compaction; -1 if there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compaction {
    scheduled: i64,
    finished: i64,
}

impl Compaction {
    /// Ignores damage: the main walk reports it.
    pub(crate) fn read(image: &DatabaseImage<'_>) -> io::Result<Compaction> {
        let mut compaction = Compaction { scheduled: -1, finished: -1 };
        TreeWalk::new(image, &mut compaction, &mut Findings::new(0)).run()?;
        Ok(compaction)
    }

    /// Whether no compaction was running when the snapshot was taken.
    pub(crate) fn is_finished(&self) -> bool {
        self.scheduled == self.finished
    }

    /// The revision up to which history was compacted.
    pub(crate) fn revision(&self) -> i64 {
        self.scheduled.max(self.finished)
    }
}

impl TreeVisitor for Compaction {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        name == b"meta"
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        _: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        let field = match key {
            b"scheduledCompactRev" => &mut self.scheduled,
            b"finishedCompactRev" => &mut self.finished,
            _ => return Ok(()),
        };
        if let Some(revision) = value.read_all(32)?.and_then(|bytes| parse_revision(&bytes)) {
            *field = revision.main;
        }
        Ok(())
    }
}
