//! Which etcd versions can read a snapshot.

use serde::Serialize;

use crate::small_buckets::SmallBuckets;

/// A minor release of etcd, such as 3.5.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MinorVersion(pub u64, pub u64);

impl MinorVersion {
    /// Reads `3.5`, `3.5.16` or `v3.5.16`.
    pub fn parse(version: &str) -> Option<MinorVersion> {
        let version = version.strip_prefix('v').unwrap_or(version);
        let mut parts = version.split('.');
        let major = parts.next()?.parse().ok()?;
        let minor = parts.next()?.parse().ok()?;
        Some(MinorVersion(major, minor))
    }
}

impl std::fmt::Display for MinorVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl Serialize for MinorVersion {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// What the file's content shows about the etcd version that it needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ServerCompatibility {
    /// The oldest minor release that can read it; `None` if unknown.
    pub least: Option<MinorVersion>,
    /// The field that shows it: `storageVersion`, `clusterVersion` or `term`.
    pub evidence: Option<&'static str>,
}

/// Whether a given etcd version can read the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Compatibility {
    Reads,
    /// The file is from a later release. etcd may start with it (3.4.23 does with a snapshot from
    /// 3.5.30, 3.5.30 with one from 3.6), but doesn't support such a downgrade.
    Downgrade,
    /// The server is more than one minor release ahead: etcd supports upgrades one minor release at
    /// a time.
    SkipsAMinor,
    /// The file doesn't show it.
    Unknown,
}

impl ServerCompatibility {
    pub(crate) fn of(buckets: &SmallBuckets) -> ServerCompatibility {
        let storage = buckets.meta.storage_version.as_deref().and_then(MinorVersion::parse);
        let cluster = buckets.cluster_version.as_deref().and_then(MinorVersion::parse);
        // 3.5 was the first release to store the term.
        let term = buckets.meta.term.map(|_| MinorVersion(3, 5));
        let (least, evidence) =
            [(cluster, "clusterVersion"), (term, "term"), (storage, "storageVersion")]
                .into_iter()
                .filter_map(|(least, evidence)| Some((least?, evidence)))
                .max_by_key(|(least, _)| *least)
                .unzip();
        ServerCompatibility { least, evidence }
    }

    pub fn with(&self, server: MinorVersion) -> Compatibility {
        match self.least {
            None => Compatibility::Unknown,
            Some(least) if server < least => Compatibility::Downgrade,
            Some(least) if server.0 != least.0 || server.1 > least.1 + 1 => {
                Compatibility::SkipsAMinor
            }
            Some(_) => Compatibility::Reads,
        }
    }
}
