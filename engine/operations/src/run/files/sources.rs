//! Compares the runbook of a plan from the hosts with the one on this machine.
//!
//! A shipped runbook may also be that of an earlier release, because whoever takes over an outage may
//! have a newer binary. The version that a plan claims proves nothing, so only the digests count.

use runbook_model::plan::{Plan, Source};
use runbook_plan::source_file;
use runbook_report::text::escape;
use runbook_text::limited;

use super::RunFiles;
use crate::context::{Failure, exit};
use crate::inputs::library;
use crate::inputs::library::EMBEDDED;
use crate::run::drift::without_byte_order_mark;

impl RunFiles<'_> {
    /// The operator must have the runbook that the hosts' plan claims to come from.
    pub(super) fn check_source(&self, source: &Source, plan: &Plan) -> Result<(), Failure> {
        if is_released(source) {
            return Ok(());
        }

        let name = escape(&source.name);
        let (texts, help) = match source.name.strip_prefix(EMBEDDED) {
            Some(shipped) => (
                library::embedded_text(shipped).map(str::to_owned).into_iter().collect(),
                format!(
                    "the journal names runbook {}, and this is {}. If that is a later release or an unreleased build, use it. Otherwise, find out who has changed the journal",
                    escape(&plan.tool),
                    self.context.environment.tool
                ),
            ),
            None => {
                let files = self.files_named_like(&source.name).into_iter();
                let texts: Vec<_> = files
                    .filter_map(|f| limited::read_text(&f, limited::SMALL_FILE).ok())
                    .collect();
                let help = "run this in a checkout of the commit that the run was started from";
                (texts, help.to_owned())
            }
        };
        let source = without_byte_order_mark(source);
        let is_same = |text: &String| source_file(&source.name, text).sha256 == source.sha256;
        let message = match texts.as_slice() {
            texts if texts.iter().any(is_same) => return Ok(()),
            [] => format!("the run was planned from `{name}`, which isn't on the control node"),
            _ => format!("the run was planned from another version of `{name}`"),
        };
        Err(Failure::with_message(exit::STALE, message, format!("{help}. Nothing was changed")))
    }
}

/// Whether a release has shipped a file with this name and digest. `tests/releases/make` adds a
/// release's files to the list when it stores that release.
fn is_released(source: &Source) -> bool {
    let Some(file) = source.name.strip_prefix(EMBEDDED) else {
        return false;
    };
    let mut released = include_str!("released.sha256").lines();
    released.any(|line| line.split_once("  ") == Some((&source.sha256, file)))
}
