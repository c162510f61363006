//! Runs a template's statements, and joins what they print.

use std::collections::HashMap;

use minijinja::machinery::ast::{Expr, ForLoop, IfCond, Macro, Stmt};
use minijinja::machinery::parse;
use minijinja::syntax::SyntaxConfig;

use super::source::keep_backslashes;
use super::{Arguments, Budget, Fault, Outcome, Surroundings, Value, invalid, unsupported};

pub struct Interpreter<'a> {
    pub outside: &'a dyn Surroundings,
    pub budget: &'a Budget,
    /// The template's own names, the innermost block last.
    pub frames: Vec<HashMap<&'a str, Value>>,
    /// The variables that were read. A template sees its own changes to them.
    pub variables: HashMap<&'a str, Value>,
    pub macros: HashMap<&'a str, &'a Macro<'a>>,
    /// What a `{% filter %}` block has printed.
    pub filtered: Value,
}

/// The result may have lazy and undefined items.
pub fn render(text: &str, outside: &dyn Surroundings) -> Outcome {
    let budget = outside.budget();
    budget.spend(text.len() / 4)?;
    runbook_text::template::check_size(text).map_err(Fault::Invalid)?;
    let source = keep_backslashes(&text.replace("\r\n", "\n").replace('\r', "\n"));
    let syntax = SyntaxConfig::builder().trim_blocks(true).build();
    let tree = syntax.and_then(|syntax| parse(&source, "", syntax));
    let tree = tree.or_else(|error| invalid(error.detail().unwrap_or("its syntax is wrong")))?;
    let mut interpreter = Interpreter {
        outside,
        budget,
        frames: Vec::new(),
        variables: HashMap::new(),
        macros: HashMap::new(),
        filtered: Value::None,
    };
    let value = interpreter.capture(std::slice::from_ref(&tree))?;
    // Jinja drops newlines at the end, and Ansible puts them back.
    let newlines = |text: &str| text.len() - text.trim_end_matches('\n').len();
    Ok(match &value {
        Value::Text(out) if newlines(out) < newlines(text) => {
            format!("{out}{}", "\n".repeat(newlines(text) - newlines(out))).into()
        }
        _ => value,
    })
}

impl<'a> Interpreter<'a> {
    fn in_frame<T>(&mut self, work: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        self.frames.push(HashMap::new());
        let result = work(self);
        self.frames.pop();
        result
    }

    /// What a block prints. A single value keeps its type.
    fn capture(&mut self, block: &'a [Stmt<'a>]) -> Outcome {
        let mut out = Vec::new();
        self.in_frame(|this| this.run_all(block, &mut out))?;
        out.retain(|value| !matches!(value, Value::None));
        if out.len() <= 1 {
            return Ok(out.pop().unwrap_or(Value::None));
        }
        let mut text = String::new();
        for value in out.iter().filter(|value| !matches!(value, Value::Omit)) {
            self.budget.measure(value)?;
            text += &value.finished()?.printed()?;
        }
        self.budget.spend_on_text(text.len())?;
        Ok(text.into())
    }

    fn run_all(&mut self, block: &'a [Stmt<'a>], out: &mut Vec<Value>) -> Outcome<()> {
        for statement in block {
            let result = self.budget.nested(|| self.run(statement, out));
            if !self.outside.is_tracing() || self.budget.is_used_up() {
                result?;
            }
        }
        Ok(())
    }

    fn run(&mut self, statement: &'a Stmt<'a>, out: &mut Vec<Value>) -> Outcome<()> {
        match statement {
            Stmt::Template(template) => self.run_all(&template.children, out)?,
            Stmt::EmitRaw(text) => {
                self.budget.spend_on_text(text.raw.len())?;
                out.extend((!text.raw.is_empty()).then(|| text.raw.into()));
            }
            Stmt::EmitExpr(tag) => out.push(self.eval(&tag.expr)?),
            Stmt::IfCond(branches) => self.run_if(branches, out)?,
            Stmt::ForLoop(each) => self.run_loop(each, out)?,
            Stmt::Set(set) => {
                let value = self.eval(&set.expr)?;
                self.assign(&set.target, value)?;
            }
            Stmt::SetBlock(set) => {
                let value = self.filter_block(&set.body, set.filter.as_ref())?;
                self.assign(&set.target, value)?;
            }
            Stmt::FilterBlock(block) => {
                out.push(self.filter_block(&block.body, Some(&block.filter))?)
            }
            Stmt::WithBlock(with) => {
                let values = self.eval_all(with.assignments.iter().map(|(_, value)| value))?;
                self.in_frame(|this| {
                    for ((target, _), value) in with.assignments.iter().zip(values) {
                        this.assign(target, value)?;
                    }
                    this.run_all(&with.body, out)
                })?;
            }
            Stmt::Macro(definition) if self.frames.len() == 1 => {
                self.macros.insert(definition.name, definition);
            }
            _ => return unsupported("one of its statements"),
        }
        Ok(())
    }

    fn filter_block(&mut self, block: &'a [Stmt<'a>], filter: Option<&'a Expr<'a>>) -> Outcome {
        self.filtered = self.capture(block)?;
        filter.map_or(Ok(self.filtered.clone()), |filter| self.eval(filter))
    }

    fn run_if(&mut self, branches: &'a IfCond<'a>, out: &mut Vec<Value>) -> Outcome<()> {
        if self.outside.is_tracing() {
            self.run_all(&branches.true_body, out)?;
            return self.run_all(&branches.false_body, out);
        }
        match self.eval(&branches.expr)?.is_true()? {
            true => self.run_all(&branches.true_body, out),
            false => self.run_all(&branches.false_body, out),
        }
    }

    fn run_loop(&mut self, each: &'a ForLoop<'a>, out: &mut Vec<Value>) -> Outcome<()> {
        let all = self.eval(&each.iter)?;
        let mut items = Vec::new();
        for item in all.lazy_items()? {
            self.budget.spend(1)?;
            let item = item.forced()?;
            let is_kept = self.in_frame(|this| {
                let Some(condition) = &each.filter_expr else {
                    return Ok(true);
                };
                this.assign(&each.target, item.clone())?;
                this.choosing(|this| this.eval(condition))?.is_true()
            })?;
            items.extend(is_kept.then_some(item));
        }
        let size = || all.is_sequence().then(|| all.length()).transpose();
        let size_before = size()?;
        for (index, item) in items.iter().enumerate() {
            self.budget.spend(LOOP_FIELDS)?;
            self.in_frame(|this| {
                this.set("loop", loop_state(&items, index));
                this.assign(&each.target, item.clone())?;
                this.run_all(&each.body, out)
            })?;
        }
        match items.is_empty() {
            true => self.in_frame(|this| this.run_all(&each.else_body, out)),
            false if size()? != size_before => unsupported("changing a list in a loop over it"),
            false => Ok(()),
        }
    }

    fn set(&mut self, name: &'a str, value: Value) {
        if let Some(frame) = self.frames.last_mut() {
            frame.insert(name, value);
        }
    }

    fn assign(&mut self, target: &'a Expr<'a>, value: Value) -> Outcome<()> {
        let targets = match target {
            Expr::Var(variable) => {
                self.set(variable.id, value);
                return Ok(());
            }
            Expr::GetAttr(field) => {
                let owner = self.eval(&field.expr)?;
                self.budget.note_change(&owner);
                return match owner {
                    Value::Namespace(_) => owner.insert(field.name.into(), value),
                    _ => owner.mismatch("a namespace"),
                };
            }
            Expr::List(list) => &list.items,
            Expr::Tuple(tuple) => &tuple.items,
            _ => return invalid("only names can be set"),
        };
        let items = value.lazy_items()?;
        if items.len() != targets.len() {
            return invalid("the numbers of names and values differ");
        }
        let mut pairs = targets.iter().zip(items);
        pairs.try_for_each(|(target, item)| self.assign(target, item.forced()?))
    }

    pub fn call_macro(&mut self, definition: &'a Macro<'a>, arguments: &mut Arguments) -> Outcome {
        // A macro sees the names of the template, but not those of the blocks around its call.
        let of_caller = self.frames.split_off(1);
        let required = definition.args.len() - definition.defaults.len();
        let result = self.in_frame(|this| {
            for (index, parameter) in definition.args.iter().enumerate() {
                let Expr::Var(parameter) = parameter else {
                    continue;
                };
                let value = match (
                    arguments.optional(parameter.id),
                    index.checked_sub(required),
                ) {
                    (Some(value), _) => value,
                    (None, Some(at)) => this.eval(&definition.defaults[at])?,
                    (None, None) => Value::undefined(parameter.id),
                };
                this.set(parameter.id, value);
            }
            this.capture(&definition.body)
        });
        self.frames.extend(of_caller);
        result
    }
}

const LOOP_FIELDS: usize = 11;

fn loop_state(items: &[Value], index: usize) -> Value {
    let item = |at: usize| items.get(at).cloned().unwrap_or_else(Value::no_item);
    let left = items.len() - index;
    let fields: [_; LOOP_FIELDS] = [
        ("index", (index + 1).into()),
        ("index0", index.into()),
        ("revindex", left.into()),
        ("revindex0", (left - 1).into()),
        ("first", (index == 0).into()),
        ("last", (left == 1).into()),
        ("length", items.len().into()),
        ("depth", Value::Int(1)),
        ("depth0", Value::Int(0)),
        ("previtem", item(index.wrapping_sub(1))),
        ("nextitem", item(index + 1)),
    ];
    Value::record(fields).into_namespace()
}
