//! Replaces a procedure's parameters with the arguments of a call.
//!
//! The substitution is hygienic: all parameters are replaced in one pass, and inserted arguments
//! aren't searched again. Plain words, such as a service's name, are never taken for parameters.

use std::collections::BTreeMap;

use crate::catalogue::{Argument, ArgumentType, Function, GuardName, Verb};
use crate::checked::{BlockKind, Call, GuardUse, Item, Limit, Step};
use crate::condition::PLANNED;
use crate::expr::{Expr, TextPart};
use crate::span::Node;

pub(super) type Bindings = BTreeMap<String, Node<Expr>>;

pub(super) struct Substitution<'a> {
    pub bindings: &'a Bindings,
    /// How many more parts can be inserted. At 0, names are left as they are.
    pub parts_left: usize,
    /// Replaces the value of a loop: also in inlined calls, where the names of a procedure's
    /// parameters are already replaced.
    in_loop: bool,
    /// Doesn't merge inserted text with the text around it. In shell programs, the parts in braces
    /// are values.
    keep_parts: bool,
    /// A condition reads its values again at each check, but lets and arguments keep theirs.
    in_condition: bool,
}

impl<'a> Substitution<'a> {
    pub fn new(bindings: &'a Bindings, parts_left: usize) -> Self {
        Self { bindings, parts_left, in_loop: false, keep_parts: false, in_condition: false }
    }

    pub fn of_loop(bindings: &'a Bindings) -> Self {
        Self { in_loop: true, ..Self::new(bindings, usize::MAX) }
    }

    pub fn items(&mut self, items: &mut [Item]) {
        for item in items {
            match item {
                Item::Step(step) => self.step(step),
                Item::Outage { reason, items, .. } => {
                    self.expr(reason);
                    self.items(items);
                }
                Item::Confirm { prompt, .. } | Item::Irreversible { prompt, .. } => {
                    self.expr(prompt);
                }
                Item::Ensure(guard) => self.guard(guard),
                Item::For { head, items } => {
                    self.expr(&mut head.list);
                    self.items(items);
                }
                Item::ProcedureCall { arguments, items, .. } if self.in_loop => {
                    arguments.iter_mut().for_each(|(_, value)| self.expr(value));
                    self.items(items);
                }
                Item::Block { kind: BlockKind::Runbook(called), .. } if self.in_loop => {
                    for (_, value) in &mut called.loop_values {
                        self.expr(value);
                    }
                }
                // Inlined before, with its own arguments.
                Item::ProcedureCall { .. } | Item::Block { kind: BlockKind::Runbook(_), .. } => {}
                Item::Block { kind, items, .. } => {
                    if let BlockKind::When(guards) = kind {
                        self.guards(guards);
                    }
                    self.items(items);
                }
            }
        }
    }

    pub fn guards(&mut self, guards: &mut [GuardUse]) {
        for guard in guards {
            self.guard(guard);
        }
    }

    pub fn step(&mut self, step: &mut Step) {
        let renamed = |name: &String| match self.bindings.get(name).map(|new| &new.value) {
            Some(Expr::Name(new)) => new.clone(),
            _ => name.clone(),
        };
        step.host_values = step.host_values.iter().map(renamed).collect();
        self.expr(&mut step.title);
        self.expr(&mut step.on);
        self.limit(&mut step.timeout);
        for (_, number) in &mut step.computed {
            self.expr(number);
        }
        self.guards(&mut step.when);
        self.guards(&mut step.requires);
        self.guards(&mut step.ensures);
        self.calls(&mut step.calls);
    }

    pub fn calls(&mut self, calls: &mut [Call]) {
        for call in calls {
            self.keep_parts = call.verb == Verb::Shell;
            self.arguments(call.verb.entry().arguments, &mut call.arguments);
            self.keep_parts = false;
            for (_, value) in &mut call.variables {
                self.expr(value);
            }
            for head in &mut call.repeated {
                self.expr(&mut head.list);
            }
            if let Some(undo) = &mut call.undo {
                self.calls(undo);
            }
        }
    }

    fn guard(&mut self, guard: &mut GuardUse) {
        self.limit(&mut guard.within);
        self.in_condition = true;
        self.expr(&mut guard.condition);
        self.in_condition = false;
        if let Some(text) = &mut guard.otherwise {
            self.expr(text);
        }
    }

    fn limit(&mut self, limit: &mut Option<Limit>) {
        if let Some(Limit::Computed(value)) = limit {
            self.expr(value);
        }
    }

    fn arguments(
        &mut self,
        declared: &'static [Argument],
        arguments: &mut BTreeMap<&'static str, Node<Expr>>,
    ) {
        for (name, value) in arguments {
            let ty = declared.iter().find(|a| a.name == *name).map(|a| a.ty);
            if !ty.is_some_and(|ty| is_word(ty, &value.value)) {
                self.expr(value);
            }
        }
    }

    pub fn expr(&mut self, expr: &mut Node<Expr>) {
        match &mut expr.value {
            Expr::Name(name) => {
                if let Some(argument) = self.bindings.get(name)
                    && self.reserve(&argument.value)
                {
                    *expr = argument.clone();
                    if self.in_condition && !expr.value.is_fixed() {
                        let function = Node::new(PLANNED.to_owned(), expr.span);
                        expr.value = Expr::Call(function, vec![argument.clone()]);
                    }
                }
            }
            Expr::Text(parts) => *parts = self.text(std::mem::take(parts)),
            Expr::List(items) => items.iter_mut().for_each(|i| self.expr(i)),
            Expr::Not(of) => self.expr(of),
            // With a field, this is the built-in name even if a parameter is called `member`.
            Expr::Field(of, _) if of.value == Expr::Name("member".to_owned()) => {}
            Expr::Field(of, _) => {
                self.expr(of);
                // A host from a parameter called `member` mustn't turn into the built-in name.
                if of.value == Expr::Name("member".to_owned()) {
                    of.value = Expr::Text(vec![TextPart::Expr((**of).clone())]);
                }
            }
            Expr::Call(name, arguments) => {
                let declared =
                    Function::parse(&name.value).map_or(&[][..], |f| f.entry().arguments);
                let outer = self.keep_parts;
                self.keep_parts |= [Function::Output.as_str(), GuardName::Succeeds.as_str()]
                    .contains(&name.value.as_str());
                for (i, argument) in arguments.iter_mut().enumerate() {
                    if !declared.get(i).is_some_and(|a| is_word(a.ty, &argument.value)) {
                        self.expr(argument);
                    }
                }
                self.keep_parts = outer;
            }
            Expr::BuiltIn(guard) => {
                let outer = (self.keep_parts, self.in_condition);
                self.keep_parts = guard.name == GuardName::Succeeds;
                // The safety rules compare these arguments with those of verbs.
                self.in_condition = false;
                self.arguments(guard.name.entry().arguments, &mut guard.arguments);
                (self.keep_parts, self.in_condition) = outer;
            }
            Expr::Named(_) => {
                expr.value.children_mut().into_iter().for_each(|part| self.expr(part))
            }
            Expr::Binary(_, left, right) => {
                self.expr(left);
                self.expr(right);
            }
            Expr::Bool(_) | Expr::Int(_) | Expr::Mode(_) | Expr::Bytes(_) | Expr::Duration(_) => {}
        }
    }

    /// Merges inserted text with the text around it, so that equal texts compare as equal.
    fn text(&mut self, parts: Vec<TextPart>) -> Vec<TextPart> {
        let mut out: Vec<TextPart> = Vec::new();
        for part in parts {
            match part {
                TextPart::Literal(_) => push_part(&mut out, part),
                TextPart::Expr(mut inner) => {
                    let was_name = matches!(inner.value, Expr::Name(_));
                    self.expr(&mut inner);
                    match inner.value {
                        Expr::Text(parts) if was_name && !self.keep_parts => {
                            parts.into_iter().for_each(|p| push_part(&mut out, p));
                        }
                        _ => out.push(TextPart::Expr(inner)),
                    }
                }
            }
        }
        out
    }

    /// Returns false if the argument is too large.
    fn reserve(&mut self, argument: &Expr) -> bool {
        match self.parts_left.checked_sub(count_parts(argument)) {
            Some(left) => {
                self.parts_left = left;
                true
            }
            None => {
                self.parts_left = 0;
                false
            }
        }
    }
}

fn push_part(out: &mut Vec<TextPart>, part: TextPart) {
    match (out.last_mut(), part) {
        (Some(TextPart::Literal(last)), TextPart::Literal(more)) => last.push_str(&more),
        (_, part) => out.push(part),
    }
}

/// Whether the value is a plain word, and not the name of a parameter.
fn is_word(ty: ArgumentType, value: &Expr) -> bool {
    match ty {
        ArgumentType::Word(_) | ArgumentType::Words(_) | ArgumentType::Template => true,
        ArgumentType::WordOrText => matches!(value, Expr::Name(_)),
        ArgumentType::Value(_) | ArgumentType::Target => false,
    }
}

/// The size of an expression.
pub(super) fn count_parts(expr: &Expr) -> usize {
    let all = |list: &[Node<Expr>]| list.iter().map(|e| count_parts(&e.value)).sum::<usize>();
    1 + match expr {
        Expr::Text(texts) => texts
            .iter()
            .map(|part| match part {
                TextPart::Literal(_) => 1,
                TextPart::Expr(inner) => count_parts(&inner.value),
            })
            .sum(),
        Expr::List(items) | Expr::Call(_, items) => all(items),
        Expr::BuiltIn(guard) => guard.arguments.values().map(|e| count_parts(&e.value)).sum(),
        Expr::Named(guard) => {
            all(&guard.arguments)
                + all(guard.otherwise.as_slice())
                + count_parts(&guard.condition.value)
        }
        Expr::Field(of, _) | Expr::Not(of) => count_parts(&of.value),
        Expr::Binary(_, left, right) => count_parts(&left.value) + count_parts(&right.value),
        Expr::Bool(_)
        | Expr::Int(_)
        | Expr::Mode(_)
        | Expr::Bytes(_)
        | Expr::Duration(_)
        | Expr::Name(_) => 0,
    }
}
