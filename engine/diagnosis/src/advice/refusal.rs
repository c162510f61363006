//! The way forward after a refusal.
//!
//! A fault of the cluster comes first, because it is often behind every other obstacle. Then come the
//! runbooks that the checks offer. A variable or an override gives something up, so it is only ever
//! an alternative.

use runbook_model::advice::command::Command;
use runbook_model::advice::{Job, NextSteps, Offer, Suggestion};
use runbook_model::host::ATTESTED_DEAD;
use runbook_model::view::View;

use super::Obstacle;
use crate::{Doubt, Finding};

/// An override may uncover a further obstacle, but not without end.
const MOST_PLANS: usize = 4;

const ASKS_FIRST: &str = "shows what a repair would lose, and lets you decide";

/// What a command would do now.
pub enum Outcome {
    /// It would run, at this cost, such as "loses nothing".
    Runs(String),
    DoesNothing,
    Refused(Vec<Obstacle>),
}

/// Questions about the cluster. None of them changes it.
pub trait Trials {
    /// The command that was refused.
    fn request(&self) -> Command;

    /// Plans that command again, with further values for `-e` and further overrides.
    fn plan_again(&mut self, variables: &[String], overrides: &[String]) -> Outcome;

    /// The command for this job on the same cluster, and its outcome.
    fn plan_job(&mut self, job: &Job) -> (Command, Outcome);

    /// None if the cluster can't be examined.
    fn diagnose(&mut self) -> Option<Diagnosis>;
}

/// What `status` would say.
pub struct Diagnosis {
    pub view: View,
    pub findings: Vec<Finding>,
    pub steps: NextSteps,
    /// Whether its tasks refer to choices or commands that only `status` and `repair` list.
    pub needs_own_screen: bool,
    pub doubt: Option<Doubt>,
    /// The flags that the operator's command lacks to see the cluster, such as `--become`.
    pub missing_flags: Vec<&'static str>,
    /// `repair` for this cluster, without overrides.
    pub repair: Command,
}

#[derive(Default)]
pub struct WayForward {
    /// What is wrong with the cluster, if that may be behind the refusal, and the view that shows it.
    pub faults: Option<(Vec<Finding>, View)>,
    pub steps: NextSteps,
}

pub fn after_refusal(obstacles: &[Obstacle], trials: &mut impl Trials) -> WayForward {
    let mut way = WayForward::default();
    if obstacles.iter().any(|obstacle| obstacle.may_be_fault)
        && let Some(diagnosis) = trials.diagnose()
        && !diagnosis.findings.is_empty()
    {
        way = for_faults(diagnosis);
    }
    // A task may be nothing more than to remove this very obstacle.
    if way.steps.next.is_none() {
        add_job(obstacles, trials, &mut way.steps);
    }
    add_concessions(obstacles, trials, &mut way.steps);
    way
}

/// The operator asked for something else, so losses are left to the screen and question of `repair`.
fn for_faults(diagnosis: Diagnosis) -> WayForward {
    let Diagnosis { view, findings, mut steps, needs_own_screen, doubt, missing_flags, repair } =
        diagnosis;
    steps.choices.clear();
    // A `status` with these flags would see more, but the request would be refused all the same.
    if !missing_flags.is_empty() {
        steps = NextSteps::task(format!("add `{}` to the command", missing_flags.join(" ")));
    }
    let needs_decision = steps.next.as_ref().map_or(needs_own_screen, Suggestion::has_override);
    match &doubt {
        Some(doubt) => {
            let effect = format!("{}: {ASKS_FIRST}", doubt.condition());
            steps.alternatives = vec![Suggestion::new(repair, effect)];
        }
        None if needs_decision => {
            // The other tasks are about the decision.
            let obstacles = findings.iter().filter(|found| found.is_obstacle());
            let own: Vec<_> = obstacles.filter_map(|found| found.task.as_ref()).collect();
            steps.tasks.retain(|task| own.contains(&&task.text));
            steps = NextSteps {
                tasks: steps.tasks,
                ..NextSteps::run(Suggestion::new(repair, ASKS_FIRST))
            };
        }
        None => {}
    }
    WayForward { faults: Some((findings, view)), steps }
}

/// Recommends the first offered runbook that would run.
fn add_job(obstacles: &[Obstacle], trials: &mut impl Trials, steps: &mut NextSteps) {
    for offer in obstacles.iter().flat_map(|obstacle| &obstacle.offers) {
        let Offer::Job(job) = offer else { continue };
        let why = match trials.plan_job(job) {
            (command, Outcome::Runs(cost)) => {
                steps.next = Some(Suggestion::new(command, cost));
                return;
            }
            (_, Outcome::DoesNothing) => "it would do nothing".to_owned(),
            (_, Outcome::Refused(obstacles)) => refused_by(&obstacles),
        };
        steps.rejected.push(format!("{}: {why}", job.runbook()));
    }
}

/// The variables and overrides that the checks offer, all in one command.
#[derive(Default)]
struct Concessions {
    variables: Vec<String>,
    overrides: Vec<String>,
    effects: Vec<String>,
}

impl Concessions {
    /// Returns whether any of the obstacles' offers is new. The refusal has already printed the
    /// reasons of those in `shown`.
    fn take_from(&mut self, obstacles: &[Obstacle], shown: &[Obstacle]) -> bool {
        let before = self.effects.len();
        for obstacle in obstacles {
            let subject = match &obstacle.guard {
                Some(guard) if shown.contains(obstacle) => {
                    (guard.name.clone()).unwrap_or_else(|| "the refusal".to_owned())
                }
                Some(_) | None => obstacle.on_screen(),
            };
            for offer in &obstacle.offers {
                let (all, word, effect) = match offer {
                    Offer::Job(_) => continue,
                    Offer::Variable { name, value, effect } => {
                        (&mut self.variables, format!("{name}={value}"), (*effect).to_owned())
                    }
                    Offer::Override(name) if name == ATTESTED_DEAD => (
                        &mut self.overrides,
                        name.clone(),
                        format!(
                            "continues despite {subject}; only safe if the members that it can't stop are off for good"
                        ),
                    ),
                    Offer::Override(name) => {
                        (&mut self.overrides, name.clone(), format!("continues despite {subject}"))
                    }
                };
                if !all.contains(&word) {
                    all.push(word);
                    self.effects.push(effect);
                }
            }
        }
        self.effects.len() > before
    }

    fn words(&self) -> String {
        let variables = self.variables.iter().map(|value| format!("-e {value}"));
        let overrides = self.overrides.iter().map(|name| format!("--override {name}"));
        variables.chain(overrides).collect::<Vec<_>>().join(" ")
    }
}

/// Adds the same command with everything that it needs to get through, or says why there is none.
fn add_concessions(obstacles: &[Obstacle], trials: &mut impl Trials, steps: &mut NextSteps) {
    let mut concessions = Concessions::default();
    let mut remaining = obstacles.to_vec();
    for _ in 0..MOST_PLANS {
        if !concessions.take_from(&remaining, obstacles) {
            break;
        }
        let cost = match trials.plan_again(&concessions.variables, &concessions.overrides) {
            Outcome::Refused(obstacles) => {
                remaining = obstacles;
                continue;
            }
            Outcome::Runs(cost) => cost,
            Outcome::DoesNothing => "does nothing".to_owned(),
        };
        let command =
            (trials.request()).variables(concessions.variables).overrides(concessions.overrides);
        let effect = format!("{}; {cost}", concessions.effects.join("; "));
        steps.alternatives.push(Suggestion::new(command, effect));
        return;
    }
    if !concessions.effects.is_empty() {
        // The refusal itself has already printed its reasons.
        let is_known = |first: &Obstacle| obstacles.iter().any(|old| old.reason == first.reason);
        let why = if remaining.first().is_some_and(is_known) {
            "it leaves one of these refusals in place".to_owned()
        } else {
            refused_by(&remaining)
        };
        steps.rejected.push(format!("{}: {why}", concessions.words()));
    }
}

fn refused_by(obstacles: &[Obstacle]) -> String {
    let first = obstacles.first().map_or("", |obstacle| &obstacle.reason);
    format!("it would be refused, too: {first}")
}

#[cfg(test)]
mod tests {
    use runbook_model::advice::command::EXEC;

    use super::*;
    use crate::advice::{GuardRole, Observation, RefusingGuard};

    /// A command that this obstacle refuses, whatever is overridden.
    struct AlwaysRefused(Obstacle);

    impl Trials for AlwaysRefused {
        fn request(&self) -> Command {
            EXEC.on("")
        }

        fn plan_again(&mut self, _: &[String], _: &[String]) -> Outcome {
            Outcome::Refused(vec![self.0.clone()])
        }

        fn plan_job(&mut self, _: &Job) -> (Command, Outcome) {
            (self.request(), Outcome::DoesNothing)
        }

        fn diagnose(&mut self) -> Option<Diagnosis> {
            None
        }
    }

    fn obstacle(reason: &str, offers: Vec<Offer>) -> Obstacle {
        Obstacle {
            reason: reason.to_owned(),
            guard: reason.split_once(": ").map(|(name, text)| RefusingGuard {
                runbook: "restart".to_owned(),
                name: Some(name.to_owned()),
                observations: vec![Observation { text: text.to_owned(), silent_host: None }],
                table: None,
                line: None,
                help: Vec::new(),
                role: GuardRole::Own,
            }),
            may_be_fault: false,
            has_help: false,
            is_question: false,
            offers,
        }
    }

    #[test]
    fn an_override_only_gives_a_reason_that_is_new() {
        let sick = obstacle("healthy: e1 is down", vec![Offer::Override("sick".to_owned())]);
        let full = obstacle("room: 2 MB free", vec![Offer::Override("full".to_owned())]);
        let mut concessions = Concessions::default();
        concessions.take_from(&[sick.clone(), full], &[sick]);
        let effects = ["continues despite healthy", "continues despite room: 2 MB free"];
        assert_eq!(concessions.effects, effects);
    }

    #[test]
    fn a_useless_override_only_gives_a_reason_that_is_new() {
        let unreachable = obstacle("Connection refused", Vec::new());
        let sick = obstacle("e1 is down", vec![Offer::Override("sick".to_owned())]);
        let mut trials = AlwaysRefused(unreachable.clone());

        let steps = after_refusal(&[unreachable, sick.clone()], &mut trials).steps;
        let known = "--override sick: it leaves one of these refusals in place";
        assert_eq!(steps.rejected, [known]);

        let steps = after_refusal(&[sick], &mut trials).steps;
        let new = "--override sick: it would be refused, too: Connection refused";
        assert_eq!(steps.rejected, [new]);
    }
}
