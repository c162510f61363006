//! Error messages for invalid syntax. An invalid line is parsed again on its own, to find the exact
//! position and what was expected there.

use pest::Parser;
use pest::error::{Error, ErrorVariant, InputLocation};

use super::{Grammar, Rule, rule_names, slips};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Span;

/// Where a line is, and therefore what it can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LineKind {
    /// In a runbook, a procedure or an outage.
    Item,
    /// In a step.
    Step,
    /// In an `undo`, or in a step's loop.
    Verb,
    /// In a test.
    Test,
}

/// Words that can start a line of a runbook.
pub(crate) const ITEM_WORDS: &[&str] = &[
    "about",
    "edition",
    "param",
    "target",
    "let",
    "done",
    "require",
    "warn",
    "step",
    "outage",
    "for",
    "confirm",
    "irreversible",
    "ensure",
    "on",
];

/// Words that start a line of a runbook unless they are a procedure's name.
const UNRESERVED_WORDS: [&str; 3] = ["run", "then", "finally"];

/// Words that can start a line at the top level of a file.
const TOP_WORDS: [&str; 6] = ["runbook", "import", "procedure", "guard", "edition", "test"];

/// Words that can start a line of a test.
const TEST_WORDS: [&str; 3] = ["given", "when", "expect"];

/// Whether a text starts like a top-level line.
pub(super) fn starts_top_level(text: &str) -> bool {
    TOP_WORDS.contains(&first_word(text))
}

/// The error for an invalid line at the top level of a file.
pub(super) fn invalid_top_level(text: &str, span: Span) -> Diagnostic {
    let word = first_word(text);
    if let Some(slip) = slips::else_block(text, span.start) {
        return slip;
    }
    match word {
        "runbook" => return missing_block(text, span, Rule::only_runbook_head),
        "procedure" => return missing_block(text, span, Rule::only_procedure_head),
        "test" => return missing_block(text, span, Rule::only_test_head),
        "import" | "edition" | "guard" => {
            if let Err(error) = Grammar::parse(Rule::only_top, text) {
                return from_pest(&error, text, span.start);
            }
        }
        _ => {}
    }
    let inside = (ITEM_WORDS.contains(&word)).then(|| {
        format!("`{word}` belongs in a runbook, `runbook NAME {{ ... }}`, or in a procedure")
    });
    Diagnostic::new(
        Code::NoRunbook,
        format!("expected `runbook NAME {{`, found `{}`", shorten(word)),
        Span { end: span.start + word.len(), ..span },
    )
    .label("not a runbook")
    .suggest(word, TOP_WORDS)
    .maybe_help(inside)
}

/// The error for a head without a block.
fn missing_block(text: &str, span: Span, rule: Rule) -> Diagnostic {
    if Grammar::parse(rule, text.trim_end()).is_err() {
        return invalid_head(text, span, rule);
    }
    Diagnostic::new(Code::Syntax, "this needs a block", span)
        .label("expected `{` after this")
        .help("put its lines in braces: `{ ... }`")
}

pub(super) fn invalid_line(text: &str, span: Span, kind: LineKind) -> Diagnostic {
    if let Some(slip) = slips::of_line(text, span, kind) {
        return slip;
    }
    let rule = match kind {
        LineKind::Item => Rule::only_item,
        LineKind::Step | LineKind::Verb => Rule::only_statement,
        LineKind::Test => Rule::only_test_line,
    };
    let word = first_word(text);
    let is_call = text.trim_start()[word.len()..].starts_with('(');
    if kind == LineKind::Item
        && !ITEM_WORDS.contains(&word)
        && !UNRESERVED_WORDS.contains(&word)
        && !word.is_empty()
        && !is_call
    {
        return unknown_statement(word, span);
    }
    if kind == LineKind::Test && !TEST_WORDS.contains(&word) && !word.is_empty() {
        return unknown_test_line(word, span);
    }
    match Grammar::parse(rule, text) {
        Err(error) => from_pest(&error, text, span.start),
        // The line is valid by itself, so it's a kind of line that isn't allowed here.
        Ok(_) => Diagnostic::new(Code::Syntax, "this isn't allowed here", span)
            .label("not a verb")
            .help("`undo` can contain only verbs"),
    }
}

fn unknown_statement(word: &str, span: Span) -> Diagnostic {
    let word_span = Span { end: span.start + word.len(), ..span };
    let found = Diagnostic::new(
        Code::UnknownStatement,
        format!("a line of a runbook can't start with `{}`", shorten(word)),
        word_span,
    )
    .label("unknown here");
    if matches!(word, "import" | "procedure" | "guard" | "test") {
        return found.help("write it at the top level of the file, outside the runbook's braces");
    }
    if crate::catalogue::Verb::parse(word).is_some() {
        return found.help(format!(
            "`{word}` is a verb: put it in a step, `step \"...\" on members parallel {{ {word} ... }}`"
        ));
    }
    found.help(
            "lines start with `about`, `edition`, `param`, `target`, `let`, `done when`, `require`, `warn`, `step`, `outage`, `for`, `run`, `then run`, `finally`, `confirm`, `irreversible`, `ensure` or `on failure`",
    ).suggest(word, ITEM_WORDS.iter().copied().chain(UNRESERVED_WORDS))
}

fn unknown_test_line(word: &str, span: Span) -> Diagnostic {
    Diagnostic::new(
        Code::UnknownStatement,
        format!("a line of a test can't start with `{}`", shorten(word)),
        Span { end: span.start + word.len(), ..span },
    )
    .label("unknown here")
    .help("lines start with `given`, `when` or `expect`; see `runbook explain test`")
    .suggest(word, TEST_WORDS)
}

pub(super) fn invalid_head(text: &str, span: Span, rule: Rule) -> Diagnostic {
    if let Some(slip) = slips::quotes_in_braces(text, span.start) {
        return slip;
    }
    match Grammar::parse(rule, text.trim_end()) {
        Err(error) => from_pest_before(&error, text.trim_end(), span.start, "`{`"),
        Ok(_) => {
            Diagnostic::new(Code::Syntax, "this block can't be parsed", span).label("in this block")
        }
    }
}

/// Converts an error of the parser. `text` starts at byte `offset` of the source.
pub(super) fn from_pest(error: &Error<Rule>, text: &str, offset: usize) -> Diagnostic {
    from_pest_before(error, text, offset, "the end of the line")
}

/// Like [`from_pest`], for text that is followed by `end`.
pub(super) fn from_pest_before(
    error: &Error<Rule>,
    text: &str,
    offset: usize,
    end: &'static str,
) -> Diagnostic {
    let at = match error.location {
        InputLocation::Pos(p) => p,
        InputLocation::Span((s, _)) => s,
    };
    let at = skip_blanks(text, at.min(text.len()));
    let found = first_token(&text[at..]);
    let (start, stop) = if found.is_empty() {
        // Nothing there: point to the end of the line's text.
        let end = text[..at].trim_end_matches([' ', '\t', '\r']).len();
        (end, end)
    } else {
        (at, at + found.len())
    };
    let span = Span { source: 0, start: offset + start, end: offset + stop };
    if matches!(&error.variant, ErrorVariant::CustomError { .. }) {
        return Diagnostic::new(Code::TooDeep, "this is nested too deeply", span).label("here");
    }
    let wanted = expected_words(error, end);
    let what = if found.is_empty() { end.to_owned() } else { format!("`{}`", shorten(found)) };
    let message = match join_words(&wanted) {
        Some(wanted) => format!("expected {wanted}, found {what}"),
        None => format!("{what} isn't allowed here"),
    };
    let label = match wanted.as_slice() {
        [one] => format!("expected {one}"),
        _ if found.is_empty() => "something is missing here".to_owned(),
        _ => "not expected here".to_owned(),
    };
    let words = wanted
        .iter()
        .filter(|_| found.starts_with(char::is_alphanumeric))
        .filter_map(|w| w.strip_prefix('`')?.strip_suffix('`'));
    Diagnostic::new(Code::Syntax, message, span)
        .label(label)
        .suggest(found, words)
        .maybe_help(help(text, at, found))
}

fn expected_words(error: &Error<Rule>, end: &'static str) -> Vec<&'static str> {
    let ErrorVariant::ParsingError { positives, .. } = &error.variant else {
        return Vec::new();
    };
    let mut wanted: Vec<&'static str> = Vec::new();
    for word in positives.iter().filter_map(|r| rule_names::describe(*r)) {
        let word = if word == rule_names::LINE_END { end } else { word };
        if !wanted.contains(&word) {
            wanted.push(word);
        }
    }
    // An operator could follow any value; listing it would hide what is really missing.
    if wanted.len() > 1 {
        wanted.retain(|w| {
            !matches!(
                *w,
                "an operator"
                    | "`(` with arguments"
                    | "`and`"
                    | "`or`"
                    | "`union`"
                    | "`except`"
                    | "`not`"
            )
        });
    }
    wanted
}

fn join_words(wanted: &[&str]) -> Option<String> {
    match wanted {
        [] => None,
        [one] => Some((*one).to_owned()),
        [init @ .., last] if wanted.len() <= 8 => Some(format!("{} or {last}", init.join(", "))),
        _ => Some(format!("one of {}, ...", wanted[..6].join(", "))),
    }
}

fn help(text: &str, at: usize, found: &str) -> Option<String> {
    let before = text[..at].trim_end();
    if found.starts_with('-') {
        return Some("put a space on both sides of a minus sign: `a - b`".to_owned());
    }
    let line = before.rsplit('\n').next().unwrap_or_default();
    if let Some(help) = slips::help_for_token(line, found) {
        return Some(help.to_owned());
    }
    if found == "=" && line.starts_with("guard ") && !line.contains('(') {
        return Some(
            "a guard needs parentheses, even without parameters: `guard NAME() = ...`".to_owned(),
        );
    }
    if found == "="
        && before.ends_with(|c: char| c.is_alphanumeric() || matches!(c, ')' | '"' | '_'))
    {
        return Some(
            "use `==` to compare; `=` only sets the value of a `param`, `target` or `let`"
                .to_owned(),
        );
    }
    if line == "then" {
        return Some(
            "steps already run in order; `then run \"FILE.etcdrb\"` plans another runbook after this one has finished".to_owned(),
        );
    }
    if matches!(line, "run" | "then run") && found.starts_with(char::is_alphabetic) {
        return Some(format!("write `{line} \"{found}.etcdrb\"`"));
    }
    if found == "if" {
        return Some("write `when CONDITION`".to_owned());
    }
    if found == "on"
        && line.starts_with("let ")
        && text[at..].split_whitespace().nth(1) == Some("here")
    {
        return Some(
            "a let is read on the hosts; for a value of the control node, use `shell \"...\" gives NAME` in a step `on here`".to_owned(),
        );
    }
    if found == ";" {
        return Some("remove it, and write each statement on its own line".to_owned());
    }
    if found == "'" || found.starts_with('\'') {
        return Some("use double quotation marks for text".to_owned());
    }
    if found == "&&" || found == "||" || found == "!" {
        return Some("write `and`, `or`, `not`".to_owned());
    }
    None
}

fn skip_blanks(text: &str, at: usize) -> usize {
    let rest = &text[at..];
    at + rest.len() - rest.trim_start_matches([' ', '\t', '\r']).len()
}

/// The first token of a text; empty at the end of a line.
fn first_token(text: &str) -> &str {
    let Some(first) = text.chars().next() else {
        return "";
    };
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
    match first {
        '\n' | '#' => "",
        '"' => {
            let end = text[1..].find(['"', '\n']).map_or(text.len(), |n| n + 2);
            &text[..end.min(text.len())]
        }
        '&' | '|' | '=' => {
            let end = text.find(|c| c != first).unwrap_or(text.len());
            &text[..end]
        }
        c if is_word(c) => {
            let end = text.find(|c| !is_word(c)).unwrap_or(text.len());
            &text[..end]
        }
        c => &text[..c.len_utf8()],
    }
}

pub(super) fn first_word(text: &str) -> &str {
    first_token(text.trim_start())
}

/// Shortens text for a message.
fn shorten(text: &str) -> String {
    let line: String = text.chars().take_while(|c| *c != '\n').collect();
    if line.chars().count() > 40 {
        let cut: String = line.chars().take(37).collect();
        format!("{cut}...")
    } else {
        line
    }
}
