//! Commands, comments and here-documents (POSIX, Shell Command Language, 2.3, 2.7 and 2.9).
//!
//! This isn't a full parser. It knows what decides where quotes and substitutions end, and which
//! words form a command.

use super::place::{Allowed, Quoting, Refusal};
use super::scanner::{Command, Document, Item, Places, Scanned, Scanner, Word, values};
use super::words::Around;

/// Reserved words after which a command begins.
const KEYWORDS: [&str; 9] = ["!", "{", "do", "elif", "else", "if", "then", "until", "while"];

/// How far to look for the `))` that makes `((` arithmetic.
const MAX_EXPRESSION: usize = 1000;

enum Token {
    Word(Word),
    /// The index of its document, if it has one.
    Redirection(Option<usize>),
    Pipe,
    LineBreak,
    /// `;`, `&`, `&&` or `||`.
    Separator,
    Open,
    End(End),
}

/// What ends a list of commands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Text,
    Parenthesis,
    /// `;;`
    Branch,
    Esac,
}

impl Scanner<'_> {
    /// Places all values of a program.
    pub(super) fn program(mut self) -> Scanned<Places> {
        self.nested(|scanner| {
            // A stray `)` or `;;` is the shell's to report.
            while scanner.list()? != End::Text {}
            scanner.find_inner_programs()
        })?;
        Ok(self.places)
    }

    pub(super) fn read_commands(&mut self) -> Scanned {
        while self.nested(Self::list)? != End::Text {}
        Ok(())
    }

    /// Reads what follows `$(`.
    pub(super) fn substitution(&mut self) -> Scanned {
        let outer = std::mem::take(&mut self.pending);
        self.subshell()?;
        if !std::mem::replace(&mut self.pending, outer).is_empty() {
            let what = "a here-document whose text is outside its `$(...)`";
            return Err(Refusal::Ambiguous(what));
        }
        Ok(())
    }

    fn subshell(&mut self) -> Scanned {
        match self.nested(Self::list)? {
            End::Parenthesis => Ok(()),
            _ => Err(Refusal::Unclosed("`(`")),
        }
    }

    fn list(&mut self) -> Scanned<End> {
        let mut command = Command::default();
        loop {
            let is_first = command.words.is_empty();
            match self.token()? {
                Token::Word(word) if is_first && word.is_keyword("case") => self.case()?,
                Token::Word(word) if is_first && word.is_keyword("esac") => return Ok(End::Esac),
                Token::Word(word) if is_first && KEYWORDS.iter().any(|k| word.is_keyword(k)) => {}
                Token::Word(word) => command.words.push(word),
                Token::Redirection(input) => command.input = input.or(command.input),
                Token::LineBreak if is_first && command.piped_from.is_some() => {}
                Token::LineBreak | Token::Separator => {
                    self.commands.push(std::mem::take(&mut command));
                }
                Token::Pipe => {
                    self.commands.push(std::mem::take(&mut command));
                    command.piped_from = Some(self.commands.len() - 1);
                }
                Token::Open => {
                    self.commands.push(std::mem::take(&mut command));
                    match self.is_arithmetic() && self.eat("(") {
                        true => self.double_parentheses()?,
                        false => self.subshell()?,
                    }
                }
                Token::End(end) => {
                    self.commands.push(command);
                    return Ok(end);
                }
            }
        }
    }

    /// Whether a `(` begins bash's `((...))`, and not a subshell in a subshell.
    fn is_arithmetic(&self) -> bool {
        let mut rest = self.items[self.at..].iter().take(MAX_EXPRESSION);
        let mut depth = 0;
        while let Some(item) = rest.next() {
            match item {
                Item::Char('(') => depth += 1,
                Item::Char(')') if depth == 1 => return rest.next() == Some(&Item::Char(')')),
                _ if depth == 0 => break,
                Item::Char(')') => depth -= 1,
                _ => {}
            }
        }
        false
    }

    /// Reads what follows `case`. The `)` after a pattern closes nothing.
    fn case(&mut self) -> Scanned {
        let unclosed = Err(Refusal::Unclosed("`case`"));
        let _subject = self.token()?;
        let keyword = self.token_after_line_breaks()?;
        if !matches!(keyword, Token::Word(word) if word.is_keyword("in")) {
            return unclosed;
        }
        loop {
            match self.token_after_line_breaks()? {
                Token::Word(word) if word.is_keyword("esac") => return Ok(()),
                Token::Word(_) | Token::Open => {}
                _ => return unclosed,
            }
            loop {
                match self.token()? {
                    Token::End(End::Parenthesis) => break,
                    Token::Word(_) | Token::Pipe => {}
                    // bash's `@(a|b)`.
                    Token::Open => self.subshell()?,
                    _ => return unclosed,
                }
            }
            match self.nested(Self::list)? {
                End::Branch => {}
                End::Esac => return Ok(()),
                End::Text | End::Parenthesis => return unclosed,
            }
        }
    }

    fn token_after_line_breaks(&mut self) -> Scanned<Token> {
        loop {
            match self.token()? {
                Token::LineBreak => {}
                token => return Ok(token),
            }
        }
    }

    fn token(&mut self) -> Scanned<Token> {
        while self.eat(" \t") {}
        if self.eat("#") {
            self.comment();
        }
        Ok(if self.peek().is_none() {
            Token::End(End::Text)
        } else if self.eat("\n") {
            for document in std::mem::take(&mut self.pending) {
                self.document(document)?;
            }
            Token::LineBreak
        } else if self.eat(";") {
            match (self.eat(";"), self.eat("&")) {
                (false, false) => Token::Separator,
                _ => Token::End(End::Branch),
            }
        } else if self.eat("|") {
            match self.eat("|") {
                true => Token::Separator,
                false => Token::Pipe,
            }
        } else if self.eat("&") {
            Token::Separator
        } else if self.eat("(") {
            Token::Open
        } else if self.eat(")") {
            Token::End(End::Parenthesis)
        } else {
            let word = self.word()?;
            let is_number = !word.is_quoted && word.text().bytes().all(|b| b.is_ascii_digit());
            match is_number && matches!(self.peek(), Some(Item::Char('<' | '>'))) {
                true => Token::Redirection(self.redirection()?),
                false => Token::Word(word),
            }
        })
    }

    /// A comment ends at its line break, even after a backslash.
    fn comment(&mut self) {
        let rest = &self.items[self.at..];
        let end = rest.iter().position(|item| *item == Item::Char('\n'));
        let comment = &rest[..end.unwrap_or(rest.len())];
        self.at += comment.len();
        for value in values(comment) {
            self.place(value, Quoting::Bare, Allowed::Any);
        }
    }

    /// Returns the index of its document, if it has one.
    fn redirection(&mut self) -> Scanned<Option<usize>> {
        let mut arrows = 0;
        while arrows < 3 && self.eat("<") {
            arrows += 1;
        }
        let strips_tabs = arrows == 2 && self.eat("-");
        while arrows < 2 && self.eat(">&|") {}
        while self.eat(" \t") {}
        let word = self.word()?;
        let index = self.documents.len();
        let mut document = Document { strips_tabs, ..Document::default() };
        match arrows {
            2 => {
                self.refuse(&word.items, Refusal::Delimiter);
                self.pending.push(index);
                document.delimiter = word;
            }
            3 => document.body = word,
            _ => {
                self.asides.push(word.items);
                return Ok(None);
            }
        }
        self.documents.push(document);
        Ok(Some(index))
    }

    /// Reads the text of a here-document. The values in a quoted one are placed later, when it is
    /// known which command reads it.
    fn document(&mut self, index: usize) -> Scanned {
        let text = self.document_lines(index);
        let mut body = Word::default();
        if self.documents[index].delimiter.is_quoted {
            body.items = text;
        } else {
            let mut inner = Scanner::new(&text, self.depth);
            while let Some(item) = inner.next() {
                inner.expanded(item, Around::Document, &mut body)?;
            }
            inner.find_inner_programs()?;
            self.places.append(&mut inner.places);
        }
        self.documents[index].body = body;
        Ok(())
    }

    fn document_lines(&mut self, index: usize) -> Vec<Item> {
        let document = &self.documents[index];
        let mut text = Vec::new();
        let mut is_continued = false;
        for mut line in self.items[self.at..].split_inclusive(|item| *item == Item::Char('\n')) {
            self.at += line.len();
            while document.strips_tabs && line.first() == Some(&Item::Char('\t')) {
                line = &line[1..];
            }
            let content = line.strip_suffix(&[Item::Char('\n')]).unwrap_or(line);
            if !is_continued && content == document.delimiter.items {
                break;
            }
            let last = content.iter().rev();
            let backslashes = last.take_while(|item| **item == Item::Char('\\')).count();
            is_continued = !document.delimiter.is_quoted && backslashes % 2 == 1;
            text.extend(line);
        }
        text
    }
}
