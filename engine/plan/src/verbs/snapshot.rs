//! `save-snapshot`.

use std::path::Path;

use runbook_model::action::Action;
use runbook_model::backup_name::{PendingBackup, is_url};
use runbook_model::facts::{ProbeRequest, V2Query};
use runbook_model::guard::Guard;
use runbook_model::units;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes};
use crate::error::{PlanErrorKind, PlanResult};

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest {
        v2_store: Some(V2Query::of(call.member()?)),
        ..ProbeRequest::default()
    })
}

pub(super) fn save(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let spec = call.member()?;
    let dest = call.required_text("dest")?;
    if context.step_hosts.len() > 1 {
        return Err(PlanErrorKind::Expression {
            why: format!(
                "{} members would write the same file: choose one, as in `on best(members)`",
                context.step_hosts.len()
            ),
        }
        .into());
    }
    if call.run.files.exists(&dest) {
        return Err(PlanErrorKind::WouldOverwrite { path: dest }.into());
    }
    let size = context
        .view
        .cluster
        .serving()
        .find(|(host, _)| *host == call.host)
        .and_then(|(_, status)| u64::try_from(status.db_size).ok())
        .map_or_else(
            || "snapshot".to_owned(),
            |n| format!("about {}", units::bytes(n)),
        );
    let (place, change) = match PendingBackup::parse(Path::new(&dest)) {
        Some(of_run) => (
            format!("as a new backup in {}", of_run.store.display()),
            format!("absent -> {size}, compressed"),
        ),
        None if is_url(Path::new(&dest)) => {
            return Err(PlanErrorKind::Expression {
                why: format!("`{dest}` is an object: `to=new` saves a backup in `backup_store`"),
            }
            .into());
        }
        None => (
            format!("to {dest}"),
            format!("absent -> {size}, and {dest}.json next to it"),
        ),
    };
    let mut work = Work::from(vec![ActionDraft {
        summary: format!("save a snapshot of {} {place} on this machine", spec.name),
        change: changes(change),
        action: Action::SaveSnapshot {
            member: call.host.clone(),
            dest,
        },
        undo: Vec::new(),
    }]);
    let members = context.member_hosts();
    work.requires = context.failing([Guard::OneCluster { members }]);
    Ok(work)
}
