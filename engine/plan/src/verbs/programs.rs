//! Every program that a plan runs must exist on the host where it runs, by the time it does.
//!
//! Verbs that restore data, check it or pull images choose among the programs that were found, so
//! their actions aren't listed here.

use runbook_model::action::{Action, Rehearsal, ServiceState};
use runbook_model::facts::{FileKind, HostFacts};
use runbook_model::guard::Guard;
use runbook_model::host::MemberSpec;
use runbook_model::plan::Change;

use super::refuse;
use super::{VerbContext, Work};
use crate::error::PlanResult;
use crate::{etcd_packages, member};

/// Guards that refuse the run if a member's host lacks a program that this work runs.
pub(crate) fn require(context: &VerbContext<'_>, work: &Work) -> Vec<Guard> {
    // A package that the run installs may bring any program.
    let Some(spec) = context.call.member.filter(|_| !context.has_new_packages()) else {
        return Vec::new();
    };
    let drafts = work.actions.iter();
    let drafts = drafts.filter(|draft| !matches!(draft.change, Change::None { .. }));
    missing(drafts.map(|draft| &draft.action), spec, context.facts)
}

/// Guards only ask members about their programs. On another host, the plan decides.
pub(crate) fn settle_without_member(context: &VerbContext<'_>, work: &mut Work) -> PlanResult<()> {
    for guard in std::mem::take(&mut work.requires) {
        let Guard::ToolsPresent { tools, .. } = &guard else {
            work.requires.push(guard);
            continue;
        };
        if let Some(tool) = tools.iter().find(|tool| !context.facts.has_program(tool)) {
            return refuse(
                format!("`{}` lacks `{tool}`", context.call.host),
                "install it there; for etcd, set `etcd_install` or `etcd_bin_dir` for this host, too",
            );
        }
    }
    Ok(())
}

/// A guard for each program that these actions run and that the host lacks. A file that the run has
/// written counts as a program.
pub(crate) fn missing<'a>(
    actions: impl Iterator<Item = &'a Action>,
    spec: &MemberSpec,
    facts: &HostFacts,
) -> Vec<Guard> {
    let is_written =
        |path: &String| facts.files.get(path).is_some_and(|file| file.kind != FileKind::Absent);
    let programs = actions.flat_map(|action| run_by(action, spec, facts));
    let programs = programs.filter(|program| !is_written(program) && !facts.has_program(program));
    let guard =
        |program| Guard::ToolsPresent { members: vec![spec.host.clone()], tools: vec![program] };
    programs.map(guard).collect()
}

/// The programs that an action runs, other than those that every host needs.
fn run_by(action: &Action, spec: &MemberSpec, facts: &HostFacts) -> Vec<String> {
    let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    match action {
        Action::User { .. } => named(&["useradd"]),
        Action::InstallPackages { .. } if !etcd_packages::uses_rpm(facts) => named(&["apt-get"]),
        Action::InstallArchive { .. } => named(&["tar", "gzip"]),
        Action::Service { state, unit, process, .. }
            if *state != ServiceState::Stopped && *unit == spec.unit =>
        {
            let binary = process.as_ref().map(|process| process.binary.clone());
            let binary = binary.or_else(|| in_own_unit(spec, facts));
            // Without `etcd_bin_dir`, any etcd that is found will do.
            let name = |path| spec.bin_dir.as_ref().map_or("etcd".to_owned(), |_| path);
            binary.map(name).into_iter().collect()
        }
        Action::RehearseMember { part: Rehearsal::Start { etcd, user, .. }, .. }
            if *user != facts.user =>
        {
            named(&[etcd, "setpriv"])
        }
        Action::RehearseMember { part: Rehearsal::Start { etcd, .. }, .. } => named(&[etcd]),
        _ => Vec::new(),
    }
}

/// The member's binary, if its unit was written to start it. `installation-matches` checks the
/// programs of other units.
fn in_own_unit(spec: &MemberSpec, facts: &HostFacts) -> Option<String> {
    let text = facts.files.get(&spec.unit_file())?.content.as_deref()?;
    let binary = member::binary(spec, Some(facts), "etcd");
    let mut commands = text.lines().filter_map(|line| line.strip_prefix("ExecStart="));
    commands.any(|command| command.split(' ').next() == Some(&binary)).then_some(binary)
}
