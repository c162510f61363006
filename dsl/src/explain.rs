//! Explains the words of the language, for `runbook explain` and for the reference.

use std::fmt::Write as _;

use crate::ansible::{self, HABITS};
use crate::ast::TopLevelItem;
use crate::catalogue::OVERRIDES;
use crate::catalogue::OverrideEntry;
use crate::catalogue::by_use;
use crate::catalogue::{
    Argument, ArgumentType, FUNCTIONS, Function, FunctionEntry, GUARDS, GuardEntry, IMPLIED_GUARDS,
    ImpliedGuardEntry, KEYWORDS, KeywordEntry, Place, TYPES, TypeEntry, VERBS, Verb, VerbEffect,
    VerbEntry,
};
use crate::check::{BUILTIN_NAMES, SNAPSHOT_FIELDS, builtin_fields, signature, usage};
use crate::codes::{CODES, CodeEntry, Severity};
use crate::span::Node;

const LISTS: [&str; 7] = ["verbs", "guards", "overrides", "functions", "types", "codes", "ansible"];

/// Explains any word of the language, a diagnostic code, or a word of Ansible.
/// `verbs`, `guards`, `functions`, `types` and `codes` list them. None if the word is unknown.
pub fn explain(word: &str) -> Option<String> {
    let word = word.trim().trim_matches('`');
    let mut out: Vec<String> = Vec::new();
    out.extend(OverrideEntry::named(word).map(explain_override));
    out.extend(Verb::parse(word).map(Verb::entry).map(explain_verb));
    out.extend(GUARDS.iter().filter(|e| e.name == word).map(explain_guard));
    out.extend(
        IMPLIED_GUARDS
            .iter()
            .filter(|e| e.name == word || e.override_name == Some(word))
            .map(explain_implied_guard),
    );
    out.extend(FUNCTIONS.iter().filter(|e| e.name == word).map(explain_function));
    out.extend(TYPES.iter().filter(|e| e.name == word).map(explain_type));
    out.extend(
        KEYWORDS
            .iter()
            .filter(|e| e.name == word || e.name.split(' ').any(|part| part == word))
            .map(explain_keyword),
    );
    out.extend(
        CODES
            .iter()
            .filter(|e| e.name == word || e.name.rsplit("::").next() == Some(word))
            .map(explain_code),
    );
    out.extend(list_names(word));
    out.extend(explain_builtin(word));
    if out.is_empty() { explain_part(word) } else { Some(out.join("\n")) }
}

/// The definition of a guard with the comments above it. None unless the file is valid and has it.
pub fn explain_own_guard(name: &str, file: &str, text: &str) -> Option<String> {
    let lines = crate::parse(text).ok()?.lines;
    let defines = |line: &&Node<TopLevelItem>| matches!(&line.value, TopLevelItem::Guard(guard) if guard.name.value == name);
    let span = lines.iter().find(defines)?.span;
    let above = text.get(..span.start)?.lines().rev();
    let mut shown: Vec<_> = above.take_while(|line| line.starts_with('#')).collect();
    shown.reverse();
    shown.extend(text.get(span.bytes())?.lines());
    let (number, _) = crate::diagnostic::line_column(text, span.start);
    Some(format!("guard `{name}`, defined in {file}:{number}\n\n  {}\n", shown.join("\n  ")))
}

/// Explains what a word is part of: `every` of `retry`, or `restarted` of `service`.
fn explain_part(word: &str) -> Option<String> {
    let keywords = KEYWORDS.iter().filter(|e| e.words().any(|w| w == word));
    let verbs = VERBS.iter().filter(|e| e.words().any(|w| w == word));
    let guards = GUARDS.iter().filter(|e| e.arguments.iter().any(|a| a.ty.words().contains(&word)));
    let mut out: Vec<String> = keywords.map(explain_keyword).collect();
    out.extend(verbs.map(explain_verb).chain(guards.map(explain_guard)));
    out.extend(ansible::habit(word).map(|habit| format!("Ansible's `{word}`: {}\n", habit.help())));
    if SNAPSHOT_FIELDS.contains(&word.rsplit('.').next().unwrap_or(word)) {
        out.push(explain_function(Function::SnapshotInspect.entry()));
    }
    if out.is_empty() {
        let quoting = KEYWORDS.iter().filter(|e| e.quoted_words().any(|w| w == word));
        out.extend(quoting.map(explain_keyword));
    }
    (!out.is_empty()).then(|| out.join("\n"))
}

/// Explains `host`, or `host.name`.
fn explain_builtin(path: &str) -> Option<String> {
    let (name, field) = path.split_once('.').unwrap_or((path, ""));
    let meaning = match name {
        "run" => "The current run",
        "cluster" => "The cluster's name",
        "host" => "The host that a step is working on, or that a condition is about",
        "member" => {
            "The etcd member on the host that a step is working on, or that a condition is about"
        }
        _ => return None,
    };
    let fields = builtin_fields(name);
    let paths = fields.iter().map(|field| format!("{name}.{field}"));
    (field.is_empty() || fields.contains(&field))
        .then(|| format!("built-in name `{name}`\n\n{meaning}.\n{}", word_list(paths)))
}

/// All words, by topic.
pub fn overview() -> String {
    let keywords = |place: Place| word_list(place.keywords().map(|e| e.name));
    let [verbs, other_verbs] = word_lists(VERBS, |e| e.name);
    let [guards, other_guards] = word_lists(GUARDS, |e| e.name);
    let [functions, other_functions] = word_lists(FUNCTIONS, |e| e.name);
    let topics = [
        ("In a file", keywords(Place::File)),
        ("In a runbook", keywords(Place::Runbook)),
        ("Options of a step", keywords(Place::StepOption)),
        ("In a step", keywords(Place::Step)),
        ("Verbs", verbs),
        ("After a verb", keywords(Place::AfterVerb)),
        ("Guards", guards),
        ("After a guard", keywords(Place::AfterGuard)),
        ("After a failure", keywords(Place::OnFailure)),
        ("In a test", keywords(Place::Test)),
        ("In values", keywords(Place::Value)),
        ("Built-in names", word_list(BUILTIN_NAMES)),
        ("Functions", functions),
        ("Types", word_list(TYPES.iter().map(|e| e.name))),
        ("Verbs for shipped runbooks", other_verbs),
        ("Guards for shipped runbooks", other_guards),
        ("Functions for shipped runbooks", other_functions),
        ("Longer lists", word_list(LISTS)),
    ];
    let topics = topics.map(|(title, words)| format!("{title}:\n{words}"));
    topics.concat() + "\n`runbook explain WORD` explains any of them.\n"
}

fn word_lists<T>(entries: &[T], name: fn(&T) -> &str) -> [String; 2] {
    by_use(entries, name).map(|group| word_list(group.into_iter().map(name)))
}

fn tables<T>(entries: &[T], name: fn(&T) -> &str, row: fn(&T) -> [String; 2]) -> String {
    by_use(entries, name)
        .map(|group| runbook_text::table::text(&group.into_iter().map(row).collect::<Vec<_>>()))
        .join("\nFor shipped runbooks:\n")
}

/// Indented lines of at most 80 columns.
fn word_list(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        let word = word.as_ref();
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < 78 => line.extend([", ", word]),
            _ => lines.push(format!("  {word}")),
        }
    }
    if lines.is_empty() { String::new() } else { lines.join(",\n") + "\n" }
}

/// The closest word that [`explain`] knows.
pub fn did_you_mean(word: &str) -> Option<&'static str> {
    let codes = CODES.iter().flat_map(|e| [e.name, e.name.rsplit("::").next().unwrap_or(e.name)]);
    let known = VERBS
        .iter()
        .map(|e| e.name)
        .chain(GUARDS.iter().map(|e| e.name))
        .chain(IMPLIED_GUARDS.iter().map(|e| e.name))
        .chain(FUNCTIONS.iter().map(|e| e.name))
        .chain(TYPES.iter().map(|e| e.name))
        .chain(KEYWORDS.iter().map(|e| e.name))
        .chain(OVERRIDES.iter().map(|e| e.name))
        .chain(codes)
        .chain(LISTS);
    crate::suggest::nearest(word, known)
}

fn list_names(word: &str) -> Option<String> {
    let rows: Vec<(String, &str)> = match word {
        "verbs" => return Some(tables(VERBS, |e| e.name, |e| [e.name.into(), e.doc.into()])),
        "guards" => {
            return Some(tables(
                GUARDS,
                |e| e.name,
                |e| [signature(e.name, e.arguments), e.doc.into()],
            ));
        }
        "functions" => {
            return Some(tables(
                FUNCTIONS,
                |e| e.name,
                |e| [signature(e.name, e.arguments), e.doc.into()],
            ));
        }
        "overrides" => OVERRIDES.iter().map(|e| (e.name.to_owned(), e.advice)).collect(),
        "types" => TYPES.iter().map(|e| (e.name.to_owned(), e.doc)).collect(),
        "codes" => CODES.iter().map(|e| (e.name.to_owned(), "")).collect(),
        "ansible" => {
            let habits = HABITS.iter().map(|h| format!("{}\n  {}\n", h.words.join(", "), h.help()));
            return Some(habits.collect::<Vec<_>>().join("\n"));
        }
        _ => return None,
    };
    let rows = rows.into_iter().map(|(name, doc)| [name, doc.to_owned()]);
    Some(runbook_text::table::text(&rows.collect::<Vec<_>>()))
}

fn explain_override(OverrideEntry { name, advice, .. }: &OverrideEntry) -> String {
    format!("override `{name}`\n\n  --override {name} --reason TEXT\n\n{advice}\n")
}

fn explain_verb(entry: &VerbEntry) -> String {
    let mut out =
        format!("verb `{}`\n\n  {}\n\n{}.\n", entry.name, usage(entry), capitalize(entry.doc));
    write_arguments(&mut out, entry.arguments);
    let effects: Vec<&str> = entry.effects.iter().map(|e| effect_text(*e)).collect();
    let _ = write!(out, "\nEffect: {}.\nUndo: {}.\n", effects.join("; "), undo_text(entry));
    let _ = write!(out, "\nExample:\n  {}\n", entry.example);
    out
}

fn explain_guard(entry: &GuardEntry) -> String {
    let mut out = format!(
        "guard `{}`\n\nHolds when {}.\n",
        signature(entry.name, entry.arguments),
        entry.doc
    );
    write_arguments(&mut out, entry.arguments);
    if entry.guard.may_omit_hosts() {
        out.push_str(match entry.arguments[0].name {
            "members" => "\nWithout `members`, it is about the cluster's members.\n",
            _ => "\nWithout `hosts`, it is about the hosts of its step, `on` or `where`, or else about the cluster's members.\n",
        });
    }
    let _ = write!(out, "\nExample:\n  {}\n", entry.example);
    out
}

fn explain_implied_guard(entry: &ImpliedGuardEntry) -> String {
    let accepted = match entry.override_name {
        Some(name) => format!("To continue anyway, add `--override {name} --reason TEXT`."),
        None => "It can't be overridden.".to_owned(),
    };
    format!(
        "guard `{}`\n\nHolds when {}.\n\nPlans get this guard where they need it; a runbook can't use it.\n{accepted}\n",
        entry.name, entry.doc
    )
}

fn result_type(entry: &FunctionEntry) -> String {
    use crate::catalogue::Function;
    if matches!(entry.function, Function::Max | Function::Min) {
        "value of the same type".to_owned()
    } else {
        (entry.result)().to_string()
    }
}

fn explain_function(entry: &FunctionEntry) -> String {
    let mut out = format!(
        "function `{}`, returns a {}\n\n{}.\n",
        signature(entry.name, entry.arguments),
        result_type(entry),
        capitalize(entry.doc)
    );
    write_arguments(&mut out, entry.arguments);
    let _ = write!(out, "\nExample:\n  {}\n", entry.example);
    out
}

fn explain_type(entry: &TypeEntry) -> String {
    format!(
        "type `{}`\n\n{}.\n\nExample:\n  {}\n",
        entry.name,
        capitalize(entry.doc),
        entry.example
    )
}

fn explain_keyword(entry: &KeywordEntry) -> String {
    format!(
        "word `{}`\n\n  {}\n\n{}\n\nExample:\n  {}\n",
        entry.name,
        entry.form,
        entry.doc,
        entry.example.replace('\n', "\n  ")
    )
}

fn explain_code(entry: &CodeEntry) -> String {
    let severity = match entry.severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
    };
    format!("{severity} `{}`\n\n{}\n", entry.name, entry.full_explanation())
}

fn write_arguments(out: &mut String, arguments: &[Argument]) {
    if arguments.is_empty() {
        return;
    }
    out.push('\n');
    for argument in arguments {
        let name = argument.label.unwrap_or(argument.name);
        let optional = if argument.optional { ", optional" } else { "" };
        let _ = writeln!(
            out,
            "  {name}: {}{optional}. {}.",
            accepted_values(argument.ty),
            capitalize(argument.doc)
        );
    }
}

fn accepted_values(ty: ArgumentType) -> String {
    let words =
        |words: &[&str]| words.iter().map(|w| format!("`{w}`")).collect::<Vec<_>>().join(" or ");
    match ty {
        ArgumentType::Value(types) => {
            types.iter().map(|t| t.as_str()).collect::<Vec<_>>().join(" or ")
        }
        ArgumentType::Word(list) => words(list),
        ArgumentType::Words(list) => format!("one of, or a list of, {}", words(list)),
        ArgumentType::WordOrText => "a word or quoted text".to_owned(),
        ArgumentType::Target => "a target".to_owned(),
        ArgumentType::Template => "a template's name".to_owned(),
    }
}

fn effect_text(effect: VerbEffect) -> &'static str {
    match effect {
        VerbEffect::Reads => "reads only",
        VerbEffect::ChangesHost => "changes files, packages or users on the host",
        VerbEffect::StopsVoter => "may stop a member",
        VerbEffect::StartsMember => "may start a member",
        VerbEffect::ArchivesData => "moves a data directory out of the way",
        VerbEffect::ReplacesData => "replaces a data directory",
        VerbEffect::AddsMember => "adds a member to the cluster",
        VerbEffect::AddsVoter => "gives a learner a vote",
        VerbEffect::RemovesMember => "removes a member from the cluster",
        VerbEffect::ChangesPeerUrl => "changes a member's peer URL",
        VerbEffect::MovesLeader => "moves leadership to another member",
        VerbEffect::DropsHistory => "drops old revisions",
        VerbEffect::WritesKeys => "puts or deletes keys",
        VerbEffect::ChangesAccess => "changes who may use the cluster",
        VerbEffect::PausesMember => "pauses a member",
        VerbEffect::ClearsAlarm => "clears an alarm",
        VerbEffect::PreparesDowngrade => "begins or ends a downgrade",
        VerbEffect::WritesControlHost => "writes files on the control node",
        VerbEffect::Opaque => "unknown",
    }
}

fn undo_text(entry: &VerbEntry) -> &'static str {
    entry.undo.unwrap_or("not automatic; write `undo { ... }` if it can be undone")
}

/// Text that starts with a backtick stays as it is.
fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map(|c| c.to_uppercase().chain(chars).collect()).unwrap_or_default()
}

/// The generated part of docs/reference/catalogue.md.
pub fn catalogue_markdown() -> String {
    let mut out = String::from("## Keywords\n\n| keyword | meaning |\n|---|---|\n");
    for entry in KEYWORDS {
        // A cell has one line. The other lines of `test` have a page of their own.
        let summary = entry.doc.lines().next().unwrap_or_default();
        let form = escape_cell(entry.form);
        let _ = writeln!(out, "| `{form}` | {} |", escape_cell(summary));
    }
    out.push_str("\n## Types\n\n| type | meaning | example |\n|---|---|---|\n");
    for entry in TYPES {
        let _ = writeln!(
            out,
            "| `{}` | {} | `{}` |",
            entry.name,
            escape_cell(entry.doc),
            escape_cell(entry.example)
        );
    }
    out.push_str("\n## Verbs\n");
    for entry in VERBS {
        write_verb_markdown(&mut out, entry);
    }
    out.push_str("\n## Guards\n\n| guard | holds when |\n|---|---|\n");
    for entry in GUARDS {
        let usage = signature(entry.name, entry.arguments);
        let _ = writeln!(out, "| `{usage}` | {} |", escape_cell(entry.doc));
    }
    out.push_str("\n## Functions\n\n| function | returns | meaning |\n|---|---|---|\n");
    for entry in FUNCTIONS {
        let empty = if entry.may_be_empty { ", can be empty" } else { "" };
        let usage = signature(entry.name, entry.arguments);
        let result = result_type(entry);
        let _ = writeln!(out, "| `{usage}` | {result}{empty} | {} |", escape_cell(entry.doc));
    }
    out.push_str(
        "\n## Guards that plans add\n\n| guard | holds when | override |\n|---|---|---|\n",
    );
    for entry in IMPLIED_GUARDS {
        let name = entry.override_name.map_or("none".to_owned(), |name| format!("`{name}`"));
        let _ = writeln!(out, "| `{}` | {} | {name} |", entry.name, entry.doc);
    }
    out.push_str("\n## Overrides\n\n| override | its use and its risk |\n|---|---|\n");
    for entry in OVERRIDES {
        let _ = writeln!(out, "| `{}` | {} |", entry.name, entry.advice);
    }
    out.push_str("\n## Diagnostics\n\n| code | meaning and fix |\n|---|---|\n");
    for entry in CODES {
        let warning = if entry.severity == Severity::Warning { " (warning)" } else { "" };
        let _ = writeln!(
            out,
            "| `{}`{warning} | {} |",
            entry.name,
            escape_cell(&entry.full_explanation())
        );
    }
    out
}

fn write_verb_markdown(out: &mut String, entry: &VerbEntry) {
    let mut usage = usage(entry);
    // The manual has 100 columns.
    if let Some(at) = usage.get(..97).and_then(|line| line.rfind(" [")) {
        usage.insert_str(at, "\n       ");
    }
    let _ = write!(out, "\n### {}\n\n    {usage}\n\n{}.\n", entry.name, capitalize(entry.doc));
    if !entry.arguments.is_empty() {
        out.push('\n');
    }
    for argument in entry.arguments {
        let name = argument.label.unwrap_or(argument.name);
        let optional = if argument.optional { ", optional" } else { "" };
        let _ = writeln!(
            out,
            "- `{name}` ({}{optional}): {}",
            accepted_values(argument.ty),
            argument.doc
        );
    }
    let effects: Vec<&str> = entry.effects.iter().map(|e| effect_text(*e)).collect();
    let _ = write!(
        out,
        "\nEffect: {}. Undo: {}.\n\nExample: `{}`\n",
        effects.join("; "),
        undo_text(entry),
        entry.example
    );
}

/// Escapes text for a Markdown table.
fn escape_cell(text: &str) -> String {
    text.replace('|', "\\|")
}
