//! An undo restores the files that its step replaced.

use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use super::*;

fn access(mode: u32) -> Access {
    Access { mode, ..Access::default() }
}

/// Writes files in a lab, and undoes that.
struct FileLab(Lab);

impl FileLab {
    async fn new() -> Self {
        Self(Lab::local().locked("r1").await)
    }

    /// Creates a file before the run.
    fn create(&self, name: &str, content: &str, mode: u32) {
        std::fs::write(self.0.path(name), content).unwrap();
        let mode = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(self.0.path(name), mode).unwrap();
    }

    fn write(&self, name: &str, content: &str, mode: u32) -> Action {
        Action::WriteFile { path: self.0.path(name), content: content.into(), access: access(mode) }
    }

    fn upload(&self, name: &str, content: &[u8], mode: u32) -> Action {
        let source = self.0.path(&format!("source of {name}"));
        std::fs::write(&source, content).unwrap();
        Action::Upload {
            source: source.into(),
            dest: self.0.path(name),
            sha256: None,
            size: None,
            access: access(mode),
            secret: true,
            without_leases_s: None,
            lease_evidence: None,
            defragment: false,
            bump: None,
        }
    }

    async fn apply(&self, step: usize, attempt: u32, actions: Vec<Action>) -> Vec<Outcome> {
        let order = Order { step, attempt, ..order("r1", actions) };
        self.0.apply(order).await.unwrap()
    }

    async fn undo(&self, step: usize, attempt: u32, names: &[&str]) -> Vec<Outcome> {
        let actions = names.iter().map(|name| Action::PutBack { path: self.0.path(name) });
        let order = Order { step, attempt, undo: true, ..order("r1", actions.collect()) };
        self.0.apply(order).await.unwrap()
    }

    /// Whether it is a symbolic link, permission bits and content; none if it doesn't exist.
    fn state(&self, name: &str) -> Option<(bool, u32, Vec<u8>)> {
        let found = std::fs::symlink_metadata(self.0.path(name)).ok()?;
        let content = std::fs::read(self.0.path(name)).unwrap();
        Some((found.is_symlink(), found.mode() & 0o7777, content))
    }
}

#[tokio::test]
async fn restores_every_file() {
    let files = FileLab::new().await;
    files.create("text", "old", 0o640);
    files.create("mode", "same", 0o600);
    files.create("key", "old key", 0o400);
    files.create("large", &"x".repeat(100_000), 0o644);
    files.create("sent before", "sent", 0o600);
    symlink(files.0.path("text"), files.0.path("link")).unwrap();
    let names = ["text", "mode", "link", "new", "key", "large", "sent before", "sent"];
    let states = || names.map(|name| files.state(name));
    let before = states();
    let actions = vec![
        files.write("text", "new", 0o644),
        files.write("mode", "same", 0o644),
        files.write("link", "a file", 0o644),
        files.write("new", "", 0o644),
        files.upload("key", b"new key", 0o600),
        files.upload("large", &[7; 200_000], 0o600),
        files.upload("sent before", b"sent", 0o640),
        files.upload("sent", b"sent", 0o600),
    ];
    let all = [true; 8].map(done);
    assert_eq!(files.apply(1, 1, actions.clone()).await, all);
    let after = states();
    assert!(before.iter().zip(&after).all(|(b, a)| b != a), "{after:?}");
    // A second attempt keeps no copies of what the first one wrote.
    files.create("text", "by hand", 0o644);
    assert_eq!(files.apply(1, 2, actions).await[0], done(true));

    // Only this user can read the copies.
    let kept = std::fs::metadata(files.0.path("state/c/h1/runs/r1/kept")).unwrap();
    assert_eq!(kept.mode() & 0o7777, 0o700);

    assert_eq!(files.undo(1, 1, &names).await, all);
    assert_eq!(states(), before);
    // It's idempotent, and leaves no copies.
    assert_eq!(files.undo(1, 2, &names).await, [false; 8].map(done));
    let left = walk(&files.0.path("state/c/h1/runs/r1/kept"));
    assert!(left.iter().all(|p| p.ends_with("1.made")), "{left:?}");
}

#[tokio::test]
async fn restores_what_a_link_replaced() {
    let files = FileLab::new().await;
    files.create("file", "old", 0o640);
    symlink("elsewhere", files.0.path("link")).unwrap();
    std::fs::create_dir(files.0.path("dir")).unwrap();
    let to = files.0.path("a 'target' $(id)");
    let link = |name: &str| Action::WriteFile {
        path: files.0.path(name),
        content: FileContent::Link { target: to.clone() },
        access: access(0),
    };
    let names = ["file", "link", "new", "below/new"];
    let targets = || names.map(|name| std::fs::read_link(files.0.path(name)).ok());
    let before = targets();
    let actions = names.map(link).to_vec();
    assert_eq!(files.apply(1, 1, actions.clone()).await, [true; 4].map(done));
    assert!(targets().iter().flatten().all(|target| *target == *to));
    assert_eq!(files.apply(1, 2, actions).await, [false; 4].map(done));
    let refused = files.apply(2, 1, vec![link("dir")]).await;
    let (_, reason, _) = failed(&refused[0]);
    assert!(reason.contains("is a directory"), "{reason}");

    assert_eq!(files.undo(1, 1, &names).await, [true; 4].map(done));
    assert_eq!(targets(), before);
    assert_eq!(files.state("file"), Some((false, 0o640, b"old".to_vec())));
    assert!(files.state("new").is_none());
}

#[tokio::test]
async fn undoes_several_changes_of_a_file_in_order() {
    let files = FileLab::new().await;
    files.create("f", "first", 0o644);
    for (step, content) in [(1, "second"), (12, "third")] {
        let write = vec![files.write("f", content, 0o644)];
        assert_eq!(files.apply(step, 1, write).await, [done(true)]);
    }
    for (step, content) in [(12, "second"), (1, "first")] {
        assert_eq!(files.undo(step, 1, &["f"]).await, [done(true)]);
        assert_eq!(files.state("f").unwrap().2, content.as_bytes());
    }
}

#[tokio::test]
async fn fails_if_the_copy_is_gone() {
    let files = FileLab::new().await;
    files.create("f", "old", 0o644);
    let actions = vec![files.write("f", "new", 0o644)];
    assert_eq!(files.apply(1, 1, actions).await, [done(true)]);
    // The step never touched this file, so there is nothing to do.
    assert_eq!(files.undo(1, 1, &["other"]).await, [done(false)]);
    std::fs::remove_dir_all(files.0.path("state/c/h1/runs/r1")).unwrap();
    let outcomes = files.undo(1, 2, &["f"]).await;
    let (_, reason, _) = failed(&outcomes[0]);
    assert!(reason.contains("no longer has a copy of"), "{reason}");
    assert_eq!(files.state("f").unwrap().2, b"new");
}
