//! Checks the syntax of templates and the names that they use.

use std::collections::{BTreeMap, BTreeSet};

use super::checker::Checker;
use super::loader::LoaderError;
use super::scope::{Symbol, SymbolKind};
use super::shell::Variable;
use super::template_calls::unknown_calls;
use super::typing::{Evaluation, builtin_fields, is_field, member_fields};
use crate::catalogue::Type;
use crate::checked::{ALL_HOSTS, EACH_HOST};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};
use crate::suggest;

/// Built-in names of the template engine.
const ENGINE: &[&str] = &["range", "dict", "namespace", "debug", "loop", "self", "super"];

/// Names that only the member's environment file can use.
const ENVIRONMENT_FILE: &[&str] = &["initial_cluster", "token", "state"];

/// Where and how a runbook uses a template.
#[derive(Clone, Copy)]
pub(super) struct TemplateUse {
    pub span: Span,
    /// Only the owner can read the resulting file.
    pub private: bool,
    /// The path after `to`.
    pub dest: Option<Span>,
    /// The result is the member's environment file.
    pub environment_file: bool,
}

impl Checker<'_> {
    /// Returns the values that the template reads, unless the plan knows them by the same names.
    pub(super) fn check_template(&mut self, name: &str, usage: TemplateUse) -> Vec<Variable> {
        let source = match self.load_template(name) {
            Ok(source) => source,
            Err(error) => {
                let (code, label, help) = match error {
                    LoaderError::TooLarge { .. } => {
                        (Code::TooLarge, "too large", "use `upload` for large files")
                    }
                    LoaderError::NotFound { .. } => (
                        Code::TemplateMissing,
                        "no such template",
                        "put templates in `templates/` next to the runbook",
                    ),
                    LoaderError::Unreadable { .. } => (
                        Code::TemplateMissing,
                        "can't be read",
                        "a template must be a readable file of UTF-8 text",
                    ),
                };
                self.report(
                    Diagnostic::new(code, format!("template `{name}`: {error}"), usage.span)
                        .label(label)
                        .help(help),
                );
                return Vec::new();
            }
        };
        let text = self.sources[source].text.clone();
        let known = self.template_names.get(&source).cloned();
        let Some(names) = known.or_else(|| self.parse_template(name, source, &text, usage.span))
        else {
            return Vec::new();
        };
        let mut variables = BTreeMap::new();
        for path in names {
            self.check_template_name(&path, source, &text, usage);
            if let Some(field) = path.strip_prefix("member.") {
                let place = find_word(&text, source, "member");
                self.etcdctl_uses.note_field(&Node::new(field.to_owned(), place));
            }
            variables.extend(self.local_value(&path, usage.span));
        }
        if variables.keys().any(|name| name.ends_with(ALL_HOSTS)) {
            variables.extend(self.host_variables(&text, usage.span));
        }
        variables.into_iter().collect()
    }

    /// Returns the names that it reads. None if it has a syntax error.
    fn parse_template(
        &mut self,
        name: &str,
        source: usize,
        text: &str,
        used_at: Span,
    ) -> Option<BTreeSet<String>> {
        let mut environment = minijinja::Environment::new();
        environment.set_debug(true);
        let parsed = runbook_text::template::check_size(text)
            .map_err(|why| minijinja::Error::new(minijinja::ErrorKind::SyntaxError, why))
            .and_then(|()| environment.template_from_named_str(name, text));
        let template = match parsed {
            Ok(template) => template,
            Err(error) => {
                self.report_template_syntax(&error, source, text, used_at);
                return None;
            }
        };
        let before = self.problems.len();
        let location = self.location(used_at);
        self.problems.extend(unknown_calls(&template, source, &location));
        let names: BTreeSet<_> = template.undeclared_variables(true).into_iter().collect();
        // Problems are reported for each use.
        if self.problems.len() == before {
            self.template_names.insert(source, names.clone());
        }
        Some(names)
    }

    /// The parameters that a template may read from the hosts of a target, as in `h.volume`.
    fn host_variables(&self, text: &str, span: Span) -> Vec<Variable> {
        let is_end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
        let after_dots = text.split('.').skip(1).filter_map(|rest| rest.split(is_end).next());
        let parameters = after_dots.filter(|name| !is_field(name) && self.is_plain_parameter(name));
        let variables = parameters.map(|name| {
            self.scope.get(name);
            (format!("{EACH_HOST}{name}"), Node::new(Expr::Name(name.to_owned()), span))
        });
        variables.collect()
    }

    fn is_plain_parameter(&self, name: &str) -> bool {
        self.scope.peek(name).is_some_and(|symbol| {
            matches!(symbol.kind, SymbolKind::Param | SymbolKind::ProcedureParameter)
                && symbol.ty.as_ref().is_some_and(|ty| *ty.item() != Type::Secret)
        })
    }

    /// The value of a loop, of a procedure's parameter, or of a name that a `run` line has replaced.
    fn local_value(&self, path: &str, span: Span) -> Option<Variable> {
        let mut parts = path.split('.');
        let name = parts.next().filter(|name| builtin_fields(name).is_empty())?;
        let symbol = self.scope.peek(name)?;
        let value = Node::new(Expr::Name(name.to_owned()), span);
        if symbol.kind == SymbolKind::Target {
            return Some((format!("{name}{ALL_HOSTS}"), value));
        }
        if has_member_fields(symbol) {
            let field = parts.next()?;
            let value = Expr::dotted(value, Node::new(field.to_owned(), span));
            return Some((format!("{name}.{field}"), Node::new(value, span)));
        }
        (is_local(symbol) || self.scope.is_renamed(name)).then(|| (name.to_owned(), value))
    }

    /// The template next to the current file. The runbook's own templates replace a library's.
    pub(super) fn brought_template(
        &self,
        name: &str,
    ) -> Result<Option<crate::checked::SourceText>, LoaderError> {
        let beside = |file: usize| self.loader.template_beside(name, &self.sources[file].name);
        let is_library = self.program.runbook(self.current_file).is_none();
        if self.current_file == 0 || (is_library && beside(0)?.is_some()) {
            return Ok(None);
        }
        beside(self.current_file)
    }

    fn load_template(&mut self, name: &str) -> Result<usize, LoaderError> {
        let found = self.brought_template(name)?.map_or_else(|| self.loader.template(name), Ok)?;
        if let Some(index) = self.sources.iter().position(|s| *s == found) {
            return Ok(index);
        }
        self.sources.push(found);
        Ok(self.sources.len() - 1)
    }

    fn report_template_syntax(
        &mut self,
        error: &minijinja::Error,
        source: usize,
        text: &str,
        used_at: Span,
    ) {
        let range = error.range().unwrap_or_else(|| {
            let line = error.line().unwrap_or(1).max(1);
            let start: usize = text.split_inclusive('\n').take(line - 1).map(str::len).sum();
            start..start + text[start..].lines().next().map_or(0, str::len)
        });
        let mut message = error.kind().to_string();
        if let Some(detail) = error.detail() {
            message = format!("{message}: {detail}");
        }
        let used = self.location(used_at);
        let advice = match text.contains("${#") {
            true => "`{#` starts a comment: put `${#...}` between `{% raw %}` and `{% endraw %}`; ",
            false => "",
        };
        self.report(
            Diagnostic::new(
                Code::TemplateSyntax,
                message,
                Span { source, start: range.start.min(text.len()), end: range.end.min(text.len()) },
            )
            .label("can't be parsed")
            .help(format!("{advice}the template is used at {used}")),
        );
    }

    fn check_template_name(&mut self, path: &str, source: usize, text: &str, usage: TemplateUse) {
        let mut parts = path.split('.');
        let name = parts.next().unwrap_or_default();
        let field = parts.next().unwrap_or_default();
        let fields = builtin_fields(name);
        if name == "host" {
            self.use_host_value(&format!("host.{field}"), usage.span, Evaluation::PerHost);
        } else if self.scope.host_lets.contains_key(name) {
            self.use_host_value(name, usage.span, Evaluation::PerHost);
        }
        // In templates, `member` is always the host's member, even if a parameter has that name.
        if let Some((kind, ty, is_host)) = self
            .scope
            .get(name)
            .filter(|_| fields.is_empty())
            .map(|s| (s.kind, s.ty.clone(), has_member_fields(s)))
        {
            self.record_use(name, find_word(text, source, name));
            let secret = ty.as_ref().is_some_and(|ty| *ty.item() == Type::Secret);
            let is_single =
                |ty: &Type| *ty == Type::Secret || *ty == Type::Optional(Box::new(Type::Secret));
            let fields = format!("write one of its fields: {}", member_fields().join(", "));
            let help = match kind {
                SymbolKind::Target if !field.is_empty() => Some(
                    "a target is a list of hosts: write `{% for h in TARGET %}{{ h.address }}{% endfor %}`",
                ),
                SymbolKind::Output => {
                    Some("templates are rendered before the run, so they can't read an output")
                }
                _ if is_host && self.is_plain_parameter(field) => {
                    self.scope.get(field);
                    None
                }
                _ if is_host && !member_fields().contains(&field) => Some(fields.as_str()),
                _ if secret && !ty.as_ref().is_some_and(is_single) => Some(
                    "a template reads one secret at a time: take it from a loop, or name it with `let NAME = lookup(MAP, \"KEY\")`",
                ),
                SymbolKind::Param
                | SymbolKind::Let
                | SymbolKind::Loop
                | SymbolKind::Target
                | SymbolKind::ProcedureParameter => None,
            };
            if let Some(help) = help {
                let place = find_word(text, source, name);
                self.report_undefined_name(path, place, usage.span, help);
            } else if secret {
                self.check_secret_use(name, usage);
            }
            return;
        }
        let known = name == "cluster"
            || ENGINE.contains(&name)
            || (usage.environment_file && ENVIRONMENT_FILE.contains(&name))
            // A template may pass on `run`, `host` or `member` as a whole.
            || (!fields.is_empty() && (field.is_empty() || fields.contains(&field)));
        if known {
            return;
        }
        let help = match self.nearest_template_name(name, field) {
            Some(near) => format!("did you mean `{near}`?"),
            None if text.replace(' ', "").contains(&format!("{path}|default(")) => {
                format!("declare it with its default instead: `param {name}: TYPE = VALUE`")
            }
            None if self.scope.in_procedure => {
                "templates used in a procedure can read its parameters, `run.id`, `cluster`, `host.*` and `member.*`"
                    .to_owned()
            }
            None => "templates can read parameters, targets, lets, `run.id`, `cluster`, `host.*` and `member.*`"
                .to_owned(),
        };
        let place = find_word(text, source, path);
        self.report_undefined_name(path, place, usage.span, &help);
    }

    fn nearest_template_name(&self, name: &str, field: &str) -> Option<String> {
        let fields = builtin_fields(name);
        if !self.may_suggest() {
            None
        } else if fields.is_empty() {
            let names: Vec<&str> =
                self.scope.names().chain(["run", "cluster", "host", "member"]).collect();
            suggest::nearest(name, names).map(str::to_owned)
        } else {
            suggest::nearest(field, fields.iter().copied()).map(|f| format!("{name}.{f}"))
        }
    }

    fn check_secret_use(&mut self, name: &str, usage: TemplateUse) {
        let (problem, help) = if self.in_undo {
            (
                "can't be used in an undo: a rollback doesn't have it",
                "remove the `undo`: `template` puts the previous file back by itself".to_owned(),
            )
        } else if usage.private {
            return;
        } else {
            let help = match usage.dest {
                Some(dest) => format!(
                    "write `template {} to {} mode 0600`, with `owner NAME` for the user who reads it",
                    self.source_text(usage.span),
                    self.source_text(dest)
                ),
                None => "use `template` to write it to a file with `mode 0600`".to_owned(),
            };
            ("would end up in a file that others can read", help)
        };
        self.report(
            Diagnostic::new(
                Code::SecretExposed,
                format!("the secret `{name}` {problem}"),
                usage.span,
            )
            .label("the template reads a secret")
            .help(help),
        );
    }

    fn report_undefined_name(&mut self, path: &str, place: Span, used_at: Span, help: &str) {
        let used = self.location(used_at);
        self.report(
            Diagnostic::new(Code::TemplateUndefined, format!("`{path}` has no value"), place)
                .label("not defined")
                .help(format!("{help}; the template is used at {used}")),
        );
    }

    /// For example `restore.etcdrb:12:5`.
    fn location(&self, span: Span) -> String {
        let source = &self.sources[span.source];
        let (line, column) = crate::diagnostic::line_column(&source.text, span.start);
        format!("{}:{line}:{column}", source.name)
    }
}

fn is_local(symbol: &Symbol) -> bool {
    matches!(symbol.kind, SymbolKind::Loop | SymbolKind::ProcedureParameter)
}

/// A runbook's parameter of type `host` is plain text for a template.
fn has_member_fields(symbol: &Symbol) -> bool {
    is_local(symbol) && matches!(symbol.ty, Some(Type::Host | Type::HostOf(_)))
}

/// The first occurrence of a name in a template, as a whole word.
fn find_word(text: &str, source: usize, path: &str) -> Span {
    let word = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
    let start = text
        .match_indices(path)
        .map(|(i, _)| i)
        .find(|i| {
            !text[..*i].ends_with(word)
                && !text[i + path.len()..].starts_with(|c: char| c.is_alphanumeric() || c == '_')
        })
        .unwrap_or(0);
    let end = if text[start..].starts_with(path) { start + path.len() } else { start };
    Span { source, start, end }
}
