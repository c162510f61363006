//! `restore-keys` and `delete-keys`.
//!
//! Kubernetes' keys are refused, because a write to etcd bypasses the API server's validation. Two
//! Services could get the same IP address, or a Secret with a retired encryption key could break
//! every request that lists Secrets. The garbage collector also remembers deleted UIDs, and would
//! delete their dependents again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use runbook_dsl::catalogue::Verb;
use runbook_model::action::Action;
use runbook_model::advice::command::KEYS;
use runbook_model::backup_name::PendingBackup;
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::Guard;
use runbook_model::key_restore::{
    ComparedKeys, KeyFacts, KeyQuery, KeyRestore, KeyWrite, KeysProblem, MAX_KEYS, PlannedKey,
    WrittenKeys, check_room, record_size,
};
use runbook_model::keys::{KeyName, LIVE};
use runbook_model::plan::Change;
use runbook_model::snapshot_name::SnapshotName;

use super::kept_keys::KeptKeys;
use super::{ActionDraft, VerbCall, VerbContext, Work, cluster, refuse, unchanged};
use crate::error::PlanResult;

/// What fits into one transaction. The run uses the same limits.
const ATOMIC_KEYS: usize = 128;
const ATOMIC_BYTES: u64 = 1 << 20;

/// What becomes of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Write(KeyWrite),
    Changed,
    Extra,
    Leased,
    Same,
}

impl Fate {
    /// Its sign in the list of keys, and its name in the summary.
    const fn describe(self) -> (char, &'static str) {
        match self {
            Self::Write(KeyWrite::Create) => ('+', "to create"),
            Self::Write(KeyWrite::Overwrite) => ('~', "to overwrite"),
            Self::Write(KeyWrite::Delete) => ('-', "to delete"),
            Self::Write(KeyWrite::DeleteLeased) => ('-', "with a lease, to delete for good"),
            Self::Changed => ('=', "changed since, left alone"),
            Self::Extra => ('=', "new since, left alone"),
            Self::Leased => ('=', "with a lease, left alone"),
            Self::Same => ('=', "unchanged"),
        }
    }
}

/// Only checks the arguments: the keys aren't on a host.
pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    query(call)?;
    Choices::read(call).map(|_| ProbeRequest::default())
}

pub(crate) fn query(call: &VerbCall<'_>) -> PlanResult<KeyQuery> {
    let Some(prefix) = call.prefix("prefix")?.filter(|prefix| !prefix.0.is_empty()) else {
        return refuse(
            "the prefix is empty",
            "name the start of the keys; `restore.etcdrb` restores all of them",
        );
    };
    if !call.arguments.contains_key("from") {
        return Ok(KeyQuery {
            prefix,
            is_exact: call.arguments.contains_key("exact"),
            snapshot: None,
            revision: None,
        });
    }
    let from = SnapshotName::from(call.required_text("from")?);
    let snapshot = from.original();
    let revision = from.earlier().map(|at| at.revision);
    if snapshot == LIVE && revision.is_none() {
        return refuse(
            "`live` needs the revision to take the keys from",
            format!(
                "add `-e revision=N`; {keys} shows when keys were deleted",
                keys = KEYS.with("list --deleted --from live")
            ),
        );
    }
    Ok(KeyQuery {
        prefix,
        is_exact: false,
        snapshot: (snapshot != LIVE).then(|| snapshot.to_owned()),
        revision,
    })
}

struct Choices {
    overwrites: bool,
    deletes: bool,
    deletes_leased: bool,
}

impl Choices {
    fn read(call: &VerbCall<'_>) -> PlanResult<Self> {
        let is_chosen = |name: &str, word: &str| match call.text(name)?.as_deref() {
            None | Some("keep") => Ok(false),
            Some(given) if given == word => Ok(true),
            Some(other) => {
                refuse(format!("`{name}` can't be `{other}`"), format!("write `keep` or `{word}`"))
            }
        };
        Ok(Self {
            overwrites: is_chosen("changed", "overwrite")?,
            deletes: is_chosen("extra", "delete")?,
            deletes_leased: is_chosen("leases", "delete")?,
        })
    }

    /// Keys with a lease are locks and registrations. Without their lease, they would never expire.
    fn fate(&self, saved: Option<&KeyFacts>, live: Option<&KeyFacts>) -> Fate {
        match (saved, live) {
            (Some(saved), Some(live)) if saved.sha256 == live.sha256 => Fate::Same,
            (None, Some(live)) if live.has_lease && self.deletes_leased => {
                Fate::Write(KeyWrite::DeleteLeased)
            }
            _ if saved.iter().chain(&live).any(|key| key.has_lease) => Fate::Leased,
            (_, None) => Fate::Write(KeyWrite::Create),
            (Some(_), _) if self.overwrites => Fate::Write(KeyWrite::Overwrite),
            (Some(_), _) => Fate::Changed,
            (None, _) if self.deletes => Fate::Write(KeyWrite::Delete),
            (None, _) => Fate::Extra,
        }
    }

    fn fates<'k>(&self, keys: &'k ComparedKeys) -> BTreeMap<Fate, Vec<&'k KeyName>> {
        let mut fates: BTreeMap<Fate, Vec<_>> = BTreeMap::new();
        for key in keys.saved.keys().chain(keys.live.keys()).collect::<BTreeSet<_>>() {
            let fate = self.fate(keys.saved.get(key), keys.live.get(key));
            fates.entry(fate).or_default().push(key);
        }
        fates
    }
}

pub(super) fn restore(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let query = query(call)?;
    let backup = call.required_text("backup")?;
    context.check_single_host("write the same keys")?;
    if context.is_new_cluster() {
        return refuse(
            "an earlier step replaces the cluster's data, so its keys can't be compared",
            "restore them in a run of their own afterwards",
        );
    }
    check_no_earlier_put(context, |key| query.includes(key))?;
    let keys = match context.observed.keys.get(&query) {
        Some(Ok(keys)) => keys,
        Some(Err(problem)) => return without_keys(context, &query, problem),
        None => {
            return refuse(
                "the keys to restore depend on a host",
                "take the prefix and the snapshot from parameters",
            );
        }
    };
    let origin = match &query.snapshot {
        Some(_) => format!("the snapshot at revision {}", keys.revision),
        None => format!("the cluster at revision {}", keys.revision),
    };
    if keys.saved.is_empty() {
        return refuse(
            format!("{origin} has no key under `{}`", query.prefix),
            format!(
                "{keys} shows its keys, and `--deleted` those that an earlier revision has",
                keys = KEYS.with("list PREFIX --from SNAPSHOT")
            ),
        );
    }
    let fates = Choices::read(call)?.fates(keys);
    let sha256 = query.snapshot.as_ref().and_then(|path| context.observed.snapshots.get(path));
    let restore = KeyRestore {
        source: query.snapshot.clone().unwrap_or_else(|| backup.clone()),
        sha256: sha256.map(|found| found.sha256.clone()),
        revision: keys.revision,
        backup,
        cluster_id: cluster::cluster_id(context),
        through: cluster::members_to_call(context, &[]),
        keys: planned_keys(&fates, keys),
        put: None,
        written: WrittenKeys::default(),
    };
    let size = written_bytes(&restore, &keys.saved);
    if !restore.keys.is_empty() {
        check_backup(context, &restore)?;
        check_room(context.observed, size).or_else(|no_room| refuse(no_room.why, no_room.help))?;
    }
    let is_atomic = restore.keys.len() <= ATOMIC_KEYS && size <= ATOMIC_BYTES;
    let mut notes = notes(&fates, is_atomic);
    notes.extend(undo_note(context, &restore, keys));
    let mut details = Vec::new();
    if fates.contains_key(&Fate::Extra) {
        details.push("`-e extra=delete` deletes the keys that are new since".to_owned());
    }
    let summary = format!("restore the keys under `{}` from {origin}", query.prefix);
    Ok(Work {
        actions: vec![draft(summary, &restore, change(&fates))],
        requires: source_guards(context, &query),
        notes,
        details,
        ..Work::default()
    })
}

pub(super) fn delete(context: &VerbContext<'_>) -> PlanResult<Work> {
    let query = query(&context.call)?;
    let backup = context.call.required_text("backup")?;
    context.check_single_host("delete the same keys")?;
    let kept = KeptKeys::from_call(&context.call, &query.prefix)?;
    let is_deleted = |key: &KeyName| query.includes(key) && !kept.contains(key);
    check_no_earlier_put(context, is_deleted)?;
    if context.is_new_cluster() {
        return refuse(
            "an earlier step replaces the cluster's data, so its keys can't be listed",
            "leave the keys out of the snapshot with `save-snapshot ... without PREFIX`, or delete them in another run",
        );
    }
    let keys = match context.observed.keys.get(&query) {
        Some(Ok(keys)) => ComparedKeys {
            live: keys.live.clone().into_iter().filter(|(key, _)| is_deleted(key)).collect(),
            ..ComparedKeys::default()
        },
        Some(Err(problem)) => return without_keys(context, &query, problem),
        None => {
            return refuse(
                "the keys to delete depend on a host",
                "take the prefix from a parameter",
            );
        }
    };
    if keys.live.is_empty() {
        return Ok(Work::left_undone(nothing_to_delete(&query, &kept)));
    }
    let fates = Choices { deletes: true, ..Choices::read(&context.call)? }.fates(&keys);
    let restore = KeyRestore {
        source: backup.clone(),
        sha256: None,
        revision: 0,
        backup,
        cluster_id: cluster::cluster_id(context),
        through: cluster::members_to_call(context, &[]),
        keys: planned_keys(&fates, &keys),
        put: None,
        written: WrittenKeys::default(),
    };
    check_backup(context, &restore)?;
    let mut notes = notes(&fates, restore.keys.len() <= ATOMIC_KEYS);
    notes.extend(undo_note(context, &restore, &keys));
    let all = context.observed.keys.get(&query).into_iter().flatten();
    let all = all.flat_map(|all| all.live.keys());
    notes.extend(kept.note(keys.live.keys()).or_else(|| kept.note_unused(all)));
    if fates.contains_key(&Fate::Leased) {
        notes.push("`delete-keys ... leases delete` also deletes the keys with a lease".to_owned());
    }
    if keys.live.len() > 1 && keys.live.contains_key(&query.prefix) {
        notes.push(format!("`{}` is a key, and also the prefix of others: `delete-keys KEY exact` deletes only that key", query.prefix));
    }
    let which = if query.is_exact { "key" } else { "keys under" };
    let summary = format!("delete the {which} `{}`", query.prefix);
    Ok(Work { notes, ..vec![draft(summary, &restore, change(&fates))].into() })
}

fn nothing_to_delete(query: &KeyQuery, kept: &KeptKeys) -> String {
    let which = match (query.is_exact, kept.is_empty()) {
        (true, _) => "key",
        (false, true) => "key under",
        (false, false) => "other key under",
    };
    format!("there is no {which} `{}`", query.prefix)
}

/// The keys were read before the run, so they don't show what it puts.
fn check_no_earlier_put(
    context: &VerbContext<'_>,
    is_written: impl Fn(&KeyName) -> bool,
) -> PlanResult<()> {
    let puts = context.view.key_writes.iter().filter(|write| write.put.is_some());
    match puts.flat_map(|put| &put.keys).find(|planned| is_written(&planned.key)) {
        Some(planned) => refuse(
            format!("an earlier line puts `{}`, and a run can only write a key once", planned.key),
            "choose a prefix that doesn't include it, list it in `delete-keys ... keep LIST`, or do this in another run",
        ),
        None => Ok(()),
    }
}

pub(super) fn draft(summary: String, restore: &KeyRestore, change: Change) -> ActionDraft {
    let action = |undo| Action::RestoreKeys { restore: Box::new(restore.clone()), undo };
    ActionDraft {
        summary,
        change,
        undo: restore.can_be_undone().then(|| action(true)).into_iter().collect(),
        action: action(false),
    }
}

pub(super) fn without_keys(
    context: &VerbContext<'_>,
    query: &KeyQuery,
    problem: &KeysProblem,
) -> PlanResult<Work> {
    match problem {
        KeysProblem::Kubernetes(key) if context.line.verb == Verb::PutKey => refuse(
            format!("`{key}` belongs to Kubernetes, and must not be written behind the API server"),
            "use `kubectl apply`",
        ),
        KeysProblem::Kubernetes(key) if query.is_listing() => refuse(
            format!(
                "`{key}` holds an object of Kubernetes, which must not be deleted behind the API server"
            ),
            "use `kubectl delete`",
        ),
        KeysProblem::Kubernetes(key) => refuse(
            format!(
                "`{key}` holds an object of Kubernetes, which must not be written behind the API server: its garbage collector may delete it again, and Services could share an address"
            ),
            format!(
                "{keys} writes manifests for `kubectl create`",
                keys = KEYS.with("export --namespace NAME --before-deletion --from live -o DIR")
            ),
        ),
        KeysProblem::TooMany => refuse(
            format!("there are more than {MAX_KEYS} keys under `{}`", query.prefix),
            format!(
                "work in parts, with longer prefixes; {keys} shows the parts",
                keys = KEYS.with("top PREFIX --sort keys")
            ),
        ),
        KeysProblem::Source { why, help } => refuse(why, help),
        KeysProblem::NoAnswer(why) => {
            context.without_answer(format!("the cluster's keys can't be read: {why}"))
        }
    }
}

fn planned_keys(fates: &BTreeMap<Fate, Vec<&KeyName>>, keys: &ComparedKeys) -> Vec<PlannedKey> {
    let mut planned = Vec::new();
    for (fate, names) in fates {
        if let Fate::Write(write) = *fate {
            planned.extend(names.iter().map(|key| PlannedKey {
                key: (*key).clone(),
                write,
                found: keys.live.get(key).map_or(0, |live| live.mod_revision),
            }));
        }
    }
    planned.sort_by(|a, b| a.key.cmp(&b.key));
    planned
}

fn written_bytes(restore: &KeyRestore, values: &BTreeMap<KeyName, KeyFacts>) -> u64 {
    let size = |planned: &PlannedKey| {
        let value = values.get(&planned.key).map_or(0, |value| value.size);
        record_size(&planned.key, value)
    };
    restore.keys.iter().map(size).sum()
}

pub(super) fn check_backup(context: &VerbContext<'_>, restore: &KeyRestore) -> PlanResult<()> {
    let backup = &restore.backup;
    let is_read = restore.needs_backup() || restore.source == *backup;
    if is_read
        && PendingBackup::parse(Path::new(backup)).is_some()
        && let Err(problem) = context.call.run.files.check_new_backup_is_readable()
    {
        return refuse(
            format!(
                "the run has to read the backup that it saves and encrypts, but `backup_identity` {}",
                problem.why
            ),
            format!("{}; or save it as a plain file with `-e to=FILE`", problem.help),
        );
    }
    if !context.view.created_files.contains(backup) {
        return refuse(
            format!("no earlier step saves `{backup}`, which the undo needs"),
            "give `backup` the path of `save-snapshot`",
        );
    }
    Ok(())
}

/// Old values stay in the history until a compaction, so the undo needs room for a second copy.
fn undo_note(
    context: &VerbContext<'_>,
    restore: &KeyRestore,
    keys: &ComparedKeys,
) -> Option<String> {
    let size = written_bytes(restore, &keys.saved) + written_bytes(restore, &keys.live);
    let no_room = check_room(context.observed, size).err()?;
    restore.needs_backup().then(|| {
        format!(
            "an undo is refused if the old values don't fit into the quota, and they may not: {}",
            no_room.help
        )
    })
}

/// Its diff lists every key that differs.
fn change(fates: &BTreeMap<Fate, Vec<&KeyName>>) -> Change {
    let counts = fates.iter().map(|(fate, keys)| format!("{} {}", keys.len(), fate.describe().1));
    let summary = counts.collect::<Vec<_>>().join("; ");
    if !fates.keys().any(|fate| matches!(fate, Fate::Write(_))) {
        return unchanged(summary);
    }
    let differing = fates.iter().filter(|(fate, _)| **fate != Fate::Same);
    let lines = differing.flat_map(|(fate, keys)| {
        keys.iter().map(move |key| match fate.describe() {
            ('=', why) => format!("= {key}  ({why})\n"),
            _ if *fate == Fate::Write(KeyWrite::DeleteLeased) => {
                format!("- {key}  (with a lease)\n")
            }
            (sign, _) => format!("{sign} {key}\n"),
        })
    });
    Change::Changes { summary, diff: Some(lines.collect()), unstored_diff: None }
}

fn source_guards(context: &VerbContext<'_>, query: &KeyQuery) -> Vec<Guard> {
    let owned = query
        .snapshot
        .iter()
        .map(|path| Guard::SnapshotOwned { members: context.member_hosts(), path: path.clone() });
    let hashed = query.snapshot.iter().map(|path| Guard::SnapshotHashed { path: path.clone() });
    context.failing(owned.chain(hashed))
}

fn notes(fates: &BTreeMap<Fate, Vec<&KeyName>>, is_atomic: bool) -> Vec<String> {
    let notes = [
        (
            fates.contains_key(&Fate::Changed),
            "`-e changed=overwrite` also restores the keys that have changed since",
        ),
        (
            fates.contains_key(&Fate::Leased),
            "keys with a lease are left to their owners: without the lease, they would never expire",
        ),
        (
            fates.contains_key(&Fate::Write(KeyWrite::DeleteLeased)),
            "no undo puts a key with a lease back: its owner has to create it again",
        ),
        (!is_atomic, "this takes several transactions, so clients can see a part of it"),
    ];
    notes.iter().filter(|(applies, _)| *applies).map(|(_, note)| (*note).to_owned()).collect()
}
