//! Shows a rollout: live on a terminal, and else with a line for each change.

use std::collections::BTreeMap;

use runbook_fleet::{Phase, Progress};
use runbook_report::fleet::{LiveWaves, progress_line};

use crate::args::ProgressFormat;
use crate::capture::Capture;
use crate::command::exec::ExecArgs;
use crate::environment::Environment;
use crate::fleet::Outcome;
use crate::output::print;
use crate::terminal::NoEcho;

#[derive(Default)]
pub struct Display {
    /// None if nothing is shown.
    settings: Option<(ProgressFormat, Environment)>,
    is_verbose: bool,
    live: Option<(LiveWaves, Option<NoEcho>)>,
    /// What was last printed about each cluster: its phase, and its step.
    printed: BTreeMap<usize, (Phase, String)>,
    /// The output of runs that didn't succeed. It only matters if the cluster turns out to have
    /// failed: another process may just have been faster.
    kept: BTreeMap<usize, Outcome<()>>,
}

impl Display {
    pub fn none() -> Self {
        Self::default()
    }

    pub fn new(args: &ExecArgs, environment: &Environment) -> Self {
        let format = args.progress_format();
        let is_live = format == ProgressFormat::Human && environment.stderr_is_terminal;
        if is_live {
            crate::ticker::stop();
        }
        Self {
            settings: Some((format, environment.clone())),
            is_verbose: args.common.connection.verbose > 0,
            live: is_live.then(|| (LiveWaves::new(environment.stderr), NoEcho::begin())),
            ..Self::default()
        }
    }

    pub fn keep(&mut self, cluster: usize, outcome: Outcome<()>) {
        if self.is_verbose {
            self.print_details(&outcome);
        } else if outcome.result.is_err() {
            self.kept.insert(cluster, outcome);
        } else {
            self.kept.remove(&cluster);
        }
    }

    fn print_details(&self, outcome: &Outcome<()>) {
        match (&self.settings, &self.live) {
            (None, _) => {}
            (Some((_, environment)), None) => outcome.print_details(environment),
            (Some((_, environment)), Some((live, _))) => {
                live.suspend(|| outcome.print_details(environment));
            }
        }
    }

    /// `captures` are those of the tasks that are under way.
    pub fn show(&mut self, progress: &[Progress], captures: &BTreeMap<usize, Capture>) {
        let Some((format, _)) = self.settings else {
            return;
        };
        let mut progress = progress.to_vec();
        for (at, cluster) in progress.iter_mut().enumerate() {
            let position = captures
                .get(&at)
                .map(|capture| capture.state().position.clone());
            let position = position
                .filter(|_| format != ProgressFormat::Quiet)
                .unwrap_or_default();
            if !position.is_empty() {
                cluster.note = position;
            }
            if cluster.phase == Phase::Failed
                && let Some(outcome) = self.kept.remove(&at)
            {
                self.print_details(&outcome);
            }
            let has_steps = cluster.phase == Phase::Running && format != ProgressFormat::Quiet;
            let now = (
                cluster.phase,
                String::from_iter(has_steps.then_some(&*cluster.note)),
            );
            let is_news = match self.printed.insert(at, now.clone()) {
                Some(before) => before.0 != now.0 || before.1 != now.1 && !now.1.is_empty(),
                None => cluster.phase < Phase::Waiting,
            };
            if is_news && self.live.is_none() {
                print_change(cluster, format);
            }
        }
        self.live.iter().for_each(|(live, _)| live.show(&progress));
    }

    /// Removes the live view. Returns whether standard output is free for a table.
    pub fn finish(self) -> bool {
        self.settings
            .is_none_or(|(format, _)| format != ProgressFormat::Jsonl)
    }
}

fn print_change(cluster: &Progress, format: ProgressFormat) {
    let now = jiff::Timestamp::now();
    match format {
        ProgressFormat::Jsonl => {
            let line = serde_json::json!({ "at_ms": now.as_millisecond(), "cluster": cluster });
            // The rollout goes on even if no one reads its events.
            let _ = print(&format!("{line}\n"));
        }
        _ => eprintln!("{}  {}", now.strftime("%H:%M:%SZ"), progress_line(cluster)),
    }
}
