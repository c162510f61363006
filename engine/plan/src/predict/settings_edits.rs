//! Follows what a runbook's own steps do to a member's settings, so that `configure member` doesn't
//! write the file again without it.

use runbook_dsl::catalogue::Verb;
use runbook_model::action::Action;
use runbook_model::effects;
use runbook_model::host::HostName;

use super::Prediction;
use crate::host_files::CONTENT_LIMIT;
use crate::request::Files;

/// What has changed a member's environment file since `configure member` last wrote it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SettingsEdits {
    /// `upload`, `template`, `copy`, `link` or `line`.
    pub(crate) by_file_verb: bool,
    pub(crate) by_command: CommandEdit,
}

/// What a shell command that names the file may have done to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CommandEdit {
    #[default]
    Nothing,
    Changed,
    Removed,
}

impl Prediction {
    /// Call this after [`Prediction::apply`].
    pub(crate) fn note_settings_edit(
        &mut self,
        host: &HostName,
        verb: Verb,
        action: &Action,
        files: &dyn Files,
    ) {
        let Some(spec) = self.view.specs.get(host) else {
            return;
        };
        let edits = self.settings_edits.entry(host.clone()).or_default();
        match action {
            Action::Shell { script, .. }
                if verb == Verb::Shell && action.program_words().any(|w| w == spec.config) =>
            {
                let removes = script.split_whitespace().any(|word| word == "rm");
                edits.by_command =
                    if removes { CommandEdit::Removed } else { CommandEdit::Changed };
            }
            Action::WriteFile { path, .. } if verb == Verb::Configure && *path == spec.config => {
                *edits = SettingsEdits::default();
            }
            Action::WriteFile { path, .. }
            | Action::Line { path, .. }
            | Action::Upload { dest: path, .. }
            | Action::CopyOver { dest: path, .. }
                if *path == spec.config =>
            {
                edits.by_file_verb |= matches!(
                    verb,
                    Verb::Upload | Verb::Template | Verb::Copy | Verb::Link | Verb::Line
                );
            }
            _ => {}
        }

        if let Action::Upload { source, dest, size: Some(..=CONTENT_LIMIT), .. } = action
            && spec.has_settings_in(dest)
            && let Some(text) = files.text(source.as_str())
            && let Some(Ok(facts)) = self.view.hosts.get_mut(host)
        {
            effects::add_uploaded_text(facts, dest, text);
        }
    }

    pub(crate) fn settings_edits(&self, host: &HostName) -> SettingsEdits {
        self.settings_edits.get(host).copied().unwrap_or_default()
    }
}
