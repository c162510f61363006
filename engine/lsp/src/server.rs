//! Receives the editor's messages, one at a time, and answers them.

use std::collections::BTreeSet;

use lsp_server::{Connection, ErrorCode, Message, Notification, ProtocolError, Request, Response};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::document::Document;
use crate::text::{Position, PositionRange, Text};
use crate::workspace::{Settings, Workspace};
use crate::{
    commands, completion, diagnostics, fixes, highlighting, hover, names, outline, quorum,
};

/// Serves one editor until it ends the session or goes away.
///
/// # Errors
/// The editor doesn't begin or end the session as the protocol requires.
pub fn serve(connection: &Connection, settings: Settings) -> Result<(), ProtocolError> {
    let editor = connection.initialize(capabilities())?;
    let mut server = Server {
        connection,
        workspace: Workspace::new(settings),
        outdated: BTreeSet::new(),
        can_open_files: editor["capabilities"]["window"]["showDocument"]["support"] == true,
    };
    for message in &connection.receiver {
        match message {
            Message::Request(request) if connection.handle_shutdown(&request)? => break,
            Message::Request(request) => server.respond(request),
            Message::Notification(notification) => server.update(notification),
            Message::Response(_) => {}
        }
        // Don't check a text that the next message may replace.
        if connection.receiver.is_empty() {
            server.publish_diagnostics();
        }
    }
    Ok(())
}

fn capabilities() -> Value {
    const INCREMENTAL: u8 = 2;
    json!({
        "textDocumentSync": {"openClose": true, "change": INCREMENTAL, "save": true},
        "completionProvider": {"triggerCharacters": [".", "(", "\""]},
        "hoverProvider": true,
        "definitionProvider": true,
        "referencesProvider": true,
        "renameProvider": {"prepareProvider": true},
        "documentFormattingProvider": true,
        "documentSymbolProvider": true,
        "codeActionProvider": true,
        "codeLensProvider": {"resolveProvider": false},
        "executeCommandProvider": {"commands": commands::COMMANDS},
        "semanticTokensProvider": {
            "legend": {"tokenTypes": highlighting::LEGEND, "tokenModifiers": []},
            "full": true,
            "range": true,
        },
    })
}

/// The parameters that this server reads, from all kinds of messages.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Params {
    text_document: DocumentParams,
    content_changes: Vec<Change>,
    position: Position,
    range: Option<PositionRange>,
    context: Value,
    new_name: String,
    command: String,
    /// The URI of the command's document.
    arguments: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DocumentParams {
    uri: String,
    version: Option<i64>,
    text: String,
}

#[derive(Deserialize)]
struct Change {
    /// Without it, the whole text is replaced.
    range: Option<PositionRange>,
    text: String,
}

type Refusal = (ErrorCode, String);

struct Server<'a> {
    connection: &'a Connection,
    workspace: Workspace,
    /// URIs for which the editor needs new diagnostics.
    outdated: BTreeSet<String>,
    can_open_files: bool,
}

impl Server<'_> {
    fn respond(&self, request: Request) {
        let params = serde_json::from_value(request.params);
        let params = params.map_err(|error| (ErrorCode::InvalidParams, error.to_string()));
        self.send(match params.and_then(|params| self.answer(&request.method, &params)) {
            Ok(result) => Response { id: request.id, response_result: Ok(result) },
            Err((code, message)) => Response::new_err(request.id, code as i32, message),
        });
    }

    fn answer(&self, method: &str, params: &Params) -> Result<Value, Refusal> {
        let failed = |message| (ErrorCode::RequestFailed, message);
        let unknown = || (ErrorCode::MethodNotFound, format!("`{method}` isn't supported"));
        let workspace = &self.workspace;
        let uri = params.arguments.first().unwrap_or(&params.text_document.uri);
        let document = match workspace.documents.get(uri) {
            Some(document) => document,
            None if uri.is_empty() => return Err(unknown()),
            None => return Err(failed(format!("{uri} isn't open"))),
        };
        let offset = document.text.offset(params.position);
        let bytes = bytes_or_all(&document.text, params.range);
        Ok(match method.trim_start_matches("textDocument/") {
            "completion" => completion::complete(workspace, document, offset).into(),
            "hover" => hover::hover(workspace, document, offset).into(),
            "definition" => names::definition(workspace, document, offset).into(),
            "references" => {
                let with_declaration = params.context["includeDeclaration"] == true;
                names::references(workspace, document, offset, with_declaration).into()
            }
            "prepareRename" => {
                names::prepare_rename(workspace, document, offset).map_err(failed)?
            }
            "rename" => {
                names::rename(workspace, document, offset, &params.new_name).map_err(failed)?
            }
            "formatting" => document.formatting_edits(),
            "documentSymbol" => outline::outline(document).into(),
            "semanticTokens/full" | "semanticTokens/range" => {
                highlighting::highlight(document, &bytes)
            }
            "codeAction" => {
                let mut actions = fixes::quick_fixes(workspace, document, &bytes);
                if params.context["only"].is_null() {
                    actions.extend(commands::actions(workspace, document, bytes.start));
                }
                actions.into()
            }
            "codeLens" => {
                let lenses = commands::lenses(workspace, document).into_iter();
                lenses.chain(quorum::lenses(workspace, document)).collect()
            }
            "workspace/executeCommand" => {
                let job =
                    commands::Job::new(workspace, document, &params.command, self.can_open_files)
                        .map_err(failed)?;
                let sender = self.connection.sender.clone();
                // A plan can wait for hosts, and the user keeps typing.
                std::thread::spawn(move || sender.send(job.run()).is_ok());
                Value::Null
            }
            _ => return Err(unknown()),
        })
    }

    fn update(&mut self, notification: Notification) {
        let Ok(params) = serde_json::from_value::<Params>(notification.params) else {
            return;
        };
        let DocumentParams { uri, version, text } = params.text_document;
        let documents = &mut self.workspace.documents;
        let method = notification.method.trim_start_matches("textDocument/");
        let changed = match method {
            "didOpen" => Some(Document::new(uri.clone(), Text::new(text), version)),
            "didChange" => documents.remove(&uri).map(|mut document| {
                for Change { range, text } in params.content_changes {
                    let edit = (bytes_or_all(&document.text, range), text);
                    let edited = document.text.edited(&[edit]);
                    document = document.with_text(edited, version);
                }
                document
            }),
            "didClose" => {
                documents.remove(&uri);
                None
            }
            "didSave" => None,
            _ => return,
        };
        let path = changed.as_ref().map(Document::path);
        for other in documents.values_mut() {
            // After a file is saved or closed, any import or template may be different.
            let is_affected =
                path.as_ref().zip(other.analysis.get()).is_none_or(|(path, analysis)| {
                    analysis.sources.iter().any(|source| source.name == *path)
                });
            if is_affected {
                other.analysis.take();
                self.outdated.insert(other.uri.clone());
            }
        }
        documents.extend(changed.map(|document| (uri.clone(), document)));
        self.outdated.insert(uri);
    }

    fn publish_diagnostics(&mut self) {
        for uri in std::mem::take(&mut self.outdated) {
            let params = match self.workspace.documents.get(&uri) {
                Some(document) => json!({
                    "uri": uri,
                    "version": document.version,
                    "diagnostics": diagnostics::all(&self.workspace, document),
                }),
                None => json!({"uri": uri, "diagnostics": []}),
            };
            self.send(Notification::new("textDocument/publishDiagnostics".to_owned(), params));
        }
    }

    fn send(&self, message: impl Into<Message>) {
        // This fails only if the editor is gone, which also ends the loop in `serve`.
        let _ = self.connection.sender.send(message.into());
    }
}

fn bytes_or_all(text: &Text, range: Option<PositionRange>) -> std::ops::Range<usize> {
    range.map_or(0..text.as_str().len(), |range| text.bytes(range))
}
