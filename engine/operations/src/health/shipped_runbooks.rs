//! Which shipped runbooks would work on a cluster now.

use std::collections::BTreeMap;

use runbook_model::guard::Guard;
use runbook_model::version::Version;
use runbook_model::view::View;
use runbook_plan::{PlanError, PlanErrorKind, controls_members, sets_members_up};

use crate::context::{Context, Failure, threads};
use crate::inputs::inventories;
use crate::inputs::library::{EMBEDDED, RUNBOOKS};
use crate::inputs::request::{ClusterRequest, RunbookRequest};
use crate::inputs::runbooks::read_with_hooks;
use crate::plan::attempts::plan_dry_run;

/// Plans that are made at the same time. Each opens up to three sessions on a host, and sshd
/// allows 10 by default.
const AT_ONCE: usize = 2;

/// Whether a runbook would start now.
pub enum Readiness {
    Now,
    OnceQuorumIsLost,
    /// It wasn't planned, because only the operator has values for these parameters.
    NeedsParameters(Vec<String>),
    Refused(String),
}

/// Plans every shipped runbook. Changes nothing.
pub fn plan_all(
    cluster: &ClusterRequest,
    view: &View,
    context: &Context,
) -> Result<BTreeMap<&'static str, Readiness>, Failure> {
    let written = inventories::read(&cluster.inventory, context)?;
    // A new inventory names hosts after their members, and the view after their addresses.
    let member =
        view.specs.iter().next().map(|(host, spec)| match written.hosts().contains(host) {
            true => host.as_str(),
            false => spec.name.as_str(),
        });
    let all = threads::map(AT_ONCE, RUNBOOKS, |runbook| {
        let name = runbook.name.trim_end_matches(".etcdrb");
        let mut request = cluster.with_runbook(format!("{EMBEDDED}{}", runbook.name));
        request.inventory.variables.extra.extend(example(name, view, member));
        (name, plan_one(&request, view, context))
    });
    Ok(all.into_iter().collect())
}

fn plan_one(request: &RunbookRequest, view: &View, context: &Context) -> Readiness {
    let distribution = view.specs.keys().find_map(|host| view.installation(host)?.distribution());
    if let Some(distribution) = distribution
        && read_with_hooks(request, context).is_ok_and(|runbook| controls_members(&runbook))
    {
        return Readiness::Refused(format!("etcd belongs to {}", distribution.name()));
    }
    let plan = match plan_dry_run(request, context) {
        Ok(planned) => planned.plan,
        Err(failure) => {
            if let Some(names) = missing_parameters(&failure) {
                return Readiness::NeedsParameters(names);
            }
            let message = failure.reports.first().map(ToString::to_string);
            return Readiness::Refused(message.unwrap_or_default());
        }
    };
    // With nothing to do, no guard refuses. But it couldn't make the changes that it is for.
    let has_containers = view.specs.values().any(|spec| spec.container.is_some());
    if has_containers
        && !plan.has_changes()
        && read_with_hooks(request, context).is_ok_and(|runbook| sets_members_up(&runbook))
    {
        return Readiness::Refused("it would change a container's definition".to_owned());
    }
    let refusing = plan.requires.iter().filter(|guard| guard.refuses());
    match refusing.collect::<Vec<_>>()[..] {
        _ if plan.converged.is_some() => Readiness::Now,
        [] => Readiness::Now,
        [guard] if matches!(guard.guard, Guard::QuorumLost { .. }) => Readiness::OnceQuorumIsLost,
        [guard, ..] => Readiness::Refused(guard.verdict.headline().to_owned()),
    }
}

/// None if planning has failed for any other reason.
fn missing_parameters(failure: &Failure) -> Option<Vec<String>> {
    let names =
        failure.reports.iter().map(|report| match report.downcast_ref::<PlanError>()?.kind() {
            PlanErrorKind::MissingParameter { name, .. } => Some(name.clone()),
            _ => None,
        });
    let names: Vec<_> = names.collect::<Option<_>>()?;
    (!names.is_empty()).then_some(names)
}

/// The parameter that a runbook requires, with a value that fits this cluster.
fn example(runbook: &str, view: &View, member: Option<&str>) -> Option<String> {
    let versions = view.cluster.serving();
    let versions = versions.filter_map(|(_, status)| Version::parse(&status.version));
    let mut version = versions.min()?;
    match runbook {
        "replace" | "scale-down" => Some(format!("member={}", member?)),
        "downgrade" => Some(format!("version={version}")),
        "upgrade" => {
            version.patch += 1;
            Some(format!("version={version}"))
        }
        _ => None,
    }
}
