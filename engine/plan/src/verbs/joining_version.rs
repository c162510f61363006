//! Which etcd a new member gets. etcd lets the cluster's minor version join, and the next one.

use runbook_model::facts::HostFacts;
use runbook_model::host::{Install, MemberSpec};
use runbook_model::version::Version;
use runbook_model::view::View;

use super::{VerbContext, copied_binaries, refuse};
use crate::error::PlanResult;
use crate::request::Files;
use crate::{archives, etcd_packages, member};

/// The oldest version of the members that serve at this point of the run.
pub(super) fn of_cluster(context: &VerbContext<'_>) -> Option<Version> {
    // Once its oldest member has left, a cluster moves on to the version of the others.
    [context.view, context.at_start].into_iter().find_map(oldest_serving)
}

pub(super) fn oldest_serving(view: &View) -> Option<Version> {
    let serving = view.cluster.serving();
    serving.filter_map(|(_, status)| Version::parse(&status.version)).min()
}

/// The cluster's version, unless the host can only get another one that may join.
pub(super) fn choose(context: &VerbContext<'_>, spec: &MemberSpec, cluster: Version) -> Version {
    // A host without package lists gets them during the run.
    let has_lists = etcd_packages::offered(context.facts).is_some();
    if matches!(spec.install, Install::Package { .. }) && !has_lists {
        return cluster;
    }
    let mut versions = available(spec, context.facts, context.call.run.files);
    versions.extend(copied_binaries::versions(context));
    closest(cluster, &versions).unwrap_or(cluster)
}

/// The installed version, and those that the inventory's way of installing offers.
pub(super) fn available(spec: &MemberSpec, facts: &HostFacts, files: &dyn Files) -> Vec<Version> {
    let installed = member::installed_version(spec, facts);
    let mut all: Vec<_> = installed.as_deref().and_then(Version::parse).into_iter().collect();
    match &spec.install {
        Install::Present => {}
        Install::Package { .. } => {
            let offered = etcd_packages::offered(facts);
            all.extend(offered.into_iter().flatten().filter_map(|version| Version::parse(version)));
        }
        Install::Archive { path, .. } => all.extend(archives::versions(files, path, &facts.arch)),
    }
    all
}

/// The same release, or else the newest of the same minor version, or else of the next one.
fn closest(cluster: Version, available: &[Version]) -> Option<Version> {
    let fitting = available.iter().copied().filter(|version| can_join(*version, cluster));
    fitting
        .max_by_key(|version| (*version == cluster, version.series() == cluster.series(), *version))
}

fn can_join(version: Version, cluster: Version) -> bool {
    version.major == cluster.major && [cluster.minor, cluster.minor + 1].contains(&version.minor)
}

/// Refuses a member that etcd wouldn't let in. Returns a warning if it has a newer minor version.
pub(super) fn check(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Option<String>> {
    let mut serving = context.view.cluster.serving();
    if let Some(target) = serving.find_map(|(_, status)| status.downgrade_to.as_ref()) {
        return refuse(
            format!("`{}` can't join while a downgrade to {target} is enabled", spec.host),
            "finish it: `downgrade.etcdrb`; or cancel it: `etcdctl downgrade cancel`",
        );
    }
    let own = member::installed_version(spec, context.facts);
    let Some((own, cluster)) = own.as_deref().and_then(Version::parse).zip(of_cluster(context))
    else {
        return Ok(None);
    };
    Ok((own.series() > cluster.series()).then(|| {
        format!(
            "`{}` joins with etcd {own}, while other members run {cluster}: etcd supports mixed versions only during an upgrade, so upgrade them soon",
            spec.host
        )
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_the_version_that_is_closest_to_the_clusters() {
        let version = |text| Version::parse(text).unwrap();
        for (available, chosen) in [
            (&["3.5.16", "3.5.30", "3.6.1"][..], Some("3.5.16")),
            (&["3.5.9", "3.5.30", "3.6.1"], Some("3.5.30")),
            (&["3.4.23", "3.6.1", "3.6.17", "3.7.4"], Some("3.6.17")),
            (&["3.4.23", "3.7.4"], None),
        ] {
            let available: Vec<_> = available.iter().map(|text| version(text)).collect();
            assert_eq!(closest(version("3.5.16"), &available), chosen.map(version));
        }
    }
}
