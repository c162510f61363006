//! Finds the member that `member.etcdctl` reaches: the one on the command's own host.

use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::next_settings;
use runbook_model::program::etcdctl::variables;
use runbook_model::view::View;

use crate::error::{PlanResult, refuse};
use crate::eval::{EvalScope, eval_single, member_on};
use crate::hosts;
use crate::value::Value;

/// The variables that connect etcdctl. `owner` is `member`, or a host such as a loop's value.
pub(super) fn connection(
    scope: &EvalScope<'_>,
    owner: &Node<Expr>,
) -> PlanResult<Vec<(String, String)>> {
    let Some(host) = scope.host.filter(|host| !host.is_here()) else {
        return refuse(
            "`.etcdctl` only works on a member's host, and this command runs on the control node",
            "run the command on a member, such as `first(members)`",
        );
    };
    let is_own = owner.value == Expr::Name("member".to_owned());
    if !is_own
        && let Value::Text(other) = eval_single(scope, owner)?
        && other != host.as_str()
    {
        return refuse(
            format!("this is the etcdctl of `{other}`, but the command runs on `{host}`"),
            "run the command on that host, and write `member.etcdctl`",
        );
    }
    let spec = member_of(scope, host)?;
    Ok(variables(&as_it_serves(spec, scope.view)))
}

fn member_of(scope: &EvalScope<'_>, host: &HostName) -> PlanResult<MemberSpec> {
    let group = scope.member_group;
    let members = hosts::in_group(scope.inventory, group).unwrap_or_default();
    match member_on(scope, host)? {
        Some(spec) if members.contains(host) => Ok(spec),
        _ => refuse(
            format!("`{host}` has no member for `member.etcdctl` to reach"),
            format!("run the command on a host of the group `{group}`"),
        ),
    }
}

/// A run that moves a member, or turns its TLS on, describes it as it will be afterward.
fn as_it_serves(spec: MemberSpec, view: Option<&View>) -> MemberSpec {
    let spec = spec.before_move().unwrap_or(spec);
    let facts = view.and_then(|view| view.facts(&spec.host));
    let has_tls = || facts.is_some_and(|facts| next_settings(facts, &spec).is_on("cert-file"));
    if spec.switches_to_tls && !has_tls() { spec.before_tls() } else { spec }
}
