//! The last release's commands, options and words still exist, except for those that
//! `tests/releases/breaks` lists. `tests/releases/check` tests the rest of what it offered.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;

use runbook_operations::context::Environment;

use crate::command::explain;
use crate::{prepare_parser, version};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases");

/// The lines of a list that only the last release has.
fn released(list: &str) -> Vec<String> {
    let files = fs::read_dir(RELEASES).unwrap().map(|release| release.unwrap().path().join(list));
    let [file] = &files.filter(|file| file.exists()).collect::<Vec<_>>()[..] else {
        panic!("exactly one release must have the file `{list}`");
    };
    fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect()
}

/// The names of a list that were removed on purpose.
fn breaks(list: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(format!("{RELEASES}/breaks")).unwrap();
    let rows = text.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let names = rows.filter(|row| row[0] == list).map(|row| row[2].replace("gone: ", ""));
    names.collect()
}

/// With `--help`, the parser doesn't ask for missing arguments.
fn is_gone(line: &str, environment: &Environment) -> bool {
    let words = line.split(' ').chain(["--help"]).map(OsString::from).collect();
    let (commands, words) = prepare_parser(words, environment);
    let Err(error) = commands.try_get_matches_from(words) else { return false };
    let complaints = ["unexpected", "unrecognized", "invalid value"];
    error.use_stderr() && complaints.iter().any(|text| error.to_string().contains(text))
}

#[runbook_test::needs(time)]
#[test]
fn commands_and_options_still_exist() {
    let environment = Environment::read(version::TOOL);
    for line in ["runbook stat-us", "runbook status --jsno", "runbook status --format xml"] {
        assert!(is_gone(line, &environment), "{line}");
    }

    // A row is `COMMAND|OPTION|VALUE`, and the last two may be empty.
    let rows = released("commands").into_iter();
    let lines = rows.map(|row| format!("runbook {}", row.replace('|', " ").trim_end()));
    let gone: BTreeSet<_> = lines.filter(|line| is_gone(line, &environment)).collect();
    assert_eq!(gone, breaks("commands"));
}

#[test]
fn words_are_still_explained() {
    let is_gone = |word: &String| explain::built_in(word).is_empty();
    assert!(is_gone(&"no-such-word".to_owned()));

    let gone: BTreeSet<_> = released("words").into_iter().filter(is_gone).collect();
    assert_eq!(gone, breaks("words"));
}
