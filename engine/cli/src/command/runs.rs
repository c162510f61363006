//! `runbook runs`.

use std::io::IsTerminal as _;

use clap::Args;
use runbook_model::units::time;
use runbook_operations::context::{Context, exit};
use runbook_operations::run::history::{ListedRun, list_runs};
use runbook_report::text::{escape, wrap};
use runbook_text::table;
use serde_json::{Value as Json, json};

use super::CommandResult;
use crate::args::{Format, RunHostsArgs};
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
pub struct RunsArgs {
    #[command(flatten)]
    pub hosts: RunHostsArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// Lists the runs of the inventory's cluster, or else those stored on this machine; oldest first.
pub fn run(args: &RunsArgs, context: &Context) -> CommandResult {
    let rows = list_runs(&args.hosts.request(context)?, context)?;
    match args.format {
        Format::Json => print_json(&rows.iter().map(to_json).collect())?,
        Format::Table => {
            let width = std::io::stdout().is_terminal().then(|| stdout_style().width);
            print(&text(&rows, width))?;
        }
    }
    Ok(exit::OK)
}

fn to_json(row: &ListedRun) -> Json {
    match row {
        ListedRun::Run(summary) => json!(summary),
        ListedRun::Unreadable { run, error } => json!({ "run": run, "error": error }),
    }
}

/// `width` is that of the terminal. A script gets each run on one line, with all columns.
fn text(rows: &[ListedRun], width: Option<usize>) -> String {
    const TIME_COLUMN: usize = 3;
    let mut cells: Vec<_> = rows.iter().map(cells).collect();
    let width = width.unwrap_or(usize::MAX / 2);

    // A run's ID begins with its time.
    let is_too_wide = |line: &String| console::measure_text_width(line) > width;
    if table::lines(&cells).iter().any(is_too_wide) {
        for row in cells.iter_mut().filter(|row| row.len() > TIME_COLUMN) {
            row.remove(TIME_COLUMN);
        }
    }

    let mut out = String::new();
    for (row, mut line) in rows.iter().zip(table::wrapped_lines(&cells, width)) {
        if let ListedRun::Unreadable { error, .. } = row {
            line = wrap(&format!("{line}  {}", escape(error)), width, "    ");
        }
        out += &(line + "\n");
        for note in notes(row) {
            out += &(wrap(&format!("  {}", one_line(&note)), width, "    ") + "\n");
        }
    }
    out
}

fn cells(row: &ListedRun) -> Vec<String> {
    let summary = match row {
        ListedRun::Run(summary) => summary,
        ListedRun::Unreadable { run, .. } => return vec![one_line(run)],
    };
    let end = json!(summary.end);
    let cells: [&str; 5] = [
        &summary.run,
        &summary.cluster,
        &summary.operator,
        &time(summary.started_ms / 1_000),
        end["end"].as_str().unwrap_or("not finished"),
    ];
    cells.map(one_line).to_vec()
}

fn notes(row: &ListedRun) -> Vec<String> {
    let ListedRun::Run(summary) = row else {
        return Vec::new();
    };
    let overrides = summary.overrides.iter();
    let mut notes: Vec<_> =
        overrides.map(|(name, reason)| format!("override {name}: {reason}")).collect();
    let later = summary.continued_by.iter();
    notes.extend(later.map(|operator| format!("continued by {operator}")));
    let unlocked_by = summary.unlocked_by.iter();
    notes.extend(unlocked_by.map(|operator| format!("unlocked by {operator}")));
    notes
}

/// A line break in a reason must not pass for another run.
fn one_line(text: &str) -> String {
    escape(&text.replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use runbook_model::history::RunSummary;

    use super::{ListedRun, text};

    #[test]
    fn a_narrow_terminal_gets_whole_values() {
        let rows = [ListedRun::Run(
            RunSummary {
                run: "20270104T140138Z-recover-majority-8f8d09".to_owned(),
                cluster: "shop".to_owned(),
                operator: "alice@a-laptop-with-a-long-name".to_owned(),
                ..RunSummary::default()
            }
            .into(),
        )];
        assert_eq!(
            text(&rows, Some(80)),
            "20270104T140138Z-recover-majority-8f8d09  shop  alice@a-laptop-with-a-long-name\n    not finished\n"
        );
        let for_script = text(&rows, None);
        assert!(for_script.lines().count() == 1 && for_script.contains("1970"));
    }
}
