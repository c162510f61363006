//! Refuses to plan with a default in place of something that couldn't be read.

use runbook_model::host::MemberSpec;
use runbook_model::installation::BECOME_HELP;
use runbook_model::view::View;

use crate::error::{PlanErrorKind, SpannedError};
use crate::prepare::PreparedRequest;
use crate::walk::moves_peers;

pub(super) fn check(prepared: &PreparedRequest<'_>, view: &View) -> Result<(), Vec<SpannedError>> {
    let (request, is_about_members) = (&prepared.request, !prepared.members.is_empty());
    // Settings are left to `installation-matches`: a run that only reads needs none. A runbook that
    // only watches the members doesn't need their data either.
    let unneeded = |spec: &MemberSpec| {
        let settings = spec.settings_files.iter().chain([&spec.config]).cloned();
        let data = spec.data_dirs().into_iter().filter(|_| !is_about_members);
        settings.chain(data).collect()
    };
    if let Some((host, what)) = view.hidden_files(unneeded) {
        let (why, help) = (format!("{what} on `{host}`"), BECOME_HELP.to_owned());
        return Err(vec![PlanErrorKind::Verb { why, help }.into()]);
    }
    if !is_about_members {
        return Ok(());
    }
    let moves_peers = moves_peers(request.checked);
    let checked = request
        .inventory
        .check_set_aside(view, request.connection, moves_peers);
    checked.map_err(|errors| {
        let problems = errors.into_problems().into_iter();
        problems
            .map(|p| PlanErrorKind::Inventory(Box::new(p)).into())
            .collect()
    })
}
