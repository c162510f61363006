//! `runbook explain` for a whole log.

use std::io::{self, BufRead, IsTerminal as _, Read as _};

use runbook_diagnosis::explain::{LogError, LogReader, LogSummary, Severity, log_line};
use runbook_operations::context::{Failure, exit};
use runbook_report::text::{escape, wrap};

use super::encoding::decode;
use crate::command::CommandResult;
use crate::topics::entry;
use crate::ui::output::{print, write_stderr};

pub const HELP: &str = "`runbook status` reads the members' logs and data, and also finds causes whose messages it doesn't know";

/// The rest of a longer line is skipped, so that input without line breaks can't fill the memory.
const LINE_BYTES: u64 = 1 << 20;

pub fn read_stdin() -> io::Result<LogSummary> {
    if io::stdin().is_terminal() {
        write_stderr("Paste the log, then press Ctrl-D.\n");
    }
    let mut reader = LogReader::default();
    if let Err(error) = decode(io::stdin().lock()).and_then(|input| read_lines(input, &mut reader))
    {
        if !matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidInput) {
            return Err(error);
        }
        write_stderr(
            "warning: the compressed log is incomplete or corrupt, so only its start was read\n",
        );
    }
    Ok(reader.finish())
}

fn read_lines(mut input: impl BufRead, reader: &mut LogReader) -> io::Result<()> {
    let mut line = Vec::new();
    while (&mut input).take(LINE_BYTES).read_until(b'\n', &mut line)? > 0 {
        if line.len() as u64 == LINE_BYTES && !line.ends_with(b"\n") {
            input.skip_until(b'\n')?;
        }
        reader.read_line(&String::from_utf8_lossy(&line));
        line.clear();
    }
    Ok(())
}

/// None if the text is a single line, even one that a terminal has wrapped.
pub fn read_pasted(text: &str) -> Option<LogSummary> {
    // Without quotes, a shell joins the lines with spaces.
    let text = text.replace("} {\"level\"", "}\n{\"level\"");
    let mut reader = LogReader::default();
    text.lines().for_each(|line| reader.read_line(line));
    let summary = reader.finish();
    let is_listed = |message: &str| {
        let mut errors = summary.errors.iter();
        errors.any(|error| error.messages.contains(&message))
    };
    let is_wrapped = || {
        summary.errors.len() < 2 && log_line(&text).iter().any(|(message, _)| !is_listed(message))
    };
    (summary.lines > 1 && !is_wrapped()).then_some(summary)
}

pub fn explain(summary: &LogSummary) -> CommandResult {
    let (fatal, others): (Vec<_>, Vec<_>) =
        summary.errors.iter().partition(|error| error.severity == Severity::Fatal);
    let unknown = summary.fatal_messages.iter().map(|(number, message)| {
        entry(
            &format!("a message that runbook doesn't know (fatal; line {number})"),
            &escape(message),
        )
    });
    let entries: Vec<_> = fatal
        .into_iter()
        .map(error_entry)
        .chain(unknown)
        .chain(others.into_iter().map(error_entry))
        .collect();
    if !entries.is_empty() {
        let counts = wrap(&counts(summary), 80, "");
        print(&format!("{}\n{counts}\n", entries.join("\n")))?;
    }
    if summary.errors.is_empty() {
        let message =
            format!("this log has no known error message in its {}", lines(summary.lines));
        return Err(Failure::input(message, HELP.to_owned()));
    }
    Ok(exit::OK)
}

fn error_entry(error: &LogError) -> String {
    let fatal = if error.severity == Severity::Fatal { "fatal; " } else { "" };
    let place = match error.lines {
        1 => format!("line {}", error.first_line),
        count => format!("{count} lines, from line {}", error.first_line),
    };
    let heading = format!("{} ({fatal}{place})", error.messages.join("; "));
    entry(&wrap(&heading, 80, "  "), &error.explanation())
}

fn counts(summary: &LogSummary) -> String {
    let kinds = [
        (summary.unknown_fatal, "fatal"),
        (summary.unknown_complaints, "with a warning or an error"),
    ];
    let kinds: Vec<_> = kinds
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, kind)| format!("{count} {kind}"))
        .collect();
    let details = if kinds.is_empty() { String::new() } else { format!(" ({})", kinds.join(", ")) };
    format!(
        "{}: {} explained, {} not known{details}",
        lines(summary.lines),
        summary.lines - summary.unknown,
        summary.unknown
    )
}

fn lines(count: u64) -> String {
    let noun = if count == 1 { "line" } else { "lines" };
    format!("{count} {noun}")
}
