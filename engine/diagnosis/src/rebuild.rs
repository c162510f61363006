//! Which copy a cluster is rebuilt from, or between which copies a person has to choose.

use std::collections::BTreeMap;

use runbook_model::advice::Job;
use runbook_model::advice::command::{EXEC, REPAIR, STATUS};
use runbook_model::agreement::Agreement;
use runbook_model::data::copies::newest_data;
use runbook_model::data::copy_list::unread_copies;
use runbook_model::data::salvage::salvaged_copy;
use runbook_model::data::{CopyState, DISCARD_DATA, DataCopy, Gap, Source, found};
use runbook_model::host::{ATTESTED_DEAD, HostName};
use runbook_model::installation::missing::hosts_without_etcd;
use runbook_model::member_list::voters_elsewhere;
use runbook_model::pod::PodOrder;
use runbook_model::snapshot::KnownBackup;
use runbook_model::view::View;

use crate::dead_hosts::risk_of_attesting;
use crate::pod_remedies::has_unread_pvc;
use crate::remedy::{Override, Remedies, Remedy, Rival};

pub(crate) const DECIDE: &str = "decide whose data is right, and run the command for that choice; the other data is moved away, and kept";

const CHOOSE_COPY: &str =
    "choose the copy to continue with, and run its command; no copy is changed or deleted";

/// The plan of a remedy says more exactly what this override gives up.
pub const DISCARD: Override = (DISCARD_DATA, "writes that are only in the discarded data are lost");
/// So does the plan of a restore over a cluster that serves.
pub const WRITES_SINCE_BACKUP: &str = "every write since the backup is lost";
const WITH_HOLES: Override = (DISCARD_DATA, "you accept data that may lack writes");
const BEHIND_ANOTHER: Override =
    ("behind-another", "the writes that only the other members have are lost");
const SEVERAL_CLUSTERS: Override = ("several-clusters", "all hosts become one cluster");
const CORRUPT_SNAPSHOT: Override = (
    "corrupt-snapshot",
    "you accept data from the time of a CORRUPT alarm, which may be the wrong copy",
);
const CLOCK_SKEW: Override =
    ("clock-skew", "a member whose clock is wrong may refuse certificates");
const WITHOUT_BUMP: Override =
    ("without-bump", "Kubernetes' controllers and kubelets have to be restarted afterwards");
const OTHER_CLUSTER: Override = ("other-cluster", "the cluster gets the data of another one");
const WITHOUT_HASH: Override =
    ("without-hash", "you accept a copied database, which has no checksum");

/// The task if no data was found. It names its command, because it also ends the refusals of others.
pub fn pass_snapshot() -> String {
    format!("run {REPAIR} with `-e snapshot=FILE` or `-e snapshot=HOST:/PATH`")
}

/// Too few members can run again, so the cluster has to be made anew.
pub(crate) fn rebuild(view: &View, out: &mut Remedies) {
    out.task = view.specs.keys().find_map(|host| reading_task(host, view));
    if out.task.is_some() {
        return;
    }
    let mut members = newest_data(view, view.specs.keys());
    // An operator who names a snapshot has chosen it over a database with holes.
    let passed_over: Vec<_> = members
        .extract_if(.., |copy| view.has_named_backup() && !copy.holes().is_empty())
        .collect();
    let sources = histories(
        members
            .iter()
            .cloned()
            .chain(found::in_state(view, CopyState::is_recoverable))
            .chain(view.backup_copies()),
    );
    out.rival = rival(&sources, view);
    if out.rival.is_some() {
        // The list has the commands for found directories.
        let usable = sources.iter().filter(|copy| !copy.is_blank() && copy.directory().is_none());
        out.choices.extend(usable.filter_map(|copy| Some(vec![from_copy(copy, view)?])));
        out.task = Some(CHOOSE_COPY.to_owned());
        return;
    }
    match sources.as_slice() {
        // The PVCs may have data, and the first run reads them.
        [] if view.specs.keys().any(|host| has_unread_pvc(host, view)) => return,
        [] | [_] if offer_stranded_data(sources.first(), view, out) => return,
        [] => {
            let restore = pass_snapshot();
            let is_blank = hosts_without_etcd(view).len() == view.specs.len();
            out.task = Some(if is_blank {
                let deploy = EXEC.with("deploy.etcdrb");
                format!(
                    "no host has etcd's data, and no backup was found: {deploy} creates a new cluster. To restore an old one instead, {restore}"
                )
            } else {
                format!("no host that responds has usable data, and no backup was found: {restore}")
            });
        }
        [only] if is_locked_out(only, view) => {
            out.task = Some(format!(
                "the user `root` is lost, so nobody could log in after a recovery: copy the data directory of {} to the control node, run `runbook snapshot salvage DIR -o salvaged.db --disable-auth`, and then {}",
                only.source,
                REPAIR.with("-e snapshot=salvaged.db")
            ));
            return;
        }
        [only] => {
            let has_more = |copy: &&DataCopy<'_>| {
                only.host().is_none()
                    && copy.database.revision > only.database.revision
                    && !is_locked_out(copy, view)
            };
            if let Some(salvaged) = passed_over.iter().find(has_more) {
                out.choices
                    .extend([salvaged, only].map(|copy| Vec::from_iter(from_copy(copy, view))));
                out.task = Some(DECIDE.to_owned());
                out.with_discard = from_copy(only, view);
                return;
            }
            out.candidates.extend(from_copy(only, view));
        }
        several => {
            let each = several.iter().map(|copy| Vec::from_iter(from_copy(copy, view)));
            out.choices.extend(each);
            out.task = Some(DECIDE.to_owned());
            out.with_discard = despite_holes(several).and_then(|copy| from_copy(copy, view));
            return;
        }
    }
    explain_other_runbook(sources.first(), members.first(), view, out);
}

/// A run has moved the members' data away, and has then stopped. It may have been meant to get rid of
/// that data, so a person decides, unless `other` has all of it. Returns whether there is such a choice.
fn offer_stranded_data(other: Option<&DataCopy<'_>>, view: &View, out: &mut Remedies) -> bool {
    let Some((host, dir)) = view.specs.keys().find_map(|h| Some((h, view.stranded_dir(h)?))) else {
        return false;
    };
    let other = other.and_then(|copy| from_copy(copy, view));
    if view.has_named_backup() || other.as_ref().is_some_and(|remedy| remedy.keeps_all) {
        return false;
    }
    let job = Job::Restore { snapshot: Some(format!("{host}:{dir}")), without: Vec::new() };
    let mut back = Remedy::new(job, "returns to the data that the stopped run has moved away");
    back.may_override.extend([(ATTESTED_DEAD, risk_of_attesting(view)), CLOCK_SKEW, WITHOUT_BUMP]);
    out.choices.extend([vec![back], other.iter().cloned().collect()]);
    out.with_discard = other;
    out.task = Some(DECIDE.to_owned());
    true
}

/// Says why a recovery was preferred to a restore, or a restore to a recovery.
fn explain_other_runbook(
    chosen: Option<&DataCopy<'_>>,
    best_member: Option<&DataCopy<'_>>,
    view: &View,
    out: &mut Remedies,
) {
    let (runbook, why) = match (chosen.and_then(DataCopy::disk_host), best_member) {
        (Some(_), _) => match view.backups.first() {
            Some(backup) => {
                (Job::RESTORE, format!("the backup is at revision {}", backup.revision))
            }
            None => return,
        },
        (None, Some(data)) => {
            // In case the backup can't be restored.
            out.choices.push(Vec::from_iter(from_copy(data, view).filter(|_| !data.is_blank())));
            let name = data.source;
            let at = data.position();
            (
                Job::RECOVER_MAJORITY,
                format!("the newest data on a disk is older: {name} is at {at}"),
            )
        }
        (None, None) => {
            (Job::RECOVER_MAJORITY, "no intact database was found on a disk".to_owned())
        }
    };
    out.not_chosen.push((runbook.to_owned(), why));
}

fn is_locked_out(copy: &DataCopy<'_>, view: &View) -> bool {
    let salvaged = copy.host().and_then(|host| view.salvaged(host));
    copy.is_salvaged() && salvaged.is_some_and(|salvaged| salvaged.is_locked_out)
}

/// The source to take if only the holes of salvaged databases keep it from containing the others. A
/// salvage has been filled in from the earlier copies of its history.
fn despite_holes<'s, 'a>(sources: &'s [DataCopy<'a>]) -> Option<&'s DataCopy<'a>> {
    let (sound, salvaged): (Vec<_>, Vec<_>) =
        sources.iter().partition(|copy| copy.holes().is_empty());
    let best =
        salvaged.into_iter().max_by_key(|copy| (copy.database.revision, copy.database.keys))?;
    let is_earlier = |copy: &DataCopy<'_>| {
        best.is_related(copy) && copy.database.revision <= best.database.revision
    };
    match sound[..] {
        [only] if !is_earlier(only) => Some(only),
        [] | [_] => sources.iter().all(is_earlier).then_some(best),
        _ => None,
    }
}

/// Whether the search has found something that none of these sources is known to contain.
pub(crate) fn rival(sources: &[DataCopy<'_>], view: &View) -> Option<Rival> {
    let others = found::in_state(view, |state| *state == CopyState::NeedsPerson);
    let may_be_planted =
        |copy| found::origin(view, copy).is_some_and(|origin| origin.untrusted_writer.is_some());
    let all = histories(sources.iter().cloned().chain(others));
    let is_new = |copy: &DataCopy<'_>| sources.iter().all(|known| known.source != copy.source);
    let is_chosen =
        view.has_named_backup() || view.specs.values().any(|spec| spec.data_copy.is_some());
    match all.as_slice() {
        [best] if is_new(best) && !may_be_planted(best) => best.argument().map(Rival::Best),
        all if all.iter().any(is_new) => Some(Rival::Undecided),
        // A member's own data is later than any backup of it, whatever the files' times say.
        [best] if !is_chosen && (best.host().is_none() || best.is_blank()) => {
            let written_s = if best.is_blank() { None } else { view.written_s(best) };
            let unread = unread_copies(view, written_s);
            unread.iter().any(|copy| copy.is_promising).then_some(Rival::Undecided)
        }
        _ => None,
    }
}

/// A former member or a clone must not start as it is: it would contact its former peers. Whether it
/// becomes a cluster of its own is a person's decision, and naming a snapshot makes that decision.
pub(crate) fn separate(view: &View) -> Remedies {
    let mut out = Remedies::default();
    if view.has_named_backup() {
        let named = view.backup_copies();
        out.candidates.extend(named.filter_map(|copy| from_copy(&copy, view)));
    } else {
        rebuild(view, &mut out);
        out.choices.insert(0, std::mem::take(&mut out.candidates));
    }
    out
}

/// What the operator accepts if members may still run. `with_quorum` is for a cluster that serves.
fn risk_of_running(with_quorum: &'static str, view: &View) -> &'static str {
    if view.other_cluster.is_some() {
        "this host becomes a cluster of its own, beside its former cluster"
    } else if view.quorum().holds() {
        with_quorum
    } else if view.specs.keys().all(|host| view.facts(host).is_some())
        && view.quorum().voters <= view.specs.len()
        && voters_elsewhere(view).is_empty()
    {
        "the members that still run are stopped, although they might yet elect a leader"
    } else {
        risk_of_attesting(view)
    }
}

/// If members that work have different data and no majority agrees: one choice for each hash.
pub(crate) fn between_hashes(view: &View) -> Vec<Vec<Remedy>> {
    if view.cluster.agreement(&[]) != Agreement::NoMajority {
        return Vec::new();
    }
    let mut by_hash: BTreeMap<u32, Vec<Remedy>> = BTreeMap::new();
    for (host, status) in view.cluster.serving() {
        if let Some((hash, copy)) = status.hash.zip(view.usable_data(host)) {
            by_hash.entry(hash.hash).or_default().extend(from_copy(&copy, view));
        }
    }
    by_hash.into_values().collect()
}

/// What has to happen before it is known what a host's disk has.
pub(crate) fn reading_task(host: &HostName, view: &View) -> Option<String> {
    if view.missing_mount(host).is_some() {
        return Some(format!("mount the volume of {host}: its data may be the newest"));
    }
    match view.stored.get(host) {
        _ if view.cluster.status(host).is_some() || view.stranded_dir(host).is_some() => None,
        // The run compares it before it stops anything.
        _ if view.is_read_in_run(host) => None,
        Some(Err(_)) => Some(format!("make the data of {host} readable: it may be the newest")),
        Some(Ok(stored)) if !stored.is_partial => None,
        None if !view.data_dir(host)?.has_member => None,
        _ => Some(format!(
            "the databases are too large for a quick comparison: run {}",
            STATUS.with("--deep")
        )),
    }
}

/// The newest copy of each history. Of equal copies, the first one stays.
pub(crate) fn histories<'a>(copies: impl Iterator<Item = DataCopy<'a>>) -> Vec<DataCopy<'a>> {
    let replaces = |copy: &DataCopy<'_>, other: &DataCopy<'_>| {
        // A backup also contains a cluster that someone took back to an earlier state on purpose.
        let may_be_abandoned = matches!(copy.source, Source::Backup(backup) if !backup.was_restored)
            && !copy.is_related(other)
            && !other.is_blank();
        copy.replaces(other) && !may_be_abandoned && !other.supersedes(copy)
    };
    let mut newest: Vec<DataCopy<'a>> = Vec::new();
    for copy in copies {
        if !newest.iter().any(|known| replaces(known, &copy)) {
            newest.retain(|known| !replaces(&copy, known));
            newest.push(copy);
        }
    }
    newest
}

/// The run that makes the cluster anew from one copy.
pub(crate) fn from_copy(copy: &DataCopy<'_>, view: &View) -> Option<Remedy> {
    let mut remedy = match copy.source {
        Source::Member(host) | Source::Directory(host, _) => recover(host, copy, view),
        Source::Backup(backup) => restore(backup, view),
        Source::File(..) | Source::Cluster | Source::Snapshot | Source::Nothing => return None,
    };
    let mut others = view
        .held_copies()
        .chain(view.specs.keys().filter_map(|host| salvaged_copy(view, host)))
        .chain(found::in_state(view, CopyState::competes))
        .chain(view.backup_copies());
    let gap = others.find_map(|other| Gap::between(copy, &other).filter(|gap| gap.needs_consent));
    let gap = Gap::within(copy).or(gap);
    remedy.keeps_all = gap.is_none();
    if let Some(gap) = gap {
        remedy.add_loss(&gap.risk());
    }
    Some(remedy)
}

fn recover(host: &HostName, data: &DataCopy<'_>, view: &View) -> Remedy {
    let mut effect = match data.source {
        Source::Directory(..) => format!(
            "rebuilds the cluster from {}, at {}, without changing that copy",
            data.source,
            data.dated_position()
        ),
        _ => format!("rebuilds the cluster from {host}, at {}", data.position()),
    };
    match &data.base {
        Some(base) if data.is_salvaged() => effect += &format!(", with {base}"),
        Some(base) => effect += &format!("; its WAL is applied to {base}"),
        None => {}
    }
    let mut remedy = Remedy::new(recovery_job(host, data, view), effect);

    let has_cut_log = data.base.is_some()
        && data
            .host()
            .and_then(|host| view.stored_data(host))
            .is_some_and(|stored| !stored.has_whole_log());
    if has_cut_log
        || data.host().and_then(|host| view.log_damage(host)).is_some()
        || data.log.is_some_and(|log| log.damage.is_some())
    {
        remedy.add_loss("its last writes may be lost");
    }
    let if_running = risk_of_running("the cluster that serves now is stopped", view);
    remedy.may_override.extend([
        (ATTESTED_DEAD, if_running),
        CORRUPT_SNAPSHOT,
        SEVERAL_CLUSTERS,
        BEHIND_ANOTHER,
        WITHOUT_BUMP,
        if data.holes().is_empty() { DISCARD } else { WITH_HOLES },
    ]);
    remedy
}

fn recovery_job(host: &HostName, data: &DataCopy<'_>, view: &View) -> Job {
    let first_pod = PodOrder::from_view(view).and_then(|order| order.first());
    let named = view.backups.iter().find(|backup| backup.is_named);
    let is_base =
        |path: &String| data.base.as_ref().is_some_and(|base| base.backups().contains(path));
    Job::RecoverMajority {
        survivor: host.clone(),
        first: first_pod.filter(|first| *first != host).cloned(),
        data_copy: match data.source {
            Source::Directory(_, path) => Some(path.to_string()),
            _ => None,
        },
        wal_base: named.map(|backup| backup.path.clone()).filter(is_base),
        without: Vec::new(),
    }
}

fn restore(backup: &KnownBackup, view: &View) -> Remedy {
    let if_running = risk_of_running(WRITES_SINCE_BACKUP, view);
    let job = Job::Restore {
        snapshot: (!backup.is_latest).then(|| backup.id.clone()),
        without: Vec::new(),
    };
    let mut remedy = Remedy::new(job, format!("restores the backup {}", backup.id));
    remedy.add_loss(&format!("writes after revision {} are lost", backup.revision));
    remedy.may_override.extend([
        (ATTESTED_DEAD, risk_of_attesting(view)),
        ("restore-over-live", if_running),
        CLOCK_SKEW,
        WITHOUT_BUMP,
        WITHOUT_HASH,
        CORRUPT_SNAPSHOT,
        DISCARD,
    ]);
    if backup.is_named {
        remedy.may_override.push(OTHER_CLUSTER);
    }
    remedy
}
