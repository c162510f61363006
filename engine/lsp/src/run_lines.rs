//! `run` lines. They are read from tokens, so that they also work while they are half written.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};

use runbook_dsl::Loader as _;
use runbook_dsl::checked::SourceText;

use crate::document::Document;
use crate::syntax::{Statement, Syntax};
use crate::tokens::TokenKind;
use crate::workspace::Workspace;

/// The runbook that a `run` line names.
pub struct Callee {
    pub source: SourceText,
    syntax: Syntax,
}

/// A part of a `run` line, and what it means in the other runbook.
pub struct Reference {
    /// In the document.
    pub bytes: Range<usize>,
    pub callee: Callee,
    /// The name of the runbook or parameter, in its file.
    pub declaration: Range<usize>,
    pub description: String,
}

impl Callee {
    /// `path` may have its quotation marks. None if there is no such file, or it's a library.
    pub fn load(workspace: &Workspace, document: &Document, path: &str) -> Option<Self> {
        let loader = workspace.loader(document);
        let source = loader.import(path.trim_matches('"'), &document.path()).ok()?;
        let syntax = Syntax::new(&source.text);
        let callee = Self { source, syntax };
        callee.lines("runbook").next()?;
        Some(callee)
    }

    fn lines(&self, keyword: &'static str) -> impl Iterator<Item = &Statement> {
        let all = self.syntax.statements.iter();
        all.filter(move |line| self.syntax.first_word(line, &self.source.text) == keyword)
    }

    fn second_token(&self, line: &Statement) -> Option<Range<usize>> {
        Some(self.syntax.tokens_of(line).get(1)?.bytes())
    }

    pub fn about(&self) -> &str {
        let line = self.lines("about").next();
        let text = line.and_then(|line| self.second_token(line));
        text.map_or("", |text| self.source.text[text].trim_matches('"'))
    }

    /// Each parameter's name, and the line that declares it.
    pub fn parameters(&self) -> impl Iterator<Item = (Range<usize>, &str)> {
        self.lines("param").filter_map(|line| {
            Some((self.second_token(line)?, &self.source.text[self.syntax.head(line)]))
        })
    }

    /// The words that a parameter takes, if its type is `bool` or an `enum`.
    pub fn words_for(&self, name: &str) -> Vec<&str> {
        let text = &self.source.text;
        let is_named =
            |line: &&Statement| self.second_token(line).is_some_and(|at| &text[at] == name);
        let tokens = self.lines("param").find(is_named).map(|line| self.syntax.tokens_of(line));
        let words: Vec<_> =
            tokens.into_iter().flatten().map(|token| &text[token.bytes()]).collect();
        match words.get(3..).unwrap_or_default() {
            ["bool", ..] => vec!["true", "false"],
            ["leases", ..] => vec!["expire", "keep", "drop"],
            ["backup", ..] => vec!["latest", "new"],
            ["enum", "(", rest @ ..] => {
                let listed = rest.iter().copied().take_while(|word| *word != ")");
                listed.filter(|word| *word != ",").collect()
            }
            _ => Vec::new(),
        }
    }

    fn describe(&self, name: &str) -> String {
        let parameters: Vec<_> = self.parameters().map(|(_, line)| line).collect();
        format!("runbook {name}\n\n{}\n\n{}", self.about(), parameters.join("\n"))
    }
}

/// The path, or the name of a parameter, at an offset in a `run` line.
pub fn reference_at(
    workspace: &Workspace,
    document: &Document,
    offset: usize,
) -> Option<Reference> {
    let text = document.text.as_str();
    let syntax = document.syntax();
    let tokens = syntax.tokens_of(syntax.statement_at(offset)?);
    let is_later = &text[tokens.first()?.bytes()] == "then";
    let [keyword, path, rest @ ..] = &tokens[usize::from(is_later)..] else {
        return None;
    };
    if &text[keyword.bytes()] != "run" || path.kind != TokenKind::Text {
        return None;
    }
    let callee = Callee::load(workspace, document, &text[path.bytes()])?;

    let (bytes, declaration, description) = if path.bytes().contains(&offset) {
        let name = callee.second_token(callee.lines("runbook").next()?)?;
        let description = callee.describe(&callee.source.text[name.clone()]);
        (path.bytes(), name, description)
    } else {
        let word = syntax.word_at(offset)?;
        let words: Vec<_> = rest.iter().map(|token| &text[token.bytes()]).collect();
        let at = rest.iter().position(|token| token.bytes() == word)?;
        if !expects_parameter(&words[..at]) {
            return None;
        }
        let mut parameters = callee.parameters();
        let (name, line) =
            parameters.find(|(name, _)| callee.source.text[name.clone()] == *words[at])?;
        (word, name, line.to_owned())
    };
    Some(Reference { bytes, callee, declaration, description })
}

/// Whether the name of a parameter follows these words, which start after the path.
pub fn expects_parameter(words: &[&str]) -> bool {
    let count = |marks: [&str; 2]| words.iter().filter(|word| marks.contains(word)).count();
    match words {
        // `replace.etcdrb` has a parameter named `with`.
        [before @ .., "with"] => !before.contains(&"with"),
        [.., ","] => count(["(", "["]) == count([")", "]"]),
        _ => false,
    }
}

/// The paths that a `run` line of this document may name, in the directory that is typed so far.
pub fn candidates(workspace: &Workspace, document: &Document, typed: &str) -> BTreeSet<String> {
    let settings = &workspace.settings;
    if typed.starts_with("embedded:") {
        return settings.shipped.iter().map(|name| format!("embedded:{name}")).collect();
    }
    let below = typed.rfind('/').map_or("", |at| &typed[..=at]);
    let own = PathBuf::from(document.path());
    let dirs = own.parent().into_iter().chain(settings.search.iter().map(PathBuf::as_path));
    let entries = dirs.flat_map(|dir| std::fs::read_dir(dir.join(below))).flatten().flatten();
    let files = entries.filter(|entry| entry.path() != own);
    let names = files.filter_map(|entry| Some(format!("{below}{}", entry.file_name().to_str()?)));
    let names = names.filter(|name| Path::new(name).extension() == Some("etcdrb".as_ref()));
    names.chain(settings.shipped.iter().cloned()).collect()
}
