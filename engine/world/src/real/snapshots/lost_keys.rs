//! Counts the keys and users that a restore loses. It gives up after a few seconds.
//!
//! The count delays the restore, so it must be cheap. Of a large running member, it only fetches
//! key names and revisions, and it skips disks and backups that are too large for a plain `status`.
//! The plan then says `not counted`, and why. Only the last backups of a few recent timelines are
//! compared.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use runbook_model::data::copy_list::unread_copies;
use runbook_model::data::reading::best_replica;
use runbook_model::data::{
    self, Comparison, CopyId, CopyState, DataCopy, Source, Stake, UserLoss, found,
};
use runbook_model::forecast::{CountedCopy, KeyCount, KeyLoss, largest_prefixes};
use runbook_model::host::HostName;
use runbook_model::leases::LeaseRemoval;
use runbook_model::plan::Plan;
use runbook_model::stored::{DiskReading, PROBE_PREFIX};
use runbook_model::view::View;
use runbook_run::world::SearchPlace;
use runbook_snapshot::{KeyHistory, ReadAt, put_digest};
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use crate::etcd::MemberKeys;
use crate::real::disk::disk_files::text;
use crate::real::world::RealWorld;

const LIMIT: Duration = Duration::from_secs(3);
/// Without quorum, the count adds to the outage.
const EMERGENCY_LIMIT: Duration = Duration::from_secs(1);
/// etcd may load the values of a page although it doesn't send them. This limits their bytes.
const PAGE_BYTES: u64 = 16 << 20;
/// Up to this size, the time goes into round trips, so a shorter limit or leaving out the values would
/// save little.
const SMALL_BYTES: u64 = 16 << 20;

/// Of the found files that weren't read.
const MOST_NAMED: usize = 3;

/// Live keys, each with the revision of its last put, and with that put's digest if it was read.
type Listing = BTreeMap<Vec<u8>, (i64, Option<u32>)>;

/// The count for one copy that is given up.
struct Count<'a> {
    world: &'a RealWorld,
    plan: &'a Plan,
    view: &'a View,
    kept: &'a DataCopy<'a>,
    copy: &'a DataCopy<'a>,
    began: Instant,
    /// How many keys the copy has, once that is known.
    total: Option<u64>,
}

impl RealWorld {
    /// Adds to the plan's forecast what each copy has that the restored data lacks.
    pub async fn count_losses(&self, plan: &mut Plan, view: &View) {
        let Some(stake) = Stake::of(plan) else { return };
        let hidden = stake.hidden_deletions(view);
        let doubts = hidden.iter().map(|(copy, count)| perhaps_deleted(copy, *count));
        plan.forecast.other_copies.extend(doubts);
        let Some(kept) = stake.replacement(view) else {
            return;
        };
        let copies = stake.counted_copies(view);
        let began = Instant::now();
        let in_doubt = view.backup_in_doubt.as_ref().map(|backup| DataCopy {
            id: Some(CopyId::File(backup.path.clone())),
            ..DataCopy::of_backup(backup)
        });
        let count =
            |copy| Count { world: self, plan, view, kept: &kept, copy, began, total: None }.run();
        let mut counts = join_all(copies.iter().chain(&in_doubt).map(count)).await;
        let forecast = &mut plan.forecast;
        let earlier = in_doubt.iter().zip(counts.split_off(copies.len()));
        forecast.other_copies.extend(earlier.filter_map(|(copy, keys)| only_in(copy, keys)));
        forecast.users = lost_users(&kept, &copies);
        for (copy, keys) in copies.iter().zip(counts) {
            if copy.host().is_some() && forecast.keys.is_none() {
                forecast.keys = Some(keys);
            } else {
                let name = copy.source.to_string();
                forecast.other_copies.push(CountedCopy { name, keys });
            }
        }
        let unread = unread_copies(view, view.written_s(&kept)).into_iter();
        for copy in unread.filter(|copy| copy.is_promising).take(MOST_NAMED) {
            let keys = KeyCount::Unknown { why: copy.why, total: None };
            forecast.other_copies.push(CountedCopy { name: copy.path, keys });
        }
        // These lose nothing, and are only listed to say what was compared.
        let others = found::in_state(view, CopyState::is_unused)
            .into_iter()
            .chain(view.backup_copies())
            .filter(|copy| hidden.iter().all(|(other, _)| other.id != copy.id));
        for copy in others
            .filter(|copy| copy.id != kept.id && data::compare(&kept, copy) == Comparison::Contains)
        {
            let name = copy.source.to_string();
            let keys = KeyCount::Counted(KeyLoss::default());
            forecast.other_copies.push(CountedCopy { name, keys });
        }
        for (host, why) in stake.unread_disks(view) {
            let name = format!("`{host}`");
            let keys = KeyCount::Unknown { why, total: None };
            forecast.other_copies.push(CountedCopy { name, keys });
        }
    }
}

fn perhaps_deleted(copy: &DataCopy<'_>, count: u64) -> CountedCopy {
    let why = if count == 1 {
        "1 key is only there, and a compaction hides whether a client deleted it".to_owned()
    } else {
        format!("{count} keys are only there, and a compaction hides whether clients deleted them")
    };
    CountedCopy {
        name: copy.source.to_string(),
        keys: KeyCount::Counted(KeyLoss { incomplete: Some(why), ..KeyLoss::default() }),
    }
}

/// Of an earlier backup, only the keys that the restored one lacks say anything.
fn only_in(earlier: &DataCopy<'_>, keys: KeyCount) -> Option<CountedCopy> {
    let keys = match keys {
        KeyCount::Counted(KeyLoss { new: 0, .. }) => return None,
        KeyCount::Counted(KeyLoss { new, prefixes, .. }) => {
            KeyCount::Counted(KeyLoss { new, prefixes, ..KeyLoss::default() })
        }
        unknown @ KeyCount::Unknown { .. } => unknown,
    };
    Some(CountedCopy {
        name: format!(
            "{} of an earlier timeline, whose keys may have been deleted on purpose",
            earlier.source
        ),
        keys,
    })
}

fn lost_users(kept: &DataCopy<'_>, copies: &[DataCopy<'_>]) -> UserLoss {
    let mut loss = UserLoss::default();
    // The count of keys names the copies that can't be read at all.
    for copy in copies.iter().filter(|copy| copy.id.is_some()) {
        match (&kept.database.users, &copy.database.users) {
            (Some(own), Some(theirs)) => loss.add(own, theirs),
            _ => loss.unread.extend([copy.source.to_string()]),
        }
    }
    loss
}

impl Count<'_> {
    fn is_small(&self) -> bool {
        self.copy.database.size <= SMALL_BYTES
    }

    fn limit(&self) -> Duration {
        if self.plan.quorum_before.holds() || self.is_small() { LIMIT } else { EMERGENCY_LIMIT }
    }

    fn deadline(&self) -> Instant {
        self.began + self.limit()
    }

    async fn run(mut self) -> KeyCount {
        let deadline = self.deadline();
        let why = match timeout_at(deadline.into(), Box::pin(self.diff())).await {
            Ok(Ok(loss)) => return KeyCount::Counted(loss),
            Ok(Err(why)) if Instant::now() < deadline => why,
            _ => format!("comparing the keys takes more than {} s", self.limit().as_secs()),
        };
        KeyCount::Unknown { why, total: self.total }
    }

    async fn diff(&mut self) -> Result<KeyLoss, String> {
        let kept = self.kept;
        let copy = self.copy;
        let backup = self.plan.forecast.backup.as_ref();
        let removal = self.plan.actions().find_map(|planned| {
            let (source, removal) = planned.action.lease_removal()?;
            (*source == backup?.path).then_some(removal)
        });
        if !kept.pending_writes.is_empty() {
            return Err(format!("the WAL of {} has to be applied first", kept.source));
        }
        let live = self.list().await?;
        // In another history, the same revision may have written another value.
        let lacks_values = live.values().any(|(_, digest)| digest.is_none())
            && data::compare(copy, kept) != Comparison::Contains;
        let incomplete = match copy.pending_writes.len() {
            0 => lacks_values.then(|| "values weren't compared".to_owned()),
            1 => Some(format!("1 more write is only in the WAL of {}", copy.source)),
            count => Some(format!("{count} more writes are only in the WAL of {}", copy.source)),
        };
        let loss = self
            .read(kept, move |saved| compare(live, saved, &removal.unwrap_or_default()))
            .await?;
        Ok(KeyLoss { incomplete, ..loss })
    }

    async fn list(&mut self) -> Result<Listing, String> {
        let host = match &self.copy.id {
            Some(CopyId::Cluster) => best_replica(self.view),
            _ => self.copy.host().filter(|_| self.copy.is_serving),
        };
        // Without a leader, a login would wait in vain.
        let can_log_in =
            |host: &&HostName| self.copy.is_working || self.view.specs[*host].username.is_none();
        if let Some(host) = host.filter(can_log_in)
            && let Some(listing) = self.list_served(host).await
        {
            return Ok(listing);
        }
        self.read(self.copy, list_stored).await
    }

    /// None if the member refuses, as it does during a CORRUPT alarm.
    async fn list_served(&mut self, host: &HostName) -> Option<Listing> {
        let api = MemberKeys::new(&self.world.members, &self.view.specs);
        let (keys, revision) =
            api.count(host, self.plan.quorum_before.holds() && self.copy.is_working).await.ok()?;
        self.total = Some(keys);
        let page = keys.saturating_mul(PAGE_BYTES) / self.copy.database.size.max(1);
        let page = page.clamp(16, 20_000).cast_signed();
        api.mod_revisions(host, revision, page, self.is_small()).await.ok()
    }

    /// Fetches a copy's database, and reads it until the deadline.
    async fn read<T: Send + 'static>(
        &self,
        copy: &DataCopy<'_>,
        read: impl FnOnce(&KeyHistory) -> Result<T, Box<dyn Error + Send + Sync>> + Send + 'static,
    ) -> Result<T, String> {
        let name = copy.source;
        let deadline = self.deadline();
        let size = match name {
            Source::Backup(backup) => backup.size,
            _ => copy.database.size,
        };
        if size > DiskReading::QUICK_BYTES && name != Source::Snapshot {
            return Err(format!(
                "fetching {} would take too long",
                runbook_model::units::bytes(size)
            ));
        }
        let place =
            match (copy.id.as_ref().and_then(|id| SearchPlace::from_id(id, self.view)), name) {
                (Some(SearchPlace::Member(spec)), _) if !copy.is_working => SearchPlace::Disk(spec),
                (Some(place), _) => place,
                (None, Source::Backup(backup)) => SearchPlace::File(backup.path.clone()),
                (None, Source::File(..)) => {
                    return Err("fetching it would take too long".to_owned());
                }
                (None, _) => return Err(format!("the database of {name} is corrupt or missing")),
            };
        let file = self.world.fetch_database(&place).await.map_err(text)?;
        let read = spawn_blocking(move || {
            let history = KeyHistory::of_source(TimedFile { file, deadline }).map_err(text)?;
            let result = read(&history).map_err(text)?;
            history.damage().map_or(Ok(result), |damage| Err(text(damage)))
        });
        let read = read.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        read.map_err(|error| format!("the keys of {name} can't be read: {error}"))
    }
}

fn list_stored(history: &KeyHistory) -> Result<Listing, Box<dyn Error + Send + Sync>> {
    let mut live = Listing::new();
    history.for_each(history.revision(), |event| {
        if event.put.is_some() {
            live.insert(
                event.key.to_vec(),
                (event.revision, Some(put_digest(event.key, event.value))),
            );
        } else {
            live.remove(event.key);
        }
    })?;
    Ok(live)
}

fn compare(
    mut live: Listing,
    saved: &KeyHistory,
    removal: &LeaseRemoval,
) -> Result<KeyLoss, Box<dyn Error + Send + Sync>> {
    let mut removed = BTreeSet::new();
    if !removal.is_empty() {
        let leases = saved.leases()?.into_iter();
        removed.extend(
            leases.filter(|(id, lease)| removal.ends(*id, lease.seconds)).map(|(id, _)| id),
        );
    }
    let is_of_client = |key: &[u8]| !key.starts_with(PROBE_PREFIX.as_bytes());
    live.retain(|key, _| is_of_client(key));
    let mut loss = KeyLoss::default();
    for summary in saved.keys(saved.revision(), is_of_client) {
        let summary = summary?;
        let Some(put) = summary.live() else { continue };
        match (
            live.remove(&*summary.key),
            removed.contains(&put.lease) || removal.releases(&summary.key),
        ) {
            (Some(_), true) => loss.leased += 1,
            (Some((revision, digest)), false) => {
                let is_same = revision == put.mod_revision
                    && (digest.is_none()
                        || digest == Some(put_digest(&summary.key, &saved.value(put)?)));
                loss.changed += u64::from(!is_same);
            }
            (None, false) => loss.deleted += 1,
            (None, true) => {}
        }
    }
    loss.new = live.len() as u64;
    loss.prefixes = largest_prefixes(live.keys().map(Vec::as_slice));
    Ok(loss)
}

/// Fails after the deadline. Nothing else can end a scan on a blocking thread.
struct TimedFile {
    file: File,
    deadline: Instant,
}

impl ReadAt for TimedFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if Instant::now() >= self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.file.read_exact_at(buffer, offset)
    }
}
