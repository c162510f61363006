//! Turns a condition of the runbook into a [`Term`]: fills in what the plan fixes, and leaves the rest
//! to be read at each check.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::Function;
use runbook_dsl::checked::given_name;
use runbook_dsl::condition::{BuiltInGuard, HOST, NamedGuard};
use runbook_dsl::expr::{Expr, Op, TextPart};
use runbook_dsl::span::Node;
use runbook_model::condition::{
    HostValue, NamedValue, NoValue, Operator, Output, Reading, Scalar, Term,
};
use runbook_model::guard::{Guard, Verdict, evaluate};
use runbook_model::host::HostName;
use runbook_model::secret::MASK;
use runbook_model::view::View;

use crate::budget::SharedValues;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, refuse};
use crate::eval::{EvalScope, eval, eval_hosts, eval_single, expression_error, operator};
use crate::freshness;
use crate::guards::{Resolved, resolve_built_in, value_text};
use crate::program::program;
use crate::targets::join_names;
use crate::value::Value;
use crate::{aggregates, key_values, member_state, tree};

/// How deeply terms can nest, so that a plan with them can be read back as JSON.
const MAX_DEPTH: usize = 30;

const SET_FOR_EACH_HOST: &str = "set the variable for each host, or give the parameter a default";

/// Builds the term of one condition.
#[derive(Clone, Copy, Default)]
pub(crate) struct TermBuilder<'a> {
    /// The hosts that the step works on at once.
    batch: &'a [HostName],
    /// The line has its own `else`, which replaces those of the guards in it.
    has_own_help: bool,
    /// The term goes into the plan, so it must not contain a secret.
    is_stored: bool,
    /// If the plan decides the condition: the view for its built-in guards.
    decided_on: Option<&'a View>,
    /// Only outputs are left open. Everything else gets its value from the plan.
    is_argument: bool,
    depth: usize,
}

impl<'a> TermBuilder<'a> {
    pub(crate) const fn new(batch: &'a [HostName], has_own_help: bool) -> Self {
        Self {
            batch,
            has_own_help,
            is_stored: true,
            decided_on: None,
            is_argument: false,
            depth: 0,
        }
    }

    /// The term of a value that a later run gets.
    pub(crate) fn argument(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Term> {
        let builder = Self { is_argument: true, ..Self::new(&[], false) };
        builder.term(scope, node)
    }

    /// The term of a value that is read during the run.
    pub(crate) fn value(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Term> {
        Self::new(&[], false).term(scope, node)
    }

    fn constant(self, scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Term> {
        self.fixed(scope, eval(scope, node)?, node)
    }

    /// The term for a value that comes from `node`.
    fn fixed(self, scope: &EvalScope<'_>, value: Value, node: &Node<Expr>) -> PlanResult<Term> {
        let value = match value {
            Value::Unknown(why) => return Ok(Term::Unknown { why }),
            value => to_scalar(&value),
        };
        if self.is_stored && matches!(&value, Scalar::Text(text) if is_secret(scope, text)) {
            let why = "this value contains a secret, and would be written into the plan".to_owned();
            let help = "compare secrets in a shell command, as in `succeeds(...)`".to_owned();
            return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(node.span));
        }
        let mut from = Vec::new();
        add_named_values(scope, node, &mut from);
        Ok(Term::Constant { value, from })
    }

    /// A condition without `on` is about the hosts of its step. Outside of steps, only inventory
    /// variables can differ from host to host, and the condition must hold for all of them.
    pub(crate) fn condition(self, scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Term> {
        if !uses_host(scope, node) {
            return self.term(scope, node);
        }
        let inner = self.nested(node)?;
        let term_on = |host: &HostName| scope.on_host(host, |scope| inner.term(scope, node));
        Ok(match (&node.value, scope.step_hosts) {
            // The guards next to a comparison are checked once, and not for each host.
            (Expr::Binary(Op::And, ..), _) => {
                let operands = operands(node, Op::And).into_iter();
                let terms = operands.map(|operand| inner.condition(scope, operand));
                let terms = terms.collect::<PlanResult<_>>()?;
                Term::And { terms }
            }
            (Expr::Named(guard), _) => {
                self.named(scope, guard, inner.condition(scope, &guard.condition)?)?
            }
            (_, Some(hosts)) => {
                let by_host = hosts.iter().map(|host| Ok((host.clone(), term_on(host)?)));
                let by_host: BTreeMap<_, _> = by_host.collect::<PlanResult<_>>()?;
                // If nothing can change, a later host refuses the run as surely as the first one.
                let is_certain = by_host.values().all(Term::is_constant);
                let next = if is_certain { hosts } else { self.batch }.to_vec();
                Term::NextHosts { by_host, next }
            }
            (_, None) => {
                let hosts = scope.parameters.into_iter().flat_map(|p| p.by_host.keys());
                let terms = hosts.map(term_on).collect::<PlanResult<_>>()?;
                Term::And { terms }
            }
        })
    }

    fn nested(self, node: &Node<Expr>) -> PlanResult<Self> {
        if self.depth == MAX_DEPTH {
            let why = format!("the condition nests more than {MAX_DEPTH} deep");
            let help =
                "split it into several conditions, or compute parts of it with `let`".to_owned();
            return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(node.span));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }

    fn term(self, scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Term> {
        if node.value.is_fixed() || (self.is_argument && !has_output(node)) {
            return self.constant(scope, node);
        }
        match (self.decided_on, scope.sharing(node)) {
            (Some(view), Some((shared, once))) => {
                shared.term(node, || self.decided(&once, node, view))
            }
            _ => self.open_term(scope, node),
        }
    }

    /// The value of a part, in place of its term.
    fn decided(self, scope: &EvalScope<'_>, node: &Node<Expr>, view: &View) -> PlanResult<Term> {
        let term = checked_for_freshness(scope, self.open_term(scope, node)?, node)?;
        Ok(match term.value(scope.observed.unwrap_or(view), view) {
            Ok(value) => Term::Constant { value, from: Vec::new() },
            Err(NoValue::Unknown(why) | NoValue::Unusable { why, .. }) => Term::Unknown { why },
        })
    }

    /// The term of a part that isn't fixed.
    fn open_term(self, scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Term> {
        if let Some(term) = reading(scope, node).map_err(|problem| problem.at(node.span))? {
            return Ok(term);
        }
        let inner = self.nested(node)?;
        if let Some(text) = node.value.as_converted_text() {
            return inner.term(scope, text);
        }
        let boxed = |node| inner.term(scope, node).map(Box::new);
        Ok(match &node.value {
            Expr::Name(unique) => output(scope, unique).map_err(|p| p.at(node.span))?,
            Expr::BuiltIn(guard) => self.built_in(scope, guard).map_err(|p| p.at(node.span))?,
            Expr::Named(guard) => self.named(scope, guard, inner.term(scope, &guard.condition)?)?,
            Expr::Not(of) => Term::Not { of: boxed(of)? },
            Expr::Binary(Op::On, condition, hosts) => {
                let terms = inner.for_each_host(scope, condition, hosts)?;
                Term::And { terms }
            }
            Expr::Binary(Op::Of, value, host) => {
                // With one term, `or` has its value.
                let terms = inner.for_each_host(scope, value, host)?;
                Term::Or { terms }
            }
            Expr::Binary(Op::In, value, list) => inner.one_of(scope, value, list)?,
            Expr::Binary(Op::NotIn, value, list) => {
                Term::Not { of: Box::new(inner.one_of(scope, value, list)?) }
            }
            Expr::Binary(op, left, right) => match operator(*op) {
                Some(operator) => {
                    Term::Binary { operator, left: boxed(left)?, right: boxed(right)? }
                }
                None => {
                    let operands = operands(node, *op).into_iter();
                    let terms = operands.map(|operand| inner.term(scope, operand));
                    let terms = terms.collect::<PlanResult<_>>()?;
                    if *op == Op::And { Term::And { terms } } else { Term::Or { terms } }
                }
            },
            Expr::Text(parts) => {
                let parts = parts.iter().map(|part| match part {
                    TextPart::Expr(value) => inner.term(scope, value),
                    TextPart::Literal(text) => {
                        Ok(Term::Constant { value: Scalar::Text(text.clone()), from: Vec::new() })
                    }
                });
                let parts = parts.collect::<PlanResult<_>>()?;
                Term::Text { parts }
            }
            Expr::Call(name, arguments) => match (Function::parse(&name.value), &arguments[..]) {
                (Some(Function::Number), [of]) => Term::Number { of: boxed(of)? },
                (Some(Function::WithUnit), [of]) => Term::WithUnit { of: boxed(of)? },
                (Some(Function::Lookup), [map, key]) => lookup(eval(scope, map)?, boxed(key)?),
                _ => inner.aggregate(scope, node)?,
            },
            _ => self.constant(scope, node)?,
        })
    }

    fn for_each_host(
        self,
        scope: &EvalScope<'_>,
        value: &Node<Expr>,
        hosts: &Node<Expr>,
    ) -> PlanResult<Vec<Term>> {
        // What holds for all candidates, or for none, says nothing about those that are selected.
        if scope.awaits_probe(hosts) {
            let why = "the hosts weren't probed yet".to_owned();
            return Ok(vec![Term::Unknown { why }]);
        }
        let names = eval_hosts(scope, hosts)?;
        refuse_unset_variable(scope, value, &names)?;
        let shared = SharedValues::default();
        let scope = scope.repeated_for(&names, hosts.span, &shared)?;
        let term_on = |host| scope.on_host(host, |scope| self.term(scope, value));
        names.iter().map(term_on).collect()
    }

    /// A call of `count`, `max` or `min` that reads its values again at each check.
    fn aggregate(self, scope: &EvalScope<'_>, call: &Node<Expr>) -> PlanResult<Term> {
        let binding = match &call.value {
            Expr::Call(_, arguments) if call.value.calls(Function::Count.as_str()) => {
                arguments.first().and_then(|hosts| hosts.value.as_binding())
            }
            other => other.as_binding(),
        };
        let Some((value, hosts)) = binding else {
            return self.constant(scope, call);
        };

        let terms = self.for_each_host(scope, value, hosts)?;
        Ok(if call.value.calls(Function::Max.as_str()) {
            Term::Max { terms }
        } else if call.value.calls(Function::Min.as_str()) {
            Term::Min { terms }
        } else {
            Term::Count { terms }
        })
    }

    /// `VALUE in LIST`, as a comparison with each item.
    fn one_of(
        self,
        scope: &EvalScope<'_>,
        value: &Node<Expr>,
        list: &Node<Expr>,
    ) -> PlanResult<Term> {
        let items = match aggregates::items(scope, list)? {
            Value::List(items) => items.to_vec(),
            single => vec![single],
        };
        let value = self.term(scope, value)?;
        let comparisons = items.into_iter().map(|item| {
            Ok(Term::Binary {
                operator: Operator::Eq,
                left: Box::new(value.clone()),
                right: Box::new(self.fixed(scope, item, list)?),
            })
        });
        let mut terms = comparisons.collect::<PlanResult<Vec<_>>>()?;
        if terms.is_empty() {
            // An `or` without terms would be unset.
            terms.push(self.fixed(scope, Value::Bool(false), list)?);
        }
        Ok(Term::Or { terms })
    }

    fn built_in(self, scope: &EvalScope<'_>, guard: &BuiltInGuard) -> PlanResult<Term> {
        Ok(match resolve_built_in(scope, guard, self.batch)? {
            Resolved::Decided { verdict, text } => Term::Decided { text, verdict },
            Resolved::Known { guard, text } => Term::BuiltIn { text, guard: Box::new(guard) },
        })
    }

    fn named(self, scope: &EvalScope<'_>, guard: &NamedGuard, condition: Term) -> PlanResult<Term> {
        let help = match &guard.otherwise {
            Some(text) if !self.has_own_help => eval(scope, text)?.text(),
            _ => None,
        };
        Ok(Term::Named { text: named_text(scope, guard), help, condition: Box::new(condition) })
    }
}

pub(crate) fn has_output(node: &Node<Expr>) -> bool {
    let mut parts = node.parts();
    parts.any(|part| matches!(&part.value, Expr::Name(name) if given_name(name).is_some()))
}

/// The term for the output with this unique name.
fn output(scope: &EvalScope<'_>, unique: &str) -> PlanResult<Term> {
    let name = given_name(unique).unwrap_or(unique).to_owned();
    let giver = scope.givers.and_then(|givers| givers.get(unique));
    match giver.map(|(step, hosts)| (*step, hosts.as_slice())) {
        Some((step, [host])) => {
            let host = host.clone();
            let output = Output { name, step, host };
            Ok(Term::Output { output })
        }
        Some((_, [_, _, ..])) => refuse(
            format!(
                "`{name}` has a value on each host of the step that gives it, and a later run needs one"
            ),
            "let a single host give it, as in `on first(members)`",
        ),
        Some((_, [])) | None => {
            Ok(Term::Unknown { why: format!("the step that gives `{name}` is skipped") })
        }
    }
}

/// As in the runbook, with the values of the arguments that have one.
pub(crate) fn named_text(scope: &EvalScope<'_>, guard: &NamedGuard) -> String {
    let argument = |node: &Node<Expr>| match eval(scope, node) {
        Ok(Value::Hosts(_) | Value::Unknown(_)) | Err(_) => scope.source_text(node.span),
        Ok(_) if !node.value.is_fixed() => scope.source_text(node.span),
        Ok(Value::Text(text)) if is_secret(scope, &text) => scope.source_text(node.span),
        Ok(value) => value_text(&value),
    };
    let arguments: Vec<_> = guard.arguments.iter().map(argument).collect();
    format!("{}({})", guard.name, arguments.join(", "))
}

/// `a`, `b` and `c` of `a and b and c`.
fn operands(mut node: &Node<Expr>, op: Op) -> Vec<&Node<Expr>> {
    let mut all = Vec::new();
    while let Expr::Binary(own, left, right) = &node.value
        && *own == op
    {
        all.push(&**right);
        node = left;
    }
    all.push(node);
    all.reverse();
    all
}

/// A mode or a list can only be compared with its like, and so can its text.
fn to_scalar(value: &Value) -> Scalar {
    value.scalar().unwrap_or_else(|| Scalar::Text(value_text(value)))
}

fn lookup(map: Value, key: Box<Term>) -> Term {
    let entries = match map {
        Value::Map(entries) => entries,
        Value::Unknown(why) => return Term::Unknown { why },
        _ => Default::default(),
    };
    let entries = entries.iter();
    let entries = entries.map(|(name, value)| (name.clone(), to_scalar(value)));
    Term::Lookup { entries: entries.collect(), key }
}

pub(crate) fn is_secret(scope: &EvalScope<'_>, text: &str) -> bool {
    scope.view.is_some_and(|view| view.secrets.are_in(text))
}

/// The parameters, lets and fields in an expression, for the text of a verdict.
fn add_named_values(scope: &EvalScope<'_>, node: &Node<Expr>, all: &mut Vec<NamedValue>) {
    let name = match &node.value {
        Expr::Name(name) => name.clone(),
        // A size that is always changing would make every saved plan stale.
        Expr::Field(..) if !node.value.is_fixed() => return,
        Expr::Field(..) | Expr::Binary(Op::Of, ..) => scope.source_text(node.span),
        call if call.is_fixed() && is_aggregate(call) => scope.source_text(node.span),
        hosts if hosts.as_binding().is_some() || hosts.calls(Function::Group.as_str()) => return,
        other => {
            for child in other.children() {
                add_named_values(scope, child, all);
            }
            return;
        }
    };
    let value = match &eval(scope, node).ok().and_then(|value| value.scalar()) {
        Some(Scalar::Text(text)) if is_secret(scope, text) => MASK.to_owned(),
        Some(value) => value.to_string(),
        None => return,
    };
    let host = if uses_host(scope, node) { scope.host.cloned() } else { None };
    all.push(NamedValue { host, name, value });
}

/// Whether this calls `count`, `max` or `min`.
pub(crate) fn is_aggregate(expr: &Expr) -> bool {
    let functions = [Function::Count, Function::Max, Function::Min];
    functions.iter().any(|function| expr.calls(function.as_str()))
}

/// The term for an expression that reads from the cluster or a host. None for any other expression.
/// What it reads, such as the name of a key, is fixed.
pub(crate) fn reading(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Option<Term>> {
    let of_host = |host: Option<HostName>, value| {
        let host = host.ok_or_else(|| expression_error("this needs a host"))?;
        PlanResult::Ok(Reading::OfHost { host, value })
    };
    // The one argument of a call, or the host before a field.
    let text = |node: &Node<Expr>| {
        PlanResult::Ok(match eval_single(scope, node)? {
            Value::Unknown(why) => Err(Some(Term::Unknown { why })),
            value => Ok(value.text().unwrap_or_default()),
        })
    };
    let own = scope.host.cloned();
    let reading = match &node.value {
        Expr::Call(name, arguments) => match (Function::parse(&name.value), arguments.first()) {
            (Some(Function::Key), Some(key)) => match text(key)? {
                Ok(key) => Reading::Key(key_values::name(&key)?),
                Err(unknown) => return Ok(unknown),
            },
            (Some(Function::Setting), Some(name)) => match text(name)? {
                Ok(name) => of_host(own, HostValue::Setting(member_state::flag(&name)?))?,
                Err(unknown) => return Ok(unknown),
            },
            (Some(Function::Output), Some(written)) => {
                of_host(own, HostValue::Output(program(scope, written)?))?
            }
            _ => return Ok(None),
        },
        Expr::Field(of, field) => {
            let value = |owner| HostValue::from_field(&format!("{owner}.{}", field.value));
            let Some(value) = value("member").or_else(|| value("host")) else {
                return Ok(None);
            };
            if is_current_host(&of.value) {
                of_host(own, value)?
            } else {
                match text(of)? {
                    Ok(host) => of_host(Some(HostName::new(host)), value)?,
                    Err(unknown) => return Ok(unknown),
                }
            }
        }
        _ => return Ok(None),
    };
    Ok(Some(Term::Read { reading }))
}

/// Whether this is `host` or `member` before a field.
fn is_current_host(owner: &Expr) -> bool {
    matches!(owner, Expr::Name(name) if name == "host" || name == "member")
}

/// Whether an expression is about a host that it doesn't name itself.
pub(crate) fn uses_host(scope: &EvalScope<'_>, node: &Node<Expr>) -> bool {
    if let Some((_, hosts)) = node.value.as_binding() {
        return uses_host(scope, hosts);
    }
    let is_own = |part: &Node<Expr>| {
        let Expr::Name(name) = &part.value else {
            return false;
        };
        let mut of_hosts = scope.parameters.into_iter().flat_map(|p| p.by_host.values());
        of_hosts.any(|values| values.contains_key(name))
            || scope.lets.iter().any(|l| l.per_host && l.name.value == *name)
    };
    match &node.value {
        Expr::Name(_) => tree::parts_for_current_host(scope.lets, node).into_iter().any(is_own),
        Expr::Field(of, _) if is_current_host(&of.value) => true,
        // The program of `succeeds` is about the guard's own hosts.
        Expr::BuiltIn(guard) => {
            let mut arguments = guard.arguments.iter();
            arguments.any(|(name, value)| *name != "program" && uses_host(scope, value))
        }
        Expr::Call(name, arguments) => match Function::parse(&name.value) {
            Some(Function::Setting | Function::Output) => true,
            Some(Function::Group) => false,
            _ => name.value == HOST || arguments.iter().any(|value| uses_host(scope, value)),
        },
        other => other.children().iter().any(|part| uses_host(scope, part)),
    }
}

/// If only the replicas set `role=replica`, the primary gets that value too, and would be chosen.
/// Returns such a variable of a condition, and which hosts lack it.
pub(crate) fn unset_variable<'n>(
    scope: &EvalScope<'n>,
    condition: &'n Node<Expr>,
    hosts: &[HostName],
) -> Option<(&'n Node<Expr>, String)> {
    let parts = tree::parts_for_current_host(scope.lets, condition);
    parts.into_iter().find_map(|part| {
        let Expr::Name(name) = &part.value else {
            return None;
        };
        let unset = scope.parameters?.unset_on.get(name)?.iter();
        let unset: Vec<_> = unset.filter(|host| hosts.contains(host)).cloned().collect();
        let why = format!("`{name}` isn't set for {}", join_names(&unset));
        (!unset.is_empty()).then_some((part, why))
    })
}

pub(crate) fn refuse_unset_variable(
    scope: &EvalScope<'_>,
    condition: &Node<Expr>,
    hosts: &[HostName],
) -> PlanResult<()> {
    let Some((name, why)) = unset_variable(scope, condition, hosts) else {
        return Ok(());
    };
    let help = SET_FOR_EACH_HOST.to_owned();
    Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(name.span))
}

/// The verdict for the scope's host. Values are those that were observed, and built-in guards are
/// about `view`, which may be a prediction.
pub(crate) fn verdict_on_host(
    scope: &EvalScope<'_>,
    condition: &Node<Expr>,
    view: &View,
) -> PlanResult<Verdict> {
    let batch: Vec<_> = scope.host.into_iter().cloned().collect();
    let builder =
        TermBuilder { is_stored: false, decided_on: Some(view), ..TermBuilder::new(&batch, true) };
    let term = checked_for_freshness(scope, builder.term(scope, condition)?, condition)?;
    Ok(term.verdict(scope.observed.unwrap_or(view), &|guard| evaluate(guard, view)))
}

fn checked_for_freshness(scope: &EvalScope<'_>, term: Term, node: &Node<Expr>) -> PlanResult<Term> {
    if scope.outdated.is_some_and(|outdated| !outdated.is_empty()) {
        let condition = term.clone();
        freshness::check_condition(scope, &Guard::Condition { condition }, node)?;
    }
    Ok(term)
}

/// A comparison as a value.
pub(crate) fn truth(
    scope: &EvalScope<'_>,
    comparison: &Node<Expr>,
    view: &View,
) -> PlanResult<Value> {
    Ok(match verdict_on_host(scope, comparison, view)? {
        Verdict::Holds { .. } => Value::Bool(true),
        Verdict::Violated { .. } => Value::Bool(false),
        Verdict::Unknown { why, .. } => Value::Unknown(why),
    })
}

/// `HOSTS where CONDITION`. Until the hosts are probed, it keeps every host that may be selected.
pub(crate) fn select(
    scope: &EvalScope<'_>,
    hosts: &Node<Expr>,
    condition: &Node<Expr>,
) -> PlanResult<Vec<HostName>> {
    let place = hosts.span;
    let mut hosts = eval_hosts(scope, hosts)?;
    let shared = SharedValues::default();
    let scope = &scope.repeated_for(&hosts, place, &shared)?;
    let Some(view) = scope.view else {
        // Without the hosts' variables, a parameter would seem to have its default everywhere.
        if scope.parameters.is_some() {
            let nothing_known = View::default();
            let builder =
                TermBuilder { decided_on: Some(&nothing_known), ..TermBuilder::default() };
            let is_false = |scope: &EvalScope<'_>| {
                let term = builder.term(scope, condition);
                let nothing = |_: &_| Verdict::unknown("the hosts weren't probed yet");
                term.is_ok_and(|term| {
                    matches!(term.verdict(&nothing_known, &nothing), Verdict::Violated { .. })
                })
            };
            hosts.retain(|host| !scope.on_host(host, is_false));
        }
        return Ok(hosts);
    };

    refuse_unset_variable(scope, condition, &hosts)?;
    let mut selected = Vec::new();
    for host in hosts {
        match scope.on_host(&host, |scope| verdict_on_host(scope, condition, view))? {
            Verdict::Holds { .. } => selected.push(host),
            Verdict::Violated { .. } => {}
            Verdict::Unknown { why, help } => {
                let help = help.unwrap_or_else(|| {
                    "repair the cluster first; to leave such hosts out, begin the condition with `reachable and` or `member.role != \"unreachable\" and`".to_owned()
                });
                let host = host.to_string();
                let unknown =
                    PlanErrorKind::UnknownSelection { selector: "where", host, why, help };
                return Err(SpannedError::from(unknown).at(condition.span));
            }
        }
    }
    Ok(selected)
}
