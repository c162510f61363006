//! Runs a template's statements, and joins what they print.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use minijinja::machinery::ast::{Expr, ForLoop, IfCond, Stmt};
use minijinja::machinery::parse;
use minijinja::syntax::SyntaxConfig;

use super::macros::{Body, Closure};
use super::source::keep_backslashes;
use super::{Budget, Fault, Outcome, Surroundings, Value, invalid, unsupported};

/// Fields of `loop` that no attribute can name: what `loop(...)` calls, and the last arguments of
/// `loop.changed(...)`.
pub const RECURSION: &str = "()";
pub const LAST_SEEN: &str = "changed()";

pub type Frame<'a> = Rc<RefCell<HashMap<&'a str, Value>>>;

pub struct Interpreter<'a> {
    pub source: &'a str,
    pub outside: &'a dyn Surroundings,
    pub budget: &'a Budget,
    /// The template's own names, the innermost block last.
    pub frames: Vec<Frame<'a>>,
    /// The variables that were read. A template sees its own changes to them.
    pub variables: HashMap<&'a str, Value>,
    pub closures: Vec<Closure<'a>>,
    /// Whether the innermost call is `loop(...)`.
    pub is_recursing: bool,
    /// What a `{% filter %}` block has printed.
    pub filtered: Value,
    /// Whether a filter has marked a text as escaped. Values don't carry that mark.
    pub has_escaped: bool,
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
        source: &source,
        outside,
        budget,
        frames: Vec::new(),
        variables: HashMap::new(),
        closures: Vec::new(),
        is_recursing: false,
        filtered: Value::None,
        has_escaped: false,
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
    pub fn in_frame<T>(&mut self, work: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        self.frames.push(Frame::default());
        let result = work(self);
        self.frames.pop();
        result
    }

    /// What a block prints. A single value keeps its type.
    pub fn capture(&mut self, block: &'a [Stmt<'a>]) -> Outcome {
        let mut out = Vec::new();
        self.in_frame(|this| this.run_all(block, &mut out))?;
        self.joined(out)
    }

    pub fn capture_loop(&mut self, each: &'a ForLoop<'a>, all: &Value, depth: usize) -> Outcome {
        let mut out = Vec::new();
        self.run_loop(each, all, depth, &mut out)?;
        self.joined(out)
    }

    fn joined(&self, mut out: Vec<Value>) -> Outcome {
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
            Stmt::ForLoop(each) => match self.eval(&each.iter)? {
                all if each.recursive => out.push(self.capture_loop(each, &all, 0)?),
                all => self.run_loop(each, &all, 0, out)?,
            },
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
            _ => self.run_rare(statement, out)?,
        }
        Ok(())
    }

    /// Apart from `run`, whose stack frame each level of nesting pays for.
    fn run_rare(&mut self, statement: &'a Stmt<'a>, out: &mut Vec<Value>) -> Outcome<()> {
        match statement {
            Stmt::Macro(definition) => {
                let value = self.define(Body::Macro(definition))?;
                self.set(definition.name, value);
            }
            Stmt::CallBlock(block) => {
                let caller = self.define(Body::Macro(&block.macro_decl))?;
                out.push(self.call_own(&block.call, Some(caller))?);
            }
            Stmt::Block(block) if self.frames.len() == 1 && !block.required => {
                self.in_frame(|this| this.run_all(&block.body, out))?
            }
            Stmt::Include(include) if include.ignore_missing => {
                let names = match self.eval(&include.name)? {
                    name @ Value::Text(_) => vec![name],
                    names => names.items()?,
                };
                for name in names {
                    if self.outside.has_template(name.text()?) {
                        return unsupported("`include` of a file that exists");
                    }
                }
            }
            // Ansible escapes nothing, even in this block.
            Stmt::AutoEscape(block) => {
                self.eval(&block.enabled)?;
                self.in_frame(|this| this.run_all(&block.body, out))?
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

    fn run_loop(
        &mut self,
        each: &'a ForLoop<'a>,
        all: &Value,
        depth: usize,
        out: &mut Vec<Value>,
    ) -> Outcome<()> {
        let recursion = match each.recursive {
            true => self.define(Body::Loop(each, depth + 1))?,
            false => Value::None,
        };
        let shared = [
            ("depth", (depth + 1).into()),
            ("depth0", depth.into()),
            (RECURSION, recursion),
            (LAST_SEEN, Value::List(Rc::default())),
        ];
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
            self.budget.spend(LOOP_FIELDS + shared.len())?;
            self.in_frame(|this| {
                this.set("loop", loop_state(&items, index, &shared));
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

    pub fn set(&self, name: &'a str, value: Value) {
        if let Some(frame) = self.frames.last() {
            frame.borrow_mut().insert(name, value);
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
}

const LOOP_FIELDS: usize = 9;

fn loop_state(items: &[Value], index: usize, shared: &[(&str, Value)]) -> Value {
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
        ("previtem", item(index.wrapping_sub(1))),
        ("nextitem", item(index + 1)),
    ];
    Value::record(fields.into_iter().chain(shared.iter().cloned())).into_namespace()
}
