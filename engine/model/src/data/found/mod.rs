//! The copies that people and their scripts have made, such as `/var/lib/etcd.bak` or a nightly
//! snapshot. No run changes them.
//!
//! `claim.rs` decides whose each copy is, and `state.rs` what a repair does with it. This file takes
//! their input from a view.
//!
//! ```text
//! search.sh  -->  FoundPath  --read-->  DataCopy  --Claim, compare-->  CopyState
//! ```
//!
//! Each host walks its own directories, and `classify.sh` in `engine/host` identifies files by
//! their first bytes. `../search.rs` decides which of the results are worth reading. They are then
//! opened by the same code as a snapshot that the operator names with `snapshot=DIR`. A data
//! directory that is named like that is read with its WAL, and `../kept.rs` says on which host.
//!
//! Every copy with writes that the members lack is reported, both by `../copy_list.rs` and in the
//! plan's `Loses` line. But only those in the states `Recoverable` and `NeedsPerson` compete as the
//! source of a rebuild.

mod claim;
mod state;
#[cfg(test)]
mod tests;

pub use self::claim::Claim;
use self::claim::ClaimFacts;
use self::state::KnownData;
pub use self::state::{CopyState, DatedCopy, FoundCopy, Origin};
use super::{DataCopy, Source};
use crate::view::View;

/// Every found copy that has data, with its state. The copy that has got furthest comes first.
pub fn judged(view: &View) -> Vec<(FoundCopy<'_>, CopyState)> {
    let found: Vec<_> = all(view).collect();
    if found.is_empty() {
        return Vec::new();
    }
    let known = KnownData {
        members: view.member_copies().into_iter().map(|data| dated(view, data)).collect(),
        backups: view.backup_copies().map(|data| dated(view, data)).collect(),
        has_named_snapshot: view.has_named_backup(),
    };
    state::decide(found, &known)
}

/// The data of the copies whose state fits, in the same order.
pub fn in_state(view: &View, fits: impl Fn(&CopyState) -> bool) -> Vec<DataCopy<'_>> {
    let fitting = judged(view).into_iter().filter(|(_, state)| fits(state));
    fitting.map(|(found, _)| found.copy.data).collect()
}

/// The copies that may be this cluster's. Unlike their states, this needs no comparison.
pub fn of_cluster(view: &View) -> impl Iterator<Item = DataCopy<'_>> {
    all(view).filter(|found| found.origin.may_be_ours()).map(|found| found.copy.data)
}

/// The reasons for each copy's state, for `-v`.
pub fn explain(view: &View) -> Vec<String> {
    let line = |(FoundCopy { copy, origin }, state): (FoundCopy<'_>, _)| {
        let whose = origin.doubt().unwrap_or_else(|| origin.claim.to_string());
        format!("{}: {state} ({whose})", copy.data.source)
    };
    judged(view).into_iter().map(line).collect()
}

fn all(view: &View) -> impl Iterator<Item = FoundCopy<'_>> {
    view.readable_copies().filter_map(|data| {
        Some(FoundCopy { origin: origin(view, &data)?, copy: dated(view, data) })
    })
}

pub(super) fn dated<'a>(view: &View, data: DataCopy<'a>) -> DatedCopy<'a> {
    DatedCopy { written_s: view.written_s(&data), data }
}

/// None unless the search has found the copy.
pub fn origin<'a>(view: &'a View, copy: &DataCopy<'_>) -> Option<Origin<'a>> {
    let (Source::Directory(host, path) | Source::File(host, path)) = copy.source else {
        return None;
    };
    let spec = view.specs.get(host)?;
    let mut facts = ClaimFacts {
        listed: &copy.database.members,
        cluster: view.specs.values().collect(),
        current: view.member_list(),
        local_name: &spec.name,
        suffix: None,
        is_named: false,
    };
    if let Some(Ok(directory)) = copy.directory().and_then(|place| view.directories.get(&place)) {
        facts.listed = directory.named_members();
        facts.suffix = path.strip_prefix(&spec.data_dir);
        facts.is_named = spec.data_copy.as_deref() == Some(path);
    }
    let untrusted_writer = match view.found_at(host, path) {
        Some(file) if !facts.is_named => file.untrusted_writer(spec, view),
        Some(_) | None => None,
    };
    Some(Origin { claim: facts.decide(), untrusted_writer })
}

/// Why a person has to vouch for a found copy.
pub fn doubt_about(view: &View, copy: &DataCopy<'_>) -> Option<String> {
    origin(view, copy)?.doubt()
}

/// Whether the members have taken other writes since a copy that the operator hasn't named.
pub(super) fn is_left_behind(view: &View, copy: &DataCopy<'_>) -> bool {
    let mut members = view.member_copies().into_iter();
    !origin(view, copy).is_some_and(Origin::is_named)
        && members.any(|member| dated(view, member).has_gone_on_from(copy))
}

/// The time of the newest data that is known to be this cluster's.
pub(super) fn newest_write_s(view: &View) -> Option<i64> {
    let trusted = all(view)
        .filter(|found| found.origin.may_be_ours() && found.origin.untrusted_writer.is_none());
    let mut copies: Vec<_> =
        trusted.map(|found| found.copy.data).chain(view.backup_copies()).collect();
    if !view.is_empty_cluster() {
        copies.extend(view.member_copies());
    }
    copies.iter().filter(|copy| !copy.is_blank()).filter_map(|copy| view.written_s(copy)).max()
}
