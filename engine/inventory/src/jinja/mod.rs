//! Jinja as ansible-core 2.22 evaluates it: a template gives Ansible's value, or an error.
//!
//! minijinja parses. Its own evaluator can't be used, because it isn't Python: it orders texts and
//! numbers, sorts mappings, and has other rules for undefined values. What isn't implemented here is
//! a [`Fault`], never a guess. `tests/oracle/templates.py` asks the real Ansible.

mod arguments;
mod budget;
mod expressions;
mod filters;
mod for_minijinja;
mod formatting;
mod groups;
mod macros;
mod methods;
mod operators;
mod predicates;
mod regexes;
mod source;
mod statements;
mod text_methods;
mod value;
mod yaml_text;

use std::rc::Rc;

pub use arguments::Arguments;
pub use budget::Budget;
pub use for_minijinja::{NOT_A_BOOLEAN, add_ansible_to};
pub use statements::render;
pub use value::{Names, Value};

use crate::problem::Problem;

pub type Outcome<T = Value> = Result<T, Fault>;

/// Why there is no value.
#[derive(Clone)]
pub enum Fault {
    /// An undefined value was used. A filter or a call turns this into its result, so that
    /// `default` can replace it.
    Undefined(Rc<Missing>),
    /// An undefined value that `default` may not replace.
    Mandatory(Rc<Missing>),
    /// Ansible fails too. The text never quotes a value.
    Invalid(String),
    /// Ansible may have a value.
    Unsupported(String),
    Limit(&'static str),
    /// Another variable can't be evaluated.
    Inner(Problem),
}

/// What an undefined value stands for.
pub enum Missing {
    Name(String),
    /// A name or a key that was computed, perhaps from a secret.
    Key(String),
    /// Such as the first item of an empty list.
    Item,
    /// A variable whose own template uses something undefined.
    Inner(Problem),
}

/// What a template can reach outside of itself.
pub trait Surroundings {
    fn variable(&self, name: &str) -> Outcome<Option<Value>>;
    fn lookup(&self, arguments: Arguments, wants_list: bool) -> Outcome;
    fn expand_home(&self, path: &str) -> String;
    /// Whether `include` could find a file of this name.
    fn has_template(&self, name: &str) -> bool;
    fn budget(&self) -> &Budget;
    /// Whether the evaluation only finds out which values can flow into the result. Then it takes
    /// every branch, and goes on after errors.
    fn is_tracing(&self) -> bool;
    /// Says whether the next values only choose among others, as a key or a condition does. Returns
    /// the previous setting.
    fn set_choosing(&self, is_choosing: bool) -> bool;
}

pub fn invalid<T>(why: impl Into<String>) -> Outcome<T> {
    Err(Fault::Invalid(why.into()))
}

pub fn unknown<T>(kind: &str, name: &str) -> Outcome<T> {
    let advice = ansible_equivalent(kind, name).map(|other| format!(": write {other}"));
    Err(Fault::Unsupported(format!("{kind} {name} is unknown{}", advice.unwrap_or_default())))
}

/// A runbook's templates have these names from minijinja, so authors try them in inventories, too.
fn ansible_equivalent(kind: &str, name: &str) -> Option<&'static str> {
    Some(match (kind, name) {
        ("filter", "chain") => "`LIST + LIST`, or `MAPPING | combine(MAPPING)`",
        ("filter", "lines") => "`TEXT.splitlines()`",
        ("test", "startingwith") => "`TEXT.startswith('abc')`, or the test `match('abc')`",
        ("test", "endingwith") => "`TEXT.endswith('abc')`, or the test `search('abc$')`",
        ("test", "int") => "`integer`",
        ("test", "safe") => "`escaped`",
        _ => return None,
    })
}

pub fn unsupported<T>(what: &str) -> Outcome<T> {
    Err(Fault::Unsupported(format!("{what} isn't supported")))
}

/// The result of a filter, a test or a call is undefined if it needs an undefined value.
fn or_undefined(result: Outcome) -> Outcome {
    match result {
        Err(Fault::Undefined(missing)) => Ok(Value::Undefined(missing)),
        other => other,
    }
}

/// For an operation that may have had an effect by the time that it meets an undefined value, or
/// that Ansible doesn't let `default` catch.
fn mandatory(fault: Fault) -> Fault {
    match fault {
        Fault::Undefined(missing) => Fault::Mandatory(missing),
        other => other,
    }
}

/// Filters, tests and lookups also have names in Ansible's own collections.
pub fn short_name(name: &str) -> &str {
    let short = name.strip_prefix("ansible.builtin.");
    short.or(name.strip_prefix("ansible.legacy.")).unwrap_or(name)
}
