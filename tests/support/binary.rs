//! Stand-ins for etcd's tools. A probe runs no script, so they are compiled. Tests include this file
//! with `#[path]`.

#![allow(clippy::unwrap_used, reason = "a test whose setup fails should fail")]

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// Writes a binary that ignores its arguments, and runs a shell command.
pub fn write_binary(path: impl AsRef<Path>, command: &str) {
    let source =
        format!("#include <stdlib.h>\nint main(void) {{ return system({command:?}) != 0; }}\n");
    // Rust's linker is a C compiler, so every machine that builds the tests has one.
    let mut compiler = Command::new("cc")
        .args(["-x", "c", "-", "-o"])
        .arg(path.as_ref())
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = compiler.stdin.take().unwrap();
    input.write_all(source.as_bytes()).unwrap();
    drop(input);
    assert!(compiler.wait().unwrap().success());
}
