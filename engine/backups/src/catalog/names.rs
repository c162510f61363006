//! What the names in a store say on their own. A backup's name has its time and its revision, so a
//! listing shows which few manifests are worth reading.

use std::collections::BTreeSet;

use jiff::Timestamp;
use runbook_model::backup_name::{Wanted, is_id};

use crate::manifest::Manifest;

/// Starts the name of a marker: `later-POSITION-BACKUP/marker`. A backup gets one if its clock was so
/// far behind that its own name doesn't show it to be the newest.
const MARKER_PREFIX: &str = "later-";
/// A backup with this many names after its own needs a marker.
pub(crate) const LEAST_WIDTH: usize = 3;

pub(crate) struct Names {
    /// The last name first.
    ids: Vec<String>,
    /// Position and backup, the highest position first.
    markers: Vec<(i64, String)>,
}

impl Names {
    pub(crate) fn new(prefixes: &[String]) -> Self {
        let marker = |prefix: &String| {
            let (position, id) = prefix.strip_prefix(MARKER_PREFIX)?.split_once('-')?;
            Some((position.parse().ok()?, id.to_owned()))
        };
        let ids = BTreeSet::from_iter(prefixes.iter().filter(|name| is_id(name)).cloned());
        let markers = prefixes.iter().filter_map(marker).filter(|(_, id)| ids.contains(id));
        Self {
            markers: BTreeSet::from_iter(markers).into_iter().rev().collect(),
            ids: ids.into_iter().rev().collect(),
        }
    }

    pub(crate) fn all(&self) -> &[String] {
        &self.ids
    }

    /// The names among which the newest backup is: the last ones, and those with later markers.
    pub(crate) fn newest(&self, width: usize) -> BTreeSet<&str> {
        let last = &self.ids[..width.min(self.ids.len())];
        let since = last.last().and_then(|id| time_of(id)).map_or(i64::MIN, Timestamp::as_second);
        let marked = self.markers.iter().take(width).filter(|(position, _)| *position >= since);
        last.iter().chain(marked.map(|(_, id)| id)).map(String::as_str).collect()
    }

    pub(crate) fn fitting<'a>(
        &'a self,
        wanted: &Wanted,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let fits = fits(wanted);
        self.ids.iter().map(String::as_str).filter(move |id| fits(id))
    }

    /// The earlier backups that show best that this one's revision has fallen: the highest of all, and
    /// the last one before the fall.
    pub(crate) fn higher_before(&self, id: &str) -> impl Iterator<Item = &str> {
        let earlier = self.ids.iter().filter(|other| other.as_str() < id);
        let mut higher = earlier.filter(|other| revision_of(other) > revision_of(id));
        let highest = higher.clone().max_by_key(|other| (revision_of(other), *other));
        [highest, higher.next()].into_iter().flatten().map(String::as_str)
    }

    /// The name of the marker that a new backup needs, if any.
    pub(crate) fn new_marker(&self, manifest: &Manifest) -> Option<String> {
        let id = manifest.id();
        let is_hidden = self.ids.get(LEAST_WIDTH - 1).is_some_and(|later| *later > id);
        is_hidden.then(|| marker_of(manifest))
    }

    /// The name of a backup's marker, if it has one.
    pub(crate) fn marker(&self, manifest: &Manifest) -> Option<String> {
        let own = (manifest.position(), manifest.id());
        self.markers.contains(&own).then(|| marker_of(manifest))
    }
}

fn marker_of(manifest: &Manifest) -> String {
    format!("{MARKER_PREFIX}{}-{}/marker", manifest.position(), manifest.id())
}

/// Says whether a backup's name fits. Names sort like times.
pub(crate) fn fits(wanted: &Wanted) -> impl Fn(&str) -> bool + use<> {
    let (until, name) = match wanted {
        Wanted::New | Wanted::Latest | Wanted::KeySource => (None, None),
        Wanted::Until(time) => (Some(time.strftime("%Y-%m-%dT%H-%M-%SZ").to_string()), None),
        Wanted::Id(id) => (None, Some(id.clone())),
    };
    move |id| {
        let is_early =
            |time: &String| id.get(..time.len()).is_some_and(|taken| taken <= time.as_str());
        until.as_ref().is_none_or(is_early) && name.as_ref().is_none_or(|name| name == id)
    }
}

fn time_of(id: &str) -> Option<Timestamp> {
    let (date, time) = id.split_once("Z-r")?.0.split_once('T')?;
    format!("{date}T{}Z", time.replace('-', ":")).parse().ok()
}

pub(crate) fn revision_of(id: &str) -> Option<u64> {
    id.split_once("Z-r")?.1.parse().ok()
}
