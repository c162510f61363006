//! Quoting for commands that people paste into a shell.

pub use runbook_text::shell::quote;
