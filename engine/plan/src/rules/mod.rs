//! Rules that need more than one verb in view, such as the link between a trial and its restore, or
//! what a runbook may do on pods. A rule about one verb belongs in `verbs`.

pub(crate) mod joining_names;
pub(crate) mod pods;
pub(crate) mod recovery_gaps;
pub(crate) mod rehearse;
pub(crate) mod restore_once;
pub(crate) mod secrets_keys;
