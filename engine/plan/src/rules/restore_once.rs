//! Connects each restore with the upload and the trial before it. The trial then does the restore's
//! work while the cluster still runs, on a file without free pages.
//!
//! ```text
//! backup  --unpack, verify-->  snapshot  --defragment, compare-->  copy  --compress-->  host
//! upload  --trial restore-->   sealed result  --rename, in the outage-->  data directory
//! ```
//!
//! That way, all the slow work of a restore comes before the outage:
//!
//! 1. `search/` in `engine/backups` finds the snapshot in a directory or an archive, on the control
//!    node or on a host.
//! 2. `sent_snapshots.rs` and `packed_blocks.rs` in `engine/world` defragment and compress it, once
//!    for all hosts.
//! 3. `trial.sh` in `engine/host` runs the trial restore, and *seals* the result: it records the
//!    arguments of etcd's restore tool, and the inodes and change times of the files.
//! 4. During the outage, the host renames the sealed directory into place. If no seal matches, it
//!    runs the restore tool again.
//!
//! Planning changes nothing on a host, so the trial only begins once there is a plan.
//!
//! The snapshot is defragmented in any runbook whose uploaded file has `{run.id}` in its path. But
//! if the run's ID is also passed to a `shell` command on that host, the command may read the file,
//! so the host gets the snapshot with its free pages.

use std::collections::BTreeMap;

use runbook_model::action::{Action, RestoredMember};
use runbook_model::cluster::DEFAULT_QUOTA;
use runbook_model::data::{Kept, Stake};
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan, PlanItem, PlannedAction};
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::view::View;

use crate::verbs::changes;

/// Call it again after changing a restore.
pub(crate) fn connect(plan: &mut Plan) {
    let mut by_host: BTreeMap<_, Vec<&mut PlannedAction>> = BTreeMap::new();
    for item in &mut plan.items {
        if let PlanItem::Step(step) = item
            && step.skipped.is_none()
        {
            for work in &mut step.work {
                by_host.entry(&work.host).or_default().extend(&mut work.actions);
            }
        }
    }
    for mut actions in by_host.into_values() {
        // A program that knows the run's directory may expect the very bytes of the backup there.
        let may_defragment =
            !actions.iter().any(|planned| program_names(&planned.action, &plan.run));
        while let Some(last) = actions.pop() {
            let Action::RestoreDataDir { snapshot, bump, is_bumped_by_upload, .. } = &last.action
            else {
                continue;
            };
            for earlier in &mut actions {
                if let Action::Upload { dest, defragment, bump: of_upload, .. } =
                    &mut earlier.action
                    && dest == snapshot
                {
                    *defragment |= may_defragment && dest.contains(&plan.run);
                    if *is_bumped_by_upload {
                        *of_upload = *bump;
                    }
                }
            }
            keep_trial(&mut actions, &mut last.action);
        }
    }
}

/// A host that has the snapshot makes the upload from its own file, so nothing is sent back to it.
/// That takes the same bytes, free pages included, which is only done if they leave plenty of the quota.
pub(crate) fn keep_own_pages(plan: &mut Plan, view: &View) {
    let kept = Stake::of(plan).map(|stake| stake.kept);
    let own_size = |host: &HostName, source: &SnapshotName, size: Option<u64>| {
        if matches!(&kept, Some(Kept::Survivor { host: own, .. }) if own == host) {
            return Some(view.recovery_data(host)?.database.size);
        }
        let named = source.on_host()?.host.trim_matches(['[', ']']);
        size.filter(|_| {
            host.as_str() == named || view.specs.get(host).is_some_and(|s| s.address == named)
        })
    };
    for item in &mut plan.items {
        let PlanItem::Step(step) = item else { continue };
        for work in &mut step.work {
            let limit = view.quota(&work.host).unwrap_or(DEFAULT_QUOTA) / 2;
            for planned in &mut work.actions {
                if let Action::Upload { source, size, defragment, .. } = &mut planned.action {
                    *defragment &=
                        own_size(&work.host, source, *size).is_none_or(|own| own > limit);
                }
            }
        }
    }
}

/// A trial whose result is kept removes the results of earlier runs.
pub(crate) fn name_old_trials(plan: &mut Plan, view: &View) {
    for item in &mut plan.items {
        let PlanItem::Step(step) = item else { continue };
        for work in &mut step.work {
            for planned in &mut work.actions {
                if let Action::TrialRestore { scratch, .. } = &planned.action
                    && let Change::Changes { summary, .. } = &mut planned.change
                    && let Some((dir, _)) = scratch.rsplit_once(".trial-")
                    && let Some(found) = view.facts(&work.host).and_then(|f| f.data_dirs.get(dir))
                {
                    summary.extend(found.old_trials.iter().flat_map(|old| ["; removes ", old]));
                }
            }
        }
    }
}

fn program_names(action: &Action, run: &str) -> bool {
    matches!(action, Action::Shell { env, .. } if env.iter().any(|(_, value)| value.contains(run)))
}

/// All trials on a host share their directory, so only the last one can be kept.
fn keep_trial(earlier: &mut [&mut PlannedAction], restore: &mut Action) {
    let member = RestoredMember::of(restore);
    let is_trial = |action: &Action| matches!(action, Action::TrialRestore { .. });
    if let Some(planned) = earlier.iter_mut().rfind(|planned| is_trial(&planned.action))
        && let Action::TrialRestore { tool: tried_with, snapshot: tried, scratch, kept_for, .. } =
            &mut planned.action
        && let Action::RestoreDataDir { tool, snapshot, trial, .. } = restore
        && (tool, snapshot) == (tried_with, tried)
    {
        (*kept_for, *trial) = (member, Some(scratch.clone()));
        planned.undo = vec![Action::RemoveTrial { scratch: scratch.clone() }];
        planned.change = changes("absent -> kept for the restore");
    }
}

/// The action as it is without [`connect`]. Both leave a host the same in the end.
pub(crate) fn disconnected(action: &Action) -> Action {
    let mut action = action.clone();
    match &mut action {
        Action::Upload { defragment, .. } => *defragment = false,
        Action::TrialRestore { kept_for, .. } => *kept_for = None,
        Action::RestoreDataDir { trial, .. } => *trial = None,
        _ => {}
    }
    action
}
