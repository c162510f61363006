//! What a member's reads and metrics show.

use runbook_model::etcd_log::sync_duration;
use runbook_model::facts::Speaker;
use runbook_model::host::HostName;
use runbook_model::thresholds;
use runbook_model::units::{age, bytes, duration};
use runbook_model::view::View;
use runbook_model::vitals::{Durations, Metrics, RaftRead};

use crate::log::{RECENT_S, recent_elections};
use crate::remedy::names;
use crate::{Cause, Finding};

pub(crate) const FASTER_DISK: &str = "move other work off that disk, or give etcd a faster one";
pub(crate) const WHY_ELECTIONS: &str =
    "unless members were restarted, look for slow disks, busy processors and lost packets";
const LESS_LOAD: &str = "unless its disk or a path between members is to blame, slow down the busiest clients, or give etcd more processors; etcd's warnings name the requests that took too long";

pub(crate) fn stalled(host: &HostName, view: &View) -> Option<Finding> {
    let RaftRead::TimedOut { ms } = view.vitals.get(host)?.second.as_ref()?.read else {
        return None;
    };
    let read = format!("a read through Raft got no response within {}", duration(ms));
    let summary = "it knows a leader, but requests time out";
    let finding = Finding::new(Cause::CannotServe, summary).shown_by([read]);
    Some(with_reason_for_slowness(finding, host, view))
}

/// Every write waits for the disks of a majority, so one member's disk can slow down the others.
fn with_reason_for_slowness(finding: Finding, host: &HostName, view: &View) -> Finding {
    let hosts = view.specs.keys();
    let slow: Vec<_> = hosts.filter(|host| has_slow_disk(host, view)).collect();
    let task = if slow.is_empty() {
        LESS_LOAD.to_owned()
    } else {
        format!("on {}, {FASTER_DISK}", names(&slow))
    };
    finding
        .shown_by(slow.iter().filter_map(|host| slow_sync(host, view)))
        .shown_by(load(host, view))
        .with_task(task)
}

/// The log may show a slow sync before the metrics do.
pub(crate) fn has_slow_disk(host: &HostName, view: &View) -> bool {
    slow_disk(host, view).is_some() || slow_sync(host, view).is_some()
}

/// The last slow sync of the member's WAL, if it is recent.
fn slow_sync(host: &HostName, view: &View) -> Option<String> {
    let lines = view.facts(host)?.log.lines.iter().rev();
    let mut recent = lines.filter(|line| line.speaker == Speaker::Etcd && line.age_s <= RECENT_S);
    recent.find_map(|line| {
        let took = sync_duration(&line.text)?;
        let when = age(line.age_s.max(0));
        Some(format!("on {host}, a sync of the WAL took {took}, {when} ago"))
    })
}

pub(crate) fn is_any_slow(view: &View) -> bool {
    view.specs.keys().any(|host| slowness(host, view).is_some())
}

/// What is wrong although the member may still serve.
pub(crate) fn warnings(host: &HostName, view: &View) -> Vec<Finding> {
    let mut all = vec![slow_disk(host, view), slow(host, view)];
    if let Some(metrics) = metrics(host, view) {
        all.extend([
            metrics.open_files.zip(metrics.max_files).and_then(|(open, max)| few_files(open, max)),
            low_memory(metrics, host, view),
            many_leases(metrics),
        ]);
    }
    all.into_iter().flatten().collect()
}

fn metrics<'a>(host: &HostName, view: &'a View) -> Option<&'a Metrics> {
    view.vitals.get(host)?.metrics()
}

/// The metrics of both samples.
fn both<'a>(host: &HostName, view: &'a View) -> Option<[&'a Metrics; 2]> {
    let vitals = view.vitals.get(host)?;
    Some([vitals.first.metrics.as_ref().ok()?, vitals.second.as_ref()?.metrics.as_ref().ok()?])
}

fn slow(host: &HostName, view: &View) -> Option<Finding> {
    let finding = Finding::new(Cause::Slow, slowness(host, view)?);
    Some(with_reason_for_slowness(finding, host, view))
}

fn slowness(host: &HostName, view: &View) -> Option<String> {
    let read = &view.vitals.get(host)?.second.as_ref()?.read;
    match read {
        RaftRead::TimedOut { .. } => None,
        RaftRead::Answered { ms } if view.is_slow_read(host, read) => {
            Some(format!("it is slow: a read through Raft takes {}", duration(*ms)))
        }
        _ if both(host, view)?.into_iter().all(Metrics::is_backlogged) => {
            Some("writes are queuing up".to_owned())
        }
        _ => None,
    }
}

fn load(host: &HostName, view: &View) -> Vec<String> {
    let Some(metrics) = metrics(host, view) else {
        return Vec::new();
    };
    let counts = [
        ("pending proposals", metrics.pending_proposals),
        ("entries to apply", metrics.apply_lag),
        ("open files", metrics.open_files),
        ("watchers", metrics.watchers),
    ];
    let counts = counts.iter().filter_map(|(name, count)| {
        Some(format!("{name}: {}", count.filter(|count| *count > 0.0)?))
    });
    let listed = view.cluster.membership().unwrap_or_default().iter();
    let lost = listed
        .filter(|member| metrics.lost_peers.contains(&member.id))
        .map(|member| format!("it has lost its connection to `{}`", member.name));
    lost.chain([Vec::from_iter(counts).join(", ")]).filter(|line| !line.is_empty()).collect()
}

/// The member's kinds of writes to disk, each with its limit in seconds.
fn writes(metrics: &Metrics) -> [(&'static str, f64, Option<Durations>); 2] {
    [
        ("syncs of the WAL", thresholds::SYNC_S, metrics.syncs),
        ("commits to the database", thresholds::COMMIT_S, metrics.commits),
    ]
}

/// A line for each member with slow writes that the two samples have missed. They are only seconds
/// apart, so they miss a disk that stalls now and then, or that gets few writes.
pub fn earlier_slow_writes(view: &View) -> Vec<String> {
    /// A single one keeps no alert up until it fires.
    const FEWEST: f64 = 2.0;
    let line = |host: &HostName| {
        let counts: Vec<_> = writes(metrics(host, view)?)
            .into_iter()
            .filter_map(|(what, limit_s, all)| {
                let Durations { slow, count, .. } = all.filter(|all| all.slow >= FEWEST)?;
                Some(format!("{slow} of {count} {what} took over {limit_s} s"))
            })
            .collect();
        (!counts.is_empty()).then(|| {
            format!(
                "Since etcd started on {host}, {}. If that continues, {FASTER_DISK}.",
                counts.join(", and ")
            )
        })
    };
    let missed = view.specs.keys().filter(|host| slow_disk(host, view).is_none());
    missed.filter_map(line).collect()
}

/// Only what happened between the two samples counts.
pub(crate) fn slow_disk(host: &HostName, view: &View) -> Option<Finding> {
    let [before, now] = both(host, view)?;
    let line = |what: &str, limit_s: f64, before: Durations, now: Durations| {
        let slow = now.slow - before.slow;
        let count = now.count - before.count;
        let mean_ms = (now.total_s - before.total_s) / count * 1000.0;
        (slow > 0.0 && count > 0.0).then(|| {
            format!("{slow} of its last {count} {what} took over {limit_s} s; the average is {mean_ms:.0} ms")
        })
    };
    let lines: Vec<_> = std::iter::zip(writes(before), writes(now))
        .filter_map(|((what, limit_s, before), (.., now))| line(what, limit_s, before?, now?))
        .collect();
    (!lines.is_empty()).then(|| {
        Finding::new(Cause::SlowDisk, "its disk is slow").shown_by(lines).with_task(FASTER_DISK)
    })
}

pub(crate) fn few_files(open: f64, max: f64) -> Option<Finding> {
    let task = "etcd accepts no more clients once 150 are left: find the client that leaks connections with `ss -tn`, or raise `LimitNOFILE`";
    (open > max * thresholds::FILE_DESCRIPTORS).then(|| {
        Finding::new(Cause::FewFiles, format!("it uses {open} of its {max} file descriptors"))
            .with_task(task)
    })
}

fn low_memory(metrics: &Metrics, host: &HostName, view: &View) -> Option<Finding> {
    let used = metrics.memory_bytes?;
    let all = view.facts(host)?.memory_bytes;
    let summary = format!("it uses {} of its host's {} of memory", bytes(used as u64), bytes(all));
    (all > 0 && used > all as f64 * thresholds::MEMORY).then(|| {
        Finding::new(Cause::LowMemory, summary)
            .shown_by(load(host, view))
            .with_task("give the host more memory, or stop the clients that read large ranges")
    })
}

fn many_leases(metrics: &Metrics) -> Option<Finding> {
    let count = metrics.new_leases.filter(|count| *count > thresholds::LEASES)?;
    Some(
        Finding::new(Cause::ManyLeases, format!("it has {count} more leases than at its start"))
            .with_task("find the client that creates leases without revoking them"),
    )
}

/// Whether its process is so young that all its metrics are recent.
pub(crate) fn has_just_started(host: &HostName, view: &View) -> bool {
    let now = view.now + view.facts(host).map_or(0, |facts| facts.clock_offset_ms / 1000);
    metrics(host, view).and_then(|metrics| metrics.started_s) > Some((now - RECENT_S) as f64)
}

/// Whether a member's connection to a running peer is lost, or breaks about every minute. etcd works
/// as long as one of two members can dial the other, so only their logs show the fault.
pub(crate) fn has_shaky_paths(view: &View) -> bool {
    const BY_RESTARTS: f64 = 20.0;
    let mut all = view.specs.keys().filter_map(|host| metrics(host, view));
    all.any(|metrics| {
        let minutes = (view.now as f64 - metrics.started_s.unwrap_or(0.0)) / 60.0;
        metrics.disconnections > minutes + BY_RESTARTS
            || view.cluster.serving().any(|(_, peer)| metrics.lost_peers.contains(&peer.member_id))
    })
}

/// The member that has seen the most changes of the leader, if they are too many. Only its log says when.
pub(crate) fn witness_of_elections(view: &View) -> Option<(&HostName, f64)> {
    let counts = view
        .specs
        .keys()
        .filter_map(|host| Some((host, metrics(host, view)?.leader_changes? - 1.0)));
    counts
        .max_by(|a, b| a.1.total_cmp(&b.1))
        .filter(|(_, count)| *count > thresholds::LEADER_CHANGES)
}

pub(crate) fn elections(view: &View) -> Option<Finding> {
    let (host, since_start) = witness_of_elections(view)?;
    let count = match has_just_started(host, view) {
        true => since_start,
        false => recent_elections(&view.facts(host)?.log, view.now) as f64,
    };
    let seen = format!("`{host}` has seen {count} elections in the last {} minutes", RECENT_S / 60);
    (count > thresholds::LEADER_CHANGES).then(|| {
        Finding::new(Cause::UnstableLeader, "the leader changes often")
            .shown_by([seen])
            .with_task(WHY_ELECTIONS)
    })
}
