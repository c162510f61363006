//! Checks types, defaults, counts and durations.

use super::checker::Checker;
use super::typing::{Evaluation, with_article};
use crate::ast::TypeRef;
use crate::catalogue::{TYPES, Type};
use crate::checked::{Limit, MAX_COUNT, Step, StepNumber};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::parse::plain;
use crate::span::Node;
use crate::suggest;
use runbook_text::literal::{is_sha256, is_version};

impl Checker<'_> {
    /// Reports an error and returns `None` if the type is invalid.
    pub(super) fn resolve_type(&mut self, type_ref: &Node<TypeRef>) -> Option<Type> {
        let name = &type_ref.value.name;
        let arguments = &type_ref.value.arguments;
        let ty = match name.value.as_str() {
            "bool" => Type::Bool,
            "int" => Type::Int,
            "mode" => Type::Mode,
            "bytes" => Type::Bytes,
            "duration" => Type::Duration,
            "string" => Type::Text,
            "path" => Type::Path,
            "backup" => Type::Backup,
            "revision" => self.resolve_revision(type_ref)?,
            "leases" if arguments.is_empty() => Type::leases(),
            "url" => Type::Url,
            "host" => match arguments.as_slice() {
                [group] if is_plain_name(&group.value) => {
                    Type::HostOf(group.value.name.value.clone())
                }
                [] => Type::Host,
                _ => return self.report_unknown_type(type_ref, "name one group: `host(etcd)`"),
            },
            // `check_param` notes that it takes more than hosts.
            "member" if arguments.is_empty() => Type::HostOf("etcd".to_owned()),
            "version" => Type::Version,
            "sha256" => Type::Sha256,
            "secret" => Type::Secret,
            "enum" if !arguments.is_empty() => {
                Type::Enum(arguments.iter().map(|a| a.value.name.value.clone()).collect())
            }
            "list" if arguments.len() == 1 => {
                let of = self.resolve_type(&arguments[0])?;
                if matches!(of, Type::List(_) | Type::Map(_) | Type::Optional(_)) {
                    self.report_unknown_type(
                        type_ref,
                        "a list can hold only plain values: `list(host)`",
                    );
                    return None;
                }
                Type::List(Box::new(of))
            }
            "map" => self.resolve_map(type_ref)?,
            "enum" => {
                return self.report_unknown_type(
                    type_ref,
                    "list the allowed words: `enum(small, medium, large)`",
                );
            }
            "list" => {
                return self
                    .report_unknown_type(type_ref, "add the type of its values: `list(host)`");
            }
            other => {
                let help = suggest::did_you_mean(other, TYPES.iter().map(|t| t.name))
                    .unwrap_or_else(|| {
                        let names: Vec<&str> = TYPES.iter().map(|t| t.name).collect();
                        format!("types are {}", names.join(", "))
                    });
                return self.report_unknown_type(type_ref, &help);
            }
        };
        let takes_arguments = matches!(
            ty,
            Type::Enum(_) | Type::List(_) | Type::Map(_) | Type::HostOf(_) | Type::RevisionOf(_)
        );
        if !arguments.is_empty() && !takes_arguments {
            return self.report_unknown_type(
                type_ref,
                "only `enum`, `host`, `list`, `map` and `revision` take arguments in parentheses",
            );
        }
        Some(if type_ref.value.optional { Type::Optional(Box::new(ty)) } else { ty })
    }

    /// Hosts and files aren't among its values: they are resolved before any `lookup`.
    fn resolve_map(&mut self, type_ref: &Node<TypeRef>) -> Option<Type> {
        let [of] = type_ref.value.arguments.as_slice() else {
            return self.report_unknown_type(type_ref, "add the type of its values: `map(secret)`");
        };
        match self.resolve_type(of)? {
            Type::List(_)
            | Type::Map(_)
            | Type::Optional(_)
            | Type::Path
            | Type::Backup
            | Type::Host
            | Type::HostOf(_) => self.report_unknown_type(
                type_ref,
                "a map can hold only plain values, and no hosts or local files: `map(string)`",
            ),
            of => Some(Type::Map(Box::new(of))),
        }
    }

    fn resolve_revision(&mut self, type_ref: &Node<TypeRef>) -> Option<Type> {
        if let [backup] = type_ref.value.arguments.as_slice()
            && is_plain_name(&backup.value)
            && type_ref.value.optional
            && let name = &backup.value.name.value
            && self.scope.peek(name).is_some_and(|found| found.ty == Some(Type::Backup))
        {
            self.record_use(name, backup.value.name.span);
            return Some(Type::RevisionOf(name.clone()));
        }
        let help =
            "name a parameter of type `backup` above it, and end with `?`: `revision(snapshot)?`";
        self.report_unknown_type(type_ref, help)
    }

    fn report_unknown_type(&mut self, type_ref: &Node<TypeRef>, help: &str) -> Option<Type> {
        let shown = self.source_text(type_ref.span);
        self.report(
            Diagnostic::new(Code::UnknownType, format!("`{shown}` is not a type"), type_ref.span)
                .label("unknown type")
                .help(help),
        );
        None
    }

    /// Checks a parameter's default.
    pub(super) fn check_default(&mut self, ty: &Type, value: &Node<Expr>) {
        // A word such as `latest` never means another parameter.
        let is_word = matches!(ty.item(), Type::Enum(_) | Type::Backup)
            && matches!(value.value, Expr::Name(_) | Expr::List(_));
        if is_word || !self.uses_values(value) {
            return self.check_constant(ty, value);
        }
        self.report(
            Diagnostic::new(Code::WrongType, "a default must be a constant", value.span)
                .label("`--help` shows it before any value is known")
                .help("end the type with `?` instead, and write `NAME or VALUE` where you use the parameter"),
        );
    }

    /// Whether an expression is more than a constant or an unknown word.
    pub(super) fn uses_values(&self, value: &Node<Expr>) -> bool {
        match &value.value {
            Expr::Name(name) => {
                self.scope.peek(name).is_some() || crate::checked::given_name(name).is_some()
            }
            Expr::List(items) => items.iter().any(|item| self.uses_values(item)),
            other => constant_type(other).is_none(),
        }
    }

    /// Checks that a value is a constant of this type.
    pub(super) fn check_constant(&mut self, ty: &Type, value: &Node<Expr>) {
        let ty = match ty {
            Type::Optional(inner) => inner.as_ref(),
            other => other,
        };
        if let (Type::List(of), Expr::List(items)) = (ty, &value.value) {
            for item in items {
                self.check_constant(of, item);
            }
            return;
        }
        let text = plain(value);
        let fits = match (ty, &value.value) {
            (Type::Bool, Expr::Bool(_))
            | (Type::Int | Type::RevisionOf(_), Expr::Int(_))
            | (Type::Mode, Expr::Mode(_))
            | (Type::Bytes, Expr::Bytes(_))
            | (Type::Duration, Expr::Duration(_)) => true,
            (Type::Enum(words), Expr::Name(word)) => words.contains(word),
            (Type::Backup, Expr::Name(word)) => matches!(word.as_str(), "new" | "latest"),
            (Type::Text | Type::Path | Type::Backup | Type::Host | Type::HostOf(_), _) => {
                text.is_some()
            }
            (Type::Url, _) => {
                text.is_some_and(|t| t.starts_with("http://") || t.starts_with("https://"))
            }
            (Type::Version, _) => text.is_some_and(|t| is_version(&t)),
            (Type::Sha256, _) => text.is_some_and(|t| is_sha256(&t)),
            (Type::Secret, _) => {
                self.report(
                    Diagnostic::new(Code::SecretExposed, "a secret would be visible in the runbook", value.span)
                        .label("anyone who reads the runbook could see it")
                        .help("remove the default: secrets come from the inventory or from `-e @file` on the command line"),
                );
                return;
            }
            _ => false,
        };
        if !fits {
            let found = constant_type(&value.value).map_or_else(
                || "a value that isn't constant".to_owned(),
                |t| {
                    if is_quoted(ty) && t == Type::Text {
                        "text that isn't one".to_owned()
                    } else {
                        with_article(&t)
                    }
                },
            );
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    format!("expected {ty}, found {found}"),
                    value.span,
                )
                .label(format!("not a constant of type {ty}"))
                .help(type_hint(ty)),
            );
        }
    }

    /// Checks a time: a constant, or any duration that the planner can evaluate.
    pub(super) fn check_limit(&mut self, value: &Node<Expr>) -> Option<Limit> {
        let ty = self.type_of(value, Evaluation::Once)?;
        let passed = self.as_passed(value);
        match passed.value {
            Expr::Duration(0) => {}
            Expr::Duration(ms) => return Some(Limit::Fixed(ms)),
            _ if ty == Type::Duration => return Some(Limit::Computed(value.clone())),
            _ if ty == Type::Optional(Box::new(Type::Duration)) => {
                self.report_maybe_unset(value);
                return None;
            }
            _ => {}
        }
        let mut found = Diagnostic::new(Code::WrongType, "expected a duration", passed.span)
            .label("not a duration")
            .help("write a duration above zero, such as `30s`, `5m` or `1m30s`, or a value of type `duration`");
        if passed.span != value.span {
            found = found.with_label(value.span, "used as a limit here");
        }
        self.report(found);
        None
    }

    /// Checks a time in a step's head, and sets it.
    pub(super) fn check_step_time(
        &mut self,
        which: StepNumber,
        time: &Node<Expr>,
        step: &mut Step,
    ) {
        match self.check_limit(time) {
            Some(Limit::Fixed(ms)) => step.set_number(which, ms),
            Some(Limit::Computed(time)) => set_computed(which, time, step),
            None => {}
        }
    }

    /// Checks a count in a step's head, and sets it.
    pub(super) fn check_step_count(
        &mut self,
        which: StepNumber,
        count: &Node<Expr>,
        help: &str,
        step: &mut Step,
    ) {
        let Some(ty) = self.type_of(count, Evaluation::Once) else {
            return;
        };
        let passed = self.as_passed(count);
        if ty == Type::Optional(Box::new(Type::Int)) {
            self.report_maybe_unset(count);
        } else if ty == Type::Int && !matches!(passed.value, Expr::Int(_)) {
            set_computed(which, count.clone(), step);
        } else if let Some(count) = self.check_count(&passed, help) {
            step.set_number(which, count);
        }
    }

    /// The argument of the current call if the value names a parameter, or else the value itself.
    fn as_passed(&self, value: &Node<Expr>) -> Node<Expr> {
        let argument = match &value.value {
            Expr::Name(name) => self.scope.argument(name),
            _ => None,
        };
        argument.unwrap_or(value).clone()
    }

    /// Checks a count of at least 1.
    pub(super) fn check_count(&mut self, value: &Node<Expr>, help: &str) -> Option<u64> {
        if let Expr::Int(n) = value.value
            && let Ok(n @ 1..=MAX_COUNT) = u64::try_from(n)
        {
            return Some(n);
        }
        let (message, label) = match value.value {
            Expr::Int(1..) => (format!("expected a count of at most {MAX_COUNT}"), "too many"),
            _ => ("expected a count of at least 1".to_owned(), "not a count"),
        };
        self.report(Diagnostic::new(Code::BadCount, message, value.span).label(label).help(help));
        None
    }
}

/// The placeholder is the largest number, so that no safety rule counts on a small one.
fn set_computed(which: StepNumber, value: Node<Expr>, step: &mut Step) {
    step.set_number(which, MAX_COUNT);
    step.computed.push((which, value));
}

fn is_plain_name(type_ref: &TypeRef) -> bool {
    type_ref.arguments.is_empty() && !type_ref.optional
}

/// Types whose values are written as quoted text in a fixed format.
fn is_quoted(ty: &Type) -> bool {
    matches!(ty, Type::Url | Type::Version | Type::Sha256)
}

/// The type of a constant.
fn constant_type(value: &Expr) -> Option<Type> {
    Some(match value {
        Expr::Bool(_) => Type::Bool,
        Expr::Int(_) => Type::Int,
        Expr::Mode(_) => Type::Mode,
        Expr::Bytes(_) => Type::Bytes,
        Expr::Duration(_) => Type::Duration,
        Expr::Text(parts) if !parts.iter().any(|p| matches!(p, TextPart::Expr(_))) => Type::Text,
        _ => return None,
    })
}

fn type_hint(ty: &Type) -> String {
    match ty {
        Type::Enum(words) => format!("write one of {}", words.join(", ")),
        Type::Bytes => "sizes need a unit: `64MiB`".to_owned(),
        Type::Duration => "durations need a unit: `30s`".to_owned(),
        Type::Url => "a URL begins with `https://` or `http://`".to_owned(),
        Type::Backup => "write `new`, `latest`, or a path in quotation marks".to_owned(),
        Type::Version => "write it as `\"3.5.16\"`".to_owned(),
        Type::Sha256 => "write 64 hexadecimal digits in quotation marks".to_owned(),
        Type::List(of) => format!("write a list of {of}: `[...]`"),
        Type::Int => "write a whole number".to_owned(),
        Type::Mode => "permission bits are octal, with a leading 0: `0644`".to_owned(),
        Type::Bool => "write `true` or `false`".to_owned(),
        _ => "write text in quotation marks, without braces".to_owned(),
    }
}
