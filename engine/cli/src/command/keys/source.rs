//! Opens what `keys` reads: a backup, a file, or a new snapshot of the running cluster.

use std::any::Any;
use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use runbook_backups::{BackupKeys, Backups, Manifest, PlainSnapshot, Unusable, Wanted};
use runbook_inventory::parse_yaml;
use runbook_keys::Keyspace;
use runbook_kubernetes::{Decoder, EncryptionConfig};
use runbook_model::advice::command::BACKUPS;
use runbook_model::keys::LIVE;
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_operations::cluster::host_snapshots::fetch_for_cluster;
use runbook_operations::cluster::snapshots::snapshot_of_cluster;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::stored_backups::open_for_reading;
use runbook_report::text::escape;
use runbook_snapshot::{HistoryError, KeyHistory};
use runbook_text::limited;

use crate::args::ClusterArgs;

#[derive(Args, Clone, Debug)]
pub(super) struct SourceArgs {
    /// Snapshot file, backup (`latest`, a name, a time), or `live`
    #[arg(long, value_name = "SOURCE", default_value = "latest")]
    pub from: String,
    /// Read it as it was at this revision
    #[arg(long, value_name = "N")]
    pub revision: Option<i64>,
    /// The API server's EncryptionConfiguration [default: the one in the backup]
    #[arg(long, value_name = "FILE")]
    encryption_config: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// An open snapshot.
pub(super) struct Source {
    pub history: KeyHistory,
    /// For messages, such as "the running cluster".
    pub name: String,
    pub decoder: Decoder,
    /// Keeps a temporary copy.
    _file: Box<dyn Any + Sync>,
}

/// A backup or a file.
struct Stored {
    name: String,
    plain: PlainSnapshot,
    manifest: Option<Manifest>,
    keys: BackupKeys,
}

impl SourceArgs {
    /// Calls `read` with the keys that `--from` and `--revision` name, and returns the exit code.
    pub fn read(
        &self,
        context: &Context,
        read: impl FnOnce(&Source, Keyspace<'_>) -> Result<(), Failure>,
    ) -> Result<u8, Failure> {
        let source = self.open(&self.from, self.revision, context)?;
        let keyspace = source.at(self.revision)?;
        source.checking(|| read(&source, keyspace))?;
        Ok(source.exit_code())
    }

    /// With `latest`, the revision chooses the backup.
    pub fn open(
        &self,
        from: &str,
        revision: Option<i64>,
        context: &Context,
    ) -> Result<Source, Failure> {
        let mut encryption = self.encryption_config.as_deref().map(read_config).transpose()?;
        let (name, path, file): (_, _, Box<dyn Any + Sync>) = if from == LIVE {
            let file = snapshot_of_cluster(&self.cluster.request(), context)?;
            ("the running cluster".to_owned(), file.path(), Box::new(file))
        } else {
            let Stored { name, plain, manifest, keys } =
                self.open_stored(from, revision, context)?;
            encryption = encryption.or_else(|| saved_config(&name, &manifest?, &keys));
            (name, plain.path().to_owned(), Box::new(plain))
        };
        Ok(Source {
            history: KeyHistory::open(&path).map_err(|error| failure(&name, error))?,
            name,
            decoder: Decoder { encryption },
            _file: file,
        })
    }

    fn open_stored(
        &self,
        from: &str,
        revision: Option<i64>,
        context: &Context,
    ) -> Result<Stored, Failure> {
        let name = SnapshotName::from_typed(from, |path| Path::new(path).exists());
        let wanted = match name.location() {
            Location::Store(Wanted::New) | Location::InvalidTime => {
                return Err(Failure::with_message(
                    exit::USAGE,
                    format!("`{}` isn't a backup", escape(from)),
                    format!(
                        "use a file, `live`, `latest`, a name from {BACKUPS}, or a time such as `2026-12-17T10:00Z`"
                    ),
                ));
            }
            Location::Store(wanted) => wanted,
            Location::Pending | Location::Bucket | Location::Host(_) | Location::Local => {
                // A file only needs an inventory for the key that decrypts it.
                let keys = match self.cluster.inventory.inventory.is_empty() {
                    true => BackupKeys::default(),
                    false => self.backups(context)?.keys().clone(),
                };
                let cluster = self.cluster.request();
                if name.on_host().is_some() && !cluster.inventory.sources(context).is_empty() {
                    fetch_for_cluster(&name, &keys, &cluster, context)?;
                }
                let plain = PlainSnapshot::open(Path::new(from), &keys)?;
                plain.check_format()?;
                let name = escape(&plain.origin().display().to_string());
                let manifest = Manifest::of(Path::new(from), &keys);
                return Ok(Stored { name: format!("`{name}`"), plain, manifest, keys });
            }
        };
        let backups = self.backups(context)?;
        let chosen = backups.choose_for_revision(wanted, revision, Timestamp::now())?;
        for Unusable { id, why, .. } in &chosen.skipped {
            eprintln!("{id} is skipped: {}", escape(why));
        }
        if let Some(why) = chosen.suspicion() {
            eprintln!("warning: {}", escape(&why));
        }
        let name = format!("the backup {}", chosen.backup.id);
        eprintln!("reading {name}");
        let keys = backups.keys().clone();
        let plain = PlainSnapshot::open(&chosen.backup.path, &keys)?;
        Ok(Stored { name, plain, manifest: Some(chosen.backup.manifest), keys })
    }

    pub fn names_encryption_config(&self) -> bool {
        self.encryption_config.is_some()
    }

    fn backups(&self, context: &Context) -> Result<Backups, Failure> {
        let cluster = self.cluster.request();
        if cluster.inventory.sources(context).is_empty() {
            return Err(Failure::with_message(
                exit::USAGE,
                "no inventory says whose backups to read",
                "add `-i INVENTORY`, or name a snapshot with `--from FILE`".to_owned(),
            ));
        }
        open_for_reading(&cluster, context)
    }
}

fn read_config(path: &Path) -> Result<EncryptionConfig, Failure> {
    let invalid = |why: String| {
        Failure::input(
            escape(&format!("`{}` can't be used: {why}", path.display())),
            "pass a copy of the file that the API server reads as its encryption provider config"
                .to_owned(),
        )
    };
    let text = limited::read_text(path, limited::SMALL_FILE).map_err(|e| invalid(e.to_string()))?;
    parse_config(&text).map_err(invalid)
}

/// The configuration that a backup has saved. Most keys can be read without it, so a fault is only a
/// warning.
fn saved_config(name: &str, manifest: &Manifest, keys: &BackupKeys) -> Option<EncryptionConfig> {
    let saved = manifest.read_encryption_config(keys, parse_config).transpose()?;
    let config = saved.unwrap_or_else(|error| Err(error.to_string()));
    let warn = |why: &String| {
        eprintln!("warning: the encryption configuration in {name} can't be used: {}", escape(why));
    };
    config.inspect_err(warn).ok()
}

fn parse_config(text: &str) -> Result<EncryptionConfig, String> {
    // The parser's own message could quote a key.
    let document = parse_yaml(text).map_err(|error| {
        let before = text.bytes().take(error.span.start);
        let line = 1 + before.filter(|byte| *byte == b'\n').count();
        format!("line {line} isn't valid YAML")
    })?;
    EncryptionConfig::new(&document).map_err(|error| error.to_string())
}

fn failure(name: &str, error: HistoryError) -> Failure {
    match error {
        HistoryError::Read(error) => error.into(),
        error => Failure::input(format!("{name}: {error}"), error.help().to_owned()),
    }
}

impl Source {
    /// The keys at a revision, or else at the last one.
    pub fn at(&self, revision: Option<i64>) -> Result<Keyspace<'_>, Failure> {
        let revision = self.history.find_revision(revision);
        Ok(Keyspace {
            history: &self.history,
            revision: revision.map_err(|error| failure(&self.name, error))?,
            decoder: &self.decoder,
        })
    }

    /// After [`Source::checking`]. A script must not take a corrupt file's keys for all of them.
    pub fn exit_code(&self) -> u8 {
        match self.history.damage() {
            Some(_) => exit::BAD_INPUT,
            None => exit::OK,
        }
    }

    /// Checks the file's hash while `read` runs, and then reports any damage.
    pub fn checking<T>(&self, read: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        let (result, checked) = std::thread::scope(|scope| {
            let checking = scope.spawn(|| self.history.check_hash());
            (read(), checking.join())
        });
        checked.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        let name = &self.name;
        match self.history.damage() {
            Some(damage) => eprintln!(
                "error: {name} is corrupt, so keys may be missing, outdated or wrong: {damage}"
            ),
            None if !self.history.has_hash() => eprintln!(
                "warning: {name} has no trailing SHA-256, so a corrupt value wouldn't be noticed"
            ),
            None => {}
        }
        result
    }
}
