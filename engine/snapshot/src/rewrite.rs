//! Writes a snapshot again, with some entries changed or left out. Only entries are copied, so no free
//! page has the old values.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;

use crate::bolt_writer::{Pages, Tree, append_hash};
use crate::cut::CutError;
use crate::damage::Findings;
use crate::history::{HistoryError, KeyHistory, MAX_RECORD_SIZE};
use crate::key_value::KeyValue;
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};
use crate::verify::{Allow, verify};

/// Writes a snapshot in which the keys with this prefix never existed. Returns how many keys were left
/// out, including deleted keys that the history still had.
///
/// # Errors
/// If the snapshot isn't valid, or `out` can't be written.
pub fn without_prefix(path: &Path, prefix: &[u8], out: &File) -> Result<usize, CutError> {
    let mut left_out = BTreeSet::new();
    rewrite(path, out, &mut |bucket, _, value| match KeyValue::read_any(value) {
        Some(record) if bucket == b"key" && record.key.starts_with(prefix) => {
            left_out.insert(record.key.to_vec());
            Edit::Omit
        }
        _ => Edit::Keep,
    })?;
    Ok(left_out.len())
}

/// Writes a snapshot with authentication turned off. Its users and roles stay.
///
/// # Errors
/// If the snapshot isn't valid, or `out` can't be written.
pub fn without_auth(path: &Path, out: &File) -> Result<(), CutError> {
    rewrite(path, out, &mut |bucket, key, _| {
        if bucket == b"auth" && key == b"authEnabled" { Edit::Replace(&[0]) } else { Edit::Keep }
    })
}

/// An entry that a copy gets, in place of any with the same key.
pub(crate) struct Addition<'a> {
    pub(crate) bucket: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// Writes a snapshot with at most one more entry in each bucket. The caller has verified the original.
pub(crate) fn with_additions(
    original: &KeyHistory,
    additions: &[Addition<'_>],
    out: &File,
) -> Result<(), CutError> {
    let mut omit_replaced = |bucket: &[u8], key: &[u8], _: &[u8]| {
        if additions.iter().any(|new| new.bucket == bucket && new.key == key) {
            Edit::Omit
        } else {
            Edit::Keep
        }
    };
    copy(original, out, &mut omit_replaced, additions)
}

enum Edit {
    Keep,
    Omit,
    Replace(&'static [u8]),
}

/// Gets an entry's bucket, key and value.
type Editor<'a> = &'a mut dyn FnMut(&[u8], &[u8], &[u8]) -> Edit;

/// `out` must be empty and readable.
fn rewrite<'a>(path: &Path, out: &'a File, edit: Editor<'a>) -> Result<(), CutError> {
    // The new file would hide damage behind a valid hash.
    verify(path, None, Allow { missing_hash: false })?;
    copy(&KeyHistory::open(path)?, out, edit, &[])
}

fn copy<'a>(
    original: &KeyHistory,
    out: &'a File,
    edit: Editor<'a>,
    additions: &'a [Addition<'a>],
) -> Result<(), CutError> {
    let mut filter = Filter {
        edit,
        additions,
        pending: None,
        pages: Pages::new(out).map_err(CutError::Write)?,
        bucket: None,
        roots: Vec::new(),
        written: Ok(()),
    };
    original.walk(&mut filter).map_err(HistoryError::Read)?;
    filter.end_bucket();
    filter
        .written
        .and_then(|()| filter.pages.finish(&filter.roots))
        .and_then(|size| append_hash(out, size))
        .map_err(CutError::Write)?;
    Ok(())
}

struct Filter<'a> {
    edit: Editor<'a>,
    additions: &'a [Addition<'a>],
    /// The current bucket's addition, until it has been written.
    pending: Option<&'a Addition<'a>>,
    pages: Pages<'a>,
    /// The current bucket, by name.
    bucket: Option<(Vec<u8>, Tree)>,
    /// The root pages of the earlier buckets.
    roots: Vec<(Vec<u8>, u64)>,
    /// Kept apart from the walk's errors, which are about reading.
    written: io::Result<()>,
}

impl Filter<'_> {
    fn add_pending(&mut self) {
        if let (Ok(()), Some(new), Some((_, tree))) =
            (&self.written, self.pending.take(), &mut self.bucket)
        {
            self.written = tree.add(&mut self.pages, new.key, new.value);
        }
    }

    fn end_bucket(&mut self) {
        self.add_pending();
        if let (Ok(()), Some((name, tree))) = (&self.written, self.bucket.take()) {
            self.written = tree.finish(&mut self.pages).map(|root| self.roots.push((name, root)));
        }
    }
}

impl TreeVisitor for Filter<'_> {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        self.end_bucket();
        self.bucket = Some((name.to_vec(), Tree::default()));
        self.pending = self.additions.iter().find(|new| new.bucket == name);
        true
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        _: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        if self.pending.is_some_and(|new| new.key <= key) {
            self.add_pending();
        }
        let (Ok(()), Some((bucket, tree))) = (&self.written, &mut self.bucket) else {
            return Ok(());
        };
        let value = value
            .read_all(MAX_RECORD_SIZE)?
            .ok_or_else(|| io::Error::other("a value is larger than 256 MiB"))?;
        self.written = match (self.edit)(bucket, key, &value) {
            Edit::Keep => tree.add(&mut self.pages, key, &value),
            Edit::Replace(new) => tree.add(&mut self.pages, key, new),
            Edit::Omit => Ok(()),
        };
        Ok(())
    }
}
