//! Generates the published schema of `plan --format json` from the types. Only tests derive
//! `JsonSchema`, because the derived code would slow down every build of this crate.

use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use crate::plan::Plan;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/plan.schema.json");

fn schema() -> Value {
    let schema = SchemaSettings::draft2020_12()
        .for_serialize()
        .into_generator()
        .into_root_schema_for::<Plan>();
    let mut schema = serde_json::to_value(schema).unwrap();
    schema["$defs"]["Statement"] = json!({
        "type": "object",
        "properties": {
            "text": { "type": "string" },
            "tone": { "type": "string", "enum": ["plain", "good", "warn", "bad"] },
        },
        "required": ["text", "tone"],
    });
    let line = json!({ "$ref": "#/$defs/Statement" });
    let figure = |what| json!({ "description": what, "type": ["integer", "null"] });
    schema["properties"]["impact"] = json!({
        "description": "The plan's four lines. They follow from the other fields, and aren't stored.",
        "type": "object",
        "properties": {
            "does": line, "down": line, "loses": line, "undo": line,
            "lowest_quorum": { "anyOf": [{ "$ref": "#/$defs/Quorum" }, { "type": "null" }] },
            "outage_ms": figure("Estimated milliseconds without quorum; null if unknown."),
            "lost_keys": figure("Keys that go or lose their value; null if unknown."),
        },
        "required": ["does", "down", "loses", "undo", "lowest_quorum", "outage_ms", "lost_keys"],
    });
    schema
}

#[test]
fn published_schema_is_up_to_date() {
    let generated = format!("{:#}\n", schema());
    if std::env::var_os("WRITE_SCHEMA").is_some() {
        std::fs::write(PATH, &generated).unwrap();
    }
    let published = std::fs::read_to_string(PATH).unwrap_or_default();
    assert!(
        generated == published,
        "docs/plan.schema.json is out of date; update it with `WRITE_SCHEMA=1 cargo nextest run --workspace --all-features --lib schema`"
    );
}
