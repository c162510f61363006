//! Groups tokens into statements and blocks. Unlike the parser, this accepts any text.

use std::ops::Range;

use runbook_dsl::catalogue::{Place, Verb};

use crate::tokens::{Token, TokenKind, tokenize};

#[derive(Debug)]
pub struct Syntax {
    /// Without comments.
    pub tokens: Vec<Token>,
    pub comments: Vec<Token>,
    /// In the order in which they start.
    pub statements: Vec<Statement>,
}

#[derive(Debug)]
pub struct Statement {
    /// Indexes of its tokens, up to its block. There is at least one.
    pub tokens: Range<usize>,
    /// Includes its block.
    pub bytes: Range<usize>,
    pub place: Place,
    /// Index of the statement whose block this is in.
    pub parent: Option<usize>,
}

/// A name that a statement declares.
#[derive(Debug)]
pub struct Declaration {
    pub name: Range<usize>,
    /// The text that declares it.
    pub source: Range<usize>,
    /// Where it can be used.
    pub scope: Range<usize>,
    pub kind: DeclarationKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeclarationKind {
    Value,
    Procedure,
    Guard,
}

impl Syntax {
    pub fn new(text: &str) -> Self {
        let mut tokens = tokenize(text);
        let comments = tokens.extract_if(.., |t| t.kind == TokenKind::Comment).collect();
        let mut statements: Vec<Statement> = Vec::new();
        // The statement of each open block, and the place inside of it.
        let mut blocks: Vec<(Option<usize>, Place)> = Vec::new();
        let mut current: Option<usize> = None;
        for (index, token) in tokens.iter().enumerate() {
            let (parent, place) = blocks.last().copied().unwrap_or((None, Place::File));
            let first = current.map(|at| &tokens[statements[at].tokens.start]);
            match (token.kind, &text[token.bytes()], current.zip(first)) {
                (TokenKind::Punctuation, "{", _) => {
                    let keyword = first.map_or("", |first| &text[first.bytes()]);
                    blocks.push((current.take(), place_in_block(keyword, place)));
                }
                (TokenKind::Punctuation, "}", _) => {
                    current = None;
                    if let Some((Some(owner), _)) = blocks.pop() {
                        statements[owner].bytes.end = token.end;
                    }
                }
                (_, word, Some((at, first))) if continues(first, token, word, place) => {
                    statements[at].tokens.end = index + 1;
                    statements[at].bytes.end = token.end;
                }
                _ => {
                    current = Some(statements.len());
                    statements.push(Statement {
                        tokens: index..index + 1,
                        bytes: token.bytes(),
                        place,
                        parent,
                    });
                }
            }
        }
        for owner in blocks.into_iter().filter_map(|(owner, _)| owner) {
            statements[owner].bytes.end = text.len();
        }
        Self { tokens, comments, statements }
    }

    pub fn tokens_of(&self, statement: &Statement) -> &[Token] {
        &self.tokens[statement.tokens.clone()]
    }

    pub fn first_word<'a>(&self, statement: &Statement, text: &'a str) -> &'a str {
        &text[self.tokens[statement.tokens.start].bytes()]
    }

    /// The bytes of a statement without its block.
    pub fn head(&self, statement: &Statement) -> Range<usize> {
        statement.bytes.start..self.tokens[statement.tokens.end - 1].end
    }

    /// The last statement that starts at or before an offset.
    pub fn statement_at(&self, offset: usize) -> Option<&Statement> {
        let after = self.statements.partition_point(|s| s.bytes.start <= offset);
        self.statements[..after].last()
    }

    /// The word under a cursor, or right before it.
    pub fn word_at(&self, offset: usize) -> Option<Range<usize>> {
        let first = self.tokens.partition_point(|token| token.end < offset);
        let mut near = self.tokens[first..].iter().take_while(|token| token.start <= offset);
        near.find(|token| token.kind == TokenKind::Word).map(Token::bytes)
    }

    /// The name after `gives`, which the lines below its step can use.
    fn output_of(&self, statement: &Statement, text: &str) -> Option<Declaration> {
        let step = &self.statements
            [statement.parent.filter(|_| self.first_word(statement, text) == "shell")?];
        let mut pairs = self.tokens_of(statement).windows(2);
        let pair = pairs
            .find(|pair| &text[pair[0].bytes()] == "gives" && pair[1].kind == TokenKind::Word)?;
        Some(Declaration {
            name: pair[1].bytes(),
            source: self.head(statement),
            scope: step.bytes.end..self.statements[step.parent?].bytes.end,
            kind: DeclarationKind::Value,
        })
    }

    pub fn declarations(&self, text: &str) -> Vec<Declaration> {
        let mut found = Vec::new();
        for statement in &self.statements {
            found.extend(self.output_of(statement, text));
            let [keyword, name @ Token { kind: TokenKind::Word, .. }, rest @ ..] =
                self.tokens_of(statement)
            else {
                continue;
            };
            let keyword = &text[keyword.bytes()];
            let source = self.head(statement);
            let block = source.end..statement.bytes.end;
            let scope = match (keyword, statement.parent) {
                ("param" | "target" | "let", Some(parent)) => {
                    source.end + 1..self.statements[parent].bytes.end
                }
                ("for", _) => block.clone(),
                ("procedure" | "guard", _) => 0..text.len(),
                _ => continue,
            };
            let (kind, body) = match keyword {
                "procedure" => (DeclarationKind::Procedure, block),
                "guard" => (DeclarationKind::Guard, source.clone()),
                _ => (DeclarationKind::Value, block),
            };
            found.push(Declaration { name: name.bytes(), source, scope, kind });
            let parameters = rest
                .windows(2)
                .filter(|pair| kind != DeclarationKind::Value && &text[pair[1].bytes()] == ":");
            found.extend(parameters.map(|pair| Declaration {
                name: pair[0].bytes(),
                source: pair[0].bytes(),
                scope: body.clone(),
                kind: DeclarationKind::Value,
            }));
        }
        found
    }
}

impl Declaration {
    pub fn is_visible_at(&self, offset: usize) -> bool {
        (self.scope.start..=self.scope.end).contains(&offset)
    }
}

fn place_in_block(keyword: &str, outside: Place) -> Place {
    match keyword {
        "runbook" | "procedure" => Place::Runbook,
        "step" => Place::Step,
        "test" => Place::Test,
        "on" => Place::OnFailure,
        _ => outside,
    }
}

/// Whether a token belongs to the statement that starts with `first`.
fn continues(first: &Token, token: &Token, word: &str, place: Place) -> bool {
    let is_keyword = |place: Place| place.keywords().any(|entry| entry.name == word);
    let starts_statement =
        || is_keyword(place) || (place == Place::Step && Verb::parse(word).is_some());
    token.indent.is_none()
        || token.kind != TokenKind::Word
        || (token.indent > first.indent && !starts_statement())
}
