//! Asks a member for its snapshot, and chooses how that travels.
//!
//! etcd can't compress its stream. So if the database is large enough and the stream starts slowly,
//! the stream is paused, and `file_copy` fetches the member's database file over SSH, compressed by
//! the host's `zstd` or `gzip`. Clients can go on writing, and the host needs no free space.
//!
//! If that copy can't be proven, the snapshot is taken again through the plain stream, and `-v`
//! says why. That happens if the SSH user can't read the file, or if nothing was written since a
//! compaction at the newest revision. Pods always use the plain stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_client::{Client, StatusResponse};
use runbook_backups::TemporaryFile;
use runbook_model::cluster::HashKv;
use runbook_model::host::MemberSpec;
use runbook_snapshot::StreamDigest;
use tokio::time::timeout;

use super::file_copy::{CopyError, FileCopy, MIN_COPIED_BYTES, ProvenCopy};
use super::part_file::PartFile;
use super::stream::SnapshotStream;
use super::watch::{Danger, Limits};
use super::{CALL_LIMIT, DatabaseFile, SaveError, Shortcuts, TransferProgress};
use crate::etcd::connection::MemberConnection;
use crate::etcd::credentials::Credentials;
use crate::etcd::error::CallError;
use crate::etcd::route::{Forward, Routes, Sharing};

/// A link is slow if this much of the stream, which fits into its first window, doesn't arrive in
/// [`SAMPLE_LIMIT`]. That is about 100 Mbit/s; on a faster link, gzip would soon be the bottleneck.
const SAMPLE_BYTES: usize = 3 << 20;
const SAMPLE_LIMIT: Duration = Duration::from_millis(250);
/// Enough for the largest databases.
const DEFRAGMENTATION_LIMIT: Duration = Duration::from_mins(10);

/// The member that a snapshot is taken from.
pub(super) struct Source<'a, F> {
    pub routes: &'a Routes<F>,
    pub spec: &'a MemberSpec,
    pub credentials: &'a Arc<Credentials>,
    pub sharing: Sharing,
    /// How long the stream may stall.
    pub idle: Duration,
    /// Each open stream has a clone.
    pub streams: Arc<()>,
}

/// A connection, and what the member said on it before its snapshot.
pub(super) struct Contact {
    pub connection: MemberConnection,
    pub status: StatusResponse,
}

impl Contact {
    pub fn revision(&self) -> i64 {
        self.status.header().map_or(0, |header| header.revision())
    }

    pub fn database_size(&self) -> u64 {
        u64::try_from(self.status.db_size()).unwrap_or(0)
    }
}

pub(super) enum Received {
    /// It is in the part file.
    Stream(StreamDigest),
    Copy(Box<ProvenCopy>),
}

enum Delivery {
    /// It is still to be received.
    Stream(Box<SnapshotStream>),
    Copy(Box<ProvenCopy>),
}

impl<F: Forward> Source<'_, F> {
    pub async fn contact(&self) -> Result<Contact, SaveError> {
        let spec = self.spec;
        let credentials = self.credentials;
        let ask_status = |connection: MemberConnection| async move {
            let status = |mut client: Client| async move { client.status().await };
            let status = connection.call("status", CALL_LIMIT, status).await?;
            Ok(Contact { connection, status })
        };
        let contact = match self.sharing {
            Sharing::Shared => {
                let asking = self.routes.reusing(spec, credentials, CALL_LIMIT, ask_status);
                Box::pin(asking).await
            }
            Sharing::Alone => match self.connect_alone().await {
                Ok(connection) => Box::pin(ask_status(connection)).await,
                Err(error) => Err(error),
            },
        };
        contact.map_err(|source| SaveError::Call { member: spec.name.clone(), source })
    }

    pub async fn connect_alone(&self) -> Result<MemberConnection, CallError> {
        let connecting =
            self.routes.connect_as(Sharing::Alone, self.spec, self.credentials, CALL_LIMIT);
        Ok(Box::pin(connecting).await?)
    }

    pub fn has_open_stream(&self) -> bool {
        Arc::strong_count(&self.streams) > 1
    }

    /// Receives the snapshot while the member is watched. Replaces `contact` if it has to be taken again.
    pub async fn receive(
        &self,
        contact: &mut Contact,
        shortcuts: &Shortcuts,
        create: impl Fn() -> Result<PartFile, SaveError>,
        progress: TransferProgress<'_>,
    ) -> Result<(PartFile, Received), SaveError> {
        let mut minds_freezes = true;
        loop {
            let part = create()?;
            part.check_room(contact.database_size())?;
            let reported = u64::try_from(contact.status.db_size_quota()).ok();
            let quota = reported.filter(|quota| *quota > 0).or(shortcuts.quota);
            let limits = Limits { size: contact.database_size(), quota, minds_freezes };
            let receiving = Box::pin(async {
                Ok::<_, SaveError>(match self.deliver(contact, shortcuts).await? {
                    Delivery::Stream(stream) => {
                        Received::Stream(stream.receive(&part, progress).await?)
                    }
                    Delivery::Copy(copy) => Received::Copy(copy),
                })
            });
            let ended = tokio::select! {
                received = receiving => Ok(received?),
                danger = Box::pin(self.watch(limits)) => Err(danger),
            };

            match ended {
                Ok(received) => return Ok((part, received)),
                Err(Danger::NearQuota { growth, quota }) => {
                    let member = self.spec.name.clone();
                    return Err(SaveError::NearQuota { member, growth, quota });
                }
                Err(Danger::Frozen { size }) => {
                    *contact = self.contact_after_freeze().await?;
                    // A member that hasn't shrunk was slow for another reason, and needs its backup most.
                    minds_freezes = contact.database_size() < size;
                }
            }
        }
    }

    async fn contact_after_freeze(&self) -> Result<Contact, SaveError> {
        let began = Instant::now();
        loop {
            match self.contact().await {
                Err(SaveError::Call { source: CallError::Timeout { .. }, .. })
                    if began.elapsed() < DEFRAGMENTATION_LIMIT => {}
                other => return other,
            }
        }
    }

    /// Replaces `contact` if the snapshot has to be taken a second time.
    async fn deliver(
        &self,
        contact: &mut Contact,
        shortcuts: &Shortcuts,
    ) -> Result<Delivery, SaveError> {
        // On a fast link, the whole window may have arrived by the time that the stream is open.
        let sample = contact.connection.receives(SAMPLE_BYTES);
        let stream = self.open(&contact.connection).await?;
        let Some(file) = &shortcuts.file else {
            return Ok(Delivery::Stream(Box::new(stream)));
        };
        let is_small = contact.database_size() < MIN_COPIED_BYTES;
        if is_small || timeout(SAMPLE_LIMIT, sample).await.is_ok() {
            return Ok(Delivery::Stream(Box::new(stream)));
        }

        // Its window would fill the slow link with megabytes that no one reads.
        drop(stream);
        match Box::pin(self.copy(contact, &**file, shortcuts.hash)).await {
            Ok(copy) => return Ok(Delivery::Copy(Box::new(copy))),
            Err(why) => file.report_unused(&why.to_string()),
        }

        // Minutes may have passed, and the member may have restarted.
        *contact = self.contact().await?;
        let stream = self.open(&contact.connection).await?;
        Ok(Delivery::Stream(Box::new(stream)))
    }

    async fn open(&self, connection: &MemberConnection) -> Result<SnapshotStream, SaveError> {
        SnapshotStream::open(connection, self.spec, self.idle, Arc::clone(&self.streams)).await
    }

    async fn copy(
        &self,
        contact: &Contact,
        file: &dyn DatabaseFile,
        earlier_hash: Option<HashKv>,
    ) -> Result<ProvenCopy, CopyError> {
        let wide = &contact.connection;
        let opened = timeout(CALL_LIMIT, self.routes.stream(self.spec, wide.route())).await;
        let opened = opened.ok().flatten().ok_or(CopyError::NoConnection)?;
        let narrow = Box::pin(wide.narrow(opened, self.spec, CALL_LIMIT)).await;
        let connection = &narrow.map_err(|_| CopyError::NoConnection)?;

        let mut stream = self.open(connection).await?;
        let (start, head) = stream.read_head().await?.ok_or(CopyError::OtherStream)?;
        let copy = FileCopy {
            connection,
            spec: self.spec,
            file,
            start: &start,
            head,
            min_revision: contact.revision(),
            earlier_hash,
        };
        copy.take(stream).await
    }
}

/// Brings a member's snapshot into a file without a name, for reading its keys. It may not be verified.
pub(in crate::etcd) async fn temporary_snapshot<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
    idle: Duration,
    shortcuts: Shortcuts,
    progress: TransferProgress<'_>,
) -> Result<TemporaryFile, SaveError> {
    let source = Source {
        routes,
        spec,
        credentials,
        sharing: Sharing::Alone,
        idle,
        streams: Arc::default(),
    };
    let mut contact = source.contact().await?;
    let create = || Ok(PartFile::Temporary(TemporaryFile::create()?));
    let (part, received) = source.receive(&mut contact, &shortcuts, create, progress).await?;
    if let Received::Copy(copy) = received {
        return Ok(copy.file);
    }
    match part {
        PartFile::Temporary(file) => Ok(file),
        PartFile::Named(_) | PartFile::Fetched(_) => {
            unreachable!("it was created as a temporary file")
        }
    }
}
