//! Where a search gets its files: this machine, or a host.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use runbook_snapshot::ReadAt;

use crate::content::{HEAD_SIZE, read_head};

/// The size of a [`FileTree::block`] in bytes.
pub const TREE_BLOCK_SIZE: u64 = HEAD_SIZE;
/// A directory with more files isn't searched.
pub const MAX_TREE_FILES: usize = 10_000;

/// A file, or a directory that can't be read.
#[derive(Clone, Debug)]
pub struct TreeFile {
    pub path: PathBuf,
    pub size: u64,
    pub modified_s: i64,
}

/// Read access to a machine's files.
pub trait FileTree: Send + Sync {
    /// All files below a directory, or else the file that the path names or continues into. It may
    /// stop once it has more than [`MAX_TREE_FILES`].
    fn list(&self, path: &Path) -> io::Result<Vec<TreeFile>>;

    fn block(&self, path: &Path, number: u64) -> io::Result<Vec<u8>>;

    /// The file, or a temporary copy of it.
    fn open(&self, path: &Path) -> io::Result<File>;
}

pub(crate) struct LocalTree;

impl FileTree for LocalTree {
    fn list(&self, path: &Path) -> io::Result<Vec<TreeFile>> {
        let start = path.ancestors().find(|part| part.is_file()).unwrap_or(path);
        let mut files = Vec::new();
        let mut pending = vec![start.to_owned()];
        while let Some(path) = pending.pop().filter(|_| files.len() <= MAX_TREE_FILES) {
            let found = path.metadata()?;
            if let Ok(entries) = path.read_dir() {
                for entry in entries {
                    let entry = entry?;
                    // Links to directories can form loops, and opening a pipe would block.
                    let is_dir = entry.file_type()?.is_dir() && entry.file_name() != "lost+found";
                    pending.extend(Some(entry.path()).filter(|path| is_dir || path.is_file()));
                }
            } else {
                files.push(TreeFile { path, size: found.size(), modified_s: found.mtime() });
            }
        }
        Ok(files)
    }

    fn block(&self, path: &Path, number: u64) -> io::Result<Vec<u8>> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(number * TREE_BLOCK_SIZE))?;
        read_head(file)
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        File::open(path)
    }
}

/// Fetches only the blocks that are read. A few of them show a database's revision.
pub(super) struct LazyFile {
    pub tree: Arc<dyn FileTree>,
    pub file: TreeFile,
    pub blocks: Mutex<BTreeMap<u64, Vec<u8>>>,
}

impl ReadAt for LazyFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.size)
    }

    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        let mut blocks = self.blocks.lock().unwrap_or_else(PoisonError::into_inner);
        while !buffer.is_empty() {
            let number = offset / TREE_BLOCK_SIZE;
            let block = match blocks.entry(number) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(self.tree.block(&self.file.path, number)?),
            };
            let rest = block.get((offset % TREE_BLOCK_SIZE) as usize..);
            match io::Write::write(&mut buffer, rest.unwrap_or_default())? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => offset += count as u64,
            }
        }
        Ok(())
    }
}
