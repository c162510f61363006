//! Signed backups, which someone then manipulates.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use runbook_backups::{BackupError, BackupKeys, Backups, Manifest, PlainSnapshot, Wanted};
use tempfile::TempDir;

use crate::encryption::{WINDOWS, paste, run};
use crate::{add_content, add_from, backups_with, now};

/// The hosts of the backups that [`add_content`] saves.
const HOSTS: [&str; 2] = ["10.0.0.2", "10.0.0.3"];

pub struct Signing {
    dir: TempDir,
    keys: BackupKeys,
}

impl Signing {
    pub fn new(kind: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let signing = Self {
            keys: BackupKeys {
                signing_key: Some(dir.path().join("key")),
                signers: Some(dir.path().join("signers")),
                ..BackupKeys::default()
            },
            dir,
        };
        let public = signing.create_key("key", kind);
        signing.allow(&format!("ops@lab {public}\n"));
        signing
    }

    /// Returns the public key.
    fn create_key(&self, name: &str, kind: &str) -> String {
        let path = self.path(name);
        let path = path.to_str().unwrap();
        run("ssh-keygen", &["-q", "-t", kind, "-N", "", "-C", "", "-f", path]);
        fs::read_to_string(format!("{path}.pub")).unwrap().trim().to_owned()
    }

    fn allow(&self, signers: &str) {
        fs::write(self.path("signers"), signers).unwrap();
    }

    /// Verifies a backup in `store` that was taken on 2026-12-17 at 10:00.
    fn ssh_keygen_accepts(&self, id: &str, principal: &str) -> bool {
        let manifest = self.path("store").join(id).join("manifest.json");
        let verified = Command::new("ssh-keygen")
            .args(["-Y", "verify", "-n", "runbook-backup", "-I", principal])
            .args(["-Overify-time=20261217100000Z", "-f"])
            .arg(self.path("signers"))
            .arg("-s")
            .arg(manifest.with_extension("json.sig"))
            .stdin(fs::File::open(&manifest).unwrap())
            .output();
        verified.unwrap().status.success()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn store(&self, name: &str) -> Backups {
        backups_with(&self.path(name), "prod", &HOSTS, self.keys.clone())
    }
}

fn why_unusable(backups: &Backups) -> String {
    let listing = backups.list().unwrap();
    assert!(listing.backups.is_empty());
    listing.unusable[0].why.clone()
}

#[test]
fn signs_and_verifies_with_files_that_were_pasted_or_saved_on_windows() {
    for save_again in WINDOWS.into_iter().chain([paste as fn(&Path)]) {
        let signing = Signing::new("ed25519");
        save_again(&signing.path("key"));
        save_again(&signing.path("signers"));

        let backups = signing.store("store");
        add_content(&backups, "2026-12-17T10:00:00Z", 7, b"content").unwrap();
        let chosen = backups.choose(&Wanted::Latest, now()).unwrap().backup;
        assert_eq!(chosen.signer.as_deref(), Some("ops@lab"));
    }
}

#[test]
fn ssh_keygen_accepts_our_signatures_and_we_accept_its() {
    for kind in ["ed25519", "rsa", "ecdsa"] {
        let signing = Signing::new(kind);
        let backups = signing.store("store");
        let id = add_content(&backups, "2026-12-17T10:00:00Z", 7, b"content").unwrap();
        let chosen = backups.choose(&Wanted::Latest, now()).unwrap().backup;
        assert_eq!(chosen.signer.as_deref(), Some("ops@lab"));

        let manifest = signing.path("store").join(&id).join("manifest.json");
        let signature = manifest.with_extension("json.sig");
        assert!(signing.ssh_keygen_accepts(&id, "ops@lab"), "{kind}");

        fs::remove_file(&signature).unwrap();
        assert_eq!(why_unusable(&backups), "it isn't signed");
        let key = signing.path("key");
        let sign = |namespace| {
            let _ = fs::remove_file(&signature);
            let key = key.to_str().unwrap();
            let manifest = manifest.to_str().unwrap();
            run("ssh-keygen", &["-q", "-Y", "sign", "-n", namespace, "-f", key, manifest]);
        };
        sign("file");
        assert_eq!(why_unusable(&backups), "its manifest isn't what was signed");
        sign("runbook-backup");
        assert_eq!(backups.list().unwrap().backups.len(), 1);
    }
}

#[test]
fn signers_are_read_as_by_ssh_keygen() {
    let signing = Signing::new("ed25519");
    let other = signing.create_key("other", "ed25519");
    let key = fs::read_to_string(signing.path("key.pub")).unwrap();
    let backups = signing.store("store");
    let id = add_content(&backups, "2026-12-17T10:00:00Z", 7, b"content").unwrap();
    let cases = [
        ("# comment\n\na@b,c@d KEY with a comment", true),
        ("a@b namespaces=\"file,runbook-backup\" KEY", true),
        ("a@b namespaces=\"file\" KEY", false),
        ("a@b cert-authority KEY", false),
        ("a@b valid-before=\"20261217100001Z\" KEY", true),
        ("a@b valid-before=\"20261217Z\" KEY", false),
        ("a@b valid-after=\"202612171000Z\",valid-before=\"20270101\" KEY", true),
        ("a@b valid-after=\"202612171001Z\" KEY", false),
        ("a@b valid-before=\"20261217100000Z\" KEY", true),
        ("a@b namespaces=\"runbook-*\" KEY", true),
        ("a@b namespaces=\"*,!runbook-b?ckup\" KEY", false),
        ("a@b NAMESPACES=\"a b,runbook-backup\" KEY", true),
        ("\"a@b,c d\"\tKEY", true),
        ("a@b OTHER", false),
        ("a@b OTHER\na@b KEY", true),
    ];
    for (signers, is_allowed) in cases {
        signing.allow(&signers.replace("KEY", key.trim()).replace("OTHER", &other));
        assert_eq!(signing.ssh_keygen_accepts(&id, "a@b"), is_allowed, "{signers}");
        if is_allowed {
            assert_eq!(backups.list().unwrap().backups.len(), 1, "{signers}");
        } else {
            let why = why_unusable(&backups);
            assert!(why.starts_with("it's signed with the key SHA256:"), "{why}");
        }
    }
    for options in ["nonsense", "namespaces=runbook-backup", "valid-after=\"2026\""] {
        signing.allow(&format!("a@b {options} {key}"));
        assert!(!signing.ssh_keygen_accepts(&id, "a@b"), "{options}");
        let error = backups.list().unwrap_err();
        assert!(matches!(error, BackupError::InvalidSigner { line: 1, .. }), "{error}");
    }

    // A backup that would be refused isn't saved.
    signing.allow(&format!("a@b valid-before=\"20200101\" {key}"));
    let error = backups.new_backup("r").unwrap_err();
    assert!(matches!(error, BackupError::ExpiredSigner { .. }), "{error}");
    signing.allow(&format!("a@b {other}\n"));
    let error = backups.new_backup("r").unwrap_err();
    assert!(matches!(error, BackupError::UnknownSigner { .. }), "{error}");
    let mut keys = signing.keys.clone();
    keys.signing_key = None;
    let error = backups_with(&signing.path("store"), "prod", &HOSTS, keys).new_backup("r");
    assert!(matches!(error, Err(BackupError::NotSigned(_))), "{error:?}");
}

/// What someone can do who can write to the store, but doesn't have the key.
#[derive(Clone, Debug)]
enum Manipulation {
    Flip {
        file: usize,
        at: prop::sample::Index,
    },
    Truncate {
        file: usize,
        at: prop::sample::Index,
    },
    Remove {
        file: usize,
    },
    /// Copies a file over that of another backup.
    Replace {
        file: usize,
        by: usize,
    },
    /// Copies a whole backup, perhaps to another name.
    Copy {
        backup: usize,
        to: usize,
    },
    /// Changes a word of a manifest, and signs it with another key.
    Sign {
        backup: usize,
    },
}

fn manipulation() -> impl Strategy<Value = Manipulation> {
    let file = 0..9_usize;
    let backup = 0..3_usize;
    let at = any::<prop::sample::Index>;
    prop_oneof![
        (file.clone(), at()).prop_map(|(file, at)| Manipulation::Flip { file, at }),
        (file.clone(), at()).prop_map(|(file, at)| Manipulation::Truncate { file, at }),
        file.clone().prop_map(|file| Manipulation::Remove { file }),
        (file.clone(), file).prop_map(|(file, by)| Manipulation::Replace { file, by }),
        (backup.clone(), 0..4_usize).prop_map(|(backup, to)| Manipulation::Copy { backup, to }),
        backup.prop_map(|backup| Manipulation::Sign { backup }),
    ]
}

const FILES: [&str; 3] = ["manifest.json", "manifest.json.sig", "snapshot.db.zst"];

/// A store with two backups, one of another cluster with the same name and key, and a name that
/// looks newer.
struct Original {
    signing: Signing,
    ids: [String; 4],
    /// Own backups by name: the manifest and the content.
    backups: BTreeMap<String, (Manifest, Vec<u8>)>,
    other: (String, Vec<u8>),
}

impl Original {
    fn new() -> Self {
        let signing = Signing::new("ed25519");
        signing.create_key("foreign", "ed25519");
        let own = signing.store("own");
        let other = signing.store("other");
        let save = |store: &Backups, hosts: &[&str], day, revision| {
            let content = format!("content {revision}").repeat(50);
            let time = format!("2026-12-{day}T10:00:00Z");
            add_from(store, hosts, &time, revision, content.as_bytes()).unwrap()
        };
        let ids = [
            save(&own, &HOSTS, 14, 5),
            save(&own, &HOSTS, 16, 7),
            save(&other, &["10.9.9.9"], 15, 6),
            "2026-12-17T10-00-00Z-r9".to_owned(),
        ];
        let read = |id: &str, store| {
            let path = signing.path(store).join(id).join("snapshot.db.zst");
            let plain = PlainSnapshot::open(&path, &signing.keys).unwrap();
            fs::read(plain.path()).unwrap()
        };
        let listed = own.list().unwrap().backups.into_iter().map(|backup| {
            let content = read(&backup.id, "own");
            (backup.id, (backup.manifest, content))
        });
        let backups = listed.collect();
        let other = (ids[2].clone(), read(&ids[2], "other"));
        Self { signing, ids, backups, other }
    }

    /// The file of one of the backups, as it was saved.
    fn file(&self, index: usize) -> PathBuf {
        let id = index / FILES.len();
        let store = if id == 2 { "other" } else { "own" };
        self.signing.path(store).join(&self.ids[id]).join(FILES[index % FILES.len()])
    }

    fn apply(&self, store: &Path, manipulation: &Manipulation) {
        let target = |file: usize| {
            let path = store.join(&self.ids[file / 3]).join(FILES[file % 3]);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            path
        };
        let change = |file, change: &dyn Fn(&mut Vec<u8>)| {
            let path = target(file);
            let mut content = fs::read(&path).unwrap_or_default();
            if !content.is_empty() {
                change(&mut content);
                fs::write(path, content).unwrap();
            }
        };
        match manipulation {
            Manipulation::Flip { file, at } => change(*file, &|content| {
                let at = at.index(content.len());
                content[at] ^= 1;
            }),
            Manipulation::Truncate { file, at } => {
                change(*file, &|content| content.truncate(at.index(content.len())));
            }
            Manipulation::Remove { file } => drop(fs::remove_file(target(*file))),
            Manipulation::Replace { file, by } => {
                // The same kind of file.
                let by = by / 3 * 3 + file % 3;
                fs::copy(self.file(by), target(*file)).unwrap();
            }
            Manipulation::Copy { backup, to } => {
                for file in 0..3 {
                    fs::copy(self.file(backup * 3 + file), target(to * 3 + file)).unwrap();
                }
            }
            Manipulation::Sign { backup } => {
                change(backup * 3, &|manifest| {
                    let text = String::from_utf8_lossy(manifest).replace("run-", "ran-");
                    *manifest = text.into_bytes();
                });
                let manifest = target(backup * 3);
                let _ = fs::remove_file(target(backup * 3 + 1));
                if manifest.exists() {
                    let key = self.signing.path("foreign");
                    let paths = [key.to_str().unwrap(), manifest.to_str().unwrap()];
                    let sign = ["-q", "-Y", "sign", "-n", "runbook-backup", "-f"];
                    run("ssh-keygen", &[&sign[..], &paths].concat());
                }
            }
        }
    }
}

const REASONS: [&str; 11] = [
    "its manifest is corrupt",
    "its manifest isn't what was signed",
    "its signature is corrupt",
    "it isn't signed",
    "it's signed with the key",
    "it was renamed from",
    "it's missing",
    "` is missing",
    "bytes instead of",
    "has changed since it was stored",
    "of another cluster",
];

#[test]
fn a_file_planted_next_to_a_signed_one_is_refused() {
    let signing = Signing::new("ed25519");
    let id = add_content(&signing.store("store"), "2026-12-17T10:00:00Z", 7, b"own").unwrap();
    let planted = signing.path("store").join(id).join("snapshot.db.zst.age");
    fs::write(&planted, "planted").unwrap();
    let error = PlainSnapshot::open(&planted, &signing.keys).unwrap_err();
    assert!(matches!(error, BackupError::Unusable(_)), "{error}");
}

/// Whatever is done to the store, what is restored is what was saved under that name.
fn check_restores(
    original: &Original,
    manipulations: &[Manipulation],
) -> Result<(), TestCaseError> {
    let dir = tempfile::tempdir().unwrap();
    for file in 0..6 {
        let to = dir.path().join(&original.ids[file / 3]);
        fs::create_dir_all(&to).unwrap();
        fs::copy(original.file(file), to.join(FILES[file % 3])).unwrap();
    }
    for manipulation in manipulations {
        original.apply(dir.path(), manipulation);
    }
    let keys = &original.signing.keys;
    let backups = backups_with(dir.path(), "prod", &HOSTS, keys.clone());
    let wanted = original.ids.iter().cloned().map(Wanted::Id);
    for wanted in wanted.chain([Wanted::Latest]) {
        let chosen = match backups.choose(&wanted, now()) {
            Ok(chosen) => chosen,
            // Without a manifest, there is nothing to refuse.
            Err(BackupError::NotFound { .. }) => {
                if let Wanted::Id(id) = &wanted {
                    prop_assert!(!dir.path().join(id).join(FILES[0]).exists());
                }
                continue;
            }
            Err(error) => {
                let error = error.to_string();
                prop_assert!(REASONS.iter().any(|why| error.contains(why)), "{error}");
                continue;
            }
        };
        let expected = original.backups.get(&chosen.backup.id);
        let plain = PlainSnapshot::open(&chosen.backup.path, keys).unwrap();
        let found = (chosen.backup.manifest, fs::read(plain.path()).unwrap());
        prop_assert_eq!(Some(&found), expected);
    }
    // If the file is named, it may be of another cluster.
    for id in &original.ids {
        let path = dir.path().join(id).join("snapshot.db.zst");
        if path.exists()
            && let Ok(plain) = PlainSnapshot::open(&path, keys)
        {
            let content = fs::read(plain.path()).unwrap();
            let own = original.backups.get(id).map(|(_, content)| content);
            let other = (*id == original.other.0).then_some(&original.other.1);
            prop_assert_eq!(Some(&content), own.or(other));
        }
    }
    Ok(())
}

#[test]
fn no_kind_of_manipulation_is_restored() {
    let original = Original::new();
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut cases = vec![
        Manipulation::Sign { backup: 1 },
        Manipulation::Copy { backup: 0, to: 1 },
        Manipulation::Copy { backup: 0, to: 3 },
        Manipulation::Copy { backup: 2, to: 2 },
    ];
    // The files of the latest backup.
    for file in 3..6 {
        let at = any::<prop::sample::Index>().new_tree(&mut runner).unwrap().current();
        cases.extend([
            Manipulation::Flip { file, at },
            Manipulation::Truncate { file, at },
            Manipulation::Remove { file },
            Manipulation::Replace { file, by: 0 },
        ]);
    }
    for case in cases {
        let result = check_restores(&original, std::slice::from_ref(&case));
        assert!(result.is_ok(), "{case:?}: {result:?}");
    }
}

#[runbook_test::needs(full_run(same_rule_as = "no_kind_of_manipulation_is_restored"))]
#[test]
fn manipulated_backups_are_never_restored() {
    let original = Original::new();
    let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig {
        cases: 1000,
        failure_persistence: None,
        ..ProptestConfig::default()
    });
    let manipulations = prop::collection::vec(manipulation(), 1..5);
    runner.run(&manipulations, |drawn| check_restores(&original, &drawn)).unwrap();
}
