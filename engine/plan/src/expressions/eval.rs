//! Evaluates expressions of the runbook.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::{Function, HostFact};
use runbook_dsl::checked::{CheckedRunbook, Conversion, Let, SourceText, Target, given_name};
use runbook_dsl::condition::{HOST, MEMBERS, PLANNED};
use runbook_dsl::expr::{Expr, Op, TextPart};
use runbook_dsl::span::{Node, Span};
use runbook_inventory::{Inventory, Overrides};
use runbook_model::condition::{Operator, and, or};
use runbook_model::guard::listed_member;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::EMBEDDED;
use runbook_model::view::View;

use crate::budget::{Budget, LargeTexts, Nesting, SharedValues};
use crate::error::{PlanErrorKind, PlanResult, SpannedError, closest_match, quoted, refuse};
use crate::freshness;
use crate::outdated::Outdated;
use crate::parameter_values::Parameters;
use crate::program::Givers;
use crate::request::{Files, Request};
use crate::secret::Secret;
use crate::value::Value;
use crate::version_path::{newer_minors, version_path};
use crate::{aggregates, conditions, host_values, hosts, key_values, member, member_state, select};

/// What the names in an expression refer to.
#[derive(Clone, Copy)]
pub(crate) struct EvalScope<'a> {
    /// Parameters, lets and targets.
    pub(crate) values: &'a BTreeMap<String, Value>,
    /// For the parameters that differ from host to host, once they are known.
    pub(crate) parameters: Option<&'a Parameters>,
    pub(crate) runbook: &'a CheckedRunbook,
    pub(crate) sources: &'a [SourceText],
    /// After a step's `when`: the result of each `changed`, by the span of its title.
    pub(crate) changed_steps: Option<&'a BTreeMap<Span, bool>>,
    /// The hosts of the step whose guards are evaluated.
    pub(crate) step_hosts: Option<&'a [HostName]>,
    /// In a `then run` line: the steps that give outputs.
    pub(crate) givers: Option<&'a Givers>,
    pub(crate) run: &'a str,
    /// The cluster's name; empty if not known yet.
    pub(crate) cluster: &'a str,
    /// The runbook's targets, with the expressions that choose them.
    pub(crate) targets: &'a [Target],
    /// Those that differ from host to host aren't in `values`: they are evaluated when used.
    pub(crate) lets: &'a [Let],
    pub(crate) inventory: &'a Inventory,
    /// The inventory's group of the runbook's members.
    pub(crate) member_group: &'a str,
    /// Connection options of the command line.
    pub(crate) connection: &'a Overrides,
    /// Files on this machine.
    pub(crate) files: &'a dyn Files,
    /// The observed or predicted state; none before hosts are probed.
    pub(crate) view: Option<&'a View>,
    /// The observed state, if `view` may be a prediction.
    pub(crate) observed: Option<&'a View>,
    /// What the lines above may have changed; none if no value has to be current.
    pub(crate) outdated: Option<&'a Outdated>,
    /// The hosts within `--limit`, once they are known.
    pub(crate) limit: Option<&'a BTreeSet<HostName>>,
    /// Whether `best` prefers the hosts within the limit.
    pub(crate) is_best_limited: bool,
    /// The current host.
    pub(crate) host: Option<&'a HostName>,
    pub(crate) member: Option<&'a MemberSpec>,
    /// None gives each expression a budget of its own.
    pub(crate) budget: Option<&'a Budget>,
    /// None unless the values go into a plan.
    pub(crate) large_texts: Option<&'a LargeTexts>,
    pub(crate) nesting: Nesting,
    /// None unless an expression is being evaluated for several hosts.
    pub(crate) shared: Option<&'a SharedValues>,
}

impl<'a> EvalScope<'a> {
    /// The scope before hosts are probed, outside any host's context.
    pub(crate) fn new(
        request: &Request<'a>,
        member_group: &'a str,
        values: &'a BTreeMap<String, Value>,
    ) -> Self {
        Self {
            values,
            parameters: None,
            runbook: request.checked,
            sources: request.checked.sources(),
            changed_steps: None,
            step_hosts: None,
            givers: None,
            run: request.run,
            cluster: "",
            targets: request.checked.targets(),
            lets: request.checked.lets(),
            inventory: request.inventory,
            member_group,
            connection: request.connection,
            files: request.files,
            view: None,
            observed: None,
            outdated: None,
            limit: None,
            is_best_limited: false,
            host: None,
            member: None,
            budget: None,
            large_texts: None,
            nesting: Nesting::default(),
            shared: None,
        }
    }

    /// The parameters that have a value of their own on the current host.
    pub(crate) fn host_parameters(&self) -> Option<&'a BTreeMap<String, Value>> {
        self.parameters?.by_host.get(self.host?)
    }

    /// The value of a parameter, a target or a let, unless it still has to be evaluated.
    pub(crate) fn stored_value(&self, name: &str) -> Option<&'a Value> {
        let of_host = self.host_parameters().and_then(|own| own.get(name));
        of_host.or_else(|| self.values.get(name))
    }

    /// Evaluates something with `host` and `member` bound to a host.
    pub(crate) fn on_host<T>(
        &self,
        host: &HostName,
        evaluate: impl FnOnce(&EvalScope<'_>) -> T,
    ) -> T {
        // What needs the member reports that there is none.
        let member = member_on(self, host).ok().flatten();
        evaluate(&EvalScope {
            host: Some(host),
            member: member.as_ref(),
            // A budget keeps the values of one host's lets.
            budget: None,
            ..*self
        })
    }

    /// The scope of a part that is evaluated for each of these hosts, which are written at `place`.
    /// Unless an outer part already has a store for the values that they share, `shared` becomes it.
    pub(crate) fn repeated_for(
        &self,
        hosts: &[HostName],
        place: Span,
        shared: &'a SharedValues,
    ) -> PlanResult<Self> {
        let nesting = self.nesting.deeper(hosts.len()).map_err(|problem| problem.at(place))?;
        Ok(Self { nesting, shared: self.shared.or(Some(shared)), ..*self })
    }

    /// If a part goes through hosts of its own, and is the same for each of the hosts around it, returns
    /// where its value is kept, and the scope in which it is evaluated once.
    pub(crate) fn sharing(&self, node: &Node<Expr>) -> Option<(&'a SharedValues, Self)> {
        let shared = self.shared?;
        let has_hosts = conditions::is_aggregate(&node.value)
            || matches!(node.value, Expr::Binary(Op::Where | Op::On, ..));
        if !has_hosts || conditions::uses_host(self, node) {
            return None;
        }
        let nesting = Nesting::default();
        Some((shared, Self { nesting, ..*self }))
    }

    /// Whether these hosts are only candidates, because the hosts weren't probed yet.
    pub(crate) fn awaits_probe(&self, hosts: &Node<Expr>) -> bool {
        self.view.is_none() && depends_on_view(self.targets, &hosts.value)
    }

    /// The text at a place in the runbook.
    pub(crate) fn source_text(&self, span: Span) -> String {
        let source = self.sources.get(span.source);
        let text = source.and_then(|source| source.text.get(span.bytes()));
        text.unwrap_or_default().trim().to_owned()
    }
}

pub(crate) fn expression_error(why: impl Into<String>) -> SpannedError {
    PlanErrorKind::Expression { why: why.into() }.into()
}

pub(crate) fn eval(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Value> {
    let Some(budget) = scope.budget else {
        let budget = Budget::default();
        let value = eval(&EvalScope { budget: Some(&budget), ..*scope }, node)?;
        if let (Some(large), Value::Text(text)) = (scope.large_texts, &value) {
            large.add(text).map_err(|problem| problem.at(node.span))?;
        }
        return Ok(value);
    };
    freshness::check_expression(scope, node)?;
    let value = budget.step(|| match (scope.view, scope.sharing(node)) {
        (Some(view), _) if compares_role(&node.value) => conditions::truth(scope, node, view),
        (_, Some((shared, once))) => shared.value(node, || eval_expr(&once, &node.value, budget)),
        (_, None) => eval_expr(scope, &node.value, budget),
    });
    value.map_err(|problem| problem.at(node.span))
}

/// Whether this compares a member's role. A condition knows when that is unknown.
fn compares_role(expr: &Expr) -> bool {
    let is_role =
        |side: &Node<Expr>| matches!(&side.value, Expr::Field(_, field) if field.value == "role");
    match expr {
        Expr::Not(inner) => compares_role(&inner.value),
        Expr::Binary(Op::Eq | Op::Ne | Op::In | Op::NotIn, left, right) => {
            is_role(left) || is_role(right)
        }
        _ => false,
    }
}

fn eval_expr(scope: &EvalScope<'_>, expr: &Expr, budget: &Budget) -> PlanResult<Value> {
    match expr {
        Expr::Bool(b) => Ok(Value::Bool(*b)),
        Expr::Int(n) => Ok(Value::Int(*n)),
        Expr::Mode(bits) => Ok(Value::Mode(*bits)),
        Expr::Bytes(n) => Ok(Value::Bytes(*n)),
        Expr::Duration(ms) => Ok(Value::Duration(*ms)),
        Expr::Text(parts) => eval_text(scope, parts),
        Expr::List(items) => {
            items.iter().map(|item| eval(scope, item)).collect::<PlanResult<_>>().map(Value::List)
        }
        Expr::Name(name) => eval_name(scope, name, budget),
        Expr::Field(base, field) => eval_field(scope, base, &field.value),
        Expr::Call(name, _) if name.value == MEMBERS => {
            cluster_members(scope, name.span).map(Value::Hosts)
        }
        Expr::Call(name, arguments) => eval_call(scope, &name.value, arguments),
        Expr::Binary(Op::Where, hosts, condition) => {
            conditions::select(scope, hosts, condition).map(Value::Hosts)
        }
        Expr::Binary(Op::Of, name, host) => host_variable(scope, name, host),
        Expr::Binary(op @ (Op::In | Op::NotIn), value, list) => {
            Ok(match aggregates::contains(scope, value, list)? {
                Value::Bool(is_in) => Value::Bool(is_in == (*op == Op::In)),
                unknown => unknown,
            })
        }
        Expr::BuiltIn(guard) if expr.is_fixed() && guard.arguments.contains_key("value") => {
            // With `chosen`, the author asks for the value from the plan.
            let scope = EvalScope { outdated: None, ..*scope };
            eval(&scope, &guard.arguments["value"])
        }
        // The checker only allows these in conditions, which `conditions.rs` takes apart.
        Expr::BuiltIn(_) | Expr::Named(_) | Expr::Binary(Op::On, ..) => {
            Err(expression_error("a guard has no value here"))
        }
        Expr::Binary(op, left, right) => eval_binary(scope, *op, left, right),
        Expr::Not(inner) => match eval(scope, inner)? {
            Value::Bool(b) => Ok(Value::Bool(!b)),
            unknown @ Value::Unknown(_) => Ok(unknown),
            other => {
                Err(expression_error(format!("`not` needs a bool, but this is {}", other.kind())))
            }
        },
    }
}

fn eval_name(scope: &EvalScope<'_>, name: &str, budget: &Budget) -> PlanResult<Value> {
    if let Some(binding) = host_values::host_let(scope, name) {
        return budget.host_let(name, || host_values::eval_let(scope, binding));
    }
    if let Some(value) = scope.stored_value(name) {
        return Ok(value.clone());
    }
    // Targets and the arguments of `run` lines are evaluated before the lets.
    if let Some(binding) = scope.lets.iter().find(|l| l.name.value == name) {
        return eval(scope, &binding.value);
    }
    if let Some(output) = given_name(name) {
        return Ok(Value::Unknown(format!("`{output}` is only known during the run")));
    }
    Ok(match name {
        "cluster" if scope.cluster.is_empty() => Value::Unknown("the cluster's name".to_owned()),
        "cluster" => Value::Text(scope.cluster.to_owned()),
        // The checker has renamed the value of a loop that isn't unrolled yet. It is no keyword.
        renamed if renamed.contains(['#', '\'']) => {
            Value::Unknown("the loop's values aren't known yet".to_owned())
        }
        // The checker has ensured that this is a keyword, such as `etcd` or `data-dir`.
        word => Value::Text(word.to_owned()),
    })
}

/// Bytes of a text with values in it.
const TEXT_LIMIT: usize = 16 << 20;

fn eval_text(scope: &EvalScope<'_>, parts: &[TextPart]) -> PlanResult<Value> {
    let mut out = String::new();
    for part in parts {
        match part {
            TextPart::Literal(literal) => out.push_str(literal),
            TextPart::Expr(node) => match eval(scope, node)? {
                unknown @ Value::Unknown(_) => return Ok(unknown),
                Value::Secret(Secret { name, .. }) => {
                    let error = PlanErrorKind::SecretShown { name, into: "a text of the plan" };
                    return Err(SpannedError::from(error).at(node.span));
                }
                value => match value.text() {
                    Some(text) if out.len() + text.len() > TEXT_LIMIT => {
                        return Err(
                            expression_error("this text is longer than 16 MiB").at(node.span)
                        );
                    }
                    Some(text) => out.push_str(&text),
                    None => {
                        return Err(expression_error(
                            "this has no value: it is an optional parameter that isn't set",
                        )
                        .at(node.span));
                    }
                },
            },
        }
    }
    Ok(Value::Text(out))
}

fn eval_field(scope: &EvalScope<'_>, base: &Node<Expr>, name: &str) -> PlanResult<Value> {
    // These fields take precedence, even if a parameter is called `run`, `member` or `host`: the
    // checker rejects all others.
    if let Expr::Name(owner) = &base.value {
        match owner.as_str() {
            "run" if name == "id" => return Ok(Value::Text(scope.run.to_owned())),
            "member" => return member_field(scope, name),
            "host" => return host_field(scope, name),
            _ => {}
        }
    }
    match eval_single(scope, base)? {
        Value::Snapshot(path) => Ok(snapshot_field(scope, &path, name)),
        // Only the name of a host has fields.
        Value::Text(host) => field_of_host(scope, &HostName::new(host), name),
        unknown @ Value::Unknown(_) => Ok(unknown),
        other => Err(expression_error(format!("{} has no field `{name}`", other.kind()))),
    }
}

/// Like [`eval`], but hosts become the name of the only one.
pub(crate) fn eval_single(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Value> {
    let hosts = match eval(scope, node)? {
        Value::Hosts(hosts) => hosts,
        single => return Ok(single),
    };
    let written = scope.source_text(node.span);
    match hosts.as_slice() {
        _ if scope.awaits_probe(node) => Ok(Value::not_probed()),
        [host] => Ok(Value::Text(host.to_string())),
        [] => Ok(Value::Unknown(format!("`{written}` has no host"))),
        all => refuse(
            format!("`{written}` is {} hosts, but this needs one", all.len()),
            format!("choose one with `first({written})`"),
        ),
    }
}

/// `HOST.NAME`.
fn host_variable(scope: &EvalScope<'_>, name: &Node<Expr>, host: &Node<Expr>) -> PlanResult<Value> {
    let host = match eval_single(scope, host)? {
        Value::Text(host) => HostName::new(host),
        unknown => return Ok(unknown),
    };
    if host.is_hostless() {
        return Ok(Value::Unknown(format!("the member {host} has no host, and so no variables")));
    }
    conditions::refuse_unset_variable(scope, name, std::slice::from_ref(&host))?;
    Ok(match scope.on_host(&host, |scope| eval(scope, name))? {
        Value::Unknown(why) => Value::Unknown(format!("on `{host}`, {why}")),
        known => known,
    })
}

/// Whether a host's field of this name belongs to its member. The other two are the host's own.
pub(crate) fn is_of_member(field: &str) -> bool {
    !matches!(field, "name" | "address")
        && runbook_dsl::check::type_of_member_field(field).is_some()
}

fn field_of_host(scope: &EvalScope<'_>, host: &HostName, name: &str) -> PlanResult<Value> {
    if let Some(member) = host.hostless_name() {
        return Ok(if matches!(name, "name" | member::MEMBER_NAME) {
            Value::Text(member.to_owned())
        } else {
            Value::Unknown(format!("the member {host} has no host, so only its name is known"))
        });
    }
    let scope = EvalScope { host: Some(host), ..*scope };
    if !is_of_member(name) {
        return host_field(&scope, name);
    }
    let member = member_on(&scope, host)?;
    member_field(&EvalScope { member: member.as_ref(), ..scope }, name)
}

/// Until the hosts are probed, only the inventory describes members.
pub(crate) fn member_on(scope: &EvalScope<'_>, host: &HostName) -> PlanResult<Option<MemberSpec>> {
    if let Some(member) = scope.view.and_then(|view| view.specs.get(host)) {
        return Ok(Some(member.clone()));
    }
    if host.is_here() {
        return Ok(None);
    }
    let found = scope.inventory.member_spec(host, scope.member_group, scope.connection);
    found.map(Some).map_err(|errors| hosts::to_problems(errors).remove(0))
}

fn member_field(scope: &EvalScope<'_>, name: &str) -> PlanResult<Value> {
    let Some(spec) = scope.member else {
        return Err(expression_error(match scope.host {
            Some(host) => format!("`{host}` has no etcd member here"),
            None => "`member` can only be used in a step, for its host".to_owned(),
        }));
    };
    let facts = scope.view.and_then(|v| v.facts(&spec.host));
    if let ("config", Some(facts)) = (name, facts) {
        member::check_config_is_read(spec, facts)?;
    }
    if name == member::MEMBER_NAME {
        return Ok(Value::Text(spec.name.clone()));
    }
    if let Some(value) = member_state::field(scope, spec, name) {
        return Ok(value);
    }
    match member::fields(spec, facts).remove(name) {
        Some(json) => Value::from_member_field(&json)
            .ok_or_else(|| expression_error(format!("`member.{name}` has no text form"))),
        None => Err(expression_error(format!("a member has no field `{name}`"))),
    }
}

fn host_field(scope: &EvalScope<'_>, name: &str) -> PlanResult<Value> {
    let Some(host) = scope.host else {
        return Err(expression_error("`host` can only be used in a step"));
    };
    if let Some(fact) = HostFact::parse(name) {
        return Ok(host_values::eval_fact(scope, fact));
    }
    match name {
        "address" => hosts::address(scope.inventory, scope.connection, host).map(Value::Text),
        _ => Ok(Value::Text(host.to_string())),
    }
}

fn snapshot_field(scope: &EvalScope<'_>, path: &str, name: &str) -> Value {
    let Some(found) = scope.view.and_then(|v| v.snapshots.get(path)) else {
        return Value::Unknown(format!("`{path}` was not read yet"));
    };
    match name {
        "size" => Value::Bytes(found.size),
        "sha256" => Value::Text(found.sha256.clone()),
        _ if !found.refused.is_empty() => {
            Value::Unknown(format!("`{path}` isn't a valid snapshot"))
        }
        "revision" => Value::Int(found.current_revision()),
        "hash" => Value::Text(format!("{:08x}", found.hash)),
        _ => Value::Int(i64::try_from(found.total_keys).unwrap_or(i64::MAX)),
    }
}

fn eval_call(scope: &EvalScope<'_>, name: &str, arguments: &[Node<Expr>]) -> PlanResult<Value> {
    match (name, arguments) {
        (runbook_dsl::checked::HERE, _) => return Ok(Value::Hosts(vec![HostName::here()])),
        (HOST, _) => {
            return Ok(scope.host.map_or(Value::Unset, |host| Value::Text(host.to_string())));
        }
        (PLANNED, [value]) => return eval(scope, value),
        _ => {}
    }
    if let (Some(conversion), [value, more @ ..]) = (Conversion::parse(name), arguments) {
        return crate::conversions::convert(scope, conversion, value, more);
    }
    if name == Function::VersionPath.as_str() {
        return version_path(scope, arguments);
    }
    match (Function::parse(name), arguments) {
        (Some(Function::Lookup), [values, key]) => return lookup(scope, values, key),
        (Some(Function::NewerMinors), [members, versions]) => {
            return newer_minors(scope, members, versions);
        }
        (Some(Function::Count), [values]) => return aggregates::count(scope, values),
        (Some(Function::Max), [hosts, value]) => {
            return aggregates::max_or_min(scope, Ordering::Greater, hosts, value);
        }
        (Some(Function::Min), [hosts, value]) => {
            return aggregates::max_or_min(scope, Ordering::Less, hosts, value);
        }
        _ => {}
    }
    let Some(first) = arguments.first() else {
        return Err(expression_error(format!("`{name}` needs an argument")));
    };
    let value = match &first.value {
        // A group may have the same name as a target.
        Expr::Name(word) if name == "group" => Value::Text(word.clone()),
        _ => eval(scope, first)?,
    };
    match (name, value) {
        ("snapshot.inspect", Value::Text(path)) => Ok(Value::Snapshot(path)),
        ("key", Value::Text(key)) => key_values::read(scope, &key),
        ("setting", Value::Text(flag)) => member_state::setting(scope, &flag),
        ("with-unit", size @ (Value::Bytes(_) | Value::Int(_))) => {
            let text = size.scalar().and_then(|size| size.with_unit());
            text.map(Value::from).ok_or_else(|| expression_error("`with-unit` needs a size"))
        }
        ("key" | "setting" | "snapshot.inspect" | "with-unit", unknown @ Value::Unknown(_)) => {
            Ok(unknown)
        }
        ("number", value) => to_number(value),
        ("client-urls", hosts) => client_urls(scope, hosts),
        ("group", Value::Text(group)) => hosts::in_group(scope.inventory, &group).map(Value::Hosts),
        ("hosts", Value::Text(pattern)) => {
            hosts::matching(scope.inventory, &pattern).map(Value::Hosts)
        }
        // Any of these hosts may turn out to be the first, so all must be probed.
        ("first", hosts @ Value::Hosts(_)) if scope.awaits_probe(first) => Ok(hosts),
        (function, Value::Hosts(hosts)) => select_hosts(scope, function, hosts),
        (function, names @ (Value::Text(_) | Value::List(_))) if select::is_selector(function) => {
            let hosts = to_hosts(scope, names)?;
            select_hosts(scope, function, hosts)
        }
        (_, other) => Err(expression_error(format!("`{name}` cannot take {}", other.kind()))),
    }
    .map_err(|p| p.at(first.span))
}

/// What a guard at `place` means if it omits its members: their group, without those that an earlier
/// step has removed, and with any other member that the runbook works on.
fn cluster_members(scope: &EvalScope<'_>, place: Span) -> PlanResult<Vec<HostName>> {
    let mut members = hosts::in_group(scope.inventory, scope.member_group)?;
    // The steps of a shipped runbook work on the group, whatever its caller does.
    let source = scope.sources.get(place.source);
    let is_shipped = source.is_some_and(|source| source.name.starts_with(EMBEDDED));
    let (Some(view), false) = (scope.view, is_shipped) else {
        return Ok(members);
    };

    let is_unlisted = |host: &HostName, view: &View| {
        view.cluster.membership().is_some() && listed_member(host, view).is_none()
    };
    if let Some(observed) = scope.observed {
        members.retain(|host| listed_member(host, observed).is_none() || !is_unlisted(host, view));
    }
    for host in view.specs.keys() {
        if !members.contains(host) && !is_unlisted(host, view) {
            members.push(host.clone());
        }
    }
    Ok(members)
}

/// A runbook can only look into a map. Loops also use this for the secrets in a list, by their index.
fn lookup(scope: &EvalScope<'_>, values: &Node<Expr>, key: &Node<Expr>) -> PlanResult<Value> {
    // A loop looks into the same list or map in each round, so that isn't copied.
    let stored = match &values.value {
        Expr::Name(name) => scope.stored_value(name),
        _ => None,
    };
    let all = match stored {
        Some(all @ (Value::List(_) | Value::Map(_))) => Cow::Borrowed(all),
        _ => Cow::Owned(eval(scope, values)?),
    };
    let (found, why) = match (&*all, &eval(scope, key)?) {
        (unknown @ Value::Unknown(_), _) | (_, unknown @ Value::Unknown(_)) => {
            return Ok(unknown.clone());
        }
        (Value::List(items), Value::Int(at)) => {
            (usize::try_from(*at).ok().and_then(|at| items.get(at).cloned()), None)
        }
        (Value::Map(entries), Value::Text(name)) => {
            let near = || closest_match(name, entries.keys().map(String::as_str));
            let found = entries.get(name).cloned();
            let why = found.is_none().then(|| (quoted(name), near()));
            (found, why)
        }
        _ => (None, None),
    };
    found.ok_or_else(|| {
        let Some((name, near)) = why else {
            return expression_error("this has no such value");
        };
        let map = match &values.value {
            Expr::Name(map) => format!("`{map}`"),
            _ => "the map".to_owned(),
        };
        let help = near.map_or_else(
            || format!("add it where {map} is set"),
            |near| format!("did you mean {}?", quoted(&near)),
        );
        PlanErrorKind::Verb { why: format!("{map} has no value for {name}"), help }.into()
    })
}

pub(crate) fn to_number(value: Value) -> PlanResult<Value> {
    let Value::Text(text) = &value else {
        return Ok(value);
    };
    value.scalar().and_then(|text| text.to_number()).map(Value::from).ok_or_else(|| PlanErrorKind::Verb {
why: format!("{} isn't a whole number", quoted(text)),
help: "`number` takes digits without a unit or a fraction; in a test, write `given program \"TEXT\" prints \"1\"`".to_owned(),
}.into())
}

fn client_urls(scope: &EvalScope<'_>, hosts: Value) -> PlanResult<Value> {
    let Some(view) = scope.view else {
        return declared_urls(scope, hosts);
    };
    let url = |host: &HostName| {
        view.specs
            .get(host)
            .map(MemberSpec::client_url)
            .ok_or_else(|| expression_error(format!("`{host}` has no etcd member here")))
    };
    let urls = to_hosts(scope, hosts)?.iter().map(url).collect::<PlanResult<Vec<_>>>()?;
    Ok(Value::Text(urls.join(",")))
}

/// Until the hosts are probed, only the inventory says where members are.
fn declared_urls(scope: &EvalScope<'_>, hosts: Value) -> PlanResult<Value> {
    let group = scope.inventory.resolve_group("etcd");
    let hosts = to_hosts(scope, hosts)?;
    let specs = hosts
        .iter()
        .filter_map(|host| scope.inventory.member_spec(host, group, scope.connection).ok());
    Ok(Value::Text(Vec::from_iter(specs.map(|spec| spec.client_url())).join(",")))
}

fn select_hosts(
    scope: &EvalScope<'_>,
    function: &str,
    mut hosts: Vec<HostName>,
) -> PlanResult<Value> {
    if let Some((limit, view)) = scope.limit.zip(scope.view) {
        // Any member with the cluster's data can do the work of `best`.
        let is_fit = |host: &HostName| {
            limit.contains(host)
                && view.cluster.status(host).is_some_and(|status| !status.is_learner)
                && !view.cluster.is_in_minority(host)
        };
        let is_best = function == "best" && scope.is_best_limited;
        if function == "limited" || is_best && hosts.iter().any(is_fit) {
            hosts.retain(|host| limit.contains(host));
        }
    }
    if let Some(view) = scope.view.filter(|_| function == select::LOST) {
        return select::lost(view).map(Value::Hosts);
    }
    let mut chosen = Vec::new();
    if function == select::API_SERVERS {
        chosen = scope.inventory.hosts_of("apiserver").unwrap_or_default();
        let groups = select::CONTROL_PLANE_GROUPS.map(|name| scope.inventory.hosts_of(name));
        for host in groups.into_iter().flatten().flatten() {
            let is_new = !hosts.contains(&host) && !chosen.contains(&host);
            if is_new && select::may_have_api_server(&host, scope.view) {
                chosen.push(host);
            }
        }
    }
    let mut selected = select::select(function, hosts, scope.view)
        .ok_or_else(|| expression_error(format!("there is no function `{function}`")))?;
    selected.retain(|host| !chosen.contains(host));
    chosen.extend(selected);
    Ok(Value::Hosts(chosen))
}

/// Converts hosts, a host name or a list of names.
pub(crate) fn to_hosts(scope: &EvalScope<'_>, value: Value) -> PlanResult<Vec<HostName>> {
    match value {
        Value::Hosts(hosts) => Ok(hosts),
        // There is nothing to probe for a member without a host.
        Value::Text(name) if HostName::new(&name).is_hostless() => {
            Ok(if scope.view.is_some() { vec![HostName::new(name)] } else { Vec::new() })
        }
        Value::Text(name) => hosts::find(scope.inventory, &name).map(|h| vec![h]),
        Value::List(items) => {
            let mut out: Vec<HostName> = Vec::new();
            for item in items.iter() {
                for host in to_hosts(scope, item.clone())? {
                    if !out.contains(&host) {
                        out.push(host);
                    }
                }
            }
            Ok(out)
        }
        Value::Unset => Ok(Vec::new()),
        other => Err(expression_error(format!("this must be hosts, but it is {}", other.kind()))),
    }
}

/// Evaluates an expression that must name hosts.
pub(crate) fn eval_hosts(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Vec<HostName>> {
    eval(scope, node).and_then(|value| to_hosts(scope, value)).map_err(|p| p.at(node.span))
}

fn eval_binary(
    scope: &EvalScope<'_>,
    op: Op,
    left: &Node<Expr>,
    right: &Node<Expr>,
) -> PlanResult<Value> {
    if matches!(op, Op::Union | Op::Except) {
        return eval_set(scope, op, left, right);
    }
    let a = eval(scope, left)?;
    let truth = |value: &Value| match value {
        Value::Bool(value) => Some(*value),
        _ => None,
    };
    let b = match (op, &a) {
        // The fallback of a value that may be unset.
        (Op::Or, Value::Unset) => return eval(scope, right),
        (Op::Or, Value::Unknown(_)) => eval(scope, right).unwrap_or_else(|_| a.clone()),
        (Op::Or, set) if truth(set).is_none() => return Ok(a),
        _ => eval(scope, right)?,
    };
    let decided = match op {
        Op::And => and(truth(&a), truth(&b)),
        Op::Or => or(truth(&a), truth(&b)),
        _ => None,
    };
    if let Some(value) = decided {
        return Ok(Value::Bool(value));
    }
    match (a, b) {
        (unknown @ Value::Unknown(_), _) | (_, unknown @ Value::Unknown(_)) => Ok(unknown),
        (Value::Secret(Secret { name, .. }), _) | (_, Value::Secret(Secret { name, .. })) => {
            Err(PlanErrorKind::SecretShown { name, into: "an expression" }.into())
        }
        (a, b) => match (operator(op), a.scalar(), b.scalar()) {
            (Some(operator), Some(a), Some(b)) => {
                let result = operator.apply(&a, &b).map(Value::from);
                result.map_err(|error| expression_error(error.to_string()))
            }
            _ if matches!(op, Op::Eq | Op::Ne) => Ok(Value::Bool((a == b) == (op == Op::Eq))),
            _ => Err(expression_error(format!(
                "{} and {} can't be combined here",
                a.kind(),
                b.kind()
            ))),
        },
    }
}

/// None for the operators of conditions and of hosts.
pub(crate) const fn operator(op: Op) -> Option<Operator> {
    Some(match op {
        Op::Add => Operator::Add,
        Op::Sub => Operator::Sub,
        Op::Mul => Operator::Mul,
        Op::Div => Operator::Div,
        Op::Eq => Operator::Eq,
        Op::Ne => Operator::Ne,
        Op::Lt => Operator::Lt,
        Op::Le => Operator::Le,
        Op::Gt => Operator::Gt,
        Op::Ge => Operator::Ge,
        Op::And
        | Op::Or
        | Op::Union
        | Op::Except
        | Op::Where
        | Op::On
        | Op::In
        | Op::NotIn
        | Op::Of => return None,
    })
}

fn eval_set(
    scope: &EvalScope<'_>,
    op: Op,
    left: &Node<Expr>,
    right: &Node<Expr>,
) -> PlanResult<Value> {
    let mut all = eval_hosts(scope, left)?;
    // Before hosts are probed, the leader and the failed members are unknown. Any host that may
    // remain must be probed.
    if op == Op::Except && scope.awaits_probe(right) {
        return Ok(Value::Hosts(all));
    }
    let others = eval_hosts(scope, right)?;
    match op {
        Op::Except => all.retain(|h| !others.contains(h)),
        _ => {
            for host in others {
                if !all.contains(&host) {
                    all.push(host);
                }
            }
        }
    }
    Ok(Value::Hosts(all))
}

/// Whether an expression selects hosts by the observed state.
pub(crate) fn depends_on_view(targets: &[Target], expr: &Expr) -> bool {
    let mut open = vec![expr];
    let mut seen = BTreeSet::new();
    while let Some(expr) = open.pop() {
        match expr {
            Expr::Name(name) if seen.insert(name) => {
                let target = targets.iter().find(|t| t.name.value == *name);
                open.extend(target.map(|t| &t.hosts.value));
            }
            // A group may have the same name as a target.
            Expr::Call(name, _) if name.value == "group" => {}
            Expr::Call(name, _) if select::needs_view(&name.value) => return true,
            Expr::Binary(Op::Where, ..) => return true,
            Expr::Call(_, arguments) => open.extend(arguments.iter().map(|a| &a.value)),
            Expr::Binary(_, left, right) => open.extend([&left.value, &right.value]),
            _ => {}
        }
    }
    false
}
