//! Which parts of a plan a reviewer decides on. Every format asks here.
//!
//! By default, a plan shows what could change the decision: the parameters that were set, the
//! guards that refuse or warn, the steps with work, each change as old -> new, and the runbook's
//! own shell commands. A loop shows its first iteration, and how the others differ. `-v` adds the
//! rest.

use std::borrow::Cow;

use runbook_model::action::{Action, FileState, Resource, ScratchUse};
use runbook_model::forecast::KeyCount;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::plan::{Parameter, Plan, PlanStep, PlannedAction, PlannedGuard};
use runbook_model::reasons::ValueSource;
use runbook_model::unstored_diffs::reveal;

use crate::impact::counted;

/// How much of a plan is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Detail {
    /// Also what stays, guards that hold, skipped steps, temporary files and built-in programs.
    pub verbose: bool,
    /// Diffs of changed files in text. Other formats always have the diffs that the plan stores.
    pub diff: bool,
}

impl Detail {
    pub const BRIEF: Self = Self { verbose: false, diff: false };
    pub const VERBOSE: Self = Self { verbose: true, diff: false };

    /// What a rehearsal leaves out limits what it proves, so those steps stay.
    pub(crate) fn shows_step(self, step: &PlanStep) -> bool {
        self.verbose || step.skipped.is_none() || step.not_rehearsed().is_some()
    }

    pub(crate) fn shows_action(self, plan: &Plan, planned: &PlannedAction) -> bool {
        if self.verbose
            || plan.is_authors_program(planned)
            || authors_undo(plan, planned).next().is_some()
        {
            return true;
        }
        match planned.action.resources().next() {
            // It says why keys are left alone.
            Some(Resource::Keys { .. }) => true,
            // A new member's own directories go without saying.
            Some(Resource::File { path, .. })
                if creates_directory(planned) && is_of_member(plan, path) =>
            {
                false
            }
            _ => {
                planned.may_change()
                    && planned.action != Action::DaemonReload
                    && !is_temporary(plan, &planned.action)
            }
        }
    }

    /// The plan with the diffs that the operator has asked for.
    pub fn shown_plan(self, plan: &Plan) -> Cow<'_, Plan> {
        if self.diff { Cow::Owned(reveal(plan)) } else { Cow::Borrowed(plan) }
    }

    pub(crate) fn shows_guard(self, guard: &PlannedGuard) -> bool {
        // A reviewer can't look up what the author's own conditions and programs check.
        let is_own = matches!(guard.guard, Guard::Succeeds { .. } | Guard::Condition { .. })
            && !guard.is_pending_check();
        self.verbose || is_own || needs_attention(guard) || guard.verdict.table().is_some()
    }

    /// A count of lost keys says more than one of revisions, which may have many keys each.
    pub(crate) fn warnings(self, plan: &Plan) -> impl Iterator<Item = &String> {
        let is_counted = matches!(&plan.forecast.keys, Some(KeyCount::Counted(loss)) if loss.incomplete.is_none());
        let is_loss =
            |text: &String| plan.losses.iter().any(|loss| loss.lacks.as_ref() == Some(text));
        plan.warnings.iter().filter(move |text| self.verbose || !(is_counted && is_loss(text)))
    }

    /// A default is left out, unless it chose the backup.
    pub(crate) fn shows_parameter(self, plan: &Plan, parameter: &Parameter) -> bool {
        let mut backup = plan.forecast.backup.iter();
        self.verbose
            || parameter.from != ValueSource::Default
            || backup.any(|backup| backup.path == parameter.value)
    }
}

fn needs_attention(guard: &PlannedGuard) -> bool {
    guard.overridden.is_some() || !(guard.verdict.holds() || guard.verdict.is_checked_later())
}

/// The guards that a run checks: not those of skipped steps.
pub(crate) fn checked_guards(plan: &Plan) -> impl Iterator<Item = &PlannedGuard> {
    let skipped = plan.all_steps().filter(|step| step.skipped.is_some());
    let skipped =
        Vec::from_iter(skipped.flat_map(|step| step.requires.iter().chain(&step.ensures)));
    plan.guards().filter(move |guard| !skipped.iter().any(|other| std::ptr::eq(*other, *guard)))
}

/// `hold now: reachable, disk-free; 9 more are checked during the run`. None if there are no such guards.
pub(crate) fn passed_guards(plan: &Plan) -> Option<String> {
    let holds = |guard: &&PlannedGuard| matches!(*guard.verdict, Verdict::Holds { .. });
    // What the plan has fixed isn't checked again.
    let (fixed, later): (Vec<_>, Vec<_>) = checked_guards(plan)
        .skip(plan.requires.len())
        .partition(|planned| planned.guard.is_constant());
    let holding = plan.requires.iter().chain(fixed).filter(holds);
    let names = guard_names(holding.map(|guard| guard.text.as_str()));

    let mut parts = Vec::new();
    let mut more = "";
    if !names.is_empty() {
        let state = match names.len() {
            _ if plan.is_simulated() => "assumed to hold",
            1 => "holds now",
            _ => "hold now",
        };
        parts.push(format!("{state}: {}", names.join(", ")));
        more = " more";
    }
    match later.len() {
        0 => {}
        1 => parts.push(format!("1{more} is checked during the run")),
        count => parts.push(format!("{count}{more} are checked during the run")),
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Each name once, without its arguments. Conditions have no names, and their own lines show them.
fn guard_names<'p>(texts: impl Iterator<Item = &'p str>) -> Vec<String> {
    let mut names = Vec::new();
    let mut conditions = 0;
    for text in texts {
        match guard_name(text) {
            Some(name) if names.iter().any(|known| known == name) => {}
            Some(name) => names.push(name.to_owned()),
            None => conditions += 1,
        }
    }
    if conditions > 0 {
        names.push(counted(conditions, "condition"));
    }
    names
}

/// None unless the text is one guard, such as `not all-serving(up(members))`.
fn guard_name(text: &str) -> Option<&str> {
    let (name, arguments) = text.split_at(text.find('(').unwrap_or(text.len()));
    let word = name.strip_prefix("not ").unwrap_or(name);
    let is_word = !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));

    // Only the last character may close the first parenthesis.
    let mut depth = 0;
    let end = arguments.char_indices().find(|(_, c)| {
        depth += i32::from(*c == '(') - i32::from(*c == ')');
        depth == 0
    });
    let is_one_call = end.is_none_or(|(at, _)| at + 1 == arguments.len());
    (is_word && is_one_call).then_some(name)
}

/// Whether it creates a directory that doesn't exist yet. Only then does its undo remove one.
pub(super) fn creates_directory(planned: &PlannedAction) -> bool {
    let removes = |undo: &Action| matches!(undo, Action::RemoveCreated { .. });
    matches!(planned.action, Action::Directory { .. }) && planned.undo.iter().any(removes)
}

fn is_of_member(plan: &Plan, dir: &str) -> bool {
    plan.members.values().any(|member| {
        let config_dir = member.config.rsplit_once('/').map(|(dir, _)| dir);
        member.data_dir == dir || member.pki_dir == dir || config_dir == Some(dir)
    })
}

/// The parts of an undo that the action doesn't imply. No verb is undone by a program, or by changing
/// another file, unless the runbook says so.
pub(super) fn authors_undo<'a>(
    plan: &Plan,
    planned: &'a PlannedAction,
) -> impl Iterator<Item = &'a Action> + use<'a> {
    let is_program = plan.is_authors_program(planned);
    planned.undo.iter().filter(move |undo| {
        is_program
            || matches!(
                undo,
                Action::Shell { .. } | Action::RemoveFile { .. } | Action::Line { .. }
            )
    })
}

/// Whether it only creates or removes a file that doesn't outlast the run.
pub(crate) fn is_temporary(plan: &Plan, action: &Action) -> bool {
    let is_removed = |path| {
        let removal = Resource::Scratch { path, usage: ScratchUse::Removed };
        plan.actions().any(|later| later.action.resources().any(|one| one == removal))
    };
    action.is_scratch_work(&plan.run)
        && action.resources().all(|resource| match resource {
            Resource::File {
                path,
                state: FileState::Directory(_) | FileState::Uploaded { .. },
            } => is_removed(path),
            _ => true,
        })
}

/// Whether a rollback leaves a change that someone may regret. A backup or a pulled image isn't one.
pub fn lacks_undo(plan: &Plan, planned: &PlannedAction) -> bool {
    let is_harmless = |resource: Resource<'_>| {
        resource.is_backup() || resource == Resource::Unknown && !plan.is_authors_program(planned)
    };
    planned.is_permanent() && !planned.action.resources().any(is_harmless)
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_each_guard_once_and_counts_conditions() {
        let texts = [
            "reachable(members)",
            "reachable(up(others))",
            "not all-serving(members)",
            "clocks-agree",
            "count(members) >= 3",
            "reachable(a) or reachable(b)",
            "lag < 5",
        ];
        assert_eq!(
            super::guard_names(texts.into_iter()).join(", "),
            "reachable, not all-serving, clocks-agree, 3 conditions"
        );
    }
}
