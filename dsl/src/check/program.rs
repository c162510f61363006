//! Loads a runbook with its imports, and finds the procedures and guards that each file can use.

use std::collections::BTreeMap;
use std::ops::Range;

use super::cycles::find_cycles;
use super::loader::{Loader, LoaderError};
use crate::ast::{Guard, Procedure, Runbook, TopLevelItem};
use crate::checked::SourceText;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::parse::{MAX_BYTES, StepCache, parse_source, plain};
use crate::span::{Node, Span};

/// Maximum number of files, besides the runbook itself.
const MAX_IMPORTS: usize = 64;

/// A runbook and its imports. Files have the same indexes as their source texts: 0 is the runbook.
#[derive(Debug, Default)]
pub(super) struct Program {
    pub files: Vec<ProgramFile>,
    /// The files that the inventory names for their hooks.
    pub hook_files: Vec<usize>,
    /// Where each procedure is, by ID. IDs are assigned file by file.
    procedures: Vec<Location>,
    /// The same for guards, which have IDs of their own.
    guards: Vec<Location>,
}

#[derive(Clone, Copy, Debug)]
struct Location {
    file: usize,
    /// Index among the file's lines.
    line: usize,
}

#[derive(Debug, Default)]
pub(super) struct ProgramFile {
    pub lines: Vec<Node<TopLevelItem>>,
    pub imports: Vec<Import>,
    /// The files that its `run` lines name.
    pub runs: Vec<Import>,
    /// IDs of its own procedures.
    own_procedures: Range<usize>,
    /// IDs of the procedures that it can call, by name.
    pub procedures: BTreeMap<String, usize>,
    own_guards: Range<usize>,
    /// IDs of the guards that it can use, by name.
    pub guards: BTreeMap<String, usize>,
    /// This file or one of its imports couldn't be read, so `procedures` may be incomplete.
    pub incomplete: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Import {
    /// Span of the path.
    pub span: Span,
    pub file: usize,
}

impl Program {
    /// The procedure with this ID, and the index of its file.
    pub fn procedure(&self, id: usize) -> Option<(usize, &Procedure)> {
        let Location { file, line } = *self.procedures.get(id)?;
        match &self.files.get(file)?.lines.get(line)?.value {
            TopLevelItem::Procedure(procedure) => Some((file, procedure)),
            _ => None,
        }
    }

    pub fn is_hook(&self, id: usize) -> bool {
        self.procedure(id).is_some_and(|(_, procedure)| procedure.around.is_some())
    }

    /// IDs of all procedures.
    pub fn procedure_ids(&self) -> Range<usize> {
        0..self.procedures.len()
    }

    /// A file's own procedures, with their IDs.
    pub fn procedures_of(&self, file: usize) -> impl Iterator<Item = (usize, &Procedure)> {
        let file = self.files.get(file);
        let ids = file.map_or(0..0, |file| file.own_procedures.clone());
        ids.filter_map(|id| Some((id, self.procedure(id)?.1)))
    }

    /// The guard with this ID, and the index of its file.
    pub fn guard(&self, id: usize) -> Option<(usize, &Guard)> {
        let Location { file, line } = *self.guards.get(id)?;
        match &self.files.get(file)?.lines.get(line)?.value {
            TopLevelItem::Guard(guard) => Some((file, guard)),
            _ => None,
        }
    }

    pub fn guard_ids(&self) -> Range<usize> {
        0..self.guards.len()
    }

    /// A file's own guards, with their IDs.
    pub fn guards_of(&self, file: usize) -> impl Iterator<Item = (usize, &Guard)> {
        let file = self.files.get(file);
        let ids = file.map_or(0..0, |file| file.own_guards.clone());
        ids.filter_map(|id| Some((id, self.guard(id)?.1)))
    }

    pub fn runbook(&self, file: usize) -> Option<&Runbook> {
        let lines = &self.files.get(file)?.lines;
        lines.iter().find_map(|line| match &line.value {
            TopLevelItem::Runbook(runbook) => Some(runbook.as_ref()),
            _ => None,
        })
    }
}

/// Loads a file and all of its imports.
pub(super) fn load(
    source: SourceText,
    hooks: &[SourceText],
    loader: &dyn Loader,
    mut cache: Option<&mut StepCache>,
) -> (Program, Vec<SourceText>, Vec<Diagnostic>) {
    let mut program_loader = ProgramLoader {
        loader,
        sources: vec![source],
        program: Program::default(),
        problems: Vec::new(),
    };
    program_loader.parse_next(cache.take());
    program_loader.parse_rest();
    for source in hooks {
        // The runbook may have imported the file already, by another path.
        if program_loader.sources.iter().all(|known| known.text != source.text) {
            program_loader.program.hook_files.push(program_loader.sources.len());
            program_loader.sources.push(source.clone());
            program_loader.parse_rest();
        }
    }
    program_loader.reject_import_cycles();
    program_loader.mark_incomplete();
    program_loader.resolve_names();
    let ProgramLoader { program, sources, problems, .. } = program_loader;
    (program, sources, problems)
}

struct ProgramLoader<'a> {
    loader: &'a dyn Loader,
    sources: Vec<SourceText>,
    program: Program,
    problems: Vec<Diagnostic>,
}

impl ProgramLoader<'_> {
    fn parse_rest(&mut self) {
        while self.program.files.len() < self.sources.len() {
            self.parse_next(None);
        }
    }

    fn load_runs(&mut self, lines: &[Node<TopLevelItem>], from: usize) -> Vec<Import> {
        let items = lines.iter().flat_map(|line| match &line.value {
            TopLevelItem::Runbook(runbook) => runbook.block.lines.as_slice(),
            _ => &[],
        });
        let load = |run: &crate::ast::Run| {
            Some(Import { span: run.path.span, file: self.import("run", &run.path, from)? })
        };
        let runs = items.flat_map(super::run_in_loop::runs_in);
        runs.filter_map(load).collect()
    }

    /// Parses the next source, and loads its imports.
    fn parse_next(&mut self, cache: Option<&mut StepCache>) {
        let index = self.program.files.len();
        let mut file = ProgramFile::default();
        match parse_source(&self.sources[index].text, index, cache) {
            Err(problems) => {
                self.problems.extend(problems);
                file.incomplete = true;
            }
            Ok(parsed) => file.lines = parsed.lines,
        }
        for line in &file.lines {
            let TopLevelItem::Import(path) = &line.value else {
                continue;
            };
            let Some(imported) = self.import("import", path, index) else {
                file.incomplete = true;
                continue;
            };
            let span = path.span;
            match file.imports.iter().find(|i| i.file == imported) {
                Some(first) => self.problems.push(
                    Diagnostic::new(Code::Duplicate, "the file is imported twice", span)
                        .label("second time")
                        .with_label(first.span, "first time")
                        .help("keep one of them"),
                ),
                None => file.imports.push(Import { span, file: imported }),
            }
        }
        file.runs = self.load_runs(&file.lines, index);
        let first_procedure = self.program.procedures.len();
        let first_guard = self.program.guards.len();
        for (line, item) in file.lines.iter().enumerate() {
            let location = Location { file: index, line };
            match item.value {
                TopLevelItem::Procedure(_) => self.program.procedures.push(location),
                TopLevelItem::Guard(_) => self.program.guards.push(location),
                _ => {}
            }
        }
        file.own_guards = first_guard..self.program.guards.len();
        file.own_procedures = first_procedure..self.program.procedures.len();
        self.program.files.push(file);
    }

    /// Returns the index of the imported file.
    fn import(&mut self, keyword: &str, path: &Node<Expr>, from: usize) -> Option<usize> {
        let from = &self.sources[from].name;
        let found = read_file(self.loader, keyword, path, from, &mut self.problems)?;
        if let Some(known) = self.sources.iter().position(|s| s.name == found.name) {
            return Some(known);
        }
        let bytes: usize = self.sources.iter().map(|s| s.text.len()).sum();
        let exceeded = if self.sources.len() > MAX_IMPORTS {
            Some((Code::TooManyItems, format!("the runbook imports more than {MAX_IMPORTS} files")))
        } else if bytes + found.text.len() > MAX_BYTES {
            let message = "the runbook and its imports are larger than 4 MiB".to_owned();
            Some((Code::TooLarge, message))
        } else {
            None
        };
        if let Some((code, message)) = exceeded {
            self.problems.push(
                Diagnostic::new(code, message, path.span)
                    .label("one too many")
                    .help("import only files whose procedures are called"),
            );
            return None;
        }
        self.sources.push(found);
        Some(self.sources.len() - 1)
    }

    fn reject_import_cycles(&mut self) {
        let edges: Vec<Vec<usize>> = self
            .program
            .files
            .iter()
            .map(|file| file.imports.iter().map(|i| i.file).collect())
            .collect();
        for cycle in find_cycles(&edges) {
            let file = &self.program.files[cycle.from];
            let (Some(import), Some(first)) = (file.imports.get(cycle.edge), cycle.nodes.first())
            else {
                continue;
            };
            let name = &self.sources[*first].name;
            let path = cycle_path(cycle.nodes.iter().skip(1).map(|f| &self.sources[*f].name));
            self.problems.push(
                Diagnostic::new(
                    Code::ImportCycle,
                    format!("`{name}` imports itself{path}"),
                    import.span,
                )
                .label("creates a cycle")
                .help("move what both need into a third file, and import that"),
            );
        }
    }

    /// A file that imports an incomplete one is incomplete, too.
    fn mark_incomplete(&mut self) {
        let incomplete: Vec<bool> = self.program.files.iter().map(|f| f.incomplete).collect();
        for file in &mut self.program.files {
            file.incomplete |= file.imports.iter().any(|i| incomplete[i.file]);
        }
    }

    fn resolve_names(&mut self) {
        for file in 0..self.program.files.len() {
            self.program.files[file].procedures =
                self.visible_names(file, "procedures", |program, file| {
                    let procedures = program.procedures_of(file);
                    procedures.map(|(id, own)| (id, own.name.clone())).collect()
                });
            self.program.files[file].guards =
                self.visible_names(file, "guards", |program, file| {
                    let guards = program.guards_of(file);
                    guards.map(|(id, own)| (id, own.name.clone())).collect()
                });
        }
    }

    /// A file can use what it defines, and what its imports define. Returns the IDs.
    fn visible_names(
        &mut self,
        file: usize,
        kind: &str,
        defined_in: impl Fn(&Program, usize) -> Vec<(usize, Node<String>)>,
    ) -> BTreeMap<String, usize> {
        // The span is that of the name, or of the import that it comes from.
        let mut all = defined_in(&self.program, file);
        let imports = self.program.files[file].imports.iter();
        for import in imports.filter(|import| import.file != file) {
            let imported = defined_in(&self.program, import.file).into_iter();
            all.extend(imported.map(|(id, name)| (id, Node::new(name.value, import.span))));
        }

        let mut known: BTreeMap<String, (usize, Span)> = BTreeMap::new();
        for (id, name) in all {
            let Some((_, first)) = known.get(&name.value) else {
                known.insert(name.value, (id, name.span));
                continue;
            };
            let message = format!("there are two {kind} named `{}`", name.value);
            self.problems.push(
                Diagnostic::new(Code::DuplicateProcedure, message, name.span)
                    .label("second")
                    .with_label(*first, "first")
                    .help("rename one of them"),
            );
        }
        let ids = known.into_iter().map(|(name, (id, _))| (name, id));
        ids.collect()
    }
}

/// Reads the file that a line of the file `from` names. `keyword` is `import` or `run`.
pub(super) fn read_file(
    loader: &dyn Loader,
    keyword: &str,
    path: &Node<Expr>,
    from: &str,
    problems: &mut Vec<Diagnostic>,
) -> Option<SourceText> {
    let name = plain(path).unwrap_or_default();
    let relative = match name.strip_prefix("embedded:") {
        Some(shipped) if keyword == "run" => shipped,
        _ => &name,
    };
    if let Some((label, help)) = invalid_path(path, relative) {
        let invalid = Diagnostic::new(Code::BadImport, "this path can't be imported", path.span);
        problems.push(invalid.label(label).help(help));
        return None;
    }

    let error = match loader.import(&name, from) {
        Ok(found) => return Some(found),
        Err(error) => error,
    };
    let (code, label, help) = match error {
        LoaderError::NotFound { .. } => (
            Code::ImportMissing,
            "no such file",
            "write the path relative to the directory of the importing file",
        ),
        LoaderError::TooLarge { .. } => {
            (Code::TooLarge, "too large", "a runbook and its imports can have 4 MiB together")
        }
        LoaderError::Unreadable { .. } => (
            Code::ImportMissing,
            "can't be read",
            "make sure that the file is readable and is UTF-8 text",
        ),
    };
    let message = format!("{keyword} `{name}`: {error}");
    let missing = Diagnostic::new(code, message, path.span);
    problems.push(missing.label(label).help(help));
    None
}

/// The rest of a cycle, for an error message: ``, through `a`, `b` ``.
pub(super) fn cycle_path<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let names: Vec<String> = names.map(|n| format!("`{n}`")).collect();
    if names.is_empty() { String::new() } else { format!(", through {}", names.join(", ")) }
}

/// Label and help for a path that can't be imported.
fn invalid_path(path: &Node<Expr>, name: &str) -> Option<(&'static str, &'static str)> {
    const BELOW: &str = "import a file below this one's directory, or one that ships with runbook: `\"lib/members.etcdrb\"`";
    if plain(path).is_none() {
        return Some((
            "has braces",
            "`check` has to know this, because it reads the file: write the path without values",
        ));
    }
    if name.starts_with(['/', '~']) {
        return Some(("starts outside the directory", BELOW));
    }
    if name.split('/').any(|part| part == "..") {
        return Some(("leaves the directory", BELOW));
    }
    let invalid = |c: char| !(c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '/'));
    if name.contains(invalid) {
        return Some((
            "has a character that isn't allowed",
            "a path can have only letters, digits, `.`, `_`, `-` and `/`",
        ));
    }
    if name.split('/').any(|part| part.is_empty() || part == ".") {
        return Some(("has an empty or `.` part", BELOW));
    }
    (!name.ends_with(".etcdrb")).then_some(("not a runbook file", "runbook files end in `.etcdrb`"))
}
