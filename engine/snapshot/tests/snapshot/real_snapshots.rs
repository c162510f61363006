//! Compares reports about real snapshots with what etcd's own tools report.
//! `tests/fixtures/snapshots/make.sh` creates both.

use crate::fixtures::{Fixture, VERSIONS, all, ids};
use runbook_snapshot::{
    Allow, Compatibility, HashKvError, InspectOptions, MinorVersion, SnapshotVerdict,
    hash_kv_source, ids::cluster_id, ids::member_id, inspect_source, verify,
};

fn options() -> InspectOptions {
    InspectOptions { hash_kv: true, ..InspectOptions::default() }
}

#[test]
fn status_matches_etcdctl() {
    for fixture in all() {
        let report = inspect_source(&fixture.bytes, &options()).unwrap();
        assert_eq!(report.verdict, SnapshotVerdict::Valid, "{}", fixture.name);
        let database = report.database.unwrap();
        let ours = serde_json::json!({
            "hash": database.hash,
            "revision": database.revision,
            "totalKey": database.total_key,
            "totalSize": database.total_size,
        });
        let mut theirs = fixture.expected["status"].clone();
        // Since 3.5.17, etcdutl also prints the storage version.
        if let Some(version) = theirs.as_object_mut().and_then(|status| status.remove("version")) {
            assert_eq!(database.version, version, "{}", fixture.name);
        }
        assert_eq!(ours, theirs, "{}", fixture.name);
    }
}

#[test]
fn hash_kv_matches_members() {
    let mut compared = 0;
    for fixture in all() {
        for hash in fixture.hashes() {
            let ours = hash_kv_source(&fixture.bytes, hash.revision, hash.compact_revision);
            // At the compacted revision, 3.5 reports the hash from just before the compaction.
            if let Err(HashKvError::CompactedLater { file, .. }) = ours {
                assert_eq!(file, hash.revision, "{} at {hash:?}", fixture.name);
                continue;
            }
            assert_eq!(ours.unwrap(), hash.hash, "{} at {hash:?}", fixture.name);
            compared += 1;
        }
    }
    assert!(compared > 60, "{compared}");
}

#[test]
fn snapshot_before_compaction_gives_hash_after_it() {
    for version in VERSIONS {
        let before = Fixture::read(version, "before");
        for later in ["compacted-at-tombstone", "compacted"] {
            for hash in Fixture::read(version, later).hashes() {
                let ours = hash_kv_source(&before.bytes, hash.revision, hash.compact_revision);
                assert_eq!(ours.unwrap(), hash.hash, "{version} {later} {hash:?}");
            }
        }
    }
}

#[test]
fn refuses_revisions_outside_the_history() {
    let compacted = Fixture::read("3.5.30", "compacted");
    let hash = |revision, compact| hash_kv_source(&compacted.bytes, revision, compact);
    assert!(matches!(hash(27, 28), Err(HashKvError::Compacted { .. })));
    assert!(matches!(hash(32, 28), Err(HashKvError::Future { last: 31, .. })));
    assert!(matches!(hash(31, 22), Err(HashKvError::CompactedLater { file: 28, .. })));
}

#[test]
fn report_has_the_last_hash_kv() {
    for fixture in all() {
        let report = inspect_source(&fixture.bytes, &options()).unwrap();
        let ours = report.database.unwrap().hash_kv.unwrap();
        let theirs = fixture.hashes().into_iter().rev().find(|hash| {
            hash.revision == ours.revision && hash.compact_revision == ours.compact_revision
        });
        if let Some(theirs) = theirs {
            assert_eq!(ours.hash, theirs.hash, "{}", fixture.name);
        }
    }
}

#[test]
fn ids_match_a_restored_cluster() {
    for version in VERSIONS {
        let expected = ids(version);
        let token = expected["token"].as_str();
        let cluster = expected["cluster"].as_str();
        let id = cluster_id(token.unwrap(), cluster.unwrap()).unwrap();
        assert_eq!(expected["cluster-id"], format!("{id:x}"), "{version}");
        let urls = ["http://127.0.0.1:2380"];
        let id = member_id(&urls, token.unwrap()).unwrap();
        assert_eq!(expected["local-member-id"], format!("{id:x}"), "{version}");
    }
}

#[test]
fn lists_members_learners_and_removed_members() {
    for version in VERSIONS {
        let learner = Fixture::read(version, "learner");
        let database = inspect_source(&learner.bytes, &options()).unwrap().database.unwrap();
        let mut theirs: Vec<(u64, bool)> = learner.expected["members"]["members"]
            .as_array()
            .unwrap()
            .iter()
            .map(|member| (member["ID"].as_u64().unwrap(), member["isLearner"] == true))
            .collect();
        theirs.sort_unstable();
        let mut ours: Vec<(u64, bool)> =
            database.members.iter().map(|member| (member.id, member.is_learner)).collect();
        ours.sort_unstable();
        assert_eq!(ours, theirs, "{version}");
        let new_member = database.members.iter().find(|member| member.is_learner).unwrap();
        assert_eq!(new_member.peer_urls, ["http://127.0.0.9:2380"]);

        let removed = Fixture::read(version, "removed");
        let database = inspect_source(&removed.bytes, &options()).unwrap().database.unwrap();
        assert_eq!(database.members_removed, [new_member.id], "{version}");
        assert_eq!(database.members.len(), 1, "{version}");
    }
}

#[test]
fn lists_users_and_roles_without_passwords() {
    for version in VERSIONS {
        let auth = Fixture::read(version, "auth");
        let report = inspect_source(&auth.bytes, &options()).unwrap();
        let listed = report.database.as_ref().unwrap().auth.clone();
        assert!(listed.enabled, "{version}");
        let users: Vec<_> = listed.users.iter().map(|user| user.name.as_str()).collect();
        assert_eq!(users, ["alice", "root"]);
        assert_eq!(listed.users[0].roles, ["reader"]);
        assert!(listed.roles.contains(&"reader".to_owned()));
        // Password hashes start with bcrypt's prefix.
        let has_password = auth.bytes.windows(4).any(|window| window == b"$2a$");
        assert!(has_password, "the fixture has no password hash");
        let shown = format!("{report:?} {}", runbook_snapshot::to_json(&report));
        assert!(!shown.contains("$2a$"), "{version}");
    }
}

#[test]
fn counts_live_keys_and_reads_compactions() {
    for version in VERSIONS {
        let read = |name| {
            let fixture = Fixture::read(version, name);
            inspect_source(&fixture.bytes, &options()).unwrap().database.unwrap()
        };
        let before = read("before");
        assert_eq!((before.revision, before.compact_revision), (31, -1));
        assert_eq!((before.total_key_36, before.keys.tombstones), (5, 10), "{version}");
        let compacted = read("compacted");
        assert_eq!((compacted.revision, compacted.compact_revision), (31, 28));
        assert_eq!(compacted.total_key_36, 5, "{version}");
        assert_eq!((compacted.leases, compacted.keys.leased), (1, 1));
        assert_eq!(read("emptied").total_key_36, 0, "{version}");
    }
    let bumped = Fixture::read("3.5.30", "bumped");
    let database = inspect_source(&bumped.bytes, &options()).unwrap().database.unwrap();
    assert_eq!((database.revision, database.compact_revision), (1_000_032, 1_000_031));
    assert_eq!(database.keys.placeholders, 1);
}

#[test]
fn finds_compatible_servers() {
    let compatibility = |version| {
        let plain = Fixture::read(version, "plain");
        inspect_source(&plain.bytes, &options()).unwrap().database.unwrap().server_fit
    };
    assert_eq!(compatibility("3.4.23").least, Some(MinorVersion(3, 4)));
    assert_eq!(compatibility("3.4.23").with(MinorVersion(3, 5)), Compatibility::Reads);
    assert_eq!(compatibility("3.5.16").least, Some(MinorVersion(3, 5)));
    assert_eq!(compatibility("3.5.16").with(MinorVersion(3, 4)), Compatibility::Downgrade);
    assert_eq!(compatibility("3.5.30").with(MinorVersion(3, 6)), Compatibility::Reads);
    assert_eq!(compatibility("3.4.23").with(MinorVersion(3, 6)), Compatibility::SkipsAMinor);
}

#[test]
fn verifies_all_real_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    for fixture in all() {
        let path = dir.path().join("backup.db");
        std::fs::write(&path, &fixture.bytes).unwrap();
        let verified = verify(&path, None, Allow::default()).unwrap();
        let sum = runbook_snapshot::parse_sha256(verified.sha256()).unwrap();
        verify(&path, Some(&sum), Allow::default()).unwrap();
        let error = verify(&path, Some(&[7; 32]), Allow::default()).unwrap_err();
        assert_eq!(error.reasons()[0].damage.code(), "digest");
    }
}
