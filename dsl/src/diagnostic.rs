//! Errors and warnings about a runbook: the problem, its position, and how to fix it.

use std::fmt;
use std::sync::Arc;

use miette::{LabeledSpan, MietteError, MietteSpanContents, SourceCode, SourceSpan, SpanContents};

use crate::checked::SourceText;
use crate::codes::{Code, Severity};
use crate::span::Span;

/// The source texts of a runbook. Its diagnostics share them.
type Sources = Arc<Vec<SourceText>>;

/// An error or a warning.
#[derive(Clone, Debug)]
pub struct Diagnostic {
    code: Code,
    message: String,
    labels: Vec<Label>,
    help: Option<String>,
    replacement: Option<String>,
    source: Option<SourceRef>,
    /// Labels in other source files, each shown separately.
    related: Vec<RelatedLabel>,
}

/// A position with a note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    pub span: Span,
    /// Shown below the position.
    pub text: String,
}

impl Diagnostic {
    pub(crate) fn new(code: Code, message: impl Into<String>, span: Span) -> Self {
        Self {
            code,
            message: message.into(),
            labels: vec![Label { span, text: "here".to_owned() }],
            help: None,
            replacement: None,
            source: None,
            related: Vec::new(),
        }
    }

    /// Sets the text of the first label.
    pub(crate) fn label(mut self, text: impl Into<String>) -> Self {
        if let Some(first) = self.labels.first_mut() {
            first.text = text.into();
        }
        self
    }

    /// Adds a label.
    pub(crate) fn with_label(mut self, span: Span, text: impl Into<String>) -> Self {
        self.labels.push(Label { span, text: text.into() });
        self
    }

    /// Adds a label to an existing diagnostic.
    pub(crate) fn add_label(&mut self, span: Span, text: impl Into<String>) {
        self.labels.push(Label { span, text: text.into() });
    }

    pub(crate) fn help(mut self, text: impl Into<String>) -> Self {
        self.help = Some(text.into());
        self
    }

    pub(crate) fn maybe_help(mut self, text: Option<String>) -> Self {
        self.help = text.or(self.help);
        self
    }

    pub(crate) fn replace_with(mut self, text: Option<&str>) -> Self {
        self.replacement = text.map(str::to_owned);
        self
    }

    /// If a known word is similar to the one at the problem's position, suggests it instead of any
    /// other help.
    pub(crate) fn suggest<'a>(self, word: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        let near = crate::suggest::nearest(word, known);
        self.maybe_help(near.map(crate::suggest::question)).replace_with(near)
    }

    /// Sets the source text of all labels.
    pub(crate) fn in_source(mut self, source: usize) -> Self {
        for label in &mut self.labels {
            label.span.source = source;
        }
        self
    }

    fn with_sources(mut self, sources: &Sources) -> Self {
        let named = |index: usize| {
            (index < sources.len()).then(|| SourceRef { sources: Arc::clone(sources), index })
        };
        let shown = self.span().source;
        self.source = named(shown);
        let others = self.labels.iter().filter(|l| l.span.source != shown);
        self.related = others
            .filter_map(|label| {
                Some(RelatedLabel { source: named(label.span.source)?, label: label.clone() })
            })
            .collect();
        self
    }

    pub fn code(&self) -> Code {
        self.code
    }

    /// One sentence; lower case, no period.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The first label is the position of the problem.
    pub fn labels(&self) -> &[Label] {
        &self.labels
    }

    /// How to fix it.
    pub fn help_text(&self) -> Option<&str> {
        self.help.as_deref()
    }

    /// What was probably meant at the problem's position.
    pub fn replacement(&self) -> Option<&str> {
        self.replacement.as_deref()
    }

    pub fn severity(&self) -> Severity {
        self.code.entry().severity
    }

    /// Position of the problem.
    pub fn span(&self) -> Span {
        self.labels.first().map(|l| l.span).unwrap_or_default()
    }

    /// Name of the file that a label points to.
    pub fn file_of(&self, label: &Label) -> Option<&str> {
        let sources = &self.source.as_ref()?.sources;
        sources.get(label.span.source).map(|s| s.name.as_str())
    }
}

/// Converts a byte offset to line and column. Both count from 1; columns are in characters.
pub fn line_column(text: &str, offset: usize) -> (usize, usize) {
    let mut end = offset.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    let before = &text[..end];
    let line_start = before.rfind('\n').map_or(0, |i| i + 1);
    let line = before.bytes().filter(|b| *b == b'\n').count() + 1;
    (line, before[line_start..].chars().count() + 1)
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Diagnostic {}

impl miette::Diagnostic for Diagnostic {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new(self.code.as_str()))
    }

    fn severity(&self) -> Option<miette::Severity> {
        Some(match self.code.entry().severity {
            Severity::Error => miette::Severity::Error,
            Severity::Warning => miette::Severity::Warning,
        })
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.help.as_ref().map(|h| Box::new(h) as Box<dyn fmt::Display + 'a>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        self.source.as_ref().map(|s| s as &dyn SourceCode)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let shown = self.span().source;
        // miette shows one source per report; labels in other files become related reports.
        let here = self.labels.iter().filter(move |l| l.span.source == shown);
        let labels = here.enumerate().map(|(i, l)| {
            let range = (l.span.start, l.span.end.saturating_sub(l.span.start));
            if i == 0 {
                LabeledSpan::new_primary_with_span(Some(l.text.clone()), range)
            } else {
                LabeledSpan::new_with_span(Some(l.text.clone()), range)
            }
        });
        Some(Box::new(labels))
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn miette::Diagnostic> + 'a>> {
        if self.related.is_empty() {
            return None;
        }
        let others = self.related.iter().map(|e| e as &dyn miette::Diagnostic);
        Some(Box::new(others))
    }
}

/// A label in another file.
#[derive(Clone, Debug)]
struct RelatedLabel {
    source: SourceRef,
    label: Label,
}

impl fmt::Display for RelatedLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.label.text)
    }
}

impl std::error::Error for RelatedLabel {}

impl miette::Diagnostic for RelatedLabel {
    fn severity(&self) -> Option<miette::Severity> {
        Some(miette::Severity::Advice)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.source)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let Span { start, end, .. } = self.label.span;
        let range = (start, end.saturating_sub(start));
        let label = LabeledSpan::new_primary_with_span(None, range);
        Some(Box::new(std::iter::once(label)))
    }
}

/// Maximum number of diagnostics per check: a file that isn't a runbook has an error on every line.
const MAX_SHOWN: usize = 100;

/// Sorts diagnostics by position and attaches the source texts, so that they can be shown. `check`
/// does this itself. Callers of `parse` and `format` must do it, because only they know the file's
/// name.
pub fn attach_sources(
    mut problems: Vec<Diagnostic>,
    mut sources: Vec<SourceText>,
) -> Vec<Diagnostic> {
    if problems.is_empty() {
        return problems;
    }
    for source in &mut sources {
        source.text = displayable(&source.text);
    }
    let sources = Arc::new(sources);
    problems.sort_by_key(|d| (d.span().source, d.span().start));
    if problems.len() > MAX_SHOWN {
        let hidden = problems.len() - MAX_SHOWN;
        let next = problems.swap_remove(MAX_SHOWN);
        problems.truncate(MAX_SHOWN);
        let message = format!("and {hidden} more problems from here on");
        problems.push(Diagnostic::new(next.code, message, next.span()).label("not shown"));
    }
    problems.into_iter().map(|d| d.with_sources(&sources)).collect()
}

/// Makes text safe for a terminal: replaces control and invisible characters with question marks.
/// Byte offsets stay the same.
fn displayable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if crate::parse::is_hidden(c) {
            out.extend(std::iter::repeat_n('?', c.len_utf8()));
        } else {
            out.push(c);
        }
    }
    out
}

/// One of the source texts. Columns count characters; miette's own sources count bytes.
#[derive(Clone, Debug)]
struct SourceRef {
    sources: Sources,
    index: usize,
}

impl SourceRef {
    fn text(&self) -> &SourceText {
        // INVARIANT: only `with_sources` creates this, and it checks the index.
        &self.sources[self.index]
    }
}

impl SourceCode for SourceRef {
    fn read_span<'a>(
        &'a self,
        span: &SourceSpan,
        before: usize,
        after: usize,
    ) -> Result<Box<dyn SpanContents<'a> + 'a>, MietteError> {
        let source = self.text();
        let found = source.text.read_span(span, before, after)?;
        let start = found.span().offset();
        // Without context lines, miette starts at the span itself and needs its column.
        let column = line_column(&source.text, start).1 - 1;
        Ok(Box::new(MietteSpanContents::new_named(
            source.name.clone(),
            found.data(),
            *found.span(),
            found.line(),
            column,
            found.line_count(),
        )))
    }
}
