//! Salvages a file or a data directory of this machine, without a cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use runbook_backups::{BackupKeys, PlainSnapshot};
use runbook_model::host::{Connection, HostName, MemberSpec, Transport};
use runbook_snapshot::{Salvage, Unused, is_rewritten, without_auth};
use runbook_text::file::{dir_of, sync_dir_of};
use runbook_world::{RealWorld, SalvagedDirectory, SourceFile, WorldSettings, salvage_files};
use tempfile::NamedTempFile;

use crate::context::{Context, Failure};

const HELP: &str = "`runbook snapshot inspect` shows what its file member/snap/db has";

#[derive(Debug)]
pub struct SalvageRequest<'a> {
    pub damaged: &'a Path,
    pub others: &'a [PathBuf],
    pub output: &'a Path,
    pub keys: BackupKeys,
    pub disables_auth: bool,
}

/// Also returns warnings.
///
/// # Errors
/// If the output exists, a file can't be read or written, or there is nothing to save.
pub fn salvage(
    request: &SalvageRequest<'_>,
    context: &Context,
) -> Result<(Salvage, Vec<String>), Failure> {
    let SalvageRequest { damaged, output, keys, .. } = request;
    let unwritable = |error: io::Error| cannot_write(output, &error);
    if output.symlink_metadata().is_ok() {
        return Err(Failure::input(
            format!("`{}` already exists", output.display()),
            "pass `-o` a new file: salvage never replaces one".to_owned(),
        ));
    }
    let mut out = NamedTempFile::new_in(dir_of(output)).map_err(unwritable)?;
    let others =
        request.others.iter().map(|path| open(path, keys)).collect::<Result<Vec<_>, _>>()?;
    let help = help_without_result(request.others, &others);
    let others: Vec<_> = others.into_iter().map(|file| SourceFile::new(file, false)).collect();
    let mut warnings = Vec::new();
    let mut report = if let Some(dir) = data_directory(damaged) {
        let scratch = tempfile::tempdir_in(dir_of(output)).map_err(unwritable)?;
        let found =
            salvage_directory(&dir, others, request.disables_auth, scratch.path(), &help, context)?;
        File::open(found.snapshot.path())
            .and_then(|mut file| io::copy(&mut file, out.as_file_mut()))
            .map_err(unwritable)?;
        warnings
            .extend(found.log_problem.map(|why| format!("the WAL may have more writes: {why}")));
        found.report
    } else {
        salvage_files(&open(damaged, keys)?, &others, None, out.as_file())
            .map_err(|error| cannot_salvage(damaged, &error, error.help()))?
    };
    if request.disables_auth {
        let open = NamedTempFile::new_in(dir_of(output)).map_err(unwritable)?;
        without_auth(out.path(), open.as_file()).map_err(|error| {
            cannot_salvage(
                damaged,
                &error,
                "choose a disk with room for two copies of the database",
            )
        })?;
        out = open;
        report.is_auth_enabled = false;
        report.was_auth_disabled = true;
        warnings.push("authentication is off, so every client can read and write all keys: after the restore, create the missing users, and turn it on again".to_owned());
    }
    out.as_file().sync_all().map_err(unwritable)?;
    out.persist_noclobber(output).map_err(|failed| unwritable(failed.error))?;
    sync_dir_of(output).map_err(unwritable)?;
    for (at, why) in &report.unused_sources {
        if let Some(path) = request.others.get(*at) {
            warnings.push(unused(path, *why));
        }
    }
    Ok((report, warnings))
}

fn cannot_write(output: &Path, error: &io::Error) -> Failure {
    let why = match error.kind() {
        io::ErrorKind::NotFound => "its directory doesn't exist".to_owned(),
        kind => kind.to_string(),
    };
    Failure::input(
        format!("cannot write `{}`: {why}", output.display()),
        "pass `-o` a new file in a directory that you can write to".to_owned(),
    )
}

/// A salvage that fails has no list of its unused sources, although one of them may be the reason.
fn help_without_result(paths: &[PathBuf], files: &[File]) -> String {
    for (path, file) in paths.iter().zip(files) {
        if is_rewritten(file).unwrap_or(false) {
            return unused(path, Unused::Rewritten);
        }
    }
    HELP.to_owned()
}

fn unused(source: &Path, why: Unused) -> String {
    format!("`{}` wasn't used: {why}", source.display())
}

fn cannot_salvage(path: &Path, why: &dyn std::fmt::Display, help: &str) -> Failure {
    Failure::input(format!("cannot salvage `{}`: {why}", path.display()), help.to_owned())
}

/// The data directory or the directory `member` that this path stands for. `snap` and `snap/db` do too:
/// the last writes may only be in the WAL beside them.
fn data_directory(path: &Path) -> Option<PathBuf> {
    let has_wal = |dir: &Path| dir.join("wal").is_dir();
    if database_in(path).is_some() || has_wal(path) || has_wal(&path.join("member")) {
        return Some(path.to_owned());
    }
    let mut file = path.canonicalize().ok()?;
    if file.is_dir() {
        file.push("db");
    }
    let member = file.ancestors().nth(2)?;
    (file.ends_with("snap/db") && has_wal(member)).then(|| member.to_owned())
}

/// Scripts on hosts ignore the caller's `PATH`. So each etcd in it gets a directory below `links`, with
/// links to that etcd, and to the tools beside it or else in `PATH`.
fn link_tools(links: &Path) -> io::Result<Vec<String>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path: Vec<_> = std::env::split_paths(&path).collect();
    let mut dirs = Vec::new();
    for own in path.iter().filter(|dir| dir.join("etcd").is_file()) {
        let dir = links.join(dirs.len().to_string());
        std::fs::create_dir(&dir)?;
        for name in ["etcd", "etcdutl", "etcdctl"] {
            let mut candidates = [own].into_iter().chain(&path).map(|dir| dir.join(name));
            if let Some(tool) = candidates.find(|file| file.is_file()) {
                std::os::unix::fs::symlink(std::path::absolute(tool)?, dir.join(name))?;
            }
        }
        dirs.push(dir.to_string_lossy().into_owned());
    }

    // Without a link, a script looks in the system's directories.
    dirs.push(links.to_string_lossy().into_owned());
    Ok(dirs)
}

/// The database, if this is a data directory or its directory `member`.
fn database_in(dir: &Path) -> Option<PathBuf> {
    ["member/snap/db", "snap/db"].into_iter().map(|name| dir.join(name)).find(|path| path.is_file())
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
    others: Vec<SourceFile>,
    disables_auth: bool,
    scratch: &Path,
    help: &str,
    context: &Context,
) -> Result<SalvagedDirectory, Failure> {
    let absolute =
        |path: &Path| path.canonicalize().map_err(|error| cannot_salvage(dir, &error, HELP));
    let host = HostName::new("localhost");
    let etcd = || "etcd".to_owned();
    let data_dir = absolute(dir)?.to_string_lossy().into_owned();
    let scratch = absolute(scratch)?;
    let no_links = |error: io::Error| {
        cannot_salvage(dir, &error, "set TMPDIR to a directory that you can write to")
    };
    let links = tempfile::tempdir().map_err(no_links)?;
    let bin_dirs = link_tools(links.path()).map_err(no_links)?;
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
    context.block_on(async {
        let found =
            Box::pin(world.salvage_directory(&spec, others, disables_auth, &bin_dirs, &scratch))
                .await;
        found.map_err(|error| cannot_salvage(dir, &error, help))
    })
}
