//! Recognizes the snapshots that runbook has written, whatever their names are.
//!
//! Such a file keeps the Raft index of its original, but may lack writes that the index covers: later
//! revisions, a prefix, or whatever a salvage has lost. So no WAL may be replayed onto it.
//!
//! The mark is its layout. bbolt stores each small bucket inline, and every database of etcd has small
//! buckets. [`crate::bolt_writer`] gives each bucket a page. Unlike a note in the file, this mark is also
//! in the files of earlier releases, and leaves the SHA-256 that stored plans expect as it is. etcd removes
//! it with the first transaction of a restore, which also sets a new index.

use std::io;

use crate::bolt_writer::TRANSACTION;
use crate::image::read_metas;
use crate::salvage::node;
use crate::source::ReadAt;

/// Whether runbook has written this snapshot. False if it is too corrupt to show that.
///
/// # Errors
/// If the file can't be read.
pub fn is_rewritten(file: &dyn ReadAt) -> io::Result<bool> {
    let size = file.size()?;
    let mut metas = read_metas(file, size)?.into_iter().flatten();
    let Some(meta) = metas.next().filter(|meta| meta.txid <= TRANSACTION) else {
        return Ok(false);
    };

    let offset = meta.root.saturating_mul(meta.page_size);
    if offset.saturating_add(meta.page_size) > size {
        return Ok(false);
    }
    let mut root = vec![0; meta.page_size as usize];
    file.read_exact_at(&mut root, offset)?;
    let buckets = node::buckets(&root);
    let has_own_pages = buckets.sound.iter().all(|entry| entry.inline_page().is_none());
    Ok(buckets.is_whole && !buckets.sound.is_empty() && has_own_pages)
}
