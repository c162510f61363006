//! `line`.

use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::line::{compile, exactly, with_line};
use runbook_model::plan::Change;

use super::{ActionDraft, VerbCall, VerbContext, Work, file, refuse, unchanged};
use crate::error::{PlanResult, quoted};
use crate::{host_files, paths, shown_files};

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    check(call)?;
    file::path_needs(call)
}

fn check(call: &VerbCall<'_>) -> PlanResult<()> {
    let line = call.text("text")?;
    let pattern = call.text("pattern")?;
    if let Some(text) = line.iter().chain(&pattern).find(|text| text.contains('\n')) {
        return refuse(
            format!("{} has a line break", quoted(text)),
            "write one `line` for each line, or use `template` for the whole file",
        );
    }
    match pattern {
        Some(pattern) if pattern.is_empty() || compile(&pattern).is_err() => refuse(
            format!("{} isn't a valid regular expression", quoted(&pattern)),
            r#"write `matching "^#?Name="`, with `\\` before a literal `(`, `[` or `*`"#,
        ),
        _ => Ok(()),
    }
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    check(call)?;
    let path = call.required_text("path")?;
    let given = |name| call.arguments.get(name).map(|_| call.required_text(name));
    let mut line = given("text").transpose()?;
    let mut pattern = given("pattern").transpose()?;
    if call.arguments.contains_key("state") {
        let patterns: Vec<_> =
            pattern.into_iter().chain(line.take().as_deref().map(exactly)).collect();
        pattern = Some(patterns.join("|"));
    }
    let unknown = file::left_to_packages(context, &path);
    set(context, &path, line, pattern, unknown)
}

/// Sets a line in a file, or without one, removes those that match. `unknown` replaces the predicted
/// change.
pub(super) fn set(
    context: &VerbContext<'_>,
    path: &str,
    line: Option<String>,
    pattern: Option<String>,
    unknown: Option<Change>,
) -> PlanResult<Work> {
    let found = file::editable(context, path)?;
    if let Some(target) = &found.target {
        return refuse(
            format!("{} on `{}` is a symbolic link", quoted(path), context.call.host),
            format!("name the file that it leads to: {}", quoted(target)),
        );
    }
    let is_absent = found.kind == FileKind::Absent;
    let old = found.content.as_deref().or(is_absent.then_some(""));
    let new = if is_absent {
        Some(with_line("", line.as_deref(), pattern.as_deref()))
    } else {
        found.with_line(line.as_deref(), pattern.as_deref())
    };
    let change = match old.zip(new) {
        None => Change::Unknown {
            why: "the file is secret, too large to compare, or not text".to_owned(),
        },
        Some((old, new)) if old == new && line.is_none() => unchanged("it has no such line"),
        Some((old, new)) if old == new => unchanged("it has the line"),
        Some((old, new)) => {
            let host = context.call.host;
            let excerpt = context.edited_files.excerpt(host, path, old, &new);
            let (before, after) = excerpt.map_or((old, &*new), |part| (part.old, part.new));
            let summary = match before.lines().count().checked_sub(after.lines().count()) {
                _ if is_absent => "absent -> one line".to_owned(),
                None => "one line added".to_owned(),
                Some(0) => "one line replaced".to_owned(),
                Some(1) => "one line removed".to_owned(),
                Some(count) => format!("{count} lines removed"),
            };
            shown_files::line_diff(path, &found, &new, line.as_deref(), excerpt)
                .into_change(summary)
        }
    };
    let mut work = Work::default();
    let mut undo = host_files::restore_previous(path);
    let dir = paths::parent(path);
    let access = host_files::root_access(0o755);
    match host_files::create_missing_directory(context.facts, dir, access)
        .filter(|_| is_absent && line.is_some())
    {
        // If a package brings the directory, it keeps its mode. Otherwise the edit creates it.
        Some(created) if unknown.is_some() => undo.extend(created.undo),
        created => work.actions.extend(created),
    }
    let edit = ActionDraft {
        summary: match &line {
            Some(line) => format!("set {} in {path}", quoted(line)),
            None => format!(
                "remove lines matching {} from {path}",
                quoted(pattern.as_deref().unwrap_or_default())
            ),
        },
        action: Action::Line {
            path: path.to_owned(),
            line,
            pattern,
            access: file::access(&context.call, 0o644)?,
        },
        change: unknown.unwrap_or(change),
        undo,
    };
    work.actions.extend(file::with_reload(path, edit));
    Ok(work)
}
