//! A literal means the same in a runbook, on the command line, in a file, and in any kind of
//! inventory.

use std::collections::BTreeMap;

use crate::support::case::{MemoryFiles, RUN, check_runbook, inventory, plan_request};
use crate::support::view;
use proptest::prelude::*;
use runbook_inventory::{Overrides, Parameters, StdFiles};
use runbook_plan::{PlanError, Request};
use serde_json::{Value as Json, json};

/// The value of a parameter in the plan. `inventory_file` is a name and its text, `argument` the
/// value on the command line.
fn planned_value(
    ty: &str,
    default: &str,
    inventory_file: (&str, &str),
    argument: Option<Json>,
) -> Result<String, Vec<PlanError>> {
    let usage = if ty.ends_with("(string)") {
        "for item in value { print \"{item}\" }"
    } else {
        "shell \"echo {value}\" changes nothing"
    };
    let text = format!(
        "runbook own {{\n  about \"Shows a value.\"\n  edition 1\n  param value: {ty}{default}\n  \
         target members = group(etcd)\n  step \"Show\" on members {{\n    \
         {usage}\n  }}\n}}\n"
    );
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(inventory_file.0);
    std::fs::write(&path, inventory_file.1).unwrap();
    let argument = argument.map(|value| ("value".to_owned(), value));
    let request = Request {
        checked: &check_runbook("own.etcdrb", text),
        inventory: &inventory(&path),
        connection: &Overrides::default(),
        arguments: &argument.into_iter().collect(),
        limit: None,
        overrides: &BTreeMap::new(),
        run: RUN,
        tool: "0.0.0",
        files: &MemoryFiles(BTreeMap::new()),
        now: view::NOW,
    };
    let (plan, _) = plan_request(&request, view::running)?;
    Ok(plan.parameters[0].value.clone())
}

const HOSTS: (&str, &str) = ("hosts.ini", "[etcd]\netcd1\n");

fn value_in_file(text: &str) -> Option<Json> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let given = [format!("@{}", file.path().display())];
    let known = Parameters::from([("value".into(), false)]);
    let hosts = runbook_inventory::load(
        &[runbook_inventory::InventorySpec::new("etcd1,")],
        &StdFiles::default(),
    );
    let read = hosts.unwrap().add_extra_vars(&given, Some(&known), &StdFiles::default());
    read.unwrap().parameters.remove("value")
}

/// A type, a literal of that type, and whether the runbook puts it in quotes.
fn literal() -> impl Strategy<Value = (&'static str, String, bool)> {
    let of = |ty, literal: &'static str, quoted| literal.prop_map(move |text| (ty, text, quoted));
    prop_oneof![
        of("bool", "true|false", false),
        of("int", "-?(0|[1-9][0-9]{0,2}(_[0-9]{3}){0,5})", false),
        of("mode", "0[0-7]{3,4}", false),
        of("bytes", "[0-9]{1,5}(B|KB|MB|GB|KiB|MiB|GiB)", false),
        of("duration", "[0-9]{1,4}h([0-9]{1,4}m)?([0-9]{1,4}s)?", false),
        of("version", "[0-9]{1,2}[.][0-9]{1,3}([.][0-9]{1,3})?", true),
        of("sha256", "[0-9]{30}[0-9e][0-9]{33}|[0-9a-f]{64}", true),
        of("string", "[0-9A-Za-z]([0-9A-Za-z_.:-]{0,9}[0-9A-Za-z])?", true),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn literals_mean_the_same_everywhere((ty, text, quoted) in literal()) {
        // Keywords for "no value" in some formats.
        prop_assume!(!["null", "Null", "NULL", "None"].contains(&text.as_str()));
        let default = if quoted { format!(" = \"{text}\"") } else { format!(" = {text}") };
        let wanted = planned_value(ty, &default, HOSTS, None).unwrap();
        let given = [
            Some(json!(text)),
            value_in_file(&format!("value: {text}\n")),
            value_in_file(&format!("{{\"value\": \"{text}\"}}")),
        ];
        for value in given {
            prop_assert_eq!(&planned_value(ty, "", HOSTS, value).unwrap(), &wanted);
        }
        for hosts in [
            ("hosts.ini", format!("[etcd]\netcd1 value={text}\n")),
            ("hosts.ini", format!("[etcd]\netcd1\n[etcd:vars]\nvalue = {text}\n")),
            ("hosts.yml", format!("etcd:\n  hosts:\n    etcd1:\n      value: {text}\n")),
            ("hosts.json", format!("{{\"etcd\": {{\"hosts\": {{\"etcd1\": {{\"value\": \"{text}\"}}}}}}}}")),
        ] {
            prop_assert_eq!(&planned_value(ty, "", (hosts.0, &hosts.1), None).unwrap(), &wanted);
        }
    }
}

#[test]
fn permission_bits_must_be_octal() {
    for hosts in [
        ("hosts.ini", "[etcd]\netcd1 value=0700\n"),
        ("hosts.yml", "etcd: {hosts: {etcd1: {value: 0700}}}\n"),
    ] {
        assert_eq!(planned_value("mode", "", hosts, None).unwrap(), "0700");
    }
    // 448 is 0700 after a program has parsed it, and 700 would be 01274.
    for bad in [json!("700"), json!(448), json!("1274")] {
        let errors = planned_value("mode", "", HOSTS, Some(bad)).unwrap_err();
        let message = errors[0].to_string();
        assert!(message.contains("with the leading 0"), "{message}");
    }
}

#[test]
fn numbers_keep_their_digits() {
    let hosts = ("hosts.json", "{\"etcd\": {\"hosts\": {\"etcd1\": {\"value\": 3.10}}}}");
    assert_eq!(planned_value("version", "", hosts, None).unwrap(), "3.10");
    assert_eq!(planned_value("string", "", hosts, None).unwrap(), "3.10");
}

#[test]
fn names_in_lists_and_maps_keep_their_spelling() {
    const MAP: &str = "{1.10: a, 1.1: b, 007: 007, on: yes}";
    const SPELLED: &str = "1.10=a,1.1=b,007=007,on=yes";
    for argument in [Some(json!(MAP)), value_in_file(&format!("value: {MAP}"))] {
        let value = planned_value("map(string)", "", HOSTS, argument);
        assert_eq!(value.unwrap(), SPELLED);
    }
    for (ty, variables, expected) in [
        ("map", format!("value: {MAP}"), SPELLED),
        ("map", format!("app: {{flags: {MAP}}}, value: '{{{{ app.flags }}}}'"), SPELLED),
        ("map", format!("all: &all {MAP}, value: {{<<: *all}}"), SPELLED),
        ("map", "value: {007: '{{ 1 + 1 }}', 'on': '{{ omit }}'}".to_owned(), "007=2"),
        ("list", "x: 1.10, value: [007, '{{ x }}', '{{ x + 1 }}']".to_owned(), "007,1.10,2.1"),
    ] {
        let hosts = format!("etcd: {{hosts: {{etcd1: {{{variables}}}}}}}");
        let value = planned_value(&format!("{ty}(string)"), "", ("hosts.yml", &hosts), None);
        assert_eq!(value.unwrap(), expected, "{variables}");
    }
}
