//! Checks procedure calls and inlines them.

use std::rc::Rc;

use super::arguments::one_of;
use super::checker::Checker;
use super::conversions::convert;
use super::procedures::{Signature, TypedParameter};
use super::scope::Scope;
use super::substitution::{Bindings, Substitution, count_parts};
use super::typing::{Evaluation, is_hosts, is_textual, with_article};
use crate::ast;
use crate::catalogue::{GuardName, Type, VERBS, Verb};
use crate::checked::Item;
use crate::codes::{Code, Severity};
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};
use crate::suggest;

/// Deepest nesting of calls.
const MAX_DEPTH: usize = 16;
/// Lines of all inlined calls together.
const MAX_LINES: usize = 2_000;
/// Source text of all inlined calls together.
const MAX_BYTES: usize = 1 << 20;
/// Parts of expressions that arguments add, in all inlined calls together.
const MAX_PARTS: usize = 1 << 20;
/// Parts of one argument, after the parameters in it are replaced.
const MAX_ARGUMENT_PARTS: usize = 256;
/// An error in nested calls shows only the innermost calls and the runbook's own.
const MAX_LABELS: usize = 4;

/// How deep the current call is nested, and what is left of the limits.
#[derive(Debug)]
pub(super) struct Inlining {
    pub depth: usize,
    lines_left: usize,
    bytes_left: usize,
    parts_left: usize,
    /// The error is already reported.
    limit_reached: bool,
    /// A call in the runbook couldn't be inlined. The error is already reported.
    pub incomplete: bool,
}

impl Default for Inlining {
    fn default() -> Self {
        Self {
            depth: 0,
            lines_left: MAX_LINES,
            bytes_left: MAX_BYTES,
            parts_left: MAX_PARTS,
            limit_reached: false,
            incomplete: false,
        }
    }
}

impl<'a> Checker<'a> {
    /// Checks a call. Inlines it unless the procedure around it is being checked on its own.
    pub(super) fn check_procedure_call(
        &mut self,
        call: &ast::ProcedureCall,
        span: Span,
        out: &mut Vec<Item>,
        in_outage: bool,
    ) {
        let inline = !self.scope.in_procedure || self.scope.bindings.is_some();
        let item = self.resolve_procedure_call(call, span, in_outage, inline);
        self.inlining.incomplete |= item.is_none() && inline;
        out.extend(item);
    }

    fn resolve_procedure_call(
        &mut self,
        call: &ast::ProcedureCall,
        span: Span,
        in_outage: bool,
        inline: bool,
    ) -> Option<Item> {
        let Some(id) = self.find_procedure(&call.name) else {
            let name = &call.name.value;
            // If a verb or guard was meant, its arguments may be plain words.
            if Verb::parse(name).is_none() && GuardName::parse(name).is_none() {
                for argument in &call.arguments {
                    self.type_of(argument, Evaluation::Once);
                }
            }
            return None;
        };
        self.names.uses.push(super::NameUse {
            span: call.name.span,
            declaration: self.program.procedure(id)?.1.name.span,
        });
        self.procedure_calls.insert((self.current_file, id));
        if self.program.is_hook(id) {
            self.report(
                Diagnostic::new(Code::Misplaced, "a hook can't be called", span)
                    .label("it has `around`")
                    .help("remove this line: the hook runs by itself"),
            );
            return None;
        }
        let signature = self.signatures.get(id).map(Rc::clone)?;
        let arguments = self.check_call_arguments(&signature, call, span)?;
        let items = if inline {
            self.inline_procedure(&signature, &arguments, span, in_outage)?
        } else {
            Vec::new()
        };
        Some(Item::ProcedureCall { procedure: signature.name.to_owned(), arguments, items, span })
    }

    /// Returns the procedure's ID. Reports an error if there is no such procedure.
    fn find_procedure(&mut self, name: &Node<String>) -> Option<usize> {
        let file = &self.program.files[self.current_file];
        if let Some(id) = file.procedures.get(&name.value) {
            return Some(*id);
        }
        if file.incomplete {
            // It may be in a file that couldn't be read.
            return None;
        }
        let word = name.value.as_str();
        let help = if Verb::parse(word).is_some() {
            format!("`{word}` is a verb: use it inside a step, without parentheses")
        } else if self.is_guard(word) {
            format!("`{word}` is a guard: write `require {word}(...)` or `ensure {word}(...)`")
        } else {
            let names = self.may_suggest().then(|| file.procedures.keys());
            let known = names.into_iter().flatten().map(String::as_str);
            suggest::did_you_mean(word, known.chain(VERBS.iter().map(|v| v.name))).unwrap_or_else(
                || "define the procedure in this file, or import the file that has it: `import \"lib/members.etcdrb\"`".to_owned(),
            )
        };
        self.report(
            Diagnostic::new(
                Code::UnknownProcedure,
                format!("no procedure is named `{word}`"),
                name.span,
            )
            .label("unknown procedure")
            .help(help),
        );
        None
    }

    /// Returns the arguments by parameter name, with outer parameters replaced.
    fn check_call_arguments(
        &mut self,
        signature: &Signature<'_>,
        call: &ast::ProcedureCall,
        span: Span,
    ) -> Option<Vec<(String, Node<Expr>)>> {
        let wanted = &signature.parameters;
        let mut arguments = Vec::new();
        for (parameter, value) in wanted.iter().zip(&call.arguments) {
            if let Some(value) = self.check_call_argument(parameter, value) {
                arguments.push((parameter.name.value.clone(), value));
            }
        }
        let omitted = wanted.get(call.arguments.len()..).unwrap_or_default();
        for parameter in omitted {
            let default = default_argument(parameter);
            arguments.extend(default.map(|value| (parameter.name.value.clone(), value)));
        }
        self.check_argument_count(signature.name, wanted, &call.arguments, span);
        (arguments.len() == wanted.len() && call.arguments.len() <= wanted.len())
            .then_some(arguments)
    }

    /// Reports extra and missing arguments of a procedure or a guard.
    pub(super) fn check_argument_count(
        &mut self,
        callee: &str,
        wanted: &[TypedParameter],
        given: &[Node<Expr>],
        span: Span,
    ) {
        let names: Vec<&str> = wanted.iter().map(|p| p.name.value.as_str()).collect();
        let usage = format!("{callee}({})", names.join(", "));
        if let Some(extra) = given.get(wanted.len()) {
            let noun = if wanted.len() == 1 { "argument" } else { "arguments" };
            self.report(
                Diagnostic::new(
                    Code::ExtraArgument,
                    format!("`{callee}` takes {} {noun}", wanted.len()),
                    extra.span,
                )
                .label("one too many")
                .help(format!("write `{usage}`")),
            );
        }
        if let Some(missing) = wanted.iter().skip(given.len()).find(|p| p.default.is_none()) {
            let name = &missing.name.value;
            self.report(
                Diagnostic::new(
                    Code::MissingArgument,
                    format!("`{callee}` is missing its argument `{name}`"),
                    span,
                )
                .label(format!("`{name}` is missing"))
                .with_label(missing.name.span, "the parameter")
                .help(format!("write `{usage}`")),
            );
        }
    }

    pub(super) fn check_call_argument(
        &mut self,
        parameter: &TypedParameter,
        value: &Node<Expr>,
    ) -> Option<Node<Expr>> {
        let ty = parameter.ty.as_ref()?;
        let mut value = self.check_parameter_value(parameter, ty, value, Evaluation::Once)?;
        if let Some(bindings) = self.scope.bindings.take() {
            let mut substitution = Substitution::new(&bindings, self.inlining.parts_left);
            substitution.expr(&mut value);
            self.inlining.parts_left = substitution.parts_left;
            self.scope.bindings = Some(bindings);
        }
        if count_parts(&value.value) > MAX_ARGUMENT_PARTS {
            self.report_limit(
                value.span,
                format!("the argument grows to more than {MAX_ARGUMENT_PARTS} parts"),
            );
            return None;
        }
        Some(value)
    }

    /// Checks one value against its parameter.
    pub(super) fn check_parameter_value(
        &mut self,
        parameter: &TypedParameter,
        ty: &Type,
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Node<Expr>> {
        if let (Type::Enum(words), Expr::Name(word)) = (ty, &value.value)
            && self.scope.peek(word).is_none()
        {
            return self.check_enum_word(words, word, value.span);
        }
        let found = self.type_of(value, evaluation)?;
        if *ty == Type::Target {
            return self.check_hosts(parameter, &found, value);
        }
        let (ty, may_be_unset) = match ty {
            Type::Optional(inner) => (inner.as_ref(), true),
            other => (other, false),
        };
        let inner = match &found {
            Type::Optional(inner) if may_be_unset => inner.as_ref(),
            Type::Optional(_) => {
                self.report_maybe_unset(value);
                return None;
            }
            other => other,
        };
        if *inner.item() == Type::Secret && *ty.item() != Type::Secret {
            self.report_secret(value.span, &format!("the argument `{}`", parameter.name.value));
            return None;
        }
        let fits = match (ty, inner) {
            (Type::Text | Type::Path, found) => is_textual(found),
            (Type::Enum(words), Type::Enum(found)) => found.iter().all(|w| words.contains(w)),
            (Type::Url | Type::Version | Type::Sha256, Type::Text) if !self.uses_values(value) => {
                self.check_constant(ty, value);
                return Some(value.clone());
            }
            (ty, found) => ty == found,
        };
        if fits {
            return Some(value.clone());
        }
        let converted = convert(ty, inner, value);
        if converted.is_none() {
            self.report_wrong_type(value.span, &ty.to_string(), &found);
        }
        converted
    }

    /// Checks a word against those of an `enum`.
    fn check_enum_word(&mut self, words: &[String], word: &str, span: Span) -> Option<Node<Expr>> {
        if words.iter().any(|w| w == word) {
            // The procedure uses it as plain text.
            let text = Expr::Text(vec![TextPart::Literal(word.to_owned())]);
            return Some(Node::new(text, span));
        }
        let known: Vec<&str> = words.iter().map(String::as_str).collect();
        let help = suggest::did_you_mean(word, known.iter().copied());
        self.report(
            Diagnostic::new(
                Code::UnknownWord,
                format!("expected {}, found `{word}`", one_of(&known)),
                span,
            )
            .label("unknown here")
            .maybe_help(help),
        );
        None
    }

    fn check_hosts(
        &mut self,
        parameter: &TypedParameter,
        found: &Type,
        value: &Node<Expr>,
    ) -> Option<Node<Expr>> {
        if !is_hosts(found) {
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    format!("expected a target, found {}", with_article(found)),
                    value.span,
                )
                .label(format!("this is {}", with_article(found)))
                .help("use a target, `group(NAME)` or `hosts(\"PATTERN\")`"),
            );
            return None;
        }
        if !parameter.may_be_empty && self.may_be_empty(value) {
            let name = &parameter.name.value;
            self.report(
                Diagnostic::new(
                    Code::MaybeEmptyTarget,
                    format!("this set of hosts may be empty, but `{name}` needs hosts"),
                    value.span,
                )
                .label("may have no hosts")
                .with_label(parameter.name.span, "only a `target?` may have no hosts")
                .help("use a target that always has hosts, or remove `expect any` from its declaration"),
            );
            return None;
        }
        Some(value.clone())
    }

    /// Returns the procedure's items with the arguments filled in.
    pub(super) fn inline_procedure(
        &mut self,
        signature: &Signature<'a>,
        arguments: &[(String, Node<Expr>)],
        span: Span,
        in_outage: bool,
    ) -> Option<Vec<Item>> {
        if !signature.valid || !self.reserve_room(signature, span) {
            return None;
        }
        let bindings: Bindings = arguments.iter().cloned().collect();
        let scope = Scope::of_parameters(&signature.parameters, Some(bindings));
        let outer = self.enter_file(signature.file, scope);
        let reported = std::mem::take(&mut self.problems);
        self.inlining.depth += 1;
        let (mut requires, mut items) = self.check_procedure_lines(signature.block, in_outage);
        self.inlining.depth -= 1;
        if let Some(bindings) = &self.scope.bindings {
            let mut substitution = Substitution::new(bindings, self.inlining.parts_left);
            substitution.guards(&mut requires);
            substitution.items(&mut items);
            self.inlining.parts_left = substitution.parts_left;
        }
        self.leave_file(outer);
        let found = std::mem::replace(&mut self.problems, reported);
        // Warnings were already reported when the procedure was checked on its own. Errors that
        // appear only now are caused by the call.
        let errors = found.into_iter().filter(|d| d.severity() == Severity::Error);
        let outermost = self.inlining.depth == 0;
        for error in errors {
            // Show the innermost calls and the runbook's own; those in between don't help.
            let error = if outermost || error.labels().len() < MAX_LABELS {
                error.with_label(span, "called here")
            } else {
                error
            };
            self.problems.push(error);
        }
        if self.inlining.parts_left == 0 {
            self.report_limit(span, "its arguments make it too large".to_owned());
        }
        for name in self.loop_names.clone() {
            let other = Node::new(Expr::Name(String::new()), span);
            let bindings = Bindings::from([(name.clone(), other)]);
            for guard in &requires {
                let mut changed = guard.clone();
                Substitution::of_loop(&bindings).guards(std::slice::from_mut(&mut changed));
                if !changed.is_same_as(guard) {
                    self.report_guard_in_loop(&name, guard.span, span);
                    return None;
                }
            }
        }
        self.procedure_requires.extend(requires);
        Some(items)
    }

    /// Subtracts a call from what is left of the limits. Returns false if it's too much.
    fn reserve_room(&mut self, signature: &Signature<'_>, span: Span) -> bool {
        if self.inlining.limit_reached {
            return false;
        }
        if self.inlining.depth == MAX_DEPTH {
            self.report_limit(span, format!("calls nest more than {MAX_DEPTH} deep"));
            return false;
        }
        let open = signature.block.open.span;
        let close = signature.block.close.span;
        let bytes = close.end.saturating_sub(open.start);
        let left = (
            self.inlining.lines_left.checked_sub(signature.lines),
            self.inlining.bytes_left.checked_sub(bytes),
        );
        let (Some(lines), Some(bytes)) = left else {
            self.report_limit(
                span,
                format!(
                    "with its procedure calls inlined, the runbook has more than {MAX_LINES} lines"
                ),
            );
            return false;
        };
        (self.inlining.lines_left, self.inlining.bytes_left) = (lines, bytes);
        true
    }

    fn report_limit(&mut self, span: Span, message: String) {
        if self.inlining.limit_reached {
            return;
        }
        self.inlining.limit_reached = true;
        self.report(
            Diagnostic::new(Code::TooManyItems, message, span)
                .label("not read further")
                .help("use fewer calls, or split the runbook"),
        );
    }
}

/// The argument of a call that leaves it out.
pub(super) fn default_argument(parameter: &TypedParameter) -> Option<Node<Expr>> {
    let mut default = parameter.default.clone()?;
    // A word of an `enum`. It must not be taken for one of the caller's names.
    if let Expr::Name(word) = &default.value {
        default.value = Expr::Text(vec![TextPart::Literal(word.clone())]);
    }
    Some(default)
}
