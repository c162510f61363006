//! What runbooks can do on pods: call etcd's API, restart members, and give them new data.

use runbook_dsl::catalogue::{Asks, OnPods, Verb};
use runbook_dsl::checked::{Call, CheckedRunbook};
use runbook_model::facts::Tool;
use runbook_model::host::{HostName, Transport};
use runbook_model::pod::PROGRAM_DIR;
use runbook_model::version::Version;
use runbook_model::view::View;

use crate::error::{PlanErrorKind, SpannedError};
use crate::eval::eval_hosts;
use crate::prepare::{PreparedRequest, scope_before_probe};
use crate::walk;

const WHAT_WORKS: &str = "docs/guides/statefulsets.md lists the runbooks that work on pods";
const NO_PROGRAMS: &str = "a run starts no program in a pod; a step `on here` can run `kubectl`";

/// The first verb or guard that can't work on a pod that it is used for.
pub(crate) fn refusal(
    prepared: &PreparedRequest<'_>,
    runbook: &CheckedRunbook,
) -> Option<SpannedError> {
    let request = &prepared.request;
    let scope = scope_before_probe(prepared, &prepared.cluster);
    let mut pods = request.inventory.hosts().iter().filter(|host| {
        prepared.is_allowed(host)
            && request.inventory.transport(host, request.connection) == Transport::Kubectl
    });
    pods.find_map(|pod| {
        let includes_pod = |hosts| eval_hosts(&scope, hosts).is_ok_and(|hosts| hosts.contains(pod));
        let steps = walk::all_steps(runbook).into_iter().filter(|step| includes_pod(&step.on));
        let calls: Vec<_> = steps.flat_map(|step| &step.calls).collect();
        let with_undo =
            calls.iter().flat_map(|call| [*call].into_iter().chain(call.undo.iter().flatten()));
        // Backups do work on pods, so any other verb explains the refusal better.
        let verb = with_undo
            .filter(|call| !works_on_pod(call, runbook))
            .min_by_key(|call| call.verb == Verb::SaveSnapshot);
        // Guards can only read a claim in a run that holds its pod.
        let guard = walk::guards(runbook)
            .into_iter()
            .flat_map(|used| used.built_ins().map(|guard| (guard, used.span)))
            .find(|(guard, _)| {
                let hosts = guard.arguments.get("members").or(guard.arguments.get("hosts"));
                guard.name.entry().asks == Asks::Host
                    && !walk::uses(runbook, Verb::Service)
                    && hosts.is_some_and(includes_pod)
            });
        let (word, span) = verb
            .map(|call| (call.verb.as_str(), call.span))
            .or(guard.map(|(guard, span)| (guard.name.as_str(), span)))?;
        let kind = PlanErrorKind::NeedsHost { word, pod: pod.to_string(), help: instead(runbook) };
        Some(SpannedError::from(kind).at(span))
    })
}

/// A pod's definition stays as it is, so the verbs that set a member up only work where the runbook
/// gives members new data. `verbs/runtime/pod.rs` says what each of them does then.
fn works_on_pod(call: &Call, runbook: &CheckedRunbook) -> bool {
    let uses = |verb| walk::uses(runbook, verb);
    let gives_new_data = || {
        let replaces_members = uses(Verb::RemoveMember) && uses(Verb::AddMember);
        uses(Verb::Service) && (uses(Verb::Restore) || replaces_members)
    };

    // A snapshot from a member's disk isn't taken through the API.
    if call.verb == Verb::SaveSnapshot && call.arguments.contains_key("from") {
        return gives_new_data();
    }
    match call.verb.rules().on_pods {
        OnPods::Never => false,
        OnPods::ThroughApi => true,
        // A `shell` is refused once its step turns out to have a pod to work on.
        OnPods::WithRestart => uses(Verb::Service),
        OnPods::WithNewData => gives_new_data(),
    }
}

pub(crate) fn needs_host(verb: Verb, pod: &HostName) -> PlanErrorKind {
    PlanErrorKind::NeedsHost {
        word: verb.as_str(),
        pod: pod.to_string(),
        help: NO_PROGRAMS.to_owned(),
    }
}

/// Adds the programs that maintenance pods will have. The run checks them before it stops a member.
pub(crate) fn add_programs(view: &mut View) {
    let too_old = oldest_version(view).filter(|version| {
        *version < Version::new(3, 4, 27)
            || (Version::new(3, 5, 0)..Version::new(3, 5, 10)).contains(version)
    });
    let hosts = view.hosts.values_mut().flatten();
    for facts in hosts.filter(|facts| facts.pod.is_some() && facts.tools.is_empty()) {
        facts.tools.extend(["etcd", "etcdutl"].map(|name| Tool {
            name: name.to_owned(),
            path: format!("{PROGRAM_DIR}/{name}"),
            version: too_old.map(|version| version.to_string()).unwrap_or_default(),
            restore_bump: name == "etcdutl" && too_old.is_none(),
            can_restore: name == "etcdutl",
        }));
    }
}

/// Of the members that respond, or else of their images.
pub(crate) fn oldest_version(view: &View) -> Option<Version> {
    let oldest =
        view.cluster.serving().filter_map(|(_, status)| Version::parse(&status.version)).min();
    let pods = view.hosts.values().flatten().filter_map(|facts| facts.pod.as_ref());
    oldest.or_else(|| pods.filter_map(|pod| version_in_tag(&pod.image)).min())
}

/// None unless the tag begins with a whole version of etcd, as in `3.4.23-debian-11-r5`.
fn version_in_tag(image: &str) -> Option<Version> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    let version = tag.trim_start_matches('v').split('-').next()?;
    Version::parse(version).filter(|_| version.starts_with("3.") && version.split('.').count() == 3)
}

fn instead(runbook: &CheckedRunbook) -> String {
    let uses = |verbs: &[Verb]| verbs.iter().any(|verb| walk::uses(runbook, *verb));
    let advice = if uses(&[Verb::AddMember, Verb::RemoveMember]) {
        "add or remove members as the StatefulSet's chart or operator describes"
    } else if uses(&[
        Verb::Service,
        Verb::Install,
        Verb::Configure,
        Verb::Setting,
        Verb::InstallCertificates,
    ]) {
        "change the image, settings or certificates where the StatefulSet is defined, such as in its chart's values"
    } else {
        NO_PROGRAMS
    };
    format!("{advice}. {WHAT_WORKS}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_version_in_a_tag_counts() {
        for image in ["etcd:3.4.23-debian-11-r5", "host:5000/etcd:v3.4.23@sha256:ab"] {
            assert_eq!(version_in_tag(image), Some(Version::new(3, 4, 23)));
        }
        for image in ["etcd", "host:5000/etcd", "etcd:3.5", "etcd:1.2.3"] {
            assert_eq!(version_in_tag(image), None);
        }
    }
}
