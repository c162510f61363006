//! Whether a cluster was restored from a snapshot, according to the receipts that restores write.

use std::collections::BTreeSet;

use super::Verdict;
use super::check::{CheckResult, combine, holds, unknown, why_unknown};
use super::members::serving;
use crate::facts::DataDirOrigin;
use crate::host::HostName;
use crate::view::View;

/// Every data directory was restored from the snapshot, or its member joined the restored cluster
/// later and got its data from there.
pub(super) fn restored_from(members: &[HostName], path: &str, view: &View) -> Verdict {
    let Some(snapshot) = view.snapshots.get(path) else {
        return unknown(format!("`{path}` was not read"));
    };
    let restored: Vec<_> = members
        .iter()
        .filter_map(|host| Some((host, receipt(host, view)?)))
        .filter(|(_, origin)| origin.snapshot_sha256 == snapshot.sha256)
        .filter(|(host, origin)| {
            let status = serving(host, view);
            status.is_some_and(|s| origin.is_of(s.cluster_id, s.revision))
        })
        .collect();
    let clusters: BTreeSet<_> =
        restored.iter().map(|(_, origin)| origin.cluster_id.as_str()).collect();
    let results =
        members.iter().map(|host| check_member(host, &snapshot.sha256, &clusters, view)).collect();
    let joined = members.len() - restored.len();
    match (combine(results, "members restored"), restored.first()) {
        (Verdict::Holds { .. }, Some((_, origin))) => {
            let count = restored.len();
            let all = members.len();
            let run = &origin.run;
            let since = match joined {
                0 => String::new(),
                joined => format!(", {joined} joined since"),
            };
            holds(format!(
                "{count} of {all} members restored from this snapshot by run {run}{since}"
            ))
        }
        (other, _) => other,
    }
}

fn receipt<'a>(host: &HostName, view: &'a View) -> Option<&'a DataDirOrigin> {
    let spec = view.specs.get(host)?;
    let dir = view.facts(host)?.data_dirs.get(&spec.data_dir)?;
    dir.origin.as_ref().filter(|receipt| !receipt.snapshot_sha256.is_empty())
}

/// Whether a member belongs to one of the running clusters that were restored from the snapshot.
fn check_member(
    host: &HostName,
    sha256: &str,
    clusters: &BTreeSet<&str>,
    view: &View,
) -> CheckResult {
    let status = serving(host, view);
    let cluster_id = status.map(|s| format!("{:x}", s.cluster_id));
    if let (Some(origin), Some(status)) = (receipt(host, view), status)
        && cluster_id.as_ref() == Some(&origin.cluster_id)
        && !origin.is_of(status.cluster_id, status.revision)
    {
        return CheckResult::Failed(format!(
            "`{host}` is at revision {}, but was restored at revision {}",
            status.revision, origin.revision
        ));
    }
    match (receipt(host, view), cluster_id) {
        _ if view.facts(host).is_none() => CheckResult::unknown(why_unknown(host, view)),
        (_, Some(id)) if clusters.contains(id.as_str()) => CheckResult::Passed,
        (None, _) => {
            CheckResult::Failed(format!("the data of `{host}` was not restored by runbook"))
        }
        (Some(origin), _) if origin.snapshot_sha256 != sha256 => {
            CheckResult::Failed(format!("the data of `{host}` comes from another snapshot"))
        }
        (Some(_), None) => CheckResult::Failed(format!("the member on `{host}` doesn't respond")),
        (Some(_), Some(id)) => {
            CheckResult::Failed(format!("`{host}` serves cluster {id}, not the restored one"))
        }
    }
}
