//! Verdicts on a state that doesn't exist yet. Their texts say so.

use super::{Guard, Verdict};
use crate::view::View;

/// Before values that earlier steps of the run change.
const PREDICTED: &str = "by then: ";
/// Before values of a guard that must hold later.
const EXPECTED: &str = "expected: ";
/// The verdict of a guard that only the run can check.
pub const CHECKED_LATER: &str = "decided during the run";

impl Verdict {
    /// The verdict on a predicted state.
    pub fn predicted(mut self) -> Self {
        let (Verdict::Holds { observed: text }
        | Verdict::Violated { observed: text, .. }
        | Verdict::Unknown { why: text, .. }) = &mut self;
        text.insert_str(0, PREDICTED);
        self
    }

    /// The verdict of a guard that must hold later. If the prediction doesn't confirm that, the run
    /// decides.
    pub fn expected(self) -> Self {
        match self {
            Verdict::Holds { observed } => Verdict::Holds {
                observed: format!("{EXPECTED}{observed}"),
            },
            _ => Verdict::unknown(CHECKED_LATER),
        }
    }

    /// The first line of the predicted values; none if they were observed.
    pub fn prediction(&self) -> Option<&str> {
        let text = self.headline();
        text.strip_prefix(PREDICTED)
            .or_else(|| text.strip_prefix(EXPECTED))
    }

    /// Whether only the run can decide.
    pub fn is_checked_later(&self) -> bool {
        self.text() == CHECKED_LATER
    }
}

impl Guard {
    /// Whether it is about the clock, the programs or the disk of a pod that only a run can read.
    pub fn needs_maintenance_pod(&self, view: &View) -> bool {
        match self {
            Self::ClocksAgree { hosts }
            | Self::DiskFree { hosts, .. }
            | Self::DataPresent { members: hosts }
            | Self::DataReadable { members: hosts }
            | Self::FurthestAhead { members: hosts, .. }
            | Self::RevisionBumps { members: hosts, .. }
            | Self::SnapshotFits { members: hosts, .. }
            | Self::ToolsPresent { members: hosts, .. } => {
                hosts.iter().any(|host| view.is_read_in_run(host))
            }
            _ => false,
        }
    }
}
