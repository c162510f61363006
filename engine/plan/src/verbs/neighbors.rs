//! Keeps a member from taking the files of another etcd on its host. No override allows that.

use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ServiceQuery};
use runbook_model::host::{DEFAULT_UNIT, MemberSpec, ServiceManager};
use runbook_model::installation::{Installation, has_member_settings};
use runbook_model::plan::Change;

use super::{VerbContext, Work, refuse};
use crate::error::PlanResult;
use crate::etcd_packages;

/// A stopped neighbor only shows in its unit. The one with the default files has the default unit.
pub(crate) fn unit_to_probe(spec: &MemberSpec) -> Option<ServiceQuery> {
    let has_other_unit = spec.unit != DEFAULT_UNIT && spec.is_declared("etcd_unit");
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
    let is_new = found.process.is_none() && found.next_start().is_none();
    let ca_file = found.spec.pki_file("ca.crt");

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
        // Two clusters with one CA may share their certificates, as long as that CA stays.
        let is_config = *path == found.spec.config;
        let is_taken = *path == ca_file || (is_new && (is_config || !file.ours));
        if is_taken && is_read_by_other(&found, path) {
            let help = if !is_new {
                format!(
                    "first give this member its own certificates: copy {}, and change the paths with `configure.etcdrb`",
                    found.spec.pki_dir
                )
            } else if is_config {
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

/// For the work of `install etcd`. Another etcd would start with the new member's version next time.
pub(super) fn check_binaries(context: &VerbContext<'_>, work: &Work) -> PlanResult<()> {
    let found = context.observed.installation_on_host(context.call.host);
    let Some(found) = found.filter(|found| !found.exists()) else {
        return Ok(());
    };
    let changes = work.actions.iter().filter(|draft| !matches!(draft.change, Change::None { .. }));
    for draft in changes {
        let dir = match &draft.action {
            Action::InstallArchive { bin_dir, .. } => bin_dir,
            Action::InstallPackages { .. } => etcd_packages::BIN_DIR,
            _ => continue,
        };
        let path = format!("{dir}/etcd");
        if is_read_by_other(&found, &path) {
            return refuse(
                format!(
                    "another etcd on `{}` runs {path}, which this run would replace",
                    found.spec.host
                ),
                "set `etcd_version` to that etcd's version, or install an archive into another `etcd_bin_dir`",
            );
        }
    }
    Ok(())
}

fn is_read_by_other(own: &Installation<'_>, path: &str) -> bool {
    let facts = own.facts;
    let real = |path: &str| facts.real_paths.get(path).map_or(path, String::as_str).to_owned();
    // A package's unit that nobody has configured isn't a member.
    let units = facts.services.iter().filter(|(name, _)| **name != own.spec.unit);
    let units = units.filter_map(|(_, unit)| unit.next_start.as_ref());
    let units: Vec<_> = units.filter(|next| has_member_settings(&next.settings)).collect();

    let running = facts.etcd_processes.iter().filter(|process| Some(*process) != own.process);
    let running = running.map(|process| &process.settings);
    let settings = running.chain(units.iter().map(|next| &next.settings));
    let values = settings.flat_map(|all| all.iter().map(|(_, setting)| &setting.value));
    let of_units = units.iter().flat_map(|next| next.files.iter().chain(&next.program));
    let mut read = values.chain(of_units).chain(&facts.start_files);
    read.any(|known| real(known) == real(path))
}
