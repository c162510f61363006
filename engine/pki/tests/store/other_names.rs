//! A CA whose files are called `ca.pem` and `ca-key.pem`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use runbook_pki::store::transfer::{read_all, write_all};

#[test]
fn backups_have_the_usual_names_and_restores_replace_the_same_files() {
    let dir = tempfile::tempdir().unwrap();
    let aside = tempfile::tempdir().unwrap();
    let write = |text| {
        for name in ["ca.pem", "ca-key.pem"] {
            fs::write(dir.path().join(name), text).unwrap();
        }
    };
    write("-----BEGIN old");
    let saved = read_all(dir.path()).unwrap();
    assert_eq!(Vec::from_iter(saved.keys()), ["ca.crt", "ca.key"]);
    write("-----BEGIN new");
    write_all(dir.path(), aside.path(), &saved).unwrap();
    for (dir, text) in [(&dir, "-----BEGIN old"), (&aside, "-----BEGIN new")] {
        let key = dir.path().join("ca-key.pem");
        assert_eq!(fs::read_to_string(&key).unwrap(), text);
        assert_eq!(key.metadata().unwrap().permissions().mode() & 0o077, 0);
    }
}
