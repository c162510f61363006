//! Finds out what a host needs of a snapshot if it has a similar file: its member's database, or the
//! file in which the snapshot was found.

use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use runbook_host::OwnFiles;
use runbook_model::facts::V2Query;
use runbook_model::host::HostName;
use runbook_model::snapshot_name::SnapshotName;
use sha2::{Digest as _, Sha256};

use crate::real::disk::fetched_databases::FetchedDatabase;
use crate::real::world::RealWorld;

const BLOCK_BYTES: u64 = 16 << 10;
/// Changes aren't compressed, so a file is sent whole if more than a sixteenth of it differs.
const MAX_CHANGED_PART: u64 = 16;
/// The SHA-256 that ends a snapshot. A database lacks it.
const HASH_BYTES: u64 = 32;

/// The files on a host that may have most of a snapshot.
pub(crate) struct Candidates {
    paths: Vec<String>,
    /// Its member's database, if this command has fetched it.
    database: Option<Arc<FetchedDatabase>>,
}

impl RealWorld {
    pub(crate) async fn own_files(&self, host: &HostName, source: &SnapshotName) -> Candidates {
        let member = self.specs.get(host);
        let copy = member.and_then(|spec| Some(spec.in_directory(spec.data_copy.as_ref()?)));
        let mut paths = Vec::new();
        let mut database = None;
        for spec in member.into_iter().chain(&copy) {
            paths.push(format!("{}/db", V2Query::of(spec).snap_dir));
            database = self.state.settings.fetched_databases.last(spec).await.or(database);
        }
        // The snapshot was found on a host, so that host needs no changes to its database.
        if let Some(named) = source.on_host() {
            paths.push(named.path.clone());
            database = None;
        }
        Candidates { paths, database }
    }
}

impl Candidates {
    /// None unless the file is a snapshot. Blocks while it compares the file with the database.
    pub(crate) fn compare(self, path: &str, size: u64) -> Option<OwnFiles> {
        let file = File::open(path).ok()?;
        let head = read_head(&file)?;
        runbook_snapshot::declared_size(&head)?;
        let changed = self.database.as_ref().and_then(|database| {
            let old = database.file.reopen().ok()?;
            let old_head = read_head(&old).filter(|old_head| *old_head != head)?;
            let changes = changes(old.take(database.size), file, size).ok()??;
            Some((old_head, changes))
        });
        // Otherwise, only their first bytes suggest that the two files are alike.
        let compared = self
            .database
            .filter(|database| changed.is_some() || database.file.path() == Path::new(path));
        let hash = size - HASH_BYTES..size;
        let (head, changes) = changed.unwrap_or((head, vec![hash]));
        Some(OwnFiles {
            paths: self.paths,
            head_sha256: hex::encode(Sha256::digest(head)),
            stamp: compared.map(|database| database.stamp.clone()),
            changes,
        })
    }
}

fn read_head(file: &File) -> Option<Vec<u8>> {
    let mut head = vec![0; OwnFiles::HEAD_BYTES];
    file.read_exact_at(&mut head, 0).ok().map(|()| head)
}

/// Where `new` differs from `old`, which counts as continuing with zeros. None if that is too much.
fn changes(
    old: impl io::Read,
    new: impl io::Read,
    size: u64,
) -> io::Result<Option<Vec<Range<u64>>>> {
    let mut old = BufReader::with_capacity(1 << 20, old.chain(io::repeat(0)));
    let mut new = BufReader::with_capacity(1 << 20, new);
    let mut before = vec![0; BLOCK_BYTES as usize];
    let mut after = vec![0; BLOCK_BYTES as usize];
    let mut ranges = Vec::<Range<u64>>::new();
    let mut changed = 0;
    for start in (0..size).step_by(BLOCK_BYTES as usize) {
        let end = size.min(start + BLOCK_BYTES);
        let length = (end - start) as usize;
        old.read_exact(&mut before[..length])?;
        new.read_exact(&mut after[..length])?;
        if before[..length] == after[..length] {
            continue;
        }
        changed += end - start;
        if changed > size / MAX_CHANGED_PART {
            return Ok(None);
        }
        match ranges.last_mut().filter(|last| last.end == start) {
            Some(last) => last.end = end,
            None => ranges.push(start..end),
        }
    }
    Ok(Some(ranges))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_changed_blocks_and_gives_up_on_many() {
        const B: u64 = BLOCK_BYTES;
        let old = vec![1; 100 * B as usize];
        let find = |new: &[u8]| changes(&old[..], new, new.len() as u64).unwrap();
        let mut new = old.clone();
        assert_eq!(find(&new[..5000]), Some(vec![]));
        new.resize(110 * B as usize, 0);
        new.extend([7; 32]);
        for at in [B - 1, B, 50 * B] {
            new[at as usize] = 2;
        }
        let hash = 110 * B..110 * B + 32;
        assert_eq!(find(&new), Some(vec![0..2 * B, 50 * B..51 * B, hash]));
        new[60 * B as usize..70 * B as usize].fill(3);
        assert_eq!(find(&new), None);
    }
}
