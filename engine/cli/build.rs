//! Finds the commit that is built, and chooses how the binary is linked.

use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// None outside of a clone, also in a copy of the source that is in another repository.
fn commit_of_clone() -> Option<String> {
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // The log of HEAD grows with every commit and checkout.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn main() {
    println!("cargo::rerun-if-env-changed=RUNBOOK_COMMIT");
    let commit = std::env::var("RUNBOOK_COMMIT").ok().or_else(commit_of_clone);
    let commit = commit.unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=COMMIT={commit:.7}");

    // An unoptimized binary has half a million addresses to relocate, and tests start it tens of
    // thousands of times. At a fixed address, it has none.
    let is_set_to = |name, value| std::env::var(name).is_ok_and(|actual| actual == value);
    if is_set_to("PROFILE", "debug") && is_set_to("CARGO_CFG_TARGET_ENV", "gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
