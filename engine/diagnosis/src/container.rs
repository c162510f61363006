//! What a member's container of Docker or Podman adds to a diagnosis. Each function returns None for
//! a member without one.

use runbook_model::facts::HostFacts;
use runbook_model::host::MemberSpec;

use crate::{Cause, Finding};

/// Warns if ordinary work with the container would delete the data.
pub(crate) fn data_risk(facts: &HostFacts) -> Option<Finding> {
    let risk = facts.container.as_ref()?.data_risk.as_ref()?;
    Some(Finding::new(Cause::DataNotPersistent, &risk.what).with_task(&risk.help))
}

/// What the engine says about the container.
pub(crate) fn state(facts: &HostFacts) -> Option<String> {
    let found = facts.container.as_ref()?;
    let held = if found.is_held { "; a run has turned off its start at boot" } else { "" };
    Some(format!("the container {} {}{held}", found.container.name, found.state))
}

/// The directory with only etcd's files. A volume may hold other users' files next to it.
pub(crate) fn own_part_of_volume(spec: &MemberSpec) -> Option<String> {
    spec.container.is_some().then(|| format!("{}/member", spec.data_dir))
}
