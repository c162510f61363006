//! Where a run has left old data.

use runbook_model::action::{Action, Outcome, Resource};
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, PlanStep};

use super::tracker::{HostView, Tracker};
use crate::plan::{host_list, with_host_placeholder};

/// Old data that this run moved away and didn't put back.
pub(crate) fn kept_data(tracker: &Tracker) -> Vec<String> {
    let steps = tracker.plan.iter().flat_map(|plan| plan.steps());
    steps.flat_map(|step| kept_by_step(tracker, step)).collect()
}

/// Where the host has reported that its member's old data directory is.
pub(super) fn kept_data_dir<'t>(tracker: &'t Tracker, host: &HostName) -> Option<&'t str> {
    let plan = tracker.plan.as_deref()?;
    let own = &plan.members.get(host)?.data_dir;
    plan.steps().find_map(|step| {
        let view = tracker.steps.get(&step.number)?.hosts.get(host)?;
        let work = step.work.iter().find(|work| work.host == *host)?;
        let at = work.actions.iter().position(|planned| {
            matches!(&planned.action, Action::ArchiveDataDir { data_dir, .. } if data_dir == own)
        })?;
        let path = view.kept.get(&at)?;
        view.undo.is_none().then_some(path.as_str())
    })
}

fn kept_by_step(tracker: &Tracker, step: &PlanStep) -> Vec<String> {
    let hosts = tracker.steps.get(&step.number).map(|view| &view.hosts);
    // Hosts by place; `{host}` in a place stands for the host's name.
    let mut places: Vec<(String, Vec<&HostName>)> = Vec::new();
    for work in &step.work {
        let view = hosts.and_then(|hosts| hosts.get(&work.host));
        for place in view.into_iter().flat_map(|view| kept_by_work(work, view)) {
            let place = with_host_placeholder(&place, &work.host);
            match places.iter_mut().find(|(known, _)| *known == place) {
                Some((_, names)) => names.push(&work.host),
                None => places.push((place, vec![&work.host])),
            }
        }
    }
    let texts = places.into_iter().map(|(place, names)| {
        let place = match names[..] {
            [only] => place.replace("{host}", only.as_str()),
            _ => place,
        };
        format!("the old data as {place} on {}", host_list(&names))
    });
    texts.collect()
}

/// The paths that the host has reported. Earlier releases recorded none, so theirs are the plan's.
fn kept_by_work(work: &HostWork, view: &HostView) -> Vec<String> {
    let kept = work.actions.iter().enumerate().filter_map(|(at, planned)| {
        let planned_path = planned.action.resources().find_map(Resource::kept_as)?;
        let outcome = view.outcomes.as_ref().and_then(|all| all.get(at));
        let was_moved = outcome == Some(&Outcome::Done { changed: true });
        let planned = was_moved.then(|| format!("{planned_path} (as planned)"));
        view.kept.get(&at).cloned().or(planned)
    });
    kept.filter(|_| view.undo.is_none()).collect()
}
