//! Reads of a member's database from its disk.

use runbook_model::host::MemberSpec;
use runbook_model::stored::{DiskQuery, StoredData};

use super::*;

/// Overwrites the member's database in place. It gets several blocks, as a large one has.
fn write_database(lab: &Lab, fixture: &str) {
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/snapshots/3.5.16");
    let script = r#"mkdir -p data/member/snap; db=data/member/snap/db
        gzip -dc "$0" >$db; truncate -s -32 $db; truncate -s +2M $db"#;
    let made = std::process::Command::new("sh")
        .args(["-ec", script, &format!("{fixtures}/{fixture}.db.gz")])
        .current_dir(lab.root())
        .status();
    assert!(made.unwrap().success());
}

async fn read(lab: &Lab, query: DiskQuery) -> StoredData {
    let spec =
        MemberSpec { host: lab.host.clone(), data_dir: lab.path("data"), ..MemberSpec::default() };
    let stored = lab.world.stored_data(&spec, query).await.unwrap();
    assert!(stored.sound_database().is_some(), "{stored:?}");
    stored
}

#[tokio::test]
async fn a_header_is_the_same_after_the_whole_database_was_fetched() {
    let lab = Lab::local();
    write_database(&lab, "deep");
    let from_host = read(&lab, DiskQuery::DatabaseHeader).await;
    read(&lab, DiskQuery::Whole).await;
    assert_eq!(read(&lab, DiskQuery::DatabaseHeader).await, from_host);
}

#[tokio::test]
async fn a_header_shows_a_change_after_the_whole_database_was_fetched() {
    let lab = Lab::local();
    write_database(&lab, "deep");
    let before = read(&lab, DiskQuery::DatabaseHeader).await;
    write_database(&lab, "deleted");
    read(&lab, DiskQuery::Whole).await;
    let other = read(&lab, DiskQuery::DatabaseHeader).await;
    assert_ne!(other.database, before.database);

    write_database(&lab, "deep");
    let again = read(&lab, DiskQuery::DatabaseHeader).await;
    assert_eq!(again.database, before.database);
}
