//! Inlines the runbooks that `run` lines name. The outermost runbook adopts their parameters, targets
//! and lets, under other names where it has to.

use std::collections::BTreeSet;

use super::checker::Checker;
use super::procedures::TypedParameter;
use super::program::cycle_path;
use super::scope::{Scope, SymbolKind};
use super::substitution::{Bindings, Substitution};
use crate::ast;
use crate::catalogue::Type;
use crate::checked::{
    BlockKind, CalledRunbook, CheckedRunbook, Conversion, Item, Let, OnFailure, Parameter, Target,
};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// `run` lines in all files together, each as often as it is reached.
pub(super) const MAX_RUNS: usize = 32;

#[derive(Clone, Debug, Default)]
pub(super) struct Composition {
    /// The outermost runbook's own names, and those that it has adopted.
    pub names: BTreeSet<String>,
    /// The files whose `run` lines are being inlined, the outermost first.
    callers: Vec<usize>,
    pub count: usize,
    /// The adopted names that depend on a loop, as expressions of the loops' values.
    pub expanded: Bindings,
    /// How many of the current loops belong to the callers of the current runbook.
    outer_loops: usize,
    /// The `on failure` of each runbook that is run.
    policies: Vec<OnFailure>,
}

/// A `run` line whose runbook is being checked.
struct RunCall<'r> {
    runbook: &'r ast::Runbook,
    line: &'r ast::Run,
    /// The names that the line's arguments can use.
    caller: &'r mut Scope,
    /// See [`CalledRunbook::names`].
    names: BTreeSet<String>,
    /// The names of the caller's loops around the line.
    loops: Vec<String>,
    /// See [`CalledRunbook::loop_values`].
    loop_values: Vec<(String, Node<Expr>)>,
}

/// How an argument that isn't a constant reaches the called runbook.
enum Passed {
    /// A backup that is one of the caller's parameters.
    Parameter,
    /// Any other backup, or a revision. It stays a parameter, because only those are looked up in the
    /// backup store, and kept in saved plans.
    Stored,
    Hosts,
    Value,
}

impl Checker<'_> {
    pub(super) fn check_run(
        &mut self,
        line: &ast::Run,
        span: Span,
        root: &mut CheckedRunbook,
    ) -> Option<Item> {
        self.composition.callers.push(self.current_file);
        let known = self.composition.names.clone();
        let item = self.inline_run(line, span, root);
        let adopted = self.composition.names.difference(&known);
        root.called_names.extend(adopted.cloned());
        root.iteration_names = self.composition.expanded.keys().cloned().collect();
        self.composition.callers.pop();
        self.inlining.incomplete |= item.is_none();
        Some(self.only_when(line.when.as_ref(), item?, span))
    }

    fn inline_run(
        &mut self,
        line: &ast::Run,
        span: Span,
        root: &mut CheckedRunbook,
    ) -> Option<Item> {
        let program = self.program;
        let mut runs = program.files[self.current_file].runs.iter();
        let file = runs.find(|run| run.span == line.path.span)?.file;
        if let Some(problem) = self.obstacle(file, line.path.span) {
            self.report(problem);
            return None;
        }
        let runbook = program.runbook(file)?;
        self.composition.count += 1;
        self.names
            .uses
            .push(super::NameUse { span: line.path.span, declaration: runbook.name.span });
        self.check_argument_names(line, &runbook.name.value, &parameter_names(runbook));

        let mut scope = Scope::new(runbook);
        scope.bindings = Some(Bindings::new());
        let mut outer = self.enter_file(file, scope);
        let of_callers = self.procedure_requires.len();
        let outer_policies = std::mem::take(&mut self.composition.policies);
        let outer_loops =
            std::mem::replace(&mut self.composition.outer_loops, self.loop_names.len());
        let mut call = RunCall {
            runbook,
            line,
            caller: &mut outer.1,
            names: BTreeSet::new(),
            loops: self.loop_names[outer_loops..].to_vec(),
            loop_values: Vec::new(),
        };
        let mut inner = self.check_run_lines(&mut call, root);
        let RunCall { names, loop_values, .. } = call;
        self.composition.outer_loops = outer_loops;
        self.inherit_on_failure(runbook, &mut inner);
        self.substitute(|names| {
            names.guards(&mut inner.requires);
            names.guards(&mut inner.done_when);
            names.items(&mut inner.body);
            inner.failure_steps.iter_mut().for_each(|step| names.step(step));
        });
        self.leave_file(outer);
        self.check_failure_steps_of_call(&inner.failure_steps, line.path.span);

        let first_require = root.requires.len();
        root.requires.append(&mut inner.requires);
        root.requires.extend(self.procedure_requires.drain(of_callers..));
        root.failure_steps.append(&mut inner.failure_steps);
        self.composition.policies = outer_policies;
        self.composition.policies.push(inner.on_failure);
        let mut expanded = self.composition.expanded.clone();
        expanded.retain(|name, _| names.contains(name));
        let kind = BlockKind::Runbook(CalledRunbook {
            name: inner.name,
            path: crate::parse::plain(&line.path).unwrap_or_default(),
            done_when: inner.done_when,
            requires: first_require..root.requires.len(),
            names,
            loop_values,
            expanded,
        });
        Some(Item::Block { kind, items: inner.body, span })
    }

    /// Why a file can't be run from here.
    fn obstacle(&self, file: usize, span: Span) -> Option<Diagnostic> {
        let callers = &self.composition.callers;
        let name = &self.sources[file].name;
        if let Some(at) = callers.iter().position(|caller| *caller == file) {
            let path = cycle_path(callers[at + 1..].iter().map(|f| &self.sources[*f].name));
            return Some(Diagnostic::new(Code::ImportCycle, format!("`{name}` runs itself{path}"), span)
                .label("would never end")
                .help("remove this line; for the shipped runbook of the same name, write `run \"embedded:NAME.etcdrb\"`"));
        }
        if self.composition.count == MAX_RUNS {
            return Some(
                Diagnostic::new(
                    Code::TooManyItems,
                    format!("more than {MAX_RUNS} runbooks are run"),
                    span,
                )
                .label("one too many")
                .help("split the work into several runs"),
            );
        }
        let lines = self.program.runbook(file).map(|runbook| &runbook.block.lines);
        let mut lines = lines.into_iter().flatten();
        if let Some(then) = lines.find(|line| matches!(line.value, ast::Item::Then(_))) {
            let message = format!("`{name}` takes several runs, so it can't be part of this one");
            return Some(
                Diagnostic::new(Code::Misplaced, message, span)
                    .label("has `then run`")
                    .with_label(then.span, "starts another run")
                    .help("write `then run` instead of `run`, at the end of the runbook"),
            );
        }
        let is_library =
            self.program.runbook(file).is_none() && !self.program.files[file].incomplete;
        is_library.then(|| library_error(name, span))
    }

    /// `known` are the parameters of `runbook`.
    pub(super) fn check_argument_names(&mut self, line: &ast::Run, runbook: &str, known: &[&str]) {
        for (at, (name, _)) in line.arguments.iter().enumerate() {
            let same = line.arguments[..=at].iter().filter(|(other, _)| other == name);
            self.check_single(&format!("`{}`", name.value), same.map(|(name, _)| name.span));
            if !known.contains(&name.value.as_str()) {
                let message = format!("`{runbook}` has no parameter `{}`", name.value);
                let help = match known.is_empty() {
                    true => "remove the `with`".to_owned(),
                    false => format!("its parameters are {}", known.join(", ")),
                };
                self.report(
                    Diagnostic::new(Code::ExtraArgument, message, name.span)
                        .label("unknown parameter")
                        .help(help)
                        .suggest(&name.value, known.iter().copied()),
                );
            }
        }
    }

    /// Adds the runbook's declarations to `root`, and returns the rest of it.
    fn check_run_lines(
        &mut self,
        call: &mut RunCall<'_>,
        root: &mut CheckedRunbook,
    ) -> CheckedRunbook {
        let runbook = call.runbook;
        let mut inner = Self::empty_runbook(&runbook.name.value);
        self.check_header(runbook, &mut inner);
        for line in &runbook.block.lines {
            self.check_runbook_line(line, &mut inner, Some(root));
            if let Some(parameter) = inner.parameters.pop() {
                let name = parameter.name.clone();
                let value = self.value_of_parameter(parameter, call, root);
                self.inlining.incomplete |= value.is_none();
                self.bind(&name, value.unwrap_or(Expr::Name(name.value.clone())));
            }
            if let Some(mut target) = inner.targets.pop() {
                self.substitute(|names| names.expr(&mut target.hosts));
                let adopted = self.adopt_called_target(target.clone(), call, root);
                self.bind(&target.name, Expr::Name(adopted));
            }
            if let Some(mut binding) = inner.lets.pop() {
                self.substitute(|names| names.expr(&mut binding.value));
                let adopted = self.adopt_let(binding.clone(), call, root);
                self.bind(&binding.name, Expr::Name(adopted));
            }
        }
        inner
    }

    /// What stands for a parameter in the outermost runbook: a name, or an expression without text.
    fn value_of_parameter(
        &mut self,
        mut parameter: Parameter,
        call: &mut RunCall<'_>,
        root: &mut CheckedRunbook,
    ) -> Option<Expr> {
        let owner = &call.runbook.name.value;
        if let Type::RevisionOf(backup) = parameter.ty.item()
            && let Some(Expr::Name(adopted)) = self.scope.argument(backup).map(|name| &name.value)
        {
            parameter.ty = Type::Optional(Box::new(Type::RevisionOf(adopted.clone())));
        }
        let argument = call.line.arguments.iter().find(|(name, _)| *name == parameter.name);
        let Some((label, value)) = argument else {
            return Some(Expr::Name(self.adopt_parameter(owner, parameter, root)));
        };
        self.names.uses.push(super::NameUse { span: label.span, declaration: parameter.name.span });
        if is_constant(value, &parameter.ty, call.caller) {
            self.check_constant(&parameter.ty, value);
            (parameter.default, parameter.variable) = (Some(value.clone()), None);
            return Some(Expr::Name(self.adopt_parameter(owner, parameter, root)));
        }
        std::mem::swap(&mut self.scope, call.caller);
        let passed = self.check_run_argument(&parameter, value);
        std::mem::swap(&mut self.scope, call.caller);
        let (mut value, kind) = passed?;
        self.pass_loop_values(&mut value, &call.loops, &mut call.loop_values);

        let depends_on_loop = self.expand(&value).is_some();
        match kind {
            Passed::Parameter => return Some(value.value),
            Passed::Stored if !depends_on_loop => {
                (parameter.default, parameter.variable) = (None, None);
                parameter.computed = Some(value);
                return Some(Expr::Name(self.adopt_parameter(owner, parameter, root)));
            }
            Passed::Stored if has_revision(call.runbook) => {
                let what = "a backup that can have a revision is chosen";
                let help = "write one `run` line for each backup";
                self.report_outside_loop(what, value.span, call.line.path.span, help);
                return None;
            }
            Passed::Stored => value = Conversion::File.around(&value, Vec::new()),
            Passed::Hosts => {
                self.fix_hosts(&parameter.name, &mut value, call, root);
                return Some(value.value);
            }
            Passed::Value if matches!(value.value, Expr::Name(_)) => return Some(value.value),
            Passed::Value => {}
        }
        let binding = Let { name: parameter.name, value, ty: parameter.ty, per_host: false };
        Some(Expr::Name(self.adopt_let(binding, call, root)))
    }

    /// Hosts such as `leader(members)` are chosen once, when the called runbook begins.
    fn fix_hosts(
        &mut self,
        name: &Node<String>,
        value: &mut Node<Expr>,
        call: &mut RunCall<'_>,
        root: &mut CheckedRunbook,
    ) {
        if let Expr::Call(function, arguments) = &mut value.value
            && Conversion::parse(&function.value).is_some()
            && let Some(hosts) = arguments.first_mut()
            && matches!(hosts.value, Expr::Call(..) | Expr::Binary(..))
        {
            let target = Target {
                name: Node::new(format!("{}_hosts", name.value), hosts.span),
                hosts: hosts.clone(),
                counts: Vec::new(),
                may_be_empty: true,
            };
            hosts.value = Expr::Name(self.adopt_called_target(target, call, root));
        }
    }

    fn check_run_argument(
        &mut self,
        parameter: &Parameter,
        value: &Node<Expr>,
    ) -> Option<(Node<Expr>, Passed)> {
        let ty = &parameter.ty;
        let fits = |found: &Type| {
            found == ty
                || *ty == Type::Optional(Box::new(found.clone()))
                || (found, ty.item()) == (&Type::Path, &Type::Backup)
        };
        if let (Type::Backup, Expr::Name(name)) = (ty.item(), &value.value)
            && self
                .scope
                .get(name)
                .is_some_and(|s| s.kind == SymbolKind::Param && s.ty.as_ref().is_some_and(fits))
        {
            self.record_use(name, value.span);
            let value = self.scope.argument(name).unwrap_or(value);
            return Some((value.clone(), Passed::Parameter));
        }

        let kind = match ty.item() {
            Type::Backup | Type::RevisionOf(_) => Passed::Stored,
            Type::Host | Type::HostOf(_) => Passed::Hosts,
            _ => Passed::Value,
        };
        Some((self.check_computed_argument(parameter, value)?, kind))
    }

    /// Checks the type of an argument that isn't a constant.
    pub(super) fn check_computed_argument(
        &mut self,
        parameter: &Parameter,
        value: &Node<Expr>,
    ) -> Option<Node<Expr>> {
        let ty = &parameter.ty;
        let written_as = match ty.item() {
            Type::Backup => with_item(ty, Type::Text),
            Type::RevisionOf(_) => with_item(ty, Type::Int),
            _ => ty.clone(),
        };
        let typed = TypedParameter {
            name: parameter.name.clone(),
            ty: Some(written_as),
            may_be_empty: false,
            default: None,
        };
        self.check_call_argument(&typed, value)
    }

    fn bind(&mut self, name: &Node<String>, value: Expr) {
        let bindings = self.scope.bindings.get_or_insert_default();
        bindings.insert(name.value.clone(), Node::new(value, name.span));
    }

    fn substitute(&self, apply: impl FnOnce(&mut Substitution<'_>)) {
        if let Some(bindings) = &self.scope.bindings {
            apply(&mut Substitution::new(bindings, usize::MAX));
        }
    }

    /// Takes a name, or else `OWNER_NAME`, or else that with a number.
    fn take_name(&mut self, owner: &str, name: &mut Node<String>) -> String {
        let long = format!("{}_{}", owner.replace('-', "_"), name.value);
        let mut count = 1;
        while !self.composition.names.insert(name.value.clone()) {
            name.value = if count == 1 { long.clone() } else { format!("{long}_{count}") };
            count += 1;
        }
        name.value.clone()
    }

    /// Equal parameters become one, except that each runbook has a backup of its own.
    pub(super) fn adopt_parameter(
        &mut self,
        owner: &str,
        mut new: Parameter,
        root: &mut CheckedRunbook,
    ) -> String {
        let is_same = |p: &Parameter| {
            (&p.name, &p.ty, &p.variable) == (&new.name, &new.ty, &new.variable)
                && (&p.default, &p.computed) == (&new.default, &new.computed)
                && p.takes_members == new.takes_members
        };
        if *new.ty.item() != Type::Backup && root.parameters.iter().any(is_same) {
            return new.name.value;
        }
        let name = self.take_name(owner, &mut new.name);
        root.parameters.push(new);
        name
    }

    pub(super) fn adopt_target(
        &mut self,
        owner: &str,
        mut new: Target,
        root: &mut CheckedRunbook,
    ) -> String {
        let is_same = |t: &Target| {
            (&t.name, &t.hosts, &t.counts, t.may_be_empty)
                == (&new.name, &new.hosts, &new.counts, new.may_be_empty)
        };
        if root.targets.iter().any(is_same) {
            return new.name.value;
        }
        let name = self.take_name(owner, &mut new.name);
        root.targets.push(new);
        name
    }

    fn adopt_called_target(
        &mut self,
        new: Target,
        call: &mut RunCall<'_>,
        root: &mut CheckedRunbook,
    ) -> String {
        let hosts = new.hosts.clone();
        let name = self.adopt_target(&call.runbook.name.value, new, root);
        self.note_target(&name, &hosts);
        call.names.insert(name.clone());
        name
    }

    fn adopt_let(
        &mut self,
        mut new: Let,
        call: &mut RunCall<'_>,
        root: &mut CheckedRunbook,
    ) -> String {
        let name = self.take_name(&call.runbook.name.value, &mut new.name);
        if self.note_dependency(&name, &new.value) && new.program().is_some() {
            let help = "run the command in a step, and name its output with `gives`";
            self.report_outside_loop("`output` runs", new.value.span, call.line.path.span, help);
        }
        call.names.insert(name.clone());
        root.lets.push(new);
        name
    }

    /// Without an `on failure` of its own, a runbook has that of the runbooks that it runs. If they
    /// disagree, it pauses: that undoes nothing unasked, and the operator can still roll back.
    pub(super) fn inherit_on_failure(
        &mut self,
        runbook: &ast::Runbook,
        checked: &mut CheckedRunbook,
    ) {
        let is_policy =
            |line: &Node<ast::FailureLine>| matches!(line.value, ast::FailureLine::Policy(_));
        let has_own = runbook.block.lines.iter().any(|line| matches!(&line.value, ast::Item::OnFailure(block) if block.lines.iter().any(is_policy)));
        let policies = std::mem::take(&mut self.composition.policies);
        let Some(first) = policies.first().filter(|_| !has_own) else {
            return;
        };
        let agree = policies.iter().all(|other| other == first);
        checked.on_failure = if agree { *first } else { OnFailure::Pause };
    }

    /// Lets the runbook's tests use the parameters and targets that it has adopted.
    pub(super) fn declare_adopted_names(&mut self, runbook: &CheckedRunbook) {
        for parameter in &runbook.parameters {
            self.scope.declare(
                &parameter.name,
                SymbolKind::Param,
                Some(parameter.ty.clone()),
                false,
            );
        }
        for target in &runbook.targets {
            self.scope.declare(
                &target.name,
                SymbolKind::Target,
                Some(Type::Target),
                target.may_be_empty,
            );
        }
    }
}

pub(super) fn library_error(name: &str, span: Span) -> Diagnostic {
    Diagnostic::new(Code::NoRunbook, format!("`{name}` is a library"), span)
        .label("has no runbook")
        .help("`import` it, and call its procedures")
}

fn parameter_names(runbook: &ast::Runbook) -> Vec<&str> {
    let lines = runbook.block.lines.iter();
    let names = lines.filter_map(|line| match &line.value {
        ast::Item::Param(param) => Some(param.name.value.as_str()),
        _ => None,
    });
    names.collect()
}

fn has_revision(runbook: &ast::Runbook) -> bool {
    runbook.block.lines.iter().any(|line| {
        matches!(&line.value, ast::Item::Param(param) if param.ty.value.name.value == "revision")
    })
}

/// The same optional value or list, with another type of item.
fn with_item(ty: &Type, item: Type) -> Type {
    match ty {
        Type::Optional(of) => Type::Optional(Box::new(with_item(of, item))),
        Type::List(of) => Type::List(Box::new(with_item(of, item))),
        _ => item,
    }
}

pub(super) fn is_constant(value: &Node<Expr>, ty: &Type, scope: &Scope) -> bool {
    match &value.value {
        Expr::Bool(_) | Expr::Int(_) | Expr::Mode(_) | Expr::Bytes(_) | Expr::Duration(_) => true,
        Expr::Text(_) => crate::parse::plain(value).is_some(),
        Expr::List(items) => items.iter().all(|item| is_constant(item, ty, scope)),
        Expr::Name(word) => {
            let is_value = scope.peek(word).is_some() || crate::checked::given_name(word).is_some();
            matches!(ty.item(), Type::Enum(_) | Type::Backup) && !is_value
        }
        Expr::Field(..)
        | Expr::Call(..)
        | Expr::Binary(..)
        | Expr::Not(_)
        | Expr::BuiltIn(_)
        | Expr::Named(_) => false,
    }
}
