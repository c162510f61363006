//! Gives a resumed run the CA's key, which its earlier process only had in memory.

use std::path::{Path, PathBuf};

use runbook_model::action::{Action, Rotation};
use runbook_model::facts::ProbeRequest;
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};
use runbook_pki::PkiSpec;
use runbook_pki::layout::Layout;
use runbook_report::text::escape;
use runbook_run::{RunState, observe, steps_that_may_run};

use super::takeover::OpenRun;
use crate::context::{Context, Failure};
use crate::inputs::request::RunRequest;
use crate::inputs::stored_runs::runs_dir;
use crate::plan::borrowed_ca::CaOnHost;

/// An empty file next to the journal says that the operator has allowed this run to read the key.
fn permission_file(plan: &Plan, context: &Context) -> Option<PathBuf> {
    let journal = runs_dir(context).path(&plan.run).ok()?;
    Some(journal.with_file_name("borrows-ca-key"))
}

pub(super) fn remember_permission(plan: &Plan, context: &Context) {
    if context.cluster.ca_key.get().is_some()
        && let Some(file) = permission_file(plan, context)
    {
        // Without the file, `resume` only asks again.
        let _ = std::fs::write(file, "");
    }
}

/// Whether a plan signs with a key that isn't here.
pub(super) fn is_missing(plan: &Plan) -> bool {
    missing_key(plan, &RunState::default()).is_some()
}

/// Reads the key before the run continues, because the steps before the signing may remove a member.
pub(super) fn borrow_again(
    run: &OpenRun,
    plan: &Plan,
    request: &RunRequest,
    context: &Context,
) -> Result<(), Failure> {
    let Some(key_file) = missing_key(plan, &RunState::fold(&run.records)) else {
        return Ok(());
    };
    let was_allowed = permission_file(plan, context).is_some_and(|file| file.exists());
    let view =
        context.block_on(async { Ok(read_cas(run, request.hosts.connection.forks).await) })?;
    let way_out = match CaOnHost::find(&view, &run.hosts.world, context) {
        Some(ca) => {
            if ca.borrow(request.yes || was_allowed, context)? {
                remember_permission(plan, context);
                return Ok(());
            }
            format!("pass --yes to read it from {}", ca.place())
        }
        None if was_allowed => {
            "it wasn't found on any host that responds: bring back the host that has it".to_owned()
        }
        // Nothing shows that this run borrows a key. One of its own steps may supply the file.
        None => return Ok(()),
    };
    Err(Failure::input(
        "the rest of the run needs the CA's key; nothing was changed",
        escape(&format!("{way_out}, or copy the key to {}", key_file.display())),
    ))
}

async fn read_cas(run: &OpenRun, forks: usize) -> View {
    let members = &run.hosts.members;
    let probes = members.iter().map(|(host, spec)| {
        let request =
            ProbeRequest { certificates: vec![spec.pki_file("ca.crt")], ..ProbeRequest::default() };
        (host.clone(), request)
    });
    let needs = Needs { hosts: probes.collect(), ..Needs::default() };
    observe(&run.hosts.world, &needs, members, forks).await
}

/// The path of the CA's key, if the remaining steps sign with it, and it won't be there by then.
fn missing_key(plan: &Plan, state: &RunState) -> Option<PathBuf> {
    let left = steps_that_may_run(plan, state, false);
    let steps = plan.steps().filter(|step| step.skipped.is_none() && left.contains(&step.number));
    for planned in steps.flat_map(|step| &step.work).flat_map(|work| &work.actions) {
        match &planned.action {
            Action::RotateCa { to: Rotation::Switch, .. } => return None,
            Action::RestoreSecrets { files, .. } if files.iter().any(|name| name == "ca.key") => {
                return None;
            }
            Action::IssueCertificates { dir, cluster, members, days, renew_s, makes, aside }
                if !makes.is_empty() =>
            {
                let ca = Layout::new(dir).ca();
                if ca.key.exists() || makes.iter().any(|path| Path::new(path) == ca.key) {
                    return None;
                }

                // The step may have signed everything before it failed.
                let spec = PkiSpec {
                    dir: Path::new(dir),
                    cluster,
                    members,
                    days: *days,
                    renew_s: *renew_s,
                    backup_dir: Some(Path::new(aside)),
                    borrowed_key: None,
                };
                let now = jiff::Timestamp::now().as_second();
                if !ca.cert.exists() || runbook_pki::plan(&spec, now).is_err() {
                    return Some(ca.key);
                }
            }
            _ => {}
        }
    }
    None
}
