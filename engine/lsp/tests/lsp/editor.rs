//! A small client with one document. The fuzz target uses it too.

use std::path::{Path, PathBuf};

use lsp_server::{Message, Notification, Request};
use runbook_dsl::checked::SourceText;
use runbook_dsl::{Loader, LoaderError};
use runbook_lsp::{Connection, Settings, serve};
use serde_json::{Value, json};

pub const URI: &str = "file:///my%20runbooks/own.etcdrb";
/// Marks the cursor in a text.
const CURSOR: char = '‸';

pub fn playbooks() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../playbooks").canonicalize().unwrap()
}

struct Playbooks;

impl Loader for Playbooks {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        self.import(&format!("templates/{name}"), "")
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        let read = |dir| {
            let name = format!("{}/{dir}{path}", playbooks().display()).replace("..", "");
            Some(SourceText { text: std::fs::read_to_string(&name).ok()?, name })
        };
        read("").or_else(|| read("lib/")).ok_or(LoaderError::NotFound { looked_in: Vec::new() })
    }
}

pub struct Editor {
    connection: Connection,
    pub text: String,
    /// A byte offset.
    pub cursor: usize,
    pub diagnostics: Vec<Value>,
}

impl Editor {
    pub fn open(marked: &str) -> Self {
        let (connection, server) = Connection::memory();
        let settings = Settings {
            loader: |_, _| Box::new(Playbooks),
            search: Vec::new(),
            shipped: ["backup.etcdrb", "restore.etcdrb"].map(str::to_owned).into(),
            program: PathBuf::new(),
            inventories: Vec::new(),
            groups: [("web".to_owned(), vec!["web1".to_owned(), "web2".to_owned()])].into(),
        };
        std::thread::spawn(move || serve(&server, settings).unwrap());
        let mut editor = Self {
            connection,
            text: marked.replacen(CURSOR, "", 1),
            cursor: marked.find(CURSOR).unwrap_or(0),
            diagnostics: Vec::new(),
        };
        editor.request("initialize", json!({})).unwrap();
        editor.send(Notification::new("initialized".to_owned(), json!({})));
        editor.notify("didOpen", json!({"textDocument": {"uri": URI, "text": editor.text}}));
        editor
    }

    fn send(&self, message: impl Into<Message>) {
        self.connection.sender.send(message.into()).unwrap();
    }

    /// Waits for the document's next diagnostics.
    pub fn notify(&mut self, method: &str, params: Value) {
        self.send(Notification::new(format!("textDocument/{method}"), params));
        loop {
            if let Message::Notification(published) = self.connection.receiver.recv().unwrap()
                && published.params["uri"] == URI
            {
                self.diagnostics = list(&published.params["diagnostics"]).to_vec();
                return;
            }
        }
    }

    pub fn request(&self, method: &str, params: Value) -> Result<Value, String> {
        self.send(Request::new(1.into(), method.to_owned(), params));
        loop {
            if let Message::Response(response) = self.connection.receiver.recv().unwrap() {
                return response.response_result.map_err(|error| error.message);
            }
        }
    }

    /// Sends a request about the cursor's position.
    pub fn ask_with(&self, method: &str, mut params: Value) -> Result<Value, String> {
        let before = &self.text[..self.cursor];
        let character = before.rsplit('\n').next().unwrap().encode_utf16().count();
        params["position"] = json!({"line": before.matches('\n').count(), "character": character});
        params["textDocument"] = json!({"uri": URI});
        self.request(&format!("textDocument/{method}"), params)
    }

    pub fn ask(&self, method: &str) -> Value {
        self.ask_with(method, json!({})).unwrap()
    }

    pub fn rename(&mut self, name: &str) -> Result<(), String> {
        let edit = self.ask_with("rename", json!({"newName": name}))?;
        self.apply(&edit["changes"][URI]);
        Ok(())
    }

    pub fn quick_fixes(&self) -> Value {
        self.ask_with("codeAction", json!({"context": {"only": ["quickfix"]}})).unwrap()
    }

    /// Makes the edits, and sends them to the server as changes.
    pub fn apply(&mut self, edits: &Value) {
        let mut changes = Vec::new();
        for edit in list(edits).iter().rev() {
            let new = edit["newText"].as_str().unwrap();
            self.text.replace_range(self.bytes(&edit["range"]), new);
            changes.push(json!({"range": edit["range"], "text": new}));
        }
        self.cursor = 0;
        self.notify("didChange", json!({"textDocument": {"uri": URI}, "contentChanges": changes}));
    }

    /// Panics if the range isn't in the text.
    pub fn bytes(&self, range: &Value) -> std::ops::Range<usize> {
        let offset = |position: &Value| {
            let number = |name: &str| position[name].as_u64().unwrap() as usize;
            let mut lines = self.text.split('\n');
            let start: usize = lines.by_ref().take(number("line")).map(|l| l.len() + 1).sum();
            let units: Vec<u16> = lines.next().unwrap().encode_utf16().collect();
            start + String::from_utf16(&units[..number("character")]).unwrap().len()
        };
        offset(&range["start"])..offset(&range["end"])
    }

    pub fn text_in(&self, range: &Value) -> &str {
        &self.text[self.bytes(range)]
    }

    /// Each colored text, with the number of its color.
    pub fn highlights(&self) -> Vec<(&str, u64)> {
        let data: Vec<u64> =
            serde_json::from_value(self.ask("semanticTokens/full")["data"].take()).unwrap();
        let mut line = 0;
        let mut column = 0;
        let decode = |token: &[u64]| {
            line += token[0];
            column = token[1] + if token[0] == 0 { column } else { 0 };
            let at = |character| json!({"line": line, "character": character});
            (self.text_in(&json!({"start": at(column), "end": at(column + token[2])})), token[3])
        };
        data.chunks(5).map(decode).collect()
    }

    /// Uses every feature. Panics if the server does, or if an answer points outside of the text.
    pub fn try_everything(&mut self) {
        self.check_ranges(&json!(self.diagnostics));
        for method in [
            "completion",
            "hover",
            "definition",
            "references",
            "formatting",
            "documentSymbol",
            "codeAction",
            "codeLens",
        ] {
            self.check_ranges(&self.ask(method));
        }
        self.highlights();
        if self.rename("renamed").is_err()
            && let Some(fix) = self.quick_fixes().get(0)
        {
            self.apply(&fix["edit"]["changes"][URI]);
        }
    }

    fn check_ranges(&self, value: &Value) {
        match value {
            Value::Object(fields) if fields.contains_key("start") => _ = self.text_in(value),
            Value::Object(fields) if fields.get("uri").is_none_or(|uri| uri == URI) => {
                fields.values().for_each(|field| self.check_ranges(field));
            }
            _ => list(value).iter().for_each(|item| self.check_ranges(item)),
        }
    }
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// One text from each item of a list.
pub fn texts<'a>(items: &'a Value, pointer: &str) -> Vec<&'a str> {
    list(items).iter().map(|item| item.pointer(pointer).unwrap().as_str().unwrap()).collect()
}
