//! Keeps a new member from taking the files of another etcd on its host. No override allows that.

use runbook_model::action::Action;
use runbook_model::facts::{FileKind, HostFacts, ServiceQuery};
use runbook_model::host::{DEFAULT_UNIT, MemberSpec, ServiceManager};
use runbook_model::installation::has_member_settings;
use runbook_model::plan::Change;

use super::{VerbContext, Work, refuse};
use crate::error::PlanResult;

/// A stopped neighbor only shows in its unit. The one with the default files has the default unit.
pub(crate) fn unit_to_probe(spec: &MemberSpec) -> Option<ServiceQuery> {
    let has_other_unit = spec.unit != DEFAULT_UNIT
        && spec.is_declared("etcd_unit")
        && !spec.is_declared("etcd_config");
    (has_other_unit && spec.manager == ServiceManager::Systemd).then(|| ServiceQuery {
        unit: DEFAULT_UNIT.to_owned(),
        manager: spec.manager,
        run_dir: None,
    })
}

/// For the work of a verb that writes the member's configuration or certificates.
pub(crate) fn check(context: &VerbContext<'_>, work: &Work) -> PlanResult<()> {
    let Some(found) = context.observed.installation_on_host(context.call.host) else {
        return Ok(());
    };
    // Members that exist may share their certificates on purpose.
    if found.process.is_some() || found.next_start().is_some() {
        return Ok(());
    }

    let changes = work.actions.iter().filter(|draft| !matches!(draft.change, Change::None { .. }));
    for draft in changes {
        let (Action::WriteFile { path, .. } | Action::Upload { dest: path, .. }) = &draft.action
        else {
            continue;
        };
        let Some(file) = found.facts.files.get(path).filter(|file| file.kind != FileKind::Absent)
        else {
            continue;
        };
        // Two clusters with one CA may take turns at writing the same certificates.
        let is_config = *path == found.spec.config;
        if (is_config || !file.ours) && is_read_by_etcd(found.facts, path) {
            let help = if is_config {
                format!(
                    "give the new member a file of its own, as with `etcd_config=/etc/etcd/{}.conf`",
                    found.spec.unit
                )
            } else {
                "give the new member a directory of its own for certificates, with `etcd_pki_dir`"
                    .to_owned()
            };
            return refuse(
                format!(
                    "another etcd on `{}` reads {path}, which this run would replace",
                    found.spec.host
                ),
                help,
            );
        }
    }
    Ok(())
}

fn is_read_by_etcd(facts: &HostFacts, path: &str) -> bool {
    let real = |path: &str| facts.real_paths.get(path).map_or(path, String::as_str).to_owned();
    // A package's unit that nobody has configured isn't a member.
    let units = facts.services.values().filter_map(|unit| unit.next_start.as_ref());
    let units: Vec<_> = units.filter(|next| has_member_settings(&next.settings)).collect();

    let running = facts.etcd_processes.iter().map(|process| &process.settings);
    let settings = running.chain(units.iter().map(|next| &next.settings));
    let values = settings.flat_map(|all| all.iter().map(|(_, setting)| &setting.value));
    let mut read =
        values.chain(units.iter().flat_map(|next| &next.files)).chain(&facts.start_files);
    read.any(|known| real(known) == real(path))
}
