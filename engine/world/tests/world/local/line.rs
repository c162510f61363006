//! Hosts edit lines exactly as plans predict.

use std::os::unix::fs::PermissionsExt;

use runbook_model::line::with_line;

use super::*;

/// The text, the line, the pattern, and the result. An empty line means `absent`.
const CASES: &[(&str, &str, Option<&str>, &str)] = &[
    ("", "a", None, "a\n"),
    ("b", "a", None, "b\na\n"),
    ("b\na", "a", None, "b\na"),
    ("ab\n\n", "a", Some("^c"), "ab\n\na\n"),
    ("a=1\nb", "a=2", Some("^a="), "a=2\nb\n"),
    ("a=2\n#a=1\nb\n", "a=2", Some(r"^#?a=\d"), "a=2\na=2\nb\n"),
    ("old\nold", "new", Some("old"), "old\nnew\n"),
    ("old\nnew\n", "new", Some("old"), "old\nnew\n"),
    ("k bob\nann\nj bob", "", Some(" bob$"), "ann\n"),
    ("bob\nann", "", Some("^bob$"), "ann\n"),
    ("bob\n", "", Some("bob"), ""),
    ("ann", "", Some("bob"), "ann"),
    ("é\r\n-x\n", r"-n $(id) \1 & '%s'", Some("-x"), "é\r\n-n $(id) \\1 & '%s'\n"),
];

#[tokio::test]
async fn edits_lines_as_planned_and_only_once() {
    let lab = Lab::local().locked("r1").await;
    let path = lab.path("file");
    for (number, &(text, line, pattern, wanted)) in (1..).zip(CASES) {
        let line = Some(line).filter(|line| !line.is_empty());
        assert_eq!(with_line(text, line, pattern), wanted);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        let edit = Action::Line {
            path: path.clone(),
            line: line.map(str::to_owned),
            pattern: pattern.map(str::to_owned),
            access: runbook_model::action::Access::default(),
        };
        let outcomes = lab.apply(attempt(number, vec![edit; 2])).await.unwrap();
        assert_eq!(outcomes, [done(text != wanted), done(false)], "{text:?}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), wanted);
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640);
    }
}
