//! The first start of a restored cluster. Only then is it known which settings meet the snapshot's
//! size and users, and only then can the snapshot's alarms be cleared.

use std::collections::BTreeSet;

use runbook_etcd::Settings;
use runbook_model::action::{Action, ServiceState};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{DEFAULT_QUOTA, MemberProbe};
use runbook_model::facts::DataDirOrigin;
use runbook_model::guard::{Guard, evaluate};
use runbook_model::host::{MemberSpec, Scheme};
use runbook_model::installation::next_settings;
use runbook_model::snapshot::RestoredSnapshot;
use runbook_model::view::View;
use runbook_pki::layout::Layout;

use super::certificates::is_created;
use super::{ActionDraft, VerbContext, Work, changes, cluster};
use crate::error::PlanResult;

/// `service`, and what has to follow when it starts the last of the members that this run restored.
pub(super) fn service(context: &VerbContext<'_>) -> PlanResult<Work> {
    let mut work = super::service::work(context)?;
    let Some(own) = context.call.member.filter(|spec| starts(&work, spec)) else {
        return Ok(work);
    };
    let members = context.call.run.members.iter();
    let restored: Vec<_> = members.filter(|m| origin(context, m).is_some()).collect();
    let is_down = |spec: &&&MemberSpec| cluster::status(context, &spec.host).is_none();
    let is_last = restored.iter().filter(is_down).map(|m| &m.host).eq([&own.host]);
    if let Some(origin) = origin(context, own).filter(|_| is_last)
        && let Some(snapshot) = restored_snapshot(context, own, origin)
    {
        work.actions.extend(disarm(context, own, origin, &snapshot));
        let mut failing = context.failing(guards(context, &restored, snapshot));
        if !failing.is_empty() {
            let view = with_later_client(context, own);
            failing.retain(|guard| !evaluate(guard, &view).holds());
        }
        work.requires.extend(failing);
    }
    Ok(work)
}

/// The observed state, but with the client certificate that this machine has by the time of the start.
fn with_later_client(context: &VerbContext<'_>, spec: &MemberSpec) -> View {
    let mut view = context.observed.clone();
    if is_created(context, &Layout::new(&spec.control_pki_dir).client().key) {
        let is_issued = !context.view.has_restored_certificates
            || context.call.run.members.iter().any(|m| gets_certificate(context, m));
        view.client_name.clone_from(&context.view.client_name);
        view.client_not_after =
            context.view.client_not_after.filter(|_| !is_issued).or(Some(i64::MAX));
        view.unusable_certificates = None;
        view.cluster.members.retain(|_, probe| matches!(probe, MemberProbe::Serving(_)));
    }
    view
}

fn gets_certificate(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    let [before, after] = [context.observed, context.view].map(|view| {
        ["server.crt", "peer.crt"]
            .map(|name| view.facts(&spec.host)?.files.get(&spec.pki_file(name)))
    });
    before != after
}

fn starts(work: &Work, spec: &MemberSpec) -> bool {
    let mut changes = work.actions.iter().filter_map(|draft| draft.action.service_state());
    changes.any(|(unit, state)| unit == spec.unit && state != ServiceState::Stopped)
}

/// The receipt of a member's data, if this run restores it.
fn origin<'a>(context: &VerbContext<'a>, spec: &MemberSpec) -> Option<&'a DataDirOrigin> {
    let dir = context.view.facts(&spec.host)?.data_dirs.get(&spec.data_dir)?;
    dir.origin.as_ref().filter(|origin| origin.run == context.call.run.id)
}

/// None if the snapshot is invalid, or its member has no usable data: other guards refuse that.
fn restored_snapshot(
    context: &VerbContext<'_>,
    own: &MemberSpec,
    origin: &DataDirOrigin,
) -> Option<RestoredSnapshot> {
    // The plan has no digest of a snapshot that the run takes itself.
    if origin.snapshot_sha256.is_empty() {
        let serving = context.observed.cluster.serving().map(|(host, _)| host);
        let mut hosts = std::iter::once(&own.host).chain(serving);
        let host = hosts.find(|host| context.observed.recovery_data(host).is_some())?;
        return Some(RestoredSnapshot::Member { host: host.clone() });
    }
    let mut files = context.observed.snapshots.iter();
    let (path, _) =
        files.find(|(_, f)| f.sha256 == origin.snapshot_sha256 && f.refused.is_empty())?;
    Some(RestoredSnapshot::File { path: path.clone() })
}

fn guards(
    context: &VerbContext<'_>,
    restored: &[&MemberSpec],
    snapshot: RestoredSnapshot,
) -> Vec<Guard> {
    let settings = |spec: &MemberSpec| start_settings(context, spec).unwrap_or_default();
    let quotas =
        restored.iter().filter_map(|spec| Some((spec.host.clone(), quota(spec, &settings(spec))?)));
    let mut guards = vec![
        Guard::SnapshotUncorrupted { snapshot: snapshot.clone() },
        Guard::SnapshotWithinQuota { snapshot: snapshot.clone(), quotas: quotas.collect() },
    ];
    let unchanged = restored.iter().filter(|spec| !gets_certificate(context, spec));
    let members = unchanged.map(|spec| spec.host.clone()).collect();
    guards.push(Guard::CertificatesUsable { members });
    // A member that lets this machine take a snapshot already has a user for it.
    if let RestoredSnapshot::File { path } = snapshot {
        guards.push(Guard::SnapshotGrantsAccess {
            members: context.member_hosts(),
            path,
            accepts_certificates: restored
                .iter()
                .all(|spec| accepts_certificates(spec, &settings(spec))),
        });
    }
    guards
}

/// The settings of the next start, with those that a drop-in adds to runbook's own file.
fn start_settings(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<Settings> {
    let facts = context.view.facts(&spec.host)?;
    let of_unit = facts.services.get(&spec.unit).and_then(|service| service.next_start.as_ref());
    let of_unit = of_unit.map(|next| next.settings.clone()).unwrap_or_default();
    Some(next_settings(facts, spec).or(of_unit))
}

/// None if the member has no quota, or if its settings are unknown.
fn quota(spec: &MemberSpec, settings: &Settings) -> Option<u64> {
    if settings.is_empty() {
        return spec.quota_bytes;
    }
    // A negative quota turns the limit off.
    match settings.get("quota-backend-bytes").map_or(Ok(0), str::parse) {
        Ok(0) => Some(DEFAULT_QUOTA),
        bytes => bytes.ok(),
    }
}

/// True if the member's settings are unknown: only what is sure to fail is refused.
fn accepts_certificates(spec: &MemberSpec, settings: &Settings) -> bool {
    spec.scheme == Scheme::Https && (settings.is_empty() || settings.is_on("client-cert-auth"))
}

/// The alarms in a snapshot block the restored cluster, although their members no longer exist.
fn disarm(
    context: &VerbContext<'_>,
    own: &MemberSpec,
    origin: &DataDirOrigin,
    snapshot: &RestoredSnapshot,
) -> Option<ActionDraft> {
    let (_, alarms) = snapshot.size_and_alarms(context.observed)?;
    let ids: BTreeSet<_> = alarms.iter().map(|a| format!("{:x}", a.member_id)).collect();
    let kinds: BTreeSet<_> = alarms.iter().map(|alarm| alarm.kind.as_str()).collect();
    (!alarms.is_empty()).then(|| ActionDraft {
        action: Action::ChangeCluster {
            change: ClusterChange::DisarmRestored {
                member: own.host.clone(),
                ids: ids.into_iter().collect(),
            },
            cluster_id: Some(origin.cluster_id.clone()),
            through: vec![own.host.clone()],
        },
        summary: "clear the alarms that came with the snapshot".to_owned(),
        change: changes(format!("{} -> no alarm", Vec::from_iter(kinds).join(", "))),
        undo: Vec::new(),
    })
}
