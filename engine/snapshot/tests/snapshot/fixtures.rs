//! Reads the committed snapshots.

use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

/// The etcd versions that wrote them.
pub const VERSIONS: [&str; 3] = ["3.4.23", "3.5.16", "3.5.30"];

/// A snapshot, and what etcd's tools report about it.
pub struct Fixture {
    pub name: String,
    pub bytes: Vec<u8>,
    pub expected: Value,
}

/// A member's HashKV answer.
#[derive(Debug)]
pub struct MemberHash {
    pub revision: i64,
    pub compact_revision: i64,
    pub hash: u32,
}

fn directory(version: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/snapshots").join(version)
}

impl Fixture {
    pub fn read(version: &str, name: &str) -> Fixture {
        let directory = directory(version);
        let gzip = Command::new("gzip")
            .arg("-dc")
            .arg(directory.join(format!("{name}.db.gz")))
            .output()
            .unwrap();
        assert!(gzip.status.success(), "{version}/{name}");
        let expected = std::fs::read(directory.join(format!("{name}.json"))).unwrap();
        Fixture {
            name: format!("{version}/{name}"),
            bytes: gzip.stdout,
            expected: serde_json::from_slice(&expected).unwrap(),
        }
    }

    pub fn hashes(&self) -> Vec<MemberHash> {
        let number = |value: &Value| value.as_i64().unwrap();
        let hash = |entry: &Value| {
            let answer = &entry["answer"][0]["HashKV"];
            MemberHash {
                // 0 asks for the current revision.
                revision: match number(&entry["revision"]) {
                    0 => number(&answer["header"]["revision"]),
                    revision => revision,
                },
                compact_revision: number(&answer["compact_revision"]),
                hash: u32::try_from(number(&answer["hash"])).unwrap(),
            }
        };
        self.expected["hashes"].as_array().unwrap().iter().map(hash).collect()
    }
}

/// Every committed snapshot.
pub fn all() -> Vec<Fixture> {
    let mut fixtures = Vec::new();
    for version in VERSIONS {
        for file in std::fs::read_dir(directory(version)).unwrap() {
            let name = file.unwrap().file_name().into_string().unwrap();
            if let Some(name) = name.strip_suffix(".db.gz") {
                fixtures.push(Fixture::read(version, name));
            }
        }
    }
    assert!(fixtures.len() >= 26, "{}", fixtures.len());
    fixtures
}

/// The ids of a restored cluster, and what it was restored with.
pub fn ids(version: &str) -> Value {
    serde_json::from_slice(&std::fs::read(directory(version).join("ids.json")).unwrap()).unwrap()
}
