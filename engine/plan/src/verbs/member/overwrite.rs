//! Keeps `configure member` from silently dropping what someone else has put into the member's file.

use runbook_etcd::{environment_file, spelling};
use runbook_model::action::Action;
use runbook_model::facts::{FileFacts, FileKind};
use runbook_model::guard::{Guard, ReplacedFile};
use runbook_model::host::MemberSpec;

use super::configure::member_version;
use super::own_file::further_variables;
use crate::error::{PlanResult, refuse_with_offer, replace_files};
use crate::predict::CommandEdit;
use crate::template;
use crate::verbs::file::keep_copy;
use crate::verbs::{VerbContext, Work};

/// Adds guards, notes and a copy of the old file to `work`, which replaces it with `new`.
pub(super) fn protect(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    new: &str,
    work: &mut Work,
) -> PlanResult<()> {
    let Some(found) = context.facts.files.get(&spec.config) else {
        return Ok(());
    };
    work.notes.extend(command_note(context, spec));
    work.notes.extend(reverted_note(context, spec, found, new));

    let place = format!("{} on `{}`", spec.config, spec.host);
    let by_run = context.settings_edits.by_file_verb;
    let lost = lost_variables(context, spec, new);
    let keeps_settings = by_run || (found.ours && spec.keeps_extra_settings());
    let is_unknown = found.kind != FileKind::Absent && found.content.is_none();
    let may_replace = context.call.run.replaces_files;
    if is_unknown && keeps_settings {
        if !may_replace {
            return refuse_with_offer(
                format!(
                    "{place} would be written again, and its settings would be lost: the plan can't read them"
                ),
                "make it a regular UTF-8 file that exists before the run and comes from no template with secrets",
                replace_files(),
            );
        }
    } else if lost.is_empty() {
        return Ok(());
    } else if by_run {
        // A guard would judge the file as it is before the run.
        if !may_replace {
            return refuse_with_offer(
                format!(
                    "an earlier step changes {place}, but this one would write it again without {}",
                    lost.join(", ")
                ),
                "set them in `etcd_extra`, or change the file after this step",
                replace_files(),
            );
        }
    } else if found.edited {
        work.requires.push(Guard::ForeignFilesKept {
            files: vec![ReplacedFile {
                host: spec.host.clone(),
                path: spec.config.clone(),
                // The values could be secrets.
                lost: lost.iter().map(|name| format!("{name}=...")).collect(),
            }],
        });
    } else {
        // The inventory no longer has these settings.
        return Ok(());
    }

    let has_copy =
        (work.actions.iter()).any(|draft| matches!(draft.action, Action::CopyFile { .. }));
    if may_replace && !has_copy {
        work.actions.insert(0, keep_copy(context, &spec.config));
    }
    Ok(())
}

/// Whether the step must fail if a shell command has changed the file. An author who writes
/// `configure member` after that command may want to undo its change. One who calls a runbook may
/// not even know that it writes the file.
pub(super) fn must_be_unchanged(context: &VerbContext<'_>) -> bool {
    let is_in_other_file = context.line.span.source != 0;
    context.settings_edits.by_command == CommandEdit::Changed && is_in_other_file
}

fn command_note(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<String> {
    if context.settings_edits.by_command == CommandEdit::Nothing {
        return None;
    }
    let result = if must_be_unchanged(context) {
        "the step that writes it again fails"
    } else {
        "that change is lost when the run writes it again"
    };
    Some(format!(
        "if an earlier shell command changes {}, {result}: use `setting` or `line` instead",
        spec.config
    ))
}

/// The names of the file's further variables that `new` lacks.
fn lost_variables(context: &VerbContext<'_>, spec: &MemberSpec, new: &str) -> Vec<String> {
    let mut old = further_variables(context, spec);
    if let Some(version) = member_version(context, spec) {
        old = spelling::variables(&old, version);
    }
    let names = old.into_iter().map(|(name, _)| name);
    names.filter(|name| value_of(new, name).is_none()).collect()
}

/// Names the variables to which an earlier step gives a value, and `new` another one.
fn reverted_note(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    found: &FileFacts,
    new: &str,
) -> Option<String> {
    if !context.settings_edits.by_file_verb {
        return None;
    }
    let edited = found.content.as_deref()?;
    let observed = context.observed.facts(&spec.host)?.files.get(&spec.config);
    let before = observed.and_then(|file| file.content.as_deref());
    let is_reverted = |name: &&str| {
        let wanted = value_of(edited, name);
        let written = value_of(new, name);
        // etcd reads these only while a member has no data.
        !name.starts_with("ETCD_INITIAL_CLUSTER")
            && wanted != written
            && wanted != before.and_then(|text| value_of(text, name))
            && (written.is_some() || template::sets_variable(name))
    };
    let names = environment_file::variables(edited).map(|variable| variable.name);
    let names: Vec<_> = names.filter(is_reverted).collect();
    (!names.is_empty()).then(|| {
        format!(
            "an earlier step sets {} in {}, but the inventory's values replace that: set them in the inventory",
            names.join(", "),
            spec.config
        )
    })
}

/// The last line for a variable counts.
fn value_of(text: &str, name: &str) -> Option<String> {
    let lines = environment_file::variables(text).filter(|variable| variable.name == name);
    lines.last().map(|variable| variable.value)
}
