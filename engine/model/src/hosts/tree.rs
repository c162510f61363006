//! A directory together with everything in it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::action::AccessChange;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum TreeChange {
    /// The host keeps the tree for the undo.
    Remove,
    /// The host keeps nothing.
    RemoveWithoutUndo,
    /// The host keeps a list of the old modes and owners for the undo.
    SetAccess(AccessChange),
    /// Takes back what the step has done to the tree.
    PutBack,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeFacts {
    /// Without symbolic links, and without what is mounted within.
    pub entries: Vec<AlikeEntries>,
    /// It has a member's database or log, or is within the directory that has them.
    pub has_etcd_data: bool,
    pub has_mount: bool,
    /// The disk space that it takes.
    #[serde(default)]
    pub bytes: u64,
}

/// Files or directories with the same mode, owner and group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlikeEntries {
    pub count: u64,
    pub is_dir: bool,
    pub mode: u32,
    /// The name and the number.
    pub owner: [String; 2],
    pub group: [String; 2],
}

impl AlikeEntries {
    pub fn differ_from(&self, wanted: &AccessChange) -> bool {
        let mode = if self.is_dir { wanted.for_directories().mode } else { wanted.mode };
        mode.is_some_and(|mode| mode != self.mode)
            || wanted.owner.as_ref().is_some_and(|owner| !self.owner.contains(owner))
            || wanted.group.as_ref().is_some_and(|group| !self.group.contains(group))
    }
}

impl AccessChange {
    /// What the directories of a tree get: whoever may read one may also enter it.
    #[must_use]
    pub fn for_directories(&self) -> Self {
        Self { mode: self.mode.map(|mode| mode | ((mode & 0o444) >> 2)), ..self.clone() }
    }
}

/// Whether a path is the directory or lies below it.
pub fn is_within(path: &str, dir: &str) -> bool {
    Path::new(path).starts_with(dir)
}

/// The keys that are [within](is_within) `dir`, in order. It doesn't go through the others.
pub fn paths_within<T>(known: &BTreeMap<String, T>, dir: &str) -> Vec<String> {
    let plain: PathBuf = Path::new(dir).components().collect();
    let plain = plain.to_string_lossy();
    // A path from etcd's settings may spell the directory in another way.
    let slashes = plain.match_indices('/');
    let others = slashes.flat_map(|(at, _)| ["/", "./"].map(|more| [&plain[..=at], more].concat()));
    let mut found = BTreeSet::new();
    for start in others.chain([plain.to_string()]) {
        let later = known.range(start.clone()..).map(|(path, _)| path);
        let candidates = later.take_while(|path| path.starts_with(&start));
        found.extend(candidates.filter(|path| is_within(path, dir)));
    }
    found.into_iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_paths_within_a_directory_however_they_are_spelled() {
        let paths = [
            "/", "//a/b/c", "/a", "/a/./b", "/a//b/c", "/a//c", "/a/b", "/a/b-c", "/a/b/c", "/a/bc",
        ];
        let known: BTreeMap<_, _> = paths.iter().map(|path| ((*path).to_owned(), ())).collect();
        for dir in paths.into_iter().chain(["/a/b/"]) {
            let expected = known.keys().filter(|path| is_within(path, dir));
            assert_eq!(paths_within(&known, dir), expected.cloned().collect::<Vec<_>>(), "{dir}");
        }
    }

    #[test]
    fn directories_stay_open_and_owners_can_be_numbers() {
        let wanted = AccessChange { mode: Some(0o640), owner: Some("7".to_owned()), group: None };
        for (is_dir, mode, differs) in
            [(true, 0o750, false), (true, 0o640, true), (false, 0o640, false), (false, 0o750, true)]
        {
            let owner = ["app", "7"].map(str::to_owned);
            let entries = AlikeEntries { is_dir, mode, owner, ..AlikeEntries::default() };
            assert_eq!(entries.differ_from(&wanted), differs);
        }
    }
}
