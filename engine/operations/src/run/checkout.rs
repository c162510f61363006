//! A saved plan names files in the checkout where it was made. This finds them in another one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runbook_model::backup_name::PendingBackup;
use runbook_model::host::Install;
use runbook_model::saved_plan::SavedPlan;
use runbook_plan::local_paths;
use serde_json::Value as Json;

use crate::inputs::inventories::absolute_inventory;
use crate::inputs::local_files::tails;

/// The plan as it would have been saved in this checkout; none if this is the checkout where it was
/// made. `inventory` has the values of `-i`. The result is only for comparing with a new plan.
pub(super) fn in_this_checkout(saved: &SavedPlan, inventory: &[String]) -> Option<SavedPlan> {
    let (old_root, new_root) = roots(&saved.asked.inventory, inventory)?;
    let moved = |path: String| {
        let new = new_root.join(Path::new(&path).strip_prefix(&old_root).ok()?);
        let is_moved = new.exists() || !Path::new(&path).exists();
        is_moved.then(|| (path, new.display().to_string()))
    };
    let moves = paths(saved).into_iter().filter_map(moved).collect();
    let json = serde_json::to_value(saved).ok()?;
    SavedPlan::from_json(&replace_in_json(json, &moves).to_string()).ok()
}

/// Where the checkout was, and where it is now: the inventory's paths without their common end.
fn roots(saved: &[String], given: &[String]) -> Option<(PathBuf, PathBuf)> {
    let is_path = |name: &&String| name.starts_with('/');
    let old = Path::new(saved.iter().find(is_path)?);
    let new = match given {
        [] if old.exists() => return None,
        [] => tails(old).find(|tail| tail.exists())?.display().to_string(),
        given => given.iter().find(|name| Path::new(name).exists())?.clone(),
    };
    let mut new = PathBuf::from(absolute_inventory(&new));
    let mut old = old.to_owned();
    // The inventory itself may have another name.
    while old.pop() & new.pop() && old.file_name() == new.file_name() {}
    (old != new).then_some((old, new))
}

fn paths(saved: &SavedPlan) -> Vec<String> {
    let plan = &saved.plan;
    let asked = &saved.asked;
    let store_or_file = |path: String| match PendingBackup::parse(Path::new(&path)) {
        Some(pending) => pending.store.display().to_string(),
        None => path,
    };
    let mut paths: Vec<_> = local_paths(plan).into_iter().map(store_or_file).collect();
    paths.extend(plan.sources.iter().map(|source| source.name.clone()));
    paths.extend(asked.inventory.iter().chain([&asked.runbook]).cloned());
    paths.extend(asked.login.private_key.clone());
    for value in asked.arguments.values() {
        let items = value.as_array().map_or(std::slice::from_ref(value), |v| v);
        let texts = items.iter().filter_map(Json::as_str);
        paths.extend(texts.map(|text| store_or_file(text.to_owned())));
    }
    for spec in plan.members.values() {
        paths.push(spec.control_pki_dir.clone());
        paths.extend(spec.password_file.clone());
        if let Install::Archive { path, .. } = &spec.install {
            paths.push(path.clone());
        }
    }
    paths
}

fn replace_in_json(json: Json, moves: &BTreeMap<String, String>) -> Json {
    match json {
        Json::String(text) => replace(&text, moves).into(),
        Json::Array(items) => items.into_iter().map(|item| replace_in_json(item, moves)).collect(),
        Json::Object(fields) => fields
            .into_iter()
            .map(|(name, value)| (replace(&name, moves), replace_in_json(value, moves)))
            .collect(),
        other => other,
    }
}

/// Paths are also part of summaries and names, so they are replaced wherever they stand.
fn replace(mut text: &str, moves: &BTreeMap<String, String>) -> String {
    let mut out = String::new();
    while let Some(at) = text.find('/') {
        out += &text[..at];
        text = &text[at..];
        // In reverse order, a longer path comes before its own beginning.
        let found = moves.iter().rev().find(|(old, _)| text.starts_with(*old));
        let (old, new) = found.map_or(("/", "/"), |(old, new)| (old, new));
        out += new;
        text = &text[old.len()..];
    }
    out + text
}
