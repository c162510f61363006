//! Tests of the planner. Each directory in `tests/cases` is a request with the state of the hosts,
//! and the expected plan or errors.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod certificates;
mod combinations;
mod dependencies;
mod host_settings;
mod invariants;
mod literals;
mod new_hosts;
mod other_tools;
mod plan_cluster;
mod procedures;
mod programs;
mod restores;
mod saved_plans;
mod support;
mod unknown_versions;

use support::case::Case;

#[test]
fn plans_match_expected_ones() {
    let cases = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut dirs: Vec<_> = std::fs::read_dir(&cases)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_dir())
        .collect();
    dirs.sort();
    assert!(!dirs.is_empty());
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    for dir in dirs {
        let case = Case::read(&dir);
        let text = case.outcome(&dir);
        let text = text.replace(&format!("{}/", dir.display()), "");
        settings.set_snapshot_path(&dir);
        settings.bind(|| insta::assert_snapshot!("expected", text));
    }
}
