//! Reads a file once: one thread computes its hash, another reads the tree.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::compaction::Compaction;
use crate::compatibility::ServerCompatibility;
use crate::content::Content;
use crate::damage::{Damage, DamagePlace, DamageSeverity, Findings};
use crate::digest::{Sha256Sum, StreamDigest, digest};
use crate::fingerprint::Seed;
use crate::freelist::check_freelist;
use crate::hash_kv::{HashKvError, SnapshotHashKv, hash_image};
use crate::image::{
    self, DatabaseImage, MAX_FILE_SIZE, MIN_FILE_SIZE, check_length, has_trailer,
    size_without_trailer,
};
use crate::layout::TRAILER_SIZE;
use crate::live_count::count_live_keys;
use crate::live_keys::LiveKeys;
use crate::records::KeyBucket;
use crate::report::{Database, SnapshotReport, SnapshotVerdict};
use crate::source::ReadAt;
use crate::tree::TreeWalk;

#[derive(Debug, Clone)]
pub struct InspectOptions {
    /// Maximum number of reasons to list. The rest is only counted.
    pub max_reasons: usize,
    /// Whether to compute HashKV at the last revision. It takes two more walks over the keys.
    pub hash_kv: bool,
}

impl Default for InspectOptions {
    fn default() -> InspectOptions {
        InspectOptions { max_reasons: 20, hash_kv: false }
    }
}

/// Why a file could not be read at all.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It could not be opened.
    #[error("cannot open `{}`: {source}", path.display())]
    Open { path: PathBuf, source: io::Error },
    /// A directory, a pipe or a device.
    #[error("`{}` is not a regular file", path.display())]
    NotAFile { path: PathBuf },
    /// Reading failed, or the file shrank while it was read.
    #[error("cannot read the snapshot: {source}")]
    Read {
        #[from]
        source: io::Error,
    },
    /// Larger than any etcd database.
    #[error("the file has {size} bytes, more than the limit of {limit}")]
    TooLarge {
        /// Bytes in the file.
        size: u64,
        /// Maximum size in bytes.
        limit: u64,
    },
}

impl ReadError {
    /// What the operator can do about it.
    pub fn help(&self) -> &'static str {
        match self {
            ReadError::Open { .. } => "check the path, and that you can read the file",
            ReadError::NotAFile { .. } => {
                "pass the file that `backup.etcdrb` or `etcdctl snapshot save` wrote"
            }
            ReadError::Read { .. } => {
                "the disk failed, or another program changed the file: copy it, then try the copy"
            }
            ReadError::TooLarge { .. } => "no etcd database is that large: check the path",
        }
    }
}

/// Reads and checks the file at `path`.
///
/// # Errors
/// If the file can't be read. A damaged file is not an error: the report shows the damage.
pub fn inspect(path: &Path, options: &InspectOptions) -> Result<SnapshotReport, ReadError> {
    inspect_source(&open(path)?, options)
}

/// Opens a regular file. Opening a pipe or device could block or have side effects.
pub(crate) fn open(path: &Path) -> Result<File, ReadError> {
    let open_error = |source| ReadError::Open { path: path.to_owned(), source };
    if !std::fs::metadata(path).map_err(open_error)?.is_file() {
        let path = path.to_owned();
        return Err(ReadError::NotAFile { path });
    }
    File::open(path).map_err(open_error)
}

/// Like [`inspect`], for any source of bytes.
///
/// # Errors
/// If the bytes can't be read.
pub fn inspect_source(
    source: &dyn ReadAt,
    options: &InspectOptions,
) -> Result<SnapshotReport, ReadError> {
    inspect_hashed(source, options, None)
}

/// `hashed` has seen the bytes of `source` as they were written.
pub(crate) fn inspect_hashed(
    source: &dyn ReadAt,
    options: &InspectOptions,
    hashed: Option<&StreamDigest>,
) -> Result<SnapshotReport, ReadError> {
    let size = source.size()?;
    if size > MAX_FILE_SIZE {
        let limit = MAX_FILE_SIZE;
        return Err(ReadError::TooLarge { size, limit });
    }
    let mut findings = Findings::new(options.max_reasons);
    let image = image::open(source, size, &mut findings)?;
    // A digest at the database's end only explains a wrong trailing hash, and costs another pass.
    let is_whole = hashed.is_some_and(StreamDigest::ends_with_own_hash);
    let marks = DigestMarks::new(image.as_ref().filter(|_| !is_whole), size);
    let (sums, database) = std::thread::scope(|scope| {
        let known = hashed.and_then(|hashed| hashed.sums(size, &marks.offsets));
        let hashing =
            scope.spawn(|| known.map_or_else(|| digest(source, size, &marks.offsets), Ok));
        let database =
            image.as_ref().map(|image| read_database(image, options, &mut findings)).transpose();
        // INVARIANT: the hashing thread doesn't panic; if it did, the panic would continue here.
        let sums = hashing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        (sums, database)
    });
    let (sums, file_sum) = sums?;
    let database = database?;
    if let Some(image) = &image {
        check_length(image, size, &mut findings);
    }
    marks.check_trailer(source, size, &sums, &mut findings)?;
    Ok(SnapshotReport {
        verdict: verdict(&mut findings),
        unlisted_reasons: findings.unlisted,
        size,
        sha256: hex::encode(file_sum),
        image_sha256: hex::encode(marks.image_sum(&sums).unwrap_or(file_sum)),
        database,
    })
}

/// Offsets up to which digests are needed.
struct DigestMarks {
    /// Sorted.
    offsets: Vec<u64>,
    /// Where the trailing hash starts.
    trailer: Option<u64>,
    /// Where the database ends, according to its meta page.
    high_water: Option<u64>,
}

impl DigestMarks {
    fn new(image: Option<&DatabaseImage<'_>>, size: u64) -> DigestMarks {
        let trailer =
            (has_trailer(size) && size >= MIN_FILE_SIZE).then(|| size_without_trailer(size));
        let high_water = image
            .and_then(DatabaseImage::high_water)
            .filter(|end| size.checked_sub(TRAILER_SIZE).is_some_and(|limit| *end <= limit));
        let mut offsets: Vec<u64> = [trailer, high_water].into_iter().flatten().collect();
        offsets.sort_unstable();
        DigestMarks { offsets, trailer, high_water }
    }

    fn sum_at(&self, sums: &[Sha256Sum], mark: Option<u64>) -> Option<Sha256Sum> {
        let index = self.offsets.iter().position(|at| Some(*at) == mark)?;
        sums.get(index).copied()
    }

    fn image_sum(&self, sums: &[Sha256Sum]) -> Option<Sha256Sum> {
        self.sum_at(sums, self.trailer)
    }

    /// If the hash matches at an earlier offset, bytes were appended.
    fn check_trailer(
        &self,
        source: &dyn ReadAt,
        size: u64,
        sums: &[Sha256Sum],
        findings: &mut Findings,
    ) -> io::Result<()> {
        let matches = |mark: Option<u64>| match (mark, self.sum_at(sums, mark)) {
            (Some(mark), Some(sum)) => {
                let mut stored = Sha256Sum::default();
                source.read_exact_at(&mut stored, mark)?;
                io::Result::Ok(Some(stored == sum))
            }
            _ => Ok(None),
        };
        if matches(self.trailer)? == Some(true) {
            return Ok(());
        }
        if let (Some(true), Some(end)) = (matches(self.high_water)?, self.high_water) {
            let extra = size - end - TRAILER_SIZE;
            findings.add(Damage::Appended { extra }, place_at(end + TRAILER_SIZE));
        } else if let Some(mark) = self.trailer {
            findings.add(Damage::Trailer, place_at(mark));
        }
        Ok(())
    }
}

fn place_at(offset: u64) -> DamagePlace {
    DamagePlace { offset: Some(offset), ..DamagePlace::default() }
}

/// Walks the tree, then runs the checks that need the whole tree.
fn read_database(
    image: &DatabaseImage<'_>,
    options: &InspectOptions,
    findings: &mut Findings,
) -> io::Result<Database> {
    let seed = Seed::default();
    let compaction = Compaction::read(image)?;
    let key_bucket = KeyBucket::new(LiveKeys::sample(), compaction.revision(), seed);
    let mut content = Content::new(key_bucket);
    let mut used = TreeWalk::new(image, &mut content, findings).run()?;
    // Everything below a damaged page would be reported as missing.
    if findings.worst() < Some(DamageSeverity::Invalid) {
        check_freelist(image, &mut used, findings)?;
        content.report_missing_buckets(findings);
    }
    let is_sound = findings.worst() < Some(DamageSeverity::Invalid);
    let trusts_records = is_sound && compaction.is_finished();
    let total_key_36 = match content.key_bucket.live.total(trusts_records) {
        Some(total) => total,
        None => count_live_keys(image, seed, LiveKeys::exact())?,
    };
    let mut database = database_report(image, content, total_key_36, used.count());
    if options.hash_kv && is_sound {
        database.hash_kv = last_hash_kv(image, &database)?;
    }
    Ok(database)
}

/// HashKV at the last revision.
fn last_hash_kv(
    image: &DatabaseImage<'_>,
    database: &Database,
) -> io::Result<Option<SnapshotHashKv>> {
    let compact_revision = database.compact_revision;
    // A server without records after its compaction continues from that revision.
    let revision = database.revision.max(compact_revision);
    match hash_image(image, revision, compact_revision) {
        Ok(hash) => Ok(Some(SnapshotHashKv { hash, revision, compact_revision })),
        Err(HashKvError::Read(ReadError::Read { source })) => Err(source),
        // INVARIANT: the last revision is in the file's history, and the walk found no damage.
        Err(_) => Ok(None),
    }
}

/// `used` is the number of used pages.
fn database_report(
    image: &DatabaseImage<'_>,
    content: Content,
    total_key_36: u64,
    used: u64,
) -> Database {
    let buckets = content.small_buckets;
    Database {
        hash: content.crc,
        revision: content.key_bucket.revision,
        total_key: content.total_key,
        total_key_36,
        total_size: image.high_water().unwrap_or(u64::MAX),
        version: buckets.meta.storage_version.clone().unwrap_or_default(),
        page_size: image.meta.page_size,
        pages: image.meta.pages,
        free_pages: image.meta.pages.saturating_sub(used),
        txid: image.meta.txid,
        compact_revision: buckets.meta.compact_revision(),
        server_fit: ServerCompatibility::of(&buckets),
        meta: buckets.meta,
        encrypted_values: content.key_bucket.encryption.summary(),
        keys: content.key_bucket.statistics,
        members: buckets.members,
        members_removed: buckets.removed,
        cluster_version: buckets.cluster_version,
        downgrade: buckets.downgrade,
        auth: buckets.auth,
        leases: buckets.leases,
        alarms: buckets.alarms,
        buckets: content.buckets,
        hash_kv: None,
    }
}

/// The most serious problem decides.
fn verdict(findings: &mut Findings) -> SnapshotVerdict {
    let mut reasons = std::mem::take(&mut findings.reasons);
    reasons.sort_by_key(|reason| std::cmp::Reverse(reason.damage.severity()));
    match findings.worst() {
        None => SnapshotVerdict::Valid,
        Some(DamageSeverity::Suspect) => SnapshotVerdict::Suspect { reasons },
        Some(DamageSeverity::Hashless) => SnapshotVerdict::NoTrailingHash { reasons },
        Some(DamageSeverity::Invalid) => SnapshotVerdict::Invalid { reasons },
    }
}
