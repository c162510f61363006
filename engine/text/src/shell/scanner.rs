//! The position in a program, and what was found up to there.

use std::collections::BTreeMap;

use super::place::{Allowed, Place, Quoting, Refusal};

/// How deeply substitutions, subshells and inner programs may nest.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Char(char),
    /// The value with this number.
    Value(usize),
}

/// By the number of the value.
pub(super) type Places = BTreeMap<usize, Result<Place, Refusal>>;

/// An error means that the program as a whole can't be read.
pub(super) type Scanned<T = ()> = Result<T, Refusal>;

/// A word as its command gets it: without quotes, and with `_` for the result of an expansion.
#[derive(Clone, Debug, Default)]
pub(super) struct Word {
    pub(super) items: Vec<Item>,
    pub(super) is_quoted: bool,
}

impl Word {
    pub(super) fn push(&mut self, c: char) {
        self.items.push(Item::Char(c));
    }

    /// With `_` for each value.
    pub(super) fn text(&self) -> String {
        let char_of = |item: &Item| match item {
            Item::Char(c) => *c,
            Item::Value(_) => '_',
        };
        self.items.iter().map(char_of).collect()
    }

    pub(super) fn is_keyword(&self, keyword: &str) -> bool {
        !self.is_quoted && self.text() == keyword
    }
}

pub(super) fn values(items: &[Item]) -> impl Iterator<Item = usize> {
    items.iter().filter_map(|item| match item {
        Item::Value(value) => Some(*value),
        Item::Char(_) => None,
    })
}

/// A simple command, without its redirections.
#[derive(Debug, Default)]
pub(super) struct Command {
    pub(super) words: Vec<Word>,
    /// Its here-document or here-string, as an index into [`Scanner::documents`].
    pub(super) input: Option<usize>,
    /// The command before `|`, as an index into [`Scanner::commands`].
    pub(super) piped_from: Option<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Document {
    pub(super) delimiter: Word,
    /// `<<-`
    pub(super) strips_tabs: bool,
    pub(super) body: Word,
}

pub(super) struct Scanner<'a> {
    pub(super) items: &'a [Item],
    pub(super) at: usize,
    pub(super) depth: usize,
    pub(super) places: Places,
    pub(super) commands: Vec<Command>,
    pub(super) documents: Vec<Document>,
    /// What isn't among the words of a command: the files of redirections, and the text in backticks.
    pub(super) asides: Vec<Vec<Item>>,
    /// The documents whose text begins after the next line break.
    pub(super) pending: Vec<usize>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(items: &'a [Item], depth: usize) -> Self {
        Self {
            items,
            at: 0,
            depth,
            places: Places::new(),
            commands: Vec::new(),
            documents: Vec::new(),
            asides: Vec::new(),
            pending: Vec::new(),
        }
    }

    /// The next item, even if it begins a line continuation.
    pub(super) fn next_raw(&mut self) -> Option<Item> {
        let item = self.items.get(self.at).copied()?;
        self.at += 1;
        Some(item)
    }

    /// Skips line continuations, which the shell removes before anything else.
    pub(super) fn peek(&mut self) -> Option<Item> {
        while self.items[self.at..].starts_with(&[Item::Char('\\'), Item::Char('\n')]) {
            self.at += 2;
        }
        self.items.get(self.at).copied()
    }

    pub(super) fn next(&mut self) -> Option<Item> {
        self.peek()?;
        self.next_raw()
    }

    /// Takes the next character if it is one of these.
    pub(super) fn eat(&mut self, any_of: &str) -> bool {
        self.eat_if(|c| any_of.contains(c))
    }

    pub(super) fn eat_if(&mut self, fits: impl Fn(char) -> bool) -> bool {
        let fits = matches!(self.peek(), Some(Item::Char(c)) if fits(c));
        self.at += usize::from(fits);
        fits
    }

    pub(super) fn nested<T>(&mut self, scan: impl FnOnce(&mut Self) -> Scanned<T>) -> Scanned<T> {
        if self.depth >= MAX_DEPTH {
            return Err(Refusal::TooDeep);
        }
        self.depth += 1;
        let result = scan(self);
        self.depth -= 1;
        result
    }

    /// Places a value, unless it was already refused.
    pub(super) fn place(&mut self, value: usize, quoting: Quoting, allowed: Allowed) {
        self.places.entry(value).or_insert(Ok(Place { quoting, allowed, inner: None }));
    }

    /// Refuses the values among these items.
    pub(super) fn refuse(&mut self, items: &[Item], refusal: Refusal) {
        let refused = values(items).map(|value| (value, Err(refusal)));
        self.places.extend(refused);
    }

    /// Refuses the next item if it is a value.
    pub(super) fn refuse_next(&mut self, refusal: Refusal) {
        if let Some(item) = self.items.get(self.at) {
            self.refuse(&[*item], refusal);
        }
    }

    /// Narrows what the values among these items may be.
    pub(super) fn limit(&mut self, items: &[Item], allowed: Allowed) {
        for value in values(items) {
            if let Some(Ok(place)) = self.places.get_mut(&value) {
                place.allowed = place.allowed.and(allowed);
            }
        }
    }
}
