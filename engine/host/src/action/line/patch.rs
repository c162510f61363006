//! Compiles the edit of a file whose text stays on its host.

use runbook_model::action::Access;
use runbook_model::patch::{CHANGED_HELP, FilePatch, Piece};

use crate::action::access_words;
use crate::names::{BadValue, check_name, normalize_path};
use crate::quote::{word, words};

pub(in crate::action) const PATCH: &str = include_str!("patch.sh");

pub(in crate::action) fn patch(
    path: &str,
    patch: &FilePatch,
    access: &Access,
) -> Result<String, BadValue> {
    let mut cases = String::new();
    for base in patch.bases.iter().filter(|base| base.from.is_none()) {
        cases += &format!("{})\n", word(check_name("SHA-256", &base.sha256)?)?);
        for piece in &base.pieces {
            cases += &match piece {
                Piece::Text(text) => format!("printf %s {}\n", word(text)?),
                Piece::Kept { start, end } => format!("kept_bytes {start} {end}\n"),
            };
        }
        cases += ";;\n";
    }
    let conflict = match patch.bases.first().and_then(|base| base.from.as_ref()) {
        Some(from) => format!(
            "`{path}` is copied from `{}` on `{}`, which can't be read or has changed since the plan was made: \
             make that file available again and resume the run, or roll the run back and start a new one",
            from.path, from.host
        ),
        None if patch.only_checks() => String::new(),
        None => format!("`{path}` has changed since the plan was made: {CHANGED_HELP}"),
    };
    let mut arguments = vec![normalize_path(path)?, patch.sha256.clone()];
    arguments.extend(access_words(access, "644")?);
    arguments.extend([if patch.is_own { "own" } else { "" }.to_owned(), conflict]);
    Ok(format!(
        "patched_text() {{\ncase $1 in\n{cases}*) return 1 ;;\nesac\n}}\npatch_file {}",
        words(arguments)?
    ))
}
