//! Salvages random bytes: no panic, limited memory and time, and a result that can be read.
#![no_main]

use libfuzzer_sys::fuzz_target;
use runbook_snapshot::{SalvageError, SalvageSource, salvage};

fuzz_target!(|bytes: &[u8]| {
    let out = tempfile::tempfile().expect("there is a temporary directory");
    let other = &bytes[..bytes.len() / 4 * 3];
    match salvage(&bytes, &[SalvageSource { file: &other, is_of_cluster: false }], None, &out) {
        Ok(report) => assert_eq!(report.is_complete(), report.losses().is_empty()),
        Err(error) => assert!(matches!(error, SalvageError::Nothing), "{error}"),
    }
});
