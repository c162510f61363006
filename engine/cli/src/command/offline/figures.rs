//! Removes the figures of the simulation from a plan, so that nobody takes them for facts.
//!
//! A runbook can compute with a size or a revision, and put the result into any text. So it is
//! planned twice, with different figures, and every word that differs is replaced.

use runbook_model::action::Action;
use runbook_model::guard::{PlannedVerdict, Verdict};
use runbook_model::plan::{Change, Plan, PlanItem, PlannedAction, PlannedGuard};
use runbook_model::reasons::ValueSource;
use serde_json::Value as Json;

/// `other` is the same plan with the other figures.
pub(super) fn remove(plan: &Plan, other: &Plan) -> Result<Plan, serde_json::Error> {
    let mut json = serde_json::to_value(plan)?;
    blur(&mut json, &serde_json::to_value(other)?, false);
    let mut blurred: Plan = serde_json::from_value(json)?;

    blurred.forecast.clone_from(&plan.forecast);
    blurred.forecast.backup = None;
    blurred.programs_run.clear();
    for parameter in &mut blurred.parameters {
        if matches!(parameter.from, ValueSource::HostFact | ValueSource::Output) {
            parameter.from = ValueSource::Place(format!("simulated {}", parameter.from));
        }
    }
    for loss in &mut blurred.losses {
        if let Some(text) = &mut loss.lacks {
            blurred.warnings.retain(|warning| warning != text);
            "not counted".clone_into(text);
        }
    }

    blurred.requires.iter_mut().for_each(assume);
    let mut steps: Vec<_> = blurred.failure_steps.iter_mut().collect();
    for item in &mut blurred.items {
        if let PlanItem::Step(step) = item {
            steps.push(step);
        } else if let PlanItem::Ensure(guard) = item {
            assume(guard);
        }
    }
    for step in steps {
        let guards = step.requires.iter_mut().chain(&mut step.ensures);
        guards.for_each(assume);
        let actions = step.work.iter_mut().flat_map(|work| &mut work.actions);
        actions.for_each(forget_keys);
    }
    Ok(blurred)
}

/// What a guard has seen on a simulated host says nothing.
fn assume(guard: &mut PlannedGuard) {
    let assumed = PlannedVerdict::observed(Verdict::Holds { observed: "assumed".to_owned() });
    if guard.verdict.holds() {
        guard.verdict = match guard.verdict.prediction() {
            Some(_) => assumed.predicted(),
            None => assumed,
        };
    }
}

fn forget_keys(planned: &mut PlannedAction) {
    if matches!(&planned.action, Action::RestoreKeys { restore, .. } if restore.put.is_none()) {
        planned.change = Change::Unknown { why: "it depends on the cluster's keys".to_owned() };
    }
}

/// Only text for people `may_have_ids`. A checksum elsewhere is real, such as that of the runbook.
fn blur(own: &mut Json, other: &Json, may_have_ids: bool) {
    const FOR_PEOPLE: [&str; 6] = ["summary", "found", "observed", "why", "warnings", "details"];
    match own {
        Json::String(text) => *text = blur_words(text, other.as_str(), may_have_ids),
        Json::Array(items) => {
            for (at, item) in items.iter_mut().enumerate() {
                blur(item, &other[at], may_have_ids);
            }
        }
        Json::Object(fields) => {
            for (name, value) in fields {
                blur(value, &other[name], FOR_PEOPLE.contains(&name.as_str()));
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) => {}
    }
}

/// Members and clusters have the same ID in both plans.
fn blur_words(text: &str, other: Option<&str>, may_have_ids: bool) -> String {
    let own = words(text);
    let other = words(other.unwrap_or(text));
    let is_id = |word: &str| word.len() >= 12 && word.chars().all(|c| c.is_ascii_hexdigit());
    let blurred = own.iter().enumerate().map(|(at, word)| {
        let has_digit = word.contains(|c: char| c.is_ascii_digit());
        if has_digit && other.get(at) != Some(word) {
            "N"
        } else if may_have_ids && is_id(word) && word.contains(char::is_alphabetic) {
            "ID"
        } else {
            word
        }
    });
    blurred.collect()
}

/// Splits a text into words and the characters between them. `95.4` is one word.
fn words(text: &str) -> Vec<&str> {
    let mut all = Vec::new();
    let mut start = 0;
    for (at, character) in text.char_indices() {
        let end = at + character.len_utf8();
        let is_point = character == '.' && text[end..].starts_with(|c: char| c.is_ascii_digit());
        if !(character.is_alphanumeric() || is_point) {
            all.extend([&text[start..at], &text[at..end]]);
            start = end;
        }
    }
    all.push(&text[start..]);
    all
}

#[cfg(test)]
mod tests {
    use super::blur_words;

    #[test]
    fn replaces_only_the_simulations_figures() {
        let text = |size, revision| {
            format!("{size} MiB of 2.0 GiB in cluster e628c531b3eb494c, at revision {revision}.")
        };
        assert_eq!(
            blur_words(&text("95.4", 7), Some(&text("95.8", 12)), true),
            "N MiB of 2.0 GiB in cluster ID, at revision N."
        );
    }
}
