//! Generates the reference in `docs/reference` from the binary, and checks that it's current.
//!
//! `UPDATE=1 cargo nextest run --workspace --all-features --test cli reference::` rewrites the pages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use runbook_diagnosis::explain::{ERRORS, FINDINGS, VAGUE_ERRORS, WARNINGS, describe};
use runbook_dsl::catalogue::IMPLIED_GUARDS;
use runbook_dsl::checked::{CheckedFile, CheckedRunbook, GuardUse, Item, SourceText};
use runbook_dsl::{Loader, LoaderError};
use runbook_etcd::releases;
use runbook_etcd::version::Version;
use runbook_model::etcd_log::FAULTS;
use runbook_report::text::wrap;

use crate::advice::files;
use crate::documents::{COMMANDS, help, pages, read};
use crate::support::Sandbox;

const START: &str = "<!-- generated: ";
const END: &str = "<!-- end -->";

#[test]
fn generated_parts_are_current() {
    let sandbox = Sandbox::new();
    let mut stale = Vec::new();
    for (path, page) in pages("docs/reference") {
        let mut parts = page.split(START);
        let mut wanted = parts.next().unwrap().to_owned();
        for part in parts {
            let (name, rest) = part.split_once(" -->").unwrap();
            let (_, by_hand) = rest.split_once(END).unwrap();
            let text = wrap_markdown(generate(name, &sandbox).trim());
            write!(wanted, "{START}{name} -->\n\n{text}\n{END}{by_hand}").unwrap();
        }
        if wanted != page && std::env::var_os("UPDATE").is_some() {
            let path = format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"));
            std::fs::write(path, wanted).unwrap();
        } else if wanted != page {
            stale.push(path);
        }
    }
    assert!(
        stale.is_empty(),
        "{stale:?} are out of date: run `UPDATE=1 cargo nextest run --workspace --all-features --test cli reference::`"
    );
}

fn generate(name: &str, sandbox: &Sandbox) -> String {
    match name {
        "commands" => commands(sandbox),
        "runbooks" => runbooks(sandbox),
        "catalogue" | "diagnostics" => catalogue(name),
        "findings" => table(
            &["cause", "meaning", "remedy while quorum holds"],
            FINDINGS.iter().map(|(cause, meaning, remedy)| {
                vec![format!("`{}`", cause.name()), meaning.to_string(), remedy.to_string()]
            }),
        ),
        "warnings" => table(
            &["cause", "meaning"],
            WARNINGS
                .iter()
                .map(|(cause, meaning)| vec![format!("`{}`", cause.name()), meaning.to_string()]),
        ),
        "errors" => errors(),
        "exit-codes" => exit_codes(sandbox),
        "etcd-versions" => etcd_versions(),
        "kubernetes-versions" => kubernetes_versions(),
        "host-versions" => host_versions(),
        "ansible-options" => options_table(&explained(name, sandbox)),
        "ansible-templates" => {
            let rows = explained(name, sandbox).into_iter();
            table(&["kind", "names"], rows.map(|(kind, names)| vec![kind, names.trim().to_owned()]))
        }
        _ => variables(name, sandbox),
    }
}

/// Each error has a heading, so that the site's search leads to it.
fn errors() -> String {
    let entry = |messages: &[&str], text: String| {
        let others: String =
            messages[1..].iter().map(|message| format!("    {message}\n")).collect();
        let others =
            if others.is_empty() { others } else { format!("Related messages:\n\n{others}\n") };
        format!("### {}\n\n{text}\n\n{others}", messages[0])
    };
    let mut out = "## Members that can't start\n\n".to_owned();
    for same in FAULTS.chunk_by(|a, b| a.1 == b.1) {
        let messages: Vec<_> = same.iter().map(|(message, _)| *message).collect();
        out += &entry(&messages, describe(same[0].1.into()));
    }
    for (heading, errors) in ERRORS.into_iter().chain([("Connections", VAGUE_ERRORS)]) {
        out += &format!("## {heading}\n\n");
        out.extend(
            errors
                .iter()
                .map(|error| entry(error.messages, format!("{} {}", error.meaning, error.advice))),
        );
    }
    out
}

/// Wraps paragraphs and list items, each of which is one line. Tables and code stay as they are.
fn wrap_markdown(text: &str) -> String {
    let line = |line: &str| match line.chars().next() {
        Some('|' | ' ') => format!("{line}\n"),
        Some('-') => wrap(line, 100, "  ") + "\n",
        _ => wrap(line, 100, "") + "\n",
    };
    text.lines().map(line).collect()
}

/// The catalogue's sections for one of its two pages.
fn catalogue(page: &str) -> String {
    let page_of = |heading: &str| match heading {
        "Diagnostics" => "diagnostics",
        _ => "catalogue",
    };
    let whole = format!("\n{}", runbook_dsl::catalogue_markdown());
    let sections = whole.split("\n## ").skip(1);
    let own = sections.filter(|section| page_of(section.lines().next().unwrap()) == page);
    own.map(|section| ["\n## ", section].concat()).collect()
}

fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut out = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(header.len()));
    for row in rows {
        let cells: Vec<_> = row.iter().map(|cell| cell.replace('|', "\\|")).collect();
        writeln!(out, "| {} |", cells.join(" | ")).unwrap();
    }
    out + "\n"
}

/// A name, and its description.
type Entry = (String, String);

/// The arguments and options under these headings of a help text.
fn help_entries(help: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<Entry> {
    let mut entries = Vec::<Entry>::new();
    let mut heading = "";
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim();
        match (line.len() - line.trim_start().len(), entries.last_mut()) {
            (0, _) => heading = text,
            _ if !is_wanted(heading) => {}
            (7.., Some((_, meaning))) => {
                let starts_line = text.starts_with("- ") || text == "Possible values:";
                *meaning += if starts_line { "<br>" } else { " " };
                *meaning += &text.split_whitespace().collect::<Vec<_>>().join(" ");
            }
            _ => {
                let (name, meaning) = text.split_once("  ").unwrap_or((text, ""));
                entries.push((name.to_owned(), meaning.trim().to_owned()));
            }
        }
    }
    for (_, meaning) in &mut entries {
        *meaning = meaning.trim().to_owned();
    }
    entries.retain(|(name, _)| name != "-h, --help");
    entries
}

fn is_heading_of_options(line: &str) -> bool {
    ["Arguments:", "Options:"].contains(&line) || line.ends_with(" options:")
}

fn options_table(entries: &[Entry]) -> String {
    let row = |(name, meaning): &Entry| {
        let meaning = meaning.trim().replace("=]", "]");
        vec![format!("`{name}`"), meaning]
    };
    table(&["argument", "meaning"], entries.iter().map(row))
}

fn commands(sandbox: &Sandbox) -> String {
    let status = help(sandbox, &["status"]);
    let shared = ["Inventory", "Connection", "Fleet"].map(|group| {
        let mut entries = help_entries(&status, |heading| heading == format!("{group} options:"));
        // Not every command with the other options has it.
        entries.retain(|(name, _)| !name.starts_with("-l,"));
        (group, entries)
    });
    let mut index = Vec::new();
    let mut sections = String::new();
    for command in COMMANDS {
        let name = command.join(" ");
        let text = help(sandbox, command);
        let about = text.lines().next().unwrap();
        let link = format!("[`{name}`](#{})", command.join("-"));
        index.push(vec![link, about.to_owned()]);
        let usage = text.lines().find(|l| l.starts_with("Usage:")).unwrap();
        write!(sections, "## {name}\n\n{about}.\n\n    {usage}\n\n").unwrap();
        let mut entries = help_entries(&text, is_heading_of_options);
        let mut links = Vec::new();
        for (group, options) in &shared {
            // A command that describes `-i` in its own way keeps that row.
            let mut others = options.iter().filter(|(name, _)| !name.starts_with("-i,"));
            if others.all(|entry| entries.contains(entry)) {
                entries.retain(|entry| !options.contains(entry));
                links.push(format!("[{0}](#{0}-options)", group.to_lowercase()));
            }
        }
        if !entries.is_empty() {
            sections += &options_table(&entries);
        }
        if !links.is_empty() {
            write!(sections, "Shared options: {}.\n\n", links.join(", ")).unwrap();
        }
        sections += &examples_and_notes(&text);
    }
    let shared =
        shared.map(|(group, options)| format!("## {group} options\n\n{}", options_table(&options)));
    table(&["command", "does"], index) + &shared.concat() + &sections
}

/// What follows the options in a help text.
fn examples_and_notes(help: &str) -> String {
    let parts = help.trim_end().split("\n\n");
    let parts = parts.skip_while(|part| !part.starts_with("Options:")).skip_while(|part| {
        part.starts_with(' ') || part.lines().next().is_some_and(is_heading_of_options)
    });
    let part = |part: &str| match part.strip_prefix("Examples:\n") {
        Some(lines) => format!("  {}\n\n", lines.replace('\n', "\n  ")),
        None => part.replace('\n', " ") + "\n\n",
    };
    parts.map(part).collect()
}

struct ShippedFiles;

impl Loader for ShippedFiles {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        self.import(&format!("templates/{name}"), "")
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        Ok(SourceText { name: path.to_owned(), text: read(&format!("playbooks/{path}")) })
    }
}

fn runbooks(sandbox: &Sandbox) -> String {
    let mut out = String::new();
    let mut libraries = String::new();
    for line in sandbox.runbook(&["view"]).stdout.lines() {
        let name = line.split(' ').next().unwrap();
        let source = ShippedFiles.import(name, "").ok().unwrap();
        match runbook_dsl::check_file(source, &ShippedFiles).unwrap().0 {
            CheckedFile::Runbook(runbook) => {
                write!(out, "## {}\n\n{}\n\n", runbook.name(), runbook.about()).unwrap();
                out += &parameters(&runbook);
                out += &overrides(&runbook, sandbox);
            }
            CheckedFile::Library(library) => {
                let rows = library.procedures().iter().map(|procedure| {
                    let typed = |(name, ty): &Entry| format!("{name}: {ty}");
                    let all: Vec<_> = procedure.parameters.iter().map(typed).collect();
                    let signature = format!("`{}({})`", procedure.name, all.join(", "));
                    vec![signature, procedure.about.clone()]
                });
                let rows = table(&["procedure", "does"], rows);
                write!(libraries, "### {name}\n\n{rows}").unwrap();
            }
        }
    }
    format!("{out}## Libraries\n\nYour own runbooks can import these files.\n\n{libraries}")
}

fn parameters(runbook: &CheckedRunbook) -> String {
    if runbook.parameters().is_empty() {
        return String::new();
    }
    let source = &runbook.sources()[0].text;
    let rows = runbook.parameters().iter().map(|parameter| {
        let ty = parameter.written_type();
        let default = match &parameter.default {
            Some(value) => format!("`{}`", source[value.span.start..value.span.end].trim()),
            None if ty.ends_with('?') => "none".to_owned(),
            None => "required".to_owned(),
        };
        let name = format!("`{}`", parameter.name.value);
        vec![name, format!("`{ty}`"), default, parameter.doc.clone()]
    });
    table(&["parameter", "type", "default", "meaning"], rows)
}

fn required_guards(items: &[Item]) -> Vec<&GuardUse> {
    let mut found = Vec::new();
    for item in items {
        match item {
            Item::Step(step) => found.extend(&step.requires),
            Item::Outage { items, .. }
            | Item::For { items, .. }
            | Item::ProcedureCall { items, .. } => found.extend(required_guards(items)),
            _ => {}
        }
    }
    found
}

/// The binary lists a runbook's overrides when it's given an unknown one.
fn overrides(runbook: &CheckedRunbook, sandbox: &Sandbox) -> String {
    let words = ["-i", "local.inv", "--override", "0", "--reason", "x"];
    let refusal = sandbox.runbook(&[&["plan", runbook.name()], &words[..]].concat());
    let (_, listed) = refusal.stderr.split_once("no override `0`").unwrap();
    let (_, listed) = listed.split_once("it has ").unwrap();
    let mut names = Vec::new();
    for word in listed.split_whitespace() {
        names.push(word.trim_end_matches(','));
        if !word.ends_with(',') {
            break;
        }
    }
    names.retain(|name| !["replace-files", "without-hash"].contains(name));
    let mut guards: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for guard in runbook.requires().iter().chain(required_guards(runbook.body())) {
        if let Some(name) = &guard.override_name {
            guards
                .entry(&name.value)
                .or_default()
                .extend(guard.built_ins().map(|part| part.name.as_str()));
        }
    }
    for guard in IMPLIED_GUARDS {
        if let Some(name) = guard.override_name {
            guards.entry(name).or_default().insert(guard.name);
        }
    }
    let row = |name: &&str| {
        let guards: Vec<&str> = guards[name].iter().copied().collect();
        vec![format!("`{name}`"), format!("`{}`", guards.join("`, `"))]
    };
    match names.is_empty() {
        true => String::new(),
        false => table(&["override", "guards"], names.iter().map(row)),
    }
}

/// The entries that `runbook explain` prints for a topic.
fn explained(topic: &str, sandbox: &Sandbox) -> Vec<Entry> {
    let output = sandbox.runbook(&["explain", topic]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    let mut entries: Vec<Entry> = Vec::new();
    for line in output.stdout.lines() {
        match (line.strip_prefix("    "), entries.last_mut()) {
            (Some(text), Some((_, meaning))) => meaning.extend([text, " "]),
            _ => entries.push((line.to_owned(), String::new())),
        }
    }
    entries
}

fn variables(topic: &str, sandbox: &Sandbox) -> String {
    let rows = explained(topic, sandbox).into_iter().map(|(names, text)| {
        let (meaning, default) = text.split_once("Default: ").unwrap_or((&text, "none"));
        let names = format!("`{}`", names.replace(", ", "`, `"));
        let default = default.trim().trim_end_matches('.');
        vec![names, default.to_owned(), meaning.trim().to_owned()]
    });
    table(&["variable", "default", "meaning"], rows)
}

fn exit_codes(sandbox: &Sandbox) -> String {
    let rows = explained("exit-codes", sandbox).into_iter();
    let rows = rows.map(|(code, meaning)| vec![code, meaning.trim().to_owned()]);
    table(&["code", "meaning"], rows)
}

fn etcd_versions() -> String {
    let (major, newest_minor) = releases::newest_known_series();
    let rows = (4..=newest_minor).map(|minor| {
        let first = Version::new(major, minor, 0);
        let mut all = (0..).map(|patch| Version::new(major, minor, patch));
        let oldest = all.find(|v| releases::unsafe_to_install(*v).is_none());
        let newest = match releases::end_of_support(first) {
            Some((since, _)) => format!("none: etcd ended its support in {since}"),
            None => releases::newest(first).to_string(),
        };
        let minimum = releases::missed_minimum(first).map(|minimum| minimum.version.to_string());
        let minimum = minimum.unwrap_or_default();
        vec![format!("{major}.{minor}"), newest, oldest.unwrap().to_string(), minimum]
    });
    let header = [
        "etcd",
        "recommended",
        "oldest that isn't refused",
        "needed before the next minor version",
    ];
    table(&header, rows)
}

/// The text between `before` and `after` in a file of the project.
fn between(file: &str, before: &str, after: char) -> String {
    let text = read(file);
    let (_, rest) = text.split_once(before).unwrap();
    rest.split(after).next().unwrap().to_owned()
}

fn kubernetes_versions() -> String {
    let file = "tests/lab/kubernetes-layer";
    format!(
        "The tests use the kubelet, kubeadm and the API server of Kubernetes {} or {}.",
        between(file, "CONDA_VERSION=", ' '),
        between(file, "MODULE_VERSION=", '\n')
    )
}

fn host_versions() -> String {
    let file = "engine/model/src/installation/old_host.rs";
    format!(
        "The oldest supported versions are systemd {} and GNU coreutils {}; uutils works, too.",
        between(file, "OLDEST_SYSTEMD: u32 = ", ';'),
        between(file, "OLDEST_COREUTILS: (u32, u32) = (", ')').replace(", ", ".")
    )
}

fn explained_names(topic: &str) -> BTreeSet<String> {
    let entries = explained(topic, &Sandbox::new());
    let names = entries.iter().flat_map(|(names, _)| names.split(", "));
    names.map(str::to_owned).collect()
}

/// The words that follow `before` in a text.
fn words_after<'a>(text: &'a str, before: &'a str) -> impl Iterator<Item = &'a str> {
    let is_end = |c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c);
    let rests = text.split(before).skip(1);
    rests.filter_map(move |rest| rest.split(is_end).next())
}

#[test]
fn every_inventory_variable_is_explained() {
    let known = runbook_inventory::VARIABLES.map(str::to_owned);
    assert_eq!(explained_names("inventory-variables"), BTreeSet::from(known));
}

#[test]
fn every_connection_variable_is_explained() {
    let source = read("engine/inventory/src/connection.rs");
    let known = words_after(&source, "\"ansible_").map(|name| format!("ansible_{name}"));
    // A key in a variable is only reported, and `ansible_` is how all names start.
    let known = known.filter(|name| !name.ends_with("private_key") && name != "ansible_");
    let mut explained = explained_names("connection-variables");
    explained.retain(|name| name.starts_with("ansible_"));
    assert_eq!(explained, known.collect());
}

#[test]
fn every_environment_variable_is_explained() {
    let mut sources = files("engine", "rs");
    sources.retain(|path, _| path.contains("/src/") && !path.contains("/tests/"));
    let source: String = sources.into_values().collect();
    let readers = ["var(\"", "var_os(\"", "variable(\"", "env = \""];
    let names = readers.iter().flat_map(|call| words_after(&source, call));
    let is_own =
        |name: &&str| !["HOME", "PATH", "DISPLAY"].contains(name) && !name.starts_with("ETCD_");
    let names = names.filter(|name| name.starts_with(char::is_uppercase));
    let mut names: BTreeSet<&str> = names.filter(is_own).collect();
    assert!(names.len() > 15, "{names:?}");
    let explained = explained_names("environment-variables");
    names.retain(|name| !explained.contains(*name));
    assert!(names.is_empty(), "add {names:?} to topics.rs");
}

#[test]
fn every_exit_code_is_explained() {
    let commands = read("engine/operations/src/context/exit.rs");
    let runs = read("engine/model/src/records/event.rs");
    let (_, runs) = runs.split_once("fn exit_code").unwrap();
    let (runs, _) = runs.split_once("\n    }").unwrap();
    let known = words_after(&commands, "u8 = ").chain(words_after(runs, "=> "));
    assert_eq!(explained_names("exit-codes"), known.map(str::to_owned).collect());
}

#[test]
fn every_guard_that_plans_add_is_explained() {
    let source = read("engine/plan/src/build/implied_guards.rs");
    let (_, function) = source.split_once("fn text_and_override").unwrap();
    let (function, _) = function.split_once("\n}").unwrap();
    let literals = function.split('"').skip(1).step_by(2);
    let names = literals.filter_map(|text| text.split('(').next());
    let is_name = |name: &&str| name.chars().all(|c| c.is_ascii_lowercase() || c == '-');
    let names: Vec<_> = names.filter(is_name).collect();
    assert!(names.len() > 20, "{names:?}");
    for name in names {
        let text = runbook_dsl::explain(name).unwrap_or_default();
        assert!(text.starts_with("guard"), "add `{name}` to implied_guards.rs");
    }
}
