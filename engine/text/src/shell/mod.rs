//! Where the values in a program's text stand, as `sh` reads it.
//!
//! A value reaches the shell as a variable. How the program has to refer to that variable depends on
//! the quotes around it, so the checker and the planner both ask [`places`]. A host's `/bin/sh` may
//! be dash or bash: a place that they read differently is refused.
//!
//! - `commands` splits a program into commands and here-documents.
//! - `words` reads quotes and expansions, and places the values.
//! - `inner` finds the text that another shell reads again, as in `sh -c`.
//! - `invocations` lists the commands that a program runs.
//! - `quoting` writes values as a person would type them.

mod commands;
mod inner;
mod invocations;
mod place;
mod quoting;
mod scanner;
mod words;

pub use invocations::{invocations, mentions};
pub use place::{Allowed, InnerShell, Place, Quoting, Refusal};
pub use quoting::{quote, with_literal};

use self::scanner::{Item, Scanner};

/// The place of each value in a program, in order. Each part is text, or None for a value.
pub fn places<'a>(parts: impl IntoIterator<Item = Option<&'a str>>) -> Vec<Result<Place, Refusal>> {
    let mut items = Vec::new();
    let mut count = 0;
    for part in parts {
        match part {
            Some(text) => items.extend(text.chars().map(Item::Char)),
            None => {
                items.push(Item::Value(count));
                count += 1;
            }
        }
    }
    if count == 0 {
        return Vec::new();
    }
    match Scanner::new(&items, 0).program() {
        Ok(mut found) => {
            let places = (0..count).map(|value| found.remove(&value));
            let places = places.map(|place| place.unwrap_or(Err(Refusal::Name)));
            places.collect()
        }
        Err(refusal) => vec![Err(refusal); count],
    }
}
