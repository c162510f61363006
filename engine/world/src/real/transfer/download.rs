//! Brings a host's file, or a part of its member's data, to the control host.

use std::fs::File;
use std::path::Path;

use runbook_backups::TemporaryFile;
use runbook_model::action::{DownloadSource, Outcome};
use runbook_snapshot::without_prefix;
use runbook_text::file::{dir_of, sync_dir_of};
use tempfile::NamedTempFile;

use crate::real::apply::control_host::failed;
use crate::real::apply::orders::OrderExecutor;

impl OrderExecutor<'_> {
    pub(crate) async fn download(&self, source: &DownloadSource, dest: &str) -> Outcome {
        let fetched = match self.deadline.within(self.fetch(source)).await {
            Some(Ok(fetched)) => fetched,
            Some(Err(why)) => return failed(why),
            None => return failed("it exceeded its time limit".to_owned()),
        };
        let source = source.clone();
        let dest = dest.to_owned();
        match tokio::task::spawn_blocking(move || store(&fetched.path(), &source, dest.as_ref()))
            .await
        {
            Ok(Ok(())) => Outcome::Done { changed: true },
            Ok(Err(why)) => failed(why),
            Err(error) => failed(error.to_string()),
        }
    }

    async fn fetch(&self, source: &DownloadSource) -> Result<TemporaryFile, String> {
        match source {
            DownloadSource::File(path) => {
                self.world.fetch_file(self.host, path).await.map_err(|error| error.to_string())
            }
            DownloadSource::SnapshotWithout(_) => {
                let spec = self.world.specs.get(self.host).ok_or("the host has no etcd member")?;
                let snapshot = self.world.temporary_snapshot(spec).await;
                snapshot.map_err(|error| format!("{error}: {}", error.help()))
            }
        }
    }
}

/// The plan has made sure that `dest` is new, so only an earlier attempt is replaced.
fn store(fetched: &Path, source: &DownloadSource, dest: &Path) -> Result<(), String> {
    let unwritable = |error| format!("cannot write `{}`: {error}", dest.display());
    runbook_backups::create_dir(dir_of(dest))
        .map_err(|error| format!("{error}: {}", error.help()))?;
    let mut part = NamedTempFile::new_in(dir_of(dest)).map_err(unwritable)?;
    match source {
        DownloadSource::File(_) => {
            File::open(fetched)
                .and_then(|mut file| std::io::copy(&mut file, &mut part))
                .map_err(unwritable)?;
        }
        DownloadSource::SnapshotWithout(prefix) => {
            let count = without_prefix(fetched, &prefix.0, part.as_file());
            if count.map_err(|error| format!("{error}: {}", error.help()))? == 0 {
                return Err(format!(
                    "no key starts with `{prefix}`, so the copy would have every key, and wasn't saved: check the prefix, such as its leading slash"
                ));
            }
        }
    }
    part.as_file().sync_all().map_err(unwritable)?;
    part.persist(dest).map_err(|failure| unwritable(failure.error))?;
    sync_dir_of(dest).map_err(unwritable)?;
    Ok(())
}
