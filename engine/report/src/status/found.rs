//! The list of the copies that were found on the hosts.

use runbook_model::advice::Suggestion;
use runbook_model::data::ListedCopy;
use runbook_model::units::{age, time};
use serde::Serialize;

use super::advice::Choice;
use super::key_outcome::KeyOutcome;
use super::question::Answer;
use crate::style::Style;
use crate::text::{escape, wrap};

/// Of the readable copies, and again of the others. The JSON has all.
const MOST_ROWS: usize = 9;

const NOTE_INDENT: &str = "       ";

#[derive(Clone, Debug, Serialize)]
pub struct FoundCopy {
    /// As `HOST:/PATH`.
    pub path: String,
    /// Its time and revision, or why it can't be used.
    pub description: String,
    /// None if it can't be used.
    pub repair_command: Option<String>,
    #[serde(skip)]
    listed: ListedCopy,
    #[serde(skip)]
    age_s: Option<i64>,
}

impl FoundCopy {
    pub fn new(listed: ListedCopy, repair_command: Option<String>, now_s: i64) -> Self {
        let parts = [
            listed.written_s.map(|at_s| format!("written {}", time(at_s))),
            listed.revision.map(|revision| format!("revision {revision}")),
            listed.caveat.clone(),
        ];
        Self {
            path: listed.path.clone(),
            description: parts.into_iter().flatten().collect::<Vec<_>>().join("; "),
            repair_command,
            age_s: listed.written_s.map(|at_s| (now_s - at_s).max(0)),
            listed,
        }
    }

    fn row(&self, number: usize) -> [String; 6] {
        let or_unknown = |cell: Option<String>| cell.unwrap_or_else(|| "?".to_owned());
        let ListedCopy { revision, keys, contains, caveat, .. } = &self.listed;
        let contains = (!contains.is_empty()).then(|| format!("contains {}", numbers(contains)));
        let notes: Vec<_> = contains.into_iter().chain(caveat.clone()).collect();
        [
            number.to_string(),
            escape(&self.path),
            or_unknown(self.age_s.map(|seconds| format!("{} ago", age(seconds)))),
            or_unknown(revision.map(|revision| revision.to_string())),
            or_unknown(keys.map(|keys| keys.to_string())),
            escape(&notes.join("; ")),
        ]
    }
}

/// Positions from zero as row numbers, such as `2-4, 7`.
fn numbers(positions: &[usize]) -> String {
    let runs = positions.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{}-{}", first + 1, last + 1),
        one => one.iter().map(|at| (at + 1).to_string()).collect(),
    });
    runs.collect::<Vec<_>>().join(", ")
}

/// Whether an earlier row that needs no one to vouch for it contains this row.
fn is_covered(all: &[FoundCopy], at: usize) -> bool {
    let covers = |other: &ListedCopy| {
        other.contains.contains(&at)
            && (other.caveat.is_none() || other.caveat == all[at].listed.caveat)
    };
    all.iter().any(|other| covers(&other.listed))
}

/// The rows that no other row contains get the places first.
fn shown(all: &[FoundCopy]) -> Vec<usize> {
    let (mut readable, mut others): (Vec<_>, Vec<_>) =
        (0..all.len()).partition(|at| all[*at].repair_command.is_some());
    readable.sort_by_key(|at| is_covered(all, *at));
    readable.truncate(MOST_ROWS);
    readable.sort_unstable();
    others.truncate(MOST_ROWS);
    [readable, others].concat()
}

pub(super) fn table(all: &[FoundCopy], style: Style) -> Vec<String> {
    if all.is_empty() {
        return Vec::new();
    }
    let shown = shown(all);
    let mut rows = vec![["#", "COPY", "WRITTEN", "REVISION", "KEYS", ""].map(str::to_owned)];
    rows.extend(shown.iter().map(|at| all[*at].row(at + 1)));
    let mut lines = vec![format!("{} these copies are on the hosts", style.bold("found:"))];
    lines.extend(table_lines(&rows, style));
    let hidden = all.len() - shown.len();
    lines.extend((hidden > 0).then(|| format!("  and {hidden} more; `--format json` lists all")));
    lines
}

/// If the table is too wide, each note moves from the last column to a line below its row.
fn table_lines(rows: &[[String; 6]], style: Style) -> Vec<String> {
    let indented = |line: &String| format!("  {line}");
    let whole: Vec<_> = runbook_text::table::lines(rows).iter().map(indented).collect();
    if whole.iter().all(|line| console::measure_text_width(line) <= style.width) {
        return whole;
    }

    let narrow: Vec<_> = rows.iter().map(|[cells @ .., _]| cells).collect();
    let mut lines = Vec::new();
    for (line, [.., note]) in runbook_text::table::lines(&narrow).iter().zip(rows) {
        lines.push(indented(line));
        if !note.is_empty() {
            lines.push(wrap(&format!("{NOTE_INDENT}{note}"), style.width, NOTE_INDENT));
        }
    }
    lines
}

/// The copies that are worth choosing, with their row numbers, unless one of the `choices` uses them.
fn worth_choosing<'a>(
    all: &'a [FoundCopy],
    choices: &[Choice],
) -> impl Iterator<Item = (usize, &'a FoundCopy)> {
    let has_choice = move |at: usize| {
        choices
            .iter()
            .flat_map(|choice| choice.remedy.job.arguments())
            .any(|own| Some(&own) == all[at].listed.argument.as_ref())
    };
    shown(all)
        .into_iter()
        .filter(move |at| !is_covered(all, *at) && !has_choice(*at))
        .map(|at| (at + 1, &all[at]))
}

pub(super) fn commands(all: &[FoundCopy], choices: &[Choice]) -> impl Iterator<Item = Suggestion> {
    worth_choosing(all, choices).filter_map(|(number, copy)| {
        let effect =
            format!("uses copy {number}; its plan shows what is lost before anything runs");
        Some(Suggestion {
            effect: Some(effect),
            ..Suggestion::shell(copy.repair_command.clone()?, None)
        })
    })
}

pub(super) fn answers(all: &[FoundCopy], choices: &[Choice]) -> impl Iterator<Item = Answer> {
    worth_choosing(all, choices).filter_map(|(_, copy)| {
        Some(Answer::Copy {
            path: copy.path.clone(),
            argument: copy.listed.argument.clone()?,
            keys: KeyOutcome::unplanned(copy.listed.keys),
        })
    })
}
