//! Decides what a repair does with each data directory or snapshot that was found on the hosts.
//!
//! Two comparisons of copies are used here. `a.replaces(b)` holds if `a` has all writes of `b`, or
//! if the operator has discarded `b` in the restore that made `a`. `compare` returns `Unproven` if a
//! compaction has erased the evidence for or against that.
//!
//! `repair --yes` only recovers on its own from a data directory of this cluster that only root or
//! etcd's user could have written, and that has the writes of all other data. A snapshot that a
//! compaction has made incomparable only blocks that choice if it is proven to differ. An old
//! `etcd.bak` doesn't compete with members that have passed its revision, or outlived it by a day.

use std::cmp::Reverse;
use std::fmt;

use super::claim::Claim;
use crate::data::search::DAY_S;
use crate::data::{Comparison, DataCopy, Source, compare};

/// The data that found copies compete with.
#[derive(Default)]
pub(super) struct KnownData<'a> {
    /// The most that can be recovered from each member's own data directory.
    pub members: Vec<DatedCopy<'a>>,
    /// The store's latest backups, or else the one snapshot that the operator has named.
    pub backups: Vec<DatedCopy<'a>>,
    pub has_named_snapshot: bool,
}

#[derive(Clone)]
pub struct DatedCopy<'a> {
    pub data: DataCopy<'a>,
    /// When it took its last write, if its files or its manifest show that.
    pub written_s: Option<i64>,
}

#[derive(Clone)]
pub struct FoundCopy<'a> {
    pub copy: DatedCopy<'a>,
    pub origin: Origin<'a>,
}

/// Whether a copy can be trusted to be this cluster's.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    pub claim: Claim,
    /// An unprivileged user who could have put it there. None if the operator has named the copy.
    pub untrusted_writer: Option<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyState {
    // These are ignored.
    OtherCluster,
    KeptByMember,
    /// Only reported as not checked. The text says why nothing proves it.
    ProbablyKept(String),

    // These have writes that the members lack. They are reported, but don't change the repair.
    AnotherWasNamed,
    MembersWentOn,
    BehindBackup,
    BehindFoundCopy,

    // These compete with the members' data and the backups for a rebuild.
    NeedsPerson,
    Recoverable,
}

/// Returns each copy with its state. The copy that has got furthest comes first.
pub(super) fn decide<'a>(
    mut found: Vec<FoundCopy<'a>>,
    known: &KnownData<'a>,
) -> Vec<(FoundCopy<'a>, CopyState)> {
    found.sort_by_cached_key(|one| Reverse(progress(one)));
    let kept: Vec<_> =
        found.iter().filter(|one| one.origin.may_be_ours() && known.keeps(&one.copy)).collect();
    let ignored: Vec<_> = found.iter().map(|one| why_ignored(one, &kept, known)).collect();
    let unused: Vec<_> =
        found.iter().zip(&ignored).filter(|(_, why)| why.is_none()).map(|(one, _)| one).collect();
    let states: Vec<_> = found
        .iter()
        .zip(ignored)
        .map(|(one, why)| why.unwrap_or_else(|| state_of_unused(one, &unused, known)))
        .collect();
    found.into_iter().zip(states).collect()
}

/// None if the copy has writes that the members lack. `kept` are the copies that a member replaces.
fn why_ignored(
    one: &FoundCopy<'_>,
    kept: &[&FoundCopy<'_>],
    known: &KnownData<'_>,
) -> Option<CopyState> {
    if !one.origin.may_be_ours() {
        return Some(CopyState::OtherCluster);
    }
    // In a series of nightly snapshots, the members may only prove the last one, and that one the rest.
    let is_in_kept_copy = kept.iter().any(|later| later.copy.data.replaces(&one.copy.data));
    if is_in_kept_copy || known.keeps(&one.copy) {
        return Some(CopyState::KeptByMember);
    }
    if one.origin.is_named() {
        return None;
    }
    // Otherwise, every backup from before the last compaction would raise an alarm.
    let why = known.members.iter().find_map(|member| member.probably_contains(&one.copy.data))?;
    Some(CopyState::ProbablyKept(why))
}

fn state_of_unused(
    one: &FoundCopy<'_>,
    unused: &[&FoundCopy<'_>],
    known: &KnownData<'_>,
) -> CopyState {
    if one.origin.is_named() {
        return CopyState::Recoverable;
    }
    if unused.iter().any(|other| other.origin.is_named()) {
        return CopyState::AnotherWasNamed;
    }
    // An operator who names a snapshot may not know of a data directory with newer writes. So only a
    // trusted directory still competes.
    if known.has_named_snapshot && !one.is_trusted_directory() {
        return CopyState::AnotherWasNamed;
    }
    // Someone has restored by hand, left `etcd.bak` behind, and used the cluster since.
    if known.members.iter().any(|member| member.has_gone_on_from(&one.copy.data)) {
        return CopyState::MembersWentOn;
    }
    if known.backups.iter().any(|backup| is_behind_backup(one, backup, known)) {
        return CopyState::BehindBackup;
    }
    if unused.iter().any(|other| is_behind_copy(one, other)) {
        return CopyState::BehindFoundCopy;
    }
    // A snapshot is older than the failure, so restoring one is always a person's decision.
    if one.is_trusted_directory() { CopyState::Recoverable } else { CopyState::NeedsPerson }
}

fn is_behind_backup(one: &FoundCopy<'_>, backup: &DatedCopy<'_>, known: &KnownData<'_>) -> bool {
    if backup.probably_contains(&one.copy.data).is_some() {
        return true;
    }
    // A later backup with other data may be of a cluster that started empty by accident. It only wins
    // if a person has chosen its data: by naming it, or by an earlier restore.
    let follows_restore =
        matches!(backup.data.source, Source::Backup(manifest) if manifest.was_restored);
    let was_chosen = known.has_named_snapshot || follows_restore;
    was_chosen && backup.has_gone_on_from(&one.copy.data)
}

/// Of a series of snapshots, only the last one competes. Two directories need a proof, because
/// `repair` would use the winner without asking.
fn is_behind_copy(one: &FoundCopy<'_>, other: &FoundCopy<'_>) -> bool {
    if one.is_directory() && other.is_directory() {
        return false;
    }
    other.origin.doubt().is_none() && other.copy.probably_contains(&one.copy.data).is_some()
}

/// Copies of other clusters aren't ranked.
fn progress(one: &FoundCopy<'_>) -> Option<impl Ord + use<>> {
    let data = &one.copy.data;
    let writes = data.database.revision.saturating_add_unsigned(data.pending_writes.len() as u64);
    let is_trusted = one.origin.doubt().is_none();
    let has_own_database = data.base.is_none();
    let rank = (writes, is_trusted, has_own_database, data.term(), data.index(), data.time_s);
    one.origin.may_be_ours().then_some(rank)
}

impl KnownData<'_> {
    fn keeps(&self, copy: &DatedCopy<'_>) -> bool {
        self.members.iter().any(|member| member.data.replaces(&copy.data))
    }
}

impl DatedCopy<'_> {
    /// Set if nothing proves that this copy contains `other`, but it serves clients, or it has a higher
    /// revision and isn't older. The text says why there is no proof.
    pub fn probably_contains(&self, other: &DataCopy<'_>) -> Option<String> {
        let Comparison::Unproven(why) = compare(&self.data, other) else {
            return None;
        };
        let is_ahead =
            self.data.database.revision > other.database.revision && !self.is_older_than(other);
        (self.data.is_working || is_ahead).then_some(why)
    }

    /// Whether this copy has writes of its own, and has outlived `other` by a day or passed its revision.
    pub fn has_gone_on_from(&self, other: &DataCopy<'_>) -> bool {
        if self.data.is_blank() || other.replaces(&self.data) {
            return false;
        }
        let has_passed =
            self.data.database.revision > other.highest_revision() && !self.is_older_than(other);
        has_passed || self.seconds_after(other).is_some_and(|seconds| seconds > DAY_S)
    }

    fn is_older_than(&self, other: &DataCopy<'_>) -> bool {
        self.seconds_after(other).is_some_and(|seconds| seconds < 0)
    }

    fn seconds_after(&self, other: &DataCopy<'_>) -> Option<i64> {
        Some(self.written_s? - other.time_s?)
    }
}

impl FoundCopy<'_> {
    const fn is_directory(&self) -> bool {
        matches!(self.copy.data.source, Source::Directory(..))
    }

    pub fn is_trusted_directory(&self) -> bool {
        self.is_directory() && self.origin.doubt().is_none()
    }
}

impl Origin<'_> {
    pub fn may_be_ours(self) -> bool {
        self.claim != Claim::Nothing
    }

    pub fn is_named(self) -> bool {
        self.claim == Claim::NamedByOperator
    }

    /// Why a person has to vouch for the copy.
    pub fn doubt(self) -> Option<String> {
        match (self.claim, self.untrusted_writer) {
            (Claim::Nothing, _) | (Claim::OnlyDefaults, None) => Some(self.claim.to_string()),
            (_, Some(user)) => Some(format!("{user} could have written it")),
            (_, None) => None,
        }
    }
}

impl CopyState {
    /// Whether it has writes that the members lack.
    pub const fn is_unused(&self) -> bool {
        match self {
            Self::OtherCluster | Self::KeptByMember | Self::ProbablyKept(_) => false,
            Self::AnotherWasNamed
            | Self::MembersWentOn
            | Self::BehindBackup
            | Self::BehindFoundCopy
            | Self::NeedsPerson
            | Self::Recoverable => true,
        }
    }

    pub const fn competes(&self) -> bool {
        matches!(self, Self::NeedsPerson | Self::Recoverable)
    }

    pub const fn is_recoverable(&self) -> bool {
        matches!(self, Self::Recoverable)
    }
}

impl fmt::Display for CopyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherCluster => "not used, because it isn't this cluster's",
            Self::KeptByMember => {
                "not needed, because a member has its writes, or a restore has discarded them"
            }
            Self::ProbablyKept(_) => "not used, because a member is further ahead",
            Self::AnotherWasNamed => "not used, because you have named other data",
            Self::MembersWentOn => "not used, because the members have taken other writes since",
            Self::BehindBackup => "not used, because a backup is further ahead",
            Self::BehindFoundCopy => "not used, because other data on the hosts is further ahead",
            Self::NeedsPerson => "only used if you choose it",
            Self::Recoverable => "a repair may recover from it",
        })
    }
}
