//! A run's certificates are those of the current inventory.

use std::path::{Component, Path, PathBuf};

use runbook_model::action::{Action, CertificateChange, LocalUse, Resource};
use runbook_model::plan::Plan;
use runbook_pki::layout::Layout;
use runbook_report::text::escape;
use runbook_run::Impact;

use super::RunFiles;
use super::uses::FileUse;
use crate::context::Failure;

impl RunFiles<'_> {
    pub fn issues_certificates(&self, plan: &Plan) -> bool {
        self.pending_actions(plan).any(makes_certificates)
    }

    /// The same file in this machine's directory of certificates; none if the path isn't in one.
    pub(super) fn certificate_path(
        &self,
        path: &str,
        usage: &FileUse,
        plan: &Plan,
    ) -> Result<Option<String>, Failure> {
        let mut dirs = plan.members.values().zip(self.hosts.members.values());
        let Some((rest, dir)) = dirs.find_map(|(planned, now)| {
            let rest = path.strip_prefix(planned.control_pki_dir.as_str())?;
            let is_within = rest.is_empty() || rest.starts_with('/');
            (is_within || rest == format!(".{}", plan.run)).then_some((rest, &now.control_pki_dir))
        }) else {
            return Ok(None);
        };
        let found = PathBuf::from(format!("{dir}{rest}"));
        let layout = Layout::new(dir);
        let stays_here = [layout.ca().key, layout.next_key(), layout.client().key];
        let leaves_dir = Path::new(rest).components().any(|c| c == Component::ParentDir);
        if self.is_adopted && (leaves_dir || usage.is_uploaded && stays_here.contains(&found)) {
            return Err(Failure::input(
                format!(
                    "the plan on the hosts would use `{}`, which no runbook of this cluster may",
                    escape(path)
                ),
                "find out who has changed the journal. Nothing was changed".to_owned(),
            ));
        }
        if usage.is_needed && !found.exists() && !self.issues_certificates(plan) {
            return Err(self.missing_certificate(&found));
        }
        Ok(Some(found.display().to_string()))
    }

    /// Certificates that were issued on another machine can't be issued again: hosts may already
    /// trust their CA. And older ones with the same names must not be installed in their place.
    pub(super) fn check_issued_certificates(&self, plan: &Plan) -> Result<(), Failure> {
        let is_shared = self.is_adopted || !self.state.continued_by.is_empty();
        if !is_shared || self.is_undone {
            return Ok(());
        }
        let work = plan.steps().flat_map(|step| step.work.iter().map(move |work| (step, work)));
        for (step, work) in work {
            let progress = self.state.steps.get(&step.number);
            let progress = progress.map(|s| s.host(&work.host)).unwrap_or_default();
            let actions = work.actions.iter().enumerate();
            let changed = actions.filter(|(at, _)| progress.forward.impact(*at) == Impact::Certain);
            for undo in changed.flat_map(|(_, planned)| &planned.undo) {
                let Action::ReinstateCertificates { dir, aside, files, existed } = undo else {
                    continue;
                };
                let is_here = |name: &String| match existed.contains(name) {
                    true => Path::new(aside).exists(),
                    false => Path::new(dir).join(name).exists(),
                };
                if !files.is_empty() && !files.iter().any(is_here) {
                    return Err(self.missing_certificate(&Path::new(dir).join(&files[0])));
                }
            }
        }
        Ok(())
    }

    fn missing_certificate(&self, path: &Path) -> Failure {
        Failure::input(
            format!(
                "the run needs `{}` as it was issued on the run's first machine",
                escape(&path.display().to_string())
            ),
            format!(
                "copy the directory of certificates from that machine, and the one next to it whose name ends with the run's ID{}. Nothing was changed",
                self.or_roll_back()
            ),
        )
    }
}

fn makes_certificates(action: &Action) -> bool {
    action.resources().any(|resource| {
        matches!(resource, Resource::LocalFile { usage: LocalUse::Certificates(change), .. } if change != CertificateChange::AsBefore)
    })
}
