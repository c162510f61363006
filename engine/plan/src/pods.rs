//! Refuses a runbook that needs more of a pod than etcd's API.

use runbook_dsl::catalogue::{GuardName, Verb};
use runbook_dsl::checked::{Call, CheckedRunbook};
use runbook_model::host::Transport;
use runbook_model::pod::RESTORE_HELP;

use crate::error::{PlanErrorKind, SpannedError};
use crate::eval::eval_hosts;
use crate::prepare::{PreparedRequest, scope_before_probe};
use crate::rehearse::restores_data;
use crate::walk;

const WHAT_WORKS: &str = "`backup.etcdrb`, `maintain.etcdrb`, `recover-nospace.etcdrb` and `restore-keys.etcdrb` work on pods";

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
        RevisionAtLeast, SameHash, SameVersion, VersionRuns, Writable,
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
            | RevisionAtLeast
            | SameHash
            | SameVersion
            | VersionRuns
            | Writable
    )
}

fn instead(runbook: &CheckedRunbook) -> String {
    let uses = |verbs: &[Verb]| verbs.iter().any(|verb| walk::uses(runbook, *verb));
    let advice = if restores_data(runbook) {
        return RESTORE_HELP.to_owned();
    } else if uses(&[Verb::AddMember, Verb::RemoveMember, Verb::UpdateMember]) {
        "add, remove or replace members as the StatefulSet's chart or operator describes"
    } else if uses(&[
        Verb::Service,
        Verb::Install,
        Verb::Configure,
        Verb::Setting,
        Verb::InstallCertificates,
    ]) {
        "change the image, settings or certificates where the StatefulSet is defined, such as in its chart's values; `kubectl rollout restart statefulset NAME` restarts its pods"
    } else {
        "a run starts no program in a pod, and reads none of its disks; a step `on here` can run `kubectl`"
    };
    format!("{advice}. {WHAT_WORKS}")
}
