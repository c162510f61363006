//! The filters and tests that only minijinja has. Ansible lacks them, but inventories that were
//! written for earlier releases use them, so minijinja runs them.

use minijinja::Environment;
use minijinja::value::Serde;

use super::{Arguments, Outcome, Value, invalid};

pub fn filter(name: &str, value: &Value, arguments: &mut Arguments) -> Outcome {
    let operands = operands(value, arguments)?;
    let result = Environment::new().empty_state().apply_filter(name, &operands);
    match result.map(serde_json::to_value) {
        Ok(Ok(json)) => Ok((&json).into()),
        _ => misuse(name),
    }
}

pub fn test(name: &str, value: &Value, arguments: &mut Arguments) -> Outcome<bool> {
    let operands = operands(value, arguments)?;
    let result = Environment::new().empty_state().perform_test(name, &operands);
    result.or_else(|_| misuse(name))
}

fn operands(value: &Value, arguments: &mut Arguments) -> Outcome<Vec<minijinja::Value>> {
    let convert = |value: &Value| {
        let value = match value {
            Value::Range(_) => value.items()?.into_iter().collect(),
            _ => value.settled()?,
        };
        Ok(Serde(value.to_json()?).into())
    };
    [value].into_iter().chain(&arguments.rest()).map(convert).collect()
}

/// minijinja's own message may quote a value.
fn misuse<T>(name: &str) -> Outcome<T> {
    invalid(format!("`{name}` has the wrong number or kind of arguments"))
}
