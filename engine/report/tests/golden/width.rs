//! Every golden screen fits a terminal of 80 columns.

use std::fs;

use crate::support::TERMINAL;

/// Parts of the names of golden files that aren't screens of that width: documents, JSON, logs with
/// one event on each line, and the view for a wide terminal.
const NOT_SCREENS: [&str; 5] =
    ["__review__", "_json", "__details__shows_", "_in_plain_lines", "_lanes_200"];

/// A command is never wrapped, so that it can be copied, and neither is a word, such as a path.
fn is_unbreakable(line: &str) -> bool {
    let is_long = |word: &str| word.chars().count() > TERMINAL.width / 2;
    let text = line.trim_start().trim_start_matches('`');
    let command = text.split_once(": ").map_or(text, |(_, rest)| rest);
    text.starts_with("runbook ") || command.starts_with("runbook ") || line.split(' ').any(is_long)
}

#[test]
fn every_screen_fits_80_columns() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/snapshots");
    let mut screens = 0;
    let mut too_wide = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if NOT_SCREENS.iter().any(|part| name.contains(part)) {
            continue;
        }

        screens += 1;
        let text = fs::read_to_string(&path).unwrap();
        let (_header, screen) = text.split_once("\n---\n").unwrap();
        for line in screen.lines() {
            if console::measure_text_width(line) > TERMINAL.width && !is_unbreakable(line) {
                too_wide.push(format!("{name}: {line}"));
            }
        }
    }

    assert!(screens >= 30, "only {screens} screens were found");
    assert!(too_wide.is_empty(), "{too_wide:#?}");
}
