//! Reads a store's manifests: all of them, or only the few that a command needs.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::panic::resume_unwind;

use runbook_model::backup_name::Wanted;

use crate::backup::{Backup, Doubt, Unusable};
use crate::backups::Backups;
use crate::chain::Chain;
use crate::error::BackupError;
use crate::history::{History, Relation, StoreKind};
use crate::names::{LEAST_WIDTH, Names};
use crate::signature::Signers;
use crate::store::Store;

const REQUESTS_AT_ONCE: usize = 16;
/// How many more manifests are read if none of those so far can be used.
pub(crate) const WIDENING: usize = 8;
/// `status` and `backup` give up after this many names without a usable backup.
const RECENT_LIMIT: usize = 200;

/// All lists start with the newest.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub backups: Vec<Backup>,
    /// With signatures, also the backups that are missing.
    pub unusable: Vec<Unusable>,
    /// Backups of other clusters with the same name. They are only chosen or removed by name.
    pub others: Vec<Backup>,
    pub(crate) chain: Chain,
    pub(crate) history: History,
}

impl Listing {
    /// Why each backup is or isn't the cluster's, for `-v`. The newest comes first.
    pub fn explain(&self) -> impl Iterator<Item = String> {
        self.history.ownership.iter().rev().map(|(id, ownership)| format!("{id}: {ownership}"))
    }

    /// Whether `prune` thins it.
    pub fn is_of_these_machines(&self, backup: &Backup) -> bool {
        self.history.is_of_these_machines(backup)
    }

    /// # Errors
    /// If the store has backups of several clusters, and any of them could be this one.
    pub fn check_decided(&self, store: &Store) -> Result<(), BackupError> {
        let describe =
            |(id, hosts): &(String, Vec<String>)| format!("`{id}` on {}", hosts.join(", "));
        let choices: Vec<_> = self.history.choices.iter().map(describe).collect();
        if choices.is_empty() {
            return Ok(());
        }
        Err(BackupError::SeveralClusters { store: store.place().to_owned(), choices })
    }

    /// The backups that can't be used, although they are newer than any that can.
    pub fn newer_unusable(&self) -> impl Iterator<Item = &Unusable> {
        let newest = self.backups.first().map(|backup| &backup.id);
        let unusable = self.unusable.iter();
        unusable.filter(move |other| Some(&other.id) > newest)
    }

    /// Why the newest backup can't be read, if the store refuses it.
    pub fn refusal(&self) -> Option<&Unusable> {
        self.newer_unusable().find(|other| other.doubt == Some(Doubt::Refused))
    }
}

/// What a listing is for.
#[derive(Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// Only the newest backups matter.
    Adding,
    /// So do the ones that fit, earlier ones with higher revisions, and the ones that are missing.
    Choosing(&'a Wanted),
}

impl Store {
    /// How many manifests are read at first. Each costs a bucket up to three requests.
    pub(crate) const fn width(&self) -> usize {
        match self {
            Store::Directory(_) => RECENT_LIMIT,
            Store::Bucket(_) => LEAST_WIDTH,
        }
    }
}

impl Backups {
    /// Everything in the store that was written by `runbook`.
    ///
    /// # Errors
    /// If the store can't be read, or another cluster uses it.
    pub fn list(&self) -> Result<Listing, BackupError> {
        let names = self.names()?;
        self.list_these(&names, names.all().iter().map(String::as_str).collect(), true)
    }

    /// The newest backups, and the earlier ones that make them suspect. The cost doesn't grow with the
    /// store.
    ///
    /// # Errors
    /// As for [`Self::list`].
    pub fn list_recent(&self) -> Result<Listing, BackupError> {
        let listing = self.recent(&self.names()?, Purpose::Choosing(&Wanted::Latest))?;
        listing.check_decided(self.store())?;
        Ok(listing)
    }

    /// Whether the inventory leaves open which backups are this cluster's, and the hosts may tell.
    pub fn needs_machines(&self) -> bool {
        self.keys().memory.machines().is_none()
            && self
                .names()
                .and_then(|names| self.recent(&names, Purpose::Adding))
                .is_ok_and(|listing| !listing.history.is_certain)
    }

    /// Whether jobs on the nodes of several clusters may use the store. A clone runs the same job at the
    /// same addresses, so only the hosts can tell which backups are theirs.
    pub fn may_have_jobs_of_clones(&self) -> bool {
        let listing = self.names().and_then(|names| self.recent(&names, Purpose::Adding));
        listing.is_ok_and(|listing| {
            let mut all = listing.backups.iter().chain(&listing.others);
            listing.history.has_strangers && all.any(|backup| backup.manifest.node.is_some())
        })
    }

    pub(crate) fn names(&self) -> Result<Names, BackupError> {
        Ok(Names::new(&self.keys().memory.prefixes(self.store())?))
    }

    pub(crate) fn recent(
        &self,
        names: &Names,
        purpose: Purpose<'_>,
    ) -> Result<Listing, BackupError> {
        let mut width = self.store().width();
        // The job needs its own last backup, and the newest ones may be a control node's or a clone's.
        if self.keys().node_job.is_some() {
            width = width.max(LEAST_WIDTH * WIDENING);
        }
        loop {
            let listing = self.list_part(names, purpose, width)?;
            if !listing.backups.is_empty() || width >= names.all().len().min(RECENT_LIMIT) {
                return Ok(listing);
            }
            width = (width * WIDENING).min(RECENT_LIMIT);
        }
    }

    pub(crate) fn list_part(
        &self,
        names: &Names,
        purpose: Purpose<'_>,
        width: usize,
    ) -> Result<Listing, BackupError> {
        let mut ids = names.newest(width);
        if let Purpose::Choosing(wanted) = purpose {
            let fitting: Vec<_> = names.fitting(wanted).take(width).collect();
            ids.extend(fitting.iter().flat_map(|id| names.higher_before(id)));
            ids.extend(fitting);
        }
        let is_all = ids.len() == names.all().len();
        let is_choosing = matches!(purpose, Purpose::Choosing(_));
        let listing = match self.list_these(names, ids.clone(), is_choosing) {
            // Whose they are follows from one backup to the next, so none can be left out.
            Err(BackupError::OtherCluster { .. }) if !is_all => return self.list(),
            Ok(listing) if listing.history.has_strangers && !is_all => return self.list(),
            listing => listing?,
        };
        let lost = listing.backups.iter().flat_map(|backup| listing.history.losses(&backup.id));
        let mut unread: BTreeSet<_> = lost.filter(|id| !ids.contains(id.as_str())).collect();
        unread.retain(|id| is_choosing && names.all().contains(id));
        if unread.is_empty() {
            return Ok(listing);
        }
        ids.extend(unread.into_iter().map(String::as_str));
        self.list_these(names, ids, is_choosing)
    }

    fn list_these(
        &self,
        names: &Names,
        ids: BTreeSet<&str>,
        with_records: bool,
    ) -> Result<Listing, BackupError> {
        let store = self.store();
        let cluster = self.cluster();
        let keys = self.keys();
        let mut listing = Listing::default();
        let signers = Signers::load(keys)?;
        let newest_first: Vec<&str> = ids.iter().rev().copied().collect();
        for read in self.read(&newest_first, signers.as_ref())? {
            match read {
                Ok(backup) => listing.backups.push(backup),
                Err(unusable) => listing.unusable.push(unusable),
            }
        }
        listing.backups.sort_by_cached_key(|b| Reverse(b.manifest.position()));
        let history = self.history(&listing.backups);
        if let Some(other) = &history.intruder {
            let describe =
                |name: &str, hosts: &[String]| format!("`{name}` on {}", hosts.join(", "));
            return Err(BackupError::OtherCluster {
                store: store.place().to_owned(),
                id: other.id(),
                other: describe(&other.cluster, &other.hosts),
                wanted: describe(&cluster.name, &cluster.hosts),
            });
        }
        for backup in listing.backups.extract_if(.., |b| history.relation(b) > Relation::Inherited)
        {
            if history.relation(&backup) == Relation::Planted {
                let why =
                    format!("it's of another cluster, on {}", backup.manifest.hosts.join(", "));
                listing.unusable.push(Unusable::new(&backup.id, why));
            } else {
                listing.others.push(backup);
            }
        }
        listing.history = history;
        if signers.is_some() || keys.signing_key.is_some() {
            // A manifest names the one before it in the store, whichever cluster that is of.
            listing.chain = Chain::of(&[listing.backups.as_slice(), &listing.others].concat());
            // A backup that another cluster has pruned would look like a missing successor.
            if with_records || listing.history.has_strangers {
                listing.chain.read_records(store, &keys.memory, signers.as_ref())?;
            }
        }
        let unread =
            BTreeSet::from_iter(names.all().iter().filter(|id| !ids.contains(id.as_str())));
        let missing = listing.chain.missing().filter(|link| !unread.contains(&link.id));
        let why = "it's missing, and there is no signed record that it was pruned";
        listing.unusable.extend(missing.map(|link| Unusable::new(&link.id, why.to_owned())));
        listing.unusable.extend(listing.chain.newer.clone());
        listing.unusable.sort_by(|a, b| b.id.cmp(&a.id));
        // A damaged backup keeps its own reason.
        listing.unusable.dedup_by(|a, b| a.id == b.id);
        keys.memory.set_silence(store, None);
        Ok(listing)
    }

    /// What a store with exactly these backups says about the cluster. They start with the newest.
    pub(crate) fn history(&self, backups: &[Backup]) -> History {
        let kind = StoreKind {
            is_named: self.store().place().ends_with(&self.cluster().name),
            is_signed: self.keys().signers.is_some(),
        };
        let machines = self.keys().memory.machines();
        History::new(backups, self.cluster(), machines.as_deref(), kind)
    }

    /// Leaves out the backups that aren't complete. Servers take a while to answer, so they are asked
    /// several things at once.
    fn read(
        &self,
        ids: &[&str],
        signers: Option<&Signers>,
    ) -> Result<Vec<Result<Backup, Unusable>>, BackupError> {
        let at_once = match self.store() {
            Store::Directory(_) => 1,
            Store::Bucket(_) => REQUESTS_AT_ONCE,
        };
        let read = |ids: &[&str]| -> Result<Vec<_>, BackupError> {
            let read = ids.iter().filter_map(|id| {
                match Backup::read(self.store(), id, self.keys(), signers) {
                    Ok(backup) => backup.map(|backup| Ok(Ok(backup))),
                    Err(BackupError::Unusable(unusable)) => Some(Ok(Err(unusable))),
                    Err(error) => Some(Err(error)),
                }
            });
            read.collect()
        };
        let share = ids.len().div_ceil(at_once).max(1);
        let shares = std::thread::scope(|scope| {
            let readers: Vec<_> =
                ids.chunks(share).map(|ids| scope.spawn(move || read(ids))).collect();
            let results = readers.into_iter().map(|reader| reader.join());
            results
                .map(|found| found.unwrap_or_else(|panic| resume_unwind(panic)))
                .collect::<Result<Vec<_>, _>>()
        })?;
        Ok(shares.into_iter().flatten().collect())
    }
}
