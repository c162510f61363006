//! Checks that the examples of the manual and the catalogue are valid, and that every word is
//! explained.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::path::{Path, PathBuf};

use runbook_dsl::ansible::{HABITS, PLAYBOOK, VARIABLES};
use runbook_dsl::catalogue::{FUNCTIONS, GUARDS, KEYWORDS, Place, TYPES, VERBS};
use runbook_dsl::checked::SourceText;
use runbook_dsl::codes::{CODES, Code};
use runbook_dsl::{Diagnostic, Loader, LoaderError, check_file, explain, format};

struct ShippedFiles;

impl Loader for ShippedFiles {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        let path = root().join("playbooks/templates").join(name);
        let text = std::fs::read_to_string(&path).map_err(|e| LoaderError::Unreadable {
            path: path.display().to_string(),
            reason: e.to_string(),
        })?;
        Ok(SourceText { name: name.to_owned(), text })
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        self.template(&format!("../{path}"))
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub fn problems(text: &str) -> Vec<Diagnostic> {
    let source = SourceText { name: "example.etcdrb".to_owned(), text: text.to_owned() };
    match check_file(source, &ShippedFiles) {
        Ok((_, warnings)) => warnings,
        Err(problems) => problems,
    }
}

#[test]
fn examples_in_the_docs_are_valid_and_formatted() {
    let pages = [
        "docs/reference/language.md",
        "docs/guides/tutorial.md",
        "docs/guides/write-runbooks.md",
        "docs/guides/test-runbooks.md",
    ];
    let page = pages.map(|page| std::fs::read_to_string(root().join(page)).unwrap()).concat();
    let mut examples = Vec::new();
    for block in page.split("```etcdrb\n").skip(1) {
        let (text, _) = block.split_once("```").unwrap();
        examples.push(text.to_owned());
    }
    assert!(examples.len() >= 4);

    for file in std::fs::read_dir(root().join("docs/examples")).unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|ending| ending == "etcdrb") {
            examples.push(std::fs::read_to_string(path).unwrap());
        }
    }
    for text in examples {
        let found = problems(&text);
        assert!(found.is_empty(), "{text}\n{found:#?}");
        assert_eq!(format(&text).unwrap(), text);
    }
}

#[test]
fn keyword_examples_are_valid() {
    for entry in KEYWORDS {
        assert_valid(entry.example, entry.places[0]);
    }
}

#[test]
fn lines_shown_for_ansible_habits_are_valid() {
    for habit in HABITS.iter().chain([&PLAYBOOK]) {
        assert_valid(habit.example, habit.place);
    }
    for (_, ours) in VARIABLES {
        assert_valid(&format!("directory \"/{{{ours}}}\""), Place::Step);
    }
}

/// An example may only leave names unused, or repeat the header of the runbook around it.
fn assert_valid(example: &str, place: Place) {
    let step =
        |head: &str, lines: &str| runbook_with(&format!("step \"x\" on {head} {{\n{lines}\n}}"));
    let plain = step("members", "require cluster-healthy(members)\nmeasure-disk");
    let text = match place {
        Place::File if example.starts_with("runbook") => example.to_owned(),
        Place::File if example.starts_with("import") => format!("{example}\n{plain}"),
        Place::File => plain + example,
        Place::Runbook | Place::AfterGuard => runbook_with(example),
        Place::StepOption => step(&format!("members {example}"), "directory \"/x\""),
        Place::Step | Place::AfterVerb => step("members", example),
        Place::OnFailure => runbook_with(&format!("on failure {{ {example} }}")),
        Place::Test => {
            format!("{plain}test \"t\" {{\ngiven cluster of 3\n{example}\nexpect done\n}}")
        }
        Place::Value if example.starts_with("members") => {
            runbook_with(&format!("target t = {example}"))
        }
        Place::Value => runbook_with(&format!("let value = {example}")),
    };
    let mut found = problems(&text);
    found.retain(|d| !d.code().as_str().contains("unused") && d.code() != Code::Duplicate);
    let messages: Vec<&str> = found.iter().map(Diagnostic::message).collect();
    assert!(messages.is_empty(), "{text}\n{messages:#?}");
}

/// The grammar in the docs also has the words of tests, which the parser reads as names.
#[test]
fn explains_every_word_of_the_grammar() {
    let (_, documented) =
        include_str!("../../../docs/reference/language.md").split_once("```ebnf").unwrap();
    let grammars =
        [include_str!("../../src/grammar.pest"), documented.split_once("```").unwrap().0];
    let rules = grammars.concat().replace(r"\\", "").replace(r#"\""#, "");
    // Single letters only speed up the parser, and rules with digits list units.
    let lines = rules.lines().filter(|line| !line.contains("ASCII_DIGIT"));
    let literals = lines.flat_map(|line| line.split('"').skip(1).step_by(2));
    let mut words: Vec<&str> = literals
        .flat_map(str::split_whitespace)
        .filter(|word| word.len() > 1 && word.starts_with(char::is_alphabetic))
        .collect();
    assert!(words.contains(&"every") && words.contains(&"resumes"));
    for word in VERBS.iter().flat_map(|verb| verb.words()) {
        words.push(word);
    }
    words.extend(runbook_dsl::check::BUILTIN_NAMES);
    words.retain(|word| {
        explain(word).is_none_or(|text| !text.contains(word) || text.starts_with("Ansible"))
    });
    assert!(words.is_empty(), "add these to catalogue/keywords.rs: {words:?}");
}

#[test]
fn the_documented_grammar_has_every_keyword() {
    let page = include_str!("../../../docs/reference/language.md");
    let (_, grammar) = page.split_once("```ebnf").unwrap();
    for word in KEYWORDS.iter().flat_map(|entry| entry.name.split(' ')) {
        assert!(grammar.contains(&format!("\"{word}\"")), "{word}");
    }
}

#[test]
fn explanations_list_what_the_catalogue_has() {
    let lists = |code: &str, word: &str| explain(code).unwrap().contains(&format!("`{word}`"));
    assert!(Place::Runbook.keywords().all(|e| lists("unknown_statement", e.name)));
    assert!(TYPES.iter().all(|e| lists("unknown_type", e.name)));
    assert!(FUNCTIONS.iter().all(|e| lists("unknown_function", e.name)));
}

#[test]
fn the_overview_lists_every_word() {
    let overview = explain::overview();
    let listed: Vec<&str> = overview
        .lines()
        .filter(|line| line.starts_with(' '))
        .flat_map(|line| line.split_terminator(','))
        .map(str::trim)
        .collect();
    assert!(listed.iter().all(|word| explain(word).is_some()));
    let names = KEYWORDS.iter().map(|e| e.name).chain(VERBS.iter().map(|e| e.name));
    for name in names.chain(GUARDS.iter().map(|e| e.name)) {
        assert!(listed.contains(&name), "{name}");
    }
}

/// A runbook with these lines. It declares the names that the examples use.
fn runbook_with(lines: &str) -> String {
    format!(
        "runbook example {{\n  about \"x\"\n  edition 1\n  param snapshot: path\n  param prefix: string\n  param sha256: sha256?\n  param bump: int\n  param to: path\n  param leaving: list(host)\n  param version: version\n  param joining: list(host)\n  param chosen: host\n  param passwords: map(secret)\n  target members = group(etcd)\n  target dead = gone(members)   expect any\n  let snap = snapshot.inspect(snapshot)\n{lines}\n}}\n"
    )
}

/// Errors in syntax, names and types. An example alone always violates safety rules or leaves names
/// unused.
fn language_errors(text: &str) -> Vec<Diagnostic> {
    let mut found = problems(text);
    found.retain(|d| {
        let name = d.code().as_str();
        name.starts_with("runbook::parse")
            || matches!(
                d.code(),
                Code::UnknownVerb
                    | Code::UnknownGuard
                    | Code::UnknownFunction
                    | Code::UnknownType
                    | Code::UnknownWord
                    | Code::UnknownField
                    | Code::UndefinedName
                    | Code::WrongType
                    | Code::MissingArgument
                    | Code::ExtraArgument
                    | Code::TemplateMissing
            )
    });
    found
}

#[test]
fn catalogue_examples_are_valid() {
    for entry in VERBS {
        let text = runbook_with(&format!(
            "  step \"x\" on members parallel {{\n    {}\n  }}",
            entry.example
        ));
        let found = language_errors(&text);
        assert!(found.is_empty(), "{}: {found:#?}", entry.name);
    }
    for example in GUARDS
        .iter()
        .map(|e| e.example)
        .chain(FUNCTIONS.iter().map(|e| e.example))
        .chain(TYPES.iter().map(|e| e.example))
    {
        let example = example.replace("{ ... }", "{\n    install etcd\n  }");
        // If the example declares a name that `runbook_with` declares too, keep only the example's
        // line.
        let mut text = runbook_with(&format!("  {example}"));
        if example.contains("revision(snapshot)") {
            text = text.replace("snapshot: path", "snapshot: backup");
        }
        let mut lines: Vec<&str> = text.lines().collect();
        let name = example.split([' ', ':']).nth(1).unwrap_or_default();
        let declares = ["param", "target", "let"].iter().any(|k| example.starts_with(k));
        if declares {
            let own = example.lines().next().unwrap();
            lines.retain(|l| l.trim() == own || l.trim().split([' ', ':']).nth(1) != Some(name));
        }
        let text = lines.join("\n");
        let found = language_errors(&text);
        assert!(found.is_empty(), "{text}\n{found:#?}");
    }
}

#[test]
fn explains_every_word_and_code() {
    for name in VERBS
        .iter()
        .map(|e| e.name)
        .chain(GUARDS.iter().map(|e| e.name))
        .chain(FUNCTIONS.iter().map(|e| e.name))
        .chain(TYPES.iter().map(|e| e.name))
        .chain(KEYWORDS.iter().map(|e| e.name))
        .chain(CODES.iter().map(|e| e.name))
    {
        let text = explain(name).unwrap_or_else(|| panic!("{name}"));
        assert!(text.contains(name), "{text}");
        assert!(text.ends_with('\n'), "{text}");
    }
    assert!(explain("quorum-save").is_none());
    assert!(explain("unknown_verb").unwrap().contains("begins with a verb"));
    assert!(explain("verbs").unwrap().contains("trial-restore"));
}

#[test]
fn the_grammar_lists_all_argument_labels() {
    // The grammar needs the labels, because a line that starts with one continues the call above
    // it.
    let grammar = include_str!("../../src/grammar.pest");
    let (_, rule) = grammar.split_once("label = @{").unwrap();
    let (rule, _) = rule.split_once('}').unwrap();
    let mut listed: Vec<&str> = rule.split('"').skip(1).step_by(2).collect();
    let mut labels: Vec<&str> = VERBS
        .iter()
        .flat_map(|v| v.arguments)
        .filter_map(|a| a.label)
        .filter(|label| *label != "=")
        .collect();
    listed.sort_unstable();
    labels.sort_unstable();
    labels.dedup();
    assert_eq!(listed, labels);
    assert!(VERBS.iter().all(|v| !labels.contains(&v.name)));
}

#[test]
fn entries_match_their_enum_variants() {
    for entry in VERBS {
        assert_eq!(entry.verb.entry().name, entry.name);
    }
    for entry in GUARDS {
        assert_eq!(entry.guard.entry().name, entry.name);
    }
    for entry in FUNCTIONS {
        assert_eq!(entry.function.entry().name, entry.name);
    }
    for entry in CODES {
        assert_eq!(entry.code.entry().name, entry.name);
    }
}
