//! Changes a directory with everything in it.

use runbook_model::action::AccessChange;
use runbook_model::tree::TreeChange;

use super::call;
use super::files::change_words;
use crate::names::{BadValue, normalize_path};

pub(super) const TREE: &str =
    concat!(include_str!("../../probe/files/tree_facts.sh"), include_str!("tree.sh"));

pub(super) fn compile(path: &str, change: &TreeChange) -> Result<String, BadValue> {
    let path = normalize_path(path)?;
    match change {
        TreeChange::Remove => call("remove_tree", [path, "keep".to_owned()]),
        TreeChange::RemoveWithoutUndo => call("remove_tree", [path, String::new()]),
        TreeChange::PutBack => call("put_tree_back", [path]),
        TreeChange::SetAccess(access) => {
            let [mode, owner, group] = change_words(access)?;
            let [dir_mode, ..] = change_words(&access.for_directories())?;
            call("set_tree_access", [path, mode, dir_mode, owner, group])
        }
    }
}

pub(super) fn copy_over(
    source: &str,
    dest: &str,
    access: &AccessChange,
) -> Result<String, BadValue> {
    let paths = [normalize_path(source)?, normalize_path(dest)?];
    call("copy_over", paths.into_iter().chain(change_words(access)?))
}
