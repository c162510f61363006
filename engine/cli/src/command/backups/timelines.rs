//! Shows the timelines of a store.

use runbook_backups::{Listing, Timeline};
use runbook_report::text::escape;
use serde_json::{Value, json};

/// Empty if all backups are of one timeline.
pub(super) fn table(listing: &Listing) -> String {
    let timelines = listing.timelines();
    if timelines.len() < 2 {
        return String::new();
    }
    let row = |timeline: &Timeline<'_>| {
        let last = timeline.last();
        let machines = if listing.is_of_these_machines(last) {
            "this cluster's".to_owned()
        } else {
            escape(&last.manifest.hosts.join(", "))
        };
        vec![
            escape(&timeline.id()),
            timeline.backups.len().to_string(),
            escape(&timeline.first().manifest.taken_at),
            escape(&last.manifest.taken_at),
            machines,
        ]
    };
    let mut rows =
        vec![["TIMELINE", "BACKUPS", "FIRST", "LAST", "MACHINES"].map(str::to_owned).to_vec()];
    rows.extend(timelines.iter().map(row));
    format!("\n{}", super::fitted_table(rows, &["FIRST"]))
}

pub(super) fn to_json(listing: &Listing) -> Value {
    let describe = |timeline: &Timeline<'_>| {
        json!({
            "id": timeline.id(),
            "backups": timeline.backups.iter().map(|backup| &backup.id).collect::<Vec<_>>(),
            "hosts": timeline.last().manifest.hosts,
            "of_these_machines": listing.is_of_these_machines(timeline.last()),
        })
    };
    listing.timelines().iter().map(describe).collect()
}
