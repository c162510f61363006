//! The simulated files of a test.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::{CheckedRunbook, Parameter};
use runbook_dsl::expr::Expr;
use runbook_dsl::test_spec::{FileCondition, TestSetup};
use runbook_operations::context::Failure;
use runbook_pki::layout::Layout;
use runbook_plan::{BackupProblem, FileDigest, Wanted};
use tempfile::TempDir;

use super::ca::temporary_ca;
use crate::command::simulated::files::{simulated_backup, simulated_digest};
use crate::command::simulated::given::literal_text;

/// Simulated time, so that a test gives the same result on any day.
pub(super) const NOW: i64 = 1_767_225_600;

/// Directory that relative paths start from.
const BASE_DIR: &str = "/simulated";
const FILE_SIZE: u64 = 20_512;

/// The `given` lines about files, by path.
#[derive(Debug, Default)]
pub(super) struct SimulatedFiles {
    states: BTreeMap<String, FileCondition>,
    /// Only for a runbook that replaces the CA.
    ca: Option<TempDir>,
}

impl SimulatedFiles {
    pub(super) fn new(runbook: &CheckedRunbook, given: &TestSetup) -> Result<Self, Failure> {
        let states = runbook.settable_parameters().into_iter().filter_map(|parameter| {
            let state = given.files.get(&parameter.name.value)?;
            Some((absolute(&parameter_path(parameter, given)), state.clone()))
        });
        let mut runbooks = runbook.with_later_runbooks().into_iter();
        let needs_ca = given.members > 0 && runbooks.any(runbook_plan::rotates_ca);
        let ca = needs_ca.then(|| temporary_ca(NOW)).transpose().map_err(|error| {
            let help = "TMPDIR chooses another directory".to_owned();
            Failure::input(format!("cannot create a temporary CA for the test: {error}"), help)
        })?;
        Ok(Self { states: states.collect(), ca })
    }

    pub(super) fn pki_dir(&self) -> String {
        match &self.ca {
            Some(dir) => dir.path().display().to_string(),
            None => absolute("pki"),
        }
    }

    /// The CA's certificate, if the cluster has one before the run.
    pub(super) fn ca_certificate(&self) -> Option<String> {
        let file = Layout::new(self.ca.as_ref()?.path()).ca().cert;
        Some(file.display().to_string())
    }

    pub(super) fn state(&self, path: &str) -> Option<&FileCondition> {
        self.states.get(path)
    }

    pub(super) fn is_missing(&self, path: &str) -> bool {
        self.state(path) == Some(&FileCondition::Missing)
    }
}

/// A path parameter's value in a test: given, its default, or its own name. Backups are simulated
/// files, too.
pub(super) fn parameter_path(parameter: &Parameter, given: &TestSetup) -> String {
    let name = &parameter.name.value;
    let value = given.parameters.get(name).or(parameter.default.as_ref());
    value.and_then(literal_text).unwrap_or_else(|| name.clone())
}

/// Whether a test simulates the file of this parameter: it's required, or the test mentions it.
pub(super) fn is_simulated(parameter: &Parameter, given: &TestSetup) -> bool {
    let name = &parameter.name.value;
    let is_needed = match &parameter.ty {
        // The run saves such a backup in the simulated store, as often as it likes.
        Type::Backup => !is_new(parameter) || given.files.contains_key(name),
        Type::Path => parameter.default.is_none(),
        Type::Optional(of) => {
            **of == Type::Path && parameter.default.is_none() && given.files.contains_key(name)
        }
        _ => false,
    };
    is_needed && !given.parameters.contains_key(name)
}

fn is_new(parameter: &Parameter) -> bool {
    let default = parameter.default.as_ref();
    default.is_some_and(|word| matches!(&word.value, Expr::Name(word) if word == "new"))
}

fn absolute(path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("{BASE_DIR}/{path}") }
}

impl runbook_plan::Files for SimulatedFiles {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        if self.is_missing(path) {
            return Err("no such file".to_owned());
        }
        Ok(FileDigest { size: FILE_SIZE, sha256: simulated_digest(path) })
    }

    fn exists(&self, path: &str) -> bool {
        let path = Path::new(path);
        let is_of_ca = self.ca.as_ref().is_some_and(|dir| path.starts_with(dir));
        is_of_ca && path.exists()
    }

    fn text(&self, _: &str) -> Option<String> {
        None
    }

    fn required_text(&self, path: &str) -> Result<String, String> {
        self.digest(path).map(|digest| digest.sha256)
    }

    fn matching(&self, pattern: &str) -> Vec<String> {
        vec![pattern.to_owned()]
    }

    fn backup(&self, wanted: &Wanted, run: &str) -> Result<String, BackupProblem> {
        Ok(simulated_backup(wanted, run))
    }

    fn absolute(&self, path: &str) -> String {
        absolute(path)
    }
}
