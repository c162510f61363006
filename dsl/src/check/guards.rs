//! Checks the conditions after `require`, `warn`, `ensure`, `when` and `done when`, and the guards in
//! them. `typing.rs` checks the rest of a condition like any other expression.

use std::collections::{BTreeMap, BTreeSet};

use super::arguments::{one_of, signature};
use super::checker::Checker;
use super::expansion::Meaning;
use super::named_guards::Definition;
use super::scope::SymbolKind;
use super::typing::{Evaluation, is_hosts, with_article};
use crate::ast;
use crate::catalogue::{Argument, FUNCTIONS, Function, GUARDS, GuardName, Type};
use crate::checked::GuardUse;
use crate::codes::Code;
use crate::condition::{HOST, MEMBERS};
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::{Node, Span};
use crate::suggest;

/// What the checker knows about conditions.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    /// By guard ID.
    pub definitions: Vec<Definition>,
    /// The IDs of the guards that are being checked, the outermost first.
    pub open: Vec<usize>,
    /// File and the ID of a guard that it uses.
    pub used: BTreeSet<(usize, usize)>,
    /// By the span of a word.
    pub meanings: BTreeMap<Span, Meaning>,
    /// How many parts of expressions the uses of guards have added.
    pub expanded_parts: usize,
    pub has_where: bool,
    /// The first value in the current condition that needs a host.
    pub host_use: Option<Span>,
    /// Whether the current line belongs to a step that has hosts.
    pub is_in_step: bool,
    /// How many conditions are around the current expression.
    pub depth: usize,
    is_after_when: bool,
    is_in_where: bool,
}

impl Checker<'_> {
    /// Reports an error and returns `None` if the condition is invalid.
    pub(super) fn check_guard(&mut self, written: &Node<Expr>) -> Option<GuardUse> {
        let evaluation = if self.conditions.is_in_step {
            Evaluation::HostCondition
        } else {
            Evaluation::Condition
        };
        let (checked, host_values) =
            self.track_host_values(|checker| checker.check_bool(written, evaluation));
        checked?;
        let mut condition = written.clone();
        self.expand_guards(&mut condition);
        Some(GuardUse {
            condition,
            is_per_host: !host_values.is_empty(),
            is_of_hook: false,
            otherwise: None,
            override_name: None,
            warn_only: false,
            within: None,
            span: written.span,
        })
    }

    pub(super) fn check_bool(
        &mut self,
        written: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<()> {
        self.conditions.depth += 1;
        let ty = self.type_of(written, evaluation);
        self.conditions.depth -= 1;
        match ty? {
            Type::Bool => return Some(()),
            Type::Optional(_) => self.report_maybe_unset(written),
            Type::Secret => self.report_secret(written.span, "a condition"),
            other => self.report(
                Diagnostic::new(
                    Code::WrongType,
                    format!("expected a condition, found {}", with_article(&other)),
                    written.span,
                )
                .label(format!("this is {}", with_article(&other)))
                .help("write a comparison such as `a == b`, or a guard such as `cluster-healthy`"),
            ),
        }
        None
    }

    /// Checks the condition of a `when` or a `done when`. Returns one guard for each side of an
    /// `and`, so that a plan can say which of them doesn't hold.
    pub(super) fn check_guards(&mut self, written: &Node<Expr>) -> Vec<GuardUse> {
        let Expr::Binary(Op::And, left, right) = &written.value else {
            return self.check_guard(written).into_iter().collect();
        };
        let mut guards = self.check_guards(left);
        guards.extend(self.check_guards(right));
        guards
    }

    /// Checks a step's `when`.
    pub(super) fn check_when(&mut self, written: &Node<Expr>) -> Vec<GuardUse> {
        self.conditions.is_after_when = true;
        let guards = self.check_guards(written);
        self.conditions.is_after_when = false;
        guards
    }

    /// The type of `CONDITION on HOSTS` or `HOSTS where CONDITION`.
    pub(super) fn type_of_binding(
        &mut self,
        op: Op,
        (condition, hosts): (&Node<Expr>, &Node<Expr>),
        evaluation: Evaluation,
    ) -> Option<Type> {
        let is_where = op == Op::Where;
        self.conditions.has_where |= is_where;
        if !is_where && !evaluation.is_condition() {
            self.report(
                Diagnostic::new(
                    Code::Misplaced,
                    "only a condition can have `on`",
                    hosts.span,
                )
                .label("this needs a single value")
                .help("use it after `require`, `warn`, `ensure` or `when`, or in a `guard`; `first(HOSTS).NAME` is one host's value of a let"),
            );
            return None;
        }

        let was_in_where = self.conditions.is_in_where;
        self.conditions.is_in_where |= is_where;
        let checked = self
            .for_other_hosts(|checker| checker.check_bool(condition, Evaluation::HostCondition));
        self.conditions.is_in_where = was_in_where;

        if let Expr::Binary(Op::And | Op::Or, _, right) = &hosts.value
            && matches!(right.value, Expr::Binary(..) | Expr::Not(_))
            && !self.is_written_as_hosts(hosts)
        {
            self.report(
                Diagnostic::new(Code::WrongType, "expected hosts, found a condition", hosts.span)
                    .label("everything after `on` counts as its hosts")
                    .help("add parentheses: `(A on HOSTS) and B`"),
            );
            return None;
        }
        let ty = self.type_of(hosts, evaluation.for_fixed_value())?;
        if !is_hosts(&ty) {
            self.report_wrong_type(hosts.span, "hosts", &ty);
            return None;
        }
        checked?;
        if is_where {
            self.check_selecting_guard(condition);
        }
        Some(if is_where { Type::Target } else { Type::Bool })
    }

    /// Whether a word is a guard in the current file.
    pub(super) fn is_guard(&self, word: &str) -> bool {
        self.own_guard(word).is_some() || GuardName::parse(word).is_some()
    }

    /// Checks a use of a guard. `name` has the span of the word, and `span` is that of the whole use.
    pub(super) fn type_of_guard(
        &mut self,
        name: Node<&str>,
        arguments: &[Node<Expr>],
        span: Span,
        evaluation: Evaluation,
    ) -> Option<Type> {
        let errors = self.problems.len();
        // The runbook's own guards come first: later releases add more built-in ones.
        let meaning = match self.own_guard(name.value) {
            Some(id) => self.check_named_guard(id, name.span, arguments, span, evaluation)?,
            None => self.check_built_in(GuardName::parse(name.value)?, arguments, span, evaluation),
        };
        self.conditions.meanings.insert(name.span, meaning);
        // The safety rules shouldn't miss a built-in guard only because its arguments are wrong.
        (!self.has_errors_since(errors) || self.own_guard(name.value).is_none())
            .then_some(Type::Bool)
    }

    fn check_built_in(
        &mut self,
        name: GuardName,
        written: &[Node<Expr>],
        span: Span,
        evaluation: Evaluation,
    ) -> Meaning {
        if name == GuardName::Changed && !self.conditions.is_after_when {
            self.report(
                Diagnostic::new(Code::Misplaced, "`changed` can only choose a step", span)
                    .label("not after a step's `when`")
                    .help("write it in a step's first line: `step \"...\" on HOSTS when changed(\"TITLE\")`"),
            );
        }
        let entry = name.entry();
        let mut wanted = entry.arguments;

        let mut hosts = None;
        if self.omits_hosts(name, written) {
            let is_current = wanted[0].name == "hosts" && evaluation == Evaluation::HostCondition;
            if is_current {
                self.use_host_value("host.name", span, evaluation);
            }
            hosts = Some(if is_current { HOST } else { MEMBERS });
            wanted = &wanted[1..];
        }
        let mut backup = None;
        if let Some([first, rest @ ..]) = wanted.get(written.len()..)
            && is_backup(first)
            && rest.iter().all(|argument| argument.optional)
        {
            backup = self.only_backup(entry.name, span);
            wanted = &wanted[..written.len()];
        }

        let evaluation = evaluation.for_fixed_value();
        let arguments = self.check_positional(entry.name, wanted, written, span, evaluation);
        if let Some(program) = arguments.get("program") {
            self.check_shell_text(program, None);
        }
        Meaning::BuiltIn { name, hosts, backup }
    }

    fn omits_hosts(&self, name: GuardName, written: &[Node<Expr>]) -> bool {
        let wanted = name.entry().arguments;
        if !name.may_omit_hosts() || written.len() >= wanted.len() {
            return false;
        }
        let Some(first) = written.first() else {
            return true;
        };
        let word = match &first.value {
            Expr::List(items) => items.first().map(|item| &item.value),
            other => Some(other),
        };
        let is_next_word = matches!(word, Some(Expr::Name(word))
            if wanted[1].ty.words().contains(&word.as_str()) && self.scope.peek(word).is_none());
        is_next_word || !self.is_written_as_hosts(first)
    }

    /// True in case of doubt, so that an error is about hosts.
    fn is_written_as_hosts(&self, value: &Node<Expr>) -> bool {
        match &value.value {
            Expr::Name(name) => {
                let ty = self.scope.peek(name).and_then(|symbol| symbol.ty.as_ref());
                ty.is_none_or(|ty| is_hosts(ty) || is_hosts(ty.item()))
            }
            Expr::Call(name, arguments) => match Function::parse(&name.value) {
                Some(Function::Lookup) => {
                    arguments.iter().take(1).all(|map| self.is_written_as_hosts(map))
                }
                function => function.is_none_or(|function| is_hosts(&(function.entry().result)())),
            },
            Expr::List(items) => items.iter().all(|item| self.is_written_as_hosts(item)),
            Expr::Binary(Op::Or, _, value) | Expr::Binary(Op::Of, value, _) => {
                self.is_written_as_hosts(value)
            }
            Expr::Binary(op, ..) => matches!(op, Op::Union | Op::Except | Op::Where),
            _ => false,
        }
    }

    /// The parameter that a guard without a path is about. Reports an error unless there is just one.
    fn only_backup(&mut self, guard: &str, span: Span) -> Option<String> {
        let backups = self.scope.iter().filter(|(_, symbol)| {
            symbol.ty == Some(Type::Backup)
                && matches!(symbol.kind, SymbolKind::Param | SymbolKind::ProcedureParameter)
        });
        let backups: Vec<&str> = backups.map(|(name, _)| name.as_str()).collect();
        let help = match backups.as_slice() {
            // A `where` is expanded after a procedure's parameters have lost their names.
            [only] if !self.conditions.is_in_where => {
                self.scope.get(only);
                return Some((*only).to_owned());
            }
            [] => "pass the snapshot's path, or declare `param snapshot: backup` above".to_owned(),
            all => format!("pass {}", one_of(all)),
        };
        let message = format!("`{guard}` doesn't say which backup it is about");
        let error = Diagnostic::new(Code::MissingArgument, message, span);
        self.report(error.label("`path` is missing").help(help));
        None
    }

    /// The guards that the current file can use.
    pub(super) fn guard_names(&self) -> impl Iterator<Item = &str> {
        let own = self.program.files[self.current_file].guards.keys();
        own.map(String::as_str).chain(GUARDS.iter().map(|g| g.name))
    }

    pub(super) fn report_unknown_guard(&mut self, name: &Node<String>) {
        // It may be in a file that couldn't be read.
        if self.program.files[self.current_file].incomplete {
            return;
        }
        let functions = FUNCTIONS.iter().map(|function| function.name);
        let near = match name.value.as_str() {
            "len" | "length" | "size" => Some(Function::Count.as_str()),
            _ if !self.may_suggest() => None,
            word => suggest::nearest(word, self.guard_names().chain(functions)),
        };
        let help = match (near, near.and_then(GuardName::parse)) {
            (_, Some(guard)) => {
                let entry = guard.entry();
                format!("did you mean `{}`?", signature(entry.name, entry.arguments))
            }
            (Some(near), None) => format!("did you mean `{near}`?"),
            (None, None) => "`runbook explain guards` lists the built-in guards; define your own with `guard NAME() = CONDITION`".to_owned(),
        };
        let message = format!("no guard is named `{}`", name.value);
        let error = Diagnostic::new(Code::UnknownGuard, message, name.span);
        let error = error.label("unknown guard").replace_with(near).help(help);
        self.report(error);
    }

    pub(super) fn check_require(&mut self, require: &ast::Require) -> Option<GuardUse> {
        let otherwise = self.check_otherwise(&require.otherwise);
        self.check_single("`override`", require.override_names.iter().map(|o| o.span));
        let guard = self.check_guard(&require.condition)?;
        let override_name = require.override_names.first().cloned();
        if let (true, Some(name)) = (require.warn_only, &override_name) {
            self.report(
                Diagnostic::new(Code::Misplaced, "a warning can't be overridden", name.span)
                    .label("a warning never stops the run")
                    .help("remove the `override`, or use `require`"),
            );
        }
        Some(GuardUse { otherwise, override_name, warn_only: require.warn_only, ..guard })
    }

    pub(super) fn check_ensure(&mut self, ensure: &ast::Ensure) -> Option<GuardUse> {
        let otherwise = self.check_otherwise(&ensure.otherwise);
        self.check_single("`within`", ensure.within.iter().map(|o| o.span));
        let within = ensure.within.first().and_then(|w| self.check_limit(w));
        let guard = self.check_guard(&ensure.condition)?;
        if within.is_some() && guard.condition.value.is_fixed() {
            self.report_fixed_wait(&guard);
        }
        Some(GuardUse { otherwise, within, ..guard })
    }

    fn report_fixed_wait(&mut self, guard: &GuardUse) {
        let warning = Diagnostic::new(
            Code::FixedCondition,
            "this waits for a value that can't change during the run",
            guard.span,
        );
        let warning = warning.label("has the value from the plan");
        let chosen = match guard.as_built_in() {
            Some((chosen, false)) => chosen.arguments.get("value"),
            _ => None,
        };
        self.report(match chosen.filter(|value| !value.value.is_fixed()) {
            Some(value) => {
                let written = self.source_text(value.span);
                let help = format!("to read it again while waiting, write `ensure {written}`");
                warning.help(help).replace_with(Some(&written))
            }
            None => warning.help(
                "`chosen`, lets and parameters keep their values: write `key(...)`, `output(...)` or `member.*` in the condition itself, or remove `within`",
            ),
        });
    }

    pub(super) fn check_otherwise(&mut self, texts: &[Node<Expr>]) -> Option<Node<Expr>> {
        for text in texts {
            self.type_of(text, Evaluation::Once);
        }
        self.check_single("`else`", texts.iter().map(|text| text.span));
        texts.first().cloned()
    }

    /// Reports an error if there is more than one.
    pub(super) fn check_single(&mut self, what: &str, spans: impl Iterator<Item = Span>) {
        let spans: Vec<Span> = spans.collect();
        if let [first, second, ..] = spans.as_slice() {
            self.report(
                Diagnostic::new(Code::Duplicate, format!("{what} is given twice"), *second)
                    .label("second time")
                    .with_label(*first, "first time")
                    .help("keep one of them"),
            );
        }
    }
}

fn is_backup(argument: &Argument) -> bool {
    argument.name == "path" && !argument.optional
}
