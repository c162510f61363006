//! Raises a snapshot's revision, for the versions of etcd whose restore tool can't.
//!
//! The result is what `etcdutl snapshot restore --bump-revision N --mark-compacted` writes: an empty
//! record at the new revision, and a compaction up to it that etcd finishes when it starts. Every watch
//! from an earlier revision then fails, so its client lists the keys again.

use std::fs::File;
use std::path::Path;

use crate::comparison::check_additions;
use crate::cut::CutError;
use crate::history::KeyHistory;
use crate::rewrite::{Addition, with_additions};
use crate::verify::{Allow, VerifiedSnapshot, verify};

impl VerifiedSnapshot {
    /// Writes a copy that is `amount` revisions further to the empty file `to`, verifies it, and
    /// compares it with this snapshot. The same arguments always give the same bytes.
    ///
    /// # Errors
    /// If a file can't be read or written, or the copy differs in anything else.
    pub fn bump(&self, amount: i64, to: &Path) -> Result<Self, CutError> {
        let out = &File::options().read(true).write(true).open(to).map_err(CutError::Write)?;
        let main = self.database().revision.saturating_add(amount);
        let revision = [&main.to_be_bytes()[..], b"_", &[0; 8]].concat();
        let additions = [
            Addition { bucket: b"key", key: &revision, value: &[] },
            Addition { bucket: b"meta", key: b"scheduledCompactRev", value: &revision },
        ];

        let original = KeyHistory::open(self.path())?;
        with_additions(&original, &additions, out)?;
        check_additions(&original, out, &additions)?;
        Ok(verify(to, None, Allow::default())?)
    }
}

#[cfg(test)]
mod tests {
    use tempfile::NamedTempFile;

    use super::*;
    use crate::fixtures;

    #[test]
    fn raises_the_revision_of_real_snapshots() {
        let mut count = 0;
        for fixture in fixtures::all() {
            let [from, to] = [(); 2].map(|()| NamedTempFile::new().unwrap());
            std::fs::write(from.path(), &fixture.bytes).unwrap();
            let Ok(original) = verify(from.path(), None, Allow::default()) else {
                continue;
            };
            let bumped = original.bump(1000, to.path()).unwrap();
            let revision = original.database().revision + 1000;
            assert_eq!(bumped.database().revision, revision, "{}", fixture.name);
            count += 1;
        }
        assert!(count > 0);
    }
}
