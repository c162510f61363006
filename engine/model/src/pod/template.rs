//! How a pod's definition relates to the template that its StatefulSet has now.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodTemplate {
    /// The pod is from before an unfinished rollout.
    Old {
        /// Whether the controller replaces it without anyone's help.
        is_next: bool,
    },
    /// The pod has the template of an unfinished rollout.
    New {
        /// Shell commands that roll the StatefulSet back, and that delete this pod.
        roll_back: String,
        delete: String,
    },
    /// The pod's template was rolled back or changed again. The controller doesn't replace a pod that
    /// isn't ready, so it has to be deleted.
    Withdrawn { delete: String },
}
