//! Puts the shell libraries in front of a program, without their comments, indentation and unused
//! functions.
//!
//! After a pause, TCP sends only about 14 KB before it waits for an answer. So a program that is
//! sent with whole libraries takes two round trips instead of one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::quote::escape;

/// A function, or a line outside of any function.
struct Item {
    /// None if it isn't a function.
    name: Option<&'static str>,
    text: String,
    /// The indexes of the functions that it may call.
    calls: OnceLock<BTreeSet<usize>>,
}

/// The libraries of one kind of program.
struct Libraries {
    items: Vec<Item>,
    /// Indexes of items, by name. Several libraries may define a name.
    functions: BTreeMap<&'static str, Vec<usize>>,
}

/// `main` is only searched for names, and never changed: it contains users' data.
pub(super) fn link(libraries: &[&'static str], main: &str) -> String {
    let libraries = Libraries::parse_once(libraries);
    let items = &libraries.items;
    let outside = (0..items.len()).filter(|index| items[*index].name.is_none());
    let mut unread: Vec<usize> = outside.chain(libraries.called_in(main)).collect();
    let mut used = BTreeSet::new();
    while let Some(index) = unread.pop() {
        if used.insert(index) {
            let item = &items[index];
            unread.extend(item.calls.get_or_init(|| libraries.called_in(&item.text)));
        }
    }
    let texts = used.into_iter().map(|index| items[index].text.as_str());
    texts.chain([main]).collect()
}

/// The start of `text`, if that is a function that was linked. An order has its functions in quotes.
pub(super) fn leading_function(text: &str) -> Option<&str> {
    let (name, rest) = text.split_at(text.find(|c| !is_name(c))?);
    if !rest.starts_with("() {") {
        return None;
    }
    let parsed = parsed();
    let functions = parsed.values().flat_map(|libraries| {
        let indexes = libraries.functions.get(name).into_iter().flatten();
        indexes.map(|index| &libraries.items[*index].text)
    });
    let mut forms = functions.flat_map(|function| [function.clone(), escape(function)]);
    let found = forms.find(|form| text.starts_with(form))?;
    Some(&text[..found.len()])
}

/// A run links hundreds of programs with the same few libraries.
fn parsed() -> MutexGuard<'static, BTreeMap<Vec<&'static str>, Arc<Libraries>>> {
    static PARSED: Mutex<BTreeMap<Vec<&str>, Arc<Libraries>>> = Mutex::new(BTreeMap::new());
    PARSED.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Libraries {
    fn parse_once(texts: &[&'static str]) -> Arc<Self> {
        let mut parsed = parsed();
        let entry = parsed.entry(texts.to_vec());
        Arc::clone(entry.or_insert_with(|| Arc::new(Self::parse(texts))))
    }

    fn parse(texts: &[&'static str]) -> Self {
        let items: Vec<Item> = texts.iter().copied().flat_map(items).collect();
        let mut functions = BTreeMap::<_, Vec<_>>::new();
        for (index, item) in items.iter().enumerate() {
            if let Some(name) = item.name {
                functions.entry(name).or_default().push(index);
            }
        }
        Self { items, functions }
    }

    /// `"${MANAGER}_install"` may call any function whose name ends with `_install`.
    fn called_in(&self, text: &str) -> BTreeSet<usize> {
        let mut called = BTreeSet::new();
        for word in text.split(|c| !is_name(c)).filter(|word| !word.is_empty()) {
            if word.starts_with('_') {
                let fitting = self.functions.iter().filter(|(name, _)| name.ends_with(word));
                called.extend(fitting.flat_map(|(_, indexes)| indexes));
            } else if let Some(indexes) = self.functions.get(word) {
                called.extend(indexes);
            }
        }
        called
    }
}

const fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// A function is `name() { ... }` on one line, or ends with a `}` that isn't indented.
fn items(library: &'static str) -> Vec<Item> {
    let is_code = |line: &&str| !line.trim_start().starts_with('#') && *line != "\n";
    let mut lines = library.split_inclusive('\n').filter(is_code);
    let mut items = Vec::new();
    while let Some(first) = lines.next() {
        let head = first.split_once("() {");
        let head = head.filter(|(name, _)| name.chars().all(is_name));
        let mut item = Item {
            name: head.map(|(name, _)| name),
            text: first.to_owned(),
            calls: OnceLock::new(),
        };
        if head.is_some_and(|(_, rest)| rest == "\n") {
            for line in lines.by_ref() {
                item.text.push_str(without_indentation(line));
                if line == "}\n" {
                    break;
                }
            }
        }
        items.push(item);
    }
    items
}

/// Inner braces keep theirs, so that a script's functions can still be told apart, as in the debug log.
fn without_indentation(line: &str) -> &str {
    let bare = line.trim_start_matches(' ');
    if bare.starts_with('}') || bare.contains("() {") { line } else { bare }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_what_is_called_and_leaves_the_program_alone() {
        let library = "# About.\nX=1\n\na() {\n  # Why.\n  b\n}\nb() { \"${X}_c\"; }\napt_c() { :; }\nd() {\n  a\n}\n";
        let main = "a '\n# data\n\ne() {\n}\n'";
        let linked = "X=1\na() {\nb\n}\nb() { \"${X}_c\"; }\napt_c() { :; }\n";
        assert_eq!(link(&[library], main), format!("{linked}{main}"));
    }
}
