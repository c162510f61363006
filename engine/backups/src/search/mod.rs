//! Finds the snapshot in a directory or an archive. A path may continue into archives, as in
//! `backup.tar.gz/dir/x.db`. Files are recognized by their content, and only the operator chooses
//! between two of them.

mod archive;
mod error;
mod found_file;
mod tree;

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use runbook_model::units::time;
use runbook_snapshot::{HistoryError, KeyHistory};
use runbook_text::activity::Activity;
use sha2::{Digest as _, Sha256};

use self::archive::{ArchivedFile, Limited, Visitor, read_tar, read_zip};
use self::tree::LazyFile;
use crate::content::{Content, Kind, SLACK, UNKNOWN};
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::plain_snapshot::PlainSnapshot;
use crate::temporary_file::TemporaryFile;

pub use error::{Candidate, SearchError};
pub use found_file::{read_start, read_whole};
pub(crate) use tree::LocalTree;
pub use tree::{FileTree, MAX_TREE_FILES, TREE_BLOCK_SIZE, TreeFile};

const MAX_LISTED: usize = 20;
const MAX_EXAMPLES: usize = 5;
const MAX_DEPTH: usize = 4;
const MAX_ARCHIVED_FILES: usize = 100_000;
const MAX_NAME_SIZE: usize = 4096;
const MAX_UNPACKED: u64 = 256 << 30;

pub(crate) struct Search<'a> {
    wanted: &'a Path,
    keys: &'a BackupKeys,
    candidates: Vec<Candidate>,
    /// What was read of the only candidate. A second one drops it, which frees its space.
    only: Option<Result<PlainSnapshot, BackupError>>,
    /// The operator named this very file, and its own hash shows any damage.
    is_done: bool,
    /// The number of files that aren't snapshots, and the first few.
    others: (usize, Vec<PathBuf>),
    /// The time, the path and the format of the newest of them that may hold a snapshot.
    sealed: Option<(String, PathBuf, &'static str)>,
    unread: usize,
    archived_files: usize,
    bytes_left: Rc<Cell<u64>>,
    /// The size of the outermost file that is being read.
    stored_size: u64,
}

impl<'a> Search<'a> {
    pub(crate) fn new(wanted: &'a Path, keys: &'a BackupKeys) -> Self {
        Self {
            wanted,
            keys,
            candidates: Vec::new(),
            only: None,
            is_done: false,
            others: (0, Vec::new()),
            sealed: None,
            unread: 0,
            archived_files: 0,
            bytes_left: Rc::new(Cell::new(MAX_UNPACKED)),
            stored_size: 0,
        }
    }

    pub(crate) fn in_tree(
        mut self,
        tree: &Arc<dyn FileTree>,
    ) -> Result<PlainSnapshot, BackupError> {
        let path = self.wanted.to_owned();
        let mut files = tree.list(&path).map_err(|error| BackupError::source(&path, error))?;
        if files.len() > MAX_TREE_FILES {
            return Err(SearchError::TooManyFiles { path, limit: MAX_TREE_FILES }.into());
        }
        files.sort_by_cached_key(|file| Reverse((file.modified_s, file.path.clone())));
        for file in &files {
            if self.candidates.len() >= MAX_LISTED {
                self.unread += 1;
            } else if let Err(error) = self.visit_file(tree, file) {
                self.add_unreadable(&file.path, &time(file.modified_s), error)?;
            }
        }
        if let ([only], None) = (self.candidates.as_slice(), &self.only) {
            let file =
                tree.open(&only.path).map_err(|error| BackupError::source(&only.path, error))?;
            let content = Content::decode(file, &only.path, self.keys)?;
            self.only = Some(PlainSnapshot::copy(content, &only.path));
        }
        self.finish(files.is_empty())
    }

    /// Searches the archive at `path`, which has `size` bytes as it is stored.
    pub(crate) fn in_archive(
        mut self,
        path: &Path,
        size: u64,
        content: Content<'_>,
    ) -> Result<PlainSnapshot, BackupError> {
        self.stored_size = size;
        if let Err(error) = self.visit(path, "", content, 0) {
            self.add_unreadable(path, "", error)?;
        }
        let is_whole = path == self.wanted;
        self.finish(is_whole)
    }

    /// `exists` says that the path is known to be a directory or an archive.
    fn finish(self, exists: bool) -> Result<PlainSnapshot, BackupError> {
        let path = self.wanted.to_owned();
        let (files, examples) = self.others;
        let mut candidates = self.candidates;
        let unread = self.unread;
        candidates.sort_by_cached_key(|c| Reverse((c.modified.clone(), c.revision.clone().ok())));
        let is_newer = |modified: &String| candidates.iter().all(|one| one.modified < *modified);
        let sealed = self
            .sealed
            .filter(|(modified, ..)| is_newer(modified))
            .map(|(_, path, what)| (path, what));
        if let (Some((path, what)), []) = (sealed.clone(), candidates.as_slice()) {
            return Err(SearchError::Sealed { path, what }.into());
        }
        Err(BackupError::Search(match self.only {
            Some(only) => {
                let mut only = only?;
                only.passed_over = sealed;
                return Ok(only);
            }
            None if !candidates.is_empty() => SearchError::Several { path, candidates, unread },
            None if exists || files > 0 => SearchError::NoSnapshot { path, files, examples },
            None => SearchError::Missing(path),
        }))
    }

    fn visit_file(&mut self, tree: &Arc<dyn FileTree>, file: &TreeFile) -> Result<(), BackupError> {
        let path = &file.path;
        let modified = &time(file.modified_s);
        let failed = |error| BackupError::source(path, error);
        let head = tree.block(path, 0).map_err(failed)?;
        self.stored_size = file.size;
        match Kind::from_head(&head) {
            Kind::Zip => {
                let zip = tree.open(path).map_err(failed)?;
                self.visit_archive(path, 0, |visit| read_zip(zip, visit))
            }
            Kind::Tar | Kind::Wrapped(_) => {
                let stored = tree.open(path).map_err(failed)?;
                let stored = Activity::start("unpacking the snapshot", file.size).watch(stored);
                self.visit(path, modified, Content::decode(stored, path, self.keys)?, 0)
            }
            Kind::Database if path.starts_with(self.wanted) => {
                let tree = Arc::clone(tree);
                let file = file.clone();
                let blocks = Mutex::new([(0, head)].into());
                let history = KeyHistory::of_source(LazyFile { tree, file, blocks });
                self.add(path, modified, revision(&history), None);
                Ok(())
            }
            kind @ (Kind::Database | Kind::Sealed(_) | Kind::Other(_) | Kind::Unknown) => {
                self.add_other(path, modified, kind)
            }
        }
    }

    fn visit(
        &mut self,
        path: &Path,
        modified: &str,
        content: Content<'_>,
        depth: usize,
    ) -> Result<(), BackupError> {
        let left = &*Rc::clone(&self.bytes_left);
        let why = "it unpacks to more than 256 GiB";
        let content = content.map(|stream| Limited { stream, left, why });
        match content.kind {
            Kind::Tar => self.visit_archive(path, depth, |visit| read_tar(content.stream, visit)),
            Kind::Zip => {
                let zip = self.spool(path, content.stream)?;
                self.visit_archive(path, depth, |visit| read_zip(zip, visit))
            }
            Kind::Database if path.starts_with(self.wanted) => {
                self.only = None;
                let plain = PlainSnapshot::copy(content, path)?;
                let history = KeyHistory::open(plain.path());
                self.is_done =
                    path == self.wanted && history.as_ref().is_ok_and(KeyHistory::has_hash);
                self.add(path, modified, revision(&history), Some(Ok(plain)));
                Ok(())
            }
            kind @ (Kind::Database
            | Kind::Wrapped(_)
            | Kind::Sealed(_)
            | Kind::Other(_)
            | Kind::Unknown) => self.add_other(path, modified, kind),
        }
    }

    /// A zip file's index is at its end, so it can't be read as a stream.
    fn spool(&self, path: &Path, stream: impl Read) -> Result<File, BackupError> {
        let left = &Cell::new(self.stored_size.saturating_mul(16).saturating_add(SLACK));
        let why = "the zip file is far larger than the file that holds it";
        let mut copy = TemporaryFile::create()?;
        let copied = io::copy(&mut Limited { stream, left, why }, copy.file());
        copied.and_then(|_| copy.reopen()).map_err(|error| BackupError::unpack(path, error))
    }

    fn visit_archive(
        &mut self,
        archive: &Path,
        depth: usize,
        read: impl FnOnce(&mut Visitor<'_>) -> io::Result<()>,
    ) -> Result<(), BackupError> {
        if depth == MAX_DEPTH {
            let why = format!("more than {MAX_DEPTH} archives are inside each other");
            return Err(BackupError::unpack(archive, io::Error::other(why)));
        }
        let mut names = Names::default();
        let read = read(&mut |file| {
            let path = archive.join(names.unique(&file.name)?);
            self.visit_archived(&path, file, depth + 1).map_err(io::Error::other)?;
            Ok(if self.is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        });
        read.map_err(|error| BackupError::unpack(archive, error))
    }

    fn visit_archived(
        &mut self,
        path: &Path,
        file: ArchivedFile<'_>,
        depth: usize,
    ) -> Result<(), BackupError> {
        if !path.starts_with(self.wanted) && !self.wanted.starts_with(path) {
            return Ok(());
        }
        self.archived_files += 1;
        if self.archived_files > MAX_ARCHIVED_FILES {
            let path = self.wanted.to_owned();
            let limit = MAX_ARCHIVED_FILES;
            return Err(SearchError::TooManyFiles { path, limit }.into());
        }
        file.content
            .map_err(|error| BackupError::unpack(path, error))
            .and_then(|stored| Content::decode(stored, path, self.keys))
            .and_then(|content| self.visit(path, &file.modified, content, depth))
            .or_else(|error| self.add_unreadable(path, &file.modified, error))
    }

    fn add(
        &mut self,
        path: &Path,
        modified: &str,
        revision: Result<i64, String>,
        read: Option<Result<PlainSnapshot, BackupError>>,
    ) {
        self.only = read.filter(|_| self.candidates.is_empty());
        let path = path.to_owned();
        let modified = modified.to_owned();
        self.candidates.push(Candidate { path, modified, revision });
    }

    /// A file that can't be read may hold the best snapshot, so no other one is taken in its place.
    fn add_unreadable(
        &mut self,
        path: &Path,
        modified: &str,
        error: BackupError,
    ) -> Result<(), BackupError> {
        let is_choice = |other: &Candidate| other.revision.is_ok() && other.path != self.wanted;
        let is_final = self.wanted.starts_with(path) && !self.candidates.iter().any(is_choice);
        if is_final || matches!(error, BackupError::Search(_)) {
            return Err(error);
        }
        self.add(path, modified, Err(error.to_string()), Some(Err(error)));
        Ok(())
    }

    fn add_other(&mut self, path: &Path, modified: &str, kind: Kind) -> Result<(), BackupError> {
        if path == self.wanted && !matches!(kind, Kind::Sealed(_)) {
            let what = kind.other_format().unwrap_or(UNKNOWN);
            return Err(SearchError::OtherFormat { path: path.to_owned(), what }.into());
        }
        if let Ok(name) = path.strip_prefix(self.wanted) {
            if let Kind::Sealed(what) = kind {
                self.sealed =
                    self.sealed.take().max(Some((modified.to_owned(), path.to_owned(), what)));
            }
            let (count, examples) = &mut self.others;
            *count += 1;
            examples.extend((*count <= MAX_EXAMPLES).then(|| name.to_owned()));
        }
        Ok(())
    }
}

fn revision(history: &Result<KeyHistory, HistoryError>) -> Result<i64, String> {
    let history = history.as_ref().map_err(ToString::to_string)?;
    history.damage().map_or(Ok(history.revision()), |damage| Err(damage.to_string()))
}

/// How often each name has occurred in an archive, by its hash.
#[derive(Default)]
struct Names(HashMap<[u8; 32], usize>);

impl Names {
    /// A relative path. `tar --append` repeats names, so the second `x.db` becomes `x.db~2`.
    fn unique(&mut self, name: &str) -> io::Result<String> {
        if name.len() > MAX_NAME_SIZE {
            return Err(io::Error::other("a name in it is longer than 4 KiB"));
        }
        if self.0.len() == 1_000_000 {
            return Err(io::Error::other("it has more than a million files"));
        }
        let parts = name.split('/').filter(|part| !["", ".", ".."].contains(part));
        let name = parts.collect::<Vec<_>>().join("/");
        let count = self.0.entry(Sha256::digest(&name).into()).or_default();
        *count += 1;
        Ok(if *count == 1 && !name.is_empty() { name } else { format!("{name}~{count}") })
    }
}
