//! Decides which backups `prune` removes.
//!
//! 1. It only thins the backups of this cluster's machines, and of those that they have replaced.
//! 2. The last backup of each timeline stays for the longest period of the rules. If the cluster is
//!    shown to have lost some of its data, it stays until a restore.
//! 3. A second `prune` removes nothing more.
//! 4. The cluster's backups that stay are still recognized as its own.
//!
//! Only a restore ends the protection after a loss. The operator may have emptied the cluster on
//! purpose, replaced the corrupt member or run `restore-keys`, but none of that proves that all
//! data is back. If the last good backup is corrupt itself, the newest intact one before it stays,
//! too. So does a backup with a higher revision than the latest, unless a restore explains the
//! drop.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use jiff::Timestamp;
use runbook_model::backup_name::Wanted;
use runbook_model::units::day;

use crate::backup::{Backup, Doubt, Unusable};
use crate::backups::Backups;
use crate::error::BackupError;
use crate::history::Relation;
use crate::history::lines::Line;
use crate::history::timeline::Timeline;
use crate::keep_rules::KeepRules;
use crate::listing::Listing;

/// What [`Backups::prune`] does.
#[derive(Clone, Debug, Default)]
pub struct Pruned {
    pub kept: Vec<Backup>,
    pub removed: Vec<Backup>,
    /// The names of backups that no rule keeps, each with the reason why it stays.
    pub spared: Vec<(String, String)>,
    /// The timelines of other machines, each with their addresses.
    pub untouched: Vec<(String, Vec<String>)>,
    /// The backups that stay because they can't be read.
    pub unusable: Vec<Unusable>,
    /// Files of runs that were killed while they saved a backup.
    pub leftovers: Vec<PathBuf>,
}

impl Backups {
    /// Removes the backups that no rule keeps. The newest undamaged one always stays, and so does
    /// everything that isn't a complete backup. Changes nothing if `is_dry`.
    ///
    /// # Errors
    /// If the store can't be used, or the clock is wrong.
    pub fn prune(
        &self,
        rules: &KeepRules,
        now: Timestamp,
        is_dry: bool,
    ) -> Result<Pruned, BackupError> {
        let listing = self.list_for_removal()?;
        listing.check_decided(self.store())?;
        if listing.backups.is_empty() {
            return Ok(Pruned { unusable: listing.unusable, ..Pruned::default() });
        }
        if let Some(future) = listing.backups.iter().find(|b| b.manifest.taken_at() > Some(now)) {
            return Err(BackupError::FromFuture { id: future.id.clone() });
        }
        let own: Vec<_> =
            listing.backups.iter().filter(|b| listing.is_of_these_machines(b)).collect();
        let times = kept_times(&own, &listing, rules);
        let unwanted =
            own.iter().filter(|b| b.manifest.taken_at().is_some_and(|time| !times.contains(&time)));
        let mut going: BTreeSet<&str> = unwanted.map(|backup| &*backup.id).collect();
        if !going.is_empty() {
            going.remove(&*self.choose(&Wanted::Latest, now)?.backup.id);
        }
        let mut spared = BTreeMap::new();
        if !going.is_empty() && !rules.discards_data {
            spared = self.spared_backups(&listing, &own, &going, rules)?;
            spared.retain(|id, _| going.remove(id.as_str()));
            for id in self.connecting_backups(&listing, &going) {
                going.remove(id);
                let why = "it shows that the backups of replaced machines are this cluster's";
                spared.insert(id.to_owned(), why.to_owned());
            }
        }
        let (removed, kept) = listing.backups.iter().cloned().partition(|b| going.contains(&*b.id));
        let others =
            listing.timelines().into_iter().filter(|t| !listing.is_of_these_machines(t.last()));
        let pruned = Pruned {
            kept,
            removed,
            spared: spared.into_iter().collect(),
            untouched: others.map(|t| (t.id(), t.last().manifest.hosts.clone())).collect(),
            unusable: listing.unusable.clone(),
            leftovers: self.store().leftovers()?,
        };
        if !is_dry {
            self.remove(&pruned, &listing.chain)?;
        }
        Ok(pruned)
    }

    /// Removes all backups of these timelines, whoever took them. Changes nothing if `is_dry`.
    ///
    /// # Errors
    /// If one of them doesn't exist, or has the cluster's latest backup.
    pub fn remove_timelines(&self, ids: &[String], is_dry: bool) -> Result<Pruned, BackupError> {
        let listing = self.list_for_removal()?;
        let (named, rest): (Vec<_>, Vec<_>) =
            listing.timelines().into_iter().partition(|t| ids.contains(&t.id()));
        if let Some(id) = ids.iter().find(|id| named.iter().all(|t| t.id() != **id)) {
            return Err(BackupError::NoTimeline(id.clone()));
        }
        let latest = listing.backups.first().map(|backup| &backup.id);
        if let Some(current) = named.iter().find(|t| Some(&t.last().id) == latest) {
            return Err(BackupError::CurrentTimeline(current.id()));
        }
        let backups = |timelines: Vec<Timeline<'_>>| {
            timelines.into_iter().flat_map(|t| t.backups).cloned().collect()
        };
        let pruned = Pruned { kept: backups(rest), removed: backups(named), ..Pruned::default() };
        if !is_dry {
            self.remove(&pruned, &listing.chain)?;
        }
        Ok(pruned)
    }

    fn list_for_removal(&self) -> Result<Listing, BackupError> {
        let listing = self.list()?;
        if let Some(newer) = listing.unusable.iter().find(|b| b.doubt == Some(Doubt::Newer)) {
            return Err(BackupError::NewerInStore(newer.clone()));
        }
        self.check_signing(&listing)?;
        Ok(listing)
    }

    /// The backups that may have data which no later one has, each with its reason.
    fn spared_backups(
        &self,
        listing: &Listing,
        own: &[&Backup],
        going: &BTreeSet<&str>,
        rules: &KeepRules,
    ) -> Result<BTreeMap<String, String>, BackupError> {
        let lost: BTreeSet<_> = listing.history.losses(&own[0].id).collect();
        let mut spared = self.ends_of_timelines(own, going, &lost, rules)?;
        for id in lost {
            let why = "it has data that the cluster has lost, so it stays until a restore";
            spared.insert(id.clone(), why.to_owned());
        }
        // `status` advises restoring this one, however old it is.
        if let Some(highest) = listing
            .fell_from(&own[0].manifest)
            .filter(|b| b.manifest.revision > own[0].manifest.revision)
        {
            spared.insert(
                highest.id.clone(),
                "the latest backup has a lower revision, and no restore explains that".to_owned(),
            );
        }
        let has_twin = |b: &Backup| b.manifest.node.as_ref().is_some_and(|node| node.has_twin);
        for backup in own.iter().skip_while(|backup| !has_twin(backup)) {
            let why = "a clone with the same machine IDs and addresses has saved backups here, so this one may be either cluster's";
            spared.insert(backup.id.clone(), why.to_owned());
        }
        Ok(spared)
    }

    /// The backups that stay because a timeline ends with them, each with its reason. The cluster has
    /// lost data of the backups in `lost`.
    fn ends_of_timelines(
        &self,
        own: &[&Backup],
        going: &BTreeSet<&str>,
        lost: &BTreeSet<&String>,
        rules: &KeepRules,
    ) -> Result<BTreeMap<String, String>, BackupError> {
        let goes = |backup: &&Backup| going.contains(&*backup.id);
        let timelines = Timeline::split(own, |later, earlier| {
            (goes(&earlier) || later.last().is_some_and(goes)) && self.lacks_content(later, earlier)
        });
        let mut spared = BTreeMap::new();
        for (next, ended) in timelines.iter().zip(&timelines[1..]) {
            // Backups are the clock, so nothing expires while none are taken.
            let until = next
                .started
                .max(ended.last().manifest.position())
                .saturating_add(rules.longest_s());
            let until = if ended.backups.iter().any(|b| lost.contains(&b.id)) {
                "a restore".to_owned()
            } else if until >= own[0].manifest.position() {
                day(until)
            } else {
                continue;
            };
            for (at, backup) in ended.backups.iter().enumerate() {
                let what = if at == 0 {
                    "it is the last backup of its timeline"
                } else {
                    "the later backups of its timeline are corrupt or can't be read"
                };
                spared.insert(backup.id.clone(), format!("{what}, so it stays until {until}"));
                if !ended.backups[at + 1..].iter().any(goes) || self.is_sound(backup)? {
                    break;
                }
            }
            if next.first().manifest.timeline.is_none() && ended.last().manifest.timeline.is_none()
            {
                let why = || {
                    format!("only this backup shows that a timeline ends with {}", ended.last().id)
                };
                spared.entry(next.first().id.clone()).or_insert_with(why);
            }
        }
        Ok(spared)
    }

    /// The backups in `going` without which a backup that stays would count as another cluster's, and
    /// never expire.
    fn connecting_backups<'a>(&self, listing: &Listing, going: &BTreeSet<&'a str>) -> Vec<&'a str> {
        let mut all: Vec<_> = listing.backups.iter().chain(&listing.others).collect();
        all.sort_by_cached_key(|b| Reverse((b.manifest.position(), &b.id)));
        minimal_subset(going.iter().copied().collect(), |spared| {
            let stays = |id: &str| !going.contains(id) || spared.binary_search(&id).is_ok();
            let left = all.iter().copied().filter(|b| stays(&b.id));
            let left: Vec<_> = left.cloned().collect();
            let history = self.history(&left);
            left.iter()
                .filter(|b| listing.is_of_these_machines(b))
                .all(|b| history.is_of_these_machines(b))
        })
    }

    fn is_sound(&self, backup: &Backup) -> Result<bool, BackupError> {
        match backup.verify(self.keys()) {
            Err(BackupError::Unusable(_)) => Ok(false),
            verified => verified.map(|()| true),
        }
    }
}

/// Removes items while the rest is enough, until no single item can go. Keeps their order. It tries to
/// remove many at once, because a store may have thousands of backups, and usually needs none of them.
fn minimal_subset<T: Clone>(mut items: Vec<T>, is_enough: impl Fn(&[T]) -> bool) -> Vec<T> {
    let mut width = items.len();
    loop {
        let before = items.len();
        let mut at = 0;
        while at < items.len() {
            let end = items.len().min(at + width);
            let rest = [&items[..at], &items[end..]].concat();
            if is_enough(&rest) {
                items = rest;
            } else {
                at = end;
            }
        }
        if width <= 1 && items.len() == before {
            return items;
        }
        width = width.div_ceil(2);
    }
}

/// Machines that may still be in use keep what their own `prune` would.
fn kept_times(own: &[&Backup], listing: &Listing, rules: &KeepRules) -> BTreeSet<Timestamp> {
    let mut times = rules.select(own);
    let former =
        own.iter().copied().filter(|b| listing.history.relation(b) == Relation::JustReplaced);
    for line in Line::all(former) {
        let last = line.last();
        // Earlier releases didn't record their rules, but these machines had the same inventory.
        let theirs = match &last.notes {
            Some(notes) => notes.keep.as_ref().and_then(|text| text.parse().ok()),
            None => Some(rules.clone()),
        };
        let until_then = &own[own.partition_point(|b| b.manifest.position() > last.position())..];
        match theirs {
            Some(theirs) => times.extend(theirs.select(until_then)),
            None => times.extend(until_then.iter().filter_map(|b| b.manifest.taken_at())),
        }
    }
    times
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn finds_the_needed_items_among_thousands_in_few_tries() {
        for (needed, most_tries) in [(&[][..], 1), (&[9_999], 40), (&[0, 17, 5_000], 100)] {
            let tries = Cell::new(0);
            let found = minimal_subset((0..10_000).collect(), |rest| {
                tries.set(tries.get() + 1);
                needed.iter().all(|item| rest.contains(item))
            });
            assert_eq!(found, needed);
            assert!(tries.get() <= most_tries, "{tries:?}");
        }
    }
}
