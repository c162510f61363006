//! Evaluates expressions.

use minijinja::machinery::ast::{
    BinOp, BinOpKind, Call, CallArg, Compare, CompareOpKind, Expr, Filter, IfExpr, Map, Slice,
    Test, UnaryOp, UnaryOpKind,
};

use super::statements::{Interpreter, RECURSION};
use super::{
    Arguments, Outcome, Value, filters, invalid, methods, operators, or_undefined, predicates,
    unknown, unsupported,
};

impl<'a> Interpreter<'a> {
    pub fn eval(&mut self, expression: &'a Expr<'a>) -> Outcome {
        match self.budget.nested(|| self.eval_node(expression)) {
            Err(_) if self.outside.is_tracing() && !self.budget.is_used_up() => {
                Ok(Value::no_item())
            }
            Ok(Value::Undefined(_))
                if self.is_recursing
                    && !self.outside.is_tracing()
                    && matches!(expression, Expr::GetAttr(_) | Expr::GetItem(_)) =>
            {
                invalid(
                    "Ansible allows no missing key within `loop(...)`: use `.get(KEY, DEFAULT)`",
                )
            }
            result => result,
        }
    }

    pub fn eval_all(&mut self, all: impl IntoIterator<Item = &'a Expr<'a>>) -> Outcome<Vec<Value>> {
        all.into_iter().map(|item| self.operand(item)).collect()
    }

    /// A value that an operation may read as a whole.
    fn operand(&mut self, expression: &'a Expr<'a>) -> Outcome {
        let value = self.eval(expression)?;
        self.budget.measure(&value)?;
        Ok(value)
    }

    pub fn choosing<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.outside.set_choosing(true);
        let result = work(self);
        self.outside.set_choosing(before);
        result
    }

    fn eval_node(&mut self, expression: &'a Expr<'a>) -> Outcome {
        if let Some(value) = self.look_into_group(expression) {
            return Ok(value);
        }
        match expression {
            Expr::Var(variable) => self.name(variable.id),
            Expr::Const(constant) => self.constant(&constant.value),
            Expr::List(list) => self.eval_all(&list.items).map(Value::from_iter),
            Expr::Tuple(tuple) => self.eval_all(&tuple.items).map(|all| Value::Tuple(all.into())),
            Expr::Map(map) => self.map(map),
            Expr::GetAttr(field) => self.attribute(&field.expr, field.name),
            Expr::GetItem(item) => self.item(&item.expr, &item.subscript_expr),
            Expr::Slice(slice) => self.slice(slice),
            Expr::UnaryOp(unary) => self.unary(unary),
            Expr::BinOp(binary) => self.binary(binary),
            Expr::Compare(chain) => self.comparisons(chain),
            Expr::IfExpr(choice) => self.conditional(choice),
            Expr::Filter(filter) => self.filter(filter),
            Expr::Test(test) => self.test(test),
            Expr::Call(call) => self.call(call),
        }
    }

    fn constant(&self, constant: &minijinja::Value) -> Outcome {
        self.budget.spend_on_text(constant.as_str().map_or(0, str::len))?;
        match serde_json::to_value(constant) {
            Ok(json) if json.is_null() == constant.is_none() => Ok((&json).into()),
            _ => unsupported("a number of this size"),
        }
    }

    fn own(&self, name: &str) -> Option<Value> {
        self.frames.iter().rev().find_map(|names| names.borrow().get(name).cloned())
    }

    fn name(&mut self, name: &'a str) -> Outcome {
        if let Some(value) = self.own(name).or_else(|| self.variables.get(name).cloned()) {
            return Ok(value);
        }
        let value = match (self.outside.variable(name)?, name) {
            (Some(value), _) => value,
            (None, "omit") => Value::Omit,
            (None, "range" | "dict" | "namespace" | "lookup" | "query" | "q" | "now" | "undef") => {
                Value::Function(name.into())
            }
            (None, _) => Value::undefined(name),
        };
        if !self.outside.is_tracing() {
            self.variables.insert(name, value.clone());
        }
        Ok(value)
    }

    fn map(&mut self, map: &'a Map<'a>) -> Outcome {
        let keys = self.eval_all(&map.keys)?;
        Value::map(keys.into_iter().zip(self.eval_all(&map.values)?))
    }

    fn attribute(&mut self, owner: &'a Expr<'a>, name: &str) -> Outcome {
        match self.eval(owner)? {
            owner @ Value::Macro(_) => self.macro_attribute(&owner, name),
            owner => operators::attribute(&owner, name),
        }
    }

    fn item(&mut self, owner: &'a Expr<'a>, key: &'a Expr<'a>) -> Outcome {
        let owner = self.eval(owner)?;
        let key = self.choosing(|this| this.operand(key))?;
        match &owner {
            Value::Text(text) => self.budget.spend_on_text(text.len())?,
            _ if key.defined().is_err() => self.trace_whole(&owner),
            _ => {}
        }
        operators::item(&owner, &key)
    }

    /// If an operation fails while tracing, any part of its input may be what it would have chosen.
    fn trace_whole(&self, value: &Value) {
        let is_data = matches!(value, Value::List(_) | Value::Map(_));
        if is_data && self.outside.is_tracing() && self.budget.measure(value).is_ok() {
            drop(value.settled());
        }
    }

    fn slice(&mut self, slice: &'a Slice<'a>) -> Outcome {
        let value = self.operand(&slice.expr)?;
        let mut bound = |bound: &'a Option<Expr<'a>>| match bound {
            Some(expression) => self.eval(expression),
            None => Ok(Value::None),
        };
        let bounds = [bound(&slice.start)?, bound(&slice.stop)?, bound(&slice.step)?];
        operators::slice(&value, &bounds)
    }

    fn unary(&mut self, unary: &'a UnaryOp<'a>) -> Outcome {
        match (&unary.op, self.eval(&unary.expr)?) {
            (UnaryOpKind::Not, value) => Ok((!value.is_true()?).into()),
            (UnaryOpKind::Neg, Value::Float(number)) => Ok(Value::Float(-number)),
            (UnaryOpKind::Neg, value) => operators::whole(value.int()?.checked_neg()),
        }
    }

    fn binary(&mut self, binary: &'a BinOp<'a>) -> Outcome {
        if !matches!(binary.op, BinOpKind::ScAnd | BinOpKind::ScOr) {
            let left = self.operand(&binary.left)?;
            let right = self.operand(&binary.right)?;
            return operators::binary(binary.op, &left, &right, self.budget);
        }
        let left = self.eval(&binary.left)?;
        if self.outside.is_tracing() {
            self.eval(&binary.right)?;
        }
        match left.is_true()? == matches!(binary.op, BinOpKind::ScOr) {
            true => Ok(left),
            false => self.eval(&binary.right),
        }
    }

    /// As in `1 < a <= 3`.
    fn comparisons(&mut self, chain: &'a Compare<'a>) -> Outcome {
        let mut left = self.operand(&chain.expr)?;
        for link in &chain.ops {
            let right = self.operand(&link.expr)?;
            let operator = match link.op {
                CompareOpKind::Eq => BinOpKind::Eq,
                CompareOpKind::Ne => BinOpKind::Ne,
                CompareOpKind::Lt => BinOpKind::Lt,
                CompareOpKind::Lte => BinOpKind::Lte,
                CompareOpKind::Gt => BinOpKind::Gt,
                CompareOpKind::Gte => BinOpKind::Gte,
                CompareOpKind::In | CompareOpKind::NotIn => BinOpKind::In,
            };
            let holds = operators::binary(operator, &left, &right, self.budget)?.is_true()?;
            if holds == matches!(link.op, CompareOpKind::NotIn) {
                return Ok(false.into());
            }
            left = right;
        }
        Ok(true.into())
    }

    fn conditional(&mut self, choice: &'a IfExpr<'a>) -> Outcome {
        if self.outside.is_tracing() {
            self.eval_all(choice.false_expr.iter().chain([&choice.true_expr]))?;
        }
        let holds = self.choosing(|this| this.eval(&choice.test_expr))?.is_true()?;
        match &choice.false_expr {
            _ if holds => self.eval(&choice.true_expr),
            Some(otherwise) => self.eval(otherwise),
            None => Ok(Value::Blank),
        }
    }

    fn arguments(&mut self, written: &'a [CallArg<'a>]) -> Outcome<Arguments> {
        let mut all = Arguments::default();
        for argument in written {
            match argument {
                CallArg::Pos(value) => all.positional.push(self.operand(value)?),
                CallArg::Kwarg(name, value) => {
                    all.named.push(((*name).to_owned(), self.operand(value)?))
                }
                CallArg::PosSplat(list) => all.positional.extend(self.operand(list)?.items()?),
                CallArg::KwargSplat(map) => {
                    for (name, value) in self.operand(map)?.entries()? {
                        all.named.push((name.text()?.to_owned(), value));
                    }
                }
            }
        }
        Ok(all)
    }

    /// The first `keys` arguments only say which value is wanted.
    fn arguments_after_keys(
        &mut self,
        written: &'a [CallArg<'a>],
        keys: usize,
    ) -> Outcome<Arguments> {
        let is_key = |argument: &&CallArg<'_>| matches!(argument, CallArg::Pos(_));
        let (keys, others) = written.split_at(written.iter().take(keys).take_while(is_key).count());
        let keys = self.choosing(|this| this.arguments(keys))?;
        let mut all = self.arguments(others)?;
        all.positional.splice(..0, keys.positional);
        Ok(all)
    }

    fn filter(&mut self, filter: &'a Filter<'a>) -> Outcome {
        self.has_escaped |= is_escaping(filter);
        let value = match (&filter.expr, filter.name) {
            (Some(input), "ternary" | "extract") => self.choosing(|this| this.eval(input))?,
            // Jinja doesn't escape a text twice.
            (Some(input @ Expr::Filter(inner)), "e" | "escape")
                if is_escaping(inner) && filter.args.is_empty() =>
            {
                return self.eval(input);
            }
            (Some(input), _) => self.eval(input)?,
            (None, _) => self.filtered.clone(),
        };
        let arguments = self.arguments(&filter.args)?;
        filters::apply(filter.name, &value, arguments, self.outside)
            .inspect_err(|_| self.trace_whole(&value))
    }

    fn test(&mut self, test: &'a Test<'a>) -> Outcome {
        let value = self.choosing(|this| this.eval(&test.expr))?;
        if test.name == "escaped" && test.args.is_empty() {
            return match (&test.expr, value.defined()?) {
                (Expr::Filter(filter), _) if is_escaping(filter) => Ok(true.into()),
                (_, Value::Text(_)) if self.has_escaped => {
                    unsupported("`is escaped` for a text that may have been escaped earlier")
                }
                _ => Ok(false.into()),
            };
        }
        predicates::apply(test.name, &value, self.arguments(&test.args)?, self.budget)
    }

    fn call(&mut self, call: &'a Call<'a>) -> Outcome {
        let result = match &call.expr {
            Expr::GetAttr(method) => {
                let owner = match (self.eval(&method.expr)?, &method.expr, method.name) {
                    // Ansible counts correctly in a literal, as it does in a tuple.
                    (list, Expr::List(_), "count") => Value::Tuple(list.lazy_items()?.into()),
                    (owner, ..) => owner,
                };
                let arguments =
                    self.arguments_after_keys(&call.args, (method.name == "get").into())?;
                methods::call(&owner, method.name, arguments, self.budget)
            }
            Expr::Var(function) if self.own(function.id).is_none() => {
                self.call_global(function.id, call)
            }
            _ => self.call_own(call, None),
        };
        or_undefined(result).and_then(|value| self.budget.measure(&value).map(|()| value))
    }

    fn call_global(&mut self, name: &str, call: &'a Call<'a>) -> Outcome {
        if matches!(name, "lookup" | "query" | "q") {
            let arguments = self.arguments_after_keys(&call.args, usize::MAX)?;
            return self.outside.lookup(arguments, name != "lookup");
        }
        Self::function(name, self.arguments(&call.args)?)
    }

    /// Calls something that the template has defined. `caller` is the body of a `{% call %}`.
    pub fn call_own(&mut self, call: &'a Call<'a>, caller: Option<Value>) -> Outcome {
        let callee = match self.eval(&call.expr)? {
            Value::Function(name) if caller.is_none() => return self.call_global(&name, call),
            state @ Value::Namespace(_) => state.get(&RECURSION.into())?.unwrap_or(state),
            other => other,
        };
        let mut arguments = self.arguments(&call.args)?;
        arguments.named.extend(caller.map(|body| ("caller".to_owned(), body)));
        let name = match &call.expr {
            Expr::Var(function) => function.id,
            _ => "macro",
        };
        // A call takes much more of the stack than an expression, so it counts as two more levels.
        let budget = self.budget;
        budget.nested(|| budget.nested(|| self.invoke(&callee, name, arguments)))
    }

    fn function(name: &str, mut arguments: Arguments) -> Outcome {
        arguments.check_defined()?;
        let value = match name {
            "range" => range(&arguments.rest())?,
            "dict" => Value::map(methods::given_entries(&mut arguments)?)?,
            "namespace" => Value::map(methods::given_entries(&mut arguments)?)?.into_namespace(),
            "undef" => {
                arguments.optional("hint");
                Value::no_item()
            }
            _ => return unknown("function", name),
        };
        arguments.finish(name).map(|()| value)
    }
}

fn is_escaping(filter: &Filter<'_>) -> bool {
    matches!(filter.name, "e" | "escape" | "safe")
}

fn range(bounds: &[Value]) -> Outcome {
    /// The limit of Jinja's sandbox.
    const MAX_ITEMS: usize = 100_000;
    let (start, stop, step) = match bounds {
        [stop] => (0, stop.int()?, 1),
        [start, stop] => (start.int()?, stop.int()?, 1),
        [start, stop, step] if step.int()? != 0 => (start.int()?, stop.int()?, step.int()?),
        _ => return invalid("`range` takes a start, an end, and a step that isn't 0"),
    };
    let numbers = operators::steps(start, stop, step).take(MAX_ITEMS + 1);
    match Vec::from_iter(numbers.map(Value::Int)) {
        items if items.len() > MAX_ITEMS => invalid("a range has more than 100,000 numbers"),
        items => Ok(Value::Range(items.into())),
    }
}
