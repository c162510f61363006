//! Checks and formats any text as a runbook, with itself as every import and template.
#![no_main]

#[path = "../../../dsl/tests/language/any_text.rs"]
mod any_text;

libfuzzer_sys::fuzz_target!(|text: &str| any_text::exercise(text));
