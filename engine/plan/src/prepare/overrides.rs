//! The overrides that a runbook accepts.

use std::collections::BTreeSet;

use runbook_dsl::catalogue::{GuardName, Verb};
use runbook_dsl::checked::{CheckedRunbook, GuardUse};
use runbook_dsl::expr::Expr;
use runbook_model::data::DISCARD_DATA;
use runbook_model::guard::BRIEF_OUTAGE;
use runbook_model::host::ATTESTED_DEAD;
use runbook_model::program::LOSE_QUORUM;
use runbook_model::step_role::WITHOUT_HOOKS;

use crate::error::{PlanErrorKind, SpannedError, closest_match};
use crate::guards::{REPLACE_FILES_OVERRIDE, WITHOUT_HASH_OVERRIDE};
use crate::request::Request;
use crate::{data_needs, guards, walk};

/// The overrides that can make a difference for this runbook.
pub fn override_names(runbook: &CheckedRunbook) -> BTreeSet<String> {
    // A snapshot that the run saves itself has a hash, and is of this cluster.
    let takes_snapshot = walk::restores_keys(runbook) || !only_reads_own_snapshots(runbook);
    let mut names = accepted_names(runbook);
    names.retain(|name| match name.as_str() {
        REPLACE_FILES_OVERRIDE => walk::uses_verb_that(runbook, |rules| rules.replaces_files),
        WITHOUT_HASH_OVERRIDE | guards::OTHER_CLUSTER => takes_snapshot,
        DISCARD_DATA => walk::uses(runbook, Verb::Archive) || starts_members(runbook),
        _ => true,
    });
    let later = runbook.then().iter();
    names.extend(later.flat_map(|then| override_names(&then.runbook)));
    names
}

fn only_reads_own_snapshots(runbook: &CheckedRunbook) -> bool {
    let guards = walk::preconditions(runbook)
        .into_iter()
        .flat_map(GuardUse::built_ins)
        .filter(|guard| guard.name == GuardName::SnapshotVerified);
    let mut paths = guards.filter_map(|guard| guard.arguments.get("path"));
    paths.all(|path| walk::saved_snapshots(runbook).any(|saved| saved.value == path.value))
}

fn starts_members(runbook: &CheckedRunbook) -> bool {
    let stopped = Expr::Name("stopped".to_owned());
    let mut calls = walk::all_steps(runbook).into_iter().flat_map(|step| &step.calls);
    calls.any(|call| {
        let state = call.arguments.get("state");
        call.verb == Verb::Service
            && walk::works_on_member(call)
            && state.is_some_and(|state| state.value != stopped)
    })
}

/// The names that `--override` takes. Existing command lines pass some that have no effect.
fn accepted_names(runbook: &CheckedRunbook) -> BTreeSet<String> {
    let mut known: BTreeSet<String> = walk::guards(runbook)
        .iter()
        .filter_map(|g| g.override_name.as_ref().map(|n| n.value.clone()))
        .chain([REPLACE_FILES_OVERRIDE.to_owned(), WITHOUT_HASH_OVERRIDE.to_owned()])
        .collect();
    if runbook.restores_data() {
        known.extend(guards::RESTORE_OVERRIDES.map(str::to_owned));
    }
    if runbook.restores_data() || walk::has_guard(runbook, GuardName::ClusterAbsent) {
        known.insert(ATTESTED_DEAD.to_owned());
    }
    if walk::restores_keys(runbook) {
        known.insert(guards::OTHER_CLUSTER.to_owned());
    }
    if walk::saved_snapshots(runbook).next().is_some() {
        known.insert(guards::SEVERAL_CLUSTERS_OVERRIDE.to_owned());
    }
    if walk::uses(runbook, Verb::RemoveMember) {
        known.insert(BRIEF_OUTAGE.to_owned());
    }
    if data_needs::may_lose_data(runbook) || walk::uses(runbook, Verb::Configure) {
        known.insert(DISCARD_DATA.to_owned());
    }
    let later = runbook.then().iter();
    known.extend(later.flat_map(|then| accepted_names(&then.runbook)));
    known
}

/// Whether `--override` takes this name for the runbook, or for one that follows it.
pub(crate) fn accepts_override(runbook: &CheckedRunbook, name: &str) -> bool {
    [WITHOUT_HOOKS, LOSE_QUORUM, runbook_model::pod::STOP_HOOK].contains(&name)
        || accepted_names(runbook).contains(name)
}

pub(super) fn check_overrides(request: &Request<'_>, problems: &mut Vec<SpannedError>) {
    for name in request.overrides.keys() {
        if !accepts_override(request.checked, name) {
            let known = accepted_names(request.checked);
            problems.push(
                PlanErrorKind::UnknownOverride {
                    name: name.clone(),
                    runbook: request.checked.name().to_owned(),
                    suggestion: closest_match(name, known.iter().map(String::as_str)),
                    known: known.iter().cloned().collect(),
                }
                .into(),
            );
        }
    }
}
