//! How the work on each cluster has ended, and one table and exit code for all of them.

use runbook_report::fleet::{Row, table};
use runbook_report::review::Tone;
use runbook_report::text::{escape, indent};
use serde_json::{Value as Json, json};

use super::workers::summary_of;
use crate::command::CommandResult;
use crate::environment::Environment;
use crate::exit;
use crate::failure::{Failure, render};
use crate::output::{print, print_json};

pub struct Outcome<T> {
    /// The cluster's.
    pub name: String,
    pub result: Result<T, Failure>,
    pub stdout: String,
    pub stderr: String,
}

impl<T> Outcome<T> {
    /// Passes on the cluster's warnings.
    pub fn print_stderr(&self) {
        for line in self.stderr.lines().filter(|line| !line.trim().is_empty()) {
            eprintln!("{}: {line}", escape(&self.name));
        }
    }

    /// Shows all that the ordinary command would have shown.
    pub fn print_details(&self, environment: &Environment) {
        let mut text = format!("{}{}", self.stdout, self.stderr);
        let failure = self.result.as_ref().err();
        for report in failure.iter().flat_map(|f| &f.reports).take(3) {
            text += &render(report.as_ref(), environment.stderr);
        }
        let name = environment.stderr.bold(escape(&self.name));
        eprint!("{name}:\n{}", indent(text.trim_start_matches('\n'), "  "));
    }
}

/// The results of a command that has an exit code and a note for each cluster.
pub struct Outcomes(pub Vec<Outcome<(u8, String)>>);

impl Outcomes {
    /// Prints the details of failures, then a row for each cluster. `headers` are those of the
    /// note's columns, which are separated by tabs.
    pub fn print_table(mut self, headers: &[&str], environment: &Environment) -> CommandResult {
        self.sort();
        let mut rows = Vec::new();
        for outcome in &self.0 {
            let (code, note) = code_and_note(outcome);
            if ![exit::OK, exit::INTERRUPTED].contains(&code) {
                outcome.print_details(environment);
            }
            let (tone, word) = match code {
                exit::OK => (Tone::Good, "ok".to_owned()),
                code => (Tone::Bad, format!("FAILED ({code})")),
            };
            let mut cells = vec![outcome.name.clone(), word];
            let parts: Vec<_> = note
                .splitn(headers.len(), '\t')
                .map(str::to_owned)
                .collect();
            cells.extend((parts.len()..headers.len()).map(|_| "-".to_owned()));
            cells.extend(parts);
            rows.push(Row { tone, cells });
        }
        let failed = rows.iter().filter(|row| row.tone == Tone::Bad).count();
        let counts = [(rows.len() - failed, "ok"), (failed, "failed")];
        let headers = [&["CLUSTER", "RESULT"], headers].concat();
        print(&table(&headers, &rows, environment.stdout))?;
        print(&runbook_report::fleet::count_line(&counts))?;
        Ok(self.exit_code())
    }

    /// Each cluster has printed a JSON document, which becomes its field `key`.
    pub fn print_json(mut self, key: &str) -> CommandResult {
        self.sort();
        let cluster = |outcome: &Outcome<_>| {
            let (code, note) = code_and_note(outcome);
            let document = serde_json::from_str::<Json>(&outcome.stdout).ok();
            let error = (code != exit::OK).then_some(note);
            json!({ "name": outcome.name, "exit_code": code, "error": error, key: document })
        };
        print_json(&json!({ "clusters": Vec::from_iter(self.0.iter().map(cluster)) }))?;
        Ok(self.exit_code())
    }

    /// One JSON object per cluster and line.
    pub fn print_lines(mut self) -> CommandResult {
        self.sort();
        for outcome in &self.0 {
            let (code, note) = code_and_note(outcome);
            let line = json!({ "cluster": outcome.name, "exit_code": code, "note": note });
            print(&format!("{line}\n"))?;
        }
        Ok(self.exit_code())
    }

    fn sort(&mut self) {
        let key = |o: &Outcome<_>| (exit::rank(code_and_note(o).0), o.name.clone());
        self.0.sort_by_cached_key(key);
    }

    fn exit_code(&self) -> u8 {
        exit::worst(self.0.iter().map(|outcome| code_and_note(outcome).0))
    }
}

fn code_and_note(outcome: &Outcome<(u8, String)>) -> (u8, String) {
    match &outcome.result {
        Ok(ended) => ended.clone(),
        Err(failure) => (failure.code, summary_of(failure).replace('\t', " ")),
    }
}
