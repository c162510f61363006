//! Files that a plan copies from one host to another. Their text only passes through memory.

use runbook_model::action::{Action, FileContent};
use runbook_model::facts::{FileQuery, ProbeRequest};
use runbook_model::patch::{FilePatch, SIZE_LIMIT};
use runbook_run::world::Observe as _;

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

    async fn copied_text(&self, patch: &FilePatch) -> Option<String> {
        if let Some(text) = &patch.text {
            return Some(text.expose().to_owned());
        }
        for from in patch.bases.iter().flat_map(|base| &base.from) {
            let request = ProbeRequest {
                files: vec![FileQuery {
                    path: from.path.clone(),
                    content_limit: SIZE_LIMIT,
                }],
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
