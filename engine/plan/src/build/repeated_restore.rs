//! A restore that has already happened does nothing, so that a script can be started again after an
//! interruption. But once clients have written again, the cluster no longer has the snapshot's data,
//! so "nothing to do" would be wrong. It is refused then, because a retried pipeline must not discard
//! production's new writes. Whoever copies another cluster's data over them has accepted that already.

use runbook_dsl::catalogue::GuardName;
use runbook_model::advice::Offer;
use runbook_model::data::DataCopy;
use runbook_model::facts::DataDirOrigin;
use runbook_model::guard::Guard;
use runbook_model::plan::PlannedGuard;
use runbook_model::view::View;

use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::guards::OTHER_CLUSTER;
use crate::walk;

const AGAIN: &str = "again";
/// `writable` puts a key, and deletes it.
const TEST_WRITE_REVISIONS: i64 = 2;

impl super::PlanBuilder<'_> {
    /// Whether the restore has to run again, although all of `done_when` hold. `forcing` is the
    /// runbook's parameter that would make it do so.
    pub(super) fn repeats_restore(
        &self,
        done_when: &[PlannedGuard],
        forcing: Option<&str>,
    ) -> PlanResult<bool> {
        let is_restored = |planned: &PlannedGuard| {
            planned.demands(|guard| matches!(guard, Guard::RestoredFrom { .. }))
        };
        // A recovery is meant to let clients write again, and not to keep the data as it was.
        if !done_when.iter().any(is_restored)
            || walk::recovers_from_disk(self.prepared.request.checked)
        {
            return Ok(false);
        }
        let tests_writes = walk::has_guard(self.prepared.request.checked, GuardName::Writable);
        let Some((receipt, now)) = progress_since_restore(self.start_view(), tests_writes) else {
            return Ok(false);
        };
        let then = receipt.revision;
        if self.prepared.request.overrides.contains_key(OTHER_CLUSTER) {
            return Ok(true);
        }

        let why = format!(
            "the cluster was already restored from this snapshot by run {}, but has gone from revision {then} to {now} since",
            receipt.run
        );
        let help = match forcing {
            Some(name) => format!("to discard the later writes, add `-e {name}=true`"),
            None => "to discard the later writes, change the runbook's `done when`".to_owned(),
        };
        let error = SpannedError::from(PlanErrorKind::AlreadyRestored { why, help });
        Err(if forcing == Some(AGAIN) {
            error.offering(Offer::Variable {
                name: AGAIN,
                value: "true".to_owned(),
                effect: "discards the writes since the last restore",
            })
        } else {
            error
        })
    }
}

/// The last restore, and the revision now. None if only runbook's own test writes lie between them.
/// `tests_writes` is whether the restore itself makes one.
fn progress_since_restore(view: &View, tests_writes: bool) -> Option<(&DataDirOrigin, i64)> {
    let receipts = view.restore_receipts().into_iter();
    let receipt = receipts.max_by_key(|receipt| receipt.revision)?;
    let then = receipt.revision;
    let serving = view.cluster.serving();
    let now = serving.map(|(_, status)| status.revision).max()?;

    // A later compaction may have erased a deletion.
    let is_as_restored = |copy: DataCopy<'_>| {
        let database = &copy.database;
        database.revision == now
            && database.compact_revision <= then
            && copy.pending_writes.is_empty()
            && database.writes().iter().all(|w| w.revision <= Some(then))
    };
    let serving = view.cluster.serving();
    let mut copies: Vec<_> = serving.filter_map(|(host, _)| view.held_data(host)).collect();
    copies.retain(|copy| copy.database.last_writes.is_some());

    // A plan can't read the disks of pods, so only the number of revisions tells.
    let is_unchanged = if copies.is_empty() {
        tests_writes && now - then == TEST_WRITE_REVISIONS
    } else {
        copies.into_iter().any(is_as_restored)
    };
    (now > then && !is_unchanged).then_some((receipt, now))
}
