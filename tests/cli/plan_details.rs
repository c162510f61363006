//! What only explains a plan is shown with `-v`, and JSON always has it.

use crate::support::Fixture;

const DETAIL: &str = "the run creates the directory";

#[test]
fn a_detail_needs_v_or_json() {
    let lines = r#"step "Fetch" on first(web) { download "{dir}/web.inv" to "new/dir/copy" }"#;
    for (command, options, is_shown) in [
        ("plan", &[][..], false),
        ("plan", &["-v"], true),
        ("plan", &["--format", "json"], true),
        ("exec", &["--format", "plain"], false),
        ("exec", &["--format", "plain", "-v"], true),
    ] {
        let output = Fixture::with_lines("details", lines).own(command, options);
        output.assert_stderr(0, &[]);
        let text = output.stdout + &output.stderr;
        assert_eq!(text.contains(DETAIL), is_shown, "{options:?}: {text}");
        assert!(!text.contains("warning:"), "{text}");
    }
}
