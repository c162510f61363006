//! What a run has freed in the members' databases, and what it has left.

use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::cluster::ClusterView;
use runbook_model::plan::Plan;
use runbook_model::units::bytes;

use crate::text::escape;

/// Less free space than this isn't worth a word.
const NOTABLE_BYTES: u64 = 1 << 20;
/// A run's own test of writing adds a few revisions.
const NOTABLE_REVISIONS: i64 = 5;
const KEPT_FOR_WATCHES: i64 = 1_000;

fn changes(plan: &Plan) -> impl Iterator<Item = &ClusterChange> {
    plan.actions().filter_map(|planned| match &planned.action {
        Action::ChangeCluster { change, .. } => Some(change),
        _ => None,
    })
}

/// Whether the purpose of the plan is to free space, even if there is none to free.
pub fn frees_space(plan: &Plan) -> bool {
    changes(plan).any(|change| matches!(change, ClusterChange::Defragment { .. }))
}

/// Each member's size before and after the run, and what else could be freed.
pub fn sizes(before: &ClusterView, after: &ClusterView) -> String {
    let mut rows = Vec::new();
    for (host, status) in before.serving() {
        let old = bytes(status.db_size.unsigned_abs());
        let new = after.status(host).map(|now| bytes(now.db_size.unsigned_abs()));
        rows.push([
            escape(host.as_str()),
            format!("{old} -> {}", new.as_deref().unwrap_or("unknown")),
        ]);
    }
    let mut text = "database sizes:\n".to_owned();
    for line in runbook_text::table::lines(&rows) {
        text += &format!("  {line}\n");
    }

    let free = after.serving().map(|(_, now)| now.db_size - now.db_size_in_use);
    let free = free.max().and_then(|free| u64::try_from(free).ok());
    if let Some(free) = free.filter(|free| *free >= NOTABLE_BYTES) {
        text += &format!(
            "up to {} of a database is unused: `maintain.etcdrb` frees that with `-e reclaim=0B`\n",
            bytes(free)
        );
    }
    let history = after
        .serving()
        .filter_map(|(_, now)| Some(now.revision - now.hash?.compact_revision.max(1)));
    if let Some(count) = history.max().filter(|count| *count >= NOTABLE_REVISIONS) {
        // Without any history, etcd would cancel the watches that are a moment behind.
        let keep = (count / 10).clamp(1, KEPT_FOR_WATCHES);
        text += &format!(
            "the databases still hold {count} old revisions, which may include deleted keys: `maintain.etcdrb` drops all but the newest with `-e compact=true -e keep={keep}`\n"
        );
    }
    text
}
