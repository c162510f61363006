//! Adds the figures that the planner can't know: lost keys, and the time of the last rehearsal.

use std::path::Path;

use runbook_model::action::Action;
use runbook_model::data::search::search_stops;
use runbook_model::forecast::RehearsedOutage;
use runbook_model::plan::Plan;
use runbook_model::view::View;

use crate::cluster::RealWorld;
use crate::context::Context;
use crate::inputs::rehearsals::{last_in_store, proven_restores};

pub(crate) async fn add_figures(
    plan: &mut Plan,
    view: &View,
    world: &RealWorld,
    context: &Context,
) {
    if plan.actions().any(|planned| matches!(planned.action, Action::RestoreDataDir { .. })) {
        world.count_losses(plan, view).await;
        if let Some(stops) = search_stops(view) {
            context.warn_once(&stops);
        }
        plan.forecast.rehearsal = last_rehearsal(plan, context);
    }
}

/// Of the same backup, or else of any in its store.
fn last_rehearsal(plan: &Plan, context: &Context) -> Option<RehearsedOutage> {
    let path = &plan.forecast.backup.as_ref()?.path;
    let mut proven = proven_restores(context);
    proven.retain(|_, proof| proof.outage.is_some());
    let in_store = || Some(last_in_store(&proven, Path::new(path).parent()?.parent()?)?.1);
    proven.get(path).copied().or_else(in_store)?.outage
}
