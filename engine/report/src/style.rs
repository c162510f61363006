//! Colors and width of the output. Colors never carry meaning on their own.

use std::fmt::Display;

use console::Style as Ansi;

use crate::review::Tone;

#[derive(Clone, Copy, Debug)]
pub struct Style {
    /// Use ANSI colors.
    pub color: bool,
    /// Width in columns.
    pub width: usize,
}

impl Style {
    /// No colors, 100 columns: for files, pipes and tests.
    pub const PLAIN: Style = Style { color: false, width: 100 };

    fn paint(self, ansi: Ansi, text: impl Display) -> String {
        ansi.force_styling(self.color).apply_to(text).to_string()
    }

    /// For titles.
    pub fn bold(self, text: impl Display) -> String {
        self.paint(Ansi::new().bold(), text)
    }

    /// For less important text.
    pub fn dim(self, text: impl Display) -> String {
        self.paint(Ansi::new().dim(), text)
    }

    /// For good news.
    pub fn good(self, text: impl Display) -> String {
        self.paint(Ansi::new().green(), text)
    }

    /// For bad news.
    pub fn bad(self, text: impl Display) -> String {
        self.paint(Ansi::new().red().bold(), text)
    }

    /// For changes and warnings.
    pub fn warn(self, text: impl Display) -> String {
        self.paint(Ansi::new().yellow(), text)
    }

    /// Only what needs attention gets a color.
    pub(crate) fn tone(self, tone: Tone, text: String) -> String {
        match tone {
            Tone::Bad => self.bad(text),
            Tone::Warn => self.warn(text),
            Tone::Good | Tone::Plain => text,
        }
    }

    /// For names that can be typed.
    pub fn name(self, text: impl Display) -> String {
        self.paint(Ansi::new().cyan(), text)
    }
}
