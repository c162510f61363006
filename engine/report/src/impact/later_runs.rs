//! The four lines can't speak for runs that aren't planned yet.

use runbook_model::later_run::LaterRun;

use super::{Impact, NOTHING, Statement, and_list};
use crate::review::Tone;

impl Impact {
    pub(super) fn with_later_runs(self, later: &[LaterRun]) -> Self {
        if later.is_empty() {
            return self;
        }
        let mut names: Vec<_> = later.iter().map(|run| run.runbook.clone()).collect();
        let verb = if names.len() == 1 { "is" } else { "are" };
        let confirmed = if later.iter().all(|run| run.asks) { " and confirmed" } else { "" };
        let does = format!(
            "{}; then {}, which {verb} planned{confirmed} afterward",
            self.does.text,
            and_list(&names)
        );

        names.sort_unstable();
        names.dedup();
        // Whoever reads only the first words must not take them for the whole.
        let unknown = |own: Statement| {
            let mut text = format!("unknown for {}", and_list(&names));
            if own.text != NOTHING {
                text += &format!("; in this run: {}", own.text);
            }
            Statement::new(own.tone.max(Tone::Warn), text)
        };
        Self {
            does: Statement::new(self.does.tone, does),
            down: unknown(self.down),
            loses: unknown(self.loses),
            undo: unknown(self.undo),
            lowest_quorum: self.lowest_quorum,
            outage_ms: None,
            lost_keys: None,
        }
    }
}
