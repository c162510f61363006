//! Why a path doesn't lead to exactly one snapshot.

use std::path::{Path, PathBuf};

use super::MAX_LISTED;

/// A file that is a snapshot, or may hold one.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The path that chooses it.
    pub path: PathBuf,
    /// The file's time, or empty if it has none.
    pub modified: String,
    /// The revision, or why it can't be read.
    pub revision: Result<i64, String>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum SearchError {
    #[error("`{}` has several files that may be the snapshot:\n{}", shown(path), table(candidates, *unread))]
    Several {
        path: PathBuf,
        candidates: Vec<Candidate>,
        /// The number of older files that weren't opened.
        unread: usize,
    },
    #[error("`{}` holds no snapshot: {}", shown(path), contents(examples, *files))]
    NoSnapshot { path: PathBuf, files: usize, examples: Vec<PathBuf> },
    #[error("there is no snapshot `{}`", shown(.0))]
    Missing(PathBuf),
    #[error("`{}` isn't a valid snapshot: it is {what}", shown(path))]
    OtherFormat { path: PathBuf, what: &'static str },
    #[error("the snapshot may be in `{}`, but that is {what}", shown(path))]
    Sealed { path: PathBuf, what: &'static str },
    #[error("`{}` has more than {limit} files", shown(path))]
    TooManyFiles { path: PathBuf, limit: usize },
}

impl SearchError {
    pub const fn help(&self) -> &'static str {
        match self {
            Self::Several { .. } => "choose one, and pass its whole path as it is listed",
            Self::NoSnapshot { .. } | Self::OtherFormat { .. } => {
                "name a file from `etcdctl snapshot save`, a copy of a data directory, or an archive that holds either"
            }
            Self::Sealed { .. } => "then name the file that comes out",
            Self::Missing(_) => {
                "name only the directory or the archive to see which snapshots it has"
            }
            Self::TooManyFiles { .. } => "continue the path to the snapshot, or to its directory",
        }
    }
}

/// A name in an archive must not add lines to a list.
fn shown(path: &Path) -> String {
    path.display().to_string().replace('\n', "\\n")
}

fn table(candidates: &[Candidate], unread: usize) -> String {
    let describe = |candidate: &Candidate| {
        let facts = match &candidate.revision {
            Ok(revision) => format!("revision {revision}, modified {}", candidate.modified),
            Err(why) => why.replace('\n', "\\n"),
        };
        format!("{}\n    {facts}", shown(&candidate.path))
    };
    let mut lines: Vec<_> = candidates.iter().take(MAX_LISTED).map(describe).collect();
    let more = unread + candidates.len() - lines.len();
    lines.extend((more > 0).then(|| format!("and {more} more, none of them newer")));
    lines.join("\n")
}

fn contents(examples: &[PathBuf], files: usize) -> String {
    let names: Vec<_> = examples.iter().map(|name| format!("`{}`", shown(name))).collect();
    match files - names.len() {
        _ if files == 0 => "it has no files".to_owned(),
        0 => format!("it has only {}", names.join(", ")),
        more => format!("it has {}, and {more} more", names.join(", ")),
    }
}
