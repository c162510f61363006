//! The function `key`.

use runbook_model::advice::command::KEYS;
use runbook_model::condition::Reading;
use runbook_model::keys::KeyName;

use crate::error::{PlanResult, refuse};
use crate::eval::EvalScope;
use crate::value::Value;

pub(crate) fn name(written: &str) -> PlanResult<KeyName> {
    match written.parse::<KeyName>() {
        Ok(key) if key.0.is_empty() => {
            refuse("the key is empty", "name one, such as `\"/app/config\"`")
        }
        Ok(key) => Ok(key),
        Err(error) => refuse(
            error.to_string(),
            format!("write the key as {keys} prints it", keys = KEYS.with("list")),
        ),
    }
}

pub(crate) fn read(scope: &EvalScope<'_>, written: &str) -> PlanResult<Value> {
    let key = name(written)?;
    match scope.observed.or(scope.view) {
        Some(view) => Value::from_reading(Reading::Key(key).read(view)),
        None => Ok(Value::Unknown(format!("`{key}` wasn't read"))),
    }
}
