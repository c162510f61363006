//! What a stake loses, and whether that is still what the operator has accepted.
//!
//! Even a start can lose data. If two of three members were reverted to old disk images, they can
//! elect a leader that makes the third drop its newer writes.
//!
//! A key that only the older database has proves no loss: a client may have deleted it. Such keys
//! never refuse a run, but the plan counts them. An uncommitted entry at the end of a WAL counts as
//! a write until a later leader has dropped it.
//!
//! Only a hash reveals a wrong value in an old key, and hashes can only be compared between
//! databases that were compacted at the same revision. A backup that can't be decrypted only blocks
//! a recovery if its manifest shows a higher revision or another cluster ID.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::compare::unexplained_keys;
use super::moments::keeps_up_with;
use super::{Comparison, CopyId, CopyState, DataCopy, Kept, Source, Stake, compare, found};
use crate::cluster::MemberProbe;
use crate::data::copies::newest_data;
use crate::facts::sha256;
use crate::host::HostName;
use crate::plan::Plan;
use crate::quorum::quorum;
use crate::stored::{Found, StoredDatabase};
use crate::view::View;

/// A copy that the remaining data doesn't contain, or may not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// None for a backup.
    pub host: Option<HostName>,
    /// The copy, as in "only ... has".
    name: String,
    /// Which copy has what.
    positions: String,
    comparison: Comparison,
    /// False if the operator only has to know of it.
    pub needs_consent: bool,
    /// An earlier restore has given the copy up, so a plan doesn't count it as its own loss.
    is_superseded: bool,
}

impl Gap {
    /// None if `kept` contains `given_up`.
    pub fn between(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Option<Self> {
        let comparison = compare(kept, given_up);
        let remaining = match kept.source {
            Source::Nothing => "and no member keeps its data".to_owned(),
            same if same == given_up.source => format!("but usable only at {}", kept.position()),
            other => format!("{other} at {}", kept.dated_position()),
        };
        (comparison != Comparison::Contains).then(|| Self {
            host: given_up.host().cloned(),
            name: given_up.source.to_string(),
            positions: format!(
                "{} is at {}, {remaining}",
                given_up.source,
                given_up.dated_position()
            ),
            needs_consent: kept.needs_consent(given_up, &comparison),
            is_superseded: kept.supersedes(given_up),
            comparison,
        })
    }

    /// What a salvaged copy lacks of its own history.
    pub fn within(kept: &DataCopy<'_>) -> Option<Self> {
        (!kept.holes().is_empty()).then(|| Self {
            host: kept.host().cloned(),
            name: kept.source.to_string(),
            positions: format!(
                "the salvage of {} isn't proven complete: {}",
                kept.source,
                kept.holes().join("; ")
            ),
            comparison: Comparison::Contains,
            needs_consent: true,
            is_superseded: false,
        })
    }

    fn unknown(host: &HostName, why: String) -> Self {
        Self {
            host: Some(host.clone()),
            name: format!("`{host}`"),
            positions: format!("`{host}` may have newer data"),
            comparison: Comparison::Unknown(why),
            needs_consent: true,
            is_superseded: false,
        }
    }

    pub const fn is_unknown(&self) -> bool {
        matches!(self.comparison, Comparison::Unknown(_) | Comparison::Unproven(_))
    }

    pub const fn is_other_history(&self) -> bool {
        matches!(self.comparison, Comparison::OtherHistory(_))
    }

    /// For a finding or a refusal.
    pub fn risk(&self) -> String {
        self.text("would be", "would be")
    }

    /// For a plan that gives the copy up.
    pub fn consequence(&self) -> String {
        let text = self.text("is", "are");
        if self.is_superseded {
            format!("{text}; an earlier restore has already given that data up")
        } else {
            text
        }
    }

    fn text(&self, is: &str, are: &str) -> String {
        let Self { positions, name, .. } = self;
        match &self.comparison {
            Comparison::Contains => positions.clone(),
            Comparison::Lacks(what) if what.starts_with("1 ") => {
                format!("{positions}: {what} {is} lost")
            }
            Comparison::Lacks(what) => format!("{positions}: {what} {are} lost"),
            Comparison::OtherHistory(how) => {
                format!("{positions}, and {how}: the writes that only {name} has {are} lost")
            }
            Comparison::Unproven(why) => {
                format!("{positions}, but it is unknown whether they have the same history: {why}")
            }
            Comparison::Unknown(why) => format!("{positions}: {why}"),
        }
    }
}

/// A member's data that a plan gives up, as it was when the plan was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Loss {
    pub host: HostName,
    /// What the remaining data lacks of it. None if it lacks nothing.
    pub lacks: Option<String>,
    /// None if all writes until the member stops are given up, too.
    pub until: Option<Mark>,
    /// The member didn't answer, and only the run can read its disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_read_in_run: bool,
}

/// Identifies the last write of a copy, without revealing keys or values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Mark {
    /// None if the database has no write, or couldn't be read.
    pub database: Option<String>,
    /// The same for the write-ahead log.
    pub log: Option<String>,
    /// Set instead of both if the member answered, and its disk couldn't be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
}

impl Mark {
    pub fn of(host: &HostName, view: &View) -> Self {
        if let Some(status) = view.cluster.status(host).filter(|_| view.is_read_in_run(host)) {
            return Self { revision: Some(status.revision), ..Self::default() };
        }
        view.held_data(host).as_ref().map(Self::from_copy).unwrap_or_default()
    }

    /// Whether the copy ends with this write.
    pub(super) fn is_end_of(&self, copy: &DataCopy<'_>) -> bool {
        let own = Self::from_copy(copy);
        let follows_log = copy.log.is_some_and(|log| log.continues(&copy.database));
        match (&self.log, &own.log) {
            (Some(then), Some(now)) => {
                then == now && (follows_log || self.database == own.database)
            }
            _ => {
                own.database.is_some()
                    && self.database == own.database
                    && copy.pending_writes.is_empty()
            }
        }
    }

    pub(super) fn from_copy(copy: &DataCopy<'_>) -> Self {
        let keys = copy.database.writes().iter().flat_map(|write| &write.key.0);
        let keys = sha256(&keys.copied().collect::<Vec<_>>());
        let database = format!("revision {} ({keys:.8})", copy.database.revision);
        let last = copy.log.and_then(|log| log.writes.last());
        Self {
            database: (!copy.database.is_blank()).then_some(database),
            log: last.map(|write| format!("entry {} ({:x})", write.index, write.request)),
            revision: None,
        }
    }
}

impl Loss {
    /// Whether the member has no write that it lacked when the plan was made.
    pub fn still_holds(&self, view: &View) -> bool {
        let Some(then) = &self.until else {
            return true;
        };
        if unread(&self.host, view).is_some() {
            return !self.is_read_in_run && self.lacks.is_some() && *then == Mark::default();
        }
        if let Some(revision) = then.revision {
            let now = view.held_data(&self.host);
            return now.is_none_or(|copy| copy.database.revision <= revision);
        }
        let now = Mark::of(&self.host, view);
        let is_within = |now: &Option<String>, then| now.is_none() || now == then;
        self.is_unchanged(view)
            || is_within(&now.log, &then.log) && is_within(&now.database, &then.database)
    }

    /// Whether the member has neither gained nor lost a write. It may have applied its log.
    pub fn is_unchanged(&self, view: &View) -> bool {
        let now = Mark::of(&self.host, view);
        let copy = view.held_data(&self.host);
        let revision = copy.as_ref().map(|copy| copy.database.revision);
        let follows_log = copy.is_some_and(|c| c.log.is_some_and(|log| log.continues(&c.database)));
        self.until.as_ref().is_none_or(|then| {
            if then.revision.is_some() {
                return revision == then.revision;
            }
            now == *then || now.log.is_some() && now.log == then.log && follows_log
        })
    }
}

/// Whether a plan that replaces the cluster's data may also discard what clients write until the last
/// member stops. Otherwise, every loss has its [`Mark`], and a later write makes the run roll back.
pub fn includes_later_writes(plan: &Plan) -> bool {
    let mut losses = plan.losses.iter();
    let keeps_them = Stake::of(plan).is_some_and(|stake| stake.keeps_late_writes(plan));
    (plan.quorum_before.holds() && !keeps_them)
        || losses.any(|loss| loss.until.is_none() && !loss.is_read_in_run)
}

/// Why it is unknown what a member's disk has.
fn unread(host: &HostName, view: &View) -> Option<String> {
    if let Some(mount) = view.missing_mount(host) {
        return Some(format!("its volume {mount} isn't mounted"));
    }
    let error = view.stored.get(host)?.as_ref().err();
    error.filter(|_| view.cluster.status(host).is_none()).cloned()
}

impl Stake {
    /// What the remaining data lacks.
    pub fn gaps(&self, view: &View) -> Vec<Gap> {
        let kept = match &self.kept {
            Kept::Elected => return self.gaps_of_election(view),
            Kept::Others => return self.gaps_in_others(view),
            Kept::Nothing | Kept::Snapshot { .. } | Kept::Survivor { .. } => self.replacement(view),
        };
        let mut gaps = gaps(view, kept.as_slice(), &self.hosts);
        if let Some(kept) = kept {
            let backups = self.other_backups(&kept, view);
            gaps.extend(backups.iter().filter_map(|backup| Gap::between(&kept, backup)));
            gaps.extend(gap_to_later_copy(view, &kept));
            gaps.extend(Gap::within(&kept));
        }
        gaps
    }

    /// The copy that replaces the cluster's data. None if no copy does, or if it can't be read.
    pub fn replacement<'a>(&'a self, view: &'a View) -> Option<DataCopy<'a>> {
        match &self.kept {
            Kept::Elected | Kept::Others => None,
            Kept::Nothing => Some(nothing()),
            Kept::Snapshot { path } => view.snapshot_copy(path.as_ref()?),
            Kept::Survivor { path, .. } if view.snapshots.contains_key(path) => {
                view.snapshot_copy(path)
            }
            Kept::Survivor { host, .. } => view.recovery_data(host),
        }
    }

    /// The members whose data goes unread, each with the reason.
    pub fn unread_disks(&self, view: &View) -> impl Iterator<Item = (&HostName, String)> {
        self.hosts.iter().filter_map(|host| Some((host, unread(host, view)?)))
    }

    /// The backups that are neither restored now nor given up already.
    fn other_backups<'a>(&self, kept: &DataCopy<'a>, view: &'a View) -> Vec<DataCopy<'a>> {
        let is_source = |copy: &DataCopy<'_>| matches!(copy.source, Source::Backup(backup) if Some(&*backup.path) == self.snapshot());
        view.backup_copies()
            .filter(|backup| !is_source(backup) && !kept.supersedes(backup))
            .collect()
    }

    /// The copies that a loss is counted against: the newest one of each history that the replacement
    /// may not contain. Members come first. A cluster that works is counted whatever its revision.
    pub fn counted_copies<'a>(&'a self, view: &'a View) -> Vec<DataCopy<'a>> {
        let Some(kept) = self.replacement(view) else {
            return Vec::new();
        };
        let mut members: Vec<_> =
            self.hosts.iter().filter_map(|host| view.held_data(host)).collect();
        members.sort_by_key(|copy| {
            let is_cluster = copy.id == Some(CopyId::Cluster);
            Reverse((is_cluster, copy.id.is_some(), copy.database.revision, copy.is_serving))
        });
        let contains = |a: &DataCopy<'_>, b: &DataCopy<'_>| compare(a, b) == Comparison::Contains;
        let probably_contains = |a: &DataCopy<'_>, b: &DataCopy<'_>| {
            found::dated(view, a.clone()).probably_contains(b).is_some()
        };
        let mut found = found::in_state(view, CopyState::is_unused);
        found.retain(|copy| copy.directory().is_some() || !probably_contains(&kept, copy));
        let mut newest: Vec<DataCopy<'a>> = Vec::new();
        for copy in members.into_iter().chain(found).chain(self.other_backups(&kept, view)) {
            let is_open = copy.is_working && self.is_chosen() || !contains(&kept, &copy);
            if is_open
                && !newest.iter().any(|known| {
                    let is_earlier_file =
                        matches!(copy.source, Source::File(..)) && probably_contains(known, &copy);
                    contains(known, &copy) || known.supersedes(&copy) || is_earlier_file
                })
            {
                newest.retain(|known| {
                    known.is_working || copy.id.is_none() || !contains(&copy, known)
                });
                newest.push(copy);
            }
        }
        newest
    }

    /// The copies that count as contained, each with the number of keys that only it has. Clients may have
    /// deleted those keys, or the remaining data may never have had them.
    pub fn hidden_deletions<'a>(&'a self, view: &'a View) -> Vec<(DataCopy<'a>, u64)> {
        let others = view.specs.keys().filter(|host| !self.hosts.contains(host));
        let kept = match self.kept {
            Kept::Others => working_copies(view, others).into_iter().next(),
            Kept::Elected | Kept::Nothing | Kept::Snapshot { .. } | Kept::Survivor { .. } => {
                self.replacement(view)
            }
        };
        let Some(kept) = kept else {
            return Vec::new();
        };

        // The keys of a cluster that works are counted. What it lacks of a backup isn't lost by this run.
        let members = self.hosts.iter().filter_map(|host| view.held_data(host));
        let mut copies: Vec<_> = members.filter(|copy| !copy.is_working).collect();
        if !view.quorum().holds() {
            copies.extend(found::in_state(view, CopyState::is_unused));
            copies.extend(self.other_backups(&kept, view));
        }
        let counted = copies.into_iter().map(|copy| {
            let count = unexplained_keys(&kept, &copy);
            (copy, count)
        });
        counted.filter(|(_, count)| *count > 0).collect()
    }

    fn gaps_in_others(&self, view: &View) -> Vec<Gap> {
        let others = || view.specs.keys().filter(|host| !self.hosts.contains(host));
        let working = working_copies(view, others());
        if working.is_empty() {
            let mut kept = newest_data(view, others());
            kept.push(nothing());
            return gaps(view, &kept, &self.hosts);
        }
        let mut gaps =
            gaps(view, &working, self.hosts.iter().filter(|host| !view.is_replica(host)));
        // A dead disk is why members are replaced. It only matters if the cluster has lost its data.
        let has_data = working.iter().any(|copy| !copy.is_blank());
        for gap in &mut gaps {
            let is_dead = gap.host.as_ref().is_some_and(|host| unread(host, view).is_some());
            gap.needs_consent &= !(is_dead && has_data);
        }
        gaps
    }

    /// A leader that lacks confirmed writes makes the other members drop theirs. Raft prevents that,
    /// unless a majority has lost them.
    fn gaps_of_election(&self, view: &View) -> Vec<Gap> {
        let confirmed = view.held_copies().map(DataCopy::confirmed);
        let working = working_copies(view, view.specs.keys());
        if let Some(cluster) = working.first() {
            let is_started = |host: &HostName| self.hosts.contains(host) && !view.is_replica(host);
            let joining =
                confirmed.filter(|c| c.host().is_some_and(is_started) && cluster.is_related(c));
            return joining.filter_map(|copy| gap_in_all(&working, &copy)).collect();
        }
        let is_running =
            |host| view.cluster.members.get(host).is_some_and(MemberProbe::has_no_leader);
        let voters =
            view.specs.keys().filter(|host| self.hosts.contains(host) || is_running(*host));
        let mut voters: Vec<_> = voters
            .filter_map(|host| view.usable_data(host))
            .filter(|copy| !copy.is_salvaged())
            .collect();
        // A damaged value doesn't hold up a start: the members compare their hashes afterwards.
        for voter in &mut voters {
            voter.database.found = Found::default();
        }
        // A member that works as a cluster of its own isn't affected.
        let outvoted = confirmed.filter(|copy| !copy.is_working).filter_map(|copy| {
            let lacking = voters.iter().filter_map(|voter| Gap::between(voter, &copy));
            let mut lacking = lacking.filter(|gap| gap.needs_consent && !gap.is_unknown());
            lacking.nth(quorum(view.quorum().voters) - 1)
        });
        outvoted.collect()
    }
}

/// A survivor must not go into service unasked if a found copy is a later state of its data.
fn gap_to_later_copy(view: &View, kept: &DataCopy<'_>) -> Option<Gap> {
    kept.host()?;
    let sure = found::in_state(view, CopyState::competes)
        .into_iter()
        .filter(|copy| found::doubt_about(view, copy).is_none());
    sure.filter_map(|copy| Gap::between(kept, &copy))
        .find(|gap| matches!(gap.comparison, Comparison::Lacks(_)))
}

/// The data of those of the hosts that work as the cluster, the furthest first.
pub fn working_copies<'a>(
    view: &'a View,
    hosts: impl Iterator<Item = &'a HostName>,
) -> Vec<DataCopy<'a>> {
    let copies =
        hosts.filter(|host| view.is_in_step(host)).filter_map(|host| view.usable_data(host));
    let source = Source::Cluster;
    let mut copies: Vec<_> = copies.map(|copy| DataCopy { source, ..copy }).collect();
    copies.sort_by_key(|copy| Reverse(copy.database.revision));
    copies
}

/// Whether one of the `others` has all that this host has.
pub fn is_contained_in<'h>(
    view: &View,
    host: &HostName,
    others: impl Iterator<Item = &'h HostName>,
) -> bool {
    let others: Vec<_> = others.cloned().collect();
    let kept: Vec<_> = others.iter().filter_map(|other| view.held_data(other)).collect();
    !kept.is_empty() && gaps(view, &kept, [host]).is_empty()
}

/// What these hosts have that none of the kept copies contains.
pub fn gaps<'h>(
    view: &View,
    kept: &[DataCopy<'_>],
    hosts: impl IntoIterator<Item = &'h HostName>,
) -> Vec<Gap> {
    let gap = |host| {
        if let Some(why) = unread(host, view) {
            return Some(Gap::unknown(host, why));
        }
        let mut copy = view.held_data(host).filter(|copy| !copy.is_blank())?;
        if kept.is_empty() {
            let why = "the data that replaces it couldn't be read";
            return Some(Gap::unknown(host, why.to_owned()));
        }
        if view.is_replica(host) && kept.iter().all(|kept| !kept.is_working) {
            copy.source = Source::Cluster;
        }
        let gap = gap_in_all(kept, &copy)?;

        // The gate compares such members again once they have stopped.
        let mut working = kept.iter().filter(|kept| kept.is_working).filter_map(DataCopy::host);
        if !gap.is_other_history() && working.any(|survivor| keeps_up_with(view, survivor, host)) {
            return None;
        }
        let host = Some(host.clone());
        Some(Gap { host, ..gap })
    };
    hosts.into_iter().filter_map(gap).collect()
}

/// The gap in the first of the kept copies, unless any of them contains `given_up`. A member that
/// couldn't be searched doesn't outweigh one that shows another history.
fn gap_in_all(kept: &[DataCopy<'_>], given_up: &DataCopy<'_>) -> Option<Gap> {
    let gaps: Option<Vec<_>> = kept.iter().map(|kept| Gap::between(kept, given_up)).collect();
    gaps?.into_iter().reduce(|first, other| {
        if first.is_unknown() && other.is_other_history() { other } else { first }
    })
}

fn nothing() -> DataCopy<'static> {
    DataCopy { database: StoredDatabase::blank(), ..DataCopy::default() }
}
