//! Renders errors and warnings. However large the input is, what is printed of it stays short.

use std::fmt::{self, Display};

use miette::{Diagnostic, LabeledSpan, Severity, SourceCode};

use crate::style::Style;
use crate::text::{join_commands, split_commands};

/// Bytes in a quoted line, or in a word of a message.
const LINE_LIMIT: usize = 1_000;
/// Bytes in a quote, a message or a help text.
const TEXT_LIMIT: usize = 16_000;

/// Lines break only at spaces, and never within a command of the help, so that paths, names and
/// commands can be copied.
pub fn render(diagnostic: &dyn Diagnostic, style: Style) -> String {
    let theme = match style.color {
        true => miette::GraphicalTheme::unicode(),
        false => miette::GraphicalTheme::unicode_nocolor(),
    };
    let handler = miette::GraphicalReportHandler::new_themed(theme)
        .with_width(style.width)
        .with_links(false)
        .with_break_words(false)
        .with_word_separator(textwrap::WordSeparator::AsciiSpace)
        .with_word_splitter(textwrap::WordSplitter::NoHyphenation);
    let short = Shortened::new(diagnostic, None);
    let mut out = String::new();
    match handler.render_report(&mut out, &short) {
        Ok(()) => split_commands(&out),
        Err(_) => format!("{short}\n"),
    }
}

/// Leaves out the middle: a message often ends with what is wrong.
fn cut(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let start = String::from_iter(text.chars().take(limit / 10));
    let end = text.char_indices().nth_back(limit / 10).map_or(0, |(at, _)| at);
    format!("{start}…{}", &text[end..])
}

fn shorten(text: impl Display) -> String {
    let text = cut(&text.to_string(), TEXT_LIMIT);
    text.split_inclusive([' ', '\n']).map(|word| cut(word, LINE_LIMIT)).collect()
}

/// `FILE:LINE:COLUMN`, if the lines around a label would bury the message.
fn place_if_too_long(source: &dyn SourceCode, label: &LabeledSpan) -> Option<String> {
    let quote = source.read_span(label.inner(), 1, 1).ok()?.data();
    let mut lines = quote.split(|byte| *byte == b'\n');
    if quote.len() <= TEXT_LIMIT && lines.all(|line| line.len() <= LINE_LIMIT) {
        return None;
    }
    Some(match source.read_span(label.inner(), 0, 0) {
        Ok(at) => {
            format!("{}:{}:{}", at.name().unwrap_or("the input"), at.line() + 1, at.column() + 1)
        }
        Err(_) => "the input".to_owned(),
    })
}

struct Shortened<'a> {
    whole: &'a dyn Diagnostic,
    message: String,
    labels: Vec<LabeledSpan>,
    related: Vec<Self>,
}

impl<'a> Shortened<'a> {
    fn new(whole: &'a dyn Diagnostic, inherited: Option<&'a dyn SourceCode>) -> Self {
        let source = whole.source_code().or(inherited);
        let mut message = shorten(whole);
        let mut labels = Vec::from_iter(whole.labels().into_iter().flatten());
        for label in &mut labels {
            label.set_label(label.label().map(shorten));
        }
        if let Some(place) = labels.iter().find_map(|label| place_if_too_long(source?, label)) {
            let notes =
                labels.iter().filter_map(LabeledSpan::label).map(|note| format!(" ({note})"));
            message = format!("{place}: {message}{}", String::from_iter(notes));
            labels.clear();
        }
        let related = whole.related().into_iter().flatten();
        Self {
            whole,
            message,
            labels,
            related: related.map(|other| Self::new(other, source)).collect(),
        }
    }
}

impl Display for Shortened<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl fmt::Debug for Shortened<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

impl std::error::Error for Shortened<'_> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.whole.source()
    }
}

impl Diagnostic for Shortened<'_> {
    fn code<'a>(&'a self) -> Option<Box<dyn Display + 'a>> {
        self.whole.code()
    }

    fn severity(&self) -> Option<Severity> {
        self.whole.severity()
    }

    fn help<'a>(&'a self) -> Option<Box<dyn Display + 'a>> {
        Some(Box::new(join_commands(&shorten(self.whole.help()?))))
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        self.whole.source_code()
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        Some(Box::new(self.labels.iter().cloned()))
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn Diagnostic> + 'a>> {
        Some(Box::new(self.related.iter().map(|other| other as &dyn Diagnostic)))
    }
}
