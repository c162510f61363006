use serde_json::json;

use crate::editor::{Editor, list, playbooks, texts};
use crate::runbook;

#[test]
fn hover_describes_the_runbook_and_its_parameters() {
    for (line, expected) in [
        (r#"run "rest‸ore.etcdrb""#, "Rebuild every member"),
        (r#"run "rest‸ore.etcdrb" with"#, "param patience:"),
        (r#"run "restore.etcdrb" with bump = 1, pati‸ence = 1m"#, "may take to restart"),
        ("let bump = 2\n  run \"restore.etcdrb\" with bu‸mp =", "revisions to skip"),
        ("let bump = 2\n  run \"restore.etcdrb\" with bump = bu‸mp", "let bump = 2"),
        (r#"run "replace.etcdrb" with wi‸th = "a""#, "takes its place"),
        (r#"run "restore.etcdrb" wi‸th bump = 1"#, "run PATH"),
    ] {
        let hover = Editor::open(&runbook(line)).ask("hover");
        let shown = hover["contents"]["value"].as_str().unwrap_or_default();
        assert!(shown.contains(expected), "{line}: {shown}");
    }
    assert!(Editor::open(&runbook(r#"run "no‸ne.etcdrb""#)).ask("hover").is_null());
}

#[test]
fn definitions_are_in_the_other_runbook() {
    let restore = std::fs::read_to_string(playbooks().join("restore.etcdrb")).unwrap();
    for (line, name) in [
        (r#"run "rest‸ore.etcdrb""#, "restore"),
        ("run \"restore.etcdrb\" with bump = 1,\n    pati‸ence", "patience"),
    ] {
        let found = Editor::open(&runbook(line)).ask("definition");
        assert!(found["uri"].as_str().unwrap().ends_with("/restore.etcdrb"));
        assert_eq!(Editor::open(&restore).text_in(&found["range"]), name);
    }
}

#[test]
fn offers_runbooks_parameters_and_values() {
    for (line, fits, does_not) in [
        ("run ‸", "\"backup.etcdrb\"", "members"),
        ("run \"‸", "backup.etcdrb", "members"),
        (r#"run "restore.etcdrb" ‸"#, "with", "members"),
        (r#"run "backup.etcdrb" on ‸"#, "web", "members"),
        (r#"run "backup.etcdrb" on web ‸"#, "with", "on"),
        (r#"run "restore.etcdrb" with ‸"#, "snapshot", "members"),
        (r#"run "restore.etcdrb" with without = ["a", "b"], ‸"#, "bump", "without"),
        (r#"run "restore.etcdrb" with without = ["a", ‸"#, "members", "bump"),
        (r#"run "restore.etcdrb" with again = ‸"#, "true", "bump"),
        (r#"run "preflight.etcdrb" with size = ‸"#, "xlarge", "true"),
    ] {
        let items = Editor::open(&runbook(line)).ask("completion");
        let words = texts(&items, "/label");
        assert!(words.contains(&fits) && !words.contains(&does_not), "{line}: {words:?}");
    }
}

#[test]
fn replaces_the_whole_path() {
    let mut editor = Editor::open(&runbook(r#"run "my-b‸ad.etcdrb" with to = "a.db""#));
    let items = editor.ask("completion");
    editor.apply(&json!([list(&items)[0]["textEdit"]]));
    assert_eq!(editor.text, runbook(r#"run "backup.etcdrb" with to = "a.db""#));
}
