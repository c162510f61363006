//! Release archives whose programs don't run on the host.

use std::fs;
use std::process::Command;

use super::*;

/// Why an archive isn't installed whose `etcd` is a real program with this change.
async fn refusal(change: impl FnOnce(&mut [u8])) -> String {
    let lab = Lab::local().locked("r1").await;
    let mut program = fs::read("/bin/true").unwrap();
    change(&mut program);
    fs::write(lab.path("etcd"), program).unwrap();
    let archive = lab.path("etcd.tar.gz");
    let words = ["-C", &lab.root(), "-czf", &archive, "etcd"];
    assert!(Command::new("tar").args(words).status().unwrap().success());
    let install = Action::InstallArchive {
        sha256: runbook_model::facts::sha256(&fs::read(&archive).unwrap()),
        archive,
        bin_dir: lab.path("bin"),
        version: None,
    };
    let outcomes = lab.apply(order("r1", vec![install])).await.unwrap();
    assert!(walk(&lab.path("bin")).is_empty());
    failed(&outcomes[0]).1.to_owned()
}

#[tokio::test]
async fn names_another_processor() {
    // `e_machine` in the ELF header.
    let why = refusal(|program| program[18] = 0).await;
    assert!(why.contains("is for another processor"), "{why}");
}

#[tokio::test]
async fn names_an_old_glibc() {
    let why = refusal(|program| {
        let at = program.windows(7).position(|text| text == b"GLIBC_2");
        program[at.unwrap() + 6] = b'9';
    });
    let why = why.await;
    assert!(why.contains("needs a newer glibc"), "{why}");
}
