//! Reads any text as what `systemctl show` says of a unit. What follows a line `==` is the content
//! of every file that it names.
#![no_main]

use runbook_etcd::NextStart;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let (properties, content) = text.split_once("\n==\n").unwrap_or((text, ""));
    let paths = text.split([' ', '=', '\n']).filter(|word| word.starts_with('/'));
    let files = paths.map(|path| (path.to_owned(), content.to_owned())).collect();
    if let Err(error) = NextStart::from_unit("etcd", properties, &files) {
        assert!(!error.reason.is_empty());
    }
});
