//! `runbook check`.

use clap::Args;
use runbook_dsl::Diagnostic;
use runbook_dsl::codes::Severity;
use runbook_operations::context::{Context, exit};
use runbook_operations::inputs::library::find;
use runbook_operations::inputs::runbooks::check_source;
use runbook_report::diagnostic::render;
use serde_json::json;

use super::CommandResult;
use crate::args::Format;
use crate::ui::output::{print_json, stderr_style};

#[derive(Args, Clone, Debug)]
pub struct CheckArgs {
    /// Paths of runbooks, or names of shipped ones
    #[arg(value_name = "FILES", required = true)]
    pub files: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// A checked file with its errors and warnings.
struct FileReport {
    file: String,
    is_valid: bool,
    diagnostics: Vec<Diagnostic>,
}

pub fn run(args: &CheckArgs, context: &Context) -> CommandResult {
    check_files(&args.files, args.format, context)
}

pub(super) fn check_files(files: &[String], format: Format, context: &Context) -> CommandResult {
    let mut reports = Vec::new();
    for file in files {
        let source = find(file, &context.environment.runbook_path)?;
        let (is_valid, diagnostics) = match check_source(&source, &context.environment.runbook_path)
        {
            Ok((_, warnings)) => (true, warnings),
            Err(errors) => (false, errors),
        };
        reports.push(FileReport { file: source.name, is_valid, diagnostics });
    }
    match format {
        Format::Json => {
            let list: Vec<_> = reports
                .iter()
                .flat_map(|report| {
                    let diagnostics = report.diagnostics.iter();
                    diagnostics.map(move |diagnostic| to_json(&report.file, diagnostic))
                })
                .collect();
            print_json(&json!(list))?;
        }
        Format::Table => {
            for diagnostic in reports.iter().flat_map(|report| &report.diagnostics) {
                eprint!("{}", render(diagnostic, stderr_style()));
            }
            eprint!("{}", summary(&reports));
        }
    }
    Ok(if reports.iter().all(|report| report.is_valid) { exit::OK } else { exit::BAD_INPUT })
}

/// One line per file.
fn summary(reports: &[FileReport]) -> String {
    let style = stderr_style();
    let mut out = String::new();
    for FileReport { file, is_valid, diagnostics } in reports {
        let warnings = diagnostics.iter().filter(|d| d.severity() == Severity::Warning).count();
        let errors = diagnostics.len() - warnings;
        let notes = if warnings == 0 {
            String::new()
        } else {
            format!(", {}", plural(warnings, "warning"))
        };
        out += &if *is_valid {
            format!("{file}: {}{notes}\n", style.good("good"))
        } else {
            format!("{file}: {}{notes}\n", style.bad(plural(errors, "error")))
        };
    }
    out
}

fn plural(count: usize, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

fn to_json(file: &str, diagnostic: &Diagnostic) -> serde_json::Value {
    json!({
        "file": file,
        "code": miette::Diagnostic::code(diagnostic).map(|c| c.to_string()),
        "severity": if diagnostic.severity() == Severity::Warning { "warning" } else { "error" },
        "message": diagnostic.message(),
        "labels": diagnostic.labels().iter().map(|l| json!({
            "source": l.span.source, "file": diagnostic.file_of(l),
            "start": l.span.start, "end": l.span.end, "text": l.text,
        })).collect::<Vec<_>>(),
        "help": diagnostic.help_text(),
    })
}
