//! An operator who does what the last lines say, and nothing else.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use runbook_diagnosis::advice::{Obstacle, WayForward, after_refusal};
use runbook_diagnosis::{Cause, Remedy};
use runbook_model::advice::command::{Command, EXEC, REPAIR, RESUME};
use runbook_model::advice::{NextSteps, Task};
use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_report::screen::Screen;
use runbook_report::status::Choice;
use runbook_run::{RunOptions, execute, resume, summarize};
use runbook_sim::MemoryJournal;

use super::draw::Draw;
use super::site::{Refused, Site, Status};
use crate::composition::Shipped;
use crate::incidents::do_task;
use crate::refusals::cluster_states::host;
use crate::refusals::exec::run_options;
use crate::screens::{self, TERMINAL};

const MOST_STEPS: usize = 4;
const MOST_RUNS_OF_REPAIR: usize = 8;
/// A person takes this long between two commands, and members settle meanwhile.
const PAUSE_MS: u64 = 6_000;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    NotRefused,
    Done,
    /// The start of a task that this test can't do.
    Task(String),
    /// The start of a refusal whose own help says what to do.
    Help(String),
    /// The request itself has started and failed, which no advice had promised otherwise.
    Failed(String),
}

pub struct Story {
    pub lines: Vec<String>,
    /// The kinds of advice that were followed.
    pub followed: Vec<String>,
    /// An error is a violation of the law.
    pub ending: Result<Ending, String>,
}

pub struct Operator {
    site: Site,
    journal: MemoryJournal,
    lines: Vec<String>,
    followed: Vec<String>,
}

pub fn command_of(shipped: &Shipped) -> Command {
    let pairs = (shipped.with.iter()).map(|(name, value)| format!("{name}={value}"));
    let runbook = format!("{}.etcdrb", shipped.name);
    EXEC.on("").operand(runbook).variables(pairs)
}

fn state_of(status: &Status) -> Vec<(Cause, Option<HostName>)> {
    let findings = status.findings.iter();
    findings.map(|one| (one.cause, one.host.clone())).collect()
}

/// Without the hosts and numbers that follow, so that the endings of many draws can be counted.
fn start_of(text: &str) -> String {
    text.split([':', '(']).next().unwrap().to_owned()
}

impl Operator {
    pub fn play(draw: &Draw) -> Story {
        let mut operator = Self {
            site: Site::new(draw.start),
            journal: MemoryJournal::new(),
            lines: Vec::new(),
            followed: Vec::new(),
        };
        operator.prepare(draw);
        let request = command_of(draw.request);
        // Other tests run what needs no advice, and that would take most of this test's time.
        let needs_advice = draw.stopped.is_some() || operator.site.plan(&request).is_err();
        let ending = if needs_advice { operator.insist(&request) } else { Ok(Ending::NotRefused) };
        Story { lines: operator.lines, followed: operator.followed, ending }
    }

    fn prepare(&self, draw: &Draw) {
        let Site { runtime, world, .. } = &self.site;
        if let Some((shipped, steps)) = draw.stopped {
            let plan = self.site.plan(&command_of(shipped)).unwrap();
            let journal = Box::new(self.journal.reopen());
            let asked = AtomicUsize::new(0);
            let options = RunOptions {
                ask_step: Some(Arc::new(move |_| asked.fetch_add(1, Ordering::Relaxed) < steps)),
                ..run_options()
            };
            let end = runtime.block_on(execute(world.clone(), journal, plan, options)).unwrap().end;
            assert_eq!(end, RunEnd::Interrupted, "{draw:?}");
            let summary = summarize(&self.journal.records()).filter(|run| run.is_half_done);
            self.site.stopped.replace(summary);
        }
        for (damage, name) in &draw.damages {
            let other = (1..=2).map(host).find(|other| other != name).unwrap();
            let _clock = runtime.enter();
            world.edit(|model| damage.happen(model, name, &other));
        }
    }

    fn insist(&mut self, request: &Command) -> Result<Ending, String> {
        let mut seen = BTreeSet::new();
        for _ in 0..=MOST_STEPS {
            self.site.wait(PAUSE_MS);
            self.lines.push(format!("$ {request}"));
            let (way, obstacles) = match self.site.exec(request) {
                Ok(RunEnd::Done { .. }) => return Ok(Ending::Done),

                Ok(end) => {
                    self.lines.push(format!("{end:?}"));
                    return Ok(Ending::Failed(request.operands[0].clone()));
                }
                Err(obstacles) => (self.advice(request, &obstacles), obstacles),
            };
            let screen = Screen::for_refusal(&obstacles, &way, TERMINAL, false).text();
            let steps = way.steps;
            let obstacle = &obstacles[0];
            self.lines.extend([obstacle.reason.clone(), screen.clone()]);
            screens::check(&screen)?;
            let status = self.site.status(&[], &[]);
            let of_status = status.screen(TERMINAL);
            screens::check(&of_status).map_err(|why| format!("{why}:\n{of_status}"))?;
            if !seen.insert((state_of(&status), steps.sentence())) {
                return Err("the same advice has returned in the same state".to_owned());
            }
            match self.follow(&steps, &status, request)? {
                Progress::Finished => return Ok(Ending::Done),
                Progress::Some => {}
                Progress::None => {
                    return match steps.tasks.first() {
                        Some(task) => Ok(Ending::Task(start_of(&task.text))),
                        None if obstacle.has_help => Ok(Ending::Help(start_of(&obstacle.reason))),
                        None => Err("nothing says how to go on".to_owned()),
                    };
                }
            }
        }
        Err(format!("the job isn't done after {MOST_STEPS} steps"))
    }

    fn advice(&self, request: &Command, obstacles: &[Obstacle]) -> WayForward {
        if obstacles.iter().any(Obstacle::has_lead) {
            after_refusal(obstacles, &mut Refused(&self.site, request))
        } else {
            WayForward::default()
        }
    }

    /// Takes an alternative only if the recommended way is out of this test's reach.
    fn follow(
        &mut self,
        steps: &NextSteps,
        status: &Status,
        request: &Command,
    ) -> Result<Progress, String> {
        let has_done_task = self.do_tasks(steps, status);
        let suggestion = match &steps.next {
            Some(next) => next,
            None if has_done_task => return Ok(Progress::Some),
            None => match steps.alternatives.last() {
                Some(alternative) => alternative,
                None => return Ok(Progress::None),
            },
        };
        let command = suggestion.command.as_ref().unwrap();
        self.lines.push(format!("$ {command}"));
        match command.subcommand {
            REPAIR => self.repair(&command.overrides),
            RESUME => self.resume(),
            EXEC => {
                let is_request = command.operands == request.operands;
                let added = command.overrides.iter().map(|name| format!("override {name}"));
                self.followed.extend(added);
                self.exec(command)?;
                Ok(if is_request { Progress::Finished } else { Progress::Some })
            }
            other => Err(format!("this test can't follow {other}")),
        }
    }

    /// Does the printed tasks that the simulator has a way to do.
    fn do_tasks(&mut self, steps: &NextSteps, status: &Status) -> bool {
        let _clock = self.site.runtime.enter();
        let before = self.followed.len();
        for finding in &status.findings {
            let names_it = |Task { text: task, .. }: &Task| {
                let host = finding.host.as_ref();
                finding.task.as_ref() == Some(task)
                    || host.is_some_and(|host| task.contains(host.as_str()))
            };
            if steps.tasks.iter().any(names_it) && do_task(&self.site.world, finding, &status.view)
            {
                self.lines.push(format!("does the task for {:?}", finding.cause));
                self.followed.push(format!("task {}", finding.cause.name()));
            }
        }
        self.followed.len() > before
    }

    fn exec(&mut self, command: &Command) -> Result<RunEnd, String> {
        match self.site.exec(command) {
            Ok(end @ RunEnd::Done { .. }) => Ok(end),
            Ok(end) => Err(format!("`{command}` has ended with {end:?}")),
            Err(obstacles) => Err(format!("`{command}` is refused: {obstacles:?}")),
        }
    }

    fn resume(&mut self) -> Result<Progress, String> {
        self.followed.push("resume".to_owned());
        self.site.stopped.take();
        let records = self.journal.records();
        let journal = Box::new(self.journal.reopen());
        let run = async { resume(self.site.world.clone(), journal, &records, run_options()).await };
        match self.site.runtime.block_on(run).map(|finished| finished.end) {
            Ok(RunEnd::Done { .. }) => Ok(Progress::Some),
            other => Err(format!("the resumed run has ended with {other:?}")),
        }
    }

    /// Runs `repair`, accepts what it recommends, and takes the first answer to its question.
    fn repair(&mut self, allowed: &[String]) -> Result<Progress, String> {
        let mut tried: Vec<Remedy> = Vec::new();
        for round in 0..MOST_RUNS_OF_REPAIR {
            let status = self.site.status(allowed, &tried);
            let advice = &status.advice;
            if round > 0 && status.findings.is_empty() {
                return Ok(Progress::Some);
            }
            // After its first run, a question is the next command's business.
            let offered = match advice.run.clone().map(Choice::from) {
                None if round == 0 => advice.choices.first().cloned(),
                run => run.filter(|run| round == 0 || run.overrides.is_empty()),
            };
            let Some(run) = offered else {
                if round > 0 || status.findings.is_empty() {
                    return Ok(Progress::Some);
                }
                let findings = &status.findings;
                return Err(format!("`repair` has no run: {findings:?} {advice:?}"));
            };
            self.lines.push(format!("  {}", run.exec_command));
            self.followed.push(format!("repair {}", run.remedy.job.runbook()));
            self.exec(&run.exec_command)?;
            self.site.wait(PAUSE_MS);
            if state_of(&self.site.status(allowed, &tried)) == state_of(&status) {
                tried.push(run.remedy.clone());
            }
        }
        Err("`repair` doesn't end".to_owned())
    }
}

enum Progress {
    None,
    Some,
    /// The request has run, with what the advice added to it.
    Finished,
}
