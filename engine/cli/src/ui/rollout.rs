//! Shows a rollout: live on a terminal, and else with a line for each change.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_fleet::{Phase, Progress};
use runbook_operations::context::{ClusterUi, Outcome, RolloutUi};
use runbook_report::fleet::{LiveWaves, progress_line};

use super::input::NoEcho;
use super::outcomes::print_details;
use super::output::{stderr_is_terminal, stderr_style};
use super::{ProgressFormat, ViewOptions, exit_line, ticker};

pub struct RolloutView {
    view: ViewOptions,
    live: Option<(LiveWaves, Option<NoEcho>)>,
    /// What was last printed about each cluster: its phase, and its step.
    printed: BTreeMap<usize, (Phase, String)>,
    /// The output of runs that didn't succeed. It only matters if the cluster turns out to have
    /// failed: another process may just have been faster.
    kept: BTreeMap<usize, Outcome<()>>,
}

impl RolloutView {
    pub fn new(view: ViewOptions) -> Self {
        let is_live = view.format == ProgressFormat::Human && stderr_is_terminal();
        if is_live {
            ticker::stop();
        }
        Self {
            view,
            live: is_live.then(|| (LiveWaves::new(stderr_style()), NoEcho::begin())),
            printed: BTreeMap::new(),
            kept: BTreeMap::new(),
        }
    }

    fn print_details(&self, outcome: &Outcome<()>) {
        match &self.live {
            None => print_details(outcome),
            Some((live, _)) => live.suspend(|| print_details(outcome)),
        }
    }
}

impl RolloutUi for RolloutView {
    fn task_ended(&mut self, cluster: usize, outcome: Outcome<()>) {
        if self.view.verbose > 0 {
            self.print_details(&outcome);
        } else if outcome.result.is_err() {
            self.kept.insert(cluster, outcome);
        } else {
            self.kept.remove(&cluster);
        }
    }

    fn show(&mut self, progress: &[Progress], busy: &BTreeMap<usize, Arc<dyn ClusterUi>>) {
        let format = self.view.format;
        let mut progress = progress.to_vec();
        for (at, cluster) in progress.iter_mut().enumerate() {
            if format != ProgressFormat::Quiet
                && let Some(position) = busy.get(&at).and_then(|ui| ui.position())
            {
                cluster.note = position;
            }
            if cluster.phase == Phase::Failed
                && let Some(outcome) = self.kept.remove(&at)
            {
                self.print_details(&outcome);
            }
            let has_steps = cluster.phase == Phase::Running && format != ProgressFormat::Quiet;
            let now = (cluster.phase, String::from_iter(has_steps.then_some(&*cluster.note)));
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
}

fn print_change(cluster: &Progress, format: ProgressFormat) {
    let now = jiff::Timestamp::now();
    match format {
        ProgressFormat::Jsonl => {
            let line = serde_json::json!({ "at_ms": now.as_millisecond(), "cluster": cluster });
            exit_line::print_event(line, false);
        }
        _ => eprintln!("{}  {}", now.strftime("%H:%M:%SZ"), progress_line(cluster)),
    }
}
