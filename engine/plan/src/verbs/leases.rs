//! `upload ... leases`: which of a snapshot's leases a restored cluster gets.

use std::cmp::Reverse;

use runbook_model::action::Action;
use runbook_model::leases::{LeaseCount, Leases};

use super::{VerbContext, Work, file, refuse};
use crate::error::{PlanResult, quoted};
use crate::rehearse::restores_data;

/// Leases of up to this many seconds are locks and heartbeats, whose holders may have changed.
const SHORT_S: u64 = 600;
const PREFIXES_SHOWN: usize = 5;

pub(super) fn upload(context: &VerbContext<'_>) -> PlanResult<Work> {
    let (call, mut work) = (&context.call, file::upload(context)?);
    let (source, choice) = (call.required_text("source")?, call.text("leases")?);
    let found = context.view.snapshots.get(&source);
    let age_s = found
        .and_then(|found| found.taken_s)
        .map(|taken_s| (call.run.now - taken_s).max(0));
    let limit_s = match choice.as_deref() {
        None | Some("keep") => None,
        Some("expire") => Some(age_s.map_or(0, i64::unsigned_abs).max(SHORT_S)),
        Some("drop") => Some(u64::MAX),
        Some(other) => {
            return refuse(
                format!("`leases` can't be {}", quoted(other)),
                "write `expire`, `keep` or `drop`",
            );
        }
    };
    if limit_s.is_some() && (found.is_none() || !restores_data(call.run.checked)) {
        return refuse(
            "`leases` is only for a snapshot that exists before the run, and that the run restores",
            "remove `leases`",
        );
    }
    let Some(leases) = context.view.leases.get(&source) else {
        if limit_s.is_some()
            && found.is_some_and(|found| found.has_leases && found.refused.is_empty())
        {
            return refuse(
                format!("the leases in `{source}` can't be read"),
                "use another snapshot, or add `-e leases=keep`",
            );
        }
        return Ok(work);
    };
    // Unlike the backup's age, the longest lease that goes is the same when a saved plan is made again.
    let longest_s = limit_s.and_then(|limit_s| Some(*leases.range(..=limit_s).next_back()?.0));
    for draft in work.actions.iter_mut().filter(|_| longest_s.is_some()) {
        if let Action::Upload {
            without_leases_s, ..
        } = &mut draft.action
        {
            *without_leases_s = longest_s;
            draft.summary += ", without the leases that end";
        }
    }
    let advice = match (choice.as_deref(), age_s) {
        (None, _) => "; `leases \"expire\"` after the `upload` removes the leases of locks",
        (Some("expire"), None) => {
            "; the snapshot has no manifest, so it is unknown which leases have run out since"
        }
        _ => "",
    };
    work.notes.extend(notes(leases, longest_s, advice));
    Ok(work)
}

fn notes(leases: &Leases, longest_s: Option<u64>, advice: &str) -> impl Iterator<Item = String> {
    let part = |goes| {
        let count = LeaseCount::sum(
            leases
                .iter()
                .filter(|(s, _)| (Some(**s) <= longest_s) == goes),
        );
        (count.leases > 0).then(|| describe(&count))
    };
    let removed = part(true).map(|what| format!("removed before any member starts: {what}"));
    let kept =
        part(false).map(|what| format!("kept, each with its full time again: {what}{advice}"));
    removed.into_iter().chain(kept)
}

/// Such as `2 leases with 3 keys (/service/shop/ 2, /locks/ 1)`.
fn describe(count: &LeaseCount) -> String {
    let plural = |n: u64, word| format!("{n} {word}{}", if n == 1 { "" } else { "s" });
    let mut prefixes = Vec::from_iter(count.keys.iter().filter(|(prefix, _)| !prefix.is_empty()));
    prefixes.sort_by_key(|(_, keys)| Reverse(**keys));
    prefixes.truncate(PREFIXES_SHOWN);
    let sum = format!(
        "{} with {}",
        plural(count.leases, "lease"),
        plural(count.key_count(), "key")
    );
    if prefixes.is_empty() {
        return sum;
    }
    let others = count.key_count() - prefixes.iter().map(|(_, keys)| **keys).sum::<u64>();
    let parts = prefixes
        .iter()
        .map(|(prefix, keys)| format!("{prefix:.60} {keys}"));
    let parts = parts.chain((others > 0).then(|| format!("others {others}")));
    format!("{sum} ({})", Vec::from_iter(parts).join(", "))
}
