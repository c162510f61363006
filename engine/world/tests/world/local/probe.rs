//! A probe reads a host, and writes nothing.

use super::*;

#[tokio::test]
async fn a_probe_reads_everything_requested() {
    let lab = Lab::local();
    let file = lab.path("a 'b' $(c)\"é");
    std::fs::write(&file, "text\n").unwrap();
    let link = lab.path("link");
    std::os::unix::fs::symlink("to\nnowhere\n", &link).unwrap();
    let dir = lab.path("etcd");
    std::fs::create_dir_all(format!("{dir}/member/snap")).unwrap();
    std::fs::create_dir_all(format!("{dir}.old-1")).unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let request = ProbeRequest {
        files: vec![
            FileQuery { path: file.clone(), content_limit: 100 },
            FileQuery { path: file.clone(), content_limit: 3 },
            FileQuery { path: lab.path("none"), content_limit: 10 },
            FileQuery { path: link.clone(), content_limit: 10 },
        ],
        dirs: vec![dir.clone(), lab.path("none")],
        disks: vec![lab.path("deep/er/none")],
        ports: vec![port, 1],
        users: vec!["root".into(), "nobody-of-that-name".into()],
        data_dirs: vec![dir.clone(), lab.path("none")],
        cluster: Some("c".into()),
        packages: vec!["coreutils".into(), "no-such-package".into()],
        ..ProbeRequest::default()
    };
    let facts = probe_writes_nothing(&lab, &request).await;
    assert!(
        !facts.boot_id.is_empty() && facts.cores > 0 && facts.memory_bytes > 1 << 20,
        "{facts:?}"
    );
    assert!(facts.clock_offset_ms.abs() < 1000, "{}", facts.clock_offset_ms);
    assert_eq!(facts.files[&file].kind, FileKind::File);
    assert_eq!(
        facts.files[&file].content, None,
        "the last query of the same path wins: its limit is too small"
    );
    assert_eq!(facts.files[&file].sha256.as_deref().map(str::len), Some(64));
    assert_eq!(facts.files[&lab.path("none")].kind, FileKind::Absent);
    assert_eq!(facts.files[&link].kind, FileKind::Link);
    assert_eq!(facts.files[&link].target.as_deref(), Some("to\nnowhere\n"));
    assert_eq!(facts.dirs[&dir].entries, ["member"]);
    assert!(!facts.dirs[&lab.path("none")].exists);
    assert!(facts.disks[&lab.path("deep/er/none")].available > 0);
    assert!(facts.ports[&port].is_some() && facts.ports[&1].is_none(), "{:?}", facts.ports);
    assert_eq!((facts.users["root"], facts.users["nobody-of-that-name"]), (true, false));
    let data_dir = &facts.data_dirs[&dir];
    assert!(
        data_dir.exists && data_dir.has_member && !data_dir.empty && !data_dir.mount_point,
        "{data_dir:?}"
    );
    assert_eq!(data_dir.aside, [format!("{dir}.old-1")]);
    assert!(!facts.data_dirs[&lab.path("none")].exists);
    assert_eq!(facts.lock, None);
    assert!(facts.packages["coreutils"].is_some() && facts.packages["no-such-package"].is_none());
}

async fn probe_writes_nothing(lab: &Lab, request: &ProbeRequest) -> HostFacts {
    let before = tree(&lab.root());
    let facts = lab.world.probe(&lab.host, request).await.unwrap();
    assert_eq!(tree(&lab.root()), before, "a probe writes nothing");
    facts
}

/// Names, inodes, sizes, times and modes of everything in a directory.
fn tree(dir: &str) -> String {
    let find = std::process::Command::new("find")
        .args([dir, "-printf", "%p %i %s %C@ %m\n"])
        .output()
        .unwrap();
    String::from_utf8(find.stdout).unwrap()
}
