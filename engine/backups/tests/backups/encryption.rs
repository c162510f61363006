//! Encrypted backups, and files and keys of the real `age` and `ssh-keygen`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use runbook_backups::{BackupError, BackupKeys, Backups, Manifest, PlainSnapshot, Wanted};
use tempfile::TempDir;

use crate::{CONTENT, add, backups_with, now};

pub fn run(program: &str, arguments: &[&str]) -> Vec<u8> {
    let output = Command::new(program).args(arguments).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program}: {errors}");
    output.stdout
}

/// Files with private keys, and their public keys.
struct Keys {
    dir: TempDir,
    files: Vec<PathBuf>,
    public: Vec<String>,
}

impl Keys {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let age = dir.path().join("age.key");
        run("age-keygen", &["-o", age.to_str().unwrap()]);
        let public = run("age-keygen", &["-y", age.to_str().unwrap()]);
        let mut keys = Self {
            public: vec![String::from_utf8(public).unwrap().trim().to_owned()],
            files: vec![age],
            dir,
        };
        for kind in ["ed25519", "rsa"] {
            keys.add_ssh(kind, "");
        }
        keys
    }

    fn add_ssh(&mut self, kind: &str, passphrase: &str) {
        let file = self.dir.path().join(format!("{kind}{}", self.files.len()));
        let path = file.to_str().unwrap();
        run(
            "ssh-keygen",
            &["-q", "-a", "1", "-t", kind, "-N", passphrase, "-C", "ops@lab", "-f", path],
        );
        let public = fs::read_to_string(format!("{path}.pub")).unwrap();
        self.public.push(public.trim().to_owned());
        self.files.push(file);
    }

    /// A store whose backups are encrypted for these keys.
    fn store(&self, recipients: &[String]) -> Backups {
        let keys = BackupKeys {
            recipients: recipients.to_vec(),
            identity: Some(self.files[1].clone()),
            ..BackupKeys::default()
        };
        backups_with(&self.dir.path().join("store"), "prod", &["10.0.0.2"], keys)
    }
}

fn read(path: &Path, identity: Option<&Path>) -> Result<Vec<u8>, BackupError> {
    let keys = BackupKeys { identity: identity.map(Path::to_owned), ..BackupKeys::default() };
    let plain = PlainSnapshot::open(path, &keys)?;
    Ok(fs::read(plain.path()).unwrap())
}

#[runbook_test::needs(tools)]
#[test]
fn every_recipient_can_decrypt() {
    let keys = Keys::new();
    let backups = keys.store(&keys.public);
    let id = add(&backups, "2026-12-17T10:00:00Z", 7).unwrap();
    // Without a key, backups can be listed, chosen and compared with what was stored.
    let backup = backups.choose(&Wanted::Latest, now()).unwrap().backup;
    assert_eq!(backup.id, id);
    assert!(backup.path.ends_with("snapshot.db.zst.age"));
    assert_eq!(
        Manifest::of(&backup.path, &BackupKeys::default()).unwrap().stored.unwrap().recipients,
        keys.public
    );
    let stored = fs::read(&backup.path).unwrap();
    assert!(!stored.windows(10).any(|part| part == &CONTENT[..10]));
    let error = read(&backup.path, None).unwrap_err();
    assert!(matches!(error, BackupError::Encrypted(_)), "{error}");

    let path = backup.path.to_str().unwrap();
    for file in &keys.files {
        assert_eq!(read(&backup.path, Some(file)).unwrap(), CONTENT);
        let by_age = run("age", &["-d", "-i", file.to_str().unwrap(), path]);
        assert_eq!(zstd::decode_all(&by_age[..]).unwrap(), CONTENT);
    }
    let out = keys.dir.path().join("backup.db");
    backup.save_as(&out, backups.keys()).unwrap();
    assert_eq!(fs::read(out).unwrap(), CONTENT);
}

#[runbook_test::needs(tools)]
#[test]
fn reads_what_age_encrypted() {
    let keys = Keys::new();
    let plain = keys.dir.path().join("plain.db");
    fs::write(&plain, CONTENT).unwrap();
    for (public, file) in keys.public.iter().zip(&keys.files) {
        for options in [&["-r", public][..], &["-a", "-r", public]] {
            let out = keys.dir.path().join("backup.db.age");
            let paths = ["-o", out.to_str().unwrap(), plain.to_str().unwrap()];
            run("age", &[options, &paths].concat());
            assert_eq!(read(&out, Some(file)).unwrap(), CONTENT);
        }
    }
}

#[runbook_test::needs(tools)]
#[test]
fn says_what_is_wrong_with_a_key() {
    let mut keys = Keys::new();
    let backups = keys.store(&keys.public);
    add(&backups, "2026-12-17T10:00:00Z", 7).unwrap();
    let backup = backups.choose(&Wanted::Latest, now()).unwrap().backup;

    keys.add_ssh("ed25519", "");
    keys.add_ssh("ed25519", "canary passphrase");
    keys.add_ssh("ecdsa", "");
    let private = fs::read_to_string(&keys.files[0]).unwrap();
    let public = keys.dir.path().join("ed255191.pub");
    let cases = [
        (&keys.files[3], "isn't encrypted for the key in"),
        (&keys.files[4], "is protected by a passphrase"),
        (&keys.files[5], "only Ed25519 and RSA keys can decrypt"),
        (&public, "it has something else"),
        (&keys.dir.path().join("missing"), "No such file"),
    ];
    for (file, expected) in cases {
        let error = read(&backup.path, Some(file)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let mut damaged = fs::read(&backup.path).unwrap();
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    fs::write(&backup.path, damaged).unwrap();
    let error = read(&backup.path, Some(&keys.files[0])).unwrap_err();
    assert!(matches!(error, BackupError::Unpack { .. }), "{error}");

    // ECDSA keys can't decrypt, and private keys aren't public ones.
    let secret = private.lines().last().unwrap().to_owned();
    for key in [&keys.public[5], &secret, "age1x"] {
        let backups = keys.store(&[keys.public[0].clone(), key.to_owned()]);
        let error = add(&backups, "2026-12-17T11:00:00Z", 8).unwrap_err();
        assert!(matches!(error, BackupError::InvalidRecipient { number: 2 }), "{error}");
        assert!(!format!("{error:?}{error}").contains(&secret));
        assert_eq!(backups.list().unwrap().backups.len(), 1);
    }
}

#[runbook_test::needs(tools)]
#[test]
fn unlocks_keys_with_a_passphrase() {
    let mut keys = Keys::new();
    keys.add_ssh("ed25519", "open sesame");
    // As `age -p` does, which needs a terminal and 256 MiB.
    let mut passphrase = age::scrypt::Recipient::new("open sesame".into());
    passphrase.set_work_factor(2);
    let locked = age::encrypt_and_armor(&passphrase, &fs::read(&keys.files[0]).unwrap());
    fs::write(&keys.files[0], locked.unwrap()).unwrap();
    let backups = keys.store(&keys.public);
    add(&backups, "2026-12-17T10:00:00Z", 7).unwrap();
    let backup = backups.choose(&Wanted::Latest, now()).unwrap().backup;

    let file = keys.dir.path().join("passphrase");
    for identity in [&keys.files[0], &keys.files[3]] {
        let with_file = BackupKeys {
            identity: Some(identity.clone()),
            passphrase_file: Some(file.clone()),
            ..BackupKeys::default()
        };
        fs::write(&file, "open barley\n").unwrap();
        let error = PlainSnapshot::open(&backup.path, &with_file).unwrap_err();
        assert!(matches!(error, BackupError::WrongPassphrase(_)), "{error}");
        fs::write(&file, "open sesame\n").unwrap();
        let plain = PlainSnapshot::open(&backup.path, &with_file).unwrap();
        assert_eq!(fs::read(plain.path()).unwrap(), CONTENT);
    }
    let for_others = keys.store(&keys.public[..1]);
    let error = for_others.keys().unlock_identity().unwrap_err();
    assert!(matches!(error, BackupError::NotARecipient(_)), "{error}");
}

/// Saves a file again with a byte order mark: in UTF-8, and in UTF-16.
pub const WINDOWS: [fn(&Path); 2] = [
    |file| fs::write(file, marked(file)).unwrap(),
    |file| {
        let bytes: Vec<_> = marked(file).encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(file, bytes).unwrap();
    },
];

fn marked(file: &Path) -> String {
    format!("\u{feff}{}", fs::read_to_string(file).unwrap().replace('\n', "\r\n"))
}

#[runbook_test::needs(tools)]
#[test]
fn opens_keys_and_passphrases_that_windows_saved() {
    for save_again in WINDOWS {
        let mut keys = Keys::new();
        keys.add_ssh("ed25519", "sésame");
        let backups = keys.store(&keys.public);
        add(&backups, "2026-12-17T10:00:00Z", 7).unwrap();
        let backup = backups.choose(&Wanted::Latest, now()).unwrap().backup;
        let passphrase = keys.dir.path().join("passphrase");
        fs::write(&passphrase, "sésame\n").unwrap();
        save_again(&passphrase);
        keys.files.iter().for_each(|file| save_again(file));

        // `age -p` keeps the bytes of the file that it encrypts, and writes no text.
        let mut lock = age::scrypt::Recipient::new("sésame".into());
        lock.set_work_factor(2);
        let locked = keys.dir.path().join("locked.age");
        let content = age::encrypt(&lock, &fs::read(&keys.files[0]).unwrap());
        fs::write(&locked, content.unwrap()).unwrap();

        for identity in keys.files.iter().chain([&locked]) {
            assert_eq!(read_locked(&backup.path, identity, &passphrase), CONTENT);
        }
    }
}

/// Adds the blanks that copying and pasting leaves.
pub fn paste(file: &Path) {
    let text = fs::read_to_string(file).unwrap().replace('\n', " \n  ");
    fs::write(file, format!("\n{text}\n\n")).unwrap();
}

#[runbook_test::needs(tools)]
#[test]
fn opens_keys_that_were_pasted() {
    let keys = Keys::new();
    let backups = keys.store(&keys.public);
    add(&backups, "2026-12-17T10:00:00Z", 7).unwrap();
    let backup = backups.choose(&Wanted::Latest, now()).unwrap().backup;

    for file in &keys.files {
        paste(file);
        assert_eq!(read(&backup.path, Some(file)).unwrap(), CONTENT);
    }
}

#[runbook_test::needs(tools)]
#[test]
fn opens_a_key_whose_passphrase_includes_the_byte_order_mark() {
    let mut keys = Keys::new();
    keys.add_ssh("ed25519", "\u{feff}sesame");
    let backups = keys.store(&keys.public);
    add(&backups, "2026-12-17T10:00:00Z", 7).unwrap();
    let backup = backups.choose(&Wanted::Latest, now()).unwrap().backup;
    let passphrase = keys.dir.path().join("passphrase");
    fs::write(&passphrase, "\u{feff}sesame\n").unwrap();

    assert_eq!(read_locked(&backup.path, &keys.files[3], &passphrase), CONTENT);
}

fn read_locked(path: &Path, identity: &Path, passphrase: &Path) -> Vec<u8> {
    let keys = BackupKeys {
        identity: Some(identity.to_owned()),
        passphrase_file: Some(passphrase.to_owned()),
        ..BackupKeys::default()
    };
    fs::read(PlainSnapshot::open(path, &keys).unwrap().path()).unwrap()
}

#[runbook_test::needs(tools)]
#[test]
fn keeps_a_plain_and_an_encrypted_backup_of_the_same_second() {
    let dir = tempfile::tempdir().unwrap();
    let store = |recipients: &[&str]| {
        let keys = BackupKeys {
            recipients: recipients.iter().map(|&key| key.to_owned()).collect(),
            ..BackupKeys::default()
        };
        backups_with(dir.path(), "prod", &["10.0.0.2", "10.0.0.3"], keys)
    };
    let recipient = Keys::new().public.swap_remove(0);
    let plain = add(&store(&[]), "2026-12-17T10:00:00Z", 3).unwrap();
    let encrypted = add(&store(&[&recipient]), "2026-12-17T10:00:00Z", 3).unwrap();
    assert_eq!(plain, "2026-12-17T10-00-00Z-r3");
    assert_eq!(encrypted, "2026-12-17T10-00-01Z-r3");
}

#[test]
fn a_plain_backup_only_follows_an_encrypted_one_on_purpose() {
    let dir = tempfile::tempdir().unwrap();
    let take = |minute: u8, keys: BackupKeys| {
        let backups = backups_with(dir.path(), "prod", &["10.0.0.2"], keys);
        add(&backups, &format!("2026-12-17T10:0{minute}:00Z"), 1)
    };
    let encrypting = || BackupKeys {
        recipients: vec![age::pq::Identity::generate().to_public().to_string()],
        ..BackupKeys::default()
    };
    let is_refused = |keys| matches!(take(9, keys), Err(BackupError::LessProtection { .. }));

    assert!(is_refused(BackupKeys {
        last_encrypted_store: Some("/elsewhere".into()),
        ..BackupKeys::default()
    }));
    take(0, BackupKeys::default()).unwrap();
    let first = take(1, encrypting()).unwrap();
    assert!(is_refused(BackupKeys::default()));
    fs::write(dir.path().join(first).join("manifest.json"), "torn").unwrap();
    assert!(is_refused(BackupKeys::default()));

    // Other recipients protect it no less.
    take(2, encrypting()).unwrap();
    let on_purpose = BackupKeys { may_drop_encryption: true, ..BackupKeys::default() };
    take(3, on_purpose).unwrap();
    take(4, BackupKeys::default()).unwrap();
}
