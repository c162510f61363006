//! The inventory of a test, from its `given` lines.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runbook_dsl::checked::CheckedRunbook;
use runbook_dsl::test_spec::TestSetup;
use runbook_inventory::{
    Errors, FileError, Inventory, InventoryFiles, InventorySpec, PathKind, ScriptOutput, VARIABLES,
    load,
};
use runbook_operations::context::{Failure, exit};
use runbook_text::suggest;
use serde_json::{Map, Value as Json, json};

use super::expectations::failure_at;
use crate::command::simulated::given::literal_json;

/// Path of the only file.
const NAME: &str = "/simulated/test.yml";

/// The inventory of a test. `extra` has the variables that a `then run` line sets.
///
/// # Errors
/// An unknown variable, or an invalid value.
pub(super) fn inventory(
    runbook: &CheckedRunbook,
    given: &TestSetup,
    pki_dir: &str,
    extra: &BTreeMap<String, Json>,
) -> Result<Inventory, Failure> {
    check_variables(runbook, given)?;
    let text = inventory_json(given, pki_dir).to_string();
    let files = SingleFile(text);
    let failure = |errors: Errors| Failure::all(exit::BAD_INPUT, errors.into_problems());
    let mut inventory = load(&[InventorySpec::new(NAME)], &files).map_err(failure)?;
    if !extra.is_empty() {
        let extra = [json!(extra).to_string()];
        inventory.add_extra_vars(&extra, None, &files).map_err(failure)?;
    }
    Ok(inventory)
}

fn check_variables(runbook: &CheckedRunbook, given: &TestSetup) -> Result<(), Failure> {
    let parameters = runbook.settable_parameters().into_iter();
    let parameters = parameters.filter_map(|parameter| parameter.variable.as_deref());
    let known: Vec<_> = VARIABLES.into_iter().chain(parameters).collect();
    for ((_, name), value) in &given.variables {
        if name.starts_with("etcd_") && !known.contains(&name.as_str()) {
            let failure = failure_at(
                runbook,
                value.span,
                format!("`{name}` isn't an inventory variable"),
                "unknown variable",
            );
            let nearest = suggest::did_you_mean(name, known.iter().copied());
            return Err(Failure::new(exit::BAD_INPUT, failure.help(nearest)));
        }
    }
    Ok(())
}

/// The inventory as JSON, which is valid YAML.
fn inventory_json(given: &TestSetup, pki_dir: &str) -> Json {
    let mut vars = Map::new();
    vars.insert("etcd_cluster".to_owned(), Json::from("simulated"));
    vars.insert("pki_dir".to_owned(), Json::from(pki_dir));
    let variables_of = |host: Option<String>| -> Map<String, Json> {
        let own = given.variables.iter().filter(|((owner, _), _)| *owner == host);
        own.map(|((_, name), value)| (name.clone(), literal_json(value))).collect()
    };
    vars.extend(variables_of(None));
    let hosts = |group: &str, count: usize| {
        let names = (1..=count)
            .map(|n| format!("{group}{n}"))
            .map(|host| (host.clone(), variables_of(Some(host)).into()));
        names.collect::<Map<String, Json>>()
    };

    // A missing host stays outside of the groups, because its variables describe its member.
    let (missing, members): (Map<_, _>, Map<_, _>) = hosts("etcd", given.members + given.fresh)
        .into_iter()
        .partition(|(host, _)| given.missing_hosts.contains(host));
    let mut groups = Map::new();
    groups.insert("etcd".to_owned(), json!({ "hosts": members }));
    for (group, count) in &given.groups {
        groups.insert(group.clone(), json!({ "hosts": hosts(group, *count) }));
    }
    json!({ "all": { "vars": vars, "hosts": missing, "children": groups } })
}

/// A file system of one file.
struct SingleFile(String);

impl InventoryFiles for SingleFile {
    fn kind(&self, path: &Path) -> Option<PathKind> {
        (path == Path::new(NAME)).then_some(PathKind::File)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, FileError> {
        if path == Path::new(NAME) {
            Ok(self.0.clone().into_bytes())
        } else {
            Err(FileError("no such file".to_owned()))
        }
    }

    fn list_dir(&self, _: &Path) -> Result<Vec<String>, FileError> {
        Ok(Vec::new())
    }

    fn is_executable(&self, _: &Path) -> bool {
        false
    }

    fn run_script(&self, _: &Path, _: &[&str]) -> Result<ScriptOutput, FileError> {
        Err(FileError("tests don't run inventory scripts".to_owned()))
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        path.to_path_buf()
    }
}
