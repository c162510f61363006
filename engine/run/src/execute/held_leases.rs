//! A restore keeps the locks that were held when it was planned. The upload and the question take a
//! while, so it checks them again before it stops a member.

use runbook_model::plan::Plan;

use crate::failure::RunFailure;
use crate::world::{Observe, SearchPlace};

pub(super) async fn check(world: &dyn Observe, plan: &Plan) -> Option<RunFailure> {
    let mut uploads = plan.actions().filter_map(|planned| planned.action.lease_removal());
    let (source, removal) = uploads.find(|(_, removal)| !removal.evidence.alive.is_empty())?;
    let spec = plan.members.get(removal.evidence.serving.as_ref()?)?;
    let saved = world.leases(&SearchPlace::File(source.to_owned())).await;
    let now = world.leases(&SearchPlace::Member(spec.clone())).await;
    let why = match saved.zip(now) {
        Some((saved, now)) => {
            let key = removal.evidence.outdated_key(&saved, &now)?;
            format!("`{key}` has left its lease since the plan, and the restore would give it back")
        }
        None => {
            format!("the snapshot's leases can't be compared with those of `{}` again", spec.host)
        }
    };
    Some(RunFailure::WouldLoseData(format!("{why}; start a new restore")))
}
