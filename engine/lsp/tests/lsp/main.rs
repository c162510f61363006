//! Talks to the server as an editor does. `tests/cli/editors.rs` uses a real one.

#![allow(clippy::unwrap_used, reason = "a test whose setup fails should fail")]

mod completion;
mod documents;
mod editor;
mod fixes;
mod half_written;
mod names;
mod run_lines;

/// A runbook with these lines, and the target `members`.
fn runbook(lines: &str) -> String {
    format!(
        "runbook r {{\n  about \"x\"\n  edition 1\n  target members = group(etcd)\n  require reachable(members)\n  {lines}\n}}\n"
    )
}

/// A runbook with these lines in a step.
fn step(lines: &str) -> String {
    runbook(&format!("step \"x\" on members {{\n    {lines}\n  }}"))
}

fn shipped_runbooks() -> Vec<String> {
    let files = std::fs::read_dir(editor::playbooks()).unwrap();
    let mut texts: Vec<String> =
        files.filter_map(|file| std::fs::read_to_string(file.unwrap().path()).ok()).collect();
    assert!(texts.len() > 10);
    texts.sort();
    texts
}
