//! How much history the members of a cluster that runbook creates keep. By default, etcd keeps all of
//! it, until the quota stops all writes.

use runbook_etcd::environment_file;
use runbook_model::host::MemberSpec;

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
