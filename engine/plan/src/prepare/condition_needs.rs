//! What must be observed for conditions that are more than one built-in guard, and for
//! values that are read from several hosts.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::Function;
use runbook_dsl::checked::GuardUse;
use runbook_dsl::expr::{Expr, Op};
use runbook_dsl::span::Node;
use runbook_model::condition::Term;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::{Needs, View};

use super::{PreparedRequest, scope_before_probe};
use crate::budget::SharedValues;
use crate::conditions::{reading, uses_host};
use crate::eval::{EvalScope, eval_hosts};
use crate::guards::{lone_built_in, needs_of_built_in};
use crate::{host_values, walk};

/// With a view, also what depends on values that were read. Errors are reported during planning.
pub(super) fn condition_needs(prepared: &PreparedRequest<'_>, view: Option<&View>) -> Needs {
    let runbook = &prepared.runbook;
    let before_probe = scope_before_probe(prepared, &prepared.cluster);
    let scope = EvalScope { view, ..before_probe };
    let members = prepared.members().iter();
    let mut collector = Collector {
        specs: members.map(|spec| (spec.host.clone(), spec.clone())).collect(),
        needs: Needs::default(),
        seen_lets: BTreeSet::new(),
        seen_parts: BTreeSet::new(),
    };

    // A loop's list is gone once the loop is unrolled.
    for part in walk::parts(prepared.request.checked).into_iter().chain(walk::parts(runbook)) {
        if part.value.as_binding().is_some() && !matches!(part.value, Expr::Binary(Op::On, ..)) {
            collector.add(&scope, part, true);
        }
    }

    let checked_now = walk::preconditions(runbook);
    let is_now = |used: &GuardUse| checked_now.iter().any(|other| std::ptr::eq(*other, used));
    let is_condition = |used: &&GuardUse| lone_built_in(used).is_none();
    for used in walk::guards(runbook).into_iter().filter(is_condition) {
        collector.add(&scope, &used.condition, is_now(used));
    }
    for step in walk::all_steps(runbook) {
        let when = step.when.iter().filter(is_condition).map(|used| (used, true));
        let others = step.requires.iter().chain(&step.ensures).filter(is_condition);
        for (used, is_now) in when.chain(others.map(|used| (used, is_now(used)))) {
            let hosts = eval_hosts(&before_probe, &step.on).unwrap_or_default();
            for host in hosts.iter().filter(|host| prepared.is_allowed(host)) {
                scope.on_host(host, |scope| collector.add(scope, &used.condition, is_now));
            }
        }
    }
    // The control node is only asked to run shell commands.
    let hosts = &mut collector.needs.hosts;
    hosts.retain(|host, request| !host.is_here() || !request.programs.is_empty());
    collector.needs
}

struct Collector {
    specs: BTreeMap<HostName, MemberSpec>,
    needs: Needs,
    seen_lets: BTreeSet<(Option<HostName>, String)>,
    /// The addresses of the parts with hosts of their own, each with `is_now`.
    seen_parts: BTreeSet<(*const Node<Expr>, bool)>,
}

impl Collector {
    /// Unless the plan checks the condition (`is_now`), only its fixed parts are read for the plan.
    fn add(&mut self, scope: &EvalScope<'_>, node: &Node<Expr>, is_now: bool) {
        let is_now = is_now || node.value.is_fixed();
        if let Some((condition, hosts)) = node.value.as_binding() {
            let is_same_everywhere = !uses_host(scope, node);
            let address = std::ptr::from_ref(node);
            if is_same_everywhere && !self.seen_parts.insert((address, is_now)) {
                return;
            }
            self.add(scope, hosts, true);
            let names = eval_hosts(scope, hosts).unwrap_or_default();
            let shared = SharedValues::default();
            let outer = scope.sharing(node).map_or(*scope, |(_, once)| once);
            let Ok(scope) = outer.repeated_for(&names, hosts.span, &shared) else {
                return;
            };
            for host in names {
                scope.on_host(&host, |scope| self.add(scope, condition, is_now));
            }
            return;
        }

        let mut own = Needs::default();
        let mut has_fixed_arguments = true;
        match (&node.value, reading(scope, node)) {
            (Expr::BuiltIn(guard), _) => {
                own = needs_of_built_in(scope, guard, &self.specs).unwrap_or_default();
            }
            (Expr::Name(name), _) => {
                if let Some(binding) = host_values::host_let(scope, name)
                    && self.seen_lets.insert((scope.host.cloned(), name.clone()))
                {
                    self.add(scope, &binding.value, true);
                }
            }
            (_, Ok(Some(Term::Read { reading }))) => own = reading.needs(&self.specs),
            // Its text has a value that isn't known yet, but its host is.
            (output, _) if output.calls(Function::Output.as_str()) => {
                let host = scope.host.map(|host| (host.clone(), Default::default()));
                own.hosts.extend(host);
            }
            _ => has_fixed_arguments = false,
        }
        if is_now {
            self.needs.merge(own);
        } else {
            // The run connects to these hosts later.
            for host in own.hosts.into_keys() {
                self.needs.hosts.entry(host).or_default();
            }
        }
        for child in node.value.children() {
            self.add(scope, child, is_now || has_fixed_arguments);
        }
    }
}
