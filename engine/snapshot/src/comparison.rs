//! Proves that a rewritten snapshot has the content of its original: both are read back, and the
//! entries of all buckets are compared byte for byte.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::mpsc::sync_channel;

use crate::cut::{CutError, Ended};
use crate::damage::Findings;
use crate::history::{HistoryError, KeyHistory, MAX_RECORD_SIZE, is_after};
use crate::key_value::KeyValue;
use crate::parallel::both;
use crate::records::parse_revision_key;
use crate::rewrite::Addition;
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};

/// Bytes that are compared at once.
const BATCH_SIZE: usize = 256 << 10;

/// The copy must end at `revision`. It may differ only by the `ended` leases and the deletion of their
/// keys, or, if it's a cut, by more leases.
pub(crate) fn check_copy(
    original: &KeyHistory,
    copy: &File,
    revision: i64,
    ended: Ended<'_>,
) -> Result<(), CutError> {
    let (mut expected, mut found) = compare(original, copy, revision, &[])?;
    if ended.is_none() {
        found.leases.retain(|id, _| expected.leases.contains_key(id));
    }
    if let Some(ended) = ended {
        for id in &ended.leases {
            expected.leases.remove(&id.to_be_bytes()[..]);
        }
        expected.later.extend(ended.keys.iter().cloned().map(Some));
    }
    (expected == found).then_some(()).ok_or(CutError::Differs)
}

/// The copy must have the `additions`, and may differ in nothing else.
pub(crate) fn check_additions(
    original: &KeyHistory,
    copy: &File,
    additions: &[Addition<'_>],
) -> Result<(), CutError> {
    let (mut expected, found) = compare(original, copy, i64::MAX, additions)?;
    expected.added = additions.iter().map(|new| new.value.to_vec()).collect();
    (expected == found).then_some(()).ok_or(CutError::Differs)
}

/// Returns the exceptions of the original and of the copy, if all other entries are the same.
fn compare(
    original: &KeyHistory,
    copy: &File,
    revision: i64,
    additions: &[Addition<'_>],
) -> Result<(Exceptions, Exceptions), CutError> {
    let copy = KeyHistory::of_source(copy.try_clone().map_err(CutError::Write)?)?;
    let (sender, batches) = sync_channel(8);
    let (expected, (found, is_same)) = both(
        move || read(original, revision, false, additions, |batch| drop(sender.send(batch))),
        move || {
            let mut is_same = true;
            let found = read(&copy, revision, true, additions, |batch| {
                is_same &= batches.recv() == Ok(batch)
            });
            (found, is_same && batches.recv().is_err())
        },
    );
    let exceptions = (expected?, found?);
    is_same.then_some(exceptions).ok_or(CutError::Differs)
}

/// The entries in which a copy may differ.
#[derive(Default, PartialEq)]
struct Exceptions {
    leases: BTreeMap<Vec<u8>, Vec<u8>>,
    /// For each record after the revision, the key that it deletes in the next one.
    later: Vec<Option<Vec<u8>>>,
    /// The values at the keys of the additions.
    added: Vec<Vec<u8>>,
}

/// Passes all other entries to `take`. The same entries always give the same batches.
fn read(
    file: &KeyHistory,
    revision: i64,
    lists_later: bool,
    additions: &[Addition<'_>],
    take: impl FnMut(Vec<u8>),
) -> Result<Exceptions, CutError> {
    let mut entries = Entries {
        revision,
        lists_later,
        additions,
        take,
        batch: Vec::new(),
        exceptions: Exceptions::default(),
    };
    file.walk(&mut entries).map_err(HistoryError::Read)?;
    (entries.take)(entries.batch);
    file.damage().map_or(Ok(entries.exceptions), |_| Err(CutError::Differs))
}

struct Entries<'a, F> {
    revision: i64,
    lists_later: bool,
    additions: &'a [Addition<'a>],
    take: F,
    batch: Vec<u8>,
    exceptions: Exceptions,
}

impl<F: FnMut(Vec<u8>)> Entries<'_, F> {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.batch.len() + 2 * size_of::<usize>() + key.len() + value.len() > BATCH_SIZE {
            (self.take)(std::mem::replace(&mut self.batch, Vec::with_capacity(BATCH_SIZE)));
        }
        for part in [key, value] {
            self.batch.extend(part.len().to_le_bytes());
            self.batch.extend_from_slice(part);
        }
    }
}

impl<F: FnMut(Vec<u8>)> TreeVisitor for Entries<'_, F> {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        // No entry has an empty key.
        self.add(&[], name);
        true
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        let is_later = position.bucket == Some(b"key") && is_after(key, self.revision);
        if is_later && !self.lists_later {
            return Ok(());
        }
        let value = value.read_all(MAX_RECORD_SIZE)?.ok_or(io::ErrorKind::FileTooLarge)?;
        let is_added = |new: &Addition<'_>| position.bucket == Some(new.bucket) && key == new.key;
        if self.additions.iter().any(is_added) {
            self.exceptions.added.push(value.into_owned());
        } else if is_later {
            let deletes = parse_revision_key(key)
                .is_some_and(|key| key.is_tombstone && key.revision.main - 1 == self.revision);
            let record = KeyValue::read_any(&value).filter(|_| deletes);
            self.exceptions.later.push(record.map(|record| record.key.to_vec()));
        } else if position.bucket == Some(b"lease") {
            self.exceptions.leases.insert(key.to_vec(), value.into_owned());
        } else {
            self.add(key, &value);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bolt_writer::{Pages, Tree};
    use crate::leases::Revocation;

    type Content = BTreeMap<(&'static str, Vec<u8>), Vec<u8>>;

    fn revision(main: u64, mark: &str) -> (&'static str, Vec<u8>) {
        ("key", [&main.to_be_bytes()[..], b"_", &[0; 8], mark.as_bytes()].concat())
    }

    fn lease(id: u64) -> (&'static str, Vec<u8>) {
        ("lease", id.to_be_bytes().to_vec())
    }

    fn database(content: &Content) -> File {
        let file = tempfile::tempfile().unwrap();
        let mut pages = Pages::new(&file).unwrap();
        let roots = ["authRoles", "authUsers", "key", "lease"].map(|name| {
            let mut tree = Tree::default();
            for ((_, key), value) in content.iter().filter(|((bucket, _), _)| *bucket == name) {
                tree.add(&mut pages, key, value).unwrap();
            }
            (name.into(), tree.finish(&mut pages).unwrap())
        });
        pages.finish(&roots).unwrap();
        file
    }

    #[test]
    fn finds_every_entry_that_is_missing_changed_or_added() {
        let mut content: Content =
            (2..=9).map(|main| (revision(main, ""), vec![7; 100_000])).collect();
        let small =
            [("authRoles", b"r".to_vec()), ("authUsers", b"u".to_vec()), lease(1), lease(2)];
        content.extend(small.map(|key| (key, vec![1])));
        let original = KeyHistory::of_source(database(&content)).unwrap();
        let ended = Revocation { leases: vec![1], keys: vec![b"k".to_vec()] };
        let passes =
            |content: &Content| check_copy(&original, &database(content), 9, Some(&ended)).is_ok();
        content.remove(&lease(1));
        content.insert(revision(10, "t"), b"\x0a\x01k".to_vec());
        assert!(passes(&content));
        for key in content.keys() {
            let mut other = content.clone();
            *other.get_mut(key).unwrap().last_mut().unwrap() ^= 1;
            assert!(!passes(&other), "changed {key:?}");
            other.remove(key);
            assert!(!passes(&other), "removed {key:?}");
        }
        for key in [lease(1), revision(1, ""), revision(11, "t"), ("authUsers", b"v".to_vec())] {
            let mut other = content.clone();
            other.insert(key.clone(), vec![1]);
            assert!(!passes(&other), "added {key:?}");
        }
    }
}
