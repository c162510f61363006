//! The file of a recording.

use std::collections::BTreeMap;

use runbook_model::host::HostName;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::probes::Probes;

/// A value that is no longer than this stays on one line.
const LINE_BYTES: usize = 320;

#[derive(Default, Serialize, Deserialize)]
pub struct Answers {
    /// When they were recorded, in seconds since the epoch.
    pub time_s: i64,
    pub(super) hosts: BTreeMap<HostName, Probes>,
    /// All other answers, by question. If a question was repeated, its last answer counts.
    pub(super) calls: BTreeMap<String, Value>,
}

impl Answers {
    pub fn to_json(&self) -> String {
        formatted(&json!(self), "") + "\n"
    }
}

fn formatted(value: &Value, indent: &str) -> String {
    let line = value.to_string();
    let deeper = format!("{indent} ");
    let block = |open, items: Vec<String>, close| {
        let items = items.join(&format!(",\n{deeper}"));
        format!("{open}\n{deeper}{items}\n{indent}{close}")
    };
    match value {
        Value::Array(items) if line.len() > LINE_BYTES => {
            let items = items.iter().map(|item| formatted(item, &deeper));
            block('[', items.collect(), ']')
        }
        Value::Object(fields) if line.len() > LINE_BYTES => {
            let field = |(name, value)| format!("{}: {}", json!(name), formatted(value, &deeper));
            block('{', fields.iter().map(field).collect(), '}')
        }
        _ => line,
    }
}
