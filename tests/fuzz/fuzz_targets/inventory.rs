//! Reads any bytes as an inventory of each format.
#![no_main]

#[path = "../../../engine/inventory/tests/inventory/any_text.rs"]
mod any_text;
#[allow(dead_code)]
#[path = "../../../engine/inventory/tests/inventory/support.rs"]
mod support;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    for name in ["hosts.ini", "hosts.yml", "hosts.json"] {
        any_text::exercise(name, bytes);
    }
});
