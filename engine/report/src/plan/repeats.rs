//! Shows a loop once. A later round is only left out if replacing a few words in the first round gives
//! exactly its text, so nothing that differs is hidden.

use std::cmp::Reverse;

use runbook_model::plan::{Plan, PlanItem, PlanStep};

use super::{Detail, action_lines, describe_order, fold_idle, shown_numbers};
use crate::text::replace_word;

/// With more differences, the round itself is easier to read.
const MAX_REPLACED: usize = 3;
/// Items in one round. This keeps the search short in a plan with thousands of steps.
const MAX_ROUND: usize = 64;

pub(crate) enum Shown<'p> {
    Item(&'p PlanItem),
    /// Stands for the later rounds of a loop.
    Repeat {
        /// Such as `4-9`.
        numbers: String,
        text: String,
    },
    /// Stands for these steps, which have nothing to change.
    Idle(Vec<usize>),
}

/// Each word of the first round that differs, and what a later round has instead.
type Replacements = Vec<(String, String)>;

/// The plan's items, with one line in place of the later rounds of each loop.
pub(crate) fn fold_repeats(plan: &Plan, detail: Detail) -> Vec<Shown<'_>> {
    if detail.verbose {
        return plan.items.iter().map(Shown::Item).collect();
    }
    let items = plan.items.iter().filter(|item| match item {
        PlanItem::Step(step) => detail.shows_step(step),
        PlanItem::Ensure(guard) => detail.shows_guard(guard),
        _ => true,
    });
    let shown = Rounds { plan, detail }.fold(&items.collect::<Vec<_>>());
    fold_idle(plan, shown, |_| true)
}

struct Rounds<'p> {
    plan: &'p Plan,
    detail: Detail,
}

impl<'p> Rounds<'p> {
    fn fold(&self, mut items: &[&'p PlanItem]) -> Vec<Shown<'p>> {
        let mut shown = Vec::new();
        while let [first, rest @ ..] = items {
            let lengths = (1..=MAX_ROUND.min(items.len() / 2))
                .filter(|length| is_same_line(first, items[*length]));
            let loops = lengths.map(|length| (length, self.later_rounds(items, length)));
            let longest = loops
                .filter(|(_, later)| !later.is_empty())
                .min_by_key(|(length, later)| Reverse(length * (later.len() + 1)));
            let Some((length, later)) = longest else {
                shown.push(Shown::Item(first));
                items = rest;
                continue;
            };
            let (all, rest) = items.split_at(length * (later.len() + 1));
            let (round, left_out) = all.split_at(length);
            shown.extend(self.fold(round));
            shown.push(self.repeat(round, left_out, &later));
            items = rest;
        }
        shown
    }

    /// The rounds of this length that follow the first one, as long as the same words differ.
    fn later_rounds(&self, items: &[&PlanItem], length: usize) -> Vec<Replacements> {
        let first = self.text(&items[..length]);
        let mut found = Vec::<Replacements>::new();
        for round in items.chunks_exact(length).skip(1) {
            let Some(replaced) = replacements(&first, &self.text(round)) else {
                break;
            };
            if found.first().is_some_and(|known| olds(known) != olds(&replaced)) {
                break;
            }
            found.push(replaced);
        }
        found
    }

    fn repeat(
        &self,
        round: &[&PlanItem],
        left_out: &[&PlanItem],
        later: &[Replacements],
    ) -> Shown<'p> {
        let first = self.numbers(round);
        let steps = if first.contains('-') { "steps" } else { "step" };
        let news = later.iter().map(|replaced| {
            let words: Vec<_> = replaced.iter().map(|(_, new)| new.as_str()).collect();
            words.join(" / ")
        });
        let text = match olds(&later[0]).join(" / ") {
            old if !old.is_empty() => {
                let news = news.collect::<Vec<_>>().join(", then ");
                format!("{steps} {first} again, for {news} instead of {old}")
            }
            _ if later.len() == 1 => format!("{steps} {first} again"),
            _ => format!("{steps} {first} again, {} times", later.len()),
        };
        let numbers = self.numbers(left_out);
        Shown::Repeat { numbers, text }
    }

    /// `4`, or `4-9`.
    fn numbers(&self, items: &[&PlanItem]) -> String {
        let steps = items.iter().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step.number),
            _ => None,
        });
        shown_numbers(self.plan, &steps.collect::<Vec<_>>())
    }

    /// Everything that the plan shows of these items, except for the numbers of steps.
    fn text(&self, items: &[&PlanItem]) -> String {
        let texts = items.iter().map(|item| match item {
            PlanItem::Step(step) => self.step_text(step),
            PlanItem::Ensure(guard) => guard.text.clone(),
            other => format!("{other:?}"),
        });
        texts.collect::<Vec<_>>().join("\n")
    }

    fn step_text(&self, step: &PlanStep) -> String {
        let mut unnumbered = step.clone();
        let from = unnumbered.role.cleans_up_from.take();
        let mut parts = vec![
            step.title.clone(),
            describe_order(self.plan, &unnumbered, self.detail),
            "<".repeat(from.map_or(0, |from| step.number + 1 - from)),
        ];
        let guards = step.requires.iter().chain(&step.ensures);
        let guards = guards.filter(|guard| self.detail.shows_guard(guard));
        parts.extend(guards.map(|guard| format!("{} {}", guard.text, guard.verdict.text())));
        for line in action_lines(self.plan, step, self.detail) {
            parts.push(line.note(self.plan, step));
            parts.extend(line.diffs.iter().map(|(_, diff)| (*diff).to_owned()));
            parts.extend([line.what, line.effect]);
            parts.extend(line.program.into_iter().chain(line.undo));
        }
        parts.join("\n")
    }
}

/// Whether both are steps from the same line of the runbook.
fn is_same_line(a: &PlanItem, b: &PlanItem) -> bool {
    matches!((a, b), (PlanItem::Step(a), PlanItem::Step(b)) if a.place == b.place)
}

fn olds(replaced: &Replacements) -> Vec<&str> {
    replaced.iter().map(|(old, _)| old.as_str()).collect()
}

/// None unless a few replacements, each made everywhere, turn the first text into the second.
fn replacements(first: &str, second: &str) -> Option<Replacements> {
    let words = |text| str::split(text, |c: char| !c.is_alphanumeric() && !"._-".contains(c));
    let mut pairs: Vec<_> = words(first).zip(words(second)).filter(|(a, b)| a != b).collect();
    pairs.sort_by_key(|(old, _)| old.len());
    let mut found = Replacements::new();
    let apply = |found: &Replacements, text: &str| {
        let replace = |text: String, (old, new): &(String, String)| replace_word(&text, old, new);
        found.iter().fold(text.to_owned(), replace)
    };
    for (old, new) in pairs {
        if old.is_empty() || new.is_empty() {
            return None;
        }
        // `done-etcd1` follows from `etcd1`.
        if apply(&found, old) != new {
            found.push((old.to_owned(), new.to_owned()));
        }
        if found.len() > MAX_REPLACED {
            return None;
        }
    }
    (apply(&found, first) == second).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::replacements;

    fn replaced(first: &str, second: &str) -> Option<String> {
        let pairs = replacements(first, second)?.into_iter();
        let pairs: Vec<_> = pairs.map(|(old, new)| format!("{old}>{new}")).collect();
        Some(pairs.join(" "))
    }

    #[test]
    fn finds_the_values_of_a_round() {
        let round = |n| format!("Drain etcd{n}: ./vm 10.0.0.{n} && touch done-etcd{n}");
        assert_eq!(replaced(&round(1), &round(2)).unwrap(), "etcd1>etcd2 10.0.0.1>10.0.0.2");
        assert_eq!(replaced("wait", "wait").unwrap(), "");
    }

    #[test]
    fn hides_no_other_difference() {
        for (first, second) in [
            // "etcd2 instead of etcd1" would be wrong for the host that it runs on.
            ("Drain etcd1 on etcd1", "Drain etcd2 on etcd1"),
            ("reboot etcd1", "reboot etcd2\nremove /srv"),
            ("a b c d", "e f g h"),
            ("echo etcd1 | cat", "echo etcd2 > cat"),
        ] {
            assert_eq!(replaced(first, second), None, "{second}");
        }
    }
}
