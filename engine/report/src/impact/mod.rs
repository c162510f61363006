//! The four lines that a reviewer reads first: what a run does, how long the cluster is down, what is
//! lost, and whether it can be undone. They follow from the actions, so every runbook has them.

mod clauses;
mod does;
mod down;
mod endpoints;
mod fleet;
mod later_runs;
mod loses;
mod of_run;
mod undo;

use runbook_model::action::Resource;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::plan::{HostWork, Plan, PlanStep, PlannedAction, PlannedGuard};
use runbook_model::quorum::Quorum;
use serde::Serialize;

use self::does::Naming;
use crate::review::Tone;
use crate::style::Style;
use crate::text::{escape, pad, wrap};

/// What a run means for the cluster and its clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Impact {
    pub does: Statement,
    pub down: Statement,
    pub loses: Statement,
    pub undo: Statement,
    /// None without members, and for a fleet.
    pub lowest_quorum: Option<Quorum>,
    /// Milliseconds without quorum: estimated for a plan, measured for a run. None if unknown.
    pub outage_ms: Option<u64>,
    /// Keys that go or lose their value. None if unknown.
    pub lost_keys: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Statement {
    pub text: String,
    pub tone: Tone,
}

impl Statement {
    fn new(tone: Tone, text: impl Into<String>) -> Self {
        Self { text: text.into(), tone }
    }

    fn unknown(why: &str) -> Self {
        Self::new(Tone::Warn, format!("unknown: {why}"))
    }

    fn depends_on_program(steps: &str) -> Self {
        Self::unknown(&format!("it depends on the runbook's own shell command in {steps}"))
    }

    fn with_doubt(self, doubt: &str) -> Self {
        Self::new(self.tone.max(Tone::Warn), format!("{}; {doubt}", self.text))
    }
}

/// A statement, and its figure if that is known: milliseconds, or keys.
type Measured = (Statement, Option<u64>);

const NOTHING: &str = "nothing";
const NOT_AT_ALL: &str = "not at all";
const NOT_NEEDED: &str = "not needed";

impl Impact {
    pub fn of_plan(plan: &Plan) -> Self {
        Self::without_later_runs(plan).with_later_runs(&plan.then)
    }

    fn without_later_runs(plan: &Plan) -> Self {
        let work = Work::select(plan, |_, _, _| true);
        // No work is planned for a host that doesn't respond.
        let has_no_work = plan.actions().next().is_none();
        let lacks_facts = |guard: &PlannedGuard| {
            let is_unknown = matches!(*guard.verdict, Verdict::Unknown { .. });
            matches!(guard.guard, Guard::Reachable { .. }) || (is_unknown && has_no_work)
        };
        let mut refusing = plan.requires.iter().filter(|guard| guard.refuses());
        if work.actions.is_empty()
            && refusing.any(|guard| plan.items.is_empty() || lacks_facts(guard))
        {
            let unknown = || Statement::unknown("no step could be planned");
            return Self {
                does: unknown(),
                down: unknown(),
                loses: unknown(),
                undo: unknown(),
                lowest_quorum: None,
                outage_ms: None,
                lost_keys: None,
            };
        }

        let (mut down, outage_ms) = down::predict(&work);
        let (loses, lost_keys) = loses::describe(&work);
        let mut undo = undo::predict(&work);

        // A simulated plan lists its assumptions far above these lines.
        if let Some(assumption) = &plan.forecast.main_assumption {
            let note = format!(" (assuming that {assumption})");
            down.text += &note;
            // A member that has failed can't be put back as it was.
            let mut actions = work.actions.iter().map(|one| &one.planned.action);
            if actions.any(|action| action.removed_member().is_some()) {
                undo.text += &note;
            }
        }

        Self {
            does: Statement::new(Tone::Plain, does::describe(&work, Naming::Named)),
            down,
            loses,
            undo,
            lowest_quorum: down::lowest_quorum(plan),
            outage_ms,
            lost_keys,
        }
    }

    /// The same, without the names of the cluster and its hosts in `does`.
    pub(crate) fn of_any_cluster(plan: &Plan) -> Self {
        let mut impact = Self::without_later_runs(plan);
        if !plan.items.is_empty() {
            let work = Work::select(plan, |_, _, _| true);
            impact.does.text = does::describe(&work, Naming::Anonymous);
        }
        impact.with_later_runs(&plan.then)
    }

    pub(crate) fn lines(&self) -> [(&'static str, &Statement); 4] {
        [("Does", &self.does), ("Down", &self.down), ("Loses", &self.loses), ("Undo", &self.undo)]
    }

    /// For a terminal.
    pub fn text(&self, style: Style) -> String {
        Self::text_of(&self.lines(), style)
    }

    /// For the end of a run, whose plan is already on the screen. If the run has done and lost what
    /// was planned, only the outage and the undo are news.
    pub(crate) fn text_after(&self, planned: &Self, style: Style) -> String {
        if self.does != planned.does || self.loses != planned.loses {
            return self.text(style);
        }
        let mut lines = self.lines().to_vec();
        lines.retain(|line| !planned.lines().contains(line));
        Self::text_of(&lines, style)
    }

    fn text_of(lines: &[(&str, &Statement)], style: Style) -> String {
        const LABEL_WIDTH: usize = 7;
        let mut out = String::new();
        for &(mut label, statement) in lines {
            let text = wrap(&escape(&statement.text), style.width.saturating_sub(LABEL_WIDTH), "");
            // Pagers end a color at the end of its line.
            for line in text.lines() {
                let label = style.bold(pad(std::mem::take(&mut label), LABEL_WIDTH));
                out += &format!("{label}{}\n", style.tone(statement.tone, line.to_owned()));
            }
        }
        out
    }
}

/// The actions of a plan that change something, or those of them that a run got to.
struct Work<'p> {
    plan: &'p Plan,
    actions: Vec<PlacedAction<'p>>,
}

struct PlacedAction<'p> {
    step: &'p PlanStep,
    work: &'p HostWork,
    planned: &'p PlannedAction,
}

impl<'p> Work<'p> {
    /// `is_wanted` gets each action's index in its host's work.
    fn select(plan: &'p Plan, is_wanted: impl Fn(&PlanStep, &HostWork, usize) -> bool) -> Self {
        let mut actions = Vec::new();
        for step in plan.steps() {
            for work in &step.work {
                let all = work.actions.iter().enumerate();
                let wanted =
                    all.filter(|(at, planned)| planned.may_change() && is_wanted(step, work, *at));
                actions.extend(wanted.map(|(_, planned)| PlacedAction { step, work, planned }));
            }
        }
        Self { plan, actions }
    }

    /// `step 2`, or `steps 2 and 5`: those with a matching action.
    fn steps_with(&self, matches: impl Fn(&PlacedAction<'_>) -> bool) -> Option<String> {
        self.name_steps(self.actions.iter().filter(|one| matches(one)))
    }

    /// The same for a test of a host's whole work in a step.
    fn steps_with_work(&self, matches: impl Fn(&PlacedAction<'_>) -> bool) -> Option<String> {
        self.name_steps(self.first_actions().filter(|one| matches(one)))
    }

    /// One action for each host's work in each step.
    fn first_actions(&self) -> impl Iterator<Item = &PlacedAction<'p>> {
        let by_work = self.actions.chunk_by(|a, b| std::ptr::eq(a.work, b.work));
        by_work.map(|actions| &actions[0])
    }

    fn name_steps<'a>(&self, found: impl Iterator<Item = &'a PlacedAction<'a>>) -> Option<String> {
        let mut numbers = Vec::from_iter(found.map(|one| one.step.number));
        numbers.dedup();
        let shown =
            Vec::from_iter(numbers.iter().take(6).map(|n| self.plan.shown_number(*n).to_string()));
        match numbers.len() {
            0 => None,
            1 => Some(format!("step {}", shown[0])),
            2..=6 => Some(format!("steps {}", and_list(&shown))),
            count => Some(format!("{count} steps")),
        }
    }

    /// The steps with a matching resource.
    fn steps_touching(&self, matches: impl Fn(Resource<'_>) -> bool) -> Option<String> {
        self.steps_with(|one| one.planned.action.resources().any(&matches))
    }

    /// Says that a statement doesn't cover the programs that `is_open` selects. It stays, unless the
    /// work consists of nothing else.
    fn except_programs(
        &self,
        (known, figure): Measured,
        is_open: impl Fn(&PlannedAction) -> bool,
    ) -> Measured {
        let is_open = |one: &PlacedAction<'_>| {
            self.plan.is_unpredictable(one.planned) && is_open(one.planned)
        };
        let Some(steps) = self.steps_with(is_open) else {
            return (known, figure);
        };
        let statement = if self.actions.iter().all(is_open) && known.tone == Tone::Good {
            Statement::depends_on_program(&steps)
        } else {
            known.with_doubt(&format!("unknown for the shell command in {steps}"))
        };
        (statement, None)
    }
}

/// `a, b and c`.
pub(crate) fn and_list(parts: &[String]) -> String {
    match parts {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => parts.concat(),
    }
}

/// `48,210`.
fn grouped(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

/// `1 key`, `48,210 keys`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(number), if number == 1 { "" } else { "s" })
}
