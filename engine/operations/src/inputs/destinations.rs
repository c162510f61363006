//! Checks, without writing anything, that the control node can take a file or a new backup.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use runbook_backups::{check_mounted, free_bytes, is_url, temporary_dir};
use runbook_model::backup_name::PendingBackup;
use runbook_model::units::bytes;
use runbook_plan::BackupProblem;
use runbook_text::file::dir_of;

use super::local_files::problem;

/// Space for a snapshot's manifest, its signature and their directory.
const BESIDE_SNAPSHOT: u64 = 64 << 10;

/// Returns the file's directory, or the backup's store, if it doesn't exist yet.
pub(super) fn check_creatable(path: &Path) -> Result<Option<String>, BackupProblem> {
    if is_url(path) {
        return Ok(None);
    }
    let dir = dir_of(path);
    check_mounted(dir).map_err(problem)?;
    let existing = nearest_existing(dir);
    let fault = if !existing.is_dir() {
        "isn't a directory"
    } else if !is_writable(existing) {
        "isn't writable"
    } else {
        return Ok((existing != dir).then(|| dir.display().to_string()));
    };
    let (what, help) = match PendingBackup::parse(path) {
        Some(_) => ("the backup".to_owned(), "set `backup_store` to another directory"),
        None => (format!("`{}`", path.display()), "choose another path"),
    };
    Err(BackupProblem {
        why: format!(
            "{what} can't be created on the control node: `{}` {fault}",
            existing.display()
        ),
        help: help.to_owned(),
    })
}

/// A snapshot from a member's disk passes through a temporary file. How well it compresses is
/// unknown, so a store needs its full size, too.
pub(super) fn check_room(path: &Path, size: u64) -> Result<(), BackupProblem> {
    let temporary = temporary_dir();
    let help = "free some space; TMPDIR chooses another directory";
    if !temporary.is_dir() || !is_writable(&temporary) {
        return Err(BackupProblem {
            why: format!(
                "the backup needs a temporary file, but `{}` isn't a writable directory",
                temporary.display()
            ),
            help: "TMPDIR chooses another directory".to_owned(),
        });
    }
    check_free(&temporary, size, help)?;
    if is_url(path) {
        return Ok(());
    }

    let dir = nearest_existing(dir_of(path));
    let device = |dir: &Path| dir.metadata().ok().map(|found| found.dev());
    let copies = if device(dir) == device(&temporary) { 2 } else { 1 };
    let needed = copies * size + BESIDE_SNAPSHOT;
    check_free(dir, needed, "free some space, or save the backup on another disk")
}

fn check_free(dir: &Path, needed: u64, help: &str) -> Result<(), BackupProblem> {
    match File::open(dir).ok().as_ref().and_then(free_bytes) {
        Some(free) if free < needed => Err(BackupProblem {
            why: format!(
                "the run saves a backup while the cluster is stopped, and needs up to {} for it, but `{}` has {} free",
                bytes(needed),
                dir.display(),
                bytes(free)
            ),
            help: help.to_owned(),
        }),
        _ => Ok(()),
    }
}

fn nearest_existing(dir: &Path) -> &Path {
    let mut above = dir.ancestors();
    let found = above.find(|dir| dir.symlink_metadata().is_ok());
    found.unwrap_or(Path::new("."))
}

fn is_writable(dir: &Path) -> bool {
    rustix::fs::access(dir, rustix::fs::Access::WRITE_OK).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_new_directory_and_a_file_in_its_way() {
        let dir = tempfile::tempdir().unwrap();
        let check = |name: &str| check_creatable(&dir.path().join(name));
        std::fs::write(dir.path().join("file"), "").unwrap();
        assert_eq!(check("a.db"), Ok(None));
        assert!(check("a/b/c.db").unwrap().unwrap().ends_with("/a/b"));
        assert!(check("store/run=r1").unwrap().unwrap().ends_with("/store"));
        let BackupProblem { why, help } = check("file/run=r1").unwrap_err();
        assert!(help.contains("`backup_store`"), "{help}");
        assert!(why.starts_with("the backup can't") && why.ends_with("isn't a directory"), "{why}");
        assert_eq!(check_creatable(Path::new("s3://b/p/run=r1")), Ok(None));
    }

    #[test]
    fn a_bucket_needs_temporary_space_too() {
        for path in ["new/a.db", "s3://b/p/run=r1"] {
            assert_eq!(check_room(Path::new(path), 1), Ok(()));
            assert!(check_room(Path::new(path), 1 << 60).is_err());
        }
    }
}
