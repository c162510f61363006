//! Errors and warnings with their location in the text, and how miette renders them.

use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use miette::{
    Diagnostic, LabeledSpan, MietteError, MietteSpanContents, Severity, SourceCode, SourceSpan,
    SpanContents,
};

use runbook_text::invisible::is_invisible;

use crate::problem_kind::ProblemKind;
use crate::value::is_secret_name;

/// A text that was read, with the name that messages use for it.
pub struct InputText {
    name: String,
    text: String,
    /// It comes from a vault, so no part of it is ever shown.
    is_decrypted: bool,
    /// It has a secret that [`redact`] wouldn't find, so its lines aren't quoted.
    has_secret: AtomicBool,
    /// The secrets that it was searched for.
    searched: Mutex<HashSet<String>>,
    redacted: OnceLock<String>,
    line_starts: OnceLock<Vec<usize>>,
}

impl InputText {
    /// `name` is a path, or `SCRIPT --list`.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Arc<Self> {
        Self::of(name.into(), text.into(), false)
    }

    pub(crate) fn of(name: String, text: String, is_decrypted: bool) -> Arc<Self> {
        Arc::new(Self {
            name,
            text,
            is_decrypted,
            has_secret: AtomicBool::new(false),
            searched: Mutex::default(),
            redacted: OnceLock::new(),
            line_starts: OnceLock::new(),
        })
    }

    pub(crate) fn with_name(&self, name: String) -> Arc<Self> {
        Self::of(name, self.text.clone(), self.is_decrypted)
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text with control characters and passwords masked, so that it's safe to show. Byte
    /// positions are the same.
    fn redacted(&self) -> &str {
        self.redacted.get_or_init(|| redact(&self.text))
    }

    fn line_starts(&self) -> &[usize] {
        self.line_starts.get_or_init(|| {
            let ends =
                self.text.bytes().enumerate().filter(|(_, b)| *b == b'\n').map(|(i, _)| i + 1);
            std::iter::once(0).chain(ends).collect()
        })
    }

    /// Line and column, both from 1; columns count characters.
    fn line_column(&self, at: usize) -> (usize, usize) {
        let at = at.min(self.text.len());
        let starts = self.line_starts();
        let line = starts.partition_point(|s| *s <= at).max(1);
        let start = starts[line - 1];
        let column = self.text.get(start..at).map_or(0, |s| s.chars().count()) + 1;
        (line, column)
    }
}

impl fmt::Debug for InputText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InputText({})", self.name)
    }
}

impl SourceCode for InputText {
    fn read_span<'a>(
        &'a self,
        span: &SourceSpan,
        before: usize,
        after: usize,
    ) -> Result<Box<dyn SpanContents<'a> + 'a>, MietteError> {
        let contents = self.redacted().read_span(span, before, after)?;
        let named = MietteSpanContents::new_named(
            self.name.clone(),
            contents.data(),
            *contents.span(),
            contents.line(),
            contents.column(),
            contents.line_count(),
        );
        Ok(Box::new(named))
    }
}

/// Masks control characters and passwords without changing the number of bytes.
fn redact(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut secret_block: Option<usize> = None;
    for line in text.split_inclusive('\n') {
        let indent = line.len() - line.trim_start_matches(' ').len();
        let blank = line.trim().is_empty();
        if let Some(block_indent) = secret_block
            && (blank || indent > block_indent)
        {
            mask(line, &mut out);
            continue;
        }
        secret_block = None;
        let start = out.len();
        match line.bytes().all(|b| matches!(b, b' '..=b'~' | b'\n')) {
            true => out.push_str(line),
            false => out.extend(line.chars().map(mask_control)),
        }
        for value in secret_values(line) {
            if matches!(line[value.clone()].chars().next(), Some('|' | '>')) {
                secret_block = Some(indent);
            }
            let mut masked = String::new();
            mask(&line[value.clone()], &mut masked);
            out.replace_range(start + value.start..start + value.end, &masked);
        }
    }
    mask_private_keys(&mut out);
    out
}

/// Masks private keys in PEM format, whatever variable they are the value of.
fn mask_private_keys(text: &mut String) {
    const LABEL: &str = "PRIVATE KEY-----";
    let mut at = 0;
    while let Some(label) = text[at..].find(LABEL) {
        let start = at + label + LABEL.len();
        let end = text[start..].find("-----END").map_or(text.len(), |end| start + end);
        let mut masked = String::new();
        mask(&text[start..end], &mut masked);
        text.replace_range(start..end, &masked);
        at = text[end..].find(LABEL).map_or(text.len(), |label| end + label + LABEL.len());
    }
}

fn mask(text: &str, out: &mut String) {
    for c in text.chars() {
        if c == '\n' {
            out.push(c);
        } else {
            out.extend(std::iter::repeat_n('*', c.len_utf8()));
        }
    }
}

fn mask_control(c: char) -> char {
    match c {
        '\n' | '\t' => c,
        c if !c.is_control() && !is_invisible(c) => c,
        // Same number of bytes, so that positions stay correct.
        c => ['?', '·', '\u{FFFD}', '\u{1F6C7}'][c.len_utf8() - 1],
    }
}

/// Byte ranges of the values in `name=value` and `name: value` whose name looks like a password, and
/// of private keys.
fn secret_values(line: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut at = 0;
    while let Some(sep) = line[at..].find(['=', ':']).map(|i| i + at) {
        at = sep + 1;
        let before = line[..sep].trim_end().trim_end_matches(['"', '\'']);
        let name = &before[before
            .rfind(|c| !is_word(c))
            .map_or(0, |i| i + before[i..].chars().next().map_or(1, char::len_utf8))..];
        if name.is_empty() || !is_secret_name(name) {
            continue;
        }
        let start = sep
            + 1
            + (line[sep + 1..].len() - line[sep + 1..].trim_start_matches([' ', '\t']).len());
        let rest = &line[start..];
        let trimmed = rest.trim_end();
        let len = match rest.chars().next() {
            Some(q @ ('"' | '\'')) => rest[1..].find(q).map_or(trimmed.len(), |i| i + 2),
            Some(_)
                if line.as_bytes()[sep] == b'='
                    && start == sep + 1
                    && line[..sep].trim().contains(' ') =>
            {
                unquoted_len(rest)
            }
            _ => trimmed.len(),
        };
        if len > 0 {
            found.push(start..start + len);
            at = start + len;
        }
    }
    let private_keys = line.match_indices("AGE-SECRET-KEY-").map(|(start, _)| {
        let is_key = |c: char| c.is_ascii_alphanumeric() || c == '-';
        let end = line[start..].find(|c| !is_key(c));
        start..end.map_or(line.len(), |end| start + end)
    });
    found.extend(private_keys);
    found
}

/// The length up to the next `name=`: after an unquoted password, words without `=` are probably
/// part of it.
fn unquoted_len(text: &str) -> usize {
    let mut end = 0;
    for word in text.split_inclusive(char::is_whitespace) {
        if end > 0 && word.contains('=') {
            break;
        }
        end += word.len();
    }
    text[..end].trim_end().len()
}

/// A byte range of an input text.
#[derive(Clone)]
pub struct Location {
    input: Arc<InputText>,
    span: Range<usize>,
}

impl Location {
    /// The range is clamped to the text.
    pub fn new(input: &Arc<InputText>, span: Range<usize>) -> Self {
        let end = span.end.min(input.text.len());
        Self { input: Arc::clone(input), span: span.start.min(end)..end }
    }

    /// The input as a whole, for problems without a position.
    pub fn whole(input: &Arc<InputText>) -> Self {
        Self::new(input, 0..0)
    }

    /// An input that has no text, or whose text can't be shown.
    pub fn without_text(name: impl Into<String>) -> Self {
        Self::whole(&InputText::new(name, ""))
    }

    pub fn file(&self) -> &str {
        &self.input.name
    }

    /// The line, from 1.
    pub fn line(&self) -> usize {
        self.input.line_column(self.span.start).0
    }

    /// The column, from 1, in characters.
    pub fn column(&self) -> usize {
        self.input.line_column(self.span.start).1
    }

    /// Without text, such as the output of a script, it has no line.
    pub fn has_text(&self) -> bool {
        !self.input.text.is_empty()
    }

    pub(crate) fn is_decrypted(&self) -> bool {
        self.input.is_decrypted
    }

    /// Keeps messages from quoting this input.
    pub(crate) fn hide_all(&self) {
        self.input.has_secret.store(true, Ordering::Relaxed);
    }

    /// Keeps messages from quoting a secret in this input. Under a name such as `password`, it's
    /// usually masked anyway.
    pub(crate) fn hide(&self, secret: &str, has_secret_name: bool) {
        /// With a password for each of many hosts, searching would take long.
        const MAX_SEARCHES: usize = 100;
        let mut searched = self.input.searched.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = self.can_be_quoted() && searched.insert(secret.to_owned());
        let is_visible = || secret.len() >= 6 && self.input.redacted().contains(secret);
        if !has_secret_name || is_new && (searched.len() > MAX_SEARCHES || is_visible()) {
            self.hide_all();
        }
    }

    fn can_be_quoted(&self) -> bool {
        self.has_text() && !self.is_decrypted() && !self.input.has_secret.load(Ordering::Relaxed)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_text() {
            write!(f, "{}:{}:{}", self.file(), self.line(), self.column())
        } else {
            f.write_str(self.file())
        }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for Location {
    fn eq(&self, other: &Self) -> bool {
        self.input.name == other.input.name && self.span == other.span
    }
}

impl Eq for Location {}

/// An error or warning with its location.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    pub kind: Box<ProblemKind>,
    pub location: Location,
}

impl Problem {
    pub fn new(kind: ProblemKind, location: Location) -> Self {
        Self { kind: Box::new(kind), location }
    }

    /// For the errors of parsers, which may quote what they read.
    pub(crate) fn without_decrypted_text(self) -> Self {
        let kind = match self.kind.is_warning() {
            _ if !self.location.is_decrypted() => return self,
            true => {
                ProblemKind::Ignored { reason: "`ansible-vault view` shows the line".to_owned() }
            }
            false => ProblemKind::InVault,
        };
        Self::new(kind, self.location)
    }

    /// A warning that needs no more than a line, as that line.
    pub fn as_note(&self) -> Option<String> {
        self.kind.is_note().then(|| self.with_help())
    }

    /// The place, the message and the help in one line.
    pub(crate) fn with_help(&self) -> String {
        let help = self.kind.help().map(|help| format!("; {help}")).unwrap_or_default();
        format!("{}: {}{help}", self.location, self.kind)
    }

    /// The same as a warning, for something that the command can do without.
    pub(crate) fn into_warning(self) -> Self {
        if self.kind.is_warning() {
            return self;
        }
        Self::new(ProblemKind::Unused(self.kind), self.location)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let includes_path =
            matches!(*self.kind, ProblemKind::NotFound { .. } | ProblemKind::EmptyDirectory { .. });
        if self.location.can_be_quoted() || includes_path {
            fmt::Display::fmt(&self.kind, f)
        } else {
            write!(f, "{}: {}", self.location, self.kind)
        }
    }
}

impl std::error::Error for Problem {}

impl Diagnostic for Problem {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new(format!("runbook::inventory::{}", self.kind.code())))
    }

    fn severity(&self) -> Option<Severity> {
        Some(if self.kind.is_warning() { Severity::Warning } else { Severity::Error })
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.kind.help().map(|h| Box::new(h) as Box<dyn fmt::Display>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        self.location.can_be_quoted().then_some(&*self.location.input as &dyn SourceCode)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        if !self.location.can_be_quoted() {
            return None;
        }
        let label = self.kind.label();
        let span = LabeledSpan::new_with_span(label.map(str::to_owned), self.location.span.clone());
        Some(Box::new(std::iter::once(span)))
    }
}

/// All errors in an inventory: at least one.
#[derive(Clone, Debug, PartialEq)]
pub struct Errors(Vec<Problem>);

impl Errors {
    /// `Err` with the problems, or `Ok` if there are none.
    pub fn unless_empty<T>(problems: Vec<Problem>, ok: T) -> Result<T, Errors> {
        if problems.is_empty() { Ok(ok) } else { Err(Errors(without_duplicates(problems))) }
    }

    /// The problems, in file order.
    pub fn problems(&self) -> &[Problem] {
        &self.0
    }

    pub fn into_problems(self) -> Vec<Problem> {
        self.0
    }
}

impl From<Problem> for Errors {
    fn from(problem: Problem) -> Self {
        Errors(vec![problem])
    }
}

impl fmt::Display for Errors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [one] => write!(f, "the inventory has an error at {}", one.location),
            many => write!(f, "the inventory has {} errors", many.len()),
        }
    }
}

impl std::error::Error for Errors {}

impl Diagnostic for Errors {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new("runbook::inventory"))
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn Diagnostic> + 'a>> {
        Some(Box::new(self.0.iter().map(|p| p as &dyn Diagnostic)))
    }
}

/// A problem with a group's variable is reported once, not once per host.
pub(crate) fn without_duplicates(problems: Vec<Problem>) -> Vec<Problem> {
    let mut seen = HashSet::new();
    problems
        .into_iter()
        .filter(|p| {
            seen.insert((p.kind.to_string(), p.location.file().to_owned(), p.location.span.start))
        })
        .collect()
}
