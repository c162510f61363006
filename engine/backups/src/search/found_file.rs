//! Reads a file that the search on a host has found.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};

use runbook_model::data::FileContent;
use runbook_model::stored::StoredDatabase;
use runbook_snapshot::{Allow, Damage, HistoryError, KeyHistory};

use super::tree::LazyFile;
use super::{FileTree, SearchError, TREE_BLOCK_SIZE, TreeFile};
use crate::content::{Kind, Layer};
use crate::database::describe_database;
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::plain_snapshot::PlainSnapshot;

/// Reads only a few blocks. A snapshot's path in the result is the tree's.
pub fn read_start(tree: &Arc<dyn FileTree>, file: &TreeFile) -> FileContent {
    let head = match tree.block(&file.path, 0) {
        Ok(head) => head,
        Err(error) => return FileContent::Unreadable(error.to_string()),
    };
    match Kind::from_head(&head) {
        Kind::Database => {
            let tree = Arc::clone(tree);
            let blocks = Mutex::new([(0, head)].into());
            let history = KeyHistory::of_source(LazyFile { tree, file: file.clone(), blocks });
            describe(&file.path, history, file.size, None)
        }
        Kind::Wrapped(Layer::Age) => FileContent::Unreadable(
            "it is encrypted with age; name it with `-e snapshot=`, and its key with `-e backup_identity=`".to_owned(),
        ),
        Kind::Sealed(what) | Kind::Other(what) => FileContent::Unreadable(format!("it is {what}")),
        Kind::Wrapped(_) | Kind::Tar | Kind::Zip | Kind::Unknown => FileContent::Unreadable("it is in an unknown format".to_owned()),
    }
}

/// Fetches the file once, and verifies the newest snapshot in it. [`PlainSnapshot::open`] then knows
/// the path in the result.
pub fn read_whole(tree: &Arc<dyn FileTree>, file: &TreeFile, keys: &BackupKeys) -> FileContent {
    let fetched: Arc<dyn FileTree> = match tree.open(&file.path) {
        Ok(copy) => Arc::new(FetchedFile { file: file.clone(), copy }),
        Err(error) => return FileContent::Unreadable(error.to_string()),
    };
    let mut path = file.path.clone();
    let mut found = PlainSnapshot::find(&path, &fetched, keys);
    if let Err(BackupError::Search(SearchError::Several { candidates, .. })) = &found
        && let Some(newest) = candidates.iter().rev().max_by_key(|one| one.revision.as_ref().ok())
    {
        path.clone_from(&newest.path);
        found = PlainSnapshot::find(&path, &fetched, keys);
    }
    match found {
        Ok(plain) => describe(&path, KeyHistory::open(plain.path()), file.size, Some(&plain)),
        Err(BackupError::Search(SearchError::Sealed { what, .. })) => {
            FileContent::Unreadable(format!("it holds {what}"))
        }
        Err(BackupError::Search(
            SearchError::NoSnapshot { .. } | SearchError::OtherFormat { .. },
        )) => FileContent::Unrelated,
        Err(BackupError::Unpack { source, .. }) => {
            FileContent::Unreadable(format!("it can't be unpacked: {source}"))
        }
        Err(error) => FileContent::Unreadable(error.to_string()),
    }
}

fn describe(
    path: &Path,
    history: Result<KeyHistory, HistoryError>,
    size: u64,
    whole: Option<&PlainSnapshot>,
) -> FileContent {
    let history = match history {
        Ok(history) => history,
        // Other programs use bbolt, too.
        Err(HistoryError::Unreadable(found))
            if matches!(found.damage, Damage::MissingBucket { .. }) =>
        {
            return FileContent::Unrelated;
        }
        Err(HistoryError::Unreadable(found)) => return FileContent::Damaged(found.to_string()),
        Err(error) => return FileContent::Unreadable(error.to_string()),
    };
    let mut database = match (describe_database(&history), history.damage()) {
        (Err(error), _) => return FileContent::Unreadable(error.to_string()),
        (_, Some(damage)) => return FileContent::Damaged(damage.to_string()),
        (Ok(database), None) => Box::new(StoredDatabase { size, ..database }),
    };
    match whole.map(|plain| plain.verify(None, Allow { missing_hash: true })) {
        Some(Ok(verified)) => {
            database.size = verified.database().total_size;
            database.keys = Some(verified.database().readable_keys());
        }
        Some(Err(error)) => {
            return error.reasons().first().map_or_else(
                || FileContent::Unreadable(error.to_string()),
                |reason| FileContent::Damaged(reason.to_string()),
            );
        }
        None => {}
    }
    FileContent::Snapshot { path: path.display().to_string(), database, is_whole: whole.is_some() }
}

/// A tree of one file, whose copy is on this machine.
struct FetchedFile {
    file: TreeFile,
    copy: File,
}

impl FileTree for FetchedFile {
    fn list(&self, _: &Path) -> io::Result<Vec<TreeFile>> {
        Ok(vec![self.file.clone()])
    }

    fn block(&self, _: &Path, number: u64) -> io::Result<Vec<u8>> {
        let start = number * TREE_BLOCK_SIZE;
        let size = self.copy.metadata()?.len().saturating_sub(start).min(TREE_BLOCK_SIZE);
        let mut block = vec![0; size as usize];
        self.copy.read_exact_at(&mut block, start)?;
        Ok(block)
    }

    fn open(&self, _: &Path) -> io::Result<File> {
        let mut copy = self.copy.try_clone()?;
        io::Seek::rewind(&mut copy)?;
        Ok(copy)
    }
}
