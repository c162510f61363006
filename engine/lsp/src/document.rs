//! A file that is open in the editor. What is known about it is computed when it's first needed.

use std::cell::{OnceCell, RefCell};

use runbook_dsl::Analysis;
use runbook_dsl::parse::StepCache;
use serde_json::{Value, json};

use crate::syntax::Syntax;
use crate::text::{Edit, Text};

pub struct Document {
    pub uri: String,
    pub text: Text,
    /// The editor's number for this text.
    pub version: Option<i64>,
    pub analysis: OnceCell<Analysis>,
    /// Handed on from each version of the text to the next.
    pub steps: RefCell<StepCache>,
    syntax: OnceCell<Syntax>,
}

impl Document {
    pub fn new(uri: String, text: Text, version: Option<i64>) -> Self {
        Self {
            uri,
            text,
            version,
            analysis: OnceCell::new(),
            steps: RefCell::default(),
            syntax: OnceCell::new(),
        }
    }

    pub fn with_text(self, text: Text, version: Option<i64>) -> Self {
        Self { steps: self.steps, ..Self::new(self.uri, text, version) }
    }

    pub fn syntax(&self) -> &Syntax {
        self.syntax.get_or_init(|| Syntax::new(self.text.as_str()))
    }

    /// Its name for the checker.
    pub fn path(&self) -> String {
        let path = self.uri.strip_prefix("file://").unwrap_or(&self.uri);
        percent_encoding::percent_decode_str(path).decode_utf8_lossy().into_owned()
    }

    pub fn workspace_edit(&self, edits: Vec<Edit>) -> Value {
        let changes = Value::from_iter([(self.uri.as_str(), self.text.edits_to_json(edits))]);
        Value::from_iter([("changes", changes)])
    }

    /// Nothing if the text doesn't parse: the diagnostics already say why.
    pub fn formatting_edits(&self) -> Value {
        let old = self.text.as_str();
        match runbook_dsl::format_cached(old, &mut self.steps.borrow_mut()) {
            Ok(new) if new != old => self.text.edits_to_json(vec![(0..old.len(), new)]),
            _ => json!([]),
        }
    }
}
