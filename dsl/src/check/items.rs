//! Checks the lines of a runbook and of its outages.

use super::checker::Checker;
use super::run_in_loop::has_run;
use super::scope::{OPERATORS, RESERVED, SymbolKind};
use super::typing::{Evaluation, is_hosts, with_article};
use crate::ast;
use crate::catalogue::Type;
use crate::checked::{BlockKind, CheckedRunbook, Item, Let, Parameter, Target};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

impl Checker<'_> {
    pub(super) fn check_runbook_lines(&mut self, runbook: &ast::Runbook) -> CheckedRunbook {
        let mut out = Self::empty_runbook(&runbook.name.value);
        self.check_header(runbook, &mut out);
        self.check_then_is_last(runbook);
        for line in &runbook.block.lines {
            self.check_runbook_line(line, &mut out, None);
        }
        out
    }

    /// `root` is the outermost runbook, unless `out` is that one.
    pub(super) fn check_runbook_line(
        &mut self,
        line: &Node<ast::Item>,
        out: &mut CheckedRunbook,
        root: Option<&mut CheckedRunbook>,
    ) {
        let in_body = !out.body.is_empty();
        if let ast::Item::Let(_, value) | ast::Item::Target(ast::Target { hosts: value, .. }) =
            &line.value
            && in_body
        {
            out.body.push(Item::marker(BlockKind::Declaration, value.span));
        }
        match &line.value {
            ast::Item::About(_) | ast::Item::Edition(_) => {}
            ast::Item::Param(param) => out.parameters.extend(self.check_param(param)),
            ast::Item::Target(target) => out.targets.extend(self.check_target(target)),
            ast::Item::Let(name, value) => out.lets.extend(self.check_let(name, value)),
            ast::Item::DoneWhen(condition) => out.done_when.extend(self.check_guards(condition)),
            ast::Item::Require(require) => {
                if in_body {
                    self.report_late_require(require, line.span);
                }
                out.requires.extend(self.check_require(require));
            }
            ast::Item::OnFailure(block) => self.check_on_failure(block, out),
            ast::Item::Run(run) if run.on.is_some() => {
                self.check_other_cluster(run, line.span, out, root.is_none() && !in_body);
            }
            ast::Item::Run(run) => {
                let item = self.check_run(run, line.span, root.unwrap_or(out));
                out.body.extend(item);
            }
            // A runbook that has this line can't be inlined, and `run.rs` reports that.
            ast::Item::Then(_) if root.is_some() => {}
            ast::Item::Then(run) => {
                let then = self.check_then(run, line.span, out);
                out.then.extend(then);
            }
            ast::Item::For(..) if has_run(line) => {
                let mut items = Vec::new();
                self.check_line_in_loop(line, &mut items, root.unwrap_or(out));
                out.body.append(&mut items);
            }
            _ => self.check_body_item(line, &mut out.body, false),
        }
    }

    /// Checks `about` and `edition`, and that there is only one `on failure`.
    pub(super) fn check_header(&mut self, runbook: &ast::Runbook, out: &mut CheckedRunbook) {
        let lines = &runbook.block.lines;
        let spans = |wanted: fn(&ast::Item) -> bool| -> Vec<Span> {
            lines.iter().filter(|l| wanted(&l.value)).map(|l| l.span).collect()
        };
        let abouts = spans(|i| matches!(i, ast::Item::About(_)));
        let editions = spans(|i| matches!(i, ast::Item::Edition(_)));
        self.check_single("`about`", abouts.iter().copied());
        self.check_single("`edition`", editions.iter().copied());
        self.check_single(
            "`on failure`",
            spans(|i| matches!(i, ast::Item::OnFailure(_))).into_iter(),
        );
        if abouts.is_empty() {
            self.report(
                Diagnostic::new(
                    Code::MissingAbout,
                    "the runbook has no description",
                    runbook.name.span,
                )
                .label("no `about`")
                .help("add `about \"what it does, in one sentence\"`"),
            );
        }
        if editions.is_empty() {
            self.report(
                Diagnostic::new(
                    Code::MissingEdition,
                    "the runbook doesn't declare its edition",
                    runbook.name.span,
                )
                .label("no `edition`")
                .help("add `edition 1`"),
            );
        }
        for line in lines {
            match &line.value {
                ast::Item::About(text) => match crate::parse::plain(text) {
                    Some(text) => out.about = text,
                    None => self.report(
                        Diagnostic::new(Code::WrongType, "`about` must be plain text", text.span)
                            .label("has braces")
                            .help("remove the expressions; for a literal brace, write `{{`"),
                    ),
                },
                ast::Item::Edition(number) => self.check_edition(number),
                _ => {}
            }
        }
    }

    pub(super) fn report_late_require(&mut self, require: &ast::Require, span: Span) {
        let guard = self.source_text(require.condition.span);
        self.report(
            Diagnostic::new(
                Code::Misplaced,
                "this is checked before the run begins, so it can't come after a step",
                Span {
                    end: require.condition.span.end,
                    ..span
                },
            )
            .label("after a step")
            .help(format!(
                "move it above the first step; move it into a step, to check it before each host; or use `ensure {guard}`"
            )),
        );
    }

    pub(super) fn declare(
        &mut self,
        name: &Node<String>,
        kind: SymbolKind,
        ty: Option<Type>,
        may_be_empty: bool,
    ) {
        let word = name.value.as_str();
        // A parameter can be named `member`, so that operators can type `-e member=NAME`.
        let is_member = kind == SymbolKind::Param && word == "member";
        if (RESERVED.contains(&word) && !is_member) || OPERATORS.contains(&word) {
            self.report(
                Diagnostic::new(
                    Code::ShadowedName,
                    format!("`{}` is a reserved word", name.value),
                    name.span,
                )
                .label("taken")
                .help("choose another name"),
            );
            return;
        }
        if let Some(first) = self.scope.peek(&name.value).map(|s| s.span) {
            self.report(
                Diagnostic::new(
                    Code::DuplicateName,
                    format!("`{}` is declared twice", name.value),
                    name.span,
                )
                .label("second")
                .with_label(first, "first")
                .help("choose another name"),
            );
            return;
        }
        self.names.types.extend(ty.clone().map(|ty| (name.span, ty)));
        self.scope.declare(name, kind, ty, may_be_empty);
    }

    pub(super) fn check_param(&mut self, param: &ast::Param) -> Option<Parameter> {
        let ty = self.resolve_type(&param.ty);
        if let (Some(ty), Some(default)) = (&ty, &param.default) {
            self.check_default(ty, default);
        }
        let doc = match &param.doc {
            Some(text) => crate::parse::plain(text).or_else(|| {
                self.report(
                    Diagnostic::new(
                        Code::WrongType,
                        "a parameter's description must be plain text",
                        text.span,
                    )
                    .label("has braces")
                    .help("remove the expressions in braces"),
                );
                None
            }),
            None => None,
        };
        self.declare(&param.name, SymbolKind::Param, ty.clone(), false);
        if ty.as_ref().is_some_and(|ty| matches!(ty.item(), Type::RevisionOf(_))) {
            // It has its effect without being mentioned again.
            self.scope.get(&param.name.value);
        }
        let written = &param.ty.value;
        let item = match (written.name.value.as_str(), &written.arguments[..]) {
            ("list", [item]) => &item.value,
            _ => written,
        };
        Some(Parameter {
            takes_members: item.name.value == "member",
            name: param.name.clone(),
            ty: ty?,
            default: param.default.clone(),
            doc: doc.unwrap_or_default(),
            variable: Some(param.name.value.clone()),
            computed: None,
        })
    }

    pub(super) fn check_target(&mut self, target: &ast::Target) -> Option<Target> {
        let ty = self.type_of(&target.hosts, Evaluation::Once);
        let valid = match &ty {
            Some(Type::Optional(ty)) if is_hosts(ty) => {
                self.report_maybe_unset(&target.hosts);
                false
            }
            Some(ty) if !is_hosts(ty) => {
                self.report(
                    Diagnostic::new(
                        Code::WrongType,
                        format!("expected hosts, found {}", with_article(ty)),
                        target.hosts.span,
                    )
                    .label(format!("this is {}", with_article(ty)))
                    .help("use `group(NAME)` or `hosts(\"PATTERN\")`"),
                );
                false
            }
            other => other.is_some(),
        };
        let mut counts = Vec::new();
        let mut may_be_empty = false;
        match target.expect.as_ref().map(|e| &e.value) {
            Some(ast::Expect::Any) => may_be_empty = true,
            Some(ast::Expect::Counts(list)) => {
                for count in list {
                    let help = "if the target may have no hosts, write `expect any`";
                    counts.extend(self.check_count(count, help));
                }
            }
            None => {}
        }
        let ty = valid.then_some(Type::Target);
        self.declare(&target.name, SymbolKind::Target, ty, may_be_empty);
        // Two runbooks only share a target if their guards mean the same.
        let mut hosts = target.hosts.clone();
        self.expand_guards(&mut hosts);
        let checked =
            valid.then(|| Target { name: target.name.clone(), hosts, counts, may_be_empty });
        // A second declaration of a name is an error, and could refer to the first.
        let is_new = |new: &Target| self.scope.targets.iter().all(|t| t.name != new.name);
        if let Some(new) = &checked
            && is_new(new)
        {
            self.scope.targets.push(new.clone());
        }
        checked
    }

    pub(super) fn check_let(&mut self, name: &Node<String>, value: &Node<Expr>) -> Option<Let> {
        let ty = self.type_of_let(&name.value, value);
        if let Some(ty) = &ty
            && is_hosts(ty)
            && !matches!(ty, Type::Host | Type::HostOf(_))
        {
            self.report(
                Diagnostic::new(Code::WrongType, "use `target` for hosts, not `let`", value.span)
                    .label("this is a target")
                    .help(format!("write `target {} = ...`", name.value)),
            );
        }
        self.declare(name, SymbolKind::Let, ty.clone(), false);
        Some(Let {
            name: name.clone(),
            value: value.clone(),
            ty: ty?,
            per_host: self.scope.host_lets.contains_key(&name.value),
        })
    }

    /// Checks an item of the body, in a runbook, a procedure or an outage.
    pub(super) fn check_body_item(
        &mut self,
        line: &Node<ast::Item>,
        out: &mut Vec<Item>,
        in_outage: bool,
    ) {
        let span = line.span;
        match &line.value {
            ast::Item::Step(step) => {
                out.extend(self.check_step(step).map(|s| Item::Step(Box::new(s))))
            }
            ast::Item::Ensure(ensure) => out.extend(self.check_ensure(ensure).map(Item::Ensure)),
            ast::Item::Confirm(text, when) => {
                self.type_of(text, Evaluation::Once);
                let prompt = text.clone();
                out.push(self.only_when(when.as_ref(), Item::Confirm { prompt, span }, span));
            }
            ast::Item::Irreversible(text, asks, when) => {
                self.type_of(text, Evaluation::Once);
                if *asks {
                    let prompt = text.clone();
                    out.push(self.only_when(when.as_ref(), Item::Confirm { prompt, span }, span));
                }
                let prompt = text.clone();
                out.push(self.only_when(when.as_ref(), Item::Irreversible { prompt, span }, span));
            }
            ast::Item::Outage(reason, block) if !in_outage => {
                self.type_of(reason, Evaluation::Once);
                let mut items = Vec::new();
                for inner in &block.lines {
                    self.check_body_item(inner, &mut items, true);
                }
                out.push(Item::Outage {
                    reason: reason.clone(),
                    items,
                    span: Span { end: reason.span.end, ..span },
                });
            }
            ast::Item::For(name, list, leader_last, block) => {
                let check_line = |checker: &mut Self, line: &_, items: &mut _| {
                    checker.check_body_item(line, items, in_outage);
                };
                self.check_loop((name, list, block), *leader_last, span, out, check_line);
            }
            ast::Item::ProcedureCall(invoke) => {
                self.check_procedure_call(invoke, span, out, in_outage)
            }
            ast::Item::Finally(block) => out.push(self.check_finally(block, span, in_outage)),
            ast::Item::Run(_) => self.report(
                Diagnostic::new(
                    Code::Misplaced,
                    "`run` can only be a line of the runbook itself, or of a loop in it",
                    span,
                )
                .label("inside another block")
                .help("move it out of this block, or call a procedure here"),
            ),
            ast::Item::Then(_) => self.report(
                Diagnostic::new(
                    Code::Misplaced,
                    "`then run` can only be a line of the runbook itself",
                    span,
                )
                .label("inside another block")
                .help("move it to the end of the runbook"),
            ),
            other => self.report_misplaced(other, span),
        }
    }

    /// Reports a line that isn't allowed in an outage or a loop.
    fn report_misplaced(&mut self, item: &ast::Item, span: Span) {
        let place = match self.loop_names.last() {
            Some(_) => "a loop",
            None => "an outage",
        };
        let (what, help) = match item {
            ast::Item::Outage(..) => (
                "`outage`",
                "outages can't be nested: remove the inner `outage` and keep its steps",
            ),
            ast::Item::Require(_) => (
                "`require`",
                "move it above the first step; move it into a step, to check it before each host; or use `ensure`",
            ),
            ast::Item::OnFailure(_) => {
                ("`on failure`", "it applies to the whole runbook: move it to the end")
            }
            _ => ("this", "move it to the top level of the runbook, above the first step"),
        };
        let first_line = self.source_text(span).find('\n').map_or(span.end, |n| span.start + n);
        self.report(
            Diagnostic::new(
                Code::Misplaced,
                format!("{what} isn't allowed in {place}"),
                Span { end: first_line, ..span },
            )
            .label(format!("inside {place}"))
            .help(help),
        );
    }

    /// Warns about even and large numbers of members.
    pub(super) fn check_member_counts(&mut self, runbook: &CheckedRunbook) {
        for target in &runbook.targets {
            if !self.member_targets.contains(&target.name.value) {
                continue;
            }
            let name = &target.name.value;
            let span = target.name.span;
            if let Some(even) = target.counts.iter().find(|n| **n % 2 == 0) {
                self.problems.push(
                    Diagnostic::new(
                        Code::EvenMembers,
                        format!("`{name}` may have {even} members, an even number"),
                        span,
                    )
                    .label(format!(
                        "{even} members need {} to commit and can lose {}: no more than {} members",
                        even / 2 + 1,
                        (even - 1) / 2,
                        even - 1
                    ))
                    .help("expect odd numbers: `expect 1 | 3 | 5 | 7`"),
                );
            }
            if let Some(many) = target.counts.iter().find(|n| **n > 7) {
                self.problems.push(
                    Diagnostic::new(
                        Code::ManyMembers,
                        format!("`{name}` may have {many} members, more than 7"),
                        span,
                    )
                    .label(format!("each write waits for {} members", many / 2 + 1))
                    .help("7 members survive the loss of 3; more members only make writes slower"),
                );
            }
        }
    }
}
