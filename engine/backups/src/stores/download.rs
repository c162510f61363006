//! The last backup that was downloaded to compare it. The one that a plan chooses is read next.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use runbook_text::activity::Activity;

use crate::bucket::open_object;
use crate::error::BackupError;
use crate::hashing_writer::HashingWriter;
use crate::temporary_file::TemporaryFile;

/// With its URL. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastDownload(Arc<Mutex<Option<(PathBuf, Download)>>>);

#[derive(Clone, Debug)]
pub(crate) struct Download {
    file: Arc<TemporaryFile>,
    /// Lower-case hex.
    pub(crate) sha256: String,
}

impl Download {
    pub(crate) fn of(url: &Path, last: &LastDownload) -> Result<Self, BackupError> {
        // Others that need the same file wait for it.
        let mut last = last.0.lock().unwrap_or_else(PoisonError::into_inner);
        let download = match last.take().filter(|(known, _)| known == url) {
            Some((_, download)) => download,
            None => Self::now(url)?,
        };
        *last = Some((url.to_owned(), download.clone()));
        Ok(download)
    }

    fn now(url: &Path) -> Result<Self, BackupError> {
        let (object, size) = open_object(url)?;
        let mut copy = TemporaryFile::create()?;
        copy.check_room(size)?;
        let mut object = Activity::start("downloading the backup", size).watch(object);
        let mut writer = HashingWriter::new(copy.file());
        let copied = io::copy(&mut object, &mut writer).map(|_| writer.finish());
        Ok(Self {
            sha256: copied
                .map_err(|error| BackupError::within(error, |error| copy.failed(error)))?
                .sha256,
            file: Arc::new(copy),
        })
    }
}

/// An object's content and size: the last download, whose space is free afterwards, or else a stream
/// from the server.
pub(crate) fn open_url(
    url: &Path,
    last: &LastDownload,
) -> Result<(Box<dyn Read>, u64), BackupError> {
    let last = last.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    let Some((_, download)) = last.filter(|(known, _)| known == url) else {
        let (object, size) = open_object(url)?;
        return Ok((Box::new(object), size));
    };
    let open = || download.file.reopen().and_then(|file| Ok((file.metadata()?.len(), file)));
    let (size, file) = open().map_err(|error| download.file.failed(error))?;
    Ok((Box::new(file), size))
}
