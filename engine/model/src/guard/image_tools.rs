//! One explanation for all guards that miss etcd's programs on the host of a static pod.

use runbook_etcd::image_version;

use super::Verdict;
use super::check::violated_help;
use crate::host::HostName;
use crate::installation::Runtime;
use crate::view::View;

/// Replaces a violation with its cause, if the programs of a member's image weren't found. Each guard
/// misses only one of them, so its own advice would lead to the next refusal.
pub(super) fn explain(verdict: Verdict, members: &[HostName], view: &View) -> Verdict {
    if !matches!(verdict, Verdict::Violated { .. }) {
        return verdict;
    }
    let (hosts, mut releases): (Vec<_>, Vec<_>) = members
        .iter()
        .filter_map(|host| Some((format!("`{host}`"), missing_release(host, view)?)))
        .unzip();
    releases.dedup();
    let release = match &releases[..] {
        [] => return verdict,
        [Some(version)] => format!("etcd {version}"),
        _ => "the image's version".to_owned(),
    };
    violated_help(
        format!(
            "etcd is a static pod on {}, but runbook didn't find both `etcd` and a tool that restores snapshots, in the unpacked images or on the host",
            hosts.join(", ")
        ),
        format!(
            "copy all binaries from the release archive of {release} to /usr/local/bin there; the pod keeps using its image"
        ),
    )
}

/// The version in the tag of the pod's image.
type Release = Option<crate::version::Version>;

fn missing_release(host: &HostName, view: &View) -> Option<Release> {
    let installation = view.installation_on_host(host)?;
    let facts = installation.facts;
    let has_tools = facts.tool("etcd").is_some() && facts.restore_tool().is_some();
    if has_tools || !matches!(installation.runtime, Runtime::StaticPod(_)) {
        return None;
    }
    Some(facts.pod_image(&installation.spec.unit).and_then(image_version))
}
