//! Reads and edits any text as a file with etcd's settings. An edit either does exactly what was
//! asked for, or is refused.
#![no_main]

use runbook_etcd::{Format, SettingsFile, StaticPod};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let value = text.lines().last().unwrap_or_default();
    for format in [Format::Environment, Format::Unit, Format::ConfigFile, Format::Manifest] {
        let file = SettingsFile::new("any", format, text);
        let _ = (StaticPod::read(&file), file.set_image(value));
        for flag in ["name", "log-outputs"] {
            if let Ok(changed) = file.set(flag, value) {
                let settings = changed.settings().expect("an edited file can be read");
                assert_eq!(settings.get(flag).unwrap_or_default(), value);
            }
            if let Ok(changed) = file.remove(flag) {
                let settings = changed.settings().expect("an edited file can be read");
                assert_eq!(settings.get(flag), None);
            }
        }
    }
});
