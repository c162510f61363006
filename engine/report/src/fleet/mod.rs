//! Shows many clusters at once: a row for each, the worst first.

mod status;
mod waves;

pub use status::{Concern, StatusRow, status_table};
pub use waves::{LiveWaves, progress_line, progress_table, waves_text};

use crate::review::Tone;
use crate::style::Style;
use crate::text::escape;

/// A cluster in a table. Its cells are escaped when it is drawn.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Row {
    pub tone: Tone,
    pub cells: Vec<String>,
}

/// Aligns the columns. Each row is one line, however long, so that `grep` finds all of it.
pub fn table(headers: &[&str], rows: &[Row], style: Style) -> String {
    let header = (Tone::Plain, headers.iter().map(|h| escape(h)).collect());
    let rows = rows.iter().map(|row| (row.tone, row.cells.iter().map(|c| escape(c)).collect()));
    let (tones, rows): (Vec<Tone>, Vec<Vec<String>>) = std::iter::once(header).chain(rows).unzip();
    let mut out = String::new();
    for (tone, line) in tones.into_iter().zip(runbook_text::table::lines(&rows)) {
        out += &match tone {
            Tone::Bad => style.bad(line),
            Tone::Warn => style.warn(line),
            Tone::Plain | Tone::Good => line,
        };
        out.push('\n');
    }
    out
}

/// `1 cluster`, `12 clusters`.
pub fn count_clusters(count: usize) -> String {
    format!("{count} cluster{}", if count == 1 { "" } else { "s" })
}

/// `12 clusters: 11 ok, 1 failed`, as a line.
pub fn count_line(counts: &[(usize, &str)]) -> String {
    let total = counts.iter().map(|(count, _)| count).sum();
    let present = counts.iter().filter(|(count, _)| *count > 0);
    let parts: Vec<_> = present.map(|(n, word)| format!("{n} {word}")).collect();
    format!("{}: {}\n", count_clusters(total), parts.join(", "))
}

/// `a, b and 7 more`, with at most `limit` names. They aren't escaped.
pub fn name_list(names: &[impl AsRef<str>], limit: usize) -> String {
    let shown: Vec<_> = names.iter().take(limit).map(AsRef::as_ref).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// How a cluster's run has ended, in one line.
pub fn describe_end(end: &runbook_model::event::RunEnd) -> String {
    let text = crate::run::describe_run_end(end);
    // That word already stands next to it.
    text.trim_start_matches("failed: ").to_owned()
}
