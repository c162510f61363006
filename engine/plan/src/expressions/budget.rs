//! The work and memory that an expression may take, together with the lets that it uses.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::condition::Term;

use crate::error::{PlanErrorKind, PlanResult, refuse};
use crate::value::Value;

/// Bytes of all values that are made or read.
const BYTES: usize = 128 << 20;
/// What each value counts besides its text, so that the bytes also limit the number of steps.
const VALUE_BYTES: usize = 32;
/// Operations and lets that wait for each other.
const DEPTH: usize = 300;

/// It's for at most one host.
#[derive(Default)]
pub(crate) struct Budget {
    spent: Cell<usize>,
    depth: Cell<usize>,
    lets: RefCell<BTreeMap<String, Value>>,
}

fn exceeded<T>(why: &str) -> PlanResult<T> {
    Err(PlanErrorKind::Expression { why: why.to_owned() }.into())
}

impl Budget {
    /// Runs one operation, and pays for its result.
    pub(crate) fn step(&self, operation: impl FnOnce() -> PlanResult<Value>) -> PlanResult<Value> {
        self.spend(0)?;
        let value = self.nested(operation)?;
        self.pay_for(&value).map(|()| value)
    }

    /// The value of a let that differs from host to host. It's only evaluated once.
    pub(crate) fn host_let(
        &self,
        name: &str,
        evaluate: impl FnOnce() -> PlanResult<Value>,
    ) -> PlanResult<Value> {
        if let Some(known) = self.lets.borrow().get(name) {
            return Ok(known.clone());
        }
        let value = evaluate()?;
        self.lets.borrow_mut().insert(name.to_owned(), value.clone());
        Ok(value)
    }

    fn nested<T>(&self, work: impl FnOnce() -> PlanResult<T>) -> PlanResult<T> {
        let depth = self.depth.get();
        if depth >= DEPTH {
            return exceeded("this goes through more than 300 operations and lets");
        }
        self.depth.set(depth + 1);
        let result = work();
        self.depth.set(depth);
        result
    }

    fn pay_for(&self, value: &Value) -> PlanResult<()> {
        self.spend(VALUE_BYTES)?;
        match value {
            Value::Text(text) | Value::Snapshot(text) => self.spend(text.len()),
            Value::Hosts(hosts) => self.spend(hosts.len() * VALUE_BYTES),
            Value::List(items) => {
                self.nested(|| items.iter().try_for_each(|item| self.pay_for(item)))
            }
            Value::Map(entries) => entries.values().try_for_each(|item| self.pay_for(item)),
            _ => Ok(()),
        }
    }

    fn spend(&self, bytes: usize) -> PlanResult<()> {
        self.spent.set(self.spent.get() + bytes);
        match self.spent.get() > BYTES {
            true => exceeded("the values up to here are larger than 128 MiB together"),
            false => Ok(()),
        }
    }
}

/// Bytes from which a text counts as large.
const LARGE_TEXT: usize = 1 << 20;
/// Bytes of all large texts in a plan.
pub(crate) const PLAN_TEXTS: usize = 256 << 20;

/// Counts the large texts in a plan: many steps on many hosts can each repeat one.
#[derive(Default)]
pub(crate) struct LargeTexts {
    bytes: Cell<usize>,
    /// Whether large files get their content. Comparing them takes far longer than counting them, so
    /// they are left empty until it's known that they fit.
    pub(crate) keeps_files: bool,
    has_empty_file: Cell<bool>,
}

impl LargeTexts {
    pub(crate) fn is_exceeded(&self) -> bool {
        self.bytes.get() > PLAN_TEXTS
    }

    pub(crate) fn has_empty_file(&self) -> bool {
        self.has_empty_file.get()
    }

    pub(crate) fn add(&self, text: &str) -> PlanResult<()> {
        if text.len() >= LARGE_TEXT {
            self.bytes.set(self.bytes.get() + text.len());
        }
        if self.is_exceeded() {
            return exceeded(
                "the plan's texts are larger than 256 MiB together; use `upload` for large files",
            );
        }
        Ok(())
    }

    /// Returns the content for the plan.
    pub(crate) fn add_file(&self, text: String) -> PlanResult<String> {
        self.add(&text)?;
        if self.keeps_files || text.len() < LARGE_TEXT {
            return Ok(text);
        }
        self.has_empty_file.set(true);
        Ok(String::new())
    }
}

/// The parts of an expression that are the same for all of its hosts, such as the `max` in
/// `hosts where x == max(hosts, x)`. The expression outlives this, so an address identifies a part.
#[derive(Default)]
pub(crate) struct SharedValues {
    values: RefCell<BTreeMap<*const Node<Expr>, Value>>,
    terms: RefCell<BTreeMap<*const Node<Expr>, Term>>,
}

impl SharedValues {
    pub(crate) fn value(
        &self,
        part: &Node<Expr>,
        evaluate: impl FnOnce() -> PlanResult<Value>,
    ) -> PlanResult<Value> {
        once(&self.values, part, evaluate)
    }

    pub(crate) fn term(
        &self,
        part: &Node<Expr>,
        build: impl FnOnce() -> PlanResult<Term>,
    ) -> PlanResult<Term> {
        once(&self.terms, part, build)
    }
}

fn once<T: Clone>(
    known: &RefCell<BTreeMap<*const Node<Expr>, T>>,
    part: &Node<Expr>,
    compute: impl FnOnce() -> PlanResult<T>,
) -> PlanResult<T> {
    let address = std::ptr::from_ref(part);
    if let Some(found) = known.borrow().get(&address) {
        return Ok(found.clone());
    }
    let computed = compute()?;
    known.borrow_mut().insert(address, computed.clone());
    Ok(computed)
}

/// How often the innermost part may be evaluated, if more than two parts are repeated for hosts.
const MAX_REPETITIONS: usize = 10_000;

/// The `on`, `where`, `max` and `min` around an expression. Each multiplies the work by its hosts.
#[derive(Clone, Copy, Default)]
pub(crate) struct Nesting {
    depth: usize,
    repetitions: usize,
}

impl Nesting {
    pub(crate) fn deeper(self, hosts: usize) -> PlanResult<Self> {
        let depth = self.depth + 1;
        let repetitions = self.repetitions.max(1).saturating_mul(hosts);
        if depth > 2 && repetitions > MAX_REPETITIONS {
            return refuse(
                format!(
                    "nested {depth} deep, this would be evaluated more than {MAX_REPETITIONS} times"
                ),
                "name the inner hosts with `target`, or give the inner condition a line of its own",
            );
        }
        Ok(Self { depth, repetitions })
    }
}
