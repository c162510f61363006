//! What a template defines and calls: macros, the bodies of `{% call %}`, and recursive loops.

use std::rc::Rc;

use minijinja::machinery::ast::{Expr, ForLoop, Macro, Spanned};

use super::statements::{Frame, Interpreter};
use super::{Arguments, Outcome, Value, unsupported};

#[derive(Clone, Copy)]
pub enum Body<'a> {
    Macro(&'a Spanned<Macro<'a>>),
    /// With the `loop.depth0` of its items.
    Loop(&'a ForLoop<'a>, usize),
}

/// A body sees the names around its definition, but not the names around its call.
#[derive(Clone)]
pub struct Closure<'a> {
    index: Rc<usize>,
    body: Body<'a>,
    frames: Vec<Frame<'a>>,
}

impl<'a> Interpreter<'a> {
    pub fn define(&mut self, body: Body<'a>) -> Outcome {
        /// The frames stay in memory until the template ends.
        const STEPS_PER_FRAME: usize = 32;
        self.budget.spend(self.frames.len() * STEPS_PER_FRAME)?;
        let index = Rc::new(self.closures.len());
        self.closures.push(Closure { index: Rc::clone(&index), body, frames: self.frames.clone() });
        Ok(Value::Macro(index))
    }

    fn closure(&self, value: &Value) -> Option<&Closure<'a>> {
        let Value::Macro(index) = value else {
            return None;
        };
        self.closures.get(**index).filter(|own| Rc::ptr_eq(&own.index, index))
    }

    pub fn macro_attribute(&self, owner: &Value, name: &str) -> Outcome {
        match (self.closure(owner).map(|closure| closure.body), name) {
            (Some(Body::Macro(definition)), "name") => Ok(definition.name.into()),
            (Some(Body::Macro(definition)), "arguments") => {
                let names = definition.args.iter().filter_map(|argument| match argument {
                    Expr::Var(variable) => Some(Value::from(variable.id)),
                    _ => None,
                });
                Ok(Value::Tuple(names.collect::<Vec<_>>().into()))
            }
            (_, "caller") => unsupported("`.caller` of a macro"),
            _ => Ok(Value::no_key(name.to_owned())),
        }
    }

    pub fn invoke(&mut self, callee: &Value, name: &str, mut arguments: Arguments) -> Outcome {
        let Some(Closure { body, frames, .. }) = self.closure(callee).cloned() else {
            return callee.mismatch("one of its own macros, or a recursive loop");
        };
        let around_call = std::mem::replace(&mut self.frames, frames);
        let was_recursing =
            std::mem::replace(&mut self.is_recursing, matches!(body, Body::Loop(..)));
        let result = self.in_frame(|this| match body {
            Body::Macro(definition) => {
                this.bind(definition, &mut arguments)?;
                this.capture(&definition.body)
            }
            Body::Loop(each, depth) => {
                this.capture_loop(each, &arguments.required("iterable")?, depth)
            }
        });
        self.frames = around_call;
        self.is_recursing = was_recursing;
        result.and_then(|value| arguments.finish(name).map(|()| value))
    }

    fn bind(
        &mut self,
        definition: &'a Spanned<Macro<'a>>,
        arguments: &mut Arguments,
    ) -> Outcome<()> {
        let span = definition.span();
        let text = self
            .source
            .get(span.start_offset as usize..span.end_offset as usize)
            .unwrap_or_default();
        self.budget.spend_on_text(text.len())?;
        // Jinja refuses a `{% call %}` of a macro that has no use for the body.
        if text.contains("caller") {
            self.set(
                "caller",
                arguments.keyword("caller").unwrap_or_else(|| Value::undefined("caller")),
            );
        }
        let required = definition.args.len() - definition.defaults.len();
        for (index, parameter) in definition.args.iter().enumerate() {
            let Expr::Var(parameter) = parameter else {
                continue;
            };
            let value = match (arguments.optional(parameter.id), index.checked_sub(required)) {
                (Some(value), _) => value,
                (None, Some(at)) => self.eval(&definition.defaults[at])?,
                (None, None) => Value::undefined(parameter.id),
            };
            self.set(parameter.id, value);
        }
        Ok(())
    }
}
