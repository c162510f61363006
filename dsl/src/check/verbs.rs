//! Checks the verbs of a step and their arguments.

use super::arguments::NamedArguments;
use super::checker::Checker;
use super::shell::Variable;
use super::templates::TemplateUse;
use super::typing::Evaluation;
use crate::ansible::habit;
use crate::ast;
use crate::catalogue::{Argument, ArgumentType, VERBS, Verb, VerbEntry};
use crate::checked::Call;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};

impl Checker<'_> {
    /// Reports an error and returns `None` if the verb is unknown.
    pub(super) fn check_verb_call(&mut self, call: &ast::Call, span: Span) -> Option<Call> {
        if let (Some(Verb::Print), [text]) = (Verb::parse(&call.verb.value), &call.arguments[..]) {
            return self.check_print(call, text, span);
        }
        let resolved = self.resolve_outputs(call);
        let call = resolved.as_ref().unwrap_or(call);
        let in_undo = std::mem::replace(&mut self.in_undo, true);
        let undo = call.undo.as_ref().map(|block| {
            block
                .lines
                .iter()
                .filter_map(|line| {
                    if let Some(inner) = &line.value.undo {
                        self.report(
                            Diagnostic::new(
                                Code::Misplaced,
                                "an `undo` can't have an `undo`",
                                inner.open.span,
                            )
                            .label("`undo` inside `undo`")
                            .help("remove it"),
                        );
                    }
                    self.check_verb_call(&line.value, line.span)
                })
                .collect::<Vec<_>>()
        });
        self.in_undo = in_undo;
        let entry = self.resolve_verb(&call.verb)?.entry();
        let mut arguments = self.check_verb_arguments(entry, call);
        let mut variables = self.check_variables(entry.verb, call);
        let of_template = self.check_templates_and_programs(entry, &arguments, &variables, span);
        variables.extend(of_template);
        // Two libraries may have templates of the same name.
        if let Some(template) = arguments.get_mut("template")
            && let Some(found) =
                crate::parse::plain(template).and_then(|name| self.brought_template(&name).ok()?)
        {
            template.value = Expr::Text(vec![TextPart::Literal(found.name)]);
        }
        self.check_own_undo(entry.verb, undo.as_deref().unwrap_or_default());
        for reboot in undo.iter().flatten().filter(|c| c.verb == Verb::Reboot) {
            self.report(
                Diagnostic::new(Code::Misplaced, "an `undo` can't reboot", reboot.span)
                    .label("inside `undo`")
                    .help(
                        "write `reboot if changed` on the next line: it also reboots after an undo",
                    ),
            );
        }
        let has_computed_name =
            arguments.get("name").is_some_and(|name| is_computed_unit(&name.value));
        Some(Call {
            has_computed_unit: entry.verb == Verb::Service && has_computed_name,
            verb: entry.verb,
            arguments,
            variables,
            undo,
            repeated: Vec::new(),
            span: span_without_undo(call),
        })
    }

    fn check_own_undo(&mut self, verb: Verb, undo: &[Call]) {
        let found = undo
            .iter()
            .flat_map(|call| [(verb, call.span), (call.verb, call.span)])
            .find(|(verb, _)| !verb.rules().allows_own_undo);
        if let Some((verb, span)) = found {
            let name = verb.as_str();
            self.report(
                Diagnostic::new(
                    Code::Misplaced,
                    format!("`{name}` can neither have an `undo` nor be in one"),
                    span,
                )
                .label("inside `undo`")
                .help(format!("remove it: `runbook explain {name}` says how it is undone")),
            );
        }
    }

    fn resolve_verb(&mut self, name: &Node<String>) -> Option<Verb> {
        if let Some(verb) = Verb::parse(&name.value) {
            return Some(verb);
        }
        let word = name.value.as_str();
        let unknown =
            Diagnostic::new(Code::UnknownVerb, format!("no verb is named `{word}`"), name.span)
                .label("unknown verb");
        self.report(if crate::catalogue::GuardName::parse(word).is_some() {
            unknown.help(format!("`{word}` is a guard: write `require {word}(...)`"))
        } else if let Some(help) = instead_of_verb(word) {
            unknown.help(help)
        } else {
            let verbs = VERBS.iter().map(|v| v.name);
            unknown
                .help("`runbook explain verbs` lists the verbs; for anything else, use `shell`")
                .suggest(word, verbs.chain(["require", "warn", "ensure"]))
        });
        None
    }

    /// Positional arguments come first, then labeled ones.
    fn check_verb_arguments(
        &mut self,
        entry: &'static VerbEntry,
        call: &ast::Call,
    ) -> NamedArguments {
        let mut arguments = NamedArguments::new();
        let mut seen: Vec<&str> = Vec::new();
        let mut values = call.arguments.iter();
        let mut positional = entry.arguments.iter().filter(|a| a.label.is_none());
        let mut next = positional.next();
        // `line absent in PATH matching PATTERN` has no text.
        let first = call.arguments.first().map(|value| &value.value);
        let lacks_text =
            entry.verb == Verb::Line && matches!(first, Some(Expr::Name(word)) if word == "absent");
        if lacks_text {
            next = positional.next();
        }
        while let Some(value) = values.next() {
            let label = self.find_label(entry, value);
            // An optional word can be left out before another one, as `absent` before `exact`.
            if let (Some(skipped), Some(later)) = (next, positional.clone().next())
                && skipped.optional
                && takes_word(skipped, value) == Some(false)
                && takes_word(later, value) == Some(true)
            {
                next = positional.next();
            }
            if let Some(argument) =
                next.filter(|argument| !is_misspelled_label(entry, argument, value))
                && (label.is_none() || self.is_value(argument, value))
            {
                next = positional.next();
                seen.push(argument.name);
                let dotted = dotted_name(entry.verb, value);
                self.add_argument(&mut arguments, argument, dotted.as_ref().unwrap_or(value));
                continue;
            }
            let Some(argument) = label else {
                self.report_extra_argument(entry, value);
                return arguments;
            };
            let labeled = values.next();
            if labeled.is_none() || seen.contains(&argument.name) {
                self.report_bad_label(entry, argument, value, labeled.is_some());
                return arguments;
            }
            seen.push(argument.name);
            if let Some(labeled) = labeled {
                self.add_argument(&mut arguments, argument, labeled);
            }
        }
        if lacks_text && seen.contains(&"pattern") {
            seen.push("text");
        }
        self.report_missing_arguments(entry, call, &seen);
        // An argument that was rejected may have been meant as something else.
        if seen.iter().all(|name| arguments.contains_key(name)) {
            self.check_alternatives(entry, call, &seen);
        }
        arguments
    }

    /// Checks the arguments that are optional, but depend on each other.
    fn check_alternatives(&mut self, entry: &VerbEntry, call: &ast::Call, seen: &[&str]) {
        let count = |names: &[&str]| names.iter().filter(|name| seen.contains(name)).count();
        let absent = Expr::Name("absent".to_owned());
        let removes = call.arguments.iter().any(|word| word.value == absent);
        let (given, needs, help) = match entry.verb {
            Verb::File | Verb::Directory if seen.contains(&"keep") && !removes => (
                0,
                "`absent` before `keep nothing`",
                "write `absent keep nothing` after the path, or remove `keep nothing`",
            ),
            Verb::PutKey => (
                count(&["value", "source", "template"]),
                "one value",
                "write one of `value \"TEXT\"`, `from \"FILE\"` and `using \"TEMPLATE\"`",
            ),
            Verb::File => (
                count(&["state"]) + count(&["mode", "owner", "group"]).min(1),
                "either `absent`, or a mode or an owner",
                "write `file PATH absent`, or `file PATH mode 0600 owner NAME`",
            ),
            Verb::Directory if seen.contains(&"state") => (
                usize::from(removes) + count(&["mode", "owner", "group"]).min(1),
                "either `absent`, or a mode or an owner",
                "write `directory PATH absent`, or `directory PATH recursive owner NAME`",
            ),
            _ => return,
        };
        let (code, label) = match given {
            0 => (Code::MissingArgument, "has none"),
            1 => return,
            _ => (Code::ExtraArgument, "has more than one"),
        };
        let message = format!("`{}` needs {needs}", entry.name);
        self.report(
            Diagnostic::new(code, message, span_without_undo(call)).label(label).help(help),
        );
    }

    /// The argument that has this word as its label.
    fn find_label(
        &self,
        entry: &'static VerbEntry,
        value: &Node<Expr>,
    ) -> Option<&'static Argument> {
        let Expr::Name(word) = &value.value else {
            return None;
        };
        entry.arguments.iter().find(|a| a.label == Some(word.as_str()))
    }

    /// Whether a word that could be a label is meant as the value, such as a parameter named `to`.
    fn is_value(&self, argument: &Argument, value: &Node<Expr>) -> bool {
        let Expr::Name(word) = &value.value else {
            return true;
        };
        match argument.ty {
            ArgumentType::Word(words) => words.contains(&word.as_str()),
            _ => !argument.optional && self.scope.peek(word).is_some(),
        }
    }

    fn report_bad_label(
        &mut self,
        entry: &VerbEntry,
        argument: &Argument,
        at: &Node<Expr>,
        followed: bool,
    ) {
        let shown = self.source_text(at.span);
        let found = if followed {
            Diagnostic::new(Code::ExtraArgument, format!("`{shown}` is given twice"), at.span)
                .label("second time")
                .help("keep one of them")
        } else {
            Diagnostic::new(
                Code::MissingArgument,
                format!("missing value after `{shown}`"),
                at.span,
            )
            .label(argument.doc)
            .help(format!("write `{}`", usage(entry)))
        };
        self.report(found);
    }

    fn add_argument(
        &mut self,
        arguments: &mut NamedArguments,
        argument: &'static Argument,
        value: &Node<Expr>,
    ) {
        if argument.name == "gives" {
            // It declares a name, once its step has ended.
            arguments.insert(argument.name, value.clone());
        } else if let Some(value) = self.check_argument(argument, value, Evaluation::PerHost) {
            arguments.insert(argument.name, value);
        }
    }

    fn report_extra_argument(&mut self, entry: &'static VerbEntry, value: &Node<Expr>) {
        let shown = self.source_text(value.span);
        let labels = entry.arguments.iter().filter_map(|a| a.label);
        let labels = labels.filter(|label| *label != "=");
        // Options of Ansible's modules.
        let habit = match (entry.verb, shown.as_str()) {
            (Verb::User, _) => habit("user"),
            (_, "validate") => habit("validate"),
            _ => None,
        };
        self.report(
            Diagnostic::new(
                Code::ExtraArgument,
                format!("`{}` doesn't take `{shown}`", entry.name),
                value.span,
            )
            .label("not expected")
            .help(habit.map_or_else(|| format!("write `{}`", usage(entry)), |habit| habit.help()))
            .suggest(&shown, labels),
        );
    }

    fn report_missing_arguments(
        &mut self,
        entry: &'static VerbEntry,
        call: &ast::Call,
        seen: &[&str],
    ) {
        let absent = entry.arguments.iter().filter(|a| !a.optional && !seen.contains(&a.name));
        for argument in absent {
            let name = argument.label.unwrap_or(argument.name);
            self.report(
                Diagnostic::new(
                    Code::MissingArgument,
                    format!("`{}` is missing `{name}`: {}", entry.name, argument.doc),
                    span_without_undo(call),
                )
                .label(format!("`{name}` is missing"))
                .help(format!("write `{}`", usage(entry))),
            );
        }
    }

    /// Checks templates and shell programs. Returns the values to pass to a template.
    fn check_templates_and_programs(
        &mut self,
        entry: &VerbEntry,
        arguments: &NamedArguments,
        variables: &[Variable],
        span: Span,
    ) -> Vec<Variable> {
        match entry.verb {
            Verb::Template => {
                if let Some(template) = arguments.get("template") {
                    let name = crate::parse::plain(template).unwrap_or_default();
                    let private = arguments
                        .get("mode")
                        .is_some_and(|m| matches!(m.value, Expr::Mode(bits) if bits & 0o077 == 0));
                    let template_use = TemplateUse {
                        span: template.span,
                        private,
                        dest: arguments.get("dest").map(|dest| dest.span),
                        environment_file: false,
                    };
                    return self.check_template(&name, template_use);
                }
            }
            Verb::Configure => {
                let template_use =
                    TemplateUse { span, private: false, dest: None, environment_file: true };
                return self.check_template("etcd.conf.j2", template_use);
            }
            Verb::PutKey => {
                if let Some(template) = arguments.get("template") {
                    let template_use = TemplateUse {
                        span: template.span,
                        private: true,
                        dest: None,
                        environment_file: false,
                    };
                    return self.check_template(
                        &crate::parse::plain(template).unwrap_or_default(),
                        template_use,
                    );
                }
            }
            Verb::Service => self.check_reload(arguments),
            Verb::Shell => self.check_shell(arguments, variables, span),
            _ => {}
        }
        Vec::new()
    }

    fn check_reload(&mut self, arguments: &NamedArguments) {
        if let (Some(name), Some(state)) = (arguments.get("name"), arguments.get("state"))
            && is_etcd(&name.value)
            && matches!(&state.value, Expr::Name(word) if word == "reloaded")
        {
            self.report(
                Diagnostic::new(Code::UnknownWord, "etcd can't be reloaded", state.span)
                    .label("it reads its settings only when it starts")
                    .help("write `restarted`"),
            );
        }
    }

    fn check_shell(&mut self, arguments: &NamedArguments, variables: &[Variable], span: Span) {
        for program in ["script", "check"].iter().filter_map(|a| arguments.get(a)) {
            self.check_shell_text(program, Some(variables));
        }
        if ["creates", "check", "changes", "leaves"].iter().any(|a| arguments.contains_key(a)) {
            return;
        }
        let end = arguments.get("script").map_or(span.end, |s| s.span.end);
        self.report(
            Diagnostic::new(
                Code::OpaqueShell,
                "runbook can't tell what this program changes",
                Span { end, ..span },
            )
            .label("shown as OPAQUE in the plan; the run asks first")
            .help("add `creates PATH`, `check \"PROGRAM\"` or `changes nothing`"),
        );
    }
}

/// Whether a word in the place of an optional keyword is closer to one of the verb's labels.
fn is_misspelled_label(entry: &VerbEntry, argument: &Argument, value: &Node<Expr>) -> bool {
    let (ArgumentType::Word(words), Expr::Name(word)) = (argument.ty, &value.value) else {
        return false;
    };
    let labels = entry.arguments.iter().filter_map(|other| other.label);
    argument.optional
        && !words.contains(&word.as_str())
        && crate::suggest::nearest(word, labels.chain(words.iter().copied()))
            .is_some_and(|near| !words.contains(&near))
}

/// The name of a kernel setting or a unit as text. Without quotation marks, it is parsed like `host.name`.
fn dotted_name(verb: Verb, name: &Node<Expr>) -> Option<Node<Expr>> {
    fn dotted(expr: &Expr) -> Option<String> {
        if let Expr::Name(word) = expr {
            return Some(word.clone());
        }
        let (of, field) = expr.as_dotted()?;
        Some(format!("{}.{field}", dotted(&of.value)?))
    }
    let (_, last) = name.value.as_dotted()?;
    let is_unit = matches!(last, "service" | "timer" | "socket" | "path");
    if verb != Verb::Sysctl && !(verb == Verb::Service && is_unit) {
        return None;
    }
    let text = TextPart::Literal(dotted(&name.value)?);
    Some(Node::new(Expr::Text(vec![text]), name.span))
}

fn span_without_undo(call: &ast::Call) -> Span {
    let verb = call.verb.span;
    let end = call.arguments.last().map_or(verb.end, |a| a.span.end);
    Span { end, ..verb }
}

/// For example `upload SOURCE to DEST [mode MODE] [owner OWNER]`.
pub fn usage(entry: &VerbEntry) -> String {
    let mut out = entry.name.to_owned();
    for argument in entry.arguments {
        let value = match argument.ty {
            ArgumentType::Word(words) => words.join("|"),
            _ => argument.name.to_uppercase(),
        };
        let words = match argument.label {
            Some(label) => format!("{label} {value}"),
            None => value,
        };
        out.push(' ');
        if argument.optional {
            out.push_str(&format!("[{words}]"));
        } else {
            out.push_str(&words);
        }
    }
    out
}

/// Whether a service's name may be the member's own unit. Names in braces aren't known yet.
pub(super) fn may_be_etcd(name: &Expr) -> bool {
    let value = |part: &TextPart| matches!(part, TextPart::Expr(_));
    is_etcd(name) || matches!(name, Expr::Text(parts) if parts.iter().any(value))
}

fn is_computed_unit(name: &Expr) -> bool {
    may_be_etcd(name) && !is_etcd(name)
}

/// Whether a service's name is known to be the member's own unit.
pub(super) fn is_etcd(name: &Expr) -> bool {
    match name {
        Expr::Name(word) => word == "etcd",
        Expr::Text(parts) => match parts.as_slice() {
            [TextPart::Literal(text)] => text == "etcd" || text == "etcd.service",
            // Only `member` and hosts have this field.
            [TextPart::Expr(expr), ..] => {
                matches!(&expr.value, Expr::Field(_, field) if field.value == "unit")
            }
            _ => false,
        },
        _ => false,
    }
}

/// None unless the argument is one of a few fixed words.
fn takes_word(argument: &Argument, value: &Node<Expr>) -> Option<bool> {
    let ArgumentType::Word(words) = argument.ty else {
        return None;
    };
    Some(matches!(&value.value, Expr::Name(word) if words.contains(&word.as_str())))
}

/// What to write for a word that authors try as a verb. The closest verb would mislead them, as
/// `sysctl` would for `systemctl`.
fn instead_of_verb(word: &str) -> Option<&'static str> {
    Some(match word {
        "systemctl" => "write `service NAME running`, `stopped` or `restarted`",
        "run" | "then" => {
            "for a command, write `shell \"...\"`; `run \"FILE.etcdrb\"` and `then run` stand outside of steps, and `for m in members { ... }` repeats a `run` for each member"
        }
        "confirm" | "irreversible" => {
            "this line stands between steps; to ask before each host, put `confirm` and the step into `for m in members { ... }`, with `on m`"
        }
        "sleep" | "wait" => {
            "to wait for something, write `ensure CONDITION within 5m`; for a fixed time, write `shell \"sleep 10\" changes nothing`"
        }
        "echo" | "log" => "write `print \"...\"`",
        _ => return None,
    })
}
