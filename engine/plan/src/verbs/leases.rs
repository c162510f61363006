//! `upload ... leases`: which of a snapshot's leases a restored cluster gets.

use std::cmp::Reverse;

use runbook_model::action::Action;
use runbook_model::leases::{LeaseCount, LeaseRemoval, SHORT_S};

use super::{VerbContext, Work, file, refuse};
use crate::error::{PlanResult, quoted};

const PREFIXES_SHOWN: usize = 5;

pub(super) fn upload(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let mut work = file::upload(context)?;
    let source = call.required_text("source")?;
    let choice = call.text("leases")?;
    let found = context.view.snapshots.get(&source);
    let limit_s = match choice.as_deref() {
        None | Some("keep") => None,
        Some("expire") => Some(SHORT_S),
        Some("drop") => Some(u64::MAX),
        Some(other) => {
            return refuse(
                format!("`leases` can't be {}", quoted(other)),
                "write `expire`, `keep` or `drop`",
            );
        }
    };
    if limit_s.is_some() && (found.is_none() || !call.run.checked.restores_data()) {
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
    let is_expire = choice.as_deref() == Some("expire");
    let evidence = context.view.lease_evidence.get(&source).filter(|_| is_expire);
    let lengths = leases.values().map(|lease| lease.seconds);
    let removal = LeaseRemoval {
        limit_s: lengths.filter(|seconds| Some(*seconds) <= limit_s).max(),
        evidence: evidence.cloned().unwrap_or_default(),
    };
    for draft in work.actions.iter_mut().filter(|_| !removal.is_empty()) {
        if let Action::Upload { without_leases_s, lease_evidence, .. } = &mut draft.action {
            *without_leases_s = removal.limit_s;
            *lease_evidence = evidence.cloned().map(Box::new);
            draft.summary += ", without the leases that end";
        }
    }
    let reason = match (&choice, evidence) {
        (None, _) => "; `leases \"expire\"` after the `upload` removes the leases of locks",
        (_, Some(_)) => "; the cluster still has them",
        (_, None) if is_expire => "; it is unknown which of them have ended since the snapshot",
        (_, None) => "",
    };
    let [removed, kept] = removal.count(leases);
    if removed.leases > 0 || removed.key_count() > 0 {
        let released = match removal.evidence.released.len() {
            0 => String::new(),
            count => format!(", counting {count} that a kept lease no longer holds"),
        };
        work.notes
            .push(format!("removed before any member starts: {}{released}", describe(&removed)));
    }
    if kept.key_count() > 0 {
        work.notes
            .push(format!("kept, each with its full time again: {}{reason}", describe(&kept)));
    }
    Ok(work)
}

/// Such as `2 leases with 3 keys (/service/shop/ 2, /locks/ 1)`.
fn describe(count: &LeaseCount) -> String {
    let plural = |n: u64, word| format!("{n} {word}{}", if n == 1 { "" } else { "s" });
    let mut prefixes = Vec::from_iter(count.keys.iter().filter(|(prefix, _)| !prefix.is_empty()));
    prefixes.sort_by_key(|(_, keys)| Reverse(**keys));
    prefixes.truncate(PREFIXES_SHOWN);
    let sum =
        format!("{} with {}", plural(count.leases, "lease"), plural(count.key_count(), "key"));
    if prefixes.is_empty() {
        return sum;
    }
    let others = count.key_count() - prefixes.iter().map(|(_, keys)| **keys).sum::<u64>();
    let parts = prefixes.iter().map(|(prefix, keys)| format!("{prefix:.60} {keys}"));
    let parts = parts.chain((others > 0).then(|| format!("others {others}")));
    format!("{sum} ({})", Vec::from_iter(parts).join(", "))
}
