//! Quotes and expansions (POSIX, Shell Command Language, 2.2 and 2.6).

use super::place::{Allowed, Quoting, Refusal};
use super::scanner::{Item, Scanned, Scanner, Word};

/// Characters that end a word outside quotes.
const SEPARATORS: &str = " \t\n;&|<>()";

/// Characters that mean something in a pattern, or in bash's replacement for one.
const PATTERN: Allowed = Allowed::Without("*?[]\\&");

/// What surrounds an expansion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Around {
    Nothing,
    DoubleQuotes,
    /// The word in a `${...}` that is itself quoted.
    QuotedOperand,
    /// A here-document or arithmetic: like double quotes, but `"` is an ordinary character.
    Document,
}

impl Scanner<'_> {
    pub(super) fn word(&mut self) -> Scanned<Word> {
        let mut word = Word::default();
        while let Some(item) = self.peek() {
            if matches!(item, Item::Char(c) if SEPARATORS.contains(c)) {
                break;
            }
            self.at += 1;
            self.unquoted(item, &mut word)?;
        }
        Ok(word)
    }

    /// Reads what begins with this item, outside quotes.
    fn unquoted(&mut self, item: Item, word: &mut Word) -> Scanned {
        match item {
            Item::Char('\'') => self.single_quotes(word),
            Item::Char('"') => self.double_quotes(Around::DoubleQuotes, word),
            _ => self.expanded(item, Around::Nothing, word),
        }
    }

    /// Reads what begins with this item, where quotation marks are ordinary characters.
    pub(super) fn expanded(&mut self, item: Item, around: Around, word: &mut Word) -> Scanned {
        match item {
            Item::Char('\\') => self.backslash(around, word),
            Item::Char('$') => self.nested(|scanner| scanner.dollar(around, word))?,
            Item::Char('`') => {
                self.nested(|scanner| scanner.backticks(around))?;
                word.push('_');
            }
            Item::Char(c) => word.push(c),
            Item::Value(value) => {
                let quoting = match around {
                    Around::Nothing => Quoting::Bare,
                    _ => Quoting::Double,
                };
                self.place(value, quoting, Allowed::Any);
                word.items.push(item);
            }
        }
        Ok(())
    }

    fn backslash(&mut self, around: Around, word: &mut Word) {
        word.is_quoted = true;
        self.refuse_next(Refusal::AfterBackslash);
        let Some(next) = self.next_raw() else { return };
        let is_removed = match (around, next) {
            (Around::Nothing, _) | (_, Item::Char('$' | '`' | '\\')) => true,
            (around, next) => around != Around::Document && next == Item::Char('"'),
        };
        if !is_removed {
            word.push('\\');
        }
        word.items.push(next);
    }

    fn single_quotes(&mut self, word: &mut Word) -> Scanned {
        word.is_quoted = true;
        loop {
            let item = self.next_raw().ok_or(Refusal::Unclosed("`'`"))?;
            match item {
                Item::Char('\'') => return Ok(()),
                Item::Char(_) => {}
                Item::Value(value) => self.place(value, Quoting::Single, Allowed::Any),
            }
            word.items.push(item);
        }
    }

    fn double_quotes(&mut self, around: Around, word: &mut Word) -> Scanned {
        word.is_quoted = true;
        loop {
            match self.next().ok_or(Refusal::Unclosed("`\"`"))? {
                Item::Char('"') => return Ok(()),
                item => self.expanded(item, around, word)?,
            }
        }
    }

    /// Reads what follows a `$`.
    fn dollar(&mut self, around: Around, word: &mut Word) -> Scanned {
        if self.eat("{") {
            return self.parameter(around, word);
        }
        if self.eat("(") {
            match self.eat("(") {
                true => self.double_parentheses()?,
                false => self.substitution()?,
            }
        } else if self.eat("[") {
            self.dollar_brackets();
        } else if around == Around::Nothing && matches!(self.peek(), Some(Item::Char('\'' | '"'))) {
            return self.dollar_quotes(word);
        } else if !self.eat("$") {
            self.refuse_next(Refusal::AfterDollar);
            word.push('$');
            return Ok(());
        }
        word.push('_');
        Ok(())
    }

    /// `$'...'` and `$"..."`. dash reads them as a `$` before ordinary quotes.
    fn dollar_quotes(&mut self, word: &mut Word) -> Scanned {
        let start = word.items.len();
        if self.eat("'") {
            self.single_quotes(word)?;
            let last = word.items[start..].iter().rev();
            if last.take_while(|item| **item == Item::Char('\\')).count() % 2 == 1 {
                return Err(Refusal::Ambiguous("`\\'` in `$'...'`"));
            }
        } else {
            self.at += 1;
            self.double_quotes(Around::DoubleQuotes, word)?;
        }
        self.refuse(&word.items[start..], Refusal::DollarQuotes);
        Ok(())
    }

    /// `$[...]` is arithmetic in bash, and ordinary text in dash.
    fn dollar_brackets(&mut self) {
        let rest = self.items[self.at..].iter();
        let inside = rest.take_while(|item| !matches!(item, Item::Char(']' | '$')));
        let inside: Vec<Item> = inside.copied().collect();
        self.refuse(&inside, Refusal::Ambiguous("`$[...]`"));
    }

    /// Arithmetic after `((`.
    pub(super) fn double_parentheses(&mut self) -> Scanned {
        self.arithmetic('(', ')')?;
        match self.eat(")") {
            true => Ok(()),
            false => Err(Refusal::Ambiguous("`$((` before a command")),
        }
    }

    /// Reads up to the bracket that closes an expression.
    fn arithmetic(&mut self, open: char, close: char) -> Scanned {
        let mut word = Word::default();
        let mut depth = 0_usize;
        loop {
            match self.next().ok_or(Refusal::Unclosed("expression"))? {
                Item::Char(c) if c == open => depth += 1,
                Item::Char(c) if c == close && depth == 0 => break,
                Item::Char(c) if c == close => depth -= 1,
                item => self.expanded(item, Around::Document, &mut word)?,
            }
        }
        self.limit(&word.items, Allowed::Integer);
        Ok(())
    }

    /// Reads what follows `${`.
    fn parameter(&mut self, around: Around, word: &mut Word) -> Scanned {
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        self.eat("#!@*?$-");
        while self.eat_if(is_name) {}
        if self.eat("[") {
            self.arithmetic('[', ']')?;
        }
        let has_colon = self.eat(":");
        word.push('_');
        if self.eat("-=?+") {
            return self.operand(around, word);
        }
        if has_colon {
            // bash's `${name:offset:length}`.
            return self.arithmetic('{', '}');
        }
        let mut pattern = Word::default();
        let is_posix = self.eat("#%");
        if !is_posix {
            self.refuse_next(Refusal::Name);
        }
        if around == Around::Nothing || (is_posix && around == Around::DoubleQuotes) {
            // Quotes around the whole expansion don't quote the pattern.
            self.operand(Around::Nothing, &mut pattern)?;
        } else {
            // Shells and their versions disagree about quotes here, so none are added.
            let start = self.at;
            self.operand(around, &mut pattern)?;
            self.limit(&pattern.items, PATTERN);
            if self.items[start..self.at].contains(&Item::Char('\'')) {
                let refusal = Refusal::Ambiguous("single quotes in such a pattern");
                self.refuse(&pattern.items, refusal);
            }
        }
        if !is_posix {
            // It may be a replacement, which becomes part of the word.
            word.items.append(&mut pattern.items);
        }
        Ok(())
    }

    /// The word after the operator of `${...}`.
    fn operand(&mut self, around: Around, word: &mut Word) -> Scanned {
        loop {
            match self.next().ok_or(Refusal::Unclosed("`${`"))? {
                Item::Char('}') => return Ok(()),
                item if around == Around::Nothing => self.unquoted(item, word)?,
                Item::Char('"') => self.double_quotes(Around::QuotedOperand, word)?,
                item => self.expanded(item, Around::QuotedOperand, word)?,
            }
        }
    }

    /// The shell removes one level of backslashes, and reads the rest as a program.
    fn backticks(&mut self, around: Around) -> Scanned {
        let mut program = Vec::new();
        loop {
            let item = self.next().ok_or(Refusal::Unclosed("backtick"))?;
            if item == Item::Char('`') {
                if around != Around::Nothing {
                    check_substitutions(&program)?;
                }
                self.include(&program)?;
                self.asides.push(program);
                return Ok(());
            }
            if item != Item::Char('\\') {
                program.push(item);
                continue;
            }
            self.refuse_next(Refusal::AfterBackslash);
            match (self.next_raw(), around) {
                (Some(Item::Char('"')), Around::Document | Around::QuotedOperand) => {
                    return Err(Refusal::ESCAPED_QUOTE);
                }
                (Some(next @ Item::Char('$' | '`' | '\\')), _)
                | (Some(next @ Item::Char('"')), Around::DoubleQuotes) => program.push(next),
                (next, _) => program.extend([item].into_iter().chain(next)),
            }
        }
    }

    /// Places the values of a program that sees this program's variables.
    pub(super) fn include(&mut self, program: &[Item]) -> Scanned {
        for (value, place) in Scanner::new(program, self.depth).program()? {
            self.places.entry(value).or_insert(place);
        }
        Ok(())
    }
}

/// In quoted backticks, bash looks for the `)` of each `$(`, even if that is only text. Meanwhile, it
/// takes any `'` for a quote, because it hasn't removed the backslashes yet.
fn check_substitutions(program: &[Item]) -> Scanned {
    let mut depth = 0_usize;
    let mut in_quotes = false;
    for pair in program.windows(2) {
        match pair {
            [_, Item::Char('\'')] if depth > 0 => in_quotes = !in_quotes,
            _ if in_quotes => {}
            [Item::Char('$'), Item::Char('(')] => depth += 1,
            [_, Item::Char(')')] => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    match (depth, in_quotes) {
        (0, _) => Ok(()),
        (_, true) => Err(Refusal::OPEN_QUOTE),
        (_, false) => Err(Refusal::OPEN_SUBSTITUTION),
    }
}
