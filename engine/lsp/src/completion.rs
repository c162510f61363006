//! Offers the words that fit at the cursor.

use runbook_dsl::Loader as _;
use runbook_dsl::catalogue::{
    Argument, ArgumentType, FUNCTIONS, Function, GUARDS, GuardName, Place, TYPES, VERBS, Verb,
    VerbEntry,
};
use runbook_dsl::check::{BUILTIN_NAMES, SNAPSHOT_FIELDS, builtin_fields, signature, usage};
use runbook_dsl::jobs::Job;
use serde_json::{Value, json};

use crate::document::Document;
use crate::run_lines::{Callee, candidates, expects_parameter};
use crate::syntax::{DeclarationKind, Syntax};
use crate::text::PositionRange;
use crate::tokens::{TokenKind, is_word_char};
use crate::workspace::Workspace;

// The protocol's kinds of items.
const FUNCTION: u8 = 3;
const FIELD: u8 = 5;
const VARIABLE: u8 = 6;
const TYPE: u8 = 7;
const KEYWORD: u8 = 14;
const FILE: u8 = 17;

pub fn complete(workspace: &Workspace, document: &Document, offset: usize) -> Option<Vec<Value>> {
    let before = document.text.slice(0..offset).trim_end_matches(is_word_char);
    // What would a word be part of, if one was typed here?
    let typed = format!("{before}x");
    let syntax = Syntax::new(&typed);
    let statement = syntax.statements.last()?;
    let (word, earlier) = syntax.tokens_of(statement).split_last()?;
    let words: Vec<&str> = earlier.iter().map(|token| &typed[token.bytes()]).collect();
    let is_path = without_then(&words) == ["run"] && word.kind == TokenKind::Text;
    if !is_path && (word.kind != TokenKind::Word || word.start != before.len()) {
        return None;
    }
    let mut completion = Completion {
        workspace,
        document,
        offset,
        replaced: document.text.range(before.len()..offset),
        items: Vec::new(),
    };
    if is_path {
        completion.path_from(word.start + 1);
        return Some(completion.items);
    }
    completion.after(without_then(&words), statement.place);
    // Helix filters only by what follows the last dash.
    if let Some((start, _)) = document.text.slice(before.len()..offset).rsplit_once('-') {
        completion
            .items
            .retain(|item| item["label"].as_str().is_some_and(|label| label.starts_with(start)));
    }
    Some(completion.items)
}

struct Completion<'a> {
    workspace: &'a Workspace,
    document: &'a Document,
    offset: usize,
    /// The part of the word that is already typed.
    replaced: PositionRange,
    items: Vec<Value>,
}

impl Completion<'_> {
    /// Adds what can follow the first words of a statement.
    fn after(&mut self, words: &[&str], place: Place) {
        match words {
            [] => self.statements(place),
            [.., owner, "."] => self.fields(owner),
            [.., "group" | "host", "("] => self.groups(),
            [.., text] if text.ends_with('{') => self.values(),
            ["then"] => self.add("run", KEYWORD, "then run PATH", ""),
            ["run"] => self.runbooks("", "\""),
            ["run", path, rest @ ..] if open_call(rest).is_none() => self.run_line(path, rest),
            [.., ":"] | [.., "list", "("] => {
                for entry in TYPES {
                    self.add(entry.name, TYPE, entry.example, entry.doc);
                }
            }
            ["runbook" | "procedure" | "import" | "about" | "test" | "edition" | "param", ..]
            | ["target" | "let" | "for" | "step" | "guard"] => {}
            _ => match (open_call(words), Verb::parse(words[0])) {
                (Some((name, index)), _) => {
                    let guard = GuardName::parse(name).map(|guard| guard.entry().arguments);
                    let arguments =
                        guard.or_else(|| Some(Function::parse(name)?.entry().arguments));
                    match arguments.and_then(|arguments| arguments.get(index)) {
                        Some(argument) => self.argument(argument),
                        None => self.values(),
                    }
                }
                (None, Some(verb)) => self.verb_arguments(verb.entry(), &words[1..]),
                (None, None) => self.clauses(words, place),
            },
        }
    }

    /// Adds what can follow in a statement that starts with a keyword.
    fn clauses(&mut self, words: &[&str], place: Place) {
        match words {
            ["require" | "warn" | "ensure" | "expect"]
            | ["guard", .., ")", "="]
            | [.., "where"]
            | [
                "require" | "warn" | "ensure" | "expect" | "done" | "step" | "guard",
                ..,
                "when" | "and" | "or" | "not",
            ] => {
                self.guards();
                self.values();
            }
            ["require" | "warn" | "ensure" | "guard", .., "on"] => self.values(),
            _ if place == Place::Test => {}
            [.., "timeout" | "within" | "union" | "except" | "or"] => self.values(),
            ["step", .., title, "on"] if title.ends_with('"') => {
                self.values();
                self.add("here", KEYWORD, "on here", "the control node");
            }
            ["step", ..] if !words.contains(&"on") => self.add("on", KEYWORD, "on HOSTS", ""),
            ["step", ..] => self.keywords(Place::StepOption),
            ["require" | "warn" | "ensure", ..] => self.keywords(Place::AfterGuard),
            _ => self.values(),
        }
    }

    /// Adds what can follow the path of a `run` line, and the words after it.
    fn run_line(&mut self, path: &str, words: &[&str]) {
        let callee = Callee::load(self.workspace, self.document, path);
        match words {
            [.., "when" | "and" | "not"] => {
                self.guards();
                self.values();
            }
            _ if expects_parameter(words) => {
                let Some(callee) = callee else { return };
                for (name, line) in callee.parameters() {
                    let name = &callee.source.text[name];
                    if !words.windows(2).any(|pair| pair == [name, "="]) {
                        self.add(name, FIELD, "parameter", line);
                    }
                }
            }
            ["on"] => self.groups(),
            _ if !words.contains(&"with") => {
                self.add("with", KEYWORD, "with NAME = VALUE, ...", "sets its parameters");
                if words.is_empty() {
                    self.add("on", KEYWORD, "on CLUSTER", "runs it on another cluster");
                }
            }
            [.., name, "="] => {
                for word in callee.iter().flat_map(|callee| callee.words_for(name)) {
                    self.add(word, KEYWORD, "", "");
                }
                self.values();
            }
            _ => self.values(),
        }
    }

    /// Replaces the whole path that starts at this offset, also the part after the cursor.
    fn path_from(&mut self, start: usize) {
        let text = self.document.text.as_str();
        let rest = text[self.offset..].lines().next().unwrap_or_default();
        let end = rest.split_once('"').filter(|(name, _)| !name.contains(' '));
        let end = self.offset + end.map_or(0, |(name, _)| name.len());
        self.replaced = self.document.text.range(start..end);
        self.runbooks(&text[start..self.offset], "");
    }

    fn runbooks(&mut self, typed: &str, quote: &str) {
        for path in candidates(self.workspace, self.document, typed) {
            if let Some(callee) = Callee::load(self.workspace, self.document, &path) {
                self.add(&format!("{quote}{path}{quote}"), FILE, "runbook", callee.about());
            }
        }
    }

    fn statements(&mut self, place: Place) {
        self.keywords(place);
        match place {
            Place::Step => {
                for entry in VERBS {
                    self.add(entry.name, FUNCTION, &usage(entry), entry.doc);
                }
            }
            Place::Runbook => {
                self.definitions(DeclarationKind::Procedure);
                self.jobs();
            }
            _ => {}
        }
    }

    /// The name of each shipped runbook, which becomes its `run` line.
    fn jobs(&mut self) {
        for file in &self.workspace.settings.shipped {
            let callee = Callee::load(self.workspace, self.document, file);
            let Some(job) = callee.and_then(|callee| Job::read(file, &callee.source.text)) else {
                continue;
            };
            let line = job.run_line(&[]);
            self.items.push(json!({
                "label": file.trim_end_matches(".etcdrb"),
                "kind": FILE,
                "detail": line,
                "documentation": job.about,
                "textEdit": {"range": self.replaced, "newText": line},
            }));
        }
    }

    fn keywords(&mut self, place: Place) {
        for entry in place.keywords() {
            self.add(entry.name, KEYWORD, entry.form, entry.doc);
        }
    }

    fn guards(&mut self) {
        self.definitions(DeclarationKind::Guard);
        for entry in GUARDS {
            self.add(entry.name, FUNCTION, &signature(entry.name, entry.arguments), entry.doc);
        }
    }

    fn groups(&mut self) {
        for (group, hosts) in &self.workspace.settings.groups {
            self.add(group, VARIABLE, &hosts.join(", "), "");
        }
    }

    fn verb_arguments(&mut self, verb: &VerbEntry, written: &[&str]) {
        let labeled = |word: &&str| verb.arguments.iter().find(|a| a.label == Some(word));
        if let Some(argument) = written.last().and_then(labeled) {
            return self.argument(argument);
        }
        let labels = written.iter().filter_map(labeled).count();
        let mut positional = verb.arguments.iter().filter(|a| a.label.is_none());
        if let Some(next) = positional.nth(count_values(written).saturating_sub(2 * labels)) {
            self.argument(next);
            if !next.optional {
                return;
            }
        }
        for argument in verb.arguments {
            if let Some(label) = argument.label.filter(|label| !written.contains(label)) {
                self.add(label, KEYWORD, "", argument.doc);
            }
        }
        for entry in Place::AfterVerb.keywords() {
            if entry.form.starts_with("VERB") || entry.form.starts_with(verb.name) {
                self.add(entry.name, KEYWORD, entry.form, entry.doc);
            }
        }
    }

    fn argument(&mut self, argument: &Argument) {
        for word in argument.ty.words() {
            self.add(word, KEYWORD, "", argument.doc);
        }
        if matches!(argument.ty, ArgumentType::Value(_) | ArgumentType::Target) {
            self.values();
        }
    }

    fn values(&mut self) {
        let text = self.document.text.as_str();
        for declared in self.document.syntax().declarations(text) {
            if declared.kind == DeclarationKind::Value && declared.is_visible_at(self.offset) {
                self.add(&text[declared.name], VARIABLE, &text[declared.source], "");
            }
        }
        for name in BUILTIN_NAMES {
            self.add(name, VARIABLE, "built in", "");
        }
        for entry in FUNCTIONS {
            self.add(entry.name, FUNCTION, &signature(entry.name, entry.arguments), entry.doc);
        }
    }

    fn fields(&mut self, owner: &str) {
        let text = self.document.text.as_str();
        let is_snapshot = self.document.syntax().declarations(text).into_iter().any(|declared| {
            &text[declared.name] == owner
                && text[declared.source].contains(Function::SnapshotInspect.as_str())
        });
        let fields = if is_snapshot { SNAPSHOT_FIELDS } else { builtin_fields(owner) };
        for field in fields {
            self.add(field, FIELD, "", "");
        }
    }

    /// The procedures or guards of this file and of its imports.
    fn definitions(&mut self, kind: DeclarationKind) {
        let text = self.document.text.as_str();
        let syntax = self.document.syntax();
        self.definitions_in(kind, text, syntax);
        let loader = self.workspace.loader(self.document);
        for statement in &syntax.statements {
            if let [keyword, path] = syntax.tokens_of(statement)
                && &text[keyword.bytes()] == "import"
                && let Ok(library) =
                    loader.import(text[path.bytes()].trim_matches('"'), &self.document.path())
            {
                self.definitions_in(kind, &library.text, &Syntax::new(&library.text));
            }
        }
    }

    fn definitions_in(&mut self, kind: DeclarationKind, text: &str, syntax: &Syntax) {
        let detail = if kind == DeclarationKind::Guard { "guard" } else { "procedure" };
        for declared in syntax.declarations(text).into_iter().filter(|d| d.kind == kind) {
            self.add(&text[declared.name], FUNCTION, detail, &text[declared.source]);
        }
    }

    fn add(&mut self, label: &str, kind: u8, detail: &str, documentation: &str) {
        self.items.push(json!({
            "label": label,
            "kind": kind,
            "detail": detail,
            "documentation": documentation,
            "textEdit": {"range": self.replaced, "newText": label},
        }));
    }
}

/// A `then run` line is completed like a `run` line.
fn without_then<'a>(words: &'a [&'a str]) -> &'a [&'a str] {
    match words {
        ["then", "run", ..] => &words[1..],
        _ => words,
    }
}

/// The name before the innermost open `(`, and the index of the current argument.
fn open_call<'a>(words: &[&'a str]) -> Option<(&'a str, usize)> {
    let mut open = Vec::new();
    for pair in words.windows(2) {
        match (pair[1], open.last_mut()) {
            ("(", _) => open.push((Some(pair[0]), 0)),
            ("[", _) => open.push((None, 0)),
            (")" | "]", _) => drop(open.pop()),
            (",", Some((_, index))) => *index += 1,
            _ => {}
        }
    }
    open.into_iter().rev().find_map(|(name, index)| Some((name?, index)))
}

/// Counts `host.name` and `"/srv/{dir}"` as one value each.
fn count_values(words: &[&str]) -> usize {
    let is_joined = |pair: &&[&str]| {
        pair[0].ends_with(['.', '{', '(', '[', ','])
            || pair[1].starts_with(['.', '}', '(', ')', ']', ','])
    };
    words.len() - words.windows(2).filter(is_joined).count()
}
