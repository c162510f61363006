//! How far a rollout is: as a table, and live on a terminal.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use runbook_fleet::{Phase, Progress};

use super::{Row, count_line, table};
use crate::review::Tone;
use crate::style::Style;
use crate::text::{escape, one_line};

const BAR_WIDTH: usize = 20;
/// The live view has to fit into a window of 24 lines.
const MAX_WAVES: usize = 7;
const MAX_CLUSTERS: usize = 12;

const fn tone(phase: Phase) -> Tone {
    match phase {
        Phase::Failed | Phase::Unknown => Tone::Bad,
        Phase::Stopped | Phase::Skipped | Phase::Unchecked => Tone::Warn,
        Phase::Running | Phase::Baking | Phase::Waiting | Phase::Done => Tone::Plain,
    }
}

/// How many clusters are in each phase that occurs.
fn counts(clusters: &[Progress]) -> Vec<(usize, &'static str)> {
    let mut phases: Vec<_> = clusters.iter().map(|cluster| cluster.phase).collect();
    phases.sort();
    let same = phases.chunk_by(PartialEq::eq);
    same.map(|same| (same.len(), same[0].word())).collect()
}

/// A row for each cluster, what needs attention first.
pub fn progress_table(clusters: &[Progress], style: Style) -> String {
    let mut sorted: Vec<_> = clusters.iter().collect();
    sorted.sort_by_key(|cluster| cluster.phase);
    let row = |c: &Progress| Row {
        tone: tone(c.phase),
        cells: vec![c.name.clone(), c.wave.to_string(), c.phase.word().to_owned(), c.note.clone()],
    };
    let rows: Vec<_> = sorted.into_iter().map(row).collect();
    table(&["CLUSTER", "WAVE", "STATE", "NOTE"], &rows, style) + &count_line(&counts(clusters))
}

/// For a log: `wave 2  eu-1: running`.
pub fn progress_line(cluster: &Progress) -> String {
    let note = Some(&cluster.note).filter(|note| !note.is_empty());
    let note = note.map(|note| format!(": {note}")).unwrap_or_default();
    let wave = cluster.wave;
    let word = cluster.phase.word();
    escape(&format!("wave {wave}  {}: {word}{note}", cluster.name))
}

/// A bar for each wave, and below it the clusters that something is happening to.
pub fn waves_text(clusters: &[Progress], style: Style) -> String {
    let waves: Vec<_> = clusters.chunk_by(|a, b| a.wave == b.wave).collect();
    let is_open = |wave: &&[Progress]| wave.iter().any(|c| c.phase < Phase::Done);
    let first_open = waves.iter().position(is_open).unwrap_or(waves.len());
    let first = first_open.saturating_sub(1).min(waves.len().saturating_sub(MAX_WAVES));
    let mut lines = Vec::new();
    let mut room = MAX_CLUSTERS;
    for wave in waves.iter().skip(first).take(MAX_WAVES) {
        lines.push(wave_line(wave, style));
        // Clusters that only bake are counted in the wave's line.
        let mut active: Vec<_> = wave.iter().filter(|c| c.phase < Phase::Baking).collect();
        active.sort_by_key(|cluster| cluster.phase);
        active.truncate(room);
        room -= active.len();
        let cells = |c: &&Progress| [escape(&c.name), format!("{}  {}", c.phase.word(), c.note)];
        let rows: Vec<_> = active.iter().map(cells).collect();
        for (cluster, line) in active.iter().zip(runbook_text::table::lines(&rows)) {
            let line = one_line(&format!("  {line}"), style.width);
            lines.push(match tone(cluster.phase) {
                Tone::Bad => style.bad(line),
                _ => line,
            });
        }
    }
    lines.push(one_line(&count_line(&counts(clusters)), style.width));
    lines.join("\n")
}

fn wave_line(wave: &[Progress], style: Style) -> String {
    let is_changed = |c: &&Progress| matches!(c.phase, Phase::Baking | Phase::Done);
    let filled = wave.iter().filter(is_changed).count() * BAR_WIDTH / wave.len();
    let bar = "█".repeat(filled) + &"░".repeat(BAR_WIDTH - filled);
    let counts = counts(wave).into_iter().map(|(n, word)| format!("{n} {word}"));
    let mut line = format!("wave {:<2} {bar}  {}", wave[0].wave, Vec::from_iter(counts).join(", "));
    if !wave.iter().any(|c| c.phase == Phase::Running || c.phase == Phase::Waiting) {
        let last = wave.iter().rfind(|c| c.phase == Phase::Baking);
        line.extend(last.map(|cluster| format!(" ({}: {})", cluster.name, cluster.note)));
    }
    one_line(&line, style.width)
}

/// Draws [`waves_text`] in place, on standard error.
pub struct LiveWaves {
    bar: ProgressBar,
    style: Style,
}

impl LiveWaves {
    pub fn new(style: Style) -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        if let Ok(only_text) = ProgressStyle::with_template("{msg}") {
            bar.set_style(only_text);
        }
        Self { bar, style }
    }

    pub fn show(&self, clusters: &[Progress]) {
        self.bar.set_message(waves_text(clusters, self.style));
    }

    /// Lets `print` write above the view.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.bar.suspend(print);
    }
}

impl Drop for LiveWaves {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
