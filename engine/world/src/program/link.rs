//! Puts the shell libraries in front of a program, without their comments and unused functions.
//!
//! After a pause, TCP sends only about 14 KB before it waits for an answer. So a program that is
//! sent with whole libraries takes two round trips instead of one.

use std::collections::BTreeSet;

/// A function, or a line outside of any function.
struct Item<'a> {
    /// None if it isn't a function.
    name: Option<&'a str>,
    lines: Vec<&'a str>,
}

/// `main` is only searched for names, and never changed: it contains users' data.
pub(super) fn link(libraries: &[&str], main: &str) -> String {
    let items: Vec<Item<'_>> = libraries.iter().flat_map(|text| items(text)).collect();
    let mut unused: BTreeSet<&str> = items.iter().filter_map(|item| item.name).collect();
    let lines_of = |name| {
        let named = items.iter().filter(move |item| item.name == name);
        named.flat_map(|item| item.lines.iter().copied())
    };
    let mut unread: Vec<&str> = lines_of(None).chain([main]).collect();
    while let Some(text) = unread.pop() {
        for word in text.split(|c: char| !is_name(c)) {
            for name in take_called(&mut unused, word) {
                unread.extend(lines_of(Some(name)));
            }
        }
    }
    let is_used = |item: &&Item<'_>| item.name.is_none_or(|name| !unused.contains(name));
    let lines = items.iter().filter(is_used).flat_map(|item| &item.lines);
    lines.copied().chain([main]).collect()
}

/// Removes the functions that a word may call. `"${MANAGER}_install"` may call any whose name ends
/// with `_install`.
fn take_called<'a>(unused: &mut BTreeSet<&'a str>, word: &str) -> Vec<&'a str> {
    if !word.starts_with('_') {
        return Vec::from_iter(unused.take(word));
    }
    let called = unused.iter().copied().filter(|name| name.ends_with(word));
    let called: Vec<_> = called.collect();
    unused.retain(|name| !called.contains(name));
    called
}

const fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// A function is `name() { ... }` on one line, or ends with a `}` that isn't indented.
fn items(library: &str) -> Vec<Item<'_>> {
    let is_code = |line: &&str| !line.trim_start().starts_with('#') && *line != "\n";
    let mut lines = library.split_inclusive('\n').filter(is_code);
    let mut items = Vec::new();
    while let Some(first) = lines.next() {
        let head = first.split_once("() {");
        let head = head.filter(|(name, _)| name.chars().all(is_name));
        let mut item = Item {
            name: head.map(|(name, _)| name),
            lines: vec![first],
        };
        if head.is_some_and(|(_, rest)| rest == "\n") {
            for line in lines.by_ref() {
                item.lines.push(line);
                if line == "}\n" {
                    break;
                }
            }
        }
        items.push(item);
    }
    items
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn keeps_what_is_called_and_leaves_the_program_alone() {
        let library = "# About.\nX=1\n\na() {\n  # Why.\n  b\n}\nb() { \"${X}_c\"; }\napt_c() { :; }\nd() {\n  a\n}\n";
        let main = "a '\n# data\n\ne() {\n}\n'";
        let linked = "X=1\na() {\n  b\n}\nb() { \"${X}_c\"; }\napt_c() { :; }\n";
        assert_eq!(link(&[library], main), format!("{linked}{main}"));
    }

    /// A function whose name is put together in another way would be missing on the host.
    #[test]
    fn every_function_is_called_by_a_name_that_can_be_found() {
        let texts = |dir: &str| -> Vec<String> {
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir);
            let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
            files.filter_map(|f| fs::read_to_string(f).ok()).collect()
        };
        let libraries = texts("src/program/sh");
        let libraries: Vec<_> = libraries.iter().map(String::as_str).collect();
        let compilers = texts("src/program").concat().replace("\\n", " ");
        let linked = link(
            &libraries,
            &compilers.replace("sent_{call}", "sent_directory"),
        );
        for item in libraries.iter().flat_map(|text| items(text)) {
            assert!(linked.contains(&item.lines.concat()), "{:?}", item.name);
        }
    }
}
