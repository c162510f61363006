//! Release archives on this machine. `etcd_archive` names a file, a directory or a glob pattern.

use runbook_etcd::releases;
use runbook_etcd::version::Version;
use runbook_text::limited;

use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::request::{FileDigest, Files};

/// The list of checksums that etcd publishes with each release.
const CHECKSUMS: &str = "SHA256SUMS";

/// An archive with a name such as `etcd-v3.5.16-linux-amd64.tar.gz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Archive {
    pub(crate) path: String,
    /// None if it has another name.
    pub(crate) version: Option<Version>,
    /// The processor, such as `amd64`.
    processor: Option<String>,
    is_prerelease: bool,
}

impl Archive {
    fn new(path: String) -> Self {
        let name = path.rsplit('/').next().unwrap_or_default();
        let parts = name
            .strip_prefix("etcd-v")
            .and_then(|rest| rest.strip_suffix(".tar.gz")?.split_once("-linux-"));
        let version = name.strip_prefix("etcd-").and_then(Version::parse);
        let processor = parts.map(|(_, processor)| processor.to_owned());
        let is_prerelease = ["-alpha", "-beta", "-rc"].iter().any(|word| name.contains(word));
        Self { path, version, processor, is_prerelease }
    }

    /// Whether it may be installed although the inventory names neither its version nor its file.
    fn is_default(&self) -> bool {
        !self.is_prerelease && !self.version.is_some_and(releases::is_unknown)
    }

    fn runs_on(&self, arch: &str) -> bool {
        let own = self.processor.as_deref();
        arch.is_empty() || own.is_none_or(|own| own == processor_of(arch))
    }
}

/// The name in etcd's releases for what `uname -m` prints.
fn processor_of(arch: &str) -> &str {
    match arch {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "" => "PROCESSOR",
        other => other,
    }
}

/// The archives at `pattern`. A single file may have any name.
fn all(files: &dyn Files, pattern: &str) -> impl Iterator<Item = Archive> {
    let found = files.matching(pattern).into_iter().map(Archive::new);
    found.filter(move |archive| archive.version.is_some() || archive.path == pattern)
}

/// Those for this kind of processor.
fn usable(files: &dyn Files, pattern: &str, arch: &str) -> Vec<Archive> {
    let found = all(files, pattern);
    let mut found: Vec<_> = found.filter(|archive| archive.runs_on(arch)).collect();
    // The last one is chosen. A release's own name wins over files beside it, such as `.tar.gz.sha256`.
    found.sort_by_key(|archive| {
        (archive.version, !archive.is_prerelease, archive.processor.is_some())
    });
    found
}

/// The versions that a host can get from archives.
pub(crate) fn versions(files: &dyn Files, pattern: &str, arch: &str) -> Vec<Version> {
    let found = usable(files, pattern, arch).into_iter();
    found.filter_map(|archive| archive.version).collect()
}

/// The archive of a version, or the newest release of a minor version that runbook knows.
pub(crate) fn choose(
    files: &dyn Files,
    pattern: &str,
    wanted: Option<&str>,
    arch: &str,
) -> PlanResult<Archive> {
    let mut found = usable(files, pattern, arch);
    let wanted = wanted.and_then(Version::parse);
    let is_wanted = |archive: &Archive| match (wanted, archive.version) {
        (Some(wanted), Some(version)) => version == wanted,
        (None, Some(_)) => archive.is_default() || archive.path == pattern,
        (_, None) => true,
    };
    if let Some(at) = found.iter().rposition(is_wanted) {
        return Ok(found.swap_remove(at));
    }
    let mut others = all(files, pattern).filter(|archive| {
        !archive.runs_on(arch) && (wanted.is_none() || archive.version == wanted)
    });
    Err(PlanErrorKind::NoArchive {
        pattern: pattern.to_owned(),
        version: wanted,
        processor: processor_of(arch).to_owned(),
        found: match others.next() {
            Some(other) => format!(": `{}` is for another processor", other.path),
            None if found.is_empty() => String::new(),
            None if wanted.is_none() => {
                ", only of prereleases or of versions that are newer than this runbook; `etcd_version` can name one".to_owned()
            }
            None => {
                let versions = found.iter().filter_map(|archive| archive.version);
                let versions: Vec<_> = versions.map(|version| version.to_string()).collect();
                format!(", only {}", versions.join(", "))
            }
        },
    }
    .into())
}

/// The digest of an archive. It must be the one in the inventory, or else the one in a list next to
/// the archive.
pub(crate) fn verified_digest(
    files: &dyn Files,
    path: &str,
    from_inventory: Option<&str>,
) -> PlanResult<FileDigest> {
    let error = |detail: String| PlanErrorKind::LocalFile { path: path.to_owned(), detail };
    let digest = files.digest(path).map_err(error)?;
    let (dir, name) = path.rsplit_once('/').unwrap_or((".", path));
    let list = format!("{dir}/{CHECKSUMS}");
    let (expected, place) = match from_inventory {
        Some(sha256) => (Some(sha256.to_owned()), "the inventory".to_owned()),
        None => match files.text(&list) {
            Some(text) => (listed(&text, name), quoted(&list)),
            None if files.exists(&list) => {
                let why = format!("{} can't be read as UTF-8 text", quoted(&list));
                return Err(error(why).into());
            }
            None => (None, quoted(&list)),
        },
    };
    match expected {
        Some(expected) if expected == digest.sha256 => Ok(digest),
        Some(expected) => Err(error(format!(
            "its SHA-256 is {}, but {place} says {}. Download it again",
            digest.sha256,
            quoted(&expected)
        ))
        .into()),
        None => Err(error(format!(
            "its checksum is unknown. Set `etcd_archive_sha256`, or add the release's checksums to {place}"
        ))
        .into()),
    }
}

/// A file's checksum in the output of `sha256sum`.
fn listed(list: &str, name: &str) -> Option<String> {
    let list = limited::decode_lossy(list.as_bytes());
    let mut entries = list.lines().filter_map(|line| line.split_once(char::is_whitespace));
    let is_own = |file: &str| file.trim_start_matches([' ', '*']) == name;
    let (sha256, _) = entries.find(|(_, file)| is_own(file.trim_end()))?;
    Some(sha256.to_ascii_lowercase())
}
