//! The functions `version-path` and `newer-minors`: the versions that a change of versions goes through.

use std::collections::BTreeSet;

use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_etcd::releases;
use runbook_etcd::version::Version;
use runbook_model::host::Install;

use crate::archives;
use crate::error::{PlanErrorKind, PlanResult};
use crate::etcd_packages;
use crate::eval::{EvalScope, eval, eval_hosts};
use crate::value::Value;

/// Evaluates `version-path(members, version)`.
pub(crate) fn version_path(scope: &EvalScope<'_>, arguments: &[Node<Expr>]) -> PlanResult<Value> {
    let [members, version] = arguments else {
        let why = "`version-path` needs members and a version".to_owned();
        return Err(PlanErrorKind::Expression { why }.into());
    };
    let members = eval_hosts(scope, members)?;
    let wanted = eval(scope, version)?;
    if let Some(text) = wanted.text().filter(|text| Version::parse(text).is_none()) {
        return Ok(Value::Unknown(format!(
            "`{text}` isn't a full version; give all three numbers, as in 3.6.5"
        )));
    }
    let (Some(view), Some(to)) = (scope.view, wanted.text().as_deref().and_then(Version::parse))
    else {
        return Ok(Value::Unknown("the members' versions".to_owned()));
    };
    let serving = view.cluster.serving();
    let running: BTreeSet<_> = serving
        .filter(|(host, _)| members.contains(host))
        .filter_map(|(_, status)| Version::parse(&status.version))
        .collect();
    let specs = members.iter().filter_map(|host| view.specs.get(host));
    let at_hand = specs.filter_map(|spec| match spec.install {
        Install::Present => None,
        Install::Package { .. } => {
            let versions = etcd_packages::offered(view.facts(&spec.host)?)?.iter();
            Some(versions.filter_map(|v| Version::parse(v)).collect())
        }
        Install::Archive { ref path, .. } => {
            let arch = view.facts(&spec.host).map_or("", |facts| &facts.arch);
            Some(archives::versions(scope.files, path, arch))
        }
    });
    // All members must get the same version.
    let at_hand = at_hand.reduce(|mut common, own| {
        common.retain(|version| own.contains(version));
        common
    });
    let path = match (running.first(), running.last()) {
        (Some(oldest), Some(newest)) => {
            releases::path(*oldest, *newest, to, &at_hand.unwrap_or_default())
        }
        // Guards refuse a cluster that doesn't answer.
        _ => vec![to],
    };
    let path = path.iter().map(|version| Value::Text(version.to_string()));
    Ok(Value::List(path.collect()))
}

/// Evaluates `newer-minors(members, versions)`. Members that don't answer are left to the guards.
pub(crate) fn newer_minors(
    scope: &EvalScope<'_>,
    members: &Node<Expr>,
    versions: &Node<Expr>,
) -> PlanResult<Value> {
    let members = eval_hosts(scope, members)?;
    let mut versions = match eval(scope, versions)? {
        unknown @ Value::Unknown(_) => return Ok(unknown),
        Value::List(versions) => versions.to_vec(),
        single => vec![single],
    };
    let Some(view) = scope.view else {
        return Ok(Value::Unknown("the members' versions".to_owned()));
    };

    let serving = view.cluster.serving();
    let oldest = serving
        .filter(|(host, _)| members.contains(host))
        .filter_map(|(_, status)| Version::parse(&status.version))
        .min();
    versions.retain(|version| {
        let version = version.text().as_deref().and_then(Version::parse);
        version.zip(oldest).is_some_and(|(version, oldest)| version.series() > oldest.series())
    });
    Ok(Value::List(versions.into()))
}
