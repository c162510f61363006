//! What a template defines and calls: macros, the bodies of `{% call %}`, and recursive loops.

use std::rc::Rc;

use minijinja::machinery::ast::{Expr, ForLoop, Macro, Spanned};

use super::statements::{Frame, Interpreter};
use super::{Arguments, Outcome, Value};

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
        self.closures.push(Closure {
            index: Rc::clone(&index),
            body,
            frames: self.frames.clone(),
        });
        Ok(Value::Macro(index))
    }

    pub fn invoke(&mut self, callee: &Value, name: &str, mut arguments: Arguments) -> Outcome {
        let closure = match callee {
            Value::Macro(index) => self
                .closures
                .get(**index)
                .filter(|own| Rc::ptr_eq(&own.index, index)),
            _ => None,
        };
        let Some(Closure { body, frames, .. }) = closure.cloned() else {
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
                arguments
                    .keyword("caller")
                    .unwrap_or_else(|| Value::undefined("caller")),
            );
        }
        let required = definition.args.len() - definition.defaults.len();
        for (index, parameter) in definition.args.iter().enumerate() {
            let Expr::Var(parameter) = parameter else {
                continue;
            };
            let value = match (
                arguments.optional(parameter.id),
                index.checked_sub(required),
            ) {
                (Some(value), _) => value,
                (None, Some(at)) => self.eval(&definition.defaults[at])?,
                (None, None) => Value::undefined(parameter.id),
            };
            self.set(parameter.id, value);
        }
        Ok(())
    }
}
