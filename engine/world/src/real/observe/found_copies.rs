//! Searches hosts for copies, and reads the files among them. A command does each once, however many
//! plans it makes.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_backups::{TreeFile, read_start, read_whole};
use runbook_model::data::{CopyQuery, FileContent, FoundPath, SearchResult};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::HostName;
use tokio::sync::Mutex;

use crate::real::world::RealWorld;

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct FoundCopies {
    searches: Arc<Mutex<BTreeMap<(HostName, CopyQuery), SearchResult>>>,
    /// By `HOST:/PATH`, and by whether the whole file was wanted.
    files: Arc<Mutex<BTreeMap<(String, bool), FileContent>>>,
}

impl RealWorld {
    pub(crate) async fn search_host(&self, host: &HostName, query: &CopyQuery) -> SearchResult {
        let known = &self.state.settings.found_copies.searches;
        let key = (host.clone(), query.clone());
        if let Some(result) = known.lock().await.get(&key) {
            return result.clone();
        }
        let request = ProbeRequest { copies: Some(query.clone()), ..ProbeRequest::default() };
        let answer = async { self.state.access(host)?.probe(self, &request).await };
        let result = match answer.await {
            Ok(facts) => facts.copies,
            Err(error) => SearchResult { found: Vec::new(), stops: vec![error.to_string()] },
        };
        known.lock().await.insert(key, result.clone());
        result
    }

    pub(crate) async fn read_host_file(
        &self,
        host: &HostName,
        found: &FoundPath,
        is_whole: bool,
    ) -> FileContent {
        let known = &self.state.settings.found_copies.files;
        let prefix = format!("{host}:");
        let key = (format!("{prefix}{}", found.path), is_whole);
        if let Some(content) = known.lock().await.get(&key) {
            return content.clone();
        }
        let file =
            TreeFile { path: key.0.clone().into(), size: found.size, modified_s: found.modified_s };
        let tree = self.host_tree(host.clone(), host.as_str());
        let keys = self.backup_keys().without_asking();
        let read = move || {
            if is_whole { read_whole(&tree, &file, &keys) } else { read_start(&tree, &file) }
        };
        let mut content = tokio::task::spawn_blocking(read)
            .await
            .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        if let FileContent::Snapshot { path, .. } = &mut content {
            path.drain(..prefix.len());
        }
        known.lock().await.insert(key, content.clone());
        content
    }
}
