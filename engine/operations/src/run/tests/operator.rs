//! An operator who does what the screen says, and notices when it leads nowhere.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use runbook_model::advice::command::Command;
use runbook_model::advice::{NextSteps, Suggestion};
use runbook_model::event::RunEnd;
use runbook_model::history::RunSummary;
use runbook_model::host::HostName;

use super::draw::{Change, Draw, MEMBERS, OTHERS, Opening, Stop};
use super::site::{Shown, Site, Typed};
use crate::context::{Failure, exit};

const MOST_COMMANDS: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    NeverStarted,
    NeverStopped,
    Done,
    RolledBack,
    Unlocked,
    /// It holds no lock, and the screen offers no command for it.
    Left,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// With the start of what the command said the last time.
    SameCommandAgain(String),
    LockWithoutWayOut,
    NoEnd,
    InternalError,
    WaitsForDeadProcess,
    LastIsAnotherRun,
    RepairLeavesUnitDisabled,
    CommandRanTwice,
}

pub struct Story {
    pub lines: Vec<String>,
    pub ending: Result<Ending, Violation>,
}

pub struct Operator<'a> {
    draw: &'a Draw,
    site: Site,
    run: String,
    lines: Vec<String>,
    /// How many tasks the operator has done.
    fixes: usize,
    /// The commands that were typed, each with the state before it, and what it said.
    tried: Vec<(Typed, String, String)>,
}

fn status() -> Typed {
    Typed { subcommand: "status".to_owned(), ..Typed::default() }
}

fn text_of(failure: &Failure) -> String {
    let parts = failure.reports.iter().map(|report| {
        format!("{report}; {}", report.help().map(|help| help.to_string()).unwrap_or_default())
    });
    parts.collect()
}

/// None unless it is `status`, or a command for a run.
fn parse(line: &str) -> Option<Typed> {
    let words: Vec<_> = line.split(' ').skip(1).collect();
    let subcommand = *words.first()?;
    let overrides = words.windows(2).filter(|pair| pair[0] == "--override");
    let typed = Typed {
        subcommand: subcommand.to_owned(),
        run: words.get(1).filter(|word| !word.starts_with('-')).unwrap_or(&"").to_string(),
        with_inventory: words.contains(&"-i"),
        overrides: overrides.map(|pair| pair[1].to_owned()).collect(),
        repeats_unknown: words.contains(&"--repeat-unknown"),
    };
    match subcommand {
        "status" => Some(status()),
        "resume" | "rollback" | "unlock" => Some(typed),
        _ => None,
    }
}

fn typed(suggestion: &Suggestion) -> Option<Typed> {
    parse(&suggestion.command.as_ref().map(Command::to_string)?)
}

impl<'a> Operator<'a> {
    pub fn play(draw: &'a Draw) -> Story {
        let mut operator = Self {
            draw,
            site: Site::new(&draw.work),
            run: String::new(),
            lines: Vec::new(),
            fixes: 0,
            tried: Vec::new(),
        };
        let ending = operator.live_through();
        Story { lines: operator.lines, ending }
    }

    fn live_through(&mut self) -> Result<Ending, Violation> {
        let first = self.site.exec(&self.draw.work, &self.draw.stops);
        self.note("exec", &first);
        let Some(run) = first.run.clone() else { return Ok(Ending::NeverStarted) };
        self.run = run;
        if first.result.is_err() {
            return Err(Violation::InternalError);
        }
        let has_ended = matches!(first.end, Some(RunEnd::Done { .. } | RunEnd::RolledBack { .. }));
        for (_, stop) in &self.draw.stops {
            if let Stop::HostGoesOff { host, is_for_good: true } = stop {
                self.site.dead.insert(HostName::new(*host));
            }
        }

        let mut is_overtaken = false;
        for change in &self.draw.changes {
            if let Some(shown) = self.site.change(*change, &self.run) {
                self.note(&format!("{change:?}"), &shown);
                is_overtaken |= *change == Change::ChangingRun && shown.run.is_some();
            }
        }
        let opening = match self.draw.opening {
            Opening::Last { subcommand, with_inventory } if !has_ended && !is_overtaken => {
                Some(self.open_with_last(subcommand, with_inventory)?)
            }
            Opening::LastScreen => Some((Typed::default(), first)),
            Opening::Last { .. } | Opening::Status => None,
        };
        self.follow(opening)?;

        // A host that returns may still have the run's lock.
        self.site.dead.retain(|dead| {
            let mut changes = self.draw.changes.iter();
            changes.any(
                |one| matches!(one, Change::HostLeavesInventory(host) if *host == dead.as_str()),
            )
        });
        if self.site.turn_on_hosts() {
            self.lines.push("all hosts are back".to_owned());
            self.fixes += 1;
            self.follow(None)?;
        }
        let ending = if has_ended { Ending::NeverStopped } else { self.ending() };
        self.check_commands()?;
        self.check_repair()?;
        Ok(ending)
    }

    fn open_with_last(
        &mut self,
        subcommand: &str,
        with_inventory: bool,
    ) -> Result<(Typed, Shown), Violation> {
        let is_unfinished = self.summary().is_some_and(|run| run.is_half_done || run.end.is_none());
        let run = "last".to_owned();
        let typed =
            Typed { subcommand: subcommand.to_owned(), run, with_inventory, ..Typed::default() };
        let shown = self.type_in(&typed)?;
        let said =
            shown.result.as_ref().err().map(text_of).or(shown.run.clone()).unwrap_or_default();
        let names_other = said.contains("Z-backup-") || said.contains("Z-other-");
        if is_unfinished && names_other && (with_inventory || self.has_own_journal()) {
            return Err(Violation::LastIsAnotherRun);
        }
        Ok((typed, shown))
    }

    /// Types commands until `status` offers no further one for the run.
    fn follow(&mut self, mut last: Option<(Typed, Shown)>) -> Result<(), Violation> {
        for _ in 0..MOST_COMMANDS {
            let fixes = self.fixes;
            let mut next = match &last {
                None => None,
                Some((typed, Shown { result: Err(failure), .. })) => {
                    self.after_error(typed, failure)?
                }
                Some((_, Shown { result: Ok(steps), end, .. })) => {
                    self.after_screen(steps, &format!("{end:?}"))?
                }
            };
            if next.is_none()
                && fixes == self.fixes
                && last.is_some_and(|(typed, _)| typed == status())
            {
                // `status` only looks at the members' hosts. A lock elsewhere shows when it's in the way.
                let exec = Typed { subcommand: "exec".to_owned(), ..Typed::default() };
                let locked = self.site.locked_hosts();
                if locked.is_empty() {
                    return Ok(());
                }
                let is_hidden = locked.iter().all(|host| OTHERS.contains(&host.as_str()));
                if !is_hidden || self.earlier_answer(&exec).is_some() {
                    return Err(Violation::LockWithoutWayOut);
                }
                next = Some(exec);
            }
            let next = next.unwrap_or_else(status);
            let shown = self.type_in(&next)?;
            last = Some((next, shown));
        }
        Err(Violation::NoEnd)
    }

    fn after_screen(&mut self, steps: &NextSteps, end: &str) -> Result<Option<Typed>, Violation> {
        let tasks: String = steps.tasks.iter().map(|task| task.text.clone() + "\n").collect();
        if tasks.starts_with("wait for that run") {
            if self.has_own_journal() {
                return Err(Violation::WaitsForDeadProcess);
            }
            self.site.wait(31);
            if self.summary().is_some() {
                return Ok(Some(status()));
            }
        }
        self.do_tasks(&(tasks + end));
        if let Some(next) = steps.next.as_ref().and_then(typed) {
            return self.recommended(next).map(Some);
        }
        let mut others = steps.choices.iter().chain(&steps.alternatives).filter_map(typed);
        Ok(others.find(|other| self.earlier_answer(other).is_none()))
    }

    fn after_error(
        &mut self,
        typed: &Typed,
        failure: &Failure,
    ) -> Result<Option<Typed>, Violation> {
        let text = text_of(failure);
        let mut again = typed.clone();
        let attested = "attested-dead".to_owned();
        if self.do_tasks(&text) {
            return Ok(Some(again));
        } else if text.contains("--override attested-dead") {
            again.overrides.push(attested);
        } else if let Some(named) =
            text.split('`').filter(|part| part.starts_with("runbook ")).find_map(parse)
        {
            // A bare subcommand stands for the same run and options.
            let is_bare = named.run.is_empty() && named != status();
            again = if is_bare { Typed { subcommand: named.subcommand, ..again } } else { named };
        } else if text.contains("-i ") && !typed.with_inventory {
            again.with_inventory = true;
        } else {
            return Ok(None);
        }
        self.recommended(again).map(Some)
    }

    /// Returns whether the text names anything that the operator could fix.
    fn do_tasks(&mut self, text: &str) -> bool {
        let names = |words: &[&str]| words.iter().any(|word| text.contains(word));
        let mut is_fixed = names(&["reachable", "respond", "bring"]) && self.site.turn_on_hosts();
        is_fixed |= names(&["make room"]) && self.site.is_disk_full.swap(false, Ordering::Relaxed);
        for (_, stop) in self.draw.stops.iter().filter(|_| names(&["fix "])) {
            if let Stop::CommandsFail { host, is_curable: true } = stop {
                is_fixed |= self.site.edit(|model| {
                    let host = model.hosts.get_mut(&HostName::new(*host)).unwrap();
                    !std::mem::take(&mut host.programs.given).is_empty()
                });
            }
        }
        if is_fixed {
            self.lines.push("does that".to_owned());
            self.fixes += 1;
            self.site.wait(6);
        }
        is_fixed
    }

    fn recommended(&self, typed: Typed) -> Result<Typed, Violation> {
        match self.earlier_answer(&typed) {
            Some(said) if typed != status() => {
                // Without names and numbers, so that the violations of many draws can be counted.
                let words = said.split(' ').filter(|word| word.chars().all(char::is_alphabetic));
                let start: Vec<_> = words.take(7).collect();
                Err(Violation::SameCommandAgain(format!(
                    "{}: {}",
                    typed.subcommand,
                    start.join(" ")
                )))
            }
            Some(_) | None => Ok(typed),
        }
    }

    /// What the command has said, if it was typed since the last progress.
    fn earlier_answer(&self, typed: &Typed) -> Option<&str> {
        let now = self.state();
        let found = self.tried.iter().find(|(earlier, state, _)| earlier == typed && *state == now);
        found.map(|(.., said)| said.as_str())
    }

    fn type_in(&mut self, typed: &Typed) -> Result<Shown, Violation> {
        let state = self.state();
        let shown = self.site.run(typed);
        let said = self.note(&format!("{typed:?}"), &shown);
        self.tried.push((typed.clone(), state, said));
        self.site.wait(1);
        match &shown.result {
            // Until a command has a run on the screen, an error of the control node is just that.
            Err(failure) if failure.code == exit::INTERNAL && shown.run.is_some() => {
                Err(Violation::InternalError)
            }
            Ok(_) | Err(_) => Ok(shown),
        }
    }

    fn note(&mut self, command: &str, shown: &Shown) -> String {
        let said = match (&shown.result, &shown.end) {
            (Err(failure), _) => text_of(failure),
            (Ok(steps), Some(end)) => format!("{end:?}\n      {}", steps.sentence()),
            (Ok(steps), None) => steps.sentence(),
        };
        self.lines.push(format!("$ {command}\n      {said}"));
        said
    }

    /// Progress is any change of this.
    fn state(&self) -> String {
        let work: BTreeSet<_> = self.site.edit(|model| {
            model.log.iter().map(|one| (one.host.clone(), one.step, one.undo, one.action)).collect()
        });
        let position = self.summary().map(|run| run.position);
        let locks = self.site.locked_hosts();
        format!("{} {} {locks:?} {position:?} {:?}", self.fixes, work.len(), self.ending())
    }

    /// The hosts' newest line about the run.
    fn summary(&self) -> Option<RunSummary> {
        self.site.edit(|model| {
            let lines =
                model.hosts.values().filter(|host| host.powered).flat_map(|host| &host.history);
            lines.filter(|line| line.run == self.run).max_by_key(|line| line.rank()).cloned()
        })
    }

    fn ending(&self) -> Ending {
        let summary = self.summary().unwrap_or_default();
        match summary.end {
            Some(RunEnd::Done { .. }) => Ending::Done,
            Some(RunEnd::RolledBack { .. }) => Ending::RolledBack,
            _ if summary.unlocked_by.is_some() => Ending::Unlocked,
            _ => Ending::Left,
        }
    }

    /// Whether the control node has the run's journal as the run has left it.
    fn has_own_journal(&self) -> bool {
        !self.draw.changes.iter().any(|change| {
            matches!(
                change,
                Change::OtherControlNode
                    | Change::JournalIsZeroed(_)
                    | Change::JournalIsCutOff(_)
                    | Change::JournalIsDeleted
            )
        })
    }

    /// Whatever became of the journal, a command is only repeated if it has failed or was cut off.
    fn check_commands(&self) -> Result<(), Violation> {
        let is_fault = |(_, stop): &(_, Stop)| {
            matches!(stop, Stop::CommandsFail { .. } | Stop::HostGoesOff { .. })
        };
        let may_repeat = self.draw.stops.iter().any(is_fault)
            || self.tried.iter().any(|(typed, ..)| typed.repeats_unknown);
        let has_repeated = self.site.edit(|model| {
            model.hosts.values().any(|host| {
                let mut seen = BTreeSet::new();
                let mut scripts = host.programs.started.iter();
                scripts.any(|script| script.contains("work once") && !seen.insert(script))
            })
        });
        if has_repeated && !may_repeat { Err(Violation::CommandRanTwice) } else { Ok(()) }
    }

    /// No drawn run means to leave a serving member disabled.
    fn check_repair(&mut self) -> Result<(), Violation> {
        let disabled = |site: &Site, must_run: bool| {
            site.edit(|model| {
                let hosts = MEMBERS.iter().map(|name| &model.hosts[&HostName::new(*name)]);
                let mut units = hosts.map(|host| &host.services["etcd"]);
                units.any(|unit| !unit.enabled && (unit.running || !must_run))
            })
        };
        self.site.is_disk_full.store(false, Ordering::Relaxed);
        if disabled(&self.site, false) && self.site.repair() && disabled(&self.site, true) {
            return Err(Violation::RepairLeavesUnitDisabled);
        }
        Ok(())
    }
}
