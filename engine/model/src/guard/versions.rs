//! Guards about etcd versions: what runs, and what is known to damage data.

use std::collections::BTreeSet;

use runbook_etcd::{image_version, releases};

use super::Verdict;
use super::check::unknown_help;
use super::check::{CheckResult, combine, holds, list, unknown, violated_help, why_unknown};
use super::host_of;
use super::members::{serving, silent};
use crate::cluster::{MemberProbe, MemberStatus};
use crate::facts::WRAPPER_HELP;
use crate::host::{HostName, Install, MemberSpec};
use crate::installation::binary_source::donors;
use crate::version::Version;
use crate::view::View;

/// Each member's version, or why it is unknown.
pub(super) fn running(members: &[HostName], view: &View) -> (Vec<Version>, Vec<CheckResult>) {
    let mut versions = Vec::new();
    let results = members
        .iter()
        .map(|host| match serving(host, view) {
            None => silent(host, view),
            Some(status) => match Version::parse(&status.version) {
                Some(version) => {
                    versions.push(version);
                    CheckResult::Passed
                }
                None => CheckResult::unknown(format!("`{host}` doesn't report its version")),
            },
        })
        .collect();
    (versions, results)
}

pub(super) fn all_run(members: &[HostName], version: &str, view: &View) -> Verdict {
    let results = members
        .iter()
        .map(|host| match serving(host, view) {
            None => silent(host, view),
            Some(status) if Version::parse(&status.version) == Version::parse(version) => {
                CheckResult::Passed
            }
            Some(status) => CheckResult::Failed(format!("`{host}` runs {}", status.version)),
        })
        .collect();
    combine(results, &format!("members run {version}"))
}

/// No upgrade is unfinished. Members that don't answer are left to other guards.
pub(super) fn same(members: &[HostName], view: &View) -> Verdict {
    let statuses: Vec<_> =
        members.iter().filter_map(|host| Some((host, serving(host, view)?))).collect();
    let series: BTreeSet<_> = statuses
        .iter()
        .filter_map(|(_, status)| Version::parse(&status.version))
        .map(Version::series)
        .collect();
    let series: Vec<_> = series.into_iter().collect();
    match series.as_slice() {
        [] => unknown("no member reports its version"),
        [(major, minor)] => {
            let mut targets = statuses.iter().filter_map(|(_, s)| s.downgrade_to.as_ref());
            if let Some(target) = targets.next() {
                return downgrade_enabled(target);
            }
            let behind = if can_convert(view) {
                data_behind(statuses.iter().copied(), (*major, *minor))
            } else {
                None
            };
            behind.unwrap_or_else(|| {
                holds(match statuses.len() {
                    1 => format!("1 member runs {major}.{minor}"),
                    count => format!("{count} members run {major}.{minor}"),
                })
            })
        }
        _ => {
            let each: Vec<_> = statuses
                .iter()
                .map(|(host, status)| format!("`{host}` {}", status.version))
                .collect();
            violated_help(
                format!("an upgrade is unfinished: {}", each.join(", ")),
                "finish the upgrade first",
            )
        }
    }
}

/// etcd converts nothing until it knows the version of every listed member.
fn can_convert(view: &View) -> bool {
    let listed = view.cluster.membership().unwrap_or_default();
    listed.iter().all(|member| {
        let probe = host_of(member, view).and_then(|spec| view.cluster.members.get(&spec.host));
        !member.name.is_empty() && !probe.is_some_and(MemberProbe::is_down)
    })
}

/// Whether the members run one minor version, and etcd is about to convert their data to it.
pub(crate) fn converts_data(view: &View) -> bool {
    let series = view.cluster.serving().map(|(_, status)| Version::parse(&status.version));
    let series: BTreeSet<_> = series.flatten().map(Version::series).collect();
    let is_downgrade = view.cluster.serving().any(|(_, status)| status.downgrade_to.is_some());
    let is_behind = |series: &(u32, u32)| data_behind(view.cluster.serving(), *series).is_some();
    series.len() == 1 && !is_downgrade && can_convert(view) && series.iter().any(is_behind)
}

pub(super) fn downgrade_enabled(target: &str) -> Verdict {
    violated_help(
        format!("a downgrade to {target} is enabled"),
        "finish it: `downgrade.etcdrb`; or cancel it: `etcdctl downgrade cancel`",
    )
}

/// The verdict on members whose data is still of an older minor version. etcd converts it within
/// seconds after an upgrade.
pub(super) fn data_behind<'a>(
    members: impl Iterator<Item = (&'a HostName, &'a MemberStatus)>,
    series: (u32, u32),
) -> Option<Verdict> {
    let behind = members.filter_map(|(host, status)| {
        let storage = Version::parse(status.storage_version.as_ref()?)?;
        let is_behind = storage.series() < series;
        is_behind.then(|| format!("`{host}` has data of version {storage}"))
    });
    let behind: Vec<_> = behind.collect();
    (!behind.is_empty()).then(|| {
        violated_help(
            format!("etcd is still converting data: {}", list(&behind)),
            "wait until it has finished",
        )
    })
}

/// The version that `install etcd` puts on a host: that of the cluster, or the one in the inventory.
/// None until a package is installed if the distribution chooses.
fn version_to_install(spec: &MemberSpec, view: &View) -> Option<Version> {
    let serving = view.cluster.serving();
    let running = serving.filter_map(|(_, status)| Version::parse(&status.version));
    let on_host = || {
        let facts = view.facts(&spec.host)?;
        if let Some(image) = facts.pod_image(&spec.unit) {
            return image_version(image);
        }
        let etcd = facts.tools.iter().find(|tool| tool.name == "etcd")?;
        Version::parse(&etcd.version)
    };
    // A StatefulSet's pods have the same image.
    if spec.platform().is_orchestrated() {
        return on_host().or_else(|| running.min());
    }
    if spec.install == Install::Present {
        let copied = donors(view, &spec.host).first().map(|donor| donor.version);
        return copied.or_else(on_host);
    }
    running.min().or_else(|| spec.install.version()).or_else(on_host)
}

pub(super) fn no_known_faults(members: &[HostName], view: &View) -> Verdict {
    let mut unsafe_versions = BTreeSet::new();
    let mut unknowns = Vec::new();
    let mut versions = BTreeSet::new();
    let mut help = None;
    for host in members {
        let spec = view.specs.get(host);
        match spec.and_then(|spec| version_to_install(spec, view)) {
            None if view.facts(host).is_none() || view.is_read_in_run(host) => {
                unknowns.push(why_unknown(host, view))
            }
            None => {
                let facts = view.facts(host);
                let script = facts.and_then(|f| f.binaries.why_unknown(f.tool("etcd"), host));
                help = help.or(script.as_ref().map(|_| WRAPPER_HELP));
                unknowns.push(script.unwrap_or_else(|| format!("`{host}` has no etcd yet")));
            }
            Some(version) if releases::unsafe_to_install(version).is_some() => {
                unsafe_versions.insert(version);
            }
            Some(version) => {
                versions.insert(version);
            }
        }
    }
    if let Some(version) = unsafe_versions.first() {
        return unsafe_version(*version);
    }
    if !unknowns.is_empty() {
        return unknown_help(list(&unknowns), help);
    }
    let describe = |version: &Version| match releases::is_unknown(*version) {
        true => format!("{version} (newer than this runbook, which doesn't know its faults)"),
        false => version.to_string(),
    };
    let versions: Vec<_> = versions.iter().map(describe).collect();
    holds(format!("etcd {}", versions.join(", ")))
}

/// The verdict on a version that damages data.
pub(super) fn unsafe_version(version: Version) -> Verdict {
    let fault = releases::unsafe_to_install(version);
    violated_help(
        format!("etcd {version} has a known fault: {}", fault.map_or("", |fault| fault.what)),
        format!("use {} instead", releases::newest(version)),
    )
}
