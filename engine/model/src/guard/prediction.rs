//! What a plan knows about a guard: the state that it was judged on may not exist yet.

use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Guard, Verdict};
use crate::view::View;

// Plans store a verdict's basis as these words. Stored plans must stay readable, so the words
// can't be changed.
const PREDICTED: &str = "by then: ";
const EXPECTED: &str = "expected: ";
pub const CHECKED_LATER: &str = "decided during the run";

/// The state on which a planned guard was judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    /// The hosts as they are.
    Observed,
    /// The hosts as earlier steps of the run leave them.
    Predicted,
    /// The same, for a guard that must hold later, and does so in the prediction.
    Expected,
    /// None: only the run can check it.
    LeftToRun,
}

/// A guard's verdict in a plan. Its text says so if it wasn't observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedVerdict {
    basis: Basis,
    shown: Verdict,
}

impl PlannedVerdict {
    pub const fn observed(verdict: Verdict) -> Self {
        Self { basis: Basis::Observed, shown: verdict }
    }

    pub fn left_to_run() -> Self {
        Self { basis: Basis::LeftToRun, shown: Verdict::unknown(CHECKED_LATER) }
    }

    /// For the verdict of `guard` on a view.
    pub fn new(guard: &Guard, verdict: Verdict) -> Self {
        // It's only unknown in a view without that test, which a run always makes.
        if guard.needs_test_of_run() && matches!(verdict, Verdict::Unknown { .. }) {
            return Self::left_to_run();
        }
        Self::observed(verdict)
    }

    /// The same verdict on a predicted state.
    pub fn predicted(self) -> Self {
        self.with_basis(Basis::Predicted, PREDICTED)
    }

    /// For a guard that must hold later. If the prediction doesn't confirm that, the run decides.
    pub fn expected(self) -> Self {
        if self.holds() { self.with_basis(Basis::Expected, EXPECTED) } else { Self::left_to_run() }
    }

    fn with_basis(self, basis: Basis, prefix: &str) -> Self {
        let mut shown = self.shown;
        let (Verdict::Holds { observed: text }
        | Verdict::Violated { observed: text, .. }
        | Verdict::Unknown { why: text, .. }) = &mut shown;
        text.insert_str(0, prefix);
        Self { basis, shown }
    }

    /// The first line of the predicted values. None if nothing was predicted.
    pub fn prediction(&self) -> Option<&str> {
        match self.basis {
            Basis::Predicted => self.headline().get(PREDICTED.len()..),
            Basis::Expected => self.headline().get(EXPECTED.len()..),
            Basis::Observed | Basis::LeftToRun => None,
        }
    }

    /// Whether only the run can decide.
    pub fn is_checked_later(&self) -> bool {
        self.basis == Basis::LeftToRun
    }

    fn from_stored(shown: Verdict) -> Self {
        let text = shown.text();
        let basis = if text == CHECKED_LATER {
            Basis::LeftToRun
        } else if text.starts_with(PREDICTED) {
            Basis::Predicted
        } else if text.starts_with(EXPECTED) {
            Basis::Expected
        } else {
            Basis::Observed
        };
        Self { basis, shown }
    }
}

impl Deref for PlannedVerdict {
    type Target = Verdict;

    fn deref(&self) -> &Verdict {
        &self.shown
    }
}

impl Serialize for PlannedVerdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.shown.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for PlannedVerdict {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Verdict::deserialize(deserializer).map(Self::from_stored)
    }
}

impl Guard {
    /// Whether it is about the clock, the programs or the disk of a pod that only a run can read.
    pub fn needs_maintenance_pod(&self, view: &View) -> bool {
        let mut hosts = self.rules().needs_shell_on.iter();
        hosts.any(|host| view.is_read_in_run(host))
    }
}
