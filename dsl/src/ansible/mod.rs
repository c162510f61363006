//! Recognizes Ansible's way of saying things, and shows the matching lines of a runbook.
//!
//! The grammar knows nothing about Ansible. Errors that it causes are replaced afterwards.

mod habits;
mod jinja;

pub(crate) use habits::habit;
pub use habits::{HABITS, Habit, PLAYBOOK, VARIABLES};
pub(crate) use jinja::jinja_in_text;

use crate::catalogue::{Place, Verb};
use crate::check::Loader;
use crate::checked::SourceText;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Span;

pub(crate) fn explain_habits(
    problems: Vec<Diagnostic>,
    sources: &[SourceText],
    loader: &dyn Loader,
) -> Vec<Diagnostic> {
    if let Some(playbook) = sources.first().and_then(|source| explain_playbook(&source.text)) {
        return playbook;
    }
    let mut explained = Vec::new();
    // What the last habit includes, such as the arguments below a module.
    let mut covered = Span::default();
    for problem in problems {
        let span = problem.span();
        if span.source == covered.source && covered.bytes().contains(&span.start) {
            continue;
        }
        let source = sources.get(span.source);
        if let Some(job) =
            source.and_then(|source| crate::jobs::explain_line(&problem, source, loader))
        {
            explained.push(job);
            continue;
        }
        let text = source.map_or("", |source| &source.text);
        let is_syntax =
            matches!(problem.code(), Code::Syntax | Code::UnknownStatement | Code::NoRunbook);
        let found = if is_syntax {
            explain_syntax(text, span).map(|(found, end)| {
                covered = Span { end, ..span };
                found.in_source(span.source)
            })
        } else {
            explain_unknown_word(text, &problem)
        };
        explained.push(found.unwrap_or(problem));
    }
    explained
}

/// If the text is a playbook: one error for that, and one for each kind of thing in it.
fn explain_playbook(text: &str) -> Option<Vec<Diagnostic>> {
    let is_content = |line: &Line<'_>| {
        !line.text.is_empty() && !line.text.starts_with('#') && line.text != "---"
    };
    let mut lines = lines_from(text, 0).filter(is_content).peekable();
    let first = lines.peek().filter(|line| line.is_list_item && line.key().is_some())?;
    let message = "this is an Ansible playbook, not a runbook";
    let mut found = vec![
        Diagnostic::new(Code::AnsibleHabit, message, span_of(first.start, first.text))
            .label("YAML")
            .help(PLAYBOOK.help()),
    ];
    let mut covered = 0;
    for line in lines {
        // Plays have names too, and `tasks` already shows a step.
        if line.start >= covered
            && line.key() != Some("name")
            && let Some((new, end)) = explain_key(text, &line)
        {
            covered = end;
            if found.iter().all(|known| known.help_text() != new.help_text()) {
                found.push(new);
            }
        }
    }
    Some(found)
}

/// Also returns where the habit ends.
fn explain_syntax(text: &str, span: Span) -> Option<(Diagnostic, usize)> {
    let (before, after) = text.split_at_checked(span.start)?;
    let line = lines_from(text, before.rfind('\n').map_or(0, |at| at + 1)).next()?;
    if let Some(found) = explain_key(text, &line) {
        return Some(found);
    }
    // `hostvars[name]`, `members | length`
    if let Some(word) = ["hostvars", "groups"]
        .into_iter()
        .find(|word| before.ends_with(word) && after.starts_with('['))
    {
        let name = span_of(span.start - word.len(), word);
        return Some((report(word, name, &habit(word)?), line.end()));
    }
    if let Some(rest) = after.strip_prefix('|').map(str::trim_start)
        && let filter = first_name(rest)
        && let Some(habit) = habit(&format!("| {filter}"))
    {
        let name = span_of(text.len() - rest.len(), filter);
        return Some((report(filter, name, &habit), line.end()));
    }
    // `when a == b`
    if let Some((head, condition)) = before.get(line.start..)?.rsplit_once(" when ")
        && !condition.contains(['(', '"'])
        && ["==", "!=", "<", ">"].iter().any(|operator| line.text[head.len()..].contains(operator))
    {
        let when = span_of(line.start + head.len() + 1, "when");
        return Some((report("when", when, &habit("when")?), line.end()));
    }
    let (start, word) = match after.chars().next()? {
        // `when:` in the middle of a line.
        ':' => {
            let start = before.trim_end_matches(is_name_char).len();
            (start, &before[start..])
        }
        // `apt name=chrony`
        '=' => (line.start, first_name(line.text)),
        // `become true`
        _ if Verb::parse(first_name(after)).is_none() => (span.start, first_name(after)),
        _ => return None,
    };
    // Elsewhere, these are ordinary names.
    let is_name = start != line.start && matches!(word, "name" | "hosts" | "item" | "fail");
    let habit = habit(word).filter(|_| !is_name)?;
    Some((report(word, span_of(start, word), &habit), line.end()))
}

/// Explains a line such as `apt:`. Also returns where the lines that belong to it end.
fn explain_key(text: &str, line: &Line<'_>) -> Option<(Diagnostic, usize)> {
    let key = line.key()?;
    let habit = habit(key)?;
    let has_tasks = matches!(
        key,
        "tasks" | "pre_tasks" | "post_tasks" | "handlers" | "block" | "rescue" | "always"
    );
    let below = lines_from(text, line.start).skip(1);
    let last = below.take_while(|below| !has_tasks && below.indent > line.indent).last();
    Some((report(key, span_of(line.start, key), &habit), last.as_ref().unwrap_or(line).end()))
}

fn explain_unknown_word(text: &str, problem: &Diagnostic) -> Option<Diagnostic> {
    let span = problem.span();
    let word = text.get(span.bytes())?;
    let habit = match problem.code() {
        Code::UnknownVerb => habit(word),
        Code::UnknownWord if word == "started" => {
            return Some(report(word, span, &habit(word)?).replace_with(Some("running")));
        }
        Code::UnknownWord if word == "state" => {
            let line = text[..span.start].lines().last()?;
            habit(first_name(line.trim_start()))
        }
        Code::UnknownWord | Code::ExtraArgument => habit(word).filter(|habit| {
            let is_option = habit.place == Place::StepOption;
            is_option
                || matches!(
                    habit.words,
                    ["loop" | "register" | "notify" | "when" | "become" | "daemon_reload", ..]
                )
        }),
        Code::UndefinedName | Code::TemplateUndefined => match variable(word) {
            Some(ours) => {
                let found = Diagnostic::new(
                    Code::AnsibleHabit,
                    format!("`{word}` is a variable of Ansible"),
                    span,
                );
                return Some(
                    found
                        .label("not defined here")
                        .help(format!("write `{ours}`"))
                        .replace_with(Some(ours)),
                );
            }
            None if word.starts_with("ansible_") => habit(word).or_else(|| habit("ansible_facts")),
            None if matches!(word, "hostvars" | "groups") => habit(word),
            None if problem.code() == Code::UndefinedName
                && matches!(word, "item" | "localhost") =>
            {
                habit(word)
            }
            None => None,
        },
        _ => None,
    }?;
    Some(report(word, span, &habit))
}

fn variable(name: &str) -> Option<&'static str> {
    VARIABLES.iter().find(|(theirs, _)| *theirs == name).map(|(_, ours)| *ours)
}

fn report(word: &str, span: Span, habit: &Habit) -> Diagnostic {
    Diagnostic::new(
        Code::AnsibleHabit,
        format!("a runbook doesn't use `{word}` as Ansible does"),
        span,
    )
    .label("Ansible's syntax")
    .help(habit.help())
}

/// A line, without its indentation and the dash of a YAML list.
struct Line<'a> {
    text: &'a str,
    start: usize,
    indent: usize,
    is_list_item: bool,
}

impl<'a> Line<'a> {
    fn key(&self) -> Option<&'a str> {
        let key = first_name(self.text);
        self.text[key.len()..].starts_with(':').then_some(key)
    }

    fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

fn lines_from(text: &str, mut offset: usize) -> impl Iterator<Item = Line<'_>> {
    text[offset..].split_inclusive('\n').map(move |whole| {
        let item = whole.trim_start().strip_prefix("- ");
        let rest = item.unwrap_or(whole).trim_start();
        offset += whole.len();
        Line {
            text: rest.trim_end(),
            start: offset - rest.len(),
            indent: whole.len() - rest.len(),
            is_list_item: item.is_some(),
        }
    })
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.')
}

fn first_name(text: &str) -> &str {
    text.split(|c| !is_name_char(c)).next().unwrap_or_default()
}

fn span_of(start: usize, text: &str) -> Span {
    Span { source: 0, start, end: start + text.len() }
}
