//! Edits a file whose text stays on its host.

mod patch;

use runbook_model::action::Access;

pub(super) use self::patch::{PATCH, patch};
use super::call;
use super::files::access_words;
use crate::names::{BadValue, normalize_path};

pub(super) const LINE: &str = include_str!("line.sh");

/// Without a `line`, it removes the lines that match.
pub(super) fn compile(
    path: &str,
    line: Option<&str>,
    pattern: Option<&str>,
    access: &Access,
) -> Result<String, BadValue> {
    let path = normalize_path(path)?;
    let pattern = pattern.unwrap_or_default().to_owned();
    let Some(line) = line else {
        return call("remove_lines", [path, pattern]);
    };
    let arguments = [path, line.to_owned(), pattern].into_iter();
    call("set_line", arguments.chain(access_words(access, "644")?))
}
