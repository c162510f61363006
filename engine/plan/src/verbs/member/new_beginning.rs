//! A deployment of an empty cluster, although the backup store has its data.
//!
//! Whoever deploys after a disaster probably wants the data back. Clients would write to the empty
//! cluster, and its backups would replace the old ones. So that needs an override. The run then
//! records the decision as a restore does, in a receipt without a snapshot. Otherwise the next backup
//! would report the old data as lost.

use runbook_model::facts::DataDirOrigin;
use runbook_model::guard::{Guard, Harm};
use runbook_model::host::MemberSpec;
use runbook_snapshot::ids;

use super::configure::new_cluster_token;
use crate::verbs::{ActionDraft, VerbContext, Work, changes};
use crate::{host_files, member};

/// For a member without data that bootstraps a cluster.
pub(super) fn work(context: &VerbContext<'_>, spec: &MemberSpec) -> Work {
    let mut work = Work::default();
    let harm = match context.call.run.files.latest_backup() {
        Ok(None) => return work,
        Ok(Some(latest)) => {
            work.actions.extend(receipt(context, spec));
            Harm::EmptyCluster { latest_backup: latest.id }
        }
        // Nobody can give up backups that weren't named.
        Err(why) => Harm::UnreadBackups { why },
    };
    work.requires.push(Guard::Harmless { harm });
    work
}

/// None if a restore writes its own, or if another tool's settings decide the cluster's ID.
fn receipt(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ActionDraft> {
    let run = context.call.run;
    if run.checked.restores_data() || !context.writes_own_files(spec) {
        return None;
    }
    let token = new_cluster_token(run.cluster, run.id);
    let id = ids::cluster_id(&token, &member::initial_cluster(run.members.iter())).ok()?;
    let origin = DataDirOrigin {
        run: run.id.to_owned(),
        snapshot_sha256: String::new(),
        token,
        cluster_id: format!("{id:x}"),
        revision: 1,
        given_up: None,
    };
    let path = format!("{}.runbook.json", spec.data_dir);
    let text = serde_json::to_string(&origin).ok()?;
    Some(ActionDraft {
        change: changes("records that the data in the backups was given up"),
        ..host_files::write_file(context.facts, &path, text.into(), host_files::root_access(0o644))
    })
}
