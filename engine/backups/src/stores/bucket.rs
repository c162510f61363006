//! Backups in a bucket.

use std::collections::HashSet;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use object_store::path::Path as Key;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _};
use runbook_model::backup_name::is_id;

use crate::backup::{MANIFEST, is_written_first};
use crate::bucket_client::{self, BucketClient, wait};
use crate::bucket_error::{bucket_error, has_code, is_bucket_missing, is_taken};
use crate::bucket_settings::is_bucket_name;
use crate::error::BackupError;
use crate::http::Answers;
use crate::provider::Provider;
use crate::upload::Upload;

/// Enough for links to 100,000 backups. Most manifests have a kibibyte.
const MANIFEST_LIMIT: u64 = 16 << 20;
const CONDITIONS_TEST: &str = "conditional-writes";
const DAY_S: i64 = 86_400;

/// A URL such as `s3://BUCKET/PREFIX`. Connects only when it's used.
#[derive(Clone, Debug)]
pub struct Bucket {
    url: PathBuf,
    answers: Answers,
}

impl Bucket {
    pub(crate) fn new(url: PathBuf) -> Self {
        Self { url, answers: Answers::default() }
    }

    pub(crate) const fn answers(&self) -> &Answers {
        &self.answers
    }

    fn run<T: Send + 'static>(
        &self,
        url: &Path,
        doing: &'static str,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, BackupError> {
        run(url, doing, self.answers.counting(work))
    }

    pub(crate) fn url(&self) -> &Path {
        &self.url
    }

    pub(crate) fn prefixes(&self) -> Result<Vec<String>, BackupError> {
        let (client, prefix) = connect(&self.url)?;
        let at = prefix.clone();
        let listing = self
            .run(&self.url, "list", async move { client.list_with_delimiter(Some(&at)).await })?;
        let names = listing.common_prefixes.iter();
        Ok(names.filter_map(|key| Some(key.filename()?.to_owned())).collect())
    }

    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        let url = self.url.join(name);
        let (client, key) = connect(&url)?;
        let found = self.run(&url, "read", async move {
            let Some(found) = unless_missing(client.get(&key).await)? else {
                return Ok(None);
            };
            match found.meta.size {
                ..=MANIFEST_LIMIT => found.bytes().await.map(|bytes| Some(Ok(bytes.to_vec()))),
                size => Ok(Some(Err(size))),
            }
        })?;
        let too_large = |size| {
            let source = io::Error::other(format!("it has {size} bytes"));
            BackupError::file("read", &url, source)
        };
        found.transpose().map_err(too_large)
    }

    pub(crate) fn size(&self, name: &str) -> Result<Option<u64>, BackupError> {
        let url = self.url.join(name);
        let (client, key) = connect(&url)?;
        let found =
            self.run(&url, "read", async move { unless_missing(client.head(&key).await) })?;
        Ok(found.map(|found| found.size))
    }

    /// Without conditions, the name is only looked up first, and another machine could take it in
    /// between.
    pub(crate) fn create<T>(
        &self,
        name: &str,
        is_conditional: bool,
        write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
    ) -> Result<T, BackupError> {
        let url = self.url.join(name);
        let taken = || BackupError::file("write", &url, io::ErrorKind::AlreadyExists.into());
        if !is_conditional && self.size(name)?.is_some() {
            return Err(taken());
        }
        let (client, key) = connect_for(&url, is_conditional)?;
        let mut upload = Upload::new(client, key, is_conditional);
        let result = write(&mut upload).and_then(|written| upload.finish().map(|()| written));
        result.map_err(|error| match upload.abandon() {
            Some(cause) if is_taken(&cause) => taken(),
            Some(cause) if is_conditional && has_code(&cause, "NotImplemented") => {
                self.no_conditions("doesn't support")
            }
            Some(cause) => bucket_error("write", &url, &cause),
            None => BackupError::file("write", &url, error),
        })
    }

    /// Asks the server to create an object that exists. Only that shows whether it would refuse.
    pub(crate) fn check_conditions(&self) -> Result<(), BackupError> {
        let create = || {
            self.create(CONDITIONS_TEST, true, |file| {
                file.write_all(b"runbook tests with this object that nothing can be overwritten\n")
            })
        };
        match create().and_then(|()| create()) {
            Ok(()) => Err(self.no_conditions("ignores")),
            Err(error) if error.is_taken() => Ok(()),
            // Credentials that can't overwrite protect it, too.
            Err(BackupError::Bucket { code: Some(_), .. })
                if self.size(CONDITIONS_TEST).is_ok_and(|size| size.is_some()) =>
            {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn no_conditions(&self, what: &'static str) -> BackupError {
        let url = self.url.clone();
        let Some((provider, _)) = Provider::of(&url) else {
            return BackupError::InvalidUrl(url);
        };
        let header = provider.condition_header();
        BackupError::NoConditions { url, what, header }
    }

    pub(crate) fn leftovers(&self) -> Result<Vec<PathBuf>, BackupError> {
        let (client, prefix) = connect(&self.url)?;
        let at = prefix.clone();
        let objects = self.run(&self.url, "list", async move {
            client.list(Some(&at)).try_collect::<Vec<_>>().await
        })?;
        let name = |key: &Key| {
            let parts: Vec<String> =
                key.prefix_match(&prefix)?.map(|p| p.as_ref().into()).collect();
            Some(parts.join("/"))
        };
        let names: HashSet<String> = objects.iter().filter_map(|o| name(&o.location)).collect();
        let now = Timestamp::now().as_second();
        let is_leftover = |name: &String| {
            name.split_once('/').is_some_and(|(id, file)| {
                let is_complete = names.contains(&format!("{id}/{MANIFEST}"));
                is_id(id) && is_written_first(file) && !is_complete
            })
        };
        let old = objects.iter().filter(|object| now - object.last_modified.timestamp() > DAY_S);
        let old = old.filter_map(|object| name(&object.location));
        Ok(old.filter(is_leftover).map(|name| self.url.join(name)).collect())
    }

    pub(crate) fn remove(&self, url: &Path) -> Result<(), BackupError> {
        let (client, key) = connect(url)?;
        self.run(url, "remove", async move { unless_missing(client.delete(&key).await).map(drop) })
    }
}

/// An object's content as a stream, and its size. Errors of the stream have a [`BackupError`] in them.
pub(crate) fn open_object(url: &Path) -> Result<(impl Read + use<>, u64), BackupError> {
    let (client, key) = connect(url)?;
    let found = run(url, "read", async move { client.get(&key).await })?;
    let size = found.meta.size;
    let object = Object {
        url: url.to_owned(),
        rest: Some(found.into_stream().map_ok(Vec::from).boxed()),
        chunk: io::Cursor::default(),
    };
    Ok((object, size))
}

struct Object {
    url: PathBuf,
    /// None after an error.
    rest: Option<BoxStream<'static, Result<Vec<u8>, Error>>>,
    chunk: io::Cursor<Vec<u8>>,
}

impl Read for Object {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let mut rest =
                self.rest.take().ok_or_else(|| io::Error::other("the download has failed"))?;
            let next = run(&self.url, "read", async move { Ok((rest.try_next().await?, rest)) });
            let (chunk, rest) = next.map_err(io::Error::other)?;
            let Some(chunk) = chunk else {
                self.rest = Some(futures_util::stream::empty().boxed());
                return Ok(0);
            };
            (self.chunk, self.rest) = (io::Cursor::new(chunk), Some(rest));
        }
        self.chunk.read(buffer)
    }
}

fn unless_missing<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        // A missing bucket is an error. Answers to HEAD don't say what is missing.
        Err(error @ Error::NotFound { .. }) if is_bucket_missing(&error) => Err(error),
        Err(Error::NotFound { .. }) => Ok(None),
        found => found.map(Some),
    }
}

/// The client of the URL's bucket, and the rest of the URL.
fn connect(url: &Path) -> Result<(BucketClient, Key), BackupError> {
    connect_for(url, true)
}

fn connect_for(url: &Path, is_conditional: bool) -> Result<(BucketClient, Key), BackupError> {
    let invalid = || BackupError::InvalidUrl(url.to_owned());
    let (provider, text) = Provider::of(url).ok_or_else(invalid)?;
    let (bucket, key) = text.split_once('/').unwrap_or((text, ""));
    let key = Key::parse(key).map_err(|_| invalid())?;
    if !is_bucket_name(bucket) {
        return Err(invalid());
    }
    Ok((bucket_client::of_bucket(provider, bucket, is_conditional, url)?, key))
}

fn run<T: Send + 'static>(
    url: &Path,
    doing: &'static str,
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, BackupError> {
    let done = wait(work).map_err(|source| BackupError::file(doing, url, source))?;
    done.map_err(|error| bucket_error(doing, url, &error))
}
