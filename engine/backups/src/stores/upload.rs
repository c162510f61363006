//! Writes an object while its content is being made.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use object_store::path::Path as Key;
use object_store::{
    Error, MultipartUpload, ObjectStore as _, ObjectStoreExt as _, PutMode, PutPayload,
};

use crate::backup::CLAIM;
use crate::bucket_client::{BucketClient, start, wait};

/// The smallest that S3 allows. With its limit of 10,000 parts, that is enough for 52 GB.
const PART_SIZE: usize = 5 << 20;
/// Together with the one that is being filled, they take 15 MiB of memory.
const PARTS_AT_ONCE: usize = 2;

/// Small objects are sent at once, large ones in parts. No name is ever written twice, so that
/// credentials which can't delete or overwrite are enough.
pub(crate) struct Upload {
    client: BucketClient,
    key: Key,
    /// Whether the server is asked to refuse a name that is taken.
    is_conditional: bool,
    buffer: Vec<u8>,
    multipart: Option<Box<dyn MultipartUpload>>,
    parts: VecDeque<Receiver<Result<(), Error>>>,
    error: Option<Error>,
}

impl Upload {
    pub(crate) const fn new(client: BucketClient, key: Key, is_conditional: bool) -> Self {
        Self {
            client,
            key,
            is_conditional,
            buffer: Vec::new(),
            multipart: None,
            parts: VecDeque::new(),
            error: None,
        }
    }

    /// The name of [`CLAIM`] next to this object.
    fn claim(&self) -> Key {
        let mut parts: Vec<_> = self.key.parts().collect();
        parts.pop();
        parts.into_iter().chain([CLAIM.into()]).collect()
    }

    fn send_part(&mut self) -> io::Result<()> {
        let mut upload = match self.multipart.take() {
            Some(upload) => upload,
            None => {
                if self.is_conditional {
                    self.create(self.claim(), "\n".into())?;
                }
                let client = Arc::clone(&self.client);
                let key = self.key.clone();
                let started = wait(async move { client.put_multipart(&key).await });
                self.check(started?)?
            }
        };
        let part = upload.put_part(std::mem::take(&mut self.buffer).into());
        self.multipart = Some(upload);
        self.parts.push_back(start(part)?);
        self.wait_for_parts(PARTS_AT_ONCE)
    }

    /// Waits until no more than this number of parts are on their way.
    fn wait_for_parts(&mut self, limit: usize) -> io::Result<()> {
        while self.parts.len() > limit {
            let sent = self.parts.pop_front().map(|part| part.recv());
            if let Some(sent) = sent {
                self.check(sent.map_err(io::Error::other)?)?;
            }
        }
        Ok(())
    }

    fn create(&mut self, key: Key, content: PutPayload) -> io::Result<()> {
        let client = Arc::clone(&self.client);
        let mode = if self.is_conditional { PutMode::Create } else { PutMode::Overwrite };
        let created = wait(async move { client.put_opts(&key, content, mode.into()).await });
        self.check(created?).map(drop)
    }

    /// Keeps the error for [`Self::abandon`].
    fn check<T>(&mut self, result: Result<T, Error>) -> io::Result<T> {
        result.map_err(|error| {
            self.error = Some(error);
            io::Error::other("the upload failed")
        })
    }

    pub(crate) fn finish(&mut self) -> io::Result<()> {
        if self.multipart.is_none() {
            let content = std::mem::take(&mut self.buffer);
            return self.create(self.key.clone(), content.into());
        }
        if !self.buffer.is_empty() {
            self.send_part()?;
        }
        self.wait_for_parts(0)?;
        if let Some(mut upload) = self.multipart.take() {
            let completed = wait(async move {
                let completed = upload.complete().await;
                (upload, completed)
            });
            let (upload, completed) = completed?;
            self.multipart = Some(upload);
            self.check(completed)?;
        }
        Ok(())
    }

    /// Removes the parts that were sent, if possible. Returns why the upload failed; none if the
    /// server isn't the reason.
    pub(crate) fn abandon(self) -> Option<Error> {
        let claim = self.is_conditional.then(|| self.claim());
        if let Some(mut upload) = self.multipart {
            let client = self.client;
            // The first error is the one to report.
            let _ = wait(async move {
                let _ = upload.abort().await;
                if let Some(claim) = claim {
                    let _ = client.delete(&claim).await;
                }
            });
        }
        self.error
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PART_SIZE - self.buffer.len());
        // A buffer that grows by itself would leave freed memory of all sizes behind.
        self.buffer.reserve_exact(PART_SIZE - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() == PART_SIZE {
            self.send_part()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
