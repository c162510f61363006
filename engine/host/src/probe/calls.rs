//! Writes the calls of a probe.

use crate::names::{check_name, normalize_path};
use crate::quote::{NulByte, word, words};

/// Normalizes paths, and drops invalid and repeated ones.
pub(super) fn normalize_paths<'a>(paths: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for one in paths.into_iter().filter_map(|p| normalize_path(p).ok()) {
        if !all.contains(&one) {
            all.push(one);
        }
    }
    all
}

pub(super) fn valid_names(what: &'static str, names: &[String]) -> Vec<String> {
    names.iter().filter(|n| check_name(what, n).is_ok()).cloned().collect()
}

/// Calls the function once with all arguments, unless there are none.
pub(super) fn call(
    calls: &mut String,
    function: &str,
    arguments: &[String],
) -> Result<(), NulByte> {
    if !arguments.is_empty() {
        calls.push_str(&format!("{function} {}\n", words(arguments)?));
    }
    Ok(())
}

/// Calls the function for each path, with the path's index.
pub(crate) fn call_indexed(
    calls: &mut String,
    function: &str,
    paths: &[String],
) -> Result<(), NulByte> {
    for (at, one) in paths.iter().enumerate() {
        if let Ok(one) = normalize_path(one) {
            calls.push_str(&format!("{function} {at} {}\n", word(&one)?));
        }
    }
    Ok(())
}
