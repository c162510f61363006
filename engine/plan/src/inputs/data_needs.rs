//! What has to be observed to say what a run loses. Its actions aren't known yet, only its verbs.

use runbook_dsl::catalogue::{Function, Verb};
use runbook_dsl::checked::CheckedRunbook;
use runbook_model::data::CopySearch;
use runbook_model::data::salvage::WAL_BASE;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::DiskReading;
use runbook_model::view::Needs;

use crate::request::Request;
use crate::walk::{arguments_of, uses};

/// Whether the runbook may move a member's data away, or start a member.
pub(crate) fn may_lose_data(runbook: &CheckedRunbook) -> bool {
    uses(runbook, Verb::Archive) || uses(runbook, Verb::Service)
}

pub(crate) fn of(request: &Request<'_>) -> Needs {
    let runbook = request.checked;
    let mut needs = Needs {
        leases: uses(runbook, Verb::Restore),
        further_answers: uses(runbook, Verb::Restore) || uses(runbook, Verb::RemoveMember),
        peer_reports: uses(runbook, Verb::RemoveMember)
            || !crate::walk::arguments_of(runbook, runbook_dsl::catalogue::Function::Lost)
                .is_empty(),
        ..Needs::default()
    };
    if uses(runbook, Verb::Restore) {
        needs.copies = CopySearch::Complete;
    }
    if may_lose_data(runbook) {
        needs.disks = DiskReading::Headers;
        needs.compared_bytes =
            if uses(runbook, Verb::Archive) { u64::MAX } else { DiskReading::QUICK_BYTES };
    }
    if !uses(runbook, Verb::Restore) {
        // The hashes show whether a member that leaves has the same data as the others.
        needs.query.hash_at = uses(runbook, Verb::Archive).then_some(0);
    } else if uses(runbook, Verb::SaveSnapshot) {
        needs.disks_of_replicas = true;
        needs.backups = request.files.backups_to_compare();
        if let Some(path) = wal_base(request) {
            needs.backups.push(KnownBackup::at_path(&path));
            needs.wal_base = Some(path.into());
        }
    } else {
        needs.users = true;
        needs.backups = request.files.backups_to_name();
    }
    if !arguments_of(runbook, Function::Writing).is_empty() {
        needs.disks = DiskReading::Headers;
        needs.disks_of_replicas = true;
    }
    needs
}

fn wal_base(request: &Request<'_>) -> Option<String> {
    let inventory = request.inventory;
    let variable = inventory.var(inventory.hosts().first()?, WAL_BASE)?;
    variable.value.as_str().map(str::to_owned)
}
