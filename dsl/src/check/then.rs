//! Checks `then run`. Such a runbook gets a plan of its own, so it's checked on its own as well, and
//! none of its names or steps become part of this one.

use std::sync::Arc;

use super::checker::{Checker, Site, run_checker};
use super::program::{cycle_path, read_file};
use super::run::{MAX_RUNS, is_constant, library_error};
use super::scope::SymbolKind;
use super::typing::Evaluation;
use crate::ast;
use crate::catalogue::Type;
use crate::checked::{CheckedFile, CheckedRunbook, Item, Parameter, ThenRun, given_name};
use crate::codes::{Code, Severity};
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};

/// How the names of etcd's inventory variables begin. `with` can set them, as `-e` does.
const VARIABLE_PREFIX: &str = "etcd_";

/// What the checkers of a runbook and of the runbooks after it share.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// The files whose `then run` lines are being checked, the outermost first.
    earlier: Vec<String>,
    /// How many such lines were checked so far.
    count: usize,
}

impl Checker<'_> {
    pub(super) fn check_then_is_last(&mut self, runbook: &ast::Runbook) {
        let lines = runbook.block.lines.iter();
        let mut rest = lines.skip_while(|line| !matches!(line.value, ast::Item::Then(_)));
        let Some(then) = rest.next() else { return };

        let may_follow = |line: &&Node<ast::Item>| {
            matches!(line.value, ast::Item::Then(_) | ast::Item::OnFailure(_))
        };
        if let Some(late) = rest.find(|line| !may_follow(line)) {
            let text = self.source_text(late.span);
            let end = late.span.start + text.find('\n').unwrap_or(text.len());
            let message = "only `then run` and `on failure` can follow `then run`";
            self.report(
                Diagnostic::new(Code::Misplaced, message, Span { end, ..late.span })
                    .label("would still be part of the first run")
                    .with_label(then.span, "starts after that run has finished")
                    .help("move this line up, or into a runbook that another `then run` starts"),
            );
        }
    }

    /// `earlier` has the lines above this one.
    pub(super) fn check_then(
        &mut self,
        line: &ast::Run,
        span: Span,
        earlier: &CheckedRunbook,
    ) -> Option<ThenRun> {
        if let Some(on) = &line.on {
            let message = "`then run` stays on the same cluster";
            self.report(
                Diagnostic::new(Code::Misplaced, message, on.span)
                    .label("another cluster")
                    .help("remove the `on`; to choose hosts, set a parameter after `with`"),
            );
        }
        let when = line.when.as_ref().and_then(|condition| {
            let condition = self.with_outputs(condition, earlier);
            self.check_guard(&condition)
        });
        let runbook = self.check_later_runbook(&line.path)?;

        // This runbook's tests can speak of the later one's commands.
        self.shell_texts.extend(runbook.shell_texts.iter().cloned());

        let parameters = runbook.settable_parameters();
        let parameter = |name: &Node<String>| parameters.iter().find(|p| p.name == *name).copied();
        let mut for_parameters = line.clone();
        for_parameters.arguments.retain(|(name, _)| {
            parameter(name).is_some() || !name.value.starts_with(VARIABLE_PREFIX)
        });
        let names: Vec<_> = parameters.iter().map(|p| p.name.value.as_str()).collect();
        self.check_argument_names(&for_parameters, runbook.name(), &names);

        let mut arguments = Vec::new();
        for (name, written) in &line.arguments {
            let joined = match parameter(name) {
                Some(parameter) if is_list(&parameter.ty) => self.join_outputs(written),
                _ => None,
            };
            let mut value = self.with_outputs(joined.as_ref().unwrap_or(written), earlier);
            match parameter(name) {
                Some(_) if joined.is_some() => {
                    self.check_printable(&value, "a command line", Evaluation::Once);
                }
                Some(parameter) => self.check_later_argument(parameter, &mut value),
                None => self.check_printable(&value, "a command line", Evaluation::Once),
            }
            arguments.push((name.clone(), value));
        }
        Some(ThenRun { runbook: Arc::new(runbook), arguments, when, span })
    }

    fn check_later_runbook(&mut self, path: &Node<Expr>) -> Option<CheckedRunbook> {
        let own = self.sources[self.current_file].name.clone();
        let source = read_file(self.loader, "run", path, &own, &mut self.problems)?;
        let name = source.name.clone();

        self.chain.earlier.push(own);
        let checked = match self.obstacle_to_then(&name, path.span) {
            Some(problem) => {
                self.report(problem);
                None
            }
            None => {
                self.chain.count += 1;
                let site = Site { given: None, ..self.site };
                Some(run_checker(source, site, self.loader, None, self.chain))
            }
        };
        self.chain.earlier.pop();

        let problem = match checked? {
            (Some(CheckedFile::Runbook(runbook)), _) => return Some(*runbook),
            (Some(CheckedFile::Library(_)), _) => library_error(&name, path.span),
            (None, analysis) => {
                let mut problems = analysis.diagnostics.iter();
                let first = problems.find(|d| d.severity() == Severity::Error)?;
                let message = format!("`{name}` has an error: {first}");
                Diagnostic::new(first.code(), message, path.span)
                    .label("can't run")
                    .help(format!("`runbook check {name}` shows where"))
            }
        };
        self.report(problem);
        None
    }

    fn obstacle_to_then(&self, name: &str, span: Span) -> Option<Diagnostic> {
        let Chain { earlier, count } = &*self.chain;
        if let Some(at) = earlier.iter().position(|file| file == name) {
            let message = format!("`{name}` runs itself{}", cycle_path(earlier[at + 1..].iter()));
            return Some(
                Diagnostic::new(Code::ImportCycle, message, span)
                    .label("would never end")
                    .help("remove this line; for the shipped runbook of the same name, write `then run \"embedded:NAME.etcdrb\"`"),
            );
        }
        (*count == MAX_RUNS).then(|| {
            let message = format!("more than {MAX_RUNS} runs follow each other");
            Diagnostic::new(Code::TooManyItems, message, span)
                .label("one too many")
                .help("use `run` for runbooks that can be planned in advance")
        })
    }

    /// The value with unique names for its outputs. Secret ones are reported: the next command is
    /// printed, and may start long after this process has ended.
    fn with_outputs(&mut self, written: &Node<Expr>, earlier: &CheckedRunbook) -> Node<Expr> {
        let mut value = written.clone();
        self.resolve_outputs_in(&mut value);

        let steps = Item::steps(&earlier.body);
        for part in value.parts() {
            let Expr::Name(unique) = &part.value else {
                continue;
            };
            let mut calls = steps.iter().flat_map(|step| &step.calls);
            let giver = calls.find(|call| call.arguments.get("gives") == Some(part));
            if let Some(name) = given_name(unique)
                && giver.is_some_and(|call| call.arguments.contains_key("as"))
            {
                let help = format!("get `{name}` again in a step of the later runbook");
                self.report_passed_secret(part.span, help);
            }
        }
        value
    }

    /// A value for a list that has outputs, as the text that `-e` takes for it: `a,b`. None if it has no
    /// output.
    fn join_outputs(&self, written: &Node<Expr>) -> Option<Node<Expr>> {
        let is_output = |part: &Node<Expr>| {
            matches!(&part.value, Expr::Name(name)
                if self.scope.peek(name).is_some_and(|symbol| symbol.kind == SymbolKind::Output))
        };
        written.parts().find(|part| is_output(part))?;

        let items = match &written.value {
            Expr::List(items) => items.as_slice(),
            _ => std::slice::from_ref(written),
        };
        let mut parts = Vec::new();
        for item in items {
            if !parts.is_empty() {
                parts.push(TextPart::Literal(",".to_owned()));
            }
            parts.push(TextPart::Expr(item.clone()));
        }
        Some(Node::new(Expr::Text(parts), written.span))
    }

    /// The later run reads its values like those of `-e`, so it confirms their types itself.
    fn check_later_argument(&mut self, parameter: &Parameter, value: &mut Node<Expr>) {
        if *parameter.ty.item() == Type::Secret {
            // The intention is clear, so its names count as used.
            self.type_of(value, Evaluation::Once);
            let name = &parameter.name.value;
            let help = format!(
                "remove it: the later runbook gets `{name}` from the inventory, or from `-e`"
            );
            return self.report_passed_secret(value.span, help);
        }
        if is_constant(value, &parameter.ty, &self.scope) {
            self.check_constant(&parameter.ty, value);
            words_to_text(value);
        } else {
            self.check_computed_argument(parameter, value);
        }
    }

    fn report_passed_secret(&mut self, span: Span, help: String) {
        let message = "a secret would be shown in the command of a later run";
        let exposed = Diagnostic::new(Code::SecretExposed, message, span);
        self.report(exposed.label("secret").help(help));
    }
}

fn is_list(ty: &Type) -> bool {
    match ty {
        Type::Optional(of) => is_list(of),
        other => matches!(other, Type::List(_)),
    }
}

/// A word such as `latest` must not be taken for a name that a called runbook has brought along.
fn words_to_text(constant: &mut Node<Expr>) {
    if let Expr::Name(word) = &constant.value {
        constant.value = Expr::Text(vec![TextPart::Literal(word.clone())]);
    }
    constant.value.children_mut().into_iter().for_each(words_to_text);
}
