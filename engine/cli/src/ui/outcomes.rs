//! How the work on each cluster has ended, and one table and exit code for all of them.

use runbook_operations::context::{Failure, Outcome, exit, summary_of};
use runbook_report::fleet::{Row, table};
use runbook_report::review::Tone;
use runbook_report::text::{escape, indent};
use serde_json::{Value as Json, json};

use super::notices::with_cluster_name;
use super::output::{describe_failure, print, print_json, stderr_style, stdout_style};

/// Passes on a cluster's warnings.
pub fn print_transcript<T>(outcome: &Outcome<T>) {
    eprint!("{}", with_cluster_name(&outcome.name, &outcome.transcript));
}

/// Shows all that the command would have shown for this cluster alone.
pub fn print_details<T>(outcome: &Outcome<T>) {
    let mut text = outcome.transcript.clone();
    let failure = outcome.result.as_ref().err();
    text.extend(failure.map(|failure| describe_failure(failure, 3)));
    let name = stderr_style().bold(escape(&outcome.name));
    eprint!("{name}:\n{}", indent(text.trim_start_matches('\n'), "  "));
}

/// How the result of one cluster is shown.
#[derive(Default)]
pub struct ClusterRow {
    pub code: u8,
    /// The columns before the note.
    pub cells: Vec<String>,
    pub note: String,
    /// Shown above the table, unless the exit code is 0.
    pub details: String,
    pub json: Json,
}

impl ClusterRow {
    pub fn new(code: u8, note: impl Into<String>) -> Self {
        Self { code, note: note.into(), ..Self::default() }
    }
}

/// The worst results come first.
pub struct Outcomes(Vec<Outcome<ClusterRow>>);

impl Outcomes {
    pub fn new<T>(outcomes: Vec<Outcome<T>>, row: impl Fn(T) -> ClusterRow) -> Self {
        let shown = |outcome: Outcome<T>| {
            let result = outcome.result.map(&row);
            let details = result.as_ref().map_or("", |row| &row.details);
            Outcome {
                name: outcome.name,
                transcript: format!("{details}{}", outcome.transcript),
                result,
            }
        };
        let mut all: Vec<_> = outcomes.into_iter().map(shown).collect();
        all.sort_by_cached_key(|outcome| {
            (exit::rank(code_and_note(outcome).0), outcome.name.clone())
        });
        Self(all)
    }

    /// Prints the details of failures, then a row for each cluster. `headers` name its `cells`.
    pub fn print_table(self, headers: &[&str]) -> Result<u8, Failure> {
        let mut rows = Vec::new();
        for outcome in &self.0 {
            let (code, note) = code_and_note(outcome);
            if ![exit::OK, exit::INTERRUPTED].contains(&code) {
                print_details(outcome);
            }
            let (tone, word) = match code {
                exit::OK => (Tone::Good, "ok".to_owned()),
                code => (Tone::Bad, format!("FAILED ({code})")),
            };
            let mut cells = vec![outcome.name.clone(), word];
            match &outcome.result {
                Ok(row) => cells.extend_from_slice(&row.cells),
                Err(_) => cells.extend(headers.iter().map(|_| "-".to_owned())),
            }
            cells.push(note);
            rows.push(Row { tone, cells });
        }
        let failed = rows.iter().filter(|row| row.tone == Tone::Bad).count();
        let counts = [(rows.len() - failed, "ok"), (failed, "failed")];
        let headers = [&["CLUSTER", "RESULT"], headers, &["NOTE"]].concat();
        print(&table(&headers, &rows, stdout_style()))?;
        print(&runbook_report::fleet::count_line(&counts))?;
        Ok(self.exit_code())
    }

    /// Each cluster's JSON becomes its field `key`.
    pub fn print_json(self, key: &str) -> Result<u8, Failure> {
        let cluster = |outcome: &Outcome<ClusterRow>| {
            let (code, note) = code_and_note(outcome);
            let document = outcome.result.as_ref().ok().map(|row| &row.json);
            let error = (code != exit::OK).then_some(note);
            json!({ "name": outcome.name, "exit_code": code, "error": error, key: document })
        };
        print_json(&json!({ "clusters": Vec::from_iter(self.0.iter().map(cluster)) }))?;
        Ok(self.exit_code())
    }

    /// One JSON object per cluster and line.
    pub fn print_lines(self) -> Result<u8, Failure> {
        for outcome in &self.0 {
            let (code, note) = code_and_note(outcome);
            let line = json!({ "cluster": outcome.name, "exit_code": code, "note": note });
            print(&format!("{line}\n"))?;
        }
        Ok(self.exit_code())
    }

    fn exit_code(&self) -> u8 {
        exit::worst(self.0.iter().map(|outcome| code_and_note(outcome).0))
    }
}

fn code_and_note(outcome: &Outcome<ClusterRow>) -> (u8, String) {
    match &outcome.result {
        Ok(row) => (row.code, row.note.clone()),
        Err(failure) => (failure.code, summary_of(failure).replace('\t', " ")),
    }
}
