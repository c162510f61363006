//! Renders runs, live and finished. All functions use a [`Tracker`], which collects a run's events.

mod availability;
mod details;
mod event_lines;
mod excerpt;
mod failures;
mod follow_up;
mod idle_steps;
mod kept_data;
mod live_view;
mod next_commands;
mod question;
mod sizes;
mod step_status;
mod summary;
mod tracker;
mod waiting;
mod way_back;

pub use availability::Availability;
pub use details::{Details, Verbosity};
pub use event_lines::{describe_run_end, finished_step, folded_steps, plain_line, waiting_lines};
pub(crate) use failures::failures;
pub use follow_up::{connection_command, inventory_edit, members_left_behind};
pub(crate) use kept_data::kept_data;
pub use live_view::{LiveView, describe_transfer};
pub use next_commands::next_commands;
pub use question::step_question;
pub use sizes::{frees_space, sizes};
pub(crate) use step_status::{StepStatus, host_results, host_status};
pub use summary::summary;
pub use tracker::{FailedGuard, GuardTable, HostView, StepView, Tracker};
pub use waiting::still_waiting;
pub use way_back::way_back;

use runbook_model::event::{Event, Record};

use crate::impact::Impact;

/// One JSON object per line: journal records, and live events, which have no `seq`.
pub fn json_line(at_ms: i64, event: &Event) -> serde_json::Value {
    serde_json::json!({ "at_ms": at_ms, "event": event })
}

/// The output of `runbook show`.
pub fn replay(records: &[Record]) -> String {
    let mut tracker = Tracker::default();
    let mut out = String::new();
    for record in records {
        tracker.apply(record.at_ms, &record.event);
        out.extend(details::printed_lines(&record.event).map(|line| format!("      {line}\n")));
        if let Some(line) = plain_line(record.at_ms, &record.event, &tracker) {
            out += &line;
            out.push('\n');
        }
    }
    out
}

/// The journal's records. The last one also has the run's four lines.
pub fn journal_json(records: &[Record], impact: Option<&Impact>) -> serde_json::Value {
    let mut json = serde_json::json!(records);
    if let Some(last) = json.as_array_mut().and_then(|all| all.last_mut()) {
        last["impact"] = serde_json::json!(impact);
    }
    json
}
