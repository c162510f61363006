//! Salvages a file or a data directory of this machine, without a cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use runbook_backups::{BackupKeys, PlainSnapshot};
use runbook_model::host::{Connection, HostName, MemberSpec, Transport};
use runbook_snapshot::Salvage;
use runbook_text::file::{dir_of, sync_dir_of};
use runbook_world::{RealWorld, SalvagedDirectory, WorldSettings, salvage_files};
use tempfile::NamedTempFile;

use crate::context::{Context, Failure};

#[derive(Debug)]
pub struct SalvageRequest<'a> {
    pub damaged: &'a Path,
    pub others: &'a [PathBuf],
    pub output: &'a Path,
    pub keys: BackupKeys,
}

/// Also returns warnings.
///
/// # Errors
/// If the output exists, a file can't be read or written, or there is nothing to save.
pub fn salvage(
    request: &SalvageRequest<'_>,
    context: &Context,
) -> Result<(Salvage, Vec<String>), Failure> {
    let SalvageRequest {
        damaged,
        output,
        keys,
        ..
    } = request;
    let unwritable = |error: io::Error| {
        Failure::input(
            format!("cannot write `{}`: {}", output.display(), error.kind()),
            "pass `-o` a new file in a directory that you can write to".to_owned(),
        )
    };
    if output.symlink_metadata().is_ok() {
        return Err(Failure::input(
            format!("`{}` already exists", output.display()),
            "pass `-o` a new file: salvage never replaces one".to_owned(),
        ));
    }
    let mut out = NamedTempFile::new_in(dir_of(output)).map_err(unwritable)?;
    let others = request
        .others
        .iter()
        .map(|path| open(path, keys))
        .collect::<Result<Vec<_>, _>>()?;
    let mut warnings = Vec::new();
    let report = if database_in(damaged).is_some() {
        let scratch = tempfile::tempdir_in(dir_of(output)).map_err(unwritable)?;
        let found = salvage_directory(damaged, others, scratch.path(), context)?;
        File::open(found.snapshot.path())
            .and_then(|mut file| io::copy(&mut file, out.as_file_mut()))
            .map_err(unwritable)?;
        warnings.extend(
            found
                .log_problem
                .map(|why| format!("the last writes may only be in the write-ahead log: {why}")),
        );
        found.report
    } else {
        if let Some(member) = damaged
            .ancestors()
            .nth(2)
            .filter(|dir| dir.join("wal").is_dir())
        {
            warnings.push(format!(
                "the write-ahead log wasn't read; to apply it, salvage the directory `{}`",
                dir_of(&member.join("wal")).display()
            ));
        }
        salvage_files(&open(damaged, keys)?, &others, None, out.as_file())
            .map_err(|error| cannot_salvage(damaged, &error, error.help()))?
    };
    out.as_file().sync_all().map_err(unwritable)?;
    out.persist_noclobber(output)
        .map_err(|failed| unwritable(failed.error))?;
    sync_dir_of(output).map_err(unwritable)?;
    let unrelated = report
        .unrelated_copies
        .iter()
        .map(|at| request.others[*at].display());
    warnings.extend(
        unrelated.map(|path| {
            format!("`{path}` wasn't used: nothing shows that it has the same history")
        }),
    );
    Ok((report, warnings))
}

fn cannot_salvage(path: &Path, why: &dyn std::fmt::Display, help: &str) -> Failure {
    Failure::input(
        format!("cannot salvage `{}`: {why}", path.display()),
        help.to_owned(),
    )
}

/// The database, if this is a data directory or its directory `member`.
fn database_in(dir: &Path) -> Option<PathBuf> {
    ["member/snap/db", "snap/db"]
        .into_iter()
        .map(|name| dir.join(name))
        .find(|path| path.is_file())
}

fn open(path: &Path, keys: &BackupKeys) -> Result<File, Failure> {
    let plain = PlainSnapshot::open_damaged(database_in(path).as_deref().unwrap_or(path), keys)?;
    let opened = plain.path().metadata().and_then(|found| {
        if found.is_file() {
            File::open(plain.path())
        } else {
            Err(io::Error::other("it isn't a regular file"))
        }
    });
    opened.map_err(|error| {
        Failure::input(
            format!("cannot read `{}`: {error}", path.display()),
            "check the path; only etcd's user and root may read a data directory".to_owned(),
        )
    })
}

fn salvage_directory(
    dir: &Path,
    others: Vec<File>,
    scratch: &Path,
    context: &Context,
) -> Result<SalvagedDirectory, Failure> {
    const HELP: &str = "`runbook snapshot inspect` shows what its file member/snap/db has";
    let absolute = |path: &Path| {
        path.canonicalize()
            .map_err(|error| cannot_salvage(dir, &error, HELP))
    };
    let (host, etcd) = (HostName::new("localhost"), || "etcd".to_owned());
    let data_dir = absolute(dir)?.to_string_lossy().into_owned();
    let spec = MemberSpec {
        host: host.clone(),
        data_dir,
        cluster: etcd(),
        unit: etcd(),
        user: etcd(),
        ..MemberSpec::default()
    };
    let here = Connection {
        transport: Transport::Local,
        address: host.to_string(),
        ..Connection::default()
    };
    let world = RealWorld::new(WorldSettings::new(
        BTreeMap::from([(host, here)]),
        context.environment.control_dir(),
    ));
    let scratch = absolute(scratch)?;
    context.block_on(async {
        let found = Box::pin(world.salvage_directory(&spec, others.into(), &scratch)).await;
        found.map_err(|error| cannot_salvage(dir, &error, HELP))
    })
}
