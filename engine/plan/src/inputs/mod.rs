//! What planning starts from: the request, its parameters, targets and loops, and what the runbook's
//! text says before any host is observed.

pub(crate) mod archives;
pub(crate) mod backup_purpose;
pub(crate) mod data_needs;
pub(crate) mod hosts;
pub(crate) mod later_parameters;
pub(crate) mod limits;
pub(crate) mod loops;
pub(crate) mod misspelled;
pub(crate) mod other_clusters;
pub(crate) mod parameter_values;
pub(crate) mod parameters;
pub(crate) mod request;
pub(crate) mod targets;
pub(crate) mod walk;
