//! What runbooks can do on pods: call etcd's API, restart members, and give them new data.

use runbook_dsl::catalogue::{GuardName, Verb};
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
    let verbs = walk::all_steps(runbook).into_iter().filter_map(|step| {
        let mut calls = step
            .calls
            .iter()
            .flat_map(|call| [call].into_iter().chain(call.undo.iter().flatten()));
        let call = calls.find(|call| !works_through_api(call))?;
        Some((&step.on, call.verb.as_str(), call.span))
    });
    let guards = walk::guards(runbook)
        .into_iter()
        .filter(|guard| !asks_only_api(guard.name));
    let guards = guards.filter_map(|guard| {
        let hosts = guard
            .arguments
            .get("members")
            .or(guard.arguments.get("hosts"))?;
        Some((hosts, guard.name.as_str(), guard.span))
    });
    let mut pods = request.inventory.hosts().to_vec();
    pods.retain(|host| {
        prepared.is_allowed(host)
            && request.inventory.transport(host, request.connection) == Transport::Kubectl
    });
    pods.first()?;
    let mut on_pods = walk::all_steps(runbook);
    // Some targets are only known once the hosts were probed.
    on_pods.retain(|step| {
        eval_hosts(&scope, &step.on)
            .ok()
            .is_none_or(|hosts| hosts.iter().any(|host| pods.contains(host)))
    });
    if only_renews_members(
        &on_pods
            .iter()
            .flat_map(|step| &step.calls)
            .collect::<Vec<_>>(),
    ) {
        return None;
    }
    verbs.chain(guards).find_map(|(hosts, word, span)| {
        let pod = eval_hosts(&scope, hosts)
            .ok()?
            .into_iter()
            .find(|host| pods.contains(host))?;
        let kind = PlanErrorKind::NeedsHost {
            word,
            pod: pod.to_string(),
            help: instead(runbook),
        };
        Some(SpannedError::from(kind).at(span))
    })
}

/// Whether the calls on pods restore, replace or restart members, and leave their definitions alone.
/// `verbs/runtime/pod.rs` then decides on each verb.
fn only_renews_members(calls: &[&Call]) -> bool {
    use Verb::{
        AddMember, Archive, Configure, Install, InstallCertificates, IssueCertificates,
        PromoteMember, RemoveMember, RemoveUpload, Restore, RestoreSecrets, SaveSnapshot, Service,
        Shell, Template, TrialRestore, Upload, User,
    };
    let uses = |verb| calls.iter().any(|call| call.verb == verb);
    let gives_data = uses(Restore) || uses(RemoveMember) && uses(AddMember);
    let is_for_data = |verb| {
        matches!(
            verb,
            AddMember
                | Archive
                | Configure
                | Install
                | InstallCertificates
                | IssueCertificates
                | PromoteMember
                | RemoveMember
                | RemoveUpload
                | Restore
                | RestoreSecrets
                | SaveSnapshot
                | Template
                | TrialRestore
                | Upload
                | User
        )
    };
    uses(Service)
        && calls.iter().all(|call| {
            works_through_api(call)
                || matches!(call.verb, Service | Shell)
                || gives_data && is_for_data(call.verb)
        })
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
    let oldest = view
        .cluster
        .serving()
        .filter_map(|(_, status)| Version::parse(&status.version))
        .min();
    let too_old = oldest.filter(|version| {
        *version < Version::new(3, 4, 27)
            || (Version::new(3, 5, 0)..Version::new(3, 5, 10)).contains(version)
    });
    let hosts = view.hosts.values_mut().flatten();
    for facts in hosts.filter(|facts| facts.pod.is_some() && facts.tools.is_empty()) {
        facts.tools.extend(["etcd", "etcdutl"].map(|name| {
            Tool {
                name: name.to_owned(),
                path: format!("{PROGRAM_DIR}/{name}"),
                version: too_old
                    .map(|version| version.to_string())
                    .unwrap_or_default(),
                restore_bump: name == "etcdutl" && too_old.is_none(),
                can_restore: name == "etcdutl",
            }
        }));
    }
}

/// Changes of the membership aren't among these: a StatefulSet decides which members exist.
fn works_through_api(call: &Call) -> bool {
    use Verb::{
        Auth, Compact, Defragment, DeleteKeys, Disarm, EtcdRole, EtcdUser, MoveLeader, PutKey,
        RestoreKeys, SaveSnapshot,
    };
    match call.verb {
        SaveSnapshot => !call.arguments.contains_key("from"),
        verb => matches!(
            verb,
            Auth | Compact
                | Defragment
                | DeleteKeys
                | Disarm
                | EtcdRole
                | EtcdUser
                | MoveLeader
                | PutKey
                | RestoreKeys
        ),
    }
}

const fn asks_only_api(guard: GuardName) -> bool {
    use GuardName::{
        AllServing, AllUnlisted, AnyServing, BelowQuota, CertsValid, Changed, ClusterHealthy,
        InventoryMatches, MembershipSettled, NoAlarm, NoCorruption, QuorumSafe, Reachable,
        Restartable, RevisionAtLeast, SameHash, SameVersion, VersionRuns, Writable,
    };
    matches!(
        guard,
        AllServing
            | AllUnlisted
            | AnyServing
            | BelowQuota
            | CertsValid
            | Changed
            | ClusterHealthy
            | InventoryMatches
            | MembershipSettled
            | NoAlarm
            | NoCorruption
            | QuorumSafe
            | Reachable
            | Restartable
            | RevisionAtLeast
            | SameHash
            | SameVersion
            | VersionRuns
            | Writable
    )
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
