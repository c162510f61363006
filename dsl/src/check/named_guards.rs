//! Checks `guard NAME(PARAMETERS) = CONDITION`, and the arguments of its uses.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::checker::Checker;
use super::expansion::Meaning;
use super::procedures::TypedParameter;
use super::program::cycle_path;
use super::scope::{BUILTIN_NAMES, OPERATORS, Scope};
use super::typing::Evaluation;
use crate::ast;
use crate::catalogue::Type;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// How many guards can use each other in a row.
const MAX_DEPTH: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) enum Definition {
    #[default]
    Unchecked,
    /// Its errors are already reported.
    Invalid,
    Valid(Rc<CheckedGuard>),
}

#[derive(Debug)]
pub(super) struct CheckedGuard {
    pub name: String,
    pub parameters: Vec<TypedParameter>,
    /// The guards in it are expanded.
    pub condition: Node<Expr>,
    pub otherwise: Option<Node<Expr>>,
    /// What it reads of a host without saying which, and where it first does.
    host_values: BTreeSet<String>,
    host_use: Option<Span>,
}

impl Checker<'_> {
    pub(super) fn check_guard_definitions(&mut self) {
        let ids = self.program.guard_ids();
        self.conditions.definitions = vec![Definition::Unchecked; ids.len()];
        for id in ids {
            self.definition(id);
        }
    }

    /// The ID of the guard with this name that the current file defines or imports.
    pub(super) fn own_guard(&self, name: &str) -> Option<usize> {
        let file = self.program.files.get(self.current_file)?;
        file.guards.get(name).copied()
    }

    /// Checks a guard when it is first needed, so that it can use guards that are defined below it.
    pub(super) fn definition(&mut self, id: usize) -> Option<Rc<CheckedGuard>> {
        match self.conditions.definitions.get(id)? {
            Definition::Valid(guard) => return Some(Rc::clone(guard)),
            Definition::Invalid => return None,
            Definition::Unchecked => {}
        }
        let (file, written) = self.program.guard(id)?;
        self.conditions.open.push(id);
        let outer_values = std::mem::take(&mut self.host_values);
        let outer_use = self.conditions.host_use.take();
        let checked = self.check_definition(file, written).map(Rc::new);
        self.conditions.host_use = outer_use;
        self.host_values = outer_values;
        self.conditions.open.pop();
        self.conditions.definitions[id] =
            checked.clone().map_or(Definition::Invalid, Definition::Valid);
        checked
    }

    fn check_definition(&mut self, file: usize, written: &ast::Guard) -> Option<CheckedGuard> {
        let errors = self.problems.len();
        let name = &written.name;
        if OPERATORS.contains(&name.value.as_str()) || BUILTIN_NAMES.contains(&name.value.as_str())
        {
            let message = format!("`{}` is a reserved word", name.value);
            let error = Diagnostic::new(Code::ShadowedName, message, name.span);
            self.report(error.label("taken").help("choose another name"));
        }
        let parameters = self.resolve_parameters(file, &written.parameters, false);

        let outer = self.enter_file(file, Scope::of_parameters(&parameters, None));
        let is_condition = self.check_bool(&written.condition, Evaluation::HostCondition);
        let otherwise = self.check_otherwise(&written.otherwise);
        let is_valid = is_condition.is_some() && !self.has_errors_since(errors);
        if is_valid {
            self.report_unused_parameters("uses the guard");
        }
        self.leave_file(outer);
        if !is_valid {
            return None;
        }

        let mut condition = written.condition.clone();
        self.expand_guards(&mut condition);
        Some(CheckedGuard {
            name: name.value.clone(),
            parameters,
            condition,
            otherwise,
            host_values: self.host_values.clone(),
            host_use: self.conditions.host_use,
        })
    }

    /// `word` is the span of the guard's name, and `span` that of the whole use.
    pub(super) fn check_named_guard(
        &mut self,
        id: usize,
        word: Span,
        arguments: &[Node<Expr>],
        span: Span,
        evaluation: Evaluation,
    ) -> Option<Meaning> {
        self.conditions.used.insert((self.current_file, id));
        self.names
            .uses
            .push(super::NameUse { span: word, declaration: self.program.guard(id)?.1.name.span });
        let guard = self.usable_definition(id, word);
        // The safety rules would miss the built-in guards in it.
        self.inlining.incomplete |= guard.is_none();
        let guard = guard?;

        self.check_argument_count(&guard.name, &guard.parameters, arguments, span);
        for (parameter, argument) in guard.parameters.iter().zip(arguments) {
            self.check_guard_argument(&guard, parameter, argument, evaluation);
        }
        if let Some(read) = guard.host_use {
            if evaluation != Evaluation::HostCondition {
                let message = format!("`{}` is about a host, and there is none here", guard.name);
                let written = self.source_text(span);
                self.report(
                    Diagnostic::new(Code::HostNameOutsideStep, message, span)
                        .label("without hosts")
                        .with_label(read, "differs from host to host")
                        .help(format!("say which hosts: `{written} on members`, or add `on HOSTS` to the guard itself")),
                );
            }
            self.host_values.extend(guard.host_values.iter().cloned());
            self.conditions.host_use.get_or_insert(read);
        }
        Some(Meaning::Named(guard))
    }

    fn usable_definition(&mut self, id: usize, word: Span) -> Option<Rc<CheckedGuard>> {
        let open = &self.conditions.open;
        let name = |id: &usize| Some(&self.program.guard(*id)?.1.name.value);
        let error = if let Some(at) = open.iter().position(|other| *other == id) {
            let path = cycle_path(open[at + 1..].iter().filter_map(name));
            let message = format!("`{}` uses itself{path}", name(&id)?);
            Diagnostic::new(Code::RecursiveProcedure, message, word)
                .label("would never end")
                .help("write out the condition that you mean here; to check each of several hosts, use `CONDITION on HOSTS`")
        } else if open.len() == MAX_DEPTH {
            let message = format!("guards nest more than {MAX_DEPTH} deep");
            Diagnostic::new(Code::TooManyItems, message, word)
                .label("one too many")
                .help("write its condition here")
        } else {
            return self.definition(id);
        };
        self.report(error);
        None
    }

    fn check_guard_argument(
        &mut self,
        guard: &CheckedGuard,
        parameter: &TypedParameter,
        argument: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<()> {
        let ty = parameter.ty.as_ref()?;
        let parameter = TypedParameter {
            // A step on no hosts is skipped, and so are its guards.
            may_be_empty: parameter.may_be_empty
                || self.step_hosts.as_ref() == Some(&argument.value),
            ..parameter.clone()
        };
        let evaluation = match ty {
            Type::Target => evaluation.for_fixed_value(),
            _ => evaluation,
        };
        let (value, host_values) = self.track_host_values(|checker| {
            checker.check_parameter_value(&parameter, ty, argument, evaluation)
        });
        if let (Expr::Name(word), Expr::Text(_)) = (&argument.value, &value?.value) {
            let meaning = Meaning::Word(word.clone());
            self.conditions.meanings.insert(argument.span, meaning);
        }

        // The argument is evaluated where the guard uses it, so it would be about those hosts.
        let name = Expr::Name(parameter.name.value.clone());
        let mut for_other_hosts =
            guard.condition.parts().filter_map(|part| part.value.as_binding());
        if !host_values.is_empty()
            && let Some((condition, _)) = for_other_hosts
                .find(|(condition, _)| condition.parts().any(|part| part.value == name))
        {
            let message = format!("`{}` uses this argument for other hosts", guard.name);
            self.report(
                Diagnostic::new(Code::HostNameOutsideStep, message, argument.span)
                    .label("differs from host to host")
                    .with_label(condition.span, "about hosts of its own")
                    .help("pass the value of one host, such as `m.version` in `for m in members`"),
            );
        }
        Some(())
    }
}
