//! Checks the output of `plan --format json` against its published schema.

use serde_json::{Map, Value, json};

use crate::support::{fixture_plan, plan};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/plan.schema.json");

fn schema() -> Value {
    serde_json::from_str(&std::fs::read_to_string(PATH).unwrap()).unwrap()
}

#[test]
fn real_plans_match_schema() {
    let root = schema();
    for plan in [
        plan("deploy"),
        plan("restore"),
        fixture_plan("deploy-bare"),
        fixture_plan("restore-dead"),
        fixture_plan("restore-live"),
        fixture_plan("restore-lost-host"),
        fixture_plan("shell"),
    ] {
        let text = runbook_report::plan::json(&plan).unwrap();
        let value: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(find_error(&root, &root, &value, "plan"), None);
    }
}

#[test]
fn invalid_plans_do_not_match_schema() {
    let root = schema();
    let valid = serde_json::to_value(plan("restore")).unwrap();
    let error_with = |pointer: &str, value: Value| {
        let mut plan = valid.clone();
        *plan.pointer_mut(pointer).unwrap() = value;
        find_error(&root, &root, &plan, "plan").unwrap()
    };
    assert!(error_with("/run", json!(7)).starts_with("plan.run"));
    assert!(error_with("/items/0/item", json!("stage")).starts_with("plan.items[0]"));
    assert!(
        error_with("/quorum_before/voters", json!(-1)).starts_with("plan.quorum_before.voters")
    );
    assert!(
        error_with("/requires/0/verdict", json!({"verdict": "holds"}))
            .starts_with("plan.requires[0].verdict")
    );
    assert!(find_error(&root, &root, &json!({}), "plan").is_some());
}

/// The first place where a value doesn't match a schema. Supports only the keywords that schemars
/// uses for our types.
fn find_error(root: &Value, schema: &Value, value: &Value, at: &str) -> Option<String> {
    let Some(schema) = schema.as_object() else {
        return (schema == &Value::Bool(false)).then(|| format!("{at}: nothing is allowed here"));
    };
    if let Some(Value::String(to)) = schema.get("$ref") {
        let target = root.pointer(to.trim_start_matches('#')).unwrap();
        if let Some(found) = find_error(root, target, value, at) {
            return Some(found);
        }
    }
    check_type(schema, value, at)
        .or_else(|| check_alternatives(root, schema, value, at))
        .or_else(|| check_children(root, schema, value, at))
}

fn check_type(schema: &Map<String, Value>, value: &Value, at: &str) -> Option<String> {
    let is = |name: &str| match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("{at}: type {other}"),
    };
    let has_type = match schema.get("type") {
        None => true,
        Some(Value::String(name)) => is(name),
        Some(Value::Array(names)) => names.iter().any(|n| is(n.as_str().unwrap())),
        Some(other) => panic!("{at}: type {other}"),
    };
    let is_allowed = schema.get("const").is_none_or(|c| c == value)
        && schema.get("enum").is_none_or(|all| all.as_array().unwrap().contains(value));
    let minimum = schema.get("minimum").and_then(Value::as_f64);
    let is_too_low = minimum.zip(value.as_f64()).is_some_and(|(minimum, value)| value < minimum);
    (!has_type || !is_allowed || is_too_low)
        .then(|| format!("{at}: {value} doesn't match {schema:?}"))
}

fn check_alternatives(
    root: &Value,
    schema: &Map<String, Value>,
    value: &Value,
    at: &str,
) -> Option<String> {
    let count_matching = |all: &Value| {
        let all = all.as_array().unwrap();
        all.iter().filter(|s| find_error(root, s, value, at).is_none()).count()
    };
    let matches = schema.get("oneOf").is_none_or(|all| count_matching(all) == 1)
        && schema.get("anyOf").is_none_or(|all| count_matching(all) > 0)
        && schema
            .get("allOf")
            .is_none_or(|all| count_matching(all) == all.as_array().unwrap().len());
    (!matches).then(|| format!("{at}: {value} matches none of the alternatives"))
}

fn check_children(
    root: &Value,
    schema: &Map<String, Value>,
    value: &Value,
    at: &str,
) -> Option<String> {
    if let Some(object) = value.as_object() {
        let required = schema.get("required").and_then(Value::as_array);
        for name in required.into_iter().flatten() {
            let name = name.as_str().unwrap();
            if !object.contains_key(name) {
                return Some(format!("{at}: no {name}"));
            }
        }
        let known = schema.get("properties").and_then(Value::as_object);
        for (name, value) in object {
            let schema =
                known.and_then(|k| k.get(name)).or_else(|| schema.get("additionalProperties"));
            if let Some(found) =
                schema.and_then(|s| find_error(root, s, value, &format!("{at}.{name}")))
            {
                return Some(found);
            }
        }
    }
    let first = schema.get("prefixItems").and_then(Value::as_array);
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        let schema = first.and_then(|f| f.get(index)).or_else(|| schema.get("items"));
        if let Some(found) =
            schema.and_then(|s| find_error(root, s, item, &format!("{at}[{index}]")))
        {
            return Some(found);
        }
    }
    None
}
