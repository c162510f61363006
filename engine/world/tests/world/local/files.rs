//! Files and directories: written, uploaded and removed.

use super::*;

#[tokio::test]
async fn files_and_directories_are_idempotent() {
    let lab = Lab::local().locked("r1").await;
    let dir = lab.path("a/b c/'d'");
    let access = Access { mode: 0o750, owner: Some(hosts::whoami()), group: None };
    let actions = || {
        vec![
            Action::Directory { path: dir.clone(), access: access.clone() },
            Action::WriteFile {
                path: format!("{dir}/f"),
                content: "no newline $(id) 'x'\\n".into(),
                access: Access { mode: 0o600, ..Access::default() },
            },
        ]
    };
    assert_eq!(lab.apply(order("r1", actions())).await.unwrap(), [done(true), done(true)]);
    assert_eq!(std::fs::read_to_string(format!("{dir}/f")).unwrap(), "no newline $(id) 'x'\\n");
    let mut again = order("r1", actions());
    again.attempt = 2;
    assert_eq!(lab.apply(again).await.unwrap(), [done(false), done(false)]);
    let mut undo = order(
        "r1",
        vec![
            Action::PutBack { path: format!("{dir}/f") },
            Action::RemoveCreated { path: dir.clone(), directory: true },
            Action::RemoveCreated { path: lab.root(), directory: true },
        ],
    );
    undo.undo = true;
    assert_eq!(lab.apply(undo).await.unwrap(), [done(true), done(true), done(false)]);
    // Its parent, which was created for it, is gone, too.
    assert!(!std::path::Path::new(&lab.path("a")).exists());
}

#[tokio::test]
async fn sets_any_file_mode() {
    use std::os::unix::fs::PermissionsExt;
    let lab = Lab::local().locked("r1").await;
    for (step, mode) in [0o644, 0o640, 0o600, 0o755, 0o444, 0].into_iter().enumerate() {
        let path = lab.path(&format!("f{step}"));
        let access = Access { mode, owner: Some(hosts::whoami()), group: None };
        let write = |content: &str| Action::WriteFile {
            path: path.clone(),
            content: content.into(),
            access: access.clone(),
        };
        let twice = vec![write("a"), write("bb"), write("bb")];
        let outcomes = lab.apply(Order { step, ..order("r1", twice) }).await;
        assert_eq!(outcomes.unwrap(), [done(true), done(true), done(false)]);
        let found = std::fs::metadata(&path).unwrap().permissions().mode() & 0o7777;
        assert_eq!(found, if mode == 0 { 0o644 } else { mode });
    }
}

/// Consecutive files are written together, but each has its own outcome.
#[tokio::test]
async fn reports_each_of_many_files() {
    use std::os::unix::fs::PermissionsExt;
    let lab = Lab::local().locked("r1").await;
    let write = |name: &str, content: &str, mode| Action::WriteFile {
        path: lab.path(name),
        content: content.into(),
        access: Access { mode, ..Access::default() },
    };
    let mode =
        |name: &str| std::fs::metadata(lab.path(name)).unwrap().permissions().mode() & 0o7777;
    let put = |name: &str, mode| {
        std::fs::write(lab.path(name), "same").unwrap();
        std::fs::set_permissions(lab.path(name), PermissionsExt::from_mode(mode)).unwrap();
    };
    put("as it is", 0o640);
    put("another\\mode", 0o640);
    put("other content", 0o644);
    std::os::unix::fs::symlink(lab.path("as it is"), lab.path("link")).unwrap();
    let order_of = |step, actions| Order { step, ..order("r1", actions) };
    let actions = vec![
        write("as it is", "same", 0o640),
        write("another\\mode", "same", 0o600),
        write("other content", "text", 0o644),
        write("link", "same", 0o644),
        write("new/deep", "", 0o644),
    ];
    let outcomes = lab.apply(order_of(1, actions)).await.unwrap();
    let changed = [false, true, true, true, true].map(done);
    assert_eq!(outcomes, changed);
    assert_eq!((mode("as it is"), mode("another\\mode")), (0o640, 0o600));
    assert_eq!(std::fs::read_to_string(lab.path("other content")).unwrap(), "text");
    assert!(!std::fs::symlink_metadata(lab.path("link")).unwrap().is_symlink());
    assert_eq!(std::fs::metadata(lab.path("new/deep")).unwrap().len(), 0);
    for dir in [".", "new"] {
        for entry in std::fs::read_dir(lab.path(dir)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(!name.starts_with(".runbook-"), "{dir}/{name} was left behind");
        }
    }
}

#[tokio::test]
async fn writes_no_files_after_a_failure() {
    let lab = Lab::local().locked("r1").await;
    let write = |name: &str| Action::WriteFile {
        path: lab.path(name),
        content: "x".into(),
        access: Access { mode: 0o644, ..Access::default() },
    };
    std::fs::create_dir(lab.path("in the way")).unwrap();
    let actions = vec![write("before"), write("in the way"), write("after")];
    let outcomes = lab.apply(order("r1", actions)).await.unwrap();
    let reason = format!("`{}` is a directory", lab.path("in the way"));
    assert_eq!((&outcomes[0], &outcomes[2]), (&done(true), &Outcome::NotStarted));
    assert_eq!(failed(&outcomes[1]).1, reason);
    assert!(std::path::Path::new(&lab.path("before")).exists());
    assert!(!std::path::Path::new(&lab.path("after")).exists());
}

#[tokio::test]
async fn uploads_files_once() {
    let lab = Lab::local().locked("r1").await;
    let source = lab.path("source");
    let big: Vec<u8> =
        (0..3_000_000_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    std::fs::write(&source, &big).unwrap();
    std::fs::write(lab.path("small"), b"\0\xff\n").unwrap();
    let upload = |source: String, dest: String| Action::Upload {
        source: source.into(),
        dest,
        sha256: None,
        size: None,
        access: Access { mode: 0o600, ..Access::default() },
        secret: true,
        without_leases_s: None,
        lease_evidence: None,
        defragment: false,
        bump: None,
    };
    let actions = || {
        vec![
            upload(lab.path("small"), lab.path("up/s")),
            upload(source.clone(), lab.path("up/b")),
            upload(lab.path("small"), lab.path("up/t")),
        ]
    };
    let (outcomes, progress) = lab.apply_with_progress(order("r1", actions())).await;
    assert_eq!(outcomes.unwrap(), [done(true), done(true), done(true)]);
    assert!(progress.contains(&Progress::Transfer(3_000_000, 3_000_000)), "{progress:?}");
    assert_eq!(std::fs::read(lab.path("up/b")).unwrap(), big);
    assert_eq!(std::fs::read(lab.path("up/t")).unwrap(), b"\0\xff\n");
    // The same order returns its receipt. A new attempt finds all files in place.
    assert_eq!(
        lab.apply(order("r1", actions())).await.unwrap(),
        [done(true), done(true), done(true)]
    );
    let written = || std::fs::metadata(lab.path("up")).unwrap().modified().unwrap();
    let before = written();
    let (outcomes, progress) = lab.apply_with_progress(attempt(2, actions())).await;
    assert_eq!(outcomes.unwrap(), [done(false), done(false), done(false)]);
    assert_eq!(before, written(), "nothing was written next to the files");
    assert!(!progress.iter().any(|p| matches!(p, Progress::Transfer(..))), "{progress:?}");
    let remove = attempt(
        3,
        vec![
            Action::RemoveUpload { path: lab.path("up/b") },
            Action::RemoveUpload { path: source.clone() },
        ],
    );
    let outcomes = lab.apply(remove).await.unwrap();
    assert_eq!(outcomes[0], done(true));
    assert!(
        failed(&outcomes[1]).1.contains("not in a directory that this run created"),
        "{outcomes:?}"
    );
}

#[tokio::test]
async fn removes_an_uploaded_file_and_its_directory() {
    let lab = Lab::local().locked("r1").await;
    std::fs::write(lab.path("small"), b"x").unwrap();
    let upload = Action::Upload {
        source: lab.path("small").into(),
        dest: lab.path("up/s"),
        sha256: None,
        size: None,
        access: Access::default(),
        secret: false,
        without_leases_s: None,
        lease_evidence: None,
        defragment: false,
        bump: None,
    };
    assert_eq!(lab.apply(order("r1", vec![upload])).await.unwrap(), [done(true)]);
    let removal = || {
        vec![
            Action::RemoveUpload { path: lab.path("up/s") },
            Action::RemoveCreated { path: lab.path("up"), directory: true },
        ]
    };
    let remove = lab.apply(attempt(2, removal())).await;
    assert_eq!(remove.unwrap(), [done(true), done(true)]);
    assert!(!std::path::Path::new(&lab.path("up")).exists());
    let again = lab.apply(attempt(3, removal())).await;
    assert_eq!(again.unwrap(), [done(false), done(false)]);
}
