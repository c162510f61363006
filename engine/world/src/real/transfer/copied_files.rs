//! Files that a plan copies from one host to another. A text only passes through memory, because it may
//! have secrets.

use runbook_backups::TemporaryFile;
use runbook_model::action::{Action, FileContent};
use runbook_model::facts::{FileQuery, ProbeRequest};
use runbook_model::host::HostName;
use runbook_model::patch::{FilePatch, SIZE_LIMIT};
use runbook_run::world::Observe as _;
use runbook_snapshot::Sha256;

use crate::real::world::RealWorld;

impl RealWorld {
    /// Gives each copy its text. If no host has the original any more, the action stays a patch, which
    /// fails unless an earlier attempt has written the file.
    pub(crate) async fn fill_in_copies(&self, actions: &mut [Action]) {
        for action in actions {
            if let Action::WriteFile { content, .. } = action
                && let FileContent::Patched(patch) = content
                && patch.is_copy()
                && let Some(text) = Box::pin(self.copied_text(patch)).await
            {
                *content = FileContent::Text(text);
            }
        }
    }

    /// Fetches a file from the first of these hosts that still has it with this digest.
    pub(crate) async fn fetch_binary(
        &self,
        hosts: &[HostName],
        path: &str,
        sha256: &str,
    ) -> Result<TemporaryFile, String> {
        let mut failures = Vec::new();
        for host in hosts {
            match self.fetch_with_digest(host, path).await {
                Ok((file, found)) if found == sha256 => return Ok(file),
                Ok(_) => {
                    failures.push(format!("on `{host}`, it has changed since the plan was made"))
                }
                Err(why) => failures.push(format!("on `{host}`: {why}")),
            }
        }
        Err(format!("`{path}` cannot be copied: {}", failures.join("; ")))
    }

    async fn fetch_with_digest(
        &self,
        host: &HostName,
        path: &str,
    ) -> Result<(TemporaryFile, String), String> {
        let fetched = self.fetch_file(host, path).await;
        let fetched = fetched.map_err(|error| error.to_string())?;
        let file = fetched.reopen().map_err(|error| error.to_string())?;
        let hashed = tokio::task::spawn_blocking(move || Sha256::from_reader(file)).await;
        let hashed = hashed.map_err(|error| error.to_string())?;
        let (digest, _) = hashed.map_err(|error| error.to_string())?;
        Ok((fetched, digest.hex()))
    }

    async fn copied_text(&self, patch: &FilePatch) -> Option<String> {
        if let Some(text) = &patch.text {
            return Some(text.expose().to_owned());
        }
        for from in patch.bases.iter().flat_map(|base| &base.from) {
            let request = ProbeRequest {
                files: vec![FileQuery { path: from.path.clone(), content_limit: SIZE_LIMIT }],
                ..ProbeRequest::default()
            };
            if let Ok(facts) = self.probe(&from.host, &request).await
                && let Some(file) = facts.files.get(&from.path)
                && let Some(text) = file.content.as_ref().and_then(|old| patch.apply(old))
            {
                return Some(text);
            }
        }
        None
    }
}
