//! Keeps the values in `--given` out of errors and plans. They may be secrets, and both get posted.
//!
//! This works on the text, because a line with a mistake has no syntax tree.

use crate::check::checker::Given;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;

const PREFIX: &str = "  given ";

impl Given<'_> {
    /// Valid `given` lines, as a plan may show them.
    pub fn without_values(lines: &[String]) -> Vec<String> {
        let mut quotes = Quotes::default();
        let shown = |line: &str| match value_start(&quotes.mask(line)) {
            None => Some(line.to_owned()),
            Some(0) => None,
            Some(at) if line[..at].ends_with("prints") => {
                Some(format!("{} the given text", &line[..at]))
            }
            Some(at) => Some(format!("{} is set", line[..at].trim_end_matches('=').trim())),
        };
        lines.iter().flat_map(|text| text.lines()).filter_map(shown).collect()
    }
}

/// Masks the values and strings in the source with this index, and rewords the problems that quote a
/// value. All positions stay the same.
pub(super) fn hide_values(source: usize, text: &mut String, problems: &mut [Diagnostic]) {
    let mut quotes = Quotes::default();
    let mut masked = String::new();
    for line in text.split_terminator('\n') {
        if let Some(line) = line.strip_prefix(PREFIX) {
            let public = quotes.mask(line);
            let value = value_start(&public).map_or("", |at| line[at..].trim_start());
            masked += PREFIX;
            masked += &public[..line.len() - value.len()];
            let start = masked.len();
            masked += &"*".repeat(value.len());
            for problem in &mut *problems {
                let span = problem.span();
                let is_here =
                    span.source == source && span.start <= masked.len() && span.end >= start;
                // The hosts after `on` follow the value, but are no part of it.
                if is_here && problem.code() != Code::UnknownHost && is_quoted(value, problem) {
                    *problem = Diagnostic::new(problem.code(), "this value isn't valid here", span).help(
                        "it isn't shown, because it may be a secret. Write text as `= \"TEXT\"`, with `\\` before each quote or backslash in it, and with each brace doubled",
                    );
                }
            }
        } else {
            masked += line;
        }
        masked.push('\n');
    }
    *text = masked;
}

/// Whether the problem repeats any part of the value.
fn is_quoted(value: &str, problem: &Diagnostic) -> bool {
    fn words(text: &str) -> impl Iterator<Item = &str> {
        text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())
    }
    let labels = problem.labels().iter().map(|label| label.text.as_str());
    let mut texts = labels.chain([problem.message()]).chain(problem.help_text());
    texts.any(|text| {
        let mut quoted = text.split('`').skip(1).step_by(2);
        quoted.any(|part| !part.is_empty() && value.contains(part))
            || words(value).any(|word| words(text).any(|other| other == word))
    })
}

/// Where the line's value begins. The line's strings have to be masked.
fn value_start(line: &str) -> Option<usize> {
    let fact = line.trim_start().trim_start_matches("given ").trim_start();
    let (kind, rest) = fact.split_once(char::is_whitespace).unwrap_or((fact, ""));
    match kind {
        // The line continues a string.
        _ if fact.starts_with('*') => Some(0),
        "member.db_size" | "member.db_size_in_use" | "member.quota" | "member.alarm" => None,
        "param" | "var" => {
            let is_of_name = |c: char| c.is_alphanumeric() || "_-".contains(c);
            let rest = rest.trim_start().trim_start_matches(is_of_name).trim_start();
            Some(line.len() - rest.strip_prefix('=').unwrap_or(rest).len())
        }
        _ => ["=", ":", " prints"]
            .iter()
            .filter_map(|sign| Some(line.find(sign)? + sign.len()))
            .min(),
    }
}

/// Follows double quotes from line to line.
#[derive(Default)]
struct Quotes {
    is_open: bool,
}

impl Quotes {
    /// Replaces each byte within quotes with `*`.
    fn mask(&mut self, line: &str) -> String {
        let continues_string = self.is_open;
        let mut is_escaped = false;
        let mut masked = String::new();
        for c in line.chars() {
            let is_quote = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            self.is_open ^= is_quote;
            // After a forgotten quote, what looks like the end of a string is the start of the next.
            if continues_string || (self.is_open && !is_quote) {
                masked += &"*".repeat(c.len_utf8());
            } else {
                masked.push(c);
            }
        }
        masked
    }
}
