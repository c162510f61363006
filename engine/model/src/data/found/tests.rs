use std::sync::LazyLock;

use super::claim::{Claim, ClaimFacts};
use super::state::{CopyState, DatedCopy, FoundCopy, KnownData, Origin, decide};
use crate::cluster::Member;
use crate::data::{DataCopy, Source};
use crate::host::{HostName, MemberSpec};
use crate::keys::KeyName;
use crate::stored::{Presence, StoredDatabase, Write};

static HOST: LazyLock<HostName> = LazyLock::new(|| HostName::new("etcd1"));

fn spec(name: &str) -> MemberSpec {
    let fields = serde_json::json!({
        "host": *HOST, "name": name, "cluster": "", "address": "10.0.0.1", "scheme": "https",
        "client_port": 2379, "peer_port": 2380, "data_dir": "", "pki_dir": "", "config": "",
        "unit": "", "manager": "systemd", "user": "", "install": {"from": "present"}, "extra": [],
        "control_pki_dir": "",
    });
    serde_json::from_value(fields).unwrap()
}

#[test]
fn whose_data_a_copy_is() {
    let own = "https://10.0.0.1:2380";
    let other = "https://10.9.9.9:2380";
    let default = "http://localhost:2380";
    // The member is at 10.0.0.1, has the ID 1, and has the same name as the copy's entry.
    #[rustfmt::skip]
    let cases = [
        ("a snapshot of this cluster",         "etcd1",   7, own,     None,            Claim::MemberUrl),
        ("from before a change of address",    "etcd1",   1, other,   None,            Claim::MemberId),
        ("staging has the same names",         "etcd1",   7, other,   None,            Claim::Nothing),
        ("/var/lib/etcd.bak",                  "etcd1",   7, other,   Some(".bak"),    Claim::RenamedDataDir),
        ("/var/lib/etcd-events",               "etcd1",   7, other,   Some("-events"), Claim::Nothing),
        ("after a restore without flags",      "etcd1",   7, default, None,            Claim::MemberName),
        ("a snapshot of some default etcd",    "default", 1, default, None,            Claim::OnlyDefaults),
        ("a default etcd's /var/lib/etcd-old", "default", 1, default, Some("-old"),    Claim::RenamedDataDir),
    ];
    for (situation, name, id, peer_url, suffix, expected) in cases {
        let spec = spec(name);
        let facts = ClaimFacts {
            listed: &[Member {
                id,
                name: name.to_owned(),
                peer_urls: vec![peer_url.to_owned()],
                ..Member::default()
            }],
            cluster: vec![&spec],
            current: Some(&[Member { id: 1, ..Member::default() }]),
            local_name: name,
            suffix,
            is_named: false,
        };
        assert_eq!(facts.decide(), expected, "{situation}");
    }
}

/// Each letter is a put of that key. A compaction has erased those that are dots.
fn data(keys: &str) -> DatedCopy<'static> {
    let puts = (2..).zip(keys.bytes()).filter(|(_, key)| *key != b'.');
    let writes = puts.map(|(revision, key)| Write {
        revision: Some(revision),
        key: KeyName(vec![key]),
        digest: Some(key.into()),
    });
    let database = StoredDatabase {
        revision: 1 + i64::try_from(keys.len()).unwrap(),
        last_writes: Some(writes.collect()),
        ..StoredDatabase::default()
    };
    DatedCopy { data: DataCopy { database, ..DataCopy::default() }, written_s: None }
}

fn found(source: Source<'static>, keys: &str, claim: Claim) -> FoundCopy<'static> {
    let mut copy = data(keys);
    copy.data.source = source;
    FoundCopy { copy, origin: Origin { claim, untrusted_writer: None } }
}

#[test]
fn what_a_repair_does_with_a_copy() {
    use CopyState::*;
    let directory = |keys, claim| found(Source::Directory(&HOST, "/dir"), keys, claim);
    let renamed = |keys| directory(keys, Claim::RenamedDataDir);
    let named = |keys| directory(keys, Claim::NamedByOperator);
    let snapshot = |keys| found(Source::File(&HOST, "/file"), keys, Claim::MemberUrl);
    let mut in_tmp = renamed("ab");
    in_tmp.origin.untrusted_writer = Some("guest");
    // The situation, the member's keys, the backup's keys, the copies, and the last copy's state.
    #[rustfmt::skip]
    let cases = [
        ("the data directory was renamed",      "",     "",     vec![renamed("ab")],                    Recoverable),
        ("any user could have written it",      "",     "",     vec![in_tmp],                           NeedsPerson),
        ("only a snapshot is left",             "",     "",     vec![snapshot("ab")],                   NeedsPerson),
        ("another cluster's directory",         "",     "",     vec![directory("ab", Claim::Nothing)],  OtherCluster),
        ("the member has all its writes",       "abc",  "",     vec![snapshot("ab")],                   KeptByMember),
        ("from before a compaction",            "...d", "",     vec![snapshot("ab")],                   ProbablyKept(String::new())),
        ("left over from a manual restore",     "axyz", "",     vec![renamed("ab")],                    MembersWentOn),
        ("the operator names it all the same",  "axyz", "",     vec![named("ab")],                      Recoverable),
        ("the operator names another one",      "",     "",     vec![named("xyz"), renamed("ab")],      AnotherWasNamed),
        ("the store has a later backup",        "",     "...d", vec![snapshot("ab")],                   BehindBackup),
        ("an earlier snapshot of a series",     "",     "",     vec![snapshot("...d"), snapshot("ab")], BehindFoundCopy),
        ("two directories, and no proof",       "",     "",     vec![renamed("...d"), renamed("ab")],   Recoverable),
    ];
    for (situation, member, backup, copies, expected) in cases {
        let mut own = data(member);
        if !member.contains('.') {
            let writes = copies.iter().flat_map(|found| found.copy.data.database.writes());
            let missing = own.data.database.search_for(writes).writes.into_iter();
            own.data.database.found.writes =
                missing.map(|write| (write, Presence::Missing)).collect();
        }
        let known =
            KnownData { members: vec![own], backups: vec![data(backup)], ..KnownData::default() };
        let (_, state) = decide(copies, &known).pop().unwrap();
        assert_eq!(state.to_string(), expected.to_string(), "{situation}");
    }
}
