//! Refuses to plan with a default in place of something that couldn't be read.

use runbook_model::installation::BECOME_HELP;
use runbook_model::view::View;

use crate::error::{PlanErrorKind, SpannedError};
use crate::request::Request;
use crate::walk::moves_peers;

pub(super) fn check(request: &Request<'_>, view: &View) -> Result<(), Vec<SpannedError>> {
    if let Some((host, what)) = view.hidden_files() {
        let (why, help) = (format!("{what} on `{host}`"), BECOME_HELP.to_owned());
        return Err(vec![PlanErrorKind::Verb { why, help }.into()]);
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
