//! Inventories that only Ansible can read: the configurations of its plugins, and TOML.
//!
//! A plugin may depend on the sources before it, and those after it may use its groups. So
//! `ansible-inventory` reads all of them.

use std::path::{Path, PathBuf};

use super::builder::InventoryBuilder;
use super::script;
use runbook_text::limited::decode_lossy;

use crate::context::Context;
use crate::files::InventoryFiles;
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::yaml;
use crate::vault::is_vault;

/// Bytes that a plugin's configuration has at most. Larger files aren't parsed twice.
const SIZE_LIMIT: usize = 256 << 10;

pub fn needs_ansible(path: &Path, files: &dyn InventoryFiles, context: &Context) -> bool {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("toml") => true,
        Some("yml" | "yaml") => {
            let input = super::read_text(path, files, &context.vaults).ok();
            let text = input.as_ref().map_or("", |input| input.text());
            text.len() <= SIZE_LIMIT
                && text.contains("plugin")
                && yaml::parse(text).is_ok_and(|document| {
                    let plugin = document.root.get("plugin");
                    plugin.is_some_and(|name| name.to_value().is_string())
                })
        }
        _ => false,
    }
}

/// The error for such a file if Ansible isn't installed.
pub fn without_ansible(path: &Path) -> Problem {
    Problem::new(ProblemKind::NeedsAnsible, Location::without_text(path.display().to_string()))
}

/// Adds what Ansible finds in these sources. None if it isn't installed.
pub fn read(
    sources: &[PathBuf],
    files: &dyn InventoryFiles,
    context: &Context,
    builder: &mut InventoryBuilder,
) -> Option<Result<(), Problem>> {
    let contents = || sources.iter().filter_map(|path| files.read(path).ok());
    let has = |word| contents().any(|bytes| decode_lossy(&bytes).contains(word));
    let mut arguments = vec!["--list".to_owned(), "--export".to_owned()];
    arguments.extend(sources.iter().map(|path| format!("--inventory={}", path.display())));
    let mut environment = vec![("ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED", "true")];
    // runbook reads `group_vars` itself, and so knows what in them was encrypted.
    let needs_vars = has("use_vars_plugins");
    if !needs_vars {
        environment.push(("ANSIBLE_VARS_ENABLED", ""));
    }
    let has_vault = contents().any(|bytes| is_vault(&bytes));
    if needs_vars || has("$ANSIBLE_VAULT;") {
        let ids = context.vaults.ids.iter();
        arguments.extend(ids.map(|id| format!("--vault-id={}", id.argument())));
    }
    let output =
        files.run_ansible_inventory(&arguments, &environment, &context.process.directory)?;
    Some(script::read_output_of_ansible(output, has_vault, builder))
}
