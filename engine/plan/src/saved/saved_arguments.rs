//! Prepares the command line's arguments for a plan file.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::{self, CheckedRunbook};
use runbook_model::plan::Parameter;
use serde_json::Value as Json;

use crate::request::Files;

/// Arguments that can be stored, and the names of those that must be entered again.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SavedArguments {
    /// Paths are absolute: the plan may be executed from another directory.
    pub arguments: BTreeMap<String, Json>,
    /// Parameters of type `secret`. Their values are never stored.
    pub secrets: Vec<String>,
}

/// Separates secrets from the arguments that may be stored. Backups are stored as `planned`: by the
/// time that the plan is executed, there may be a later one.
pub fn saved_arguments(
    checked: &CheckedRunbook,
    arguments: &BTreeMap<String, Json>,
    planned: &[Parameter],
    files: &dyn Files,
) -> SavedArguments {
    let mut out = SavedArguments::default();
    let parameters = checked.settable_parameters();
    for (name, value) in arguments {
        let parameter = parameters.iter().find(|p| p.name.value == *name);
        match parameter.map(|p| &p.ty) {
            Some(ty) if *ty.item() == Type::Secret => out.secrets.push(name.clone()),
            Some(ty) if *ty.item() == Type::Path => {
                let value = absolute_paths(ty, value, files);
                out.arguments.insert(name.clone(), value);
            }
            _ => drop(out.arguments.insert(name.clone(), value.clone())),
        }
    }
    let is_set = |p: &&checked::Parameter| {
        *p.ty.item() == Type::Backup
            && (p.ty == Type::Backup || arguments.contains_key(&p.name.value))
    };
    for parameter in checked.parameters().iter().filter(is_set) {
        let name = &parameter.name.value;
        if let Some(planned) = planned.iter().find(|p| p.name == *name) {
            let path = Json::from(planned.value.clone());
            out.arguments.insert(name.clone(), path);
        }
    }
    out
}

fn absolute_paths(ty: &Type, value: &Json, files: &dyn Files) -> Json {
    match (ty, value) {
        (Type::Optional(of), value) => absolute_paths(of, value, files),
        (Type::List(of), Json::Array(items)) => {
            items.iter().map(|item| absolute_paths(of, item, files)).collect()
        }
        // A list as written on the command line.
        (Type::List(_), Json::String(text)) => {
            let parts = text.split(',').map(str::trim).filter(|p| !p.is_empty());
            parts.map(|part| files.absolute(part)).collect()
        }
        (_, Json::String(path)) => Json::from(files.absolute(path)),
        (_, other) => other.clone(),
    }
}
