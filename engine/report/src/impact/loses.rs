//! The data that a run gives up.
//!
//! A reader may stop after the first words, so the line begins with the worst thing that may be true.
//! No part says "nothing": that word stands alone, if there is no part.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{DataDirChange, Resource};
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::data::loss::includes_later_writes;
use runbook_model::data::{Kept, Stake, UserLoss};
use runbook_model::forecast::{CountedCopy, KeyCount, KeyLoss};
use runbook_model::guard::{Guard, Harm};
use runbook_model::host::HostName;
use runbook_model::key_restore::{KeyRestore, KeyWrite};
use runbook_model::plan::Plan;

use super::clauses::key_writes;
use super::does::restores_other_cluster;
use super::{Measured, NOTHING, Statement, Work, and_list, counted, grouped};
use crate::plan::host_list;
use crate::review::Tone;

/// A statement, and how many keys it is about if that is known.
type Part = Measured;

pub(super) fn describe(work: &Work<'_>) -> Part {
    let mut parts = member_data(work);
    let actions = work.actions.iter().map(|one| &one.planned.action);
    let resources = actions.flat_map(|action| action.resources());
    let writes = key_writes(work.actions.iter());
    if work.plan.is_simulated() && !writes.is_empty() {
        let text = "any keys that the run overwrites or deletes (not counted)";
        parts.push((Statement::new(Tone::Warn, text), None));
    } else {
        parts.extend(replaced_keys(&writes));
    }
    parts.extend(resources.filter_map(resource_loss));
    parts.extend(changed_data_files(work));
    parts.extend(program_loss(work));
    worst_first(parts)
}

fn worst_first(mut parts: Vec<Part>) -> Part {
    let keys = parts.iter().map(|(_, keys)| *keys).sum();
    parts.dedup();

    // A doubt may hide any loss, so it comes before a small loss that is known.
    parts.sort_by_key(|(part, keys)| match (part.tone, keys) {
        (Tone::Bad, _) => 0,
        (_, None) => 1,
        (_, Some(_)) => 2,
    });
    let Some(tone) = parts.iter().map(|(part, _)| part.tone).max() else {
        return (Statement::new(Tone::Good, NOTHING), keys);
    };
    let texts: Vec<_> = parts.into_iter().map(|(part, _)| part.text).collect();
    (Statement::new(tone, texts.join("; ")), keys)
}

/// This includes the programs with `leaves etcd`, which says nothing about keys.
fn program_loss(work: &Work<'_>) -> Option<Part> {
    let steps = work.steps_with(|one| work.plan.is_unpredictable(one.planned))?;
    Some((Statement::depends_on_program(&steps), None))
}

fn changed_data_files(work: &Work<'_>) -> Option<Part> {
    let steps = work.steps_touching(|resource| resource.changes_data_file())?;
    let text = format!(
        "possibly keys: a database or log of etcd is changed in {steps}, and wasn't compared with other copies"
    );
    Some((Statement::new(Tone::Warn, text), None))
}

#[deny(clippy::wildcard_enum_match_arm)]
fn resource_loss(resource: Resource<'_>) -> Option<Part> {
    let text = match resource {
        Resource::Cluster(ClusterChange::Compact { keep: 0, .. }) => {
            "only history: all earlier revisions".to_owned()
        }
        Resource::Cluster(ClusterChange::Compact { keep, all_above }) => format!(
            "only history: all but the last {}{}",
            counted(*keep, "revision"),
            all_above.map_or("", |_| ", and those too if that doesn't free enough")
        ),
        Resource::Auth(AuthChange::DeleteUser { user }) => format!("the etcd user {user}"),
        Resource::Auth(AuthChange::SetPassword { user, .. }) => {
            format!("the old password of {user}")
        }
        // `describe` counts or names these.
        Resource::Keys { .. } | Resource::DataDir { .. } | Resource::Unknown => return None,
        // These hold none of the cluster's data, or an undo brings them back.
        Resource::File { .. }
        | Resource::Scratch { .. }
        | Resource::LocalFile { .. }
        | Resource::Service { .. }
        | Resource::System(_)
        | Resource::Cluster(_)
        | Resource::Auth(_) => return None,
    };
    Some((Statement::new(Tone::Warn, text), Some(0)))
}

/// One part each for all deletions, all puts and all restores of keys.
fn replaced_keys(writes: &[&KeyRestore]) -> Vec<Part> {
    let count = |is_kind: fn(&KeyRestore) -> bool, write| {
        let keys = writes.iter().filter(|one| is_kind(one)).flat_map(|one| &one.keys);
        keys.filter(|key| key.write == write).count() as u64
    };
    let mut parts = Vec::new();
    let leased = count(KeyRestore::only_deletes, KeyWrite::DeleteLeased);
    let deleted = count(KeyRestore::only_deletes, KeyWrite::Delete) + leased;
    if deleted > 0 {
        let mut text = counted(deleted, "key");
        if leased > 0 {
            text += &format!(" ({} with a lease, which no undo puts back)", grouped(leased));
        }
        parts.push((Statement::new(Tone::Bad, text), Some(deleted)));
    }
    let replaced = count(|one| one.put.is_some(), KeyWrite::Overwrite);
    if replaced > 0 {
        let text = format!("the old value of {}", counted(replaced, "key"));
        parts.push((Statement::new(Tone::Warn, text), Some(replaced)));
    }
    if writes.iter().any(|one| one.has_source()) {
        let loss = KeyLoss {
            new: count(KeyRestore::has_source, KeyWrite::Delete),
            changed: count(KeyRestore::has_source, KeyWrite::Overwrite),
            ..KeyLoss::default()
        };
        // The keys that it creates may be another cluster's, so they needn't have been deleted here.
        parts.extend(of_keys(&loss, None));
    }
    parts
}

fn all_keys(work: &Work<'_>) -> String {
    let keys = format!("all keys of {}", work.plan.cluster);
    match work.steps_touching(|resource| resource.is_backup()) {
        Some(steps) => format!("{keys}, except for the backup from {steps}"),
        None => keys,
    }
}

/// What goes with data directories, or with the members that are outvoted after a start.
fn member_data(work: &Work<'_>) -> Vec<Part> {
    let plan = work.plan;
    let Some(stake) = Stake::of(plan).filter(|_| !plan.is_rehearsal()) else {
        return Vec::new();
    };
    let gives_up = match stake.kept {
        Kept::Elected => work.steps_with_work(|one| plan.planned_member_change(one.work).is_some()),
        _ => work.steps_touching(|resource| {
            matches!(
                resource,
                Resource::DataDir {
                    change: DataDirChange::Archived | DataDirChange::Restored(_),
                    ..
                }
            )
        }),
    };
    let lacking = lacking_hosts(plan, &stake);
    if gives_up.is_none() {
        return Vec::new();
    }

    let others = &plan.forecast.other_copies;
    let counted_others = others.iter().filter_map(|copy| other_copy_loss(plan, copy));
    let more: Vec<_> = plan
        .salvage_losses()
        .cloned()
        .map(uncounted)
        .chain(user_losses(&plan.forecast.users))
        .chain(counted_others)
        .chain(uncounted_copies(others))
        .collect();
    let counted = match &plan.forecast.keys {
        Some(KeyCount::Counted(loss)) => Some(loss),
        Some(KeyCount::Unknown { .. }) | None => None,
    };
    let later = includes_later_writes(plan).then_some("any write after this plan");
    let only_on_lacking =
        || uncounted(format!("any writes that are only on {lacking} (not counted)"));
    let left_out = left_out_voter_loss(plan, &stake);
    let mut parts = match stake.kept {
        Kept::Nothing => vec![uncounted(all_keys(work))],
        Kept::Snapshot { .. } => {
            restore_loss(plan, !lacking.is_empty(), &more, later).into_iter().collect()
        }
        Kept::Survivor { ref host, .. } => match (counted, later) {
            (Some(loss), _) => survivor_losses(host, loss, later),
            (None, Some(later)) if lacking.is_empty() => vec![uncounted(later.to_owned())],
            (None, Some(later)) => vec![only_on_lacking(), uncounted(later.to_owned())],
            (None, None) if !lacking.is_empty() => vec![only_on_lacking()],
            (None, None) if more.iter().any(|(part, _)| part.tone == Tone::Bad) => Vec::new(),
            // Whatever the survivor has missed is then on the voters that are left out.
            (None, None) if left_out.is_some() && stake.hosts.len() == 1 => Vec::new(),
            (None, None) => {
                let mut text = format!("possibly the last writes, if {host} missed them");
                if more.is_empty() && left_out.is_none() {
                    text += &format!("; it has all that {} have", compared_copies(plan));
                }
                vec![(Statement::new(Tone::Warn, text), None)]
            }
        },
        Kept::Others | Kept::Elected if !lacking.is_empty() => vec![only_on_lacking()],
        Kept::Others | Kept::Elected => Vec::new(),
    };
    parts.extend(more);
    parts.extend(left_out);
    parts.extend(v2_loss(plan));
    parts
}

fn uncounted(text: String) -> Part {
    (Statement::new(Tone::Bad, text), None)
}

/// Without a quorum that serves, a voter that takes no part in the run may have the newest writes.
fn left_out_voter_loss(plan: &Plan, stake: &Stake) -> Option<Part> {
    let replaces_data = matches!(stake.kept, Kept::Snapshot { .. } | Kept::Survivor { .. });
    if !replaces_data || plan.quorum_before.holds() {
        return None;
    }
    let hosts = plan.members.keys();
    let left_out: Vec<_> = hosts.filter(|host| !stake.hosts.contains(host)).collect();
    let mut places = Vec::new();
    if !left_out.is_empty() {
        places.push(host_list(&left_out));
    }

    // The plan has no names for the voters that aren't among its members.
    if let unnamed @ 1.. = plan.quorum_before.voters.saturating_sub(plan.members.len()) {
        let members = counted(unnamed as u64, "member");
        places.push(format!("{members} that this run leaves out"));
    }
    let text = format!("any writes that are only on {}", places.join(" or on "));
    (!places.is_empty()).then(|| uncounted(text))
}

/// `lost_keys` only counts the keys of the v3 API.
fn v2_loss(plan: &Plan) -> Option<Part> {
    let keys = plan.requires.iter().find_map(|planned| match &planned.guard {
        Guard::Harmless { harm: Harm::V2Keys { .. } } => Some("all keys"),
        Guard::Harmless { harm: Harm::UnreadV2Keys { .. } } => Some("any keys"),
        _ => None,
    })?;
    let text = format!("{keys} of the v2 API");
    Some((Statement::new(Tone::Bad, text), Some(0)))
}

/// After a split brain, a key that only the survivor has may be new there, or deleted on the other side.
fn survivor_losses(host: &HostName, loss: &KeyLoss, later: Option<&str>) -> Vec<Part> {
    let lost = KeyLoss { deleted: 0, ..loss.clone() };
    let mut parts: Vec<_> = of_keys(&lost, later).into_iter().collect();
    if loss.deleted > 0 {
        let text = format!(
            "clients get {} that only {host} has, even if deleted elsewhere",
            counted(loss.deleted, "key")
        );
        parts.push((Statement::new(Tone::Warn, text), Some(0)));
    }
    parts
}

/// Without a salvaged survivor, whose losses are named.
fn lacking_hosts(plan: &Plan, stake: &Stake) -> String {
    let lacking = plan.losses.iter().filter(|loss| loss.lacks.is_some()).map(|loss| &loss.host);
    host_list(&lacking.filter(|host| !stake.keeps_holes_of(host, plan)).collect::<Vec<_>>())
}

/// None if nothing is lost, or if `more` says all that is.
fn restore_loss(plan: &Plan, has_gap: bool, more: &[Part], later: Option<&str>) -> Option<Part> {
    let unknown =
        |why: &str| format!("all writes since the backup; the keys were not counted: {why}");
    let text = match (&plan.forecast.keys, &plan.forecast.backup) {
        (Some(KeyCount::Counted(loss)), _) if restores_other_cluster(plan) => {
            return Some(other_cluster_loss(loss, later));
        }
        (Some(KeyCount::Counted(loss)), _) => return of_keys(loss, later),
        (Some(KeyCount::Unknown { why, total: Some(total) }), _) => {
            format!("{}; the cluster has {} now", unknown(why), grouped(*total))
        }
        (Some(KeyCount::Unknown { why, .. }), _) => unknown(why),
        (None, _) if !plan.forecast.other_copies.is_empty() && !more.is_empty() => {
            later?.to_owned()
        }
        (None, Some(_)) if !has_gap && !plan.quorum_before.holds() => {
            let mut text = "possibly writes after the backup".to_owned();
            text.extend(later.map(|later| format!(", and {later}")));
            text += &format!("; it has all that {} have", compared_copies(plan));
            return Some((Statement::new(Tone::Warn, text), None));
        }
        (None, _) => "all writes since the backup; the keys were not counted".to_owned(),
    };
    Some((Statement::new(Tone::Bad, text), None))
}

/// The two clusters share no history, so no key is new, and none comes back.
fn other_cluster_loss(loss: &KeyLoss, later: Option<&str>) -> Part {
    let total = loss.new + loss.changed + loss.leased;
    let bound = loss.incomplete.as_ref().map_or("", |_| "at least ");
    let mut text = format!(
        "{bound}{} that the other cluster's snapshot lacks, or has in another version",
        counted(total, "key")
    );
    text.extend(later.map(|later| format!(", and {later}")));
    (Statement::new(Tone::Bad, text), loss.incomplete.is_none().then_some(total))
}

/// A write may also lie where no one has looked, so this names the copies that were compared.
fn compared_copies(plan: &Plan) -> String {
    let others = match plan.forecast.other_copies.as_slice() {
        [] => String::new(),
        [one] => format!(" and {}", one.name),
        several => format!(" and {} other copies", several.len()),
    };
    format!("the members' data directories{others}")
}

const fn is_nothing(loss: &KeyLoss) -> bool {
    loss.new + loss.changed + loss.leased == 0 && loss.incomplete.is_none()
}

fn returning_keys(loss: &KeyLoss) -> Option<String> {
    match loss.deleted {
        0 => None,
        1 => Some("1 deleted key comes back".to_owned()),
        count => Some(format!("{} deleted keys come back", grouped(count))),
    }
}

/// Copies may have the same keys, so their counts can't be added up.
fn other_copy_loss(plan: &Plan, CountedCopy { name, keys }: &CountedCopy) -> Option<Part> {
    let (tone, text) = match keys {
        KeyCount::Counted(loss) if restores_other_cluster(plan) => {
            (Tone::Bad, other_cluster_loss(loss, None).0.text)
        }
        KeyCount::Counted(loss) if is_nothing(loss) => (Tone::Bad, returning_keys(loss)?),
        KeyCount::Counted(loss) => {
            let (statement, _) = of_keys(loss, None)?;
            (statement.tone, statement.text)
        }
        KeyCount::Unknown { .. } => return None,
    };
    Some((Statement::new(tone, format!("compared with {name}: {text}")), None))
}

/// One part for each reason why the keys of copies weren't counted.
fn uncounted_copies(copies: &[CountedCopy]) -> Vec<Part> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for CountedCopy { name, keys } in copies {
        if let KeyCount::Unknown { why, .. } = keys {
            names.entry(why).or_default().push(name);
        }
    }
    let describe = |(why, names): (&str, Vec<&str>)| {
        let places = names.join(" or in ");
        uncounted(format!("any writes that are only in {places} (not counted; {why})"))
    };
    names.into_iter().map(describe).collect()
}

fn user_losses(loss: &UserLoss) -> Vec<Part> {
    const MOST_NAMES: usize = 3;
    let named = |names: &BTreeSet<String>, noun: &str| {
        let mut shown: Vec<_> = names.iter().take(MOST_NAMES).map(String::as_str).collect();
        shown.extend((names.len() > MOST_NAMES).then_some("..."));
        (!names.is_empty())
            .then(|| format!("{} ({})", counted(names.len() as u64, noun), shown.join(", ")))
    };
    let verb = if loss.deleted_users.len() == 1 { "comes" } else { "come" };
    let texts = [
        named(&loss.users, "user"),
        named(&loss.roles, "role"),
        named(&loss.changed_users, "user")
            .map(|users| format!("any newer password or role of {users}")),
        named(&loss.changed_roles, "role").map(|roles| format!("any newer permission of {roles}")),
        named(&loss.deleted_users, "deleted user").map(|users| format!("{users} {verb} back")),
    ];
    let unread = loss.unread.iter().map(|copy| format!("the users of {copy} were not counted"));
    let all = texts.into_iter().flatten().chain(unread);
    all.map(|text| (Statement::new(Tone::Bad, text), Some(0))).collect()
}

/// `later` names the writes that are lost although they couldn't be counted yet. None if the
/// keys stay as they are.
fn of_keys(loss: &KeyLoss, later: Option<&str>) -> Option<Part> {
    let prefixes = loss.prefixes.iter();
    let prefixes =
        Vec::from_iter(prefixes.map(|one| format!("{} {}", one.prefix, grouped(one.keys))));
    let mut new = counted(loss.new, "new key");
    if !prefixes.is_empty() {
        let listed: u64 = loss.prefixes.iter().map(|one| one.keys).sum();
        let more = if listed < loss.new { ", ..." } else { "" };
        new += &format!(" ({}{more})", prefixes.join(", "));
    }
    let kinds = [
        (loss.new, new),
        (loss.changed, counted(loss.changed, "change")),
        (loss.leased, counted(loss.leased, "leased key")),
    ];
    let total: u64 = kinds.iter().map(|(count, _)| count).sum();
    let lost = kinds.into_iter().filter(|(count, _)| *count > 0).map(|(_, text)| text);
    let lost = and_list(&Vec::from_iter(lost.chain(later.map(str::to_owned))));
    let (tone, lost) = match (total, &loss.incomplete) {
        (0, Some(why)) => {
            let mut text = format!("possibly keys that were not counted ({why})");
            text.extend(later.map(|later| format!(", and {later}")));
            (Tone::Warn, Some(text))
        }
        (0, None) => (Tone::Warn, later.map(str::to_owned)),
        (_, Some(why)) => (Tone::Bad, Some(format!("at least {lost} ({why})"))),
        (_, None) => (Tone::Bad, Some(lost)),
    };
    let texts: Vec<_> = lost.into_iter().chain(returning_keys(loss)).collect();
    if texts.is_empty() {
        return None;
    }
    Some((Statement::new(tone, texts.join("; ")), loss.incomplete.is_none().then_some(total)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_that_were_not_counted_for_one_reason_share_a_part() {
        let copy = |name: &str| CountedCopy {
            name: name.to_owned(),
            keys: KeyCount::Unknown { why: "too large".to_owned(), total: None },
        };
        let (line, keys) = worst_first(uncounted_copies(&[copy("a:/x"), copy("b:/y")]));
        assert_eq!(
            (&*line.text, keys),
            ("any writes that are only in a:/x or in b:/y (not counted; too large)", None)
        );
    }

    #[test]
    fn a_loss_comes_before_a_doubt_and_a_doubt_before_a_small_loss() {
        let part = |tone, text, keys| (Statement::new(tone, text), keys);
        let (line, keys) = worst_first(vec![
            part(Tone::Warn, "history", Some(0)),
            part(Tone::Warn, "doubt", None),
            part(Tone::Bad, "2 keys", Some(2)),
        ]);
        assert_eq!((&*line.text, keys), ("2 keys; doubt; history", None));
    }

    #[test]
    fn nothing_stands_alone() {
        let line = |deleted, incomplete: Option<&str>, later| {
            let loss = KeyLoss {
                deleted,
                incomplete: incomplete.map(str::to_owned),
                ..KeyLoss::default()
            };
            let (line, _) = worst_first(of_keys(&loss, later).into_iter().collect());
            line.text
        };
        assert_eq!(line(0, None, None), "nothing");
        assert_eq!(line(1, None, None), "1 deleted key comes back");
        assert_eq!(line(0, None, Some("later writes")), "later writes");
        assert_eq!(
            line(0, Some("too slow"), Some("later writes")),
            "possibly keys that were not counted (too slow), and later writes"
        );
    }
}
