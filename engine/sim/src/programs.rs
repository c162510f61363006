//! A runbook's own programs. None is run: each does what it declares, or what a test says.

use std::collections::BTreeSet;

use runbook_model::action::{Action, Outcome, Resource};
use runbook_model::facts::HostFacts;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_model::program::{NOTHING_PENDING_SCRIPT, Program, ProgramEnd};
use runbook_model::program_values::{ProgramReport, given_value};
use runbook_run::world::{Order, Receipt};

use crate::actions::{ActionResult, text_file};
use crate::model::{Model, SimHost};

/// What programs print unless a test says otherwise.
const DEFAULT_OUTPUT: &str = "simulated";

/// The programs of one host.
#[derive(Clone, Debug, Default)]
pub struct Programs {
    /// A text, and what programs that contain it print; none: they fail. The last match counts.
    pub given: Vec<(String, Option<String>)>,
    /// The scripts of the `shell` programs that were started.
    pub started: Vec<String>,
    /// The effects that only a `check` can see, by [`checked_effect`].
    effects: BTreeSet<String>,
    undos: Vec<DeclaredUndo>,
}

#[derive(Clone, Debug)]
struct DeclaredUndo {
    step: usize,
    program: Action,
    undo: Vec<Action>,
}

impl Programs {
    /// For [`Model::image`].
    pub(crate) fn image(&self) -> impl Iterator<Item = (String, String)> {
        self.effects.iter().map(|e| (e.clone(), String::new()))
    }

    fn given_for(&self, script: &str) -> Option<&Option<String>> {
        let found = self.given.iter().rfind(|(text, _)| script.contains(text));
        // Tests only speak of the runbook's own programs.
        found.filter(|_| script != NOTHING_PENDING_SCRIPT).map(|(_, output)| output)
    }

    pub(crate) fn end_of(&self, script: &str) -> ProgramEnd {
        let output = match self.given_for(script) {
            Some(None) => {
                return ProgramEnd::Failed { status: 1, error: String::new() };
            }
            Some(Some(output)) => output.as_str(),
            None => DEFAULT_OUTPUT,
        };
        ProgramEnd::Succeeded { output: output.into() }
    }
}

impl Model {
    /// The results of a condition's commands `on here`.
    pub(crate) fn control_node_facts(&self, programs: &[Program]) -> HostFacts {
        let nothing_given = Programs::default();
        let known = self.hosts.get(&HostName::here()).map_or(&nothing_given, |host| &host.programs);
        let ends = programs.iter().map(|program| (program.clone(), known.end_of(&program.script)));
        HostFacts { programs: ends.collect(), ..HostFacts::default() }
    }

    /// Lets the hosts know which undo belongs to which program: orders don't say that. Also adds the
    /// control machine, if the plan has work for it.
    pub fn declare_undos(&mut self, plan: &Plan) {
        for step in plan.all_steps() {
            for work in &step.work {
                if work.host.is_here() {
                    self.hosts.entry(work.host.clone()).or_default();
                }
                let Some(host) = self.hosts.get_mut(&work.host) else {
                    continue;
                };
                let programs =
                    work.actions.iter().filter(|a| matches!(a.action, Action::Shell { .. }));
                host.programs.undos.extend(programs.map(|planned| DeclaredUndo {
                    step: step.number,
                    program: planned.action.clone(),
                    undo: planned.undo.clone(),
                }));
            }
        }
    }
}

/// Names the effect of a program with a `check`.
pub(crate) fn checked_effect(action: &Action) -> Option<String> {
    let Action::Shell { script, env, check: Some(_), .. } = action else {
        return None;
    };
    let program = Program { script: script.clone(), env: env.clone() };
    Some(format!("the effect of `{program}`"))
}

/// Carries out a `shell` action.
pub(crate) fn run(host: &mut SimHost, action: &Action, is_undo: bool) -> ActionResult {
    let Action::Shell { script, creates, check, read_only, .. } = action else {
        return Ok(false);
    };
    let programs = &mut host.programs;
    let effect = checked_effect(&as_planned(action)).filter(|_| !is_undo);
    let check_succeeds = match check.as_ref().and_then(|check| programs.given_for(check)) {
        Some(output) => output.is_some(),
        None => effect.iter().any(|e| programs.effects.contains(e)),
    };
    if check_succeeds || creates.iter().any(|path| host.files.contains_key(path)) {
        return Ok(false);
    }
    programs.started.push(script.clone());
    if let end @ ProgramEnd::Failed { .. } = programs.end_of(script) {
        return Err(format!("the script {end}"));
    }
    if !read_only {
        programs.effects.extend(effect);
        host.files.extend(creates.clone().map(|path| (path, text_file("", 0o644, "root"))));
    }
    Ok(!read_only)
}

/// The values that the programs of an order have given, and where it has kept old data.
pub(crate) fn reports(host: &SimHost, order: &Order) -> Vec<ProgramReport> {
    let Receipt::Ended(outcomes) = host.receipt(order) else {
        return Vec::new();
    };
    let report = |(index, pair): (usize, (&Action, Outcome))| match pair {
        (Action::Shell { script, .. }, Outcome::Done { .. }) => {
            match host.programs.end_of(script) {
                ProgramEnd::Succeeded { output } => Some(ProgramReport {
                    action: index,
                    value: given_value(&output),
                    ..ProgramReport::default()
                }),
                _ => None,
            }
        }
        (action, Outcome::Done { .. }) => action.resources().find_map(|resource| match resource {
            Resource::DataDir { kept_as: Some(path), .. } if host.data.contains_key(path) => {
                Some(ProgramReport {
                    action: index,
                    kept: Some(path.to_owned()),
                    ..ProgramReport::default()
                })
            }
            _ => None,
        }),
        _ => None,
    };
    order.actions.iter().zip(outcomes).enumerate().filter_map(report).collect()
}

/// The action as the plan has it, without the values of earlier programs.
fn as_planned(action: &Action) -> Action {
    let mut action = action.clone();
    if let Action::Shell { env, late, .. } = &mut action {
        late.follows_change = false;
        env.retain(|(name, _)| late.inputs.iter().all(|input| input.variable != *name));
        late.secrets
            .retain(|secret| late.inputs.iter().all(|input| input.variable != secret.variable));
    }
    action
}

/// Takes back the effects of the programs that this action undoes.
pub(crate) fn undo(host: &mut SimHost, step: usize, action: &Action) {
    let undos = host.programs.undos.iter();
    for declared in undos.filter(|d| d.step == step && d.undo.contains(&as_planned(action))) {
        if let Some(effect) = checked_effect(&declared.program) {
            host.programs.effects.remove(&effect);
        }
        // What other verbs do to the file is known.
        if let (Action::Shell { .. }, Action::Shell { creates: Some(path), .. }) =
            (action, &declared.program)
        {
            host.files.remove(path);
        }
    }
}
