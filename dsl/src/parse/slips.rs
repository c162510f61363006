//! Errors for what authors write out of habit from other languages. The parser's own error would only
//! name the token at which it gave up, which says little about the fix.

use super::syntax_errors::{LineKind, first_word};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Span;

const USE_WHEN: &str = "put the condition into a step's first line, as in `step \"...\" on members when CONDITION { ... }`; to decide on what a step has found or changed, end the runbook with `then run \"FILE.etcdrb\" when CONDITION`";

/// The error for an invalid line that is wrong as a whole. `span` is that of `text`.
pub(super) fn of_line(text: &str, span: Span, kind: LineKind) -> Option<Diagnostic> {
    let word = first_word(text);
    let rest = text.trim_start()[word.len()..].trim_start();
    let in_step = matches!(kind, LineKind::Step | LineKind::Verb);
    let assigns = rest.starts_with('=') && !rest.starts_with("==");

    let (message, help) = match word {
        _ if kind == LineKind::Test => return quotes_in_braces(text, span.start),
        "let" if in_step => ("a step can't have a `let`".to_owned(), how_to_name(first_word(rest))),
        _ if in_step && assigns => ("a step can't set a variable".to_owned(), how_to_name(word)),
        "param" | "target" if in_step => (
            format!("a step can't have a `{word}`"),
            "move it above the first step".to_owned(),
        ),
        "step" | "outage" if in_step => (
            "steps can't be nested".to_owned(),
            "close the outer step with `}` first; to repeat several steps for each host, put them into `for m in members { ... }`".to_owned(),
        ),
        "if" | "unless" if !assigns => (format!("runbooks have no `{word}` block"), USE_WHEN.to_owned()),
        "while" if !assigns => (
            "runbooks have no `while` loop".to_owned(),
            "to wait for something, write `ensure CONDITION within 5m`; to try a step again, add `retry 3 every 10s` to its first line".to_owned(),
        ),
        "/" if rest.starts_with(['/', '*']) => (
            "this isn't a comment".to_owned(),
            "begin each line of a comment with `#`".to_owned(),
        ),
        _ => return quotes_in_braces(text, span.start),
    };
    let end = span.start + word.len();
    let error = Diagnostic::new(Code::Syntax, message, Span { end, ..span });
    Some(error.label("not allowed here").help(help))
}

fn how_to_name(name: &str) -> String {
    format!(
        "to keep what a command prints during the run, write `shell \"...\" changes nothing gives {name}`, and use `{{{name}}}` in a later step; for a value from before the run, put `let {name} = ...` above the first step"
    )
}

/// The error for `} else {`, which keeps the whole runbook from being parsed.
pub(super) fn else_block(text: &str, offset: usize) -> Option<Diagnostic> {
    let start = offset + text.find("} else {")? + "} ".len();
    let span = Span { source: 0, start, end: start + "else".len() };
    let help = "write a second step, with the opposite condition in its first line: `when not (CONDITION)`";
    let error = Diagnostic::new(Code::Syntax, "runbooks have no `else` block", span);
    Some(error.label("not allowed here").help(help))
}

/// The error for `"{key("/a")}"` in the first line of `text`, which starts at byte `offset` of the
/// source. The inner quotation mark ends the text, so the parser sees nonsense after it.
pub(super) fn quotes_in_braces(text: &str, offset: usize) -> Option<Diagnostic> {
    let line = text.lines().next()?;
    let mut chars = line.char_indices().peekable();
    let mut in_text = false;
    let mut brace = None;
    while let Some((at, c)) = chars.next() {
        match (c, brace) {
            ('"', Some(open)) => return quoted_expression(line, open, at, offset),
            ('"', None) => in_text = !in_text,
            ('\\', _) => drop(chars.next()),
            ('{', None) if in_text && chars.next_if(|(_, c)| *c == '{').is_none() => {
                brace = Some(at)
            }
            ('}', _) => brace = None,
            _ => {}
        }
    }
    None
}

/// `open` is the position of the brace in `line`, and `quote` that of the quotation mark after it.
fn quoted_expression(line: &str, open: usize, quote: usize, offset: usize) -> Option<Diagnostic> {
    let close = quote + line[quote..].find('}')?;
    let inside = &line[open + 1..close];
    // Otherwise, the text does end there, and its brace isn't closed.
    if inside.matches('"').count() % 2 == 1 || !line[close..].contains('"') {
        return None;
    }
    let span = Span { source: 0, start: offset + open, end: offset + close + 1 };
    let message = "an expression in braces can't contain quotation marks";
    let help = without_quotes(inside);
    Some(
        Diagnostic::new(Code::BadText, message, span)
            .label("the first one ends the text")
            .help(help),
    )
}

/// How to write this expression in braces. A `let` for all of it would keep the value from before the
/// run, so only its texts get names, unless one of them is a shell command.
fn without_quotes(expression: &str) -> String {
    if expression.contains("output(") {
        return format!(
            "for its value before the run, put `let NAME = {expression}` above the first step, and write `{{NAME}}` here; for its value during the run, let an earlier step run the command with `gives NAME`"
        );
    }
    let may_be_unset = ["key(", "setting("].iter().any(|name| expression.starts_with(name));
    let fallback = if may_be_unset && expression.ends_with(')') { " or \"unset\"" } else { "" };

    let mut lets = Vec::new();
    let mut named = String::new();
    for (at, part) in format!("{expression}{fallback}").split('"').enumerate() {
        if at % 2 == 0 {
            named += part;
        } else {
            let name = format!("text{}", lets.len() + 1);
            lets.push(format!("`let {name} = \"{part}\"`"));
            named += &name;
        }
    }
    format!("put {} above the step, and write `{{{named}}}` here", lets.join(" and "))
}

/// The help for an unexpected token. `line` is what comes before it.
pub(super) fn help_for_token(line: &str, found: &str) -> Option<&'static str> {
    let words: Vec<_> = line.split_whitespace().collect();
    Some(match (words.as_slice(), found) {
        (["step", ..], "" | "parallel" | "rolling" | "when")
            if line.ends_with('"') && !words.contains(&"on") =>
        {
            "say where it runs: `step \"...\" on members`, or `on here` for the control node"
        }
        (["param", _], "=" | "") => {
            "a parameter needs a type, as in `param NAME: string = \"default\"`"
        }
        (["let", _, "=", "shell"], _) => {
            "to read a value while planning, write `output(\"...\")`; during the run, write `shell \"...\" changes nothing gives NAME` in a step"
        }
        (["require" | "warn", ..], "within" | "timeout") => {
            "this line is checked once; to wait, write `ensure CONDITION within 1m`"
        }
        (["ensure", ..], "timeout" | "for") => "write `within`, as in `ensure CONDITION within 1m`",
        (["run", ..] | ["then", "run", ..], "with") => "write `with NAME = VALUE, OTHER = VALUE`",
        (["on", "failure"], "pause" | "rollback") => {
            "put it in braces: `on failure { pause }` or `on failure { rollback }`"
        }
        ([.., "retry", _], _) => "say how long to wait between attempts: `retry 3 every 10s`",
        (_, "%") if line.ends_with(|c: char| c.is_ascii_digit()) => {
            "multiply both sides instead, as in `100 * member.db_size < 80 * member.quota`"
        }
        ([.., last], "[") if *last != "in" && line.ends_with(char::is_alphanumeric) => {
            "there are no indexes: write `first(HOSTS)` for one host, `lookup(MAP, NAME)` for an entry of a map, or `for ITEM in LIST { ... }`"
        }
        _ => return None,
    })
}
