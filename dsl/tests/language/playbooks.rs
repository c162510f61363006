//! Checks the shipped runbooks and libraries.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::path::{Path, PathBuf};

use runbook_dsl::checked::{CheckedFile, CheckedRunbook, SourceText};
use runbook_dsl::{Diagnostic, Loader, LoaderError, check, check_file};

struct PlaybookLoader(PathBuf);

impl Loader for PlaybookLoader {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        let path = self.0.join("templates").join(name);
        match std::fs::read_to_string(&path) {
            Ok(text) => Ok(SourceText { name: name.to_owned(), text }),
            Err(_) => Err(LoaderError::NotFound { looked_in: vec!["templates".to_owned()] }),
        }
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        match std::fs::read_to_string(self.0.join(path)) {
            Ok(text) => Ok(SourceText { name: path.to_owned(), text }),
            Err(_) => Err(LoaderError::NotFound { looked_in: vec!["playbooks".to_owned()] }),
        }
    }
}

fn playbooks() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../playbooks")
}

fn source(name: &str) -> SourceText {
    SourceText {
        name: name.to_owned(),
        text: std::fs::read_to_string(playbooks().join(name)).unwrap(),
    }
}

fn check_playbook(name: &str) -> Result<(CheckedRunbook, Vec<Diagnostic>), Vec<Diagnostic>> {
    check(source(name), &PlaybookLoader(playbooks()))
}

#[test]
fn shipped_runbooks_have_no_warnings() {
    let mut count = 0;
    for entry in std::fs::read_dir(playbooks()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if !name.ends_with(".etcdrb") {
            continue;
        }
        count += 1;
        match check_playbook(&name) {
            Ok((_, warnings)) => assert!(warnings.is_empty(), "{name}: {warnings:#?}"),
            Err(errors) => {
                for e in &errors {
                    eprintln!("{:?}", miette::Report::new(e.clone()));
                }
                panic!("{name} has {} errors", errors.len());
            }
        }
    }
    assert!(count >= 4);
}

#[test]
fn shipped_libraries_have_no_warnings() {
    let mut procedures = Vec::new();
    for entry in std::fs::read_dir(playbooks().join("lib")).unwrap() {
        let name = format!("lib/{}", entry.unwrap().file_name().into_string().unwrap());
        match check_file(source(&name), &PlaybookLoader(playbooks())) {
            Ok((CheckedFile::Library(library), warnings)) => {
                assert!(warnings.is_empty(), "{name}: {warnings:#?}");
                procedures.extend(library.procedures().to_vec());
            }
            other => panic!("{name}: {other:#?}"),
        }
    }
    let described = procedures.iter().all(|p| !p.about.is_empty());
    assert!(described, "{procedures:#?}");
    let mut found = procedures.iter();
    let restart = found.find(|p| p.name == "restart-rolling").unwrap();
    let parameters = [("members", "target"), ("patience", "duration")];
    let parameters = parameters.map(|(name, ty)| (name.to_owned(), ty.to_owned()));
    assert_eq!(restart.parameters, parameters);
}
