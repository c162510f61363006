//! Steps that accompany a run's work: hooks, cleanups, and steps that may fail.

use serde::{Deserialize, Serialize};

use crate::plan::Plan;

/// The override that leaves all hooks out.
pub const WITHOUT_HOOKS: &str = "without-hooks";

/// The override that lets a rollback undo work without repeating the setup steps around it.
pub const WITHOUT_SETUP: &str = "without-setup";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StepRole {
    /// The hook that the step belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook: Option<String>,
    /// For a step in `finally`: the first step that it cleans up after. Once work has begun from
    /// there on, it also runs if the run ends early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleans_up_from: Option<usize>,
    /// The cleanup that takes this step back. A run that is resumed after it repeats this step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_back_by: Option<usize>,
    /// The run goes on if the step fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_fail: bool,
    /// For a step with `when changed`: the first step whose change it reacts to. A rollback undoes
    /// that step first, and then repeats this one's restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reacts_to: Option<usize>,
}

impl StepRole {
    pub fn is_ordinary(&self) -> bool {
        *self == Self::default()
    }

    pub const fn is_cleanup(&self) -> bool {
        self.cleans_up_from.is_some()
    }

    /// Whether the step isn't part of the work that the run is for.
    pub const fn is_beside_work(&self) -> bool {
        self.hook.is_some() || self.is_cleanup() || self.taken_back_by.is_some()
    }

    /// What a reviewer has to know about the step's role.
    pub fn notes(&self, plan: &Plan) -> impl Iterator<Item = String> {
        let hook = self.hook.as_ref().map(|name| format!("hook {}", name.escape_debug()));
        let cleanup = self
            .cleans_up_from
            .map(|from| format!("also after a failure from step {} on", plan.shown_number(from)));
        let may_fail = self.may_fail.then(|| "only warns if it fails".to_owned());
        let reaction =
            self.reacts_to.map(|number| format!("undone after step {}", plan.shown_number(number)));
        [hook, cleanup, may_fail, reaction].into_iter().flatten()
    }
}
