//! Lends Ansible's filters and tests, and Python's methods, to the templates of runbooks. minijinja
//! evaluates those, but each of these names means the same as in an inventory.

use minijinja::value::{Rest, Serde, ValueKind, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, State, Value as Foreign};
use runbook_text::template::{ANSIBLE_FILTERS, ANSIBLE_TESTS, PYTHON_METHODS};

use super::budget::check_depth;
use super::{
    Arguments, Budget, Fault, Outcome, Surroundings, Value, filters, invalid, methods, predicates,
    unsupported,
};

/// Why `bool` refuses a value. It never quotes the value, so a template with secrets may show it.
pub const NOT_A_BOOLEAN: &str = "`bool` only takes true, yes, on, 1, false, no, off, 0 and empty \
    values; correct the value, or write `VALUE is truthy` to test whether it is set";

pub fn add_ansible_to(environment: &mut Environment<'_>) {
    environment.add_filter("bool", to_bool);
    for name in ANSIBLE_FILTERS.split(' ') {
        environment.add_filter(name, move |value: Foreign, rest: Rest<ValueOrKwargs>| {
            call(&value, &rest.into_values(), |value, arguments, outside| {
                filters::apply(name, value, arguments, outside)
            })
        });
    }
    for name in ANSIBLE_TESTS.split(' ') {
        environment.add_test(name, move |value: Foreign, rest: Rest<ValueOrKwargs>| {
            let holds = call(&value, &rest.into_values(), |value, arguments, outside| {
                predicates::apply(name, value, arguments, outside.budget())
            });
            holds.and_then(|holds| bool::try_from(holds).or(Err(ErrorKind::UndefinedError.into())))
        });
    }
    environment.set_unknown_method_callback(|_, owner, name, arguments| {
        if !has_method(owner, name) {
            return Err(ErrorKind::UnknownMethod.into());
        }
        call(owner, arguments, |owner, arguments, outside| {
            methods::call(owner, name, arguments, outside.budget())
        })
    });
}

/// Gives Ansible's value, or an error. Ansible has deprecated the filter for values such as `y` and
/// `2`, and makes them false, which is the opposite of what they are in a condition.
fn to_bool(state: &State<'_, '_>, value: &Foreign) -> Result<bool, Error> {
    if !minijinja::filters::bool(state, value)? {
        return Ok(false);
    }
    match value.as_str().map(str::to_lowercase).as_deref() {
        Some("true" | "yes" | "on" | "1") => Ok(true),
        Some("false" | "no" | "off" | "0") => Ok(false),
        None if value.kind() == ValueKind::Bool || *value == Foreign::from(1) => Ok(true),
        _ => Err(Error::new(ErrorKind::InvalidOperation, NOT_A_BOOLEAN)),
    }
}

/// For any other name, minijinja calls the mapping's value of that name, which may be a macro.
fn has_method(owner: &Foreign, name: &str) -> bool {
    let empty = match owner.kind() {
        ValueKind::String => "".into(),
        ValueKind::Map => Value::record([]),
        ValueKind::Seq | ValueKind::Iterable => Value::Tuple([].into()),
        _ => return false,
    };
    methods::exists(&empty, name) && PYTHON_METHODS.split(' ').any(|known| known == name)
}

fn call(
    value: &Foreign,
    arguments: &[Foreign],
    apply: impl FnOnce(&Value, Arguments, &dyn Surroundings) -> Outcome,
) -> Result<Foreign, Error> {
    let outside = Isolated::default();
    let run = || {
        let arguments = convert_arguments(arguments, &outside.budget)?;
        let result = apply(&convert(value, 0, &outside.budget)?, arguments, &outside)?;
        Ok(Foreign::from(Serde(result.finished()?.to_json()?)))
    };
    match run() {
        Ok(result) => Ok(result),
        // `default` may replace it.
        Err(Fault::Undefined(_)) => Ok(Foreign::UNDEFINED),
        Err(Fault::Mandatory(_) | Fault::Inner(_)) => Err(ErrorKind::UndefinedError.into()),
        Err(Fault::Invalid(why) | Fault::Unsupported(why)) => {
            Err(Error::new(ErrorKind::InvalidOperation, why))
        }
        Err(Fault::Limit(why)) => Err(Error::new(ErrorKind::InvalidOperation, why)),
    }
}

fn convert_arguments(given: &[Foreign], budget: &Budget) -> Outcome<Arguments> {
    let mut arguments = Arguments::default();
    for argument in given {
        let converted = convert(argument, 0, budget)?;
        if argument.is_kwargs() {
            for (name, value) in converted.entries()? {
                arguments.named.push((name.printed()?, value));
            }
        } else {
            arguments.positional.push(converted);
        }
    }
    Ok(arguments)
}

fn convert(value: &Foreign, depth: usize, budget: &Budget) -> Outcome {
    check_depth(depth)?;
    budget.spend(1)?;
    let inner = |item: &Foreign| convert(item, depth + 1, budget);
    let items = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::Undefined => Ok(Value::no_item()),
        ValueKind::None | ValueKind::Bool | ValueKind::Number | ValueKind::String => {
            serde_json::to_value(value)
                .map_or_else(|_| invalid("a number is too large"), |json| Ok((&json).into()))
        }
        ValueKind::Seq | ValueKind::Iterable => {
            let items: Vec<_> = items().map(|item| inner(&item)).collect::<Outcome<_>>()?;
            Ok(if value.is_tuple() {
                Value::Tuple(items.into())
            } else {
                items.into_iter().collect()
            })
        }
        ValueKind::Map => {
            let entry = |key| Ok((inner(&key)?, inner(&value.get_item(&key).unwrap_or_default())?));
            Value::map(items().map(entry).collect::<Outcome<Vec<_>>>()?)
        }
        _ => invalid("a value isn't text, a number, a list or a mapping"),
    }
}

/// A runbook's template can't reach the inventory, or the machine that plans.
#[derive(Default)]
struct Isolated {
    budget: Budget,
}

impl Surroundings for Isolated {
    fn variable(&self, _: &str) -> Outcome<Option<Value>> {
        Ok(None)
    }

    fn lookup(&self, _: Arguments, _: bool) -> Outcome {
        unsupported("a lookup")
    }

    fn expand_home(&self, path: &str) -> String {
        path.to_owned()
    }

    fn has_template(&self, _: &str) -> bool {
        false
    }

    fn budget(&self) -> &Budget {
        &self.budget
    }

    fn is_tracing(&self) -> bool {
        false
    }

    fn set_choosing(&self, _: bool) -> bool {
        false
    }
}
