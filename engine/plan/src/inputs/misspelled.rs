//! Refuses a variable that is one typo away from one of runbook's, if the run writes what that decides.
//!
//! With `etcd_datadir` for `etcd_data_dir`, a deployment would put the data on another disk. Runs that
//! only read or restart use what they find on the hosts, so a warning is enough for them.

use runbook_dsl::catalogue::Verb;

use crate::error::{PlanResult, refuse};
use crate::prepare::PreparedRequest;
use crate::walk;

const WRITING_VERBS: [Verb; 5] =
    [Verb::Configure, Verb::Install, Verb::IssueCertificates, Verb::Move, Verb::Restore];

pub(crate) fn check(prepared: &PreparedRequest<'_>) -> PlanResult<()> {
    let request = &prepared.request;
    let runbook = request.checked;
    if !WRITING_VERBS.iter().any(|verb| walk::uses(runbook, *verb)) {
        return Ok(());
    }
    for member in prepared.members() {
        for found in request.inventory.misspellings(&member.host) {
            let name = &found.name;
            let is_parameter =
                runbook.settable_parameters().iter().any(|one| one.name.value == *name);
            let is_in_template = runbook.templates().iter().any(|one| one.text.contains(name));
            // The backup store judges its own settings.
            if is_parameter || is_in_template || found.meant.starts_with("backup_") {
                continue;
            }
            let meant = &found.meant;
            return refuse(
                format!(
                    "{} sets `{name}`, but this run reads `{meant}`, which isn't set",
                    found.place
                ),
                format!("correct the name. If it is another tool's variable, set `{meant}`, too"),
            );
        }
    }
    Ok(())
}
