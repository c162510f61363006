//! Compares with Kubernetes' own examples: every kind of every release, with all fields set.

#![allow(clippy::unwrap_used, reason = "a test whose setup fails should fail")]

use std::path::Path;
use std::process::Command;

use runbook_kubernetes::{DecodeError, Decoder, to_yaml};
use serde_json::Value;

/// Go writes `null` for some fields that protobuf leaves out, and the other way round.
fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let set = fields.into_iter().filter(|(_, value)| !value.is_null());
            set.map(|(name, v)| (name, without_nulls(v))).collect()
        }
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

fn check(path: &Path) {
    let object = Decoder::default().decode(b"", &std::fs::read(path).unwrap());
    // This is a frame of a watch, not an object: it names no kind, and is never stored.
    if path.ends_with("core.v1.WatchEvent.pb") {
        return assert!(matches!(object, Err(DecodeError::UnknownKind { .. })));
    }
    let object = object.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    assert_eq!(object.unknown_fields, [""; 0], "{}", path.display());
    let expected = std::fs::read(path.with_extension("json")).unwrap();
    let expected = without_nulls(serde_json::from_slice(&expected).unwrap());
    let json = without_nulls(object.into_json());
    assert_eq!(json, expected, "{}", path.display());
    let yaml = runbook_inventory::parse_yaml(&to_yaml(&json)).unwrap();
    assert_eq!(yaml, expected, "{}", path.display());
}

/// Needs Go, which downloads the modules.
#[runbook_test::needs(server, full_run(only_checks = "how Kubernetes objects are decoded"))]
#[test]
fn every_example_of_every_release_decodes_to_its_json() {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/make-table");
    let output = Command::new(program).arg("examples").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let directories = String::from_utf8(output.stdout).unwrap();
    assert!(directories.lines().count() >= 9, "{directories}");
    for directory in directories.lines() {
        let files = std::fs::read_dir(directory).unwrap();
        let files = files.map(|file| file.unwrap().path());
        let examples = files.filter(|path| path.extension().is_some_and(|e| e == "pb"));
        let count = examples.map(|path| check(&path)).count();
        assert!(count > 150, "{directory}: {count}");
        println!("{directory}: {count} examples");
    }
}
