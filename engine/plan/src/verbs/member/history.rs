//! How much history the members keep. By default, etcd keeps all of it, until the quota stops all
//! writes. So a deployment limits it, and a restore onto blank hosts keeps what the backup has recorded.

use runbook_etcd::{environment_file, variable_of};
use runbook_model::host::MemberSpec;
use runbook_model::snapshot::COMPACTION_FLAGS;

use super::configure::has_no_data;
use crate::verbs::VerbContext;

const FLAG: &str = "auto-compaction-retention";
const RETENTION: &str = "ETCD_AUTO_COMPACTION_RETENTION";
const MODE: &str = "ETCD_AUTO_COMPACTION_MODE";
/// As in kubespray's clusters.
const DEFAULT: &str = "8h";

/// The variable to add to `extra`. An existing member only keeps it, and one that joins gets it from
/// the others, so no cluster that ran without it ever loses its history.
pub(super) fn default_retention(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    extra: &[(String, String)],
    is_new_cluster: bool,
) -> Option<(String, String)> {
    let decides = |(name, value): &(String, String)| {
        name == RETENTION || (name == MODE && value != "periodic")
    };
    let has_it = |member: &MemberSpec| {
        let facts = context.view.facts(&member.host);
        let text = facts.and_then(|facts| facts.files.get(&member.config)?.content.as_deref());
        text.and_then(|text| environment_file::get(text, FLAG)).as_deref() == Some(DEFAULT)
    };
    let joins_others = has_no_data(context, spec) && context.call.run.members.iter().any(has_it);
    let gets_it = is_new_cluster || has_it(spec) || joins_others;
    (gets_it && !extra.iter().any(decides)).then(|| (RETENTION.to_owned(), DEFAULT.to_owned()))
}

/// The variables of the restored cluster, unless `extra` has any of them. None if they are unknown.
pub(super) fn restored_retention(
    context: &VerbContext<'_>,
    extra: &[(String, String)],
) -> Option<Vec<(String, String)>> {
    if extra.iter().any(|(name, _)| name == RETENTION || name == MODE) {
        return Some(Vec::new());
    }
    let mut snapshots = context.observed.snapshots.values();
    let recorded = snapshots.find_map(|found| found.source.as_ref()?.compaction.as_ref())?;
    // A manifest may have been edited, so it can't set anything else.
    let variable = |flag: &str| {
        let is_plain =
            |value: &&String| value.chars().all(|c| c.is_ascii_alphanumeric() || c == '.');
        Some((variable_of(flag), recorded.get(flag).filter(is_plain)?.clone()))
    };
    Some(COMPACTION_FLAGS.into_iter().filter_map(variable).collect())
}

/// Whether the run restores a cluster of which no host has the settings.
pub(super) fn is_restored_from_nothing(context: &VerbContext<'_>) -> bool {
    let is_blank = |member: &MemberSpec| {
        context.observed.installation_on_host(&member.host).is_none_or(|found| found.is_blank())
    };
    context.call.run.checked.restores_data() && context.call.run.members.iter().all(is_blank)
}

/// A warning if the restored cluster may have compacted its history, and no longer will.
pub(super) fn note(context: &VerbContext<'_>, text: &str) -> Option<String> {
    let is_unknown = is_restored_from_nothing(context)
        && environment_file::get(text, FLAG).is_none()
        && restored_retention(context, &[]).is_none();
    is_unknown.then(|| {
        format!(
            "the snapshot doesn't say how much history its cluster kept, so etcd will keep all of it: unless a client compacts it, as Kubernetes does, set `{RETENTION}` in `etcd_extra`"
        )
    })
}
