//! The open documents, and the files around them.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use runbook_dsl::checked::SourceText;
use runbook_dsl::span::Span;
use runbook_dsl::{Analysis, Loader, LoaderError};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::document::Document;
use crate::text::Text;

type NewLoader = fn(Option<&Path>, &[PathBuf]) -> Box<dyn Loader>;

pub struct Settings {
    /// Creates the loader for a runbook in this directory.
    pub loader: NewLoader,
    /// RUNBOOK_PATH, for the loader.
    pub search: Vec<PathBuf>,
    /// The file names of the runbooks that ship with the command.
    pub shipped: Vec<String>,
    /// The `runbook` command.
    pub program: PathBuf,
    /// As after `-i`.
    pub inventories: Vec<String>,
    /// The hosts of each group in these inventories.
    pub groups: BTreeMap<String, Vec<String>>,
}

pub struct Workspace {
    pub settings: Settings,
    /// By URI.
    pub documents: BTreeMap<String, Document>,
    scratch: OnceCell<io::Result<TempDir>>,
}

impl Workspace {
    pub fn new(settings: Settings) -> Self {
        Self { settings, documents: BTreeMap::new(), scratch: OnceCell::new() }
    }

    pub fn analysis<'a>(&self, document: &'a Document) -> &'a Analysis {
        document.analysis.get_or_init(|| {
            let source =
                SourceText { name: document.path(), text: document.text.as_str().to_owned() };
            runbook_dsl::analyze(source, &self.loader(document), &mut document.steps.borrow_mut())
        })
    }

    pub fn loader(&self, document: &Document) -> impl Loader {
        let saved =
            (self.settings.loader)(Path::new(&document.path()).parent(), &self.settings.search);
        EditorLoader { workspace: self, saved }
    }

    /// The protocol's form of a span in a document's analysis.
    pub fn location(&self, document: &Document, span: Span) -> Option<Value> {
        if span.source == 0 {
            return Some(json!({"uri": document.uri, "range": document.text.range(span.bytes())}));
        }
        let source = self.analysis(document).sources.get(span.source)?;
        self.location_in(source, span.bytes())
    }

    pub fn location_in(&self, source: &SourceText, bytes: Range<usize>) -> Option<Value> {
        let mut path = PathBuf::from(&source.name);
        if !path.is_file() {
            // Shipped files are in the binary, so the editor gets a copy.
            path = self.scratch_file(&source.name.replace(['/', ':'], "-"))?;
            if !path.exists() {
                std::fs::write(&path, &source.text).ok()?;
            }
        }
        let range = Text::new(source.text.clone()).range(bytes);
        Some(json!({"uri": file_uri(&path), "range": range}))
    }

    /// A path in a private directory that is removed when the server ends.
    pub fn scratch_file(&self, name: &str) -> Option<PathBuf> {
        let create = || {
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
            tempfile::Builder::new().prefix("runbook-").permissions(private).tempdir()
        };
        let directory = self.scratch.get_or_init(create).as_ref().ok()?;
        Some(directory.path().join(name))
    }
}

pub fn file_uri(path: &Path) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');
    format!("file://{}", utf8_percent_encode(&path.to_string_lossy(), ESCAPED))
}

/// Imports files as they are in the editor, saved or not.
struct EditorLoader<'a> {
    workspace: &'a Workspace,
    saved: Box<dyn Loader>,
}

impl Loader for EditorLoader<'_> {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        self.saved.template(name)
    }

    fn template_beside(&self, name: &str, file: &str) -> Result<Option<SourceText>, LoaderError> {
        self.saved.template_beside(name, file)
    }

    fn import(&self, path: &str, from: &str) -> Result<SourceText, LoaderError> {
        let mut source = self.saved.import(path, from)?;
        let mut documents = self.workspace.documents.values();
        if let Some(open) = documents.find(|open| open.path() == source.name) {
            open.text.as_str().clone_into(&mut source.text);
        }
        Ok(source)
    }
}
