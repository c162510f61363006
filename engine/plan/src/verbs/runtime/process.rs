//! Members that run as plain processes, for local trials.

use runbook_model::action::ProcessSpec;
use runbook_model::facts::FileKind;
use runbook_model::installation::Installation;

use crate::member;

/// How runbook starts the member.
pub(super) fn spec(installation: &Installation<'_>) -> ProcessSpec {
    let Installation { spec, facts, .. } = installation;
    ProcessSpec {
        binary: member::binary(spec, Some(facts), "etcd"),
        config: spec.config.clone(),
        run_dir: spec.run_dir(),
    }
}

/// A plain process has nothing but its settings file.
pub(super) fn exists(installation: &Installation<'_>) -> bool {
    let file = installation.facts.files.get(&installation.spec.config);
    file.is_some_and(|file| file.kind != FileKind::Absent)
}
