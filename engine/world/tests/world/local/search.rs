//! The search for copies, on real files.

use runbook_model::data::{self, CopyQuery, CopySearch, FoundKind, SearchResult};
use runbook_world::RealWorld;

use super::*;

/// The script starts with the snapshot `$db`, which is also the member's own database.
async fn search(script: &str, extent: CopySearch) -> (Lab, SearchResult) {
    let mut lab = Lab::local();
    lab.settings.search_path = Some(lab.root());
    lab.world = RealWorld::new(lab.settings.clone());
    let fixture =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/snapshots/3.5.16/deleted.db.gz");
    let prelude = r#"mkdir -p data/member/snap; db=data/member/snap/db; gzip -dc "$0" >$db"#;
    let made = std::process::Command::new("sh")
        .args(["-ec", &format!("{prelude}\n{script}"), fixture])
        .current_dir(lab.root())
        .status();
    assert!(made.unwrap().success());
    let query =
        CopyQuery { data_dir: lab.path("data"), wal_dir: lab.path("data/member/wal"), extent };
    let mut result = lab.world.search_copies(&lab.host, &query).await;
    result.found.sort_by_key(|found| found.path.clone());
    (lab, result)
}

fn names<'a>(lab: &Lab, result: &'a SearchResult) -> Vec<(&'a str, FoundKind)> {
    let start = lab.root().len() + 1;
    result.found.iter().map(|found| (&found.path[start..], found.kind)).collect()
}

#[tokio::test]
async fn content_decides_and_links_are_not_followed() {
    let script = r#"mkdir -p "a b/.c" logs/wal; cp $db 'a b/.c/$(x) *'; gzip <$db >g; tar -czf t data
        cp -r data old; cp -r data data.20261230T050217Z-restore-746142; : >logs/wal/0000000000000000-0000000000000000.wal
        seq 9999 >etcd-snapshot.db; gzip -k etcd-snapshot.db; ln -s g link; ln -s old dir; mkfifo pipe
        { printf '\214\015\004\011'; cat g; } >secret"#;
    let (lab, result) = search(script, CopySearch::Complete).await;
    let directories = [("logs", FoundKind::LogDirectory), ("old", FoundKind::Directory)];
    assert_eq!(
        names(&lab, &result),
        [
            ("a b/.c/$(x) *", FoundKind::Database),
            ("g", FoundKind::PackedDatabase),
            directories[0],
            directories[1],
            ("secret", FoundKind::Sealed),
            ("t", FoundKind::PackedDatabase),
        ]
    );
    assert!(result.stops.is_empty(), "{result:?}");
    let (lab, result) = search(script, CopySearch::Quick).await;
    assert_eq!(names(&lab, &result), directories);
}

#[tokio::test]
async fn it_says_why_it_stopped_and_who_can_write() {
    let script = "mkdir -p $(seq -s/ 14); cp $db '{{ x }}'; cp $db open; chmod 666 open";
    let (_lab, result) = search(script, CopySearch::Complete).await;
    let stops = result.stops.concat();
    assert!(
        stops.contains("too many files") && !stops.contains("/11/12") && stops.contains("{{ x }}"),
        "{stops}"
    );
    assert!(matches!(&result.found[..], [only] if only.writers.contains("anyone")));
}

#[tokio::test]
async fn found_files_are_read_or_explained() {
    let script = r"cp $db a; head -c 9000 $db >b; { printf Salted__; cat a; } >c; cp -p a e; tar -czf d a e; rm e";
    let (lab, result) = search(script, CopySearch::Complete).await;
    let mut seen = Vec::new();
    for (found, is_whole) in result.found.iter().zip([false, true, false, true]) {
        seen.push(match lab.world.found_file(&lab.host, found, is_whole).await {
            data::FileContent::Snapshot { path, database, .. } => {
                format!("{} {}", &path[lab.root().len()..], database.keys.is_some())
            }
            data::FileContent::Damaged(_) => "damaged".to_owned(),
            data::FileContent::Unreadable(why) if why.contains("openssl") => "encrypted".to_owned(),
            other => panic!("{other:?}"),
        });
    }
    assert_eq!(seen, ["/a false", "damaged", "encrypted", "/d/a true"]);
}
