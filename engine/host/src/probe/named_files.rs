//! Files that a host's own files name. Only the control node can tell which they are, so a probe is
//! repeated until its answer names no further one.

use std::collections::{BTreeMap, BTreeSet};

use super::ProbeAnswers;

/// What earlier probes of a host have shown to be worth reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedFiles {
    /// etcd's configuration files, where a unit names them through a variable or a relative path.
    pub(super) config_files: BTreeSet<String>,
    /// By the path of each script that stands in for one of etcd's tools: the program that it calls.
    pub(super) wrappers: BTreeMap<String, Option<String>>,
}

impl ProbeAnswers<'_> {
    /// What a probe has to read. If that differs from `asked`, this probe's facts are incomplete.
    pub fn named_files(&self, asked: &NamedFiles) -> NamedFiles {
        let mut named = asked.clone();
        named.config_files.extend(self.units.unread_config_files());
        named.wrappers.extend(self.wrappers.clone());
        named
    }
}
