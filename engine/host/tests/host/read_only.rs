//! What observes a host must not change it.

use crate::inputs::files_in;

/// The first writes package lists into a temporary directory, and the second runs what a runbook says.
const MAY_WRITE: [&str; 2] = ["fresh_lists.sh", "own_program.sh"];
/// Other folders' scripts that probes include.
const SHARED: [&str; 5] = ["prelude.sh", "engine.sh", "member.sh", "inspect.sh", "tls_files.sh"];

#[test]
fn probes_only_read() {
    let mut files = files_in("src/probe", "sh");
    files.retain(|file| !MAY_WRITE.iter().any(|name| file.ends_with(name)));
    let all = files_in("src", "sh");
    files.extend(SHARED.map(|name| all.iter().find(|file| file.ends_with(name)).unwrap().clone()));
    for file in files {
        let source = std::fs::read_to_string(file).unwrap();
        for line in source.lines().filter(|l| !l.trim_start().starts_with('#')) {
            let without_null =
                line.replace("2>&1", "").replace("2>/dev/null", "").replace(">/dev/null", "");
            assert!(
                !without_null.contains('>') || without_null.contains("sed -n"),
                "a redirection in a probe: {line}"
            );
            let words: Vec<&str> =
                line.split(|c: char| !c.is_ascii_alphanumeric() && !"-_$".contains(c)).collect();
            for writer in [
                "rm", "mv", "cp", "ln", "mkdir", "touch", "tee", "chmod", "chown", "dd",
                "truncate", "mkfifo", "sync",
            ] {
                assert!(!words.contains(&writer), "`{writer}` in a probe: {line}");
            }
        }
    }
}
