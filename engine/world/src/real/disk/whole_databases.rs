//! Gets the whole database of any copy onto this machine, and compares all keys of two of them.

use std::fs::File;
use std::sync::Arc;

use runbook_backups::compare_histories;
use runbook_model::data::KeyEvidence;
use runbook_model::host::MemberSpec;
use runbook_run::world::{DatabasePair, SearchPlace};
use runbook_snapshot::KeyHistory;
use tokio::task::spawn_blocking;

use super::disk_error::DiskError;
use super::disk_files::text;
use crate::real::world::RealWorld;

/// The databases that one comparison after another has needed.
type Opened = Vec<(SearchPlace, Result<Arc<KeyHistory>, String>)>;

impl RealWorld {
    /// The file isn't verified. A temporary one lasts until it is closed.
    pub(crate) async fn fetch_database(&self, place: &SearchPlace) -> Result<File, DiskError> {
        match place {
            SearchPlace::Member(spec) => Box::pin(self.fetch_from_member(spec)).await,
            SearchPlace::Disk(spec) => self.fetch_from_disk(spec).await,
            SearchPlace::File(path) => {
                let file = self.with_snapshot(path, |plain| File::open(plain).ok()).await;
                file.ok_or(DiskError::UnreadableBackup)
            }
        }
    }

    async fn fetch_from_member(&self, spec: &MemberSpec) -> Result<File, DiskError> {
        if let Some(known) = self.known_database(spec).await {
            return Ok(File::open(known.plain.path())?);
        }
        match self.temporary_snapshot(spec).await {
            Ok(file) => Ok(file.reopen()?),
            // Without quorum, no one can log in.
            Err(_) => self.fetch_from_disk(spec).await,
        }
    }

    async fn fetch_from_disk(&self, spec: &MemberSpec) -> Result<File, DiskError> {
        let fetched = self.fetch_whole(spec).await?;
        let fetched = fetched.ok_or(DiskError::NoDatabase(spec.host.clone()))?;
        Ok(fetched.readable().await.reopen()?)
    }

    /// One pair at a time, which limits the memory.
    pub(crate) async fn compare_pairs(
        &self,
        pairs: &[DatabasePair],
    ) -> Vec<Result<KeyEvidence, String>> {
        let mut opened = Opened::new();
        let mut results = Vec::new();
        for pair in pairs {
            results.push(self.compare_pair(pair, &mut opened).await);
        }
        results
    }

    async fn compare_pair(
        &self,
        pair: &DatabasePair,
        opened: &mut Opened,
    ) -> Result<KeyEvidence, String> {
        let earlier = self.open_once(&pair.earlier, opened).await?;
        let later = self.open_once(&pair.later, opened).await?;
        let revision = pair.revision;
        spawn_blocking(move || compare_histories(&later, &earlier, revision)).await.map_err(text)?
    }

    async fn open_once(
        &self,
        place: &SearchPlace,
        opened: &mut Opened,
    ) -> Result<Arc<KeyHistory>, String> {
        if let Some((_, history)) = opened.iter().find(|(known, _)| known == place) {
            return history.clone();
        }
        let file = self.fetch_database(place).await.map_err(text);
        let history = file.and_then(|file| KeyHistory::of_source(file).map(Arc::new).map_err(text));
        opened.push((place.clone(), history.clone()));
        history
    }
}
