//! Finds and checks runbooks.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use runbook_dsl::checked::{CheckedFile, CheckedRunbook, SourceText};
use runbook_dsl::{Diagnostic, Loader, LoaderError};
use runbook_dsl::{Given, Site};
use runbook_text::suggest;

use super::inventories::hook_files;
use super::library::{
    EMBEDDED, EmbeddedFile, LIBRARY, LookupError, RUNBOOKS, SourceFile, find, first_in, import,
    template,
};
use super::request::RunbookRequest;
use crate::context::{Context, Failure, exit};

impl From<LookupError> for Failure {
    fn from(error: LookupError) -> Self {
        let help = match &error {
            LookupError::NotFound { name, shipped } => {
                let stems = shipped.iter().map(|s| s.trim_end_matches(".etcdrb"));
                let near = suggest::nearest(name.trim_end_matches(".etcdrb"), stems)
                    .map(|stem| suggest::question(&format!("{stem}.etcdrb")) + " ")
                    .unwrap_or_default();
                Some(format!("{near}shipped runbooks: {}", shipped.join(", ")))
            }
            LookupError::Unreadable { .. } => None,
        };
        Failure::input(error, help)
    }
}

/// Loads templates and imports: next to the runbook, then the embedded ones.
pub struct FileLoader {
    /// The runbook's directory; none for a shipped one.
    dir: Option<PathBuf>,
    /// RUNBOOK_PATH.
    search: Vec<PathBuf>,
}

impl FileLoader {
    pub fn new(dir: Option<&Path>, search: &[PathBuf]) -> Self {
        Self { dir: dir.map(Path::to_path_buf), search: search.to_vec() }
    }
}

impl Loader for FileLoader {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        match template(name, self.dir.as_deref()).map_err(|error| unreadable(name, error))? {
            Some(found) => Ok(SourceText { name: found.name, text: found.text }),
            None => {
                let adjacent = self.dir.iter().flat_map(|dir| [dir.join("templates"), dir.clone()]);
                let looked_in = adjacent
                    .map(|dir| Path::new(".").join(dir).components().collect::<PathBuf>())
                    .map(|dir| dir.display().to_string())
                    .chain(["the shipped runbooks".to_owned()])
                    .collect();
                Err(LoaderError::NotFound { looked_in })
            }
        }
    }

    fn template_beside(&self, name: &str, file: &str) -> Result<Option<SourceText>, LoaderError> {
        let dir = Path::new(file).parent().filter(|_| !is_embedded(file));
        let found = template(name, dir).map_err(|error| unreadable(name, error))?;
        Ok(found.as_ref().filter(|found| !is_embedded(&found.name)).map(source_text))
    }

    fn import(&self, path: &str, from: &str) -> Result<SourceText, LoaderError> {
        match import(path, from, &self.search) {
            Ok(Some(found)) => Ok(SourceText { name: found.name, text: found.text }),
            Ok(None) => {
                let adjacent = Path::new(from).parent().filter(|_| !is_embedded(from));
                let looked_in = adjacent
                    .map(|dir| Path::new(".").join(dir).display().to_string())
                    .into_iter()
                    .chain(self.search.iter().map(|dir| dir.display().to_string()))
                    .chain([shipped_files(path)])
                    .collect();
                Err(LoaderError::NotFound { looked_in })
            }
            Err(error) => Err(unreadable(path, error)),
        }
    }
}

fn unreadable(name: &str, error: LookupError) -> LoaderError {
    let (path, reason) = match error {
        LookupError::Unreadable { path, source } if source.kind() == ErrorKind::FileTooLarge => {
            return LoaderError::TooLarge { path };
        }
        LookupError::Unreadable { path, source } => (path, source.to_string()),
        LookupError::NotFound { .. } => (name.to_owned(), error.to_string()),
    };
    LoaderError::Unreadable { path, reason }
}

fn is_embedded(name: &str) -> bool {
    name.starts_with(EMBEDDED)
}

/// The shipped files, for an error about `path`.
fn shipped_files(path: &str) -> String {
    match suggest::nearest(path, RUNBOOKS.iter().map(|runbook| runbook.name)) {
        Some(near) => format!("the shipped runbooks (the most similar is {near})"),
        None => format!("the shipped files ({})", names(LIBRARY)),
    }
}

fn names(shipped: &[EmbeddedFile]) -> String {
    let names: Vec<&str> = shipped.iter().map(|s| s.name).collect();
    names.join(", ")
}

/// Checks a runbook or a library.
pub fn check_source(
    found: &SourceFile,
    search: &[PathBuf],
) -> Result<(CheckedFile, Vec<Diagnostic>), Vec<Diagnostic>> {
    runbook_dsl::check_file(source_text(found), &FileLoader::new(found.dir.as_deref(), search))
}

/// The file that `exec NAME` would run instead of the shipped runbook. None if there is no such
/// file, or if it and all its imports and templates are the same as the shipped ones.
pub(crate) fn modified_copy(name: &str, search: &[PathBuf]) -> Option<SourceFile> {
    let texts = |file: &SourceFile| match check_source(file, search).ok()?.0 {
        CheckedFile::Runbook(runbook) => {
            let texts = runbook.sources().iter().map(|source| source.text.clone());
            Some(texts.collect::<Vec<_>>())
        }
        CheckedFile::Library(_) => None,
    };
    let own = find(name, search).ok()?;
    let shipped = find(&format!("{EMBEDDED}{name}"), &[]).ok()?;
    (!is_embedded(&own.name) && texts(&own) != texts(&shipped)).then_some(own)
}

fn source_text(found: &SourceFile) -> SourceText {
    SourceText { name: found.name.clone(), text: found.text.clone() }
}

/// Finds and checks a runbook; shows its warnings.
pub fn read(name: &str, context: &Context) -> Result<CheckedRunbook, Failure> {
    let found = find(name, &context.environment.runbook_path)?;
    check(&found, Site::default(), context)
}

/// Like [`read`], with the hooks that the inventory names.
pub fn read_with_hooks(
    request: &RunbookRequest,
    context: &Context,
) -> Result<CheckedRunbook, Failure> {
    read_with_given(request, None, context)
}

/// Like [`read_with_hooks`]. With `given`, that is the runbook's only test.
pub fn read_with_given(
    request: &RunbookRequest,
    given: Option<Given<'_>>,
    context: &Context,
) -> Result<CheckedRunbook, Failure> {
    let search = &context.environment.runbook_path;
    let found = find(&request.runbook, search)?;
    // The runbook's own errors come before those of the inventory.
    let (files, members) = hook_files(request, context)
        .map_err(|failure| check(&found, Site::default(), context).err().unwrap_or(failure))?;
    let mut hooks = Vec::new();
    for file in files {
        let dirs = std::iter::once(&file.dir).chain(search).map(PathBuf::as_path);
        let source = first_in(dirs, &file.name)?
            .ok_or_else(|| Failure::new(exit::BAD_INPUT, file.not_found()))?;
        hooks.push(source_text(&source));
    }
    let site = Site { hooks: &hooks, has_single_member: members == 1, given };
    check(&found, site, context)
}

fn check(found: &SourceFile, site: Site<'_>, context: &Context) -> Result<CheckedRunbook, Failure> {
    let loader = FileLoader::new(found.dir.as_deref(), &context.environment.runbook_path);
    let (checked, warnings) = runbook_dsl::check_for_site(source_text(found), site, &loader)
        .map_err(|errors| Failure::all(exit::BAD_INPUT, errors))?;
    // The runbook was read once before, to learn which parameters `-e` may set.
    if site.given.is_none() {
        context.warn_about(warnings.iter().map(|w| w as &dyn miette::Diagnostic));
    }
    Ok(checked)
}

/// The name under which a command finds the shipped runbook, even beside a modified copy.
pub(crate) fn shipped_name(runbook: &str, context: &Context) -> String {
    match modified_copy(runbook, &context.environment.runbook_path) {
        Some(_) => format!("{EMBEDDED}{runbook}"),
        None => runbook.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::modified_copy;
    use crate::inputs::library::embedded_text;

    #[test]
    fn a_copy_is_modified_if_any_of_its_files_differs() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("lib")).unwrap();
        let is_modified = || modified_copy("replace.etcdrb", &[dir.path().into()]).is_some();
        assert!(!is_modified());
        for name in ["replace.etcdrb", "lib/membership.etcdrb", "etcd.service.j2"] {
            let path = dir.path().join(name);
            let text = embedded_text(name).unwrap();
            std::fs::write(&path, format!("{text}# ours\n")).unwrap();
            assert!(is_modified(), "{name}");
            std::fs::write(&path, text).unwrap();
            assert!(!is_modified(), "{name}");
        }
    }
}
