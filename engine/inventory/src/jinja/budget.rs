//! The work and memory that one variable may take, together with all variables that it uses.

use std::cell::{Cell, RefCell};

use runbook_text::template::{MAX_VALUE_DEPTH, TOO_DEEP};

use super::{Fault, Outcome, Value};

/// An operation is a step, and so is each item that it reads or makes.
const STEPS: usize = 4_000_000;
const BYTES_PER_STEP: usize = 16;
const TEXT_BYTES: usize = 4 << 20;
/// Expressions, blocks and macros that wait for each other.
const CALL_DEPTH: usize = 320;

#[derive(Default)]
pub struct Budget {
    spent: Cell<usize>,
    depth: Cell<usize>,
    changed: RefCell<Vec<Value>>,
}

impl Budget {
    pub fn spend(&self, steps: usize) -> Outcome<()> {
        self.spent.set(self.spent.get().saturating_add(steps));
        match self.is_used_up() {
            true => Err(Fault::Limit("it takes too many steps, or its values are too large")),
            false => Ok(()),
        }
    }

    pub const fn is_used_up(&self) -> bool {
        self.spent.get() > STEPS
    }

    /// An operation whose text can be much larger than its input calls this first.
    pub fn spend_on_text(&self, bytes: usize) -> Outcome<()> {
        match bytes > TEXT_BYTES {
            true => Err(Fault::Limit("its value is larger than 4 MiB")),
            false => self.spend(1 + bytes / BYTES_PER_STEP),
        }
    }

    /// Pays for each part of a value, as often as the value contains it.
    pub fn measure(&self, value: &Value) -> Outcome<()> {
        self.measure_at(value, 0)
    }

    fn measure_at(&self, value: &Value, depth: usize) -> Outcome<()> {
        check_depth(depth)?;
        let inner = |item| self.measure_at(item, depth + 1);
        match value {
            Value::Text(text) => return self.spend_on_text(text.len()),
            Value::Tuple(items) | Value::Range(items) => items.iter().try_for_each(inner)?,
            Value::List(items) => {
                for item in items.borrow().iter() {
                    self.measure_at(item, depth + 1)?;
                }
            }
            Value::Map(entries) | Value::Namespace(entries) => {
                for (key, item) in entries.borrow().values() {
                    self.measure_at(key, depth + 1)?;
                    self.measure_at(item, depth + 1)?;
                }
            }
            _ => {}
        }
        self.spend(1)
    }

    pub fn nested<T>(&self, work: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
        self.spend(2)?;
        let depth = self.depth.get();
        if depth >= CALL_DEPTH {
            return Err(Fault::Limit("its expressions are nested too deeply"));
        }
        self.depth.set(depth + 1);
        let result = work();
        self.depth.set(depth);
        result
    }

    /// A list or mapping that was changed may contain itself, or start a chain of any length.
    pub fn note_change(&self, value: &Value) {
        self.changed.borrow_mut().push(value.clone());
    }

    /// Empties what was changed, so that dropping it neither leaks nor overflows the stack.
    pub fn release(&self) {
        for value in &self.changed.take() {
            match value {
                Value::List(items) => drop(items.take()),
                Value::Map(entries) | Value::Namespace(entries) => drop(entries.take()),
                _ => {}
            }
        }
    }
}

pub const fn check_depth(depth: usize) -> Outcome<()> {
    match depth > MAX_VALUE_DEPTH {
        true => Err(Fault::Limit(TOO_DEEP)),
        false => Ok(()),
    }
}
