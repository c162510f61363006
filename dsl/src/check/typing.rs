//! Infers and checks the types of expressions.

use super::checker::Checker;
use super::expansion::Meaning;
use super::host_sets::is_single_host;
use super::scope::{BUILTIN_NAMES, SymbolKind};
use crate::catalogue::{Function, HostFact, Type};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op, TextPart};
use crate::span::{Node, Span};

/// How often an expression is evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evaluation {
    /// Once for all hosts.
    Once,
    /// For each host of a step.
    PerHost,
    /// For each host of a guard, before anything is read from it.
    PerGuardHost,
    /// At each check of a condition, which can have guards.
    Condition,
    /// The same for each host of a step, an `on` or a `where`.
    HostCondition,
}

impl Evaluation {
    pub(super) const fn is_condition(self) -> bool {
        matches!(self, Self::Condition | Self::HostCondition)
    }

    /// For a part of a condition that keeps its value from the plan.
    pub(super) const fn for_fixed_value(self) -> Self {
        match self {
            Self::Condition => Self::Once,
            Self::HostCondition => Self::PerHost,
            other => other,
        }
    }
}

/// What a call of `setting` uses, among a step's host values.
const MEMBER_SETTINGS: &str = "member.settings";

/// Whether a host value such as `member.role` is only known once the member has been observed.
pub fn is_member_state(value: &str) -> bool {
    matches!(
        value,
        "member.db_size"
            | "member.db_size_in_use"
            | "member.quota"
            | "member.role"
            | "member.version"
            | "member.raft_index"
            | "member.alarm"
            | MEMBER_SETTINGS
    )
}

/// The type of a field of `member`, or of a host such as a loop's value.
pub fn type_of_member_field(field: &str) -> Option<Type> {
    match field {
        "quota_bytes" => Some(Type::Optional(Box::new(Type::Bytes))),
        "db_size" | "db_size_in_use" | "quota" => Some(Type::Bytes),
        "version" => Some(Type::Version),
        "raft_index" => Some(Type::Int),
        // On a host, `name` is the host's own.
        "member_name" => Some(Type::Text),
        "extra" => Some(Type::List(Box::new(Type::Text))),
        // Only templates can use these.
        "wal_dir" | "peer_tls" => None,
        text => builtin_fields("member").contains(&text).then_some(Type::Text),
    }
}

/// The fields of `member` that an expression can use.
pub(super) fn member_fields() -> Vec<&'static str> {
    let all = builtin_fields("member").iter().copied();
    all.chain(["member_name"]).filter(|field| type_of_member_field(field).is_some()).collect()
}

/// Whether a host or a snapshot has a field of this name.
pub(crate) fn is_field(name: &str) -> bool {
    type_of_member_field(name).is_some()
        || builtin_fields("host").contains(&name)
        || SNAPSHOT_FIELDS.contains(&name)
}

/// Fields of a built-in name, including those that only templates can use.
pub fn builtin_fields(name: &str) -> &'static [&'static str] {
    match name {
        "run" => &["id"],
        "host" => &["name", "address", "os", "os_version", "arch", "cores", "memory", "kernel"],
        "member" => &[
            "name",
            "cluster",
            "address",
            "client_url",
            "peer_url",
            "listen_client_urls",
            "listen_peer_urls",
            "data_dir",
            "wal_dir",
            "pki_dir",
            "config",
            "unit",
            "user",
            "scheme",
            "peer_scheme",
            "peer_tls",
            "binary",
            "quota_bytes",
            "extra",
            "db_size",
            "db_size_in_use",
            "quota",
            "version",
            "role",
            "raft_index",
            "alarm",
            "ca_file",
            "cert_file",
            "key_file",
            "peer_cert_file",
            "peer_key_file",
            "etcdctl",
        ],
        _ => &[],
    }
}

pub const SNAPSHOT_FIELDS: &[&str] = &["size", "revision", "sha256", "hash", "total-keys"];

impl Checker<'_> {
    /// Reports an error and returns `None` if the expression is invalid.
    pub(super) fn type_of(&mut self, expr: &Node<Expr>, evaluation: Evaluation) -> Option<Type> {
        match &expr.value {
            Expr::Bool(_) => Some(Type::Bool),
            Expr::Int(_) => Some(Type::Int),
            Expr::Mode(_) => Some(Type::Mode),
            Expr::Bytes(_) => Some(Type::Bytes),
            Expr::Duration(_) => Some(Type::Duration),
            Expr::Text(parts) => {
                self.reject_jinja(expr.span);
                self.check_text_parts(parts, evaluation);
                Some(Type::Text)
            }
            Expr::List(items) => self.type_of_list(items, evaluation.for_fixed_value()),
            Expr::Name(name)
                if name == "host"
                    && matches!(evaluation, Evaluation::PerHost | Evaluation::HostCondition)
                    && self.conditions.depth > 0 =>
            {
                self.use_host_value("host.name", expr.span, evaluation)?;
                self.conditions.meanings.insert(expr.span, Meaning::Host);
                Some(Type::Host)
            }
            Expr::Name(name)
                if name == "here"
                    && self.conditions.depth > 0
                    && self.scope.peek(name).is_none()
                    && self.own_guard(name).is_none() =>
            {
                self.conditions.meanings.insert(expr.span, Meaning::Here);
                Some(Type::Target)
            }
            Expr::Name(name)
                if evaluation.is_condition()
                    && self.scope.peek(name).is_none()
                    && self.is_guard(name) =>
            {
                self.type_of_guard(Node::new(name, expr.span), &[], expr.span, evaluation)
            }
            Expr::Call(name, arguments)
                if evaluation.is_condition() && self.is_guard(&name.value) =>
            {
                let name = Node::new(name.value.as_str(), name.span);
                self.type_of_guard(name, arguments, expr.span, evaluation)
            }
            // Only the checker creates these, after it has checked them.
            Expr::BuiltIn(_) | Expr::Named(_) => Some(Type::Bool),
            Expr::Name(name) => {
                let ty = self.type_of_name(name, expr.span, evaluation);
                if self.scope.host_lets.contains_key(name) {
                    self.use_host_value(name, expr.span, evaluation)?;
                }
                ty
            }
            Expr::Field(of, field) => self.type_of_field(of, field, evaluation),
            Expr::Call(name, arguments) => {
                self.type_of_function(name, arguments, expr.span, evaluation)
            }
            Expr::Binary(Op::Of, name, host) => self.type_of_host_variable(name, host, evaluation),
            Expr::Binary(op @ (Op::In | Op::NotIn), value, list) => {
                self.type_of_in(*op, value, list, evaluation)
            }
            Expr::Binary(op, left, right) => match expr.value.as_binding() {
                Some(binding) => self.type_of_binding(*op, binding, evaluation),
                None => self.type_of_binary(*op, left, right, evaluation),
            },
            Expr::Not(inner) => {
                let ty = self.type_of(inner, evaluation)?;
                if ty == Type::Bool {
                    return Some(Type::Bool);
                }
                self.report_wrong_type(inner.span, "bool", &ty);
                None
            }
        }
    }

    fn reject_jinja(&mut self, text: Span) {
        let is_known =
            |name: &str| self.scope.peek(name).is_some() || BUILTIN_NAMES.contains(&name);
        let source = &self.sources[text.source].text;
        self.problems.extend(crate::ansible::jinja_in_text(source, text, is_known));
    }

    /// Checks the expressions in text: each must be printable.
    fn check_text_parts(&mut self, parts: &[TextPart], evaluation: Evaluation) {
        for part in parts {
            if let TextPart::Expr(expr) = part {
                self.check_printable(expr, "this text", evaluation);
            }
        }
    }

    /// Checks a value that becomes text in `place`.
    pub(super) fn check_printable(
        &mut self,
        expr: &Node<Expr>,
        place: &str,
        evaluation: Evaluation,
    ) {
        if let Some(ty) = self.type_of(expr, evaluation) {
            self.check_printable_type(expr, ty, place);
        }
    }

    pub(super) fn check_printable_type(&mut self, expr: &Node<Expr>, ty: Type, place: &str) {
        match &ty {
            ty if *ty.item() == Type::Secret => self.report_secret(expr.span, place),
            Type::Optional(_) => self.report_maybe_unset(expr),
            Type::Target | Type::Snapshot | Type::List(_) | Type::Map(_) => {
                let help = match ty {
                    Type::Snapshot => "use one of its fields, such as `{snap.revision}`",
                    Type::Target => "describe the hosts in words; the plan lists them",
                    _ => "use a single value",
                };
                self.report(
                    Diagnostic::new(
                        Code::WrongType,
                        format!("{} can't be used in text", with_article(&ty)),
                        expr.span,
                    )
                    .label(with_article(&ty))
                    .help(help),
                );
            }
            _ => {}
        }
    }

    fn type_of_list(&mut self, items: &[Node<Expr>], evaluation: Evaluation) -> Option<Type> {
        let mut of: Option<Type> = None;
        for item in items {
            let ty = self.type_of(item, evaluation)?;
            match &of {
                Some(first) if *first != ty => {
                    self.report_wrong_type(item.span, &first.to_string(), &ty);
                    return None;
                }
                _ => of = Some(ty),
            }
        }
        Some(Type::List(Box::new(of.unwrap_or(Type::Text))))
    }

    fn type_of_name(&mut self, name: &str, span: Span, evaluation: Evaluation) -> Option<Type> {
        if crate::checked::given_name(name).is_some() {
            return Some(Type::Text);
        }
        self.record_use(name, span);
        if let Some(symbol) = self.scope.get(name) {
            if symbol.kind == SymbolKind::Output {
                self.report_misused_output(name, span);
                return None;
            }
            return symbol.ty.clone();
        }
        match name {
            "cluster" => return Some(Type::Text),
            "run" | "host" | "member" => {
                let field = builtin_fields(name).first().copied().unwrap_or_default();
                self.report(
                    Diagnostic::new(
                        Code::UnknownField,
                        format!("`{name}` isn't a value by itself"),
                        span,
                    )
                    .label("a field is missing")
                    .help(format!("use one of its fields, such as `{name}.{field}`")),
                );
                return None;
            }
            _ => {}
        }
        self.report_undefined(name, span, evaluation);
        None
    }

    fn report_undefined(&mut self, name: &str, span: Span, evaluation: Evaluation) {
        let mut found =
            Diagnostic::new(Code::UndefinedName, format!("`{name}` is not defined"), span)
                .label("no such name");
        if let Some(gives) = self.scope.given_later(name) {
            found = found
                .label("has no value yet")
                .with_label(gives, "has a value once this step has ended")
                .help("move this line into a later step, or join both commands in one `shell`");
        } else if let Some(later) = self.scope.declared_later(name) {
            found = found
                .label("used before it is declared")
                .with_label(later, "declared here")
                .help("declare it above its first use");
        } else if self.is_guard(name) {
            found = found.help(misplaced_guard(name));
        } else if name == "leader" {
            found = found
                .help("say among which hosts, in a target: `target current = leader(members)`");
        } else if matches!(name, "best" | "first") {
            found = found.help(format!("say among which hosts: `{name}(members)`"));
        } else if name == "etcd" {
            found = found.help("for the hosts of an inventory group, write `group(etcd)`; text needs quotation marks");
        } else if name == "here" {
            found = found.help("`here` can stand alone after a step's `on`, or in a condition: `succeeds(here, \"...\")`");
        } else if matches!(name, "initial_cluster" | "token" | "state") {
            found =
                found.help(format!("`{name}` has a value only in the member's environment file"));
        } else {
            let reserved = if self.scope.in_procedure { &[] } else { BUILTIN_NAMES };
            let mut known = Vec::new();
            if self.may_suggest() {
                known.extend(self.scope.names().chain(reserved.iter().copied()));
                if evaluation.is_condition() {
                    known.extend(self.guard_names());
                }
            }
            let what = if !self.conditions.open.is_empty() {
                "a guard sees only its own parameters and built-in names: make it a parameter"
            } else if self.scope.in_procedure {
                "a procedure sees only its own parameters and built-in names: make it a parameter"
            } else {
                "declare it as a parameter, target or let; text needs quotation marks"
            };
            found = found.help(what).suggest(name, known);
        }
        self.report(found);
    }

    fn type_of_field(
        &mut self,
        of: &Node<Expr>,
        field: &Node<String>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        self.etcdctl_uses.note_field(field);
        if let Expr::Name(name) = &of.value
            && self.scope.peek(name).is_none()
            && !builtin_fields(name).is_empty()
        {
            return self.type_of_builtin_field(name, of.span, field, evaluation);
        }
        let ty = self.type_of_single(of, evaluation.for_fixed_value())?;
        self.type_of_owners_field(&ty, of, field)
    }

    /// Like [`Self::type_of`], but a target that is at most one host counts as a host.
    pub(super) fn type_of_single(
        &mut self,
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        let ty = self.type_of(value, evaluation)?;
        let is_host = ty == Type::Target && is_single_host(&self.scope.targets, &value.value);
        Some(if is_host { Type::Host } else { ty })
    }

    /// `ty` is the type of `of`.
    pub(super) fn type_of_owners_field(
        &mut self,
        ty: &Type,
        of: &Node<Expr>,
        field: &Node<String>,
    ) -> Option<Type> {
        let known: &[&str] = if *ty == Type::Snapshot {
            SNAPSHOT_FIELDS
        } else if matches!(ty, Type::Host | Type::HostOf(_)) {
            &member_fields()
        } else {
            &[]
        };
        let found = match (ty, field.value.as_str()) {
            (Type::Snapshot, "size") => Some(Type::Bytes),
            (Type::Snapshot, "revision" | "hash" | "total-keys") => Some(Type::Int),
            (Type::Snapshot, "sha256") => Some(Type::Sha256),
            (Type::Host | Type::HostOf(_), name) if of.value != Expr::Name("member".to_owned()) => {
                type_of_member_field(name)
            }
            _ => None,
        };
        if found.is_none() && of.value == Expr::Name("member".to_owned()) {
            self.report_hidden_field(field);
        } else if found.is_none() && *ty == Type::Target {
            self.report_field_of_target(of, field);
        } else if found.is_none() {
            self.report_unknown_field(&with_article(ty), field, known);
        }
        found
    }

    fn type_of_builtin_field(
        &mut self,
        name: &str,
        span: Span,
        field: &Node<String>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        if name != "run" {
            let span = crate::parse::join(span, field.span);
            self.use_host_value(&format!("{name}.{}", field.value), span, evaluation)?;
        }
        if let ("host", Some(fact)) = (name, HostFact::parse(&field.value)) {
            return Some(fact.ty());
        }
        match (name, field.value.as_str()) {
            ("run", "id") | ("host", "name" | "address") => Some(Type::Text),
            ("member", field) if type_of_member_field(field).is_some() => {
                type_of_member_field(field)
            }
            _ => {
                self.report_unknown_field(&format!("`{name}`"), field, builtin_fields(name));
                None
            }
        }
    }

    fn report_field_of_target(&mut self, target: &Node<Expr>, field: &Node<String>) {
        let hosts = self.source_text(target.span);
        let name = &field.value;
        let help = match name.as_str() {
            "count" | "length" | "len" | "size" => format!("write `count({hosts})`"),
            _ => format!(
                "choose one host: `first({hosts}).{name}`, or `m.{name}` in `for m in {hosts}`"
            ),
        };
        let message = format!("a target has no field `{name}`");
        let error = Diagnostic::new(Code::UnknownField, message, field.span);
        self.report(error.label("no such field").help(help));
    }

    /// Reports a field of `member` where a parameter named `member` hides the host's member.
    fn report_hidden_field(&mut self, field: &Node<String>) {
        self.report(
            Diagnostic::new(
                Code::UnknownField,
                format!("`member` is a parameter here and has no field `{}`", field.value),
                field.span,
            )
            .label("no such field")
            .help("rename the parameter, or move the step into a procedure, where `member` is the host's member"),
        );
    }

    fn report_unknown_field(&mut self, of: &str, field: &Node<String>, known: &[&str]) {
        let mut help = (!known.is_empty()).then(|| format!("its fields are {}", known.join(", ")));
        if known.contains(&"role") && matches!(&*field.value, "is_leader" | "is_learner" | "leader")
        {
            let role = field.value.trim_start_matches("is_");
            help = Some(format!("compare its role: `member.role == \"{role}\"`"));
        } else if of == with_article(&Type::Backup) {
            let name = &field.value;
            help = Some(format!(
                "a backup that exists before the run has fields once it is read, as in `let snap = snapshot.inspect(BACKUP)` and `snap.{name}`; a `new` one has none, and the run prints its name at the end"
            ));
        } else if known.contains(&"role")
            && matches!(&*field.value, "revision" | "id" | "raft_term")
        {
            help = Some(
                "ask etcd for it, as in `output(\"{member.etcdctl} endpoint status -w fields\")`"
                    .to_owned(),
            );
        } else if let Some(help) = &mut help
            && known.contains(&"address")
        {
            let name = &field.value;
            help.push_str(&format!(
                "; to read an inventory variable, declare `param {name}: string`, and write `{name}` for the current host or `m.{name}` for another"
            ));
        }
        self.report(
            Diagnostic::new(
                Code::UnknownField,
                format!("{of} has no field `{}`", field.value),
                field.span,
            )
            .label("no such field")
            .maybe_help(help)
            .suggest(&field.value, known.iter().copied()),
        );
    }

    fn type_of_function(
        &mut self,
        name: &Node<String>,
        arguments: &[Node<Expr>],
        span: Span,
        evaluation: Evaluation,
    ) -> Option<Type> {
        let Some(function) = Function::parse(&name.value) else {
            if evaluation.is_condition() {
                self.report_unknown_guard(name);
                return None;
            }
            let word = name.value.as_str();
            let unknown = Diagnostic::new(
                Code::UnknownFunction,
                format!("no function is named `{word}`"),
                name.span,
            )
            .label("unknown");
            self.report(if self.is_guard(word) {
                unknown.help(misplaced_guard(word))
            } else {
                unknown.suggest(word, crate::catalogue::FUNCTIONS.iter().map(|f| f.name))
            });
            return None;
        };
        let entry = function.entry();
        match (function, arguments) {
            (Function::Count, [values]) => return self.type_of_count(values, evaluation),
            (Function::Max | Function::Min, [hosts, value]) => {
                return self.type_of_extreme(hosts, value, evaluation);
            }
            (Function::Count | Function::Max | Function::Min, _) => {
                self.report_aggregate_arguments(function, span);
                return None;
            }
            _ => {}
        }
        match function {
            Function::Output if !evaluation.is_condition() => {
                self.report_unnamed_output(span);
                return None;
            }
            Function::Output => self.use_host_value(entry.name, span, evaluation)?,
            Function::Setting => self.use_host_value(MEMBER_SETTINGS, span, evaluation)?,
            _ => {}
        }
        let evaluation = match function {
            Function::Number | Function::WithUnit | Function::Lookup => evaluation,
            _ => evaluation.for_fixed_value(),
        };
        let checked =
            self.check_positional(entry.name, entry.arguments, arguments, span, evaluation);
        if function == Function::Output {
            self.check_shell_text(checked.get("program")?, None);
        }
        if function == Function::Lookup {
            // No expression makes a map, so this only looks up a name again.
            return Some(self.type_of(checked.get("map")?, evaluation)?.item().clone());
        }
        Some((entry.result)())
    }

    fn type_of_binary(
        &mut self,
        op: Op,
        left: &Node<Expr>,
        right: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        // Check both sides first, so that errors in both are reported.
        let l = self.type_of(left, evaluation);
        let r = self.type_of(right, evaluation);
        self.type_of_result(op, (l?, left), (r?, right))
    }

    /// The type of `left OP right`, from the types of both sides.
    pub(super) fn type_of_result(
        &mut self,
        op: Op,
        (l, left): (Type, &Node<Expr>),
        (r, right): (Type, &Node<Expr>),
    ) -> Option<Type> {
        if let (Op::Or, Type::Optional(inner)) = (op, &l) {
            return self.type_of_fallback((inner.as_ref(), left), (&r, right));
        }
        for (ty, side) in [(&l, left), (&r, right)] {
            if matches!(ty, Type::Optional(_)) {
                self.report_maybe_unset(side);
                return None;
            }
            if *ty == Type::Secret || matches!(ty, Type::Map(of) if **of == Type::Secret) {
                self.report_secret(side.span, "an expression");
                return None;
            }
        }
        if matches!(op, Op::Eq | Op::Ne) {
            self.check_can_be_equal(left, &l, right);
            self.check_can_be_equal(right, &r, left);
        }
        let result = operator_result(op, &l, &r)
            .or_else(|| operator_result(op, as_version(&l, left), as_version(&r, right)));
        if result.is_none() {
            let span = crate::parse::join(left.span, right.span);
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    format!(
                        "`{}` doesn't work with {} and {}",
                        op.as_str(),
                        with_article(&l),
                        with_article(&r)
                    ),
                    span,
                )
                .label(format!("{} {} {}", l, op.as_str(), r))
                .maybe_help(operator_help(op, &l, &r)),
            );
        }
        result
    }

    /// `with or member`: an optional parameter with a fallback.
    fn type_of_fallback(
        &mut self,
        (optional, left): (&Type, &Node<Expr>),
        (fallback, right): (&Type, &Node<Expr>),
    ) -> Option<Type> {
        let (fallback, may_be_unset) = match fallback {
            Type::Optional(inner) => (inner.as_ref(), true),
            other => (other, false),
        };
        for (ty, side) in [(optional, left), (fallback, right)] {
            if *ty == Type::Secret {
                self.report_secret(side.span, "an expression");
                return None;
            }
        }
        let ty = if optional == fallback {
            optional.clone()
        } else if is_hosts(optional) && is_hosts(fallback) {
            Type::Target
        } else if is_textual(optional) && is_textual(fallback) {
            Type::Text
        } else {
            self.report_wrong_type(right.span, &optional.to_string(), fallback);
            return None;
        };
        Some(if may_be_unset { Type::Optional(Box::new(ty)) } else { ty })
    }

    pub(super) fn report_wrong_type(&mut self, span: Span, wanted: &str, found: &Type) {
        let help = match (wanted, found) {
            ("bytes", Type::Int) => Some("sizes need a unit: `64MiB`"),
            ("bool", _) if self.source_follows_not(span) => {
                Some("`not` binds more tightly than a comparison: write `not (a == b)` or `a != b`")
            }
            ("duration", Type::Int) => Some("durations need a unit: `30s`"),
            ("mode", _) => Some(
                "permission bits are octal, with a leading 0: `0644`; a parameter for them needs the type `mode`",
            ),
            _ => None,
        };
        self.report(
            Diagnostic::new(
                Code::WrongType,
                format!("expected {wanted}, found {}", with_article(found)),
                span,
            )
            .label(format!("this is {}", with_article(found)))
            .maybe_help(help.map(str::to_owned)),
        );
    }

    fn source_follows_not(&self, span: Span) -> bool {
        let before = self.sources[span.source].text.get(..span.start);
        before.is_some_and(|before| before.trim_end().ends_with(" not"))
    }

    pub(super) fn report_maybe_unset(&mut self, expr: &Node<Expr>) {
        let before = self.sources[expr.span.source].text.get(..expr.span.start);
        let help = match &expr.value {
            // Quotation marks would end the text.
            Expr::Call(..) if before.is_some_and(|text| text.ends_with('{')) => {
                let written = self.source_text(expr.span);
                format!("put `let unset = \"unset\"` above the step, and write `{{{written} or unset}}`")
            }
            Expr::Call(..) => {
                let written = self.source_text(expr.span);
                format!("add a fallback, in parentheses: `({written} or \"\")`")
            }
            Expr::Name(name) if self.scope.peek(name).is_some_and(|s| s.kind == SymbolKind::Let) => {
                format!("end `let {name} = ...` with a fallback, such as `or \"\"`")
            }
            _ => "add a fallback, such as `with or member`; give the parameter a default; or remove the `?` from its type".to_owned(),
        };
        self.report(
            Diagnostic::new(Code::MaybeUnset, "this may have no value", expr.span)
                .label("its type ends in `?`")
                .help(help),
        );
    }

    pub(super) fn report_secret(&mut self, span: Span, place: &str) {
        self.report(
            Diagnostic::new(
                Code::SecretExposed,
                format!("a secret would be shown in {place}"),
                span,
            )
            .label("secret")
            .help("use `template` to write it to a file with `mode 0600`, or pass it to a program: `shell \"...\" with NAME = SECRET`"),
        );
    }
}

fn misplaced_guard(name: &str) -> String {
    format!(
        "`{name}` is a guard: use it after `require`, `warn`, `ensure`, `when` or `where`, or in another guard"
    )
}

/// The text in `member.version < "3.6.0"` is a version.
fn as_version<'a>(ty: &'a Type, value: &Node<Expr>) -> &'a Type {
    match crate::parse::plain(value) {
        Some(text) if runbook_text::literal::is_version(&text) => &Type::Version,
        _ => ty,
    }
}

fn can_be_equal(l: &Type, r: &Type) -> bool {
    let is_comparable = !matches!(l, Type::Target | Type::Snapshot);
    (l == r && is_comparable) || (is_textual(l) && is_textual(r))
}

fn operator_result(op: Op, l: &Type, r: &Type) -> Option<Type> {
    let quantity = |t: &Type| matches!(t, Type::Int | Type::Bytes | Type::Duration);
    match op {
        Op::Add | Op::Sub if l == r && quantity(l) => Some(l.clone()),
        Op::Mul if *r == Type::Int && quantity(l) => Some(l.clone()),
        Op::Mul if *l == Type::Int && quantity(r) => Some(r.clone()),
        Op::Div if *r == Type::Int && quantity(l) => Some(l.clone()),
        Op::Div if l == r && quantity(l) => Some(Type::Int),
        Op::Eq | Op::Ne if can_be_equal(l, r) => Some(Type::Bool),
        Op::In | Op::NotIn => {
            let can_contain = match r {
                Type::List(item) => can_be_equal(l, item),
                Type::Map(_) | Type::Target => is_textual(l),
                _ => false,
            };
            can_contain.then_some(Type::Bool)
        }
        Op::Lt | Op::Le | Op::Gt | Op::Ge if l == r && (quantity(l) || *l == Type::Version) => {
            Some(Type::Bool)
        }
        Op::And | Op::Or if *l == Type::Bool && *r == Type::Bool => Some(Type::Bool),
        Op::Union | Op::Except if is_hosts(l) && is_hosts(r) => Some(Type::Target),
        _ => None,
    }
}

fn operator_help(op: Op, l: &Type, r: &Type) -> Option<String> {
    let help = match op {
        Op::In | Op::NotIn if is_textual(r) => {
            "`in` looks into a list: `version in [\"3.5.16\", \"3.5.21\"]`; to search in text, use `grep` in `succeeds(...)`"
        }
        Op::In | Op::NotIn if is_hosts(l) => "ask for each host: `host in HOSTS on OTHERS`",
        Op::Add if is_textual(l) || is_textual(r) => "use braces to join text: `\"{a}{b}\"`",
        Op::Add | Op::Sub if is_hosts(l) && is_hosts(r) => {
            "combine sets of hosts with `union` and `except`"
        }
        Op::Add | Op::Sub if *l == Type::Bytes || *r == Type::Bytes => {
            "both sides must be sizes: `snap.size + 64MiB`"
        }
        Op::Add | Op::Sub if *l == Type::Duration || *r == Type::Duration => {
            "both sides must be durations: `1m + 30s`"
        }
        _ if matches!(
            (l, r),
            (Type::Bytes, Type::Int | Type::Duration) | (Type::Int | Type::Duration, Type::Bytes)
        ) && !matches!(op, Op::Mul | Op::Div) =>
        {
            "compare a size with a size, such as `2GiB`"
        }
        _ if matches!((l, r), (Type::Duration, Type::Int) | (Type::Int, Type::Duration))
            && !matches!(op, Op::Mul | Op::Div) =>
        {
            "compare a duration with a duration, such as `30s`"
        }
        Op::Mul | Op::Div => "one side must be a plain number: `3 * snap.size`",
        _ if matches!((l, r), (Type::Text, Type::Int) | (Type::Int, Type::Text)) => {
            "turn the text into a number with `number(...)`, or put the number in quotation marks"
        }
        _ if matches!(
            (l, r),
            (Type::Text, Type::Duration | Type::Bytes) | (Type::Duration | Type::Bytes, Type::Text)
        ) =>
        {
            "turn the text into a number, and multiply it by its unit, as in `number(TEXT) * 1ms` or `number(TEXT) * 1B`"
        }
        _ => return None,
    };
    Some(help.to_owned())
}

/// Types whose values are strings.
pub(super) fn is_textual(ty: &Type) -> bool {
    matches!(
        ty,
        Type::Text
            | Type::Path
            | Type::Backup
            | Type::Url
            | Type::Host
            | Type::HostOf(_)
            | Type::Version
            | Type::Sha256
            | Type::Enum(_)
    )
}

/// Types whose values are hosts.
pub(super) fn is_hosts(ty: &Type) -> bool {
    match ty {
        Type::Target | Type::Host | Type::HostOf(_) => true,
        Type::List(of) => matches!(**of, Type::Host | Type::HostOf(_)),
        _ => false,
    }
}

/// The type with an article: `a duration`, `an int`.
pub(super) fn with_article(ty: &Type) -> String {
    match ty {
        Type::Bool => "a bool".to_owned(),
        Type::Int => "an int".to_owned(),
        Type::Bytes => "bytes".to_owned(),
        Type::Duration => "a duration".to_owned(),
        Type::Text => "a string".to_owned(),
        Type::Target => "a target".to_owned(),
        Type::Snapshot => "a snapshot".to_owned(),
        Type::Url => "a URL".to_owned(),
        Type::Enum(_) => format!("an {ty}"),
        _ => format!("a {ty}"),
    }
}
