//! `save-snapshot`.

use std::path::Path;

use runbook_model::action::{Action, BackupPurpose};
use runbook_model::advice::command::STATUS;
use runbook_model::agreement::Agreement;
use runbook_model::backup_name::PendingBackup;
use runbook_model::data::ReplayBase;
use runbook_model::facts::{ProbeRequest, V2Query};
use runbook_model::guard::Guard;
use runbook_model::host::MemberSpec;
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_model::units;
use runbook_model::view::View;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, secrets};
use crate::backup_purpose::purpose_of;
use crate::error::{PlanErrorKind, PlanResult};
use crate::walk::recovers_through;

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest { v2_store: Some(V2Query::of(call.member()?)), ..ProbeRequest::default() })
}

pub(super) fn save(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let spec = call.member()?;
    let dest = call.required_text("dest")?;
    check_destination(context, &dest)?;
    if let Some(prefix) = call.prefix("without")? {
        return super::download::snapshot_without(context, prefix, dest);
    }
    let may_read_disk = call.text("from")?.is_some();
    let data = if may_read_disk {
        context.view.recovery_data(call.host)
    } else {
        context.view.usable_data(call.host)
    };
    let size = data.as_ref().map(|data| units::bytes(data.database.size));
    let size = size.map_or_else(|| "snapshot".to_owned(), |size| format!("about {size}"));
    let is_complete = data.as_ref().is_some_and(|data| data.is_serving && data.has_applied_all());
    let from_disk = may_read_disk && !is_complete;
    let etcd = context.facts.tool("etcd").filter(|_| from_disk);
    let onto = etcd.and(data).and_then(|data| data.base);
    let source = describe_source(spec, etcd.is_some(), onto.as_ref());
    let pending = PendingBackup::parse(Path::new(&dest));
    let (secrets, missing) = pending.and_then(|_| secrets::sources(context)).unzip();
    let with = secrets.as_ref().map(|found| secrets::describe(context, found)).unwrap_or_default();
    let purpose = purpose_of(context.line, call.run.checked);
    let (faults, mut notes) =
        faults_and_notes(context, purpose.is_routine(), missing.unwrap_or_default());
    let keys = secrets::planned_keys(context, secrets.as_ref(), pending.is_some());
    notes.extend(secrets::gap_notes(&keys, purpose.is_routine()));
    notes.extend(super::runtime::missing_for_new_host(
        context,
        secrets.as_ref().is_some_and(|found| !found.without_pki_dir),
    ));
    let may_cure = purpose == BackupPurpose::Precaution && is_in_outage(context);
    let is_held = pending.is_some() && (may_cure || is_held(context, "dest"));
    let (place, change) = match pending {
        Some(_) if is_held => ("in a private file".to_owned(), format!("absent -> {size}{with}")),
        Some(of_run) => (
            format!("as a new backup in {}", of_run.store.display()),
            format!("absent -> {size}, compressed{with}"),
        ),
        None => (format!("to {dest}"), format!("absent -> {size}, and {dest}.json next to it")),
    };
    // A run may be rolled back because the member's disk is failing, so its snapshot is kept.
    let undo = is_held.then(|| Action::StoreBackup { dest: dest.clone() });
    let mut work = Work::from(vec![ActionDraft {
        summary: format!("save a snapshot of {source} {place} on the control node"),
        change: changes(change),
        action: Action::SaveSnapshot {
            member: call.host.clone(),
            dest,
            from_disk_with: etcd.map(|tool| tool.path.clone()),
            onto,
            secrets,
            keys,
            purpose,
            faults,
            is_held,
        },
        undo: undo.into_iter().collect(),
    }]);
    work.notes = notes;
    require_one_cluster(context, &mut work);
    if from_disk && etcd.is_none() {
        let members = vec![spec.host.clone()];
        let tools = vec!["etcd".to_owned()];
        work.requires.extend(context.failing([Guard::ToolsPresent { members, tools }]));
    }
    work.notes.extend(corrupt_log_note(context, spec));
    Ok(work)
}

fn corrupt_log_note(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<String> {
    let damage = context.view.log_damage(context.call.host)?;
    Some(format!("the WAL of {} is corrupt, so its last writes may be lost: {damage}", spec.name))
}

/// What fails the run once the backup is saved, and what the plan says. A safety backup has no such
/// faults: it must not stop its run, which may be the cure.
fn faults_and_notes(
    context: &VerbContext<'_>,
    is_routine: bool,
    missing: secrets::MissingSecrets,
) -> (Vec<String>, Vec<String>) {
    let mut notes = missing.possible;
    if !is_routine {
        notes.extend(missing.certain);
        return (Vec::new(), notes);
    }

    let mut faults = missing.certain;
    faults.extend(different_data(context));
    faults.extend(missing_leader(context));
    let announce = |fault| format!("the run saves the backup, and then fails: {fault}");
    notes.extend(faults.iter().map(announce));
    (faults, notes)
}

/// The others may still have quorum, and take writes that this member lacks.
fn missing_leader(context: &VerbContext<'_>) -> Option<String> {
    let host = context.call.host;
    let has_none = |view: &View| view.cluster.status(host).is_some_and(|own| own.leader == 0);
    (has_none(context.observed) && has_none(context.view)).then(|| {
        format!(
            "`{host}` has no leader, so the backup may lack the newest writes; {STATUS} shows why"
        )
    })
}

/// An earlier step may replace the member that differs, so the prediction has to show it, too.
fn different_data(context: &VerbContext<'_>) -> Option<String> {
    let differs = |view: &View| match view.cluster.agreement(&[]) {
        Agreement::Minority(_) | Agreement::NoMajority => true,
        Agreement::Same | Agreement::Unknown => false,
    };
    (differs(context.observed) && differs(context.view)).then(|| {
        format!("the members' data differs, so a database is corrupt; {STATUS} shows the repair")
    })
}

/// Whether a backup in this argument of the verb waits on the control node until the cluster serves.
pub(super) fn is_held(context: &VerbContext<'_>, argument: &str) -> bool {
    let path = context.line.arguments.get(argument);
    path.is_some_and(|path| recovers_through(context.call.run.checked, &path.value))
}

/// Whether an alarm blocks writes. The run may be the cure, so it must not depend on the backup store.
fn is_in_outage(context: &VerbContext<'_>) -> bool {
    let mut members = context.observed.cluster.serving();
    members.any(|(_, status)| !status.alarms.is_empty())
}

fn describe_source(spec: &MemberSpec, is_from_disk: bool, onto: Option<&ReplayBase>) -> String {
    let name = &spec.name;
    match onto {
        Some(base @ ReplayBase::Salvage { .. }) => format!("{name}, from {base},"),
        Some(base) => format!("the WAL of {name}, applied to {base},"),
        None if is_from_disk => {
            format!("{} of {name}", spec.data_copy.as_deref().unwrap_or("the disk"))
        }
        None => name.clone(),
    }
}

fn require_one_cluster(context: &VerbContext<'_>, work: &mut Work) {
    let members = context.member_hosts();
    let mut cluster = context.observed.cluster.clone();
    for host in context.observed.cluster.default_instances() {
        if host != context.call.host {
            cluster.members.remove(host);
            work.details
                .push(format!("{host} runs an empty etcd of its own, which isn't backed up"));
        }
    }
    if cluster.is_split() {
        work.requires = context.failing([Guard::OneCluster { members }]);
    }
}

fn check_destination(context: &VerbContext<'_>, dest: &str) -> PlanResult<()> {
    if context.step_hosts.len() > 1 {
        return refuse(
            format!("{} members would write the same file", context.step_hosts.len()),
            "for a snapshot of each member, loop over them: `for m in members { step \"Save {m.name}\" on m { save-snapshot to \"{m.name}.db\" } }`, or save to a `backup` that is `new`. One snapshot has all of the cluster's keys, so `on best(members)` is usually enough",
        );
    }
    let problem = match SnapshotName::from(dest).location() {
        Location::Host(_) => Some("on a host, but snapshots are saved on the control node"),
        Location::Bucket => Some("an object: `to=new` saves a backup in `backup_store`"),
        Location::Store(_) | Location::InvalidTime | Location::Pending | Location::Local => None,
    };
    if let Some(problem) = problem {
        let why = format!("`{dest}` is {problem}");
        return Err(PlanErrorKind::Expression { why }.into());
    }
    if context.view.created_files.contains(dest) {
        return refuse(
            format!("the run would write `{dest}` twice"),
            "give each snapshot a file of its own, as in `run \"backup.etcdrb\" with to = \"after.db\"`, or use `new` for the cluster's store",
        );
    }
    if context.call.run.files.exists(dest) {
        return Err(PlanErrorKind::WouldOverwrite { path: dest.to_owned() }.into());
    }
    Ok(())
}
