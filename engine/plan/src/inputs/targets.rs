//! Resolves targets to hosts, and checks their counts.

use std::collections::BTreeMap;

use runbook_dsl::checked::{CheckedRunbook, Target};
use runbook_dsl::expr::{Expr, Op};
use runbook_model::host::HostName;

use crate::error::{HostSelection, PlanErrorKind, SpannedError};
use crate::eval::{EvalScope, eval_hosts};
use crate::select::needs_view;
use crate::value::Value;

/// Adds the hosts of all targets to `values`, and returns warnings. Without a view, the count of a
/// target that depends on the observed state isn't checked.
pub(crate) fn resolve(
    runbook: &CheckedRunbook,
    scope: &EvalScope<'_>,
    values: &mut BTreeMap<String, Value>,
    problems: &mut Vec<SpannedError>,
) -> Vec<String> {
    let has_one_value = |name: &str| !runbook.depends_on_loop(name);
    resolve_some(runbook, has_one_value, scope, values, problems)
}

/// Gives each target that depends on a loop the hosts of all its iterations.
pub(crate) fn add_iterations(
    unrolled: &CheckedRunbook,
    scope: &EvalScope<'_>,
    values: &mut BTreeMap<String, Value>,
    problems: &mut Vec<SpannedError>,
) {
    let scope = EvalScope { values, ..*scope };
    let mut all: BTreeMap<&String, Vec<HostName>> = BTreeMap::new();
    let targets = unrolled.targets().iter();
    for target in targets.filter(|target| unrolled.depends_on_loop(&target.name.value)) {
        let known = all.entry(&target.name.value).or_default();
        match eval_hosts(&scope, &target.hosts) {
            Ok(mut hosts) => {
                hosts.retain(|host| !known.contains(host));
                known.append(&mut hosts);
            }
            Err(problem) => problems.push(problem),
        }
    }
    for (name, hosts) in all {
        values.insert(name.clone(), Value::Hosts(hosts));
    }
}

/// The same for the targets with some names.
pub(crate) fn resolve_some(
    runbook: &CheckedRunbook,
    is_wanted: impl Fn(&str) -> bool,
    scope: &EvalScope<'_>,
    values: &mut BTreeMap<String, Value>,
    problems: &mut Vec<SpannedError>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for target in runbook.targets().iter().filter(|t| is_wanted(&t.name.value)) {
        let scope = EvalScope { values: &*values, ..*scope };
        let name = &target.name.value;
        let hosts = match eval_hosts(&scope, &target.hosts) {
            Ok(hosts) => hosts,
            // A group that may be empty doesn't have to exist.
            Err(problem) => {
                match *problem.kind {
                    PlanErrorKind::UnknownGroup { ref name, ref suggestion, .. }
                        if target.may_be_empty =>
                    {
                        warnings.extend(suggestion.as_ref().map(|suggestion| {
                            format!(
                                "the inventory has no group `{name}`: did you mean `{suggestion}`?"
                            )
                        }));
                    }
                    _ => problems.push(problem),
                }
                Vec::new()
            }
        };
        let lacks_members = scope.parameters.is_some_and(|p| p.awaits_members);
        let is_final =
            scope.view.is_some() || !(lacks_members || scope.awaits_probe(&target.hosts));
        if is_final && problems.is_empty() {
            problems.extend(check_count(&scope, target, &hosts));
        }
        values.insert(name.clone(), Value::Hosts(hosts));
    }
    warnings
}

fn check_count(scope: &EvalScope<'_>, target: &Target, hosts: &[HostName]) -> Option<SpannedError> {
    let name = &target.name.value;
    let found = hosts.len();
    if found == 0 {
        let empty =
            PlanErrorKind::EmptyTarget { name: name.clone(), by: selection(&target.hosts.value) };
        return (!target.may_be_empty).then(|| SpannedError::from(empty).at(target.hosts.span));
    }
    // Counts are about quorum, so a permanent learner may come on top.
    let voters = hosts.iter().filter(|host| {
        let member = scope.inventory.member_spec(host, "etcd", scope.connection);
        !member.is_ok_and(|member| member.is_learner)
    });
    let is_expected = |count: usize| target.counts.contains(&(count as u64));
    let allowed = target.counts.is_empty() || is_expected(found) || is_expected(voters.count());
    (!allowed).then(|| {
        SpannedError::from(PlanErrorKind::TargetCount {
            name: name.clone(),
            found,
            hosts: join_names(hosts),
            expected: join_alternatives(&target.counts),
        })
        .at(target.hosts.span)
    })
}

fn selection(hosts: &Expr) -> HostSelection {
    match hosts {
        Expr::Call(of, _) if of.value == "group" => HostSelection::Group,
        Expr::Call(of, _) if of.value == "furthest" => HostSelection::Data,
        Expr::Call(of, _) if needs_view(&of.value) => HostSelection::State,
        Expr::Binary(Op::Where, ..) => HostSelection::Condition,
        // The operator named no hosts, so the default applies.
        Expr::Binary(Op::Or, _, default) => selection(&default.value),
        _ => HostSelection::Name,
    }
}

pub(crate) fn join_names(hosts: &[HostName]) -> String {
    hosts.iter().map(HostName::as_str).collect::<Vec<_>>().join(", ")
}

fn join_alternatives(counts: &[u64]) -> String {
    match counts {
        [] => "any".to_owned(),
        [one] => one.to_string(),
        [all @ .., last] => {
            let all: Vec<String> = all.iter().map(u64::to_string).collect();
            format!("{} or {last}", all.join(", "))
        }
    }
}
