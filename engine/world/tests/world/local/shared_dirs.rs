//! In a data directory that others use, too, only the member's own entries move.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use runbook_model::facts::DataDirFacts;
use runbook_model::host::MemberSpec;

use super::*;

const OWN: [&str; 2] = ["member/snap/db", "wal/main/0000000000000000-0000000000000000.wal"];
const OTHERS: [&str; 4] = [
    "events/member/snap/db",
    "wal/events/0000000000000000-0000000000000000.wal",
    "orders.duckdb.wal",
    "0.tmp",
];

fn create(dir: &str, names: &[&str]) {
    for name in names {
        let path = Path::new(dir).join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
}

#[track_caller]
fn assert_holds(dir: &str, names: &[&str]) {
    let files = walk(dir);
    let found = files.iter().map(|path| path.strip_prefix(dir).unwrap().to_str().unwrap());
    let found: BTreeSet<_> = found.filter(|name| !name.starts_with(".runbook-")).collect();
    assert_eq!(found, names.iter().copied().collect());
}

/// A host with a member, and the member's data directory.
async fn member_in(name: &str, config: &str) -> (Lab, String) {
    let mut lab = Lab::local().locked("r1").await;
    let dir = lab.path(name);
    let spec = MemberSpec {
        data_dir: dir.clone(),
        wal_dir: Some(format!("{dir}/wal/main")),
        config: lab.path(config),
        ..MemberSpec::default()
    };
    lab.world = lab.world.with_members([(lab.host.clone(), spec)].into());
    (lab, dir)
}

async fn change(lab: &Lab, number: u32, action: Action) {
    let outcomes = lab.apply(attempt(number, vec![action])).await;
    assert_eq!(outcomes.unwrap(), [done(true)]);
}

async fn facts(lab: &Lab, dir: &str) -> DataDirFacts {
    let request = ProbeRequest { data_dirs: vec![dir.into()], ..ProbeRequest::default() };
    let facts = lab.world.probe(&lab.host, &request).await.unwrap();
    facts.data_dirs[dir].clone()
}

fn archive(dir: &str) -> Action {
    Action::ArchiveDataDir { data_dir: dir.into(), aside: format!("{dir}.r1") }
}

fn reinstate(dir: &str) -> Action {
    Action::ReinstateDataDir {
        data_dir: dir.into(),
        aside: format!("{dir}.r1"),
        failed: format!("{dir}.r1.failed"),
    }
}

#[tokio::test]
async fn archives_and_reinstates_beside_a_running_etcd() {
    for (name, config) in [("disk", "disk/conf"), ("disk", "conf"), ("etcd", "conf")] {
        let (lab, dir) = member_in(name, config).await;
        let all = [&OWN[..], &OTHERS].concat();
        create(&dir, &all);
        fs::create_dir(lab.path("bin")).unwrap();
        std::os::unix::fs::symlink("/bin/sleep", lab.path("bin/etcd")).unwrap();
        let mut other = Command::new(lab.path("bin/etcd"))
            .arg("60")
            .env("ETCD_DATA_DIR", format!("{dir}/events"))
            .stdin(fs::File::open(format!("{dir}/{}", OTHERS[0])).unwrap())
            .spawn()
            .unwrap();
        let outcomes = lab.apply(attempt(1, vec![archive(&dir)])).await;
        other.kill().unwrap();
        other.wait().unwrap();

        assert_eq!(outcomes.unwrap(), [done(true)]);
        assert_holds(&dir, &OTHERS);
        assert_holds(&format!("{dir}/.runbook-aside-{name}.r1"), &OWN);
        assert!(facts(&lab, &dir).await.empty);

        create(&dir, &OWN);
        change(&lab, 2, reinstate(&dir)).await;
        assert_holds(&dir, &all);
    }
}

#[tokio::test]
async fn moves_only_the_members_files_to_another_disk_and_back() {
    let (lab, dir) = member_in("disk", "disk/conf").await;
    let all = [&OWN[..], &OTHERS, &["conf"]].concat();
    create(&dir, &all);
    let new = lab.path("new");
    let move_data = |from: &str, to: &str| Action::MoveDataDir {
        from: from.into(),
        to: to.into(),
        aside: format!("{from}.moved"),
    };

    change(&lab, 1, move_data(&dir, &new)).await;
    assert_holds(&new, &[&OWN[..], &["conf"]].concat());
    assert_holds(&dir, &all[OWN.len()..]);

    change(&lab, 2, move_data(&new, &dir)).await;
    assert_holds(&dir, &all);
}

#[tokio::test]
async fn another_programs_directory_is_only_free_once_a_member_was_archived_there() {
    let (lab, dir) = member_in("disk", "conf").await;
    create(&dir, &["orders.duckdb"]);
    let found = facts(&lab, &dir).await;
    assert_eq!((found.empty, found.bytes), (false, 0));

    let outcomes = lab.apply(attempt(1, vec![archive(&dir)])).await;
    assert_eq!(outcomes.unwrap(), [done(false)], "no data was moved");
    assert_holds(&dir, &["orders.duckdb"]);
    assert!(facts(&lab, &dir).await.empty);
}

#[tokio::test]
async fn a_directory_that_is_named_after_etcd_moves_as_a_whole() {
    let (lab, dir) = member_in("etcd", "conf").await;
    let all = ["member/snap/db", "notes"];
    create(&dir, &all);
    change(&lab, 1, archive(&dir)).await;
    assert_holds(&format!("{dir}.r1"), &all);
}

#[tokio::test]
async fn reinstates_the_files_of_others_that_an_earlier_release_has_moved() {
    let (lab, dir) = member_in("disk", "disk/conf").await;
    let all = ["member/snap/db", "old.wal", "rewritten.wal"];
    create(&format!("{dir}/.runbook-aside-disk.r1"), &all);
    let rewritten = format!("{dir}/rewritten.wal");
    fs::write(&rewritten, "newer").unwrap();

    change(&lab, 1, reinstate(&dir)).await;
    assert_holds(&dir, &all);
    assert_eq!(fs::read_to_string(rewritten).unwrap(), "newer");
}
