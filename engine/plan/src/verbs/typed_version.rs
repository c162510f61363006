//! Refuses `-e etcd_version=...` if a member that the run installs or restores wouldn't have that version.
//!
//! In the inventory, the variable only says what blank hosts get, and may be out of date. Whoever types
//! it expects it to count, and a restore would give up the later writes for nothing.

use runbook_model::version::Version;

use super::{VerbContext, refuse};
use crate::error::PlanResult;

/// `result` is the member's version after the verb, if that is known.
pub(super) fn check(context: &VerbContext<'_>, result: Option<&str>) -> PlanResult<()> {
    let host = context.call.host;
    let variable = context.scope.inventory.var(host, "etcd_version");
    let typed = variable.filter(|var| var.origin.location.file() == "-e");
    let typed = typed.and_then(|var| Version::parse(var.value.as_str()?));
    let Some((typed, result)) = typed.zip(result.and_then(Version::parse)) else {
        return Ok(());
    };
    // An upgrade names its own versions, and may pass through several.
    if typed == result || context.call.arguments.contains_key("version") {
        return Ok(());
    }
    let help = if context.call.run.checked.restores_data() {
        format!(
            "a restore only installs etcd on blank hosts. Stop etcd on every host, replace its binaries with those of {typed}, and run this again"
        )
    } else {
        "remove it; `upgrade.etcdrb` and `downgrade.etcdrb` change the cluster's version".to_owned()
    };
    refuse(
        format!("`-e etcd_version` asks for {typed}, but `{host}` would have etcd {result}"),
        help,
    )
}
