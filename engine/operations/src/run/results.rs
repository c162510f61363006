//! What the operator needs to know after a run has succeeded.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use runbook_backups::{BackupKeys, HeldBackup, RunBackup};
use runbook_model::action::Action;
use runbook_model::client_path::{closed_client_ports, task_to_open};
use runbook_model::cluster::MemberQuery;
use runbook_model::event::RunEnd;
use runbook_model::guard::{Guard, MEMBER_TIMEOUT_MS, needs};
use runbook_model::host::{HostName, Scheme};
use runbook_model::kubernetes_keys::{KEYS_DIR, where_keys_belong};
use runbook_model::plan::Plan;
use runbook_model::units::bytes;
use runbook_model::view::{Needs, View};
use runbook_pki::layout::Layout;
use runbook_report::run::{
    connection_command, frees_space, inventory_edit, members_left_behind, sizes,
};
use runbook_report::text::escape;
use runbook_run::observe;

use crate::cluster::RealWorld;
use crate::context::{Context, Notice};
use crate::health::{issued_certificates, monitoring_files};

/// Hashing a larger database takes too long for a hint.
const HASH_LIMIT: u64 = 1 << 30;

/// Prints the run's backups, how to connect to a new cluster, where its CA is, and which hosts to
/// remove from the inventory. `host_lines` says where they are, as far as that is known.
pub(super) fn show(
    plan: &Plan,
    world: &RealWorld,
    host_lines: &BTreeMap<HostName, String>,
    context: &Context,
) {
    let saved = plan.steps().flat_map(|step| &step.work);
    let saved = saved.flat_map(|work| &work.actions).filter_map(|planned| match &planned.action {
        Action::SaveSnapshot { dest, .. } => saved_backup(Path::new(dest), world.backup_keys()),
        _ => None,
    });
    let mut lines: Vec<_> = saved.collect();
    lines.dedup();
    lines.extend(connection_command(plan));
    for line in lines {
        context.inform(line);
    }

    let remarks = [place_of_ca_key(plan), inventory_edit(plan, host_lines)];
    for remark in remarks.into_iter().flatten().chain(outdated(plan, context)) {
        context.ui.notify(Notice::Remark(&remark));
    }
}

/// What the run has made wrong outside of the cluster.
fn outdated(plan: &Plan, context: &Context) -> Vec<String> {
    let files = monitoring_files::outdated_by(plan, context).into_iter();
    let mut lines: Vec<_> = files
        .map(|file| format!(
            "{} scrapes the former members: once the inventory is current, repeat your `monitor` command, and reload Prometheus",
            file.display()
        ))
        .collect();
    let rotates_ca =
        plan.actions().any(|planned| matches!(planned.action, Action::RotateCa { .. }));
    if let Some(spec) = plan.members.values().next().filter(|_| rotates_ca) {
        let now = jiff::Timestamp::now().as_second();
        let issued = issued_certificates::find(spec);
        lines.extend(issued.iter().filter_map(|certificate| certificate.problem(now)));
    }
    let lines = lines.iter();
    lines.map(|line| format!("outdated: {}", escape(line))).collect()
}

/// A CI job's working directory is deleted with the job, and no host has a copy of this key.
fn place_of_ca_key(plan: &Plan) -> Option<String> {
    connection_command(plan)?;
    let mut members = plan.members.values();
    let spec = members.find(|spec| [spec.scheme, spec.peer_scheme()].contains(&Scheme::Https))?;
    let key = Layout::new(&spec.control_pki_dir).ca().key;
    let key = key.canonicalize().ok()?;
    Some(format!(
        "keep: the CA's key is {}; new members and renewals need it, and the hosts have no copy",
        escape(&key.display().to_string())
    ))
}

/// Also after a failure, because an API server that lacks these keys doesn't start.
pub(super) fn show_kubernetes_keys(plan: &Plan, context: &Context) {
    for planned in plan.actions() {
        if let Action::RestoreSecrets { dir, files, .. } = &planned.action {
            let written = files.iter().filter(|name| Path::new(dir).join(name).exists());
            if let Some(advice) = where_keys_belong(&format!("{dir}/{KEYS_DIR}"), written) {
                context.inform(format!("keys: {}", escape(&advice)));
            }
        }
    }
}

/// A run that stops before it stores its backup leaves the snapshot on the control node.
pub(super) fn warn_of_held_backups(
    plan: &Plan,
    end: &RunEnd,
    world: &RealWorld,
    context: &Context,
) {
    // These runs have tried to store it, and have warned if they couldn't.
    if matches!(end, RunEnd::Done { .. } | RunEnd::RolledBack { .. }) {
        return;
    }
    for planned in plan.actions() {
        if let Action::StoreBackup { dest } = &planned.action
            && let Some(held) = HeldBackup::find(Path::new(dest), world.backup_keys())
        {
            let file = escape(&held.file().display().to_string());
            context.warn(format!(
                "the run's snapshot is in {file} on the control node, unencrypted: keep it until the run has ended, and delete it if it's still there then"
            ));
        }
    }
}

/// None if the backup isn't there, because its step was left out or a later one has moved it.
fn saved_backup(dest: &Path, keys: &BackupKeys) -> Option<String> {
    if let Some(held) = HeldBackup::find(dest, keys) {
        let file = escape(&held.file().display().to_string());
        return Some(format!("backup: not stored; its snapshot is in {file}"));
    }
    let (name, size) = match RunBackup::parse(dest) {
        Some(pending) => {
            let backup = pending.find_recent(keys).ok()?;
            let store = dest.parent()?.display();
            (format!("{} in {store}", backup.id), backup.stored.size)
        }
        None => (dest.display().to_string(), dest.metadata().ok()?.len()),
    };
    Some(format!("backup: {} ({})", escape(&name), bytes(size)))
}

/// `before` is the view that the plan was made from.
pub(super) fn show_sizes(plan: &Plan, before: &View, world: &Arc<RealWorld>, context: &Context) {
    if !frees_space(plan) {
        return;
    }
    let needs = Needs {
        members: plan.members.clone(),
        // Only a hash tells where the history begins.
        query: MemberQuery {
            hash_at: Some(0),
            hash_up_to: Some(HASH_LIMIT),
            timeout_ms: MEMBER_TIMEOUT_MS,
        },
        ..Needs::default()
    };
    let after = context
        .block_on(async { Ok(observe(world, &needs, &plan.members, plan.members.len()).await) });
    if let Ok(after) = after {
        context.inform(sizes(&before.cluster, &after.cluster).trim_end());
    }
}

/// The plan's warning about them has long scrolled away.
pub(super) fn show_members_left_behind(plan: &Plan, before: &View, context: &Context) {
    if let Some(task) = members_left_behind(plan, before) {
        context.ui.notify(Notice::Task(&task));
    }
}

/// Repeats the plan's warning about client ports, if it is still true.
pub(super) fn show_closed_ports(
    plan: &Plan,
    before: &View,
    world: &Arc<RealWorld>,
    context: &Context,
) {
    if closed_client_ports(before).is_empty() {
        return;
    }
    let members = plan.members.keys().cloned().collect();
    let needs = Needs {
        members: plan.members.clone(),
        ..needs(&Guard::PeersReachable { members }, &plan.members)
    };
    let after = context
        .block_on(async { Ok(observe(world, &needs, &plan.members, plan.members.len()).await) });
    let closed = after.iter().flat_map(closed_client_ports);
    let closed: Vec<_> = closed.collect();
    if !closed.is_empty() {
        context.ui.notify(Notice::Task(&escape(&task_to_open(&closed))));
    }
}
