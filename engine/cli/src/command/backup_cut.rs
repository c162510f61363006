//! `runbook backups get --revision`.

use std::io;
use std::path::Path;

use runbook_backups::{Backup, BackupKeys, PlainSnapshot};
use runbook_operations::context::{Failure, exit};
use runbook_report::text::escape;
use runbook_snapshot::{Allow, LEASE_TTL_S, cut};
use runbook_text::file::{dir_of, sync_dir_of};
use tempfile::NamedTempFile;

use super::CommandResult;

/// Writes the backup's snapshot as it was at a revision.
pub(super) fn write(
    backup: &Backup,
    keys: &BackupKeys,
    revision: i64,
    out: &Path,
) -> CommandResult {
    let id = &backup.id;
    let shown = escape(&out.display().to_string());
    let unwritable = |error: io::Error| {
        let help = "check that its directory exists, is writable and has enough free space";
        Failure::input(format!("cannot write `{shown}`: {error}"), help.to_owned())
    };
    let file = NamedTempFile::with_suffix_in(".part", dir_of(out)).map_err(unwritable)?;
    let plain = PlainSnapshot::open(&backup.path, keys)?;
    let written =
        cut(plain.path(), revision, Allow::default(), file.as_file()).map_err(|error| {
            Failure::input(escape(&format!("{id}: {error}")), error.help().to_owned())
        })?;
    if written.source_sha256 != backup.manifest.sha256 {
        return Err(Failure::input(
            format!("{id}: the snapshot isn't the one in its manifest"),
            "use another backup".to_owned(),
        ));
    }
    file.as_file().sync_all().map_err(unwritable)?;
    file.persist_noclobber(out).map_err(|error| unwritable(error.error))?;
    sync_dir_of(out).map_err(unwritable)?;
    eprintln!("wrote {id} as of revision {revision} to {shown}");
    if written.added_leases > 0 {
        eprintln!(
            "{} of its leases had ended by the time of the backup: they get {LEASE_TTL_S} s to live",
            written.added_leases
        );
    }
    if backup.manifest.auth_enabled {
        eprintln!("users and roles have no history: they are those of the backup");
    }
    Ok(exit::OK)
}
