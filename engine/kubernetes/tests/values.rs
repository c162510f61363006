//! Values that no release's examples have: unknown, damaged, and hard to print.

#![allow(clippy::unwrap_used, reason = "a test whose setup fails should fail")]

use proptest::prelude::*;
use runbook_kubernetes::{DecodeError, Decoder, is_object, to_json, to_yaml};
use serde_json::{Value, json};

/// A field with fewer than 128 bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8], bytes].concat()
}

fn stored(api_version: &str, kind: &str, object: &[u8]) -> Vec<u8> {
    let head = [field(1, api_version.as_bytes()), field(2, kind.as_bytes())].concat();
    [b"k8s\0".to_vec(), field(1, &head), field(2, object)].concat()
}

#[test]
fn names_unknown_kinds_and_fields() {
    let decoder = Decoder::default();
    let metadata = field(1, &[field(1, b"a"), field(3, b"shop")].concat());
    let later = stored("v1", "ConfigMap", &[metadata.clone(), field(15, b"new")].concat());
    let object = decoder.decode(b"/k", &later).unwrap();
    assert_eq!(object.unknown_fields, ["field 15 of ConfigMap"]);
    assert_eq!(object.into_json()["metadata"], json!({"name": "a", "namespace": "shop"}));

    let route = stored("route.openshift.io/v1", "Route", &metadata);
    let error = decoder.decode(b"/k", &route).unwrap_err().to_string();
    assert!(error.ends_with("the kind Route of route.openshift.io/v1"), "{error}");
    assert_eq!(decoder.namespace(b"/k", &route).unwrap(), "shop");
    assert_eq!(decoder.decode(b"/k", &later[..later.len() - 1]), Err(DecodeError::Malformed));
    assert_eq!(decoder.decode(b"/k", b"\xd9\xd9\xf7\xa1"), Err(DecodeError::Cbor));
}

#[test]
fn only_what_an_api_server_wrote_is_an_object() {
    let custom = br#"{"apiVersion":"a.io/v1","kind":"A","metadata":{"uid":"1"}}"#;
    let manifest = br#"{"apiVersion":"a.io/v1","kind":"A","metadata":{"name":"a"}}"#;
    assert!(is_object(b"/any/prefix/a.io/as/a", custom));
    assert!(!is_object(b"/calico/resources/v3/a.io/as/a", custom));
    assert!(!is_object(b"/registry/a", manifest) && !is_object(b"/registry/a", b"k8s"));
}

fn json_value() -> impl Strategy<Value = Value> {
    let tricky =
        prop_oneof!["[ \n\t:#'\"|a0e._~-]{0,6}", "(?i)(y|no|on|null|0x1f|1e3)", "(?s).{0,4}"];
    let leaf =
        prop_oneof![tricky.clone().prop_map(Value::from), any::<i32>().prop_map(Value::from)];
    leaf.prop_recursive(3, 20, 3, move |inner| {
        let fields = prop::collection::btree_map(tricky.clone(), inner.clone(), 0..3);
        prop_oneof![
            prop::collection::vec(inner, 0..3).prop_map(Value::from),
            fields.prop_map(Value::from_iter)
        ]
    })
}

proptest! {
    #[test]
    fn text_means_its_value_and_has_no_control_characters(value in json_value()) {
        let value = json!({"top": value});
        let yaml = to_yaml(&value);
        let json = to_json(&value, true);
        prop_assert!(!yaml.chars().chain(json.chars()).any(|c| c.is_control() && c != '\n'));
        prop_assert_eq!(&serde_json::from_str::<Value>(&json).unwrap(), &value);
        prop_assert_eq!(runbook_inventory::parse_yaml(&yaml).unwrap(), value, "{}", yaml);
    }

    #[test]
    fn any_bytes_give_an_object_of_their_kind_or_an_error(bytes in prop::collection::vec(0..40_u8, 0..60)) {
        match Decoder::default().decode(b"/k", &stored("v1", "Pod", &field(2, &bytes))) {
            Ok(object) => prop_assert_eq!(object.kind(), "Pod"),
            Err(error) => prop_assert_eq!(error, DecodeError::Malformed),
        }
    }
}
