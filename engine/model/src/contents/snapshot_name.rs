//! Where a snapshot comes from, as operators and plans write it. Only this module parses that text.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::backup_name::{PendingBackup, Wanted, has_pattern, is_id, is_url};

const REVISION_MARK: &str = "/revision=";

/// It is stored and shown as the text that it was made from.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct SnapshotName {
    /// It comes first and decides the other fields, so names sort like their texts.
    text: String,
    /// Where the text ends without the revision.
    end: usize,
    revision: Option<i64>,
    location: Location,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// A backup that the cluster's store has yet to choose.
    Store(Wanted),
    /// It looks like a time, but isn't one, or has no time zone.
    InvalidTime,
    /// See [`PendingBackup`].
    Pending,
    Bucket,
    Host(HostPath),
    /// A file or a directory on this machine. The path may continue into an archive.
    Local,
}

impl SnapshotName {
    /// For what an operator has typed: an existing file wins over a time or a host of the same name.
    pub fn from_typed(text: &str, exists: impl Fn(&str) -> bool) -> Self {
        let name = Self::from(text);
        let is_local = match &name.location {
            Location::Store(Wanted::Until(_)) | Location::InvalidTime => exists(text),
            Location::Host(file) => exists(&format!("{}:", file.host)),
            Location::Store(_) | Location::Pending | Location::Bucket | Location::Local => false,
        };
        if is_local { format!("./{text}").into() } else { name }
    }

    pub const fn location(&self) -> &Location {
        &self.location
    }

    pub const fn on_host(&self) -> Option<&HostPath> {
        if let Location::Host(file) = &self.location { Some(file) } else { None }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The text without the revision.
    pub fn original(&self) -> &str {
        &self.text[..self.end]
    }

    pub fn earlier(&self) -> Option<EarlierRevision<'_>> {
        Some(EarlierRevision { snapshot: self.original(), revision: self.revision? })
    }
}

impl From<String> for SnapshotName {
    fn from(text: String) -> Self {
        let cut = text.rsplit_once(REVISION_MARK);
        let cut =
            cut.and_then(|(original, revision)| Some((original, Some(revision.parse().ok()?))));
        let (original, revision) = cut.unwrap_or((&text, None));
        Self { end: original.len(), revision, location: locate(original, revision.is_none()), text }
    }
}

/// A store chooses a backup before a revision is added to its path.
fn locate(text: &str, may_be_in_store: bool) -> Location {
    if let Some(location) = in_store(text).filter(|_| may_be_in_store) {
        location
    } else if PendingBackup::parse(Path::new(text)).is_some() {
        Location::Pending
    } else if is_url(Path::new(text)) {
        Location::Bucket
    } else {
        HostPath::parse(text).map_or(Location::Local, Location::Host)
    }
}

fn in_store(text: &str) -> Option<Location> {
    let wanted = match text {
        "new" => Wanted::New,
        "latest" => Wanted::Latest,
        _ if is_id(text) => Wanted::Id(text.to_owned()),
        _ if !has_pattern(text.get(..11)?, "0000-00-00T") => return None,
        _ => {
            let Ok(time) = text.parse() else {
                // Scripts name their files `$(date -Iseconds).db`.
                let is_only_time = text.chars().all(|c| c.is_ascii_digit() || "T:.+-Z".contains(c));
                return is_only_time.then_some(Location::InvalidTime);
            };
            Wanted::Until(time)
        }
    };
    Some(Location::Store(wanted))
}

impl From<&str> for SnapshotName {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<SnapshotName> for String {
    fn from(name: SnapshotName) -> Self {
        name.text
    }
}

impl Deref for SnapshotName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl Borrow<str> for SnapshotName {
    fn borrow(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

/// A snapshot as it was at a revision. No such file exists: plans call it `SNAPSHOT/revision=N`, and
/// whoever reads it cuts a temporary copy there, which always has the same bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierRevision<'a> {
    pub snapshot: &'a str,
    pub revision: i64,
}

impl fmt::Display for EarlierRevision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{REVISION_MARK}{}", self.snapshot, self.revision)
    }
}

/// A file or directory on a host, as scp names it: `etcd1:/backup/x.db`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPath {
    /// A name or an address.
    pub host: String,
    /// An absolute path.
    pub path: String,
}

impl HostPath {
    fn parse(text: &str) -> Option<Self> {
        let (start, path) = text.split_at(text.find('/')?);
        let host = start.strip_suffix(':')?;
        (!host.is_empty() && !path.starts_with("//"))
            .then(|| Self { host: host.to_owned(), path: path.to_owned() })
    }
}

impl fmt::Display for HostPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_text_has_one_meaning_and_is_stored_unchanged() {
        for (text, location) in [
            ("latest", "Store(Latest"),
            ("2026-12-17T10:00Z", "Store(Until"),
            ("2026-12-17T10-00-00Z-r7", "Store(Id"),
            ("2026-12-17T10:00", "InvalidTime"),
            ("2026-13-17T10:00Z", "InvalidTime"),
            ("2026-12-17T10:00:00+00:00.db", "Local"),
            ("2026-12-17T10-00-00Z-r7/snapshot.db.zst", "Local"),
            ("./latest", "Local"),
            ("/2026-12-17T10:00Z", "Local"),
            ("日本語日本語日本語.db", "Local"),
            ("[::1]:/a:b/revision=07", "Host"),
            ("s3://bucket/x", "Bucket"),
            ("s3://bucket/run=1", "Pending"),
        ] {
            let name: SnapshotName = serde_json::from_value(text.into()).unwrap();
            assert!(format!("{:?}", name.location()).starts_with(location), "{text}");
            assert_eq!(serde_json::to_value(name).unwrap(), text);
        }
    }

    #[test]
    fn a_file_wins_over_a_time_but_not_over_a_word() {
        let typed = |text| SnapshotName::from_typed(text, |_| true);
        assert_eq!(typed("2026-12-17T10:00:00+00:00").location(), &Location::Local);
        assert_eq!(typed("latest").location(), &Location::Store(Wanted::Latest));
    }
}
