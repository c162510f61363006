//! Checks arguments against the catalogue.

use std::collections::BTreeMap;

use super::checker::Checker;
use super::conversions::convert;
use super::scope::SymbolKind;
use super::typing::{Evaluation, is_hosts, is_textual, with_article};
use crate::catalogue::{Argument, ArgumentType, Function, GuardName, SimpleType, Type};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op, TextPart};
use crate::span::{Node, Span};

/// Arguments, by their names in the catalogue.
pub(super) type NamedArguments = BTreeMap<&'static str, Node<Expr>>;

impl Checker<'_> {
    /// Checks the arguments of a guard or function. `span` is that of the whole call.
    pub(super) fn check_positional(
        &mut self,
        of: &'static str,
        wanted: &'static [Argument],
        values: &[Node<Expr>],
        span: Span,
        evaluation: Evaluation,
    ) -> NamedArguments {
        let mut arguments = NamedArguments::new();
        for (argument, value) in wanted.iter().zip(values) {
            // The program of `succeeds` runs on the guard's own hosts.
            let evaluation = if argument.name == "program" && of == GuardName::Succeeds.as_str() {
                Evaluation::PerGuardHost
            } else {
                evaluation
            };
            if let Some(value) = self.check_argument(argument, value, evaluation) {
                arguments.insert(argument.name, value);
            }
        }
        if let Some(extra) = values.get(wanted.len()) {
            self.report(
                Diagnostic::new(
                    Code::ExtraArgument,
                    format!("`{of}` takes {}", arity(wanted)),
                    extra.span,
                )
                .label("one too many")
                .help(format!("write `{}`", signature(of, wanted))),
            );
        }
        for missing in wanted.iter().skip(values.len()).filter(|a| !a.optional) {
            self.report(
                Diagnostic::new(
                    Code::MissingArgument,
                    format!("`{of}` is missing its argument `{}`: {}", missing.name, missing.doc),
                    span,
                )
                .label(format!("`{}` is missing", missing.name))
                .help(format!("write `{}`", signature(of, wanted))),
            );
        }
        arguments
    }

    /// Reports an error and returns `None` if the value is invalid.
    pub(super) fn check_argument(
        &mut self,
        argument: &'static Argument,
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Node<Expr>> {
        match argument.ty {
            ArgumentType::Value(types) => {
                return self.check_value(argument, types, value, evaluation);
            }
            ArgumentType::Word(words) => self.check_word(argument, words, value)?,
            ArgumentType::Words(words) => return self.check_words(argument, words, value),
            ArgumentType::WordOrText => return self.check_word_or_text(value, evaluation),
            ArgumentType::Target => self.check_target_argument(argument, value, evaluation)?,
            ArgumentType::Template => {
                if crate::parse::plain(value).is_none() {
                    self.report(
                        Diagnostic::new(Code::WrongType, "expected a template name", value.span)
                            .label("not plain text")
                            .help("`check` has to know this, because it reads the template: write the name without values, and one line for each template"),
                    );
                    return None;
                }
            }
        }
        Some(value.clone())
    }

    fn check_value(
        &mut self,
        argument: &Argument,
        types: &[SimpleType],
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Node<Expr>> {
        let found = self.type_of(value, evaluation)?;
        let (inner, optional) = match &found {
            Type::Optional(inner) => (inner.as_ref(), true),
            other => (other, false),
        };
        if *inner == Type::Secret && !types.contains(&SimpleType::Secret) {
            self.report_secret(value.span, &format!("the argument `{}`", argument.name));
            return None;
        }
        let checked = if types.iter().any(|t| accepts(*t, inner, value)) {
            value.clone()
        } else if let Some(converted) = types.iter().find_map(|t| converted(*t, inner, value)) {
            converted
        } else {
            let wanted: Vec<&str> = types.iter().map(|t| t.as_str()).collect();
            self.report_wrong_type(value.span, &wanted.join(" or "), &found);
            return None;
        };
        if optional && !argument.optional {
            self.report_maybe_unset(value);
            return None;
        }
        Some(checked)
    }

    fn check_word(
        &mut self,
        argument: &Argument,
        words: &[&str],
        value: &Node<Expr>,
    ) -> Option<()> {
        if let Expr::Name(word) = &value.value
            && words.contains(&word.as_str())
        {
            return Some(());
        }
        let shown = self.source_text(value.span);
        let known = one_of(words);
        if self.uses_values(value) {
            // The intention is clear, so its names count as used.
            self.type_of(value, Evaluation::PerHost);
            let message = format!("expected {known}, found `{shown}`");
            self.report(
                Diagnostic::new(Code::UnknownWord, message, value.span)
                    .label("a value, not a word")
                    .help("`check` has to know this, because the word decides which safety rules apply: write a step for each word, and choose with `when`"),
            );
            return None;
        }
        self.report(
            Diagnostic::new(
                Code::UnknownWord,
                format!("expected {known}, found `{shown}`"),
                value.span,
            )
            .label("unknown here")
            .help(argument.doc)
            .suggest(&shown, words.iter().copied()),
        );
        None
    }

    fn check_words(
        &mut self,
        argument: &Argument,
        words: &[&str],
        value: &Node<Expr>,
    ) -> Option<Node<Expr>> {
        let items = match &value.value {
            Expr::List(items) => items.clone(),
            _ => vec![value.clone()],
        };
        for item in &items {
            self.check_word(argument, words, item)?;
        }
        Some(Node::new(Expr::List(items), value.span))
    }

    pub(super) fn check_word_or_text(
        &mut self,
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Node<Expr>> {
        let Expr::Name(word) = &value.value else {
            let ty = self.type_of(value, evaluation)?;
            if matches!(value.value, Expr::Text(_)) {
                return Some(value.clone());
            }
            // Only a bare name could be taken for a word.
            if is_textual(&ty) {
                let text = Expr::Text(vec![TextPart::Expr(value.clone())]);
                return Some(Node::new(text, value.span));
            }
            if ty == Type::Secret {
                self.report_secret(value.span, "a name");
            } else {
                self.report(
                    Diagnostic::new(Code::WrongType, "expected a word or quoted text", value.span)
                        .label(format!("this is {}", with_article(&ty)))
                        .help(match ty {
                            Type::List(_) => {
                                "write one line for each value, or `for` around the line"
                            }
                            _ => "put the value in quotation marks: `\"{value}\"`",
                        }),
                );
            }
            return None;
        };
        let names_value = self.scope.peek(word).is_some_and(|symbol| {
            let ty = symbol.ty.as_ref();
            symbol.kind != SymbolKind::Target
                && ty.is_some_and(|ty| is_textual(ty) || *ty == Type::Secret)
        });
        if names_value {
            // The intention is clear, so the name counts as used.
            let declared = self.scope.get(word).map(|s| s.span).unwrap_or_default();
            self.report(
                Diagnostic::new(
                    Code::AmbiguousWord,
                    format!("`{word}` means the word itself here, not the value with that name"),
                    value.span,
                )
                .label("read as the word itself")
                .with_label(declared, "a value with this name is declared here")
                .help(format!("write `\"{{{word}}}\"` for the value, `\"{word}\"` for the word"))
                .replace_with(Some(&format!("\"{{{word}}}\""))),
            );
            return None;
        }
        Some(value.clone())
    }

    fn check_target_argument(
        &mut self,
        argument: &Argument,
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<()> {
        let found = self.type_of(value, evaluation)?;
        if !is_hosts(&found) {
            let help = match &value.value {
                Expr::Text(_) => Some("use `group(NAME)` or `hosts(\"PATTERN\")`".to_owned()),
                _ => None,
            };
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    format!("expected a target, found {}", with_article(&found)),
                    value.span,
                )
                .label(format!("this is {}", with_article(&found)))
                .maybe_help(help),
            );
            return None;
        }
        if argument.name == "members" {
            self.mark_as_members(value);
            // A step on no hosts is skipped, and so are its guards.
            let own = self.step_hosts.as_ref() == Some(&value.value);
            if self.may_be_empty(value) && !own {
                self.report(
                    Diagnostic::new(
                        Code::MaybeEmptyTarget,
                        "a guard on no members would pass without checking anything",
                        value.span,
                    )
                    .label("may have no hosts")
                    .help("use a target that always has hosts, or remove `expect any` from its declaration"),
                );
                return None;
            }
        }
        Some(())
    }

    /// Records that a target consists of cluster members. In a procedure, that is the runbook's
    /// target that was passed to it.
    pub(super) fn mark_as_members(&mut self, hosts: &Node<Expr>) {
        let Expr::Name(name) = &hosts.value else {
            return;
        };
        let target = match self.scope.argument(name).map(|argument| &argument.value) {
            Some(Expr::Name(target)) => target.clone(),
            Some(_) => return,
            None if self.scope.in_procedure => return,
            None => name.clone(),
        };
        self.member_targets.insert(target);
    }

    pub(super) fn may_be_empty(&self, expr: &Node<Expr>) -> bool {
        match &expr.value {
            Expr::Name(name) => self.scope.peek(name).is_some_and(|s| s.may_be_empty),
            Expr::Call(name, arguments) => {
                Function::parse(&name.value).is_some_and(|f| f.entry().may_be_empty)
                    || arguments.iter().any(|a| {
                        !matches!(a.value, Expr::Text(_))
                            && self.may_be_empty_argument(&name.value, a)
                    })
            }
            Expr::Binary(Op::Except | Op::Where, ..) => true,
            Expr::Binary(Op::Union, l, r) => self.may_be_empty(l) && self.may_be_empty(r),
            Expr::Binary(Op::Or, l, r) => self.may_be_empty(l) || self.may_be_empty(r),
            _ => false,
        }
    }

    fn may_be_empty_argument(&self, function: &str, argument: &Node<Expr>) -> bool {
        // A group can have the same name as a target.
        function != "group" && self.may_be_empty(argument)
    }

    /// The source text of a span.
    pub(super) fn source_text(&self, span: Span) -> String {
        self.sources
            .get(span.source)
            .and_then(|s| s.text.get(span.start..span.end))
            .unwrap_or_default()
            .to_owned()
    }
}

/// For example `snapshot-verified(path, sha256?)`.
pub fn signature(name: &str, arguments: &[Argument]) -> String {
    let list: Vec<String> = arguments
        .iter()
        .map(|a| format!("{}{}", a.name, if a.optional { "?" } else { "" }))
        .collect();
    format!("{name}({})", list.join(", "))
}

/// "`a`, `b` or `c`".
pub(super) fn one_of(words: &[&str]) -> String {
    let quoted: Vec<String> = words.iter().map(|w| format!("`{w}`")).collect();
    match quoted.as_slice() {
        [init @ .., last] if !init.is_empty() => format!("{} or {last}", init.join(", ")),
        _ => quoted.join(""),
    }
}

fn arity(arguments: &[Argument]) -> String {
    let most = arguments.len();
    let least = arguments.iter().filter(|a| !a.optional).count();
    let noun = if most == 1 { "argument" } else { "arguments" };
    if least == most { format!("{most} {noun}") } else { format!("{least} to {most} {noun}") }
}

/// A computed text where a constant one would be checked for its form.
fn converted(wanted: SimpleType, found: &Type, value: &Node<Expr>) -> Option<Node<Expr>> {
    let wanted = match wanted {
        SimpleType::Sha256 => Type::Sha256,
        SimpleType::Version => Type::Version,
        SimpleType::Versions => Type::List(Box::new(Type::Version)),
        _ => return None,
    };
    if crate::parse::plain(value).is_some() {
        return None;
    }
    convert(&wanted, found, value)
}

fn accepts(wanted: SimpleType, found: &Type, value: &Node<Expr>) -> bool {
    match wanted {
        SimpleType::Bool => *found == Type::Bool,
        SimpleType::Int => *found == Type::Int,
        SimpleType::Mode => *found == Type::Mode,
        SimpleType::Bytes => *found == Type::Bytes,
        SimpleType::Duration => *found == Type::Duration,
        SimpleType::Text | SimpleType::Path => is_textual(found),
        SimpleType::Sha256 => {
            *found == Type::Sha256
                || crate::parse::plain(value).is_some_and(|t| runbook_text::literal::is_sha256(&t))
        }
        SimpleType::Version => {
            *found == Type::Version
                || crate::parse::plain(value).is_some_and(|t| runbook_text::literal::is_version(&t))
        }
        SimpleType::Versions => *found == Type::List(Box::new(Type::Version)),
        SimpleType::Names => {
            matches!(found, Type::Map(_)) || matches!(found, Type::List(of) if is_textual(of))
        }
        SimpleType::Snapshot => *found == Type::Snapshot,
        SimpleType::Map => matches!(found, Type::Map(_)),
        SimpleType::Secret => *found == Type::Secret,
    }
}
