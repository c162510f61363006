//! Refuses to plan with a default in place of something that couldn't be read.

use runbook_model::action::Resource;
use runbook_model::host::HostName;
use runbook_model::installation::BECOME_HELP;
use runbook_model::plan::Plan;
use runbook_model::view::View;

use crate::error::{PlanErrorKind, SpannedError};
use crate::request::Request;
use crate::walk::moves_peers;

fn check_hidden(
    view: &View,
    is_needed: impl Fn(&HostName, &str) -> bool,
) -> Result<(), Vec<SpannedError>> {
    view.hidden_files(is_needed).map_or(Ok(()), |(host, what)| {
        let why = format!("{what} on `{host}`");
        let help = BECOME_HELP.to_owned();
        Err(vec![PlanErrorKind::Verb { why, help }.into()])
    })
}

/// For a runbook that names no member. Its own programs may use sudo, so only the files count that
/// runbook itself would change.
pub(super) fn check_changed_files(plan: &Plan, view: &View) -> Result<(), Vec<SpannedError>> {
    check_hidden(view, |host, hidden| {
        let steps = plan.all_steps().filter(|step| step.skipped.is_none());
        let work = steps.flat_map(|step| &step.work).filter(|work| work.host == *host);
        work.flat_map(|work| &work.actions)
            .flat_map(|planned| planned.action.footprint().resources)
            .any(|resource| matches!(resource, Resource::File { path, .. } if path == hidden))
    })
}

pub(super) fn check(request: &Request<'_>, view: &View) -> Result<(), Vec<SpannedError>> {
    // Settings are left to `installation-matches`: a run that only reads needs none.
    check_hidden(view, |host, path| {
        let spec = view.specs.get(host).into_iter();
        let mut settings = spec.flat_map(|spec| spec.settings_files.iter().chain([&spec.config]));
        !settings.any(|file| file == path)
    })?;
    let moves_peers = moves_peers(request.checked);
    let checked = request.inventory.check_set_aside(view, request.connection, moves_peers);
    checked.map_err(|errors| {
        let problems = errors.into_problems().into_iter();
        problems.map(|p| PlanErrorKind::Inventory(Box::new(p)).into()).collect()
    })
}
