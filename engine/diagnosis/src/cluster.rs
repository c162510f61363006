//! What is wrong with the cluster as a whole, or shows only when members are compared.

use std::collections::BTreeSet;

use runbook_model::advice::command::{EXEC, KEYS};
use runbook_model::agreement::Agreement;
use runbook_model::cluster::{DEFAULT_QUOTA, Member, MemberStatus};
use runbook_model::data::copies::newest_data;
use runbook_model::data::loss::{gaps, working_copies};
use runbook_model::data::{DataCopy, Gap, Kept, Source, Stake};
use runbook_model::guard::{
    alarm_text, certificates, expiry, hints, host_of, listed_member, member_text,
};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::member_list::moved_hosts;
use runbook_model::restored_alone::is_scattered;
use runbook_model::sight::is_set_up;
use runbook_model::thresholds;
use runbook_model::units::bytes;
use runbook_model::view::{Coverage, History, View};

use crate::log::{RECENT_S, recent_elections};
use crate::performance::WHY_ELECTIONS;
use crate::{Cause, Finding};

const RETENTION: &str = "auto-compaction-retention";
/// A rolling restart causes one or two.
const UNSTABLE_ELECTIONS: usize = 6;

pub(crate) fn findings(view: &View) -> Vec<Finding> {
    if is_scattered(view) {
        return expired_certificates(view).into_iter().chain(lock(view)).collect();
    }
    let mut all = different_data(view);
    all.extend(unique_data(view));
    all.extend(alarm("CORRUPT", Cause::Corrupt, "all requests fail until it is cleared", view));
    all.extend(alarm(
        "NOSPACE",
        Cause::Nospace,
        "writes fail until space is freed and it is cleared",
        view,
    ));
    all.extend(near_quota(view));
    if let Some(full) =
        all.iter_mut().find(|found| matches!(found.cause, Cause::Nospace | Cause::NearQuota))
    {
        let contents: Vec<_> =
            large_history(view).into_iter().chain(largest_prefixes(view)).collect();
        full.evidence.extend(contents.clone());
        full.highlights.extend(contents);
        if let Some(hosts) = without_compaction(view) {
            full.evidence.push(format!("it will fill up again unless a client compacts the history, as Kubernetes does: `{RETENTION}` isn't set on {hosts}"));
            full.highlights.push(format!("`{RETENTION}` isn't set on {hosts}"));
        }
    }
    all.extend(behind_backup(view).or_else(|| unsettled_loss(view)));
    all.extend(expired_certificates(view));
    all.extend(unstable_leader(view));
    all.extend(view.specs.values().filter_map(|spec| other_peer_url(spec, view)));
    all.extend(strangers(view));
    all.extend(lock(view));
    all
}

/// A name and an address of one machine look like two members, of which the cluster lists only one.
pub(crate) fn listed_twice(view: &View) -> Option<Finding> {
    let is_same = |one: &MemberSpec, other: &MemberSpec| {
        let Some((own, theirs)) = view.facts(&one.host).zip(view.facts(&other.host)) else {
            return false;
        };
        // The paths of a pod or a container may only exist within it.
        let is_on_host = !one.platform().is_isolated() && !other.platform().is_isolated();
        is_on_host
            && !own.boot_id.is_empty()
            && own.is_same_machine(theirs)
            && own.addresses == theirs.addresses
            && one.data_dir == other.data_dir
    };
    let specs = || view.specs.values();
    let mut pairs = specs().flat_map(|one| specs().map(move |other| (one, other)));
    let (one, other) = pairs.find(|(one, other)| one.host < other.host && is_same(one, other))?;

    let summary = format!(
        "{} and {} are the same machine, with the same data directory",
        one.host, other.host
    );
    let task = "remove one of the two from the inventory or from `-i`";
    Some(Finding::new(Cause::ListedTwice, summary).with_task(task))
}

fn different_data(view: &View) -> Vec<Finding> {
    let finding =
        |summary| Finding::new(Cause::DataDiffers, summary).shown_by([view.cluster.hashes_text()]);
    match view.cluster.agreement(&[]) {
        Agreement::Same | Agreement::Unknown => Vec::from_iter(different_disks(view)),
        Agreement::Minority(hosts) => {
            let of = |host| finding("its data differs from the majority's").on(host);
            hosts.into_iter().map(of).collect()
        }
        Agreement::NoMajority => vec![
            finding("the members' data differs, and no majority agrees")
                .with_task("compare their keys with `etcdctl get --consistency=s`, and decide whose data is right; stop the other members, and move their data away"),
        ],
    }
}

fn different_disks(view: &View) -> Option<Finding> {
    if view.quorum().holds() {
        return None;
    }
    let ranked = newest_data(view, view.specs.keys());
    let mut gaps = gaps(view, ranked.get(..1)?, view.specs.keys());
    gaps.retain(|gap| gap.needs_consent && gap.is_other_history());
    let finding = Finding::new(Cause::DataDiffers, "the databases on the members' disks differ");
    (!gaps.is_empty()).then(|| finding.shown_by(gaps.iter().map(Gap::risk)))
}

/// An emptied or outdated majority elects a leader, too.
fn unique_data(view: &View) -> Vec<Finding> {
    if !view.quorum().holds() {
        return Vec::new();
    }
    let hosts = view.specs.keys().filter(|host| !view.is_in_step(host));
    let hosts = hosts.cloned().collect();
    let kept = Kept::Others;
    let mut gaps = Stake { hosts, kept }.gaps(view);
    gaps.retain(|gap| gap.needs_consent && !gap.is_unknown());
    let finding = |gap: &Gap| {
        let finding = Finding::new(Cause::UniqueData, "it has writes that the cluster lacks");
        Some(finding.on(gap.host.as_ref()?).shown_by([gap.risk()]))
    };
    gaps.iter().filter_map(finding).collect()
}

fn alarm(kind: &str, cause: Cause, effect: &str, view: &View) -> Option<Finding> {
    let alarms = view.cluster.serving().flat_map(|(_, status)| &status.alarms);
    let alarms = alarms.filter(|alarm| alarm.kind == kind);
    let texts: BTreeSet<_> = alarms.map(|alarm| alarm_text(alarm, view)).collect();
    (!texts.is_empty())
        .then(|| Finding::new(cause, format!("alarm {kind}: {effect}")).shown_by(texts))
}

fn near_quota(view: &View) -> Option<Finding> {
    let used = |(host, status): (&HostName, &MemberStatus)| {
        let size = status.db_size.unsigned_abs();
        let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA);
        #[allow(clippy::cast_precision_loss)]
        let is_filling = size as f64 > quota as f64 * thresholds::QUOTA;
        is_filling
            .then(|| format!("`{host}` uses {} of its quota of {}", bytes(size), bytes(quota)))
    };
    let uses: Vec<_> = view.cluster.serving().filter_map(used).collect();
    let has_reached_it = view.cluster.serving().any(|(host, status)| {
        status.db_size.unsigned_abs() >= view.quota(host).unwrap_or(DEFAULT_QUOTA)
    });
    let summary = if has_reached_it {
        "the database has reached its quota"
    } else {
        "the database is almost as large as its quota"
    };
    (!uses.is_empty()).then(|| {
        Finding::new(Cause::NearQuota, summary)
            .shown_by(uses)
            .with_task(format!("if compaction and defragmentation free too little, delete keys or raise `etcd_quota_bytes`; {keys} shows the largest prefixes", keys = KEYS.with("top --from live")))
    })
}

fn large_history(view: &View) -> Option<String> {
    let history = view.history.filter(History::is_large)?;
    Some(format!(
        "old revisions take {}, and the current keys {}",
        bytes(history.bytes),
        bytes(history.bytes_of_keys)
    ))
}

fn largest_prefixes(view: &View) -> Option<String> {
    let all = view.largest_prefixes.as_ref()?.as_ref().ok().filter(|all| !all.is_empty())?;
    let each = all.iter().map(|(prefix, size)| format!("{prefix} {}", bytes(*size)));
    Some(format!("the largest prefixes, with their history: {}", Vec::from_iter(each).join(", ")))
}

/// Only the leader compacts, and any member may become the leader.
fn without_compaction(view: &View) -> Option<String> {
    let lacks_it = |host: &&HostName| {
        view.member_process(host).is_some_and(|process| {
            process.shows(RETENTION)
                && process.settings.get(RETENTION).is_none_or(|value| ["", "0"].contains(&value))
        })
    };
    let hosts: Vec<_> = view.specs.keys().filter(lacks_it).map(HostName::as_str).collect();
    (!hosts.is_empty()).then(|| hosts.join(", "))
}

/// The backup that has writes which the working cluster lacks, unless a restore has given them up.
pub(crate) fn lacked_backup(view: &View) -> Option<DataCopy<'_>> {
    let working = working_copies(view, view.specs.keys());
    let cluster = working.first().filter(|_| view.quorum().holds())?;
    view.backup_copies().filter(|backup| lacks_writes_of(cluster, backup)).last()
}

/// The same for a cluster that is down, as after its disks were reset to an old image.
pub(crate) fn backup_ahead_of_disks(view: &View) -> Option<DataCopy<'_>> {
    // An operator who names a snapshot has already chosen.
    if view.quorum().holds() || view.has_named_backup() {
        return None;
    }
    let disks = newest_data(view, view.specs.keys());
    let is_behind = |disk: &DataCopy<'_>, backup: &DataCopy<'_>| {
        // The store may still have the backups of an earlier cluster with this name.
        let may_be_later =
            disk.is_related(backup) || backup.database.revision > disk.highest_revision();
        may_be_later && lacks_writes_of(disk, backup)
    };
    view.backup_copies()
        .find(|backup| !disks.is_empty() && disks.iter().all(|disk| is_behind(disk, backup)))
}

fn lacks_writes_of(kept: &DataCopy<'_>, backup: &DataCopy<'_>) -> bool {
    Gap::between(kept, backup).is_some_and(|gap| gap.needs_consent && !gap.is_unknown())
}

fn behind_backup(view: &View) -> Option<Finding> {
    let backup = lacked_backup(view)?;
    let revision = working_copies(view, view.specs.keys()).first()?.database.revision;
    let summary = "the cluster is behind its backup: it may have lost its data";
    let evidence = format!(
        "it is at revision {revision}; {} is at {}{}",
        backup.source,
        backup.database.revision,
        if revision < backup.database.revision {
            ""
        } else {
            ", but has writes that the cluster lacks"
        }
    );
    let is_named = matches!(backup.source, Source::Backup(file) if file.id == file.path);
    let task = if is_named {
        "to keep the cluster's data, leave out `-e snapshot`"
    } else {
        "if it was created again on purpose, move the old backups out of its store"
    };
    Some(Finding::new(Cause::BehindBackup, summary).shown_by([evidence]).with_task(task))
}

/// The backup from before a loss or corruption that no restore has followed. Later writes and
/// compactions hide the loss from a comparison, but the backups remember it.
pub(crate) fn last_good_backup(view: &View) -> Option<DataCopy<'_>> {
    let latest = view.backups.first()?;
    // A restore gives the cluster a new ID, which the store only learns of with the next backup.
    if !view.quorum().holds() || view.cluster.main_cluster_id() != Some(latest.cluster_id) {
        return None;
    }
    view.backup_copies()
        .find(|copy| matches!(copy.source, Source::Backup(backup) if backup.is_last_good))
}

fn unsettled_loss(view: &View) -> Option<Finding> {
    let Source::Backup(last_good) = last_good_backup(view)?.source else {
        return None;
    };
    let summary = "a backup has found lost or corrupt data, and no restore has followed";
    let evidence =
        format!("the last good backup is {}; `prune` keeps it until a restore", last_good.id);
    let task = format!(
        "{} compares it with a later backup: restore it, or move it out of the store if the cluster's data is right",
        KEYS.with("diff")
    );
    Some(Finding::new(Cause::BehindBackup, summary).shown_by([evidence]).with_task(task))
}

fn expired_certificates(view: &View) -> Option<Finding> {
    let mut expired = certificates(view.cluster.members.keys(), view);
    expired.retain(|certificate| certificate.not_after <= view.now);
    let texts = expiry(&expired, view.now);
    (!texts.is_empty()).then(|| Finding::new(Cause::CertificateExpired, texts.join("; ")))
}

fn unstable_leader(view: &View) -> Option<Finding> {
    let logs = view.specs.keys().filter_map(|host| Some(&view.facts(host)?.log));
    let count = logs.map(|log| recent_elections(log, view.now)).max()?;
    (count >= UNSTABLE_ELECTIONS).then(|| {
        Finding::new(Cause::UnstableLeader, "the leader changes often")
            .shown_by([format!(
                "a member has logged {count} elections in the last {} minutes",
                RECENT_S / 60
            )])
            .with_task(WHY_ELECTIONS)
    })
}

/// A member that runs, at another address than the inventory's.
fn other_peer_url(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let listed = listed_member(&spec.host, view).filter(|_| spec.former_addresses.is_empty())?;
    // Without the member's settings, the URL to compare with is only runbook's default.
    let is_unseen = is_set_up(view, &spec.host).blindness().is_some();
    if is_unseen && view.facts(&spec.host).is_some() {
        return None;
    }

    let is_declared = spec.is_declared("etcd_peer_address")
        || spec.is_declared("etcd_address") && spec.settings_files.is_empty();
    // Then the URL comes from its own settings, and the member's own findings name it.
    if !view.is_led(&spec.host)
        && (!view.quorum().holds() && !is_declared || super::peers::refusal(spec, view).is_some())
    {
        return None;
    }
    let url = spec.peer_url();
    let urls = listed.peer_urls.join(",");
    let summary = format!("the cluster reaches it at {urls}, but it should be at {url}");
    // `member-update.etcdrb` restarts the member, which a cluster of one can't afford.
    let is_alone = view.quorum().voters == 1 && listed.has_default_peer_url();
    let is_unused = is_alone && view.specs.len() == 1 && !is_declared;
    (!listed.peer_urls.contains(&url) && !is_unused).then(|| Finding {
        task: is_alone.then(|| {
            format!(
                "before you add members, run `etcdctl member update {:x} --peer-urls={url}`",
                listed.id
            )
        }),
        ..Finding::new(Cause::AddressChanged, summary).on(&spec.host)
    })
}

/// Without a host's settings, only its address ties it to a member.
fn may_be_on_unseen_host(member: &Member, view: &View) -> bool {
    view.specs.values().any(|spec| {
        view.facts(&spec.host).is_some()
            && view.is_on_host(member, spec)
            && is_set_up(view, &spec.host).blindness().is_some()
    })
}

fn strangers(view: &View) -> impl Iterator<Item = Finding> {
    let listed = view.member_list().unwrap_or_default().iter();
    // With `--limit`, a member may be on a host that was left out.
    listed
        .filter(|_| {
            view.coverage != Coverage::SomeMembers
                && view.other_cluster.is_none()
                && moved_hosts(view).is_none()
        })
        .filter(|member| host_of(member, view).is_none() && !may_be_on_unseen_host(member, view))
        .map(|member| {
            let summary =
                format!("member {} is on none of the known hosts", member_text(member, None));
            let state = if member.name.is_empty() { "; it never started" } else { "" };
            let scale_down = EXEC.with(&format!("scale-down.etcdrb -e member={:x}", member.id));
            let removal = match (member.name.is_empty(), view.quorum().holds()) {
                (true, true) => format!(" with {scale_down}"),
                (true, false) => " once quorum is back".to_owned(),
                (false, true) => {
                    format!("; if its machine is gone for good, {scale_down} removes it")
                }
                (false, false) => String::new(),
            };
            Finding::new(Cause::NotInInventory, summary)
                .shown_by([format!(
                    "its id is {:x}, its peer URL {}{state}",
                    member.id,
                    member.peer_urls.join(",")
                )])
                .with_task(format!("{}{removal}", hints::foreign_member(member)))
        })
}

fn lock(view: &View) -> Option<Finding> {
    let run = view.unfinished.as_ref().filter(|run| run.lock.is_some())?;
    Some(Finding::new(Cause::Locked, run.describe()).with_task(run.next_steps().sentence()))
}
