//! Everything that can be wrong with a snapshot, and where it was found.

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use crate::layout::{MetaFault, PageKind};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    #[error("the file is empty")]
    Empty,
    /// Too few bytes for two meta pages.
    #[error("the file has {size} bytes, too few for a database")]
    TooSmall {
        /// Bytes in the file.
        size: u64,
    },
    /// A whole number of sectors: a copied database file, or a snapshot without its trailer.
    #[error("the file ends without the SHA-256 that `etcdctl snapshot save` appends: {}", describe_unhashed(*.streamed))]
    MissingTrailer {
        /// Whether the meta pages are those of a snapshot.
        streamed: bool,
    },
    /// The last 32 bytes are not the SHA-256 of the rest.
    #[error("the trailing SHA-256 does not match the content")]
    Trailer,
    #[error("{extra} bytes were appended to a complete snapshot")]
    Appended {
        /// Number of extra bytes.
        extra: u64,
    },
    /// Not the length of a snapshot or a database.
    #[error("the file has {size} bytes, but its meta page calls for {expected}")]
    Length {
        /// Bytes in the file.
        size: u64,
        /// The size of a snapshot with that many pages, including the trailer.
        expected: u64,
    },
    /// The file ends before its high-water mark.
    #[error("the file is truncated: it has {present} of {pages} pages")]
    Short {
        /// Pages according to the meta page.
        pages: u64,
        /// Complete pages in the file.
        present: u64,
    },
    /// Bytes between the high-water mark and the end.
    #[error("{bytes} extra bytes follow the last page in use")]
    Slack { bytes: u64 },
    #[error("meta page {index} is not valid: {fault}")]
    Meta {
        /// 0 or 1.
        index: u64,
        fault: MetaFault,
    },
    #[error("neither meta page is valid: the tree cannot be found")]
    NoMeta,
    /// Both meta pages are valid, but a streamed snapshot has different ones.
    #[error(
        "the meta pages are not those of a streamed snapshot (transactions {first} and {second})"
    )]
    MetaPair {
        /// Transaction of meta page 0.
        first: u64,
        /// Transaction of meta page 1.
        second: u64,
    },
    /// A page number at or above the high-water mark, or below 2.
    #[error("page {page} is referenced but outside the database of {pages} pages")]
    OutOfRange {
        page: u64,
        /// The high-water mark.
        pages: u64,
    },
    #[error("page {page} is used twice")]
    UsedTwice { page: u64 },
    #[error("page {page} is neither in use nor free")]
    Unreachable { page: u64 },
    #[error("page {page} is in use and on the freelist")]
    FreedInUse { page: u64 },
    /// The header has another page's number.
    #[error("page {page} is labeled as page {label}")]
    PageId {
        /// Where the page is.
        page: u64,
        /// The number in its header.
        label: u64,
    },
    /// A page has an unknown or unexpected type.
    #[error("page {page} has flags {flags:#x} where {expected} is expected")]
    PageFlags {
        page: u64,
        flags: u16,
        /// The expected page types, in words.
        expected: &'static str,
    },
    /// The overflow count doesn't match the content or the file size.
    #[error(
        "page {page} claims {overflow} overflow pages, which doesn't match its content or the file's size"
    )]
    Overflow { page: u64, overflow: u32 },
    /// There are more elements than fit, or none where some are required.
    #[error("page {page} claims {count} elements, which is impossible")]
    Count { page: u64, count: u16 },
    /// A key or value is not where bbolt puts it, or reaches past its page.
    #[error("element {element} of {kind:?} page {page} is in the wrong place")]
    Element { page: u64, kind: PageKind, element: u16 },
    /// Keys are not in strictly ascending order.
    #[error("element {element} of page {page} is out of key order")]
    Order { page: u64, element: u16 },
    #[error("the tree is deeper than {limit} pages")]
    Depth { limit: usize },
    /// The freelist's numbers are out of order or range.
    #[error("the freelist on page {page} is not valid")]
    Freelist { page: u64 },
    /// A top-level entry is not a bucket.
    #[error("`{name}` is not a bucket")]
    NotABucket { name: String },
    /// A nested bucket, or unknown element flags.
    #[error("an entry is marked as a bucket or has unknown flags ({flags:#x})")]
    ElementFlags { flags: u32 },
    /// A bucket's root page or its inline page is not valid.
    #[error("the bucket's header is not valid")]
    BucketHeader,
    #[error("the bucket's sequence is {sequence}, which etcd never sets")]
    Sequence { sequence: u64 },
    /// A bucket that every etcd creates is missing.
    #[error("there is no bucket `{name}`")]
    MissingBucket { name: &'static str },
    #[error("no known etcd version has a bucket `{name}`")]
    UnknownBucket { name: String },
    /// A key in bucket `key` is not a revision.
    #[error("a key is not a revision")]
    RevisionKey,
    /// A value in bucket `key` is not a valid `mvccpb.KeyValue`, or contradicts its revision.
    #[error("the record is not valid: {what}")]
    Record { what: &'static str },
    /// An entry in another bucket that etcd can't read.
    #[error("the entry is not valid: {what}")]
    Entry { what: &'static str },
    /// An entry that no known etcd version writes there.
    #[error("no known etcd version has an entry `{name}` here")]
    UnknownEntry { name: String },
    #[error("the file's SHA-256 is `{found}`, not `{expected}`")]
    Digest {
        /// In hex.
        expected: String,
        /// In hex.
        found: String,
    },
}

fn describe_unhashed(streamed: bool) -> &'static str {
    if streamed { "a truncated snapshot" } else { "a copied database file" }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DamageSeverity {
    /// A warning: the content is intact.
    Suspect,
    /// Only the trailing hash is missing.
    Hashless,
    /// Must not be restored.
    Invalid,
}

impl Damage {
    /// A stable name for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Damage::Empty => "empty",
            Damage::TooSmall { .. } => "too-small",
            Damage::MissingTrailer { .. } => "missing-trailer",
            Damage::Trailer => "trailer",
            Damage::Appended { .. } => "appended",
            Damage::Length { .. } => "length",
            Damage::Short { .. } => "short",
            Damage::Slack { .. } => "slack",
            Damage::Meta { .. } => "meta",
            Damage::NoMeta => "no-meta",
            Damage::MetaPair { .. } => "meta-pair",
            Damage::OutOfRange { .. } => "page-out-of-range",
            Damage::UsedTwice { .. } => "page-used-twice",
            Damage::Unreachable { .. } => "page-unreachable",
            Damage::FreedInUse { .. } => "page-freed-in-use",
            Damage::PageId { .. } => "page-id",
            Damage::PageFlags { .. } => "page-flags",
            Damage::Overflow { .. } => "page-overflow",
            Damage::Count { .. } => "page-count",
            Damage::Element { .. } => "element",
            Damage::Order { .. } => "key-order",
            Damage::Depth { .. } => "depth",
            Damage::Freelist { .. } => "freelist",
            Damage::NotABucket { .. } => "not-a-bucket",
            Damage::ElementFlags { .. } => "element-flags",
            Damage::BucketHeader => "bucket-header",
            Damage::Sequence { .. } => "bucket-sequence",
            Damage::MissingBucket { .. } => "missing-bucket",
            Damage::UnknownBucket { .. } => "unknown-bucket",
            Damage::RevisionKey => "revision-key",
            Damage::Record { .. } => "record",
            Damage::Entry { .. } => "entry",
            Damage::UnknownEntry { .. } => "unknown-entry",
            Damage::Digest { .. } => "digest",
        }
    }

    pub fn severity(&self) -> DamageSeverity {
        match self {
            Damage::MissingTrailer { .. } => DamageSeverity::Hashless,
            Damage::Slack { .. }
            | Damage::Meta { .. }
            | Damage::MetaPair { .. }
            | Damage::Sequence { .. }
            | Damage::UnknownBucket { .. }
            | Damage::UnknownEntry { .. } => DamageSeverity::Suspect,
            // etcd creates the other buckets again. tests/lab/scenarios/buckets lets it decide.
            Damage::MissingBucket { name } if !matches!(*name, "key" | "meta") => {
                DamageSeverity::Suspect
            }
            _ => DamageSeverity::Invalid,
        }
    }
}

/// Where in the file the damage is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct DamagePlace {
    /// Byte offset in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<u64>,
    /// The bucket's name, with unusual bytes escaped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
}

impl std::fmt::Display for DamagePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut separator = "";
        if let Some(bucket) = &self.bucket {
            write!(f, "bucket `{bucket}`")?;
            separator = ", ";
        }
        if let Some(page) = self.page {
            write!(f, "{separator}page {page}")?;
            separator = ", ";
        }
        if let Some(offset) = self.offset {
            write!(f, "{separator}byte {offset}")?;
        }
        Ok(())
    }
}

/// Damage and its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocatedDamage {
    pub damage: Damage,
    pub place: DamagePlace,
}

impl std::fmt::Display for LocatedDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let place = self.place.to_string();
        if place.is_empty() {
            write!(f, "{}", self.damage)
        } else {
            write!(f, "{} ({place})", self.damage)
        }
    }
}

impl Serialize for LocatedDamage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut reason = serializer.serialize_struct("LocatedDamage", 4)?;
        reason.serialize_field("code", self.damage.code())?;
        reason.serialize_field("severity", &self.damage.severity())?;
        reason.serialize_field("what", &self.damage.to_string())?;
        reason.serialize_field("where", &self.place)?;
        reason.end()
    }
}

/// Collects damage up to a limit; the rest is only counted.
#[derive(Debug)]
pub(crate) struct Findings {
    pub(crate) reasons: Vec<LocatedDamage>,
    pub(crate) unlisted: u64,
    limit: usize,
    worst: Option<DamageSeverity>,
}

impl Findings {
    pub(crate) fn new(limit: usize) -> Findings {
        Findings { reasons: Vec::new(), unlisted: 0, limit, worst: None }
    }

    pub(crate) fn add(&mut self, damage: Damage, place: DamagePlace) {
        let severity = damage.severity();
        // List anything worse than before, even if warnings have already reached the limit.
        let is_worse = self.worst < Some(severity);
        self.worst = self.worst.max(Some(severity));
        if self.reasons.len() < self.limit || is_worse {
            self.reasons.push(LocatedDamage { damage, place });
        } else {
            self.unlisted += 1;
        }
    }

    pub(crate) fn worst(&self) -> Option<DamageSeverity> {
        self.worst
    }
}

/// Escapes a name, and truncates it to 64 bytes.
pub(crate) fn printable(name: &[u8]) -> String {
    let shown = &name[..name.len().min(64)];
    let mut text = shown.escape_ascii().to_string();
    if shown.len() < name.len() {
        text.push('…');
    }
    text
}
