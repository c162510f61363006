//! Finds actions that would fail because of what is at a path, whichever verb they come from.

use runbook_dsl::checked::Step;
use runbook_model::action::{Action, DownloadSource, FileContent};
use runbook_model::facts::{FileKind, HostFacts, Obstacle};
use runbook_model::host::HostName;
use runbook_model::plan::PlanItem;

use super::PlanBuilder;
use crate::error::{PlanResult, quoted, refuse};

/// What is wrong with a path on a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Missing,
    IsDirectory,
    IsNoDirectory,
    IsBrokenLink,
}

impl Fault {
    /// What is wrong, and how to fix it.
    const fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Missing => ("doesn't exist", "correct the path; it can't be a pattern"),
            Self::IsDirectory => (
                "is a directory",
                "name a single file; to move a directory, pack it first with `shell \"tar ...\"`",
            ),
            Self::IsNoDirectory => (
                "isn't a directory",
                "correct the path, or remove the file first with `file PATH absent`",
            ),
            Self::IsBrokenLink => (
                "is a link that leads nowhere",
                "correct the link, or remove it first with `file PATH absent`",
            ),
        }
    }
}

impl PlanBuilder<'_> {
    /// Refuses an action that is certain to fail the run, and warns if it only may.
    pub(super) fn check_paths(
        &mut self,
        step: &Step,
        host: &HostName,
        action: &Action,
        follows_change: bool,
    ) -> PlanResult<()> {
        let local_fault = self.check_destination(host, action);
        // The author's own command may well be what prepares the path.
        let is_prepared = self.has_own_program || !self.named_here.is_empty();
        let on_host = self.prediction.view.facts(host).and_then(|facts| fault(action, facts));
        let (why, help) = match (on_host, local_fault) {
            (Some((path, fault)), _) if !is_prepared => {
                let (what, help) = fault.describe();
                (format!("{} on `{host}` {what}", quoted(path)), help.to_owned())
            }
            (_, Some(problem)) if !is_prepared || self.has_stopped_cluster() => {
                (problem.why, problem.help)
            }
            _ => return Ok(()),
        };

        // A service that the run starts may create the file, and so may anyone while the run waits.
        let takes_time = |item: &PlanItem| match item {
            PlanItem::Step(step) => {
                step.changing_hosts().next().is_some() || !step.ensures.is_empty()
            }
            PlanItem::Ensure(_) | PlanItem::Confirm { .. } => true,
            PlanItem::OutageBegins { .. }
            | PlanItem::OutageEnds
            | PlanItem::Irreversible { .. } => false,
        };
        let may_appear = matches!(on_host, Some((_, Fault::Missing | Fault::IsBrokenLink)))
            && (follows_change || self.items.iter().any(takes_time));
        // A warning would come too late if the cluster is down by then. Only a command on the control
        // node can prepare a path there.
        let may_change = if on_host.is_none() && self.has_stopped_cluster() {
            !self.named_here.is_empty()
        } else {
            may_appear || self.has_waited
        };
        if may_change || step.retry.is_some() || step.warn_on_failure || self.is_beside_work {
            self.warn(format!(
                "{why}: unless that changes, the step `{}` fails",
                self.eval_text(&step.title)?
            ));
            return Ok(());
        }
        refuse(why, help)
    }
}

fn fault<'a>(action: &'a Action, facts: &'a HostFacts) -> Option<(&'a str, Fault)> {
    let kind = |path: &str| facts.files.get(path).map(|file| file.kind);
    let is_directory = |path: &str| match facts.dirs.get(path) {
        Some(dir) => dir.exists || (dir.is_linked && kind(path) == Some(FileKind::Link)),
        None => kind(path) == Some(FileKind::Dir),
    };
    match action {
        Action::Directory { path, .. } => {
            let (path, fault) = match facts.dirs.get(path)?.obstacle.as_ref()? {
                Obstacle::File(path) => (path, Fault::IsNoDirectory),
                Obstacle::BrokenLink(path) => (path, Fault::IsBrokenLink),
            };
            let is_removed_earlier = kind(path) == Some(FileKind::Absent);
            (!is_removed_earlier).then_some((path, fault))
        }
        Action::WriteFile { content: FileContent::Link { .. }, .. } => None,
        Action::WriteFile { path: dest, .. }
        | Action::Upload { dest, .. }
        | Action::CopyOver { dest, .. }
            if is_directory(dest) =>
        {
            Some((dest, Fault::IsDirectory))
        }
        Action::CopyOver { source: path, .. }
        | Action::Download { source: DownloadSource::File(path), .. } => {
            match (kind(path)?, &facts.dirs.get(path)?.obstacle) {
                _ if is_directory(path) => Some((path, Fault::IsDirectory)),
                (FileKind::Link, Some(Obstacle::BrokenLink(_))) => {
                    Some((path, Fault::IsBrokenLink))
                }
                (FileKind::Absent, _) => Some((path, Fault::Missing)),
                (FileKind::File | FileKind::Dir | FileKind::Link | FileKind::Other, _) => None,
            }
        }
        _ => None,
    }
}
