//! `download`, and `save-snapshot ... without`.

use runbook_model::action::{Action, DownloadSource};
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::Guard;
use runbook_model::keys::KeyName;
use runbook_model::snapshot_name::{Location, SnapshotName};

use super::{ActionDraft, VerbCall, VerbContext, Work, access, changes, refuse};
use crate::error::PlanResult;
use crate::paths;

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let mut request = access::path_needs(call)?;
    // This shows where a link leads.
    request.dirs.clone_from(&request.unread_files);
    Ok(request)
}

pub(super) fn file(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let path = call.required_text("path")?;
    paths::check_absolute(&path)?;
    let dest = call.run.files.absolute(&call.required_text("dest")?);
    to_new_file(context, &format!("download {path}"), DownloadSource::File(path), dest)
}

pub(super) fn snapshot_without(
    context: &VerbContext<'_>,
    prefix: KeyName,
    dest: String,
) -> PlanResult<Work> {
    if prefix.0.is_empty() {
        return refuse(
            "the prefix is empty, so no key would be left",
            "name the start of the keys to leave out",
        );
    }
    if context.call.arguments.contains_key("from") {
        return refuse("`without` needs a member that responds", "remove `from disk`");
    }
    let what = format!("save a snapshot without `{prefix}`");
    Ok(Work {
        requires: context.failing([Guard::OneCluster { members: context.member_hosts() }]),
        ..to_new_file(context, &what, DownloadSource::SnapshotWithout(prefix), dest)?
    })
}

fn to_new_file(
    context: &VerbContext<'_>,
    what: &str,
    source: DownloadSource,
    dest: String,
) -> PlanResult<Work> {
    if matches!(SnapshotName::from(&*dest).location(), Location::Bucket | Location::Pending) {
        return refuse(
            "only a complete backup can go into a store or a bucket",
            "name a file on the control node",
        );
    }
    if context.view.created_files.contains(&dest) {
        return refuse(
            format!("the run would write `{dest}` twice"),
            "give each host a file of its own, with `{host.name}` in its path",
        );
    }
    if context.call.run.files.exists(&dest) {
        return refuse(
            format!("`{dest}` already exists on the control node"),
            "move it away, or put `{run.id}` into the path",
        );
    }
    Ok(vec![ActionDraft {
        summary: format!("{what} to {dest} on the control node"),
        action: Action::Download { source, dest },
        change: changes("absent -> file, mode 0600"),
        undo: Vec::new(),
    }]
    .into())
}
