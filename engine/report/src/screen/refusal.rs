//! The screen of a request that guards have refused.
//!
//! A stopped member makes many guards refuse. It is one cause all the same, so if a diagnosis has found
//! a fault, the guards that only ask for its repair are named in the first line, and nowhere else.

use runbook_diagnosis::advice::{GuardRole, Obstacle, RefusingGuard, WayForward};
use runbook_diagnosis::{Cause, Finding};
use runbook_model::guard::hints;

use super::state::State;
use super::{Entry, Screen};
use crate::review::Tone;
use crate::style::Style;

impl Screen {
    /// If errors have stopped the planning, they take the place of the first line.
    pub fn for_refusal(
        obstacles: &[Obstacle],
        way: &WayForward,
        style: Style,
        is_verbose: bool,
    ) -> Self {
        let mut screen = Self::new(style, is_verbose);
        let guards: Vec<_> = obstacles.iter().flat_map(|one| &one.guard).collect();
        if let Some(first) = guards.first() {
            screen.set_state(Tone::Bad, state(&first.runbook, &guards));
        }
        screen.steps = way.steps.clone();

        // A finding only takes the place of a guard's words if it is a fault, and leads somewhere. A
        // host that has yet to join is no fault.
        let mut faults = Vec::new();
        if let Some((findings, _)) = &way.faults
            && way.steps.has_way()
            && !is_verbose
        {
            faults.extend(findings.iter().filter(|one| one.cause != Cause::NotAMember));
        }
        screen.add_guards(&guards, &faults);
        if let Some((findings, view)) = &way.faults {
            let state = State::new(view, findings);
            screen.add_cause(Entry { is_heading: true, ..Entry::new(state.tone, &state.text) });
            screen.add_diagnosis(&state, findings, view);
        }
        screen
    }

    fn add_guards(&mut self, guards: &[&RefusingGuard], findings: &[&Finding]) {
        let has_finding = |host| findings.iter().any(|one| one.host.as_ref() == Some(host));
        let mut said: Vec<&str> = Vec::new();
        for guard in guards {
            let is_implied = match guard.role {
                GuardRole::WantsHealth => !findings.is_empty(),
                GuardRole::LacksHosts => !self.is_verbose,
                GuardRole::Own | GuardRole::ProtectsQuorum => false,
            };
            let observed: Vec<&str> = (guard.observations.iter())
                .filter(|one| !one.silent_host.as_ref().is_some_and(has_finding))
                .map(|one| one.text.as_str())
                .filter(|text| !said.contains(text))
                .collect();
            if is_implied || observed.is_empty() {
                continue;
            }
            said.extend(&observed);

            let mut details: Vec<_> = guard.line.iter().cloned().collect();
            for help in &guard.help {
                let is_task = (self.steps.tasks.iter()).any(|task| task.text.contains(help));
                let is_repair = !findings.is_empty() && help == hints::REPAIR;
                if !is_task && !is_repair && !said.contains(&help.as_str()) {
                    said.push(help);
                    details.extend(help.lines().map(str::to_owned));
                }
            }
            let name = guard.name.as_ref().map(|name| format!("{name}: "));
            self.add_cause(Entry {
                details,
                quoted: guard.table.clone().unwrap_or_default(),
                ..Entry::new(Tone::Plain, name.unwrap_or_default() + &observed.join("; "))
            });
        }

        // The author of a runbook gets a line of it in any case.
        if self.causes.is_empty()
            && let Some(line) = guards.iter().find_map(|guard| guard.line.as_ref())
        {
            self.add_cause(Entry::new(Tone::Plain, line));
        }
    }
}

fn state(runbook: &str, guards: &[&RefusingGuard]) -> String {
    let mut names: Vec<&str> = Vec::new();
    for name in guards.iter().filter_map(|guard| guard.name.as_deref()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    if names.is_empty() {
        return format!("{runbook} is refused; nothing was changed.");
    }
    format!("{runbook} is refused by {}; nothing was changed.", names.join(", "))
}
