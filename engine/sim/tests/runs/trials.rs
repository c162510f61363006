//! When a host may leave the hashing of an upload to its trial restore.

use runbook_model::action::Action;
use runbook_model::plan::{OnFailure, Plan, PlanItem};
use runbook_run::verified_next;

use super::plans::*;
use super::restore::restore_plan;

fn is_left_to_the_trial(change: impl Fn(&mut Plan)) -> bool {
    let mut plan = restore_plan(&specs(3), &cluster(3));
    change(&mut plan);
    let upload = plan.steps().next().unwrap();
    verified_next(&plan, upload, &host(1)) == Some(UPLOADED)
}

#[test]
fn only_if_the_trial_verifies_it_before_any_stop() {
    assert!(is_left_to_the_trial(|_| {}));
    assert!(!is_left_to_the_trial(|plan| drop(plan.items.remove(1))));
    assert!(!is_left_to_the_trial(|plan| plan.on_failure = OnFailure::Pause));
    assert!(!is_left_to_the_trial(|plan| {
        if let PlanItem::Step(trial) = &mut plan.items[1]
            && let Action::TrialRestore { skip_hash_check, .. } =
                &mut trial.work[0].actions[0].action
        {
            *skip_hash_check = true;
        }
    }));
}
