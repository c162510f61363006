//! Evaluates a variable when it's needed: its Jinja templates, and what is encrypted in it.
//!
//! `scope` gives templates their names, `filters` and `lookups` their functions. A result is data:
//! it is never evaluated again.

mod filters;
mod lookups;
mod scope;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Serde, ValueKind};
use minijinja::{AutoEscape, Environment, ErrorKind, UndefinedBehavior, Value};
use runbook_model::host::HostName;
use serde_json::Value as Json;

use crate::inventory::Inventory;
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::text::{nearest, printable};
use crate::value::{Secrecy, UNSAFE_KEY, VAULT_KEY, Var, is_template, mark_unsafe, marked};
use scope::HostScope;

/// Steps that one template may take.
const FUEL: u64 = 1_000_000;
/// How many templates may wait for each other.
const MAX_DEPTH: usize = 32;
/// Bytes of all results that go into one variable.
const MAX_BYTES: usize = 4 << 20;
/// The value of `omit`: a variable that has it counts as not set.
const OMIT: &str = "__omit_place_holder__";

/// A value in a variable of a host. `name` is as in `users.admin`.
#[derive(Clone, Debug)]
struct Place {
    host: HostName,
    name: String,
    location: Location,
}

impl Place {
    fn problem(&self, reason: impl Into<String>, help: impl Into<String>) -> Problem {
        let kind = ProblemKind::Template {
            name: printable(&self.name),
            reason: reason.into(),
            help: help.into(),
        };
        Problem::new(kind, self.location.clone())
    }
}

/// The evaluation of one variable, with all others that it uses.
#[derive(Debug)]
struct Evaluation {
    inventory: Inventory,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The templates that are being evaluated, the outermost first.
    open: Vec<Place>,
    results: HashMap<(HostName, String), Value>,
    bytes: usize,
    secrecy: Secrecy,
    /// Hosts whose facts were used, but aren't known.
    missing_facts: BTreeSet<HostName>,
    /// The first error that `default` can't catch.
    failure: Option<Problem>,
    /// Why the last value that was looked up is undefined.
    undefined: Option<Undefined>,
}

#[derive(Debug)]
enum Undefined {
    Name(String),
    /// Its own template uses something undefined.
    Inner(Problem),
}

impl Inventory {
    /// A variable of each host that has it.
    ///
    /// # Errors
    /// The first one. If that is about facts, it names all hosts whose facts are missing.
    pub fn values<'h>(
        &self,
        hosts: &'h [HostName],
        name: &str,
    ) -> Result<Vec<(&'h HostName, Var)>, Problem> {
        let (mut found, mut problems) = (Vec::new(), Vec::new());
        for host in hosts {
            match self.value(host, name) {
                Ok(var) => found.extend(var.map(|var| (host, var))),
                Err(problem) => problems.push(problem),
            }
        }
        let Some(mut first) = problems.first().cloned() else {
            return Ok(found);
        };
        if let ProblemKind::NeedsFacts { hosts, .. } = &mut *first.kind {
            hosts.extend(
                problems
                    .iter()
                    .filter_map(|p| p.kind.missing_facts())
                    .flatten()
                    .cloned(),
            );
        }
        Err(first)
    }

    /// A variable of a host, with its templates evaluated and its vaults opened.
    ///
    /// # Errors
    /// It can't be evaluated.
    pub fn value(&self, host: &HostName, name: &str) -> Result<Option<Var>, Problem> {
        let Some(var) = self.var(host, name) else {
            return Ok(None);
        };
        if var.unevaluated.is_none() {
            return Ok(Some(var.clone()));
        }
        let evaluation = Arc::new(Evaluation {
            inventory: self.clone(),
            state: Mutex::default(),
        });
        let place = Place {
            host: host.clone(),
            name: name.to_owned(),
            location: var.origin.location.clone(),
        };
        let value = evaluation.to_json(&evaluation.variable(host, name, var), &place);
        let state = std::mem::take(&mut *evaluation.state());
        if !state.missing_facts.is_empty() {
            let (name, hosts) = (place.name, state.missing_facts);
            return Err(Problem::new(
                ProblemKind::NeedsFacts { name, hosts },
                place.location,
            ));
        }
        match (state.failure, value) {
            (Some(problem), _) | (_, Err(problem)) => Err(problem),
            (None, Ok(value)) => Ok((value != OMIT).then(|| var.evaluated(value, state.secrecy))),
        }
    }
}

impl Evaluation {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fail(&self, problem: Problem) -> Value {
        self.state().failure.get_or_insert(problem);
        Value::UNDEFINED
    }

    fn raise_secrecy(&self, secrecy: Secrecy) {
        let mut state = self.state();
        state.secrecy = state.secrecy.max(secrecy);
    }

    fn variable(self: &Arc<Self>, host: &HostName, name: &str, var: &Var) -> Value {
        self.raise_secrecy(var.secrecy);
        // Plain data takes the same way, so that a key such as `password` in it is noticed.
        let unevaluated = &var.unevaluated.clone().unwrap_or_else(|| {
            let mut data = var.value.clone();
            mark_unsafe(&mut data);
            data
        });
        let place = Place {
            host: host.clone(),
            name: name.to_owned(),
            location: var.origin.location.clone(),
        };
        self.evaluate(unevaluated, place)
    }

    /// The items of lists and mappings are only evaluated when they are used.
    fn evaluate(self: &Arc<Self>, value: &Json, place: Place) -> Value {
        if let Some(text) = marked(value, UNSAFE_KEY) {
            return text.into();
        }
        if let Some(text) = marked(value, VAULT_KEY) {
            return self.decrypt(text, &place);
        }
        match value {
            Json::String(text) if is_template(text) => self.template(text, place),
            Json::Array(_) | Json::Object(_) => scope::collection(self, value, place),
            other => Value::from(Serde(other)),
        }
    }

    fn decrypt(&self, text: &str, place: &Place) -> Value {
        self.raise_secrecy(Secrecy::Vault);
        match self.inventory.decrypt(text) {
            Ok(plain) => plain.into(),
            Err(error) => {
                let what = format!("`{}`", printable(&place.name));
                self.fail(Problem::new(
                    ProblemKind::Vault { what, error },
                    place.location.clone(),
                ))
            }
        }
    }

    fn template(self: &Arc<Self>, text: &str, place: Place) -> Value {
        let key = (place.host.clone(), place.name.clone());
        let mut state = self.state();
        if let Some(known) = state.results.get(&key) {
            return known.clone();
        }
        if state.failure.is_some() {
            return Value::UNDEFINED;
        }
        if let Some(problem) = endless(&state.open, &place) {
            drop(state);
            return self.fail(problem);
        }
        state.open.push(place.clone());
        drop(state);
        let result = self.render(text, &place);
        self.state().open.pop();
        match result {
            Ok(json) => {
                let value = Value::from(Serde(json));
                self.state().results.insert(key, value.clone());
                value
            }
            Err(problem) if matches!(*problem.kind, ProblemKind::Undefined { .. }) => {
                self.state().undefined = Some(Undefined::Inner(problem));
                Value::UNDEFINED
            }
            Err(problem) => self.fail(problem),
        }
    }

    fn render(self: &Arc<Self>, text: &str, place: &Place) -> Result<Json, Problem> {
        runbook_text::template::check_size(text)
            .map_err(|why| place.problem(why, "split it into several variables"))?;
        let text = keep_backslashes(text);
        let run = |undefined| {
            let environment = self.environment(place, undefined)?;
            let names = Value::from_object(HostScope::new(self, &place.host));
            match sole_expression(&text) {
                Some(expression) => environment.compile_expression(expression)?.eval(names),
                None => environment.render_str(&text, names).map(Value::from),
            }
        };
        let mut result = run(UndefinedBehavior::Strict);
        // Ansible allows `a.b | default(1)` even if `a` is undefined.
        let has_fallback = ["default", "d(", "defined"]
            .iter()
            .any(|w| text.contains(w));
        if has_fallback
            && result
                .as_ref()
                .is_err_and(|e| e.kind() == ErrorKind::UndefinedError)
        {
            result = run(UndefinedBehavior::Chainable);
        }
        match result {
            Ok(value) => self.to_json(&value, place),
            Err(error) => Err(self.explain(&error, place)),
        }
    }

    fn environment(
        self: &Arc<Self>,
        place: &Place,
        undefined: UndefinedBehavior,
    ) -> Result<Environment<'static>, minijinja::Error> {
        let mut environment = Environment::new();
        let mut syntax = SyntaxConfig::builder();
        environment.set_syntax(
            syntax
                .trim_blocks(true)
                .keep_trailing_newline(true)
                .build()?,
        );
        environment.set_undefined_behavior(undefined);
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        environment.set_formatter(|out, _, value| match value.kind() {
            ValueKind::Undefined => Err(ErrorKind::UndefinedError.into()),
            ValueKind::None => Ok(()),
            _ => Ok(write!(out, "{value}")?),
        });
        environment.set_fuel(Some(FUEL));
        environment
            .set_unknown_method_callback(minijinja_contrib::pycompat::unknown_method_callback);
        environment.add_global("omit", OMIT);
        filters::add(&mut environment, &self.inventory.context);
        lookups::add(&mut environment, self, place);
        Ok(environment)
    }

    /// Evaluates whatever is left in a value.
    fn to_json(&self, value: &Value, place: &Place) -> Result<Json, Problem> {
        let size = value.as_str().map_or(0, str::len) + size_of::<Json>();
        let mut state = self.state();
        state.bytes += size;
        if state.bytes > MAX_BYTES {
            return Err(place.problem("its value is larger than 4 MiB", "make it smaller"));
        }
        drop(state);
        let items = || value.try_iter().into_iter().flatten();
        match value.kind() {
            ValueKind::Undefined => Err(self.undefined(place)),
            ValueKind::Seq | ValueKind::Iterable => {
                items().map(|i| self.to_json(&i, place)).collect()
            }
            ValueKind::Map => {
                let item =
                    |key: &Value| self.to_json(&value.get_item(key).unwrap_or_default(), place);
                items()
                    .map(|key| Ok((key.to_string(), item(&key)?)))
                    .collect()
            }
            _ => serde_json::to_value(value)
                .map_err(|_| place.problem("its result isn't a value", "check the template")),
        }
    }

    fn undefined(&self, place: &Place) -> Problem {
        let undefined = self.state().undefined.take();
        let missing = match undefined {
            Some(Undefined::Inner(problem)) => return problem,
            Some(Undefined::Name(name)) => Some(name).filter(|_| !place.location.is_decrypted()),
            None => None,
        };
        let defined = self.inventory.vars(&place.host);
        let others = defined.keys().copied().filter(|name| *name != place.name);
        let kind = ProblemKind::Undefined {
            name: printable(&place.name),
            suggestion: missing.as_ref().and_then(|name| nearest(name, others)),
            missing: missing.as_deref().map(printable),
            vault: self.inventory.closed_vault(&place.host),
        };
        Problem::new(kind, place.location.clone())
    }

    fn explain(&self, error: &minijinja::Error, place: &Place) -> Problem {
        let mut error = error;
        // An error in `map` or `select` wraps that of its filter.
        while let Some(inner) = std::error::Error::source(error).and_then(|e| e.downcast_ref()) {
            error = inner;
        }
        let help = match error.kind() {
            ErrorKind::UndefinedError => return self.undefined(place),
            ErrorKind::UnknownFilter
            | ErrorKind::UnknownTest
            | ErrorKind::UnknownFunction
            | ErrorKind::UnknownMethod => {
                "`runbook explain ansible-templates` lists what templates can use; `-e NAME=VALUE` replaces a variable"
            }
            _ => "correct the template; `-e NAME=VALUE` replaces a variable",
        };
        // The details of an error may quote a value.
        let is_public = self.state().secrecy == Secrecy::Public;
        let detail = error.detail().filter(|_| is_public);
        let reason = detail.map_or_else(|| error.kind().to_string(), printable);
        place.problem(reason, help)
    }
}

/// Why evaluating `next` would never end, if the templates of `open` are waiting for it.
fn endless(open: &[Place], next: &Place) -> Option<Problem> {
    let is_next = |place: &Place| (&place.host, &place.name) == (&next.host, &next.name);
    let Some(first) = open.iter().position(is_next) else {
        let reason = format!("it goes through more than {MAX_DEPTH} other variables");
        return (open.len() >= MAX_DEPTH).then(|| next.problem(reason, "use fewer"));
    };
    let others = open[first + 1..].iter();
    let others: Vec<_> = others
        .map(|p| format!("`{}`", printable(&p.name)))
        .collect();
    let reason = match others.is_empty() {
        true => "it refers to itself".to_owned(),
        false => format!("it refers to itself, through {}", others.join(", ")),
    };
    Some(next.problem(reason, "use another name for the value that it's made from"))
}

/// The expression of a template that is nothing but `{{ ... }}`. Its result keeps its type.
fn sole_expression(text: &str) -> Option<&str> {
    let inner = text.strip_prefix("{{")?.strip_suffix("}}")?;
    let is_sole = !inner.contains("}}") && !inner.starts_with('-') && !inner.ends_with('-');
    is_sole.then_some(inner)
}

/// Within `{{ ... }}`, Ansible takes backslashes literally, so that `'\1'` needs no second one.
fn keep_backslashes(text: &str) -> String {
    let mut parts = text.split("{{");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (inside, after) = part.split_at(part.find("}}").unwrap_or(part.len()));
        out.extend(["{{", &inside.replace('\\', r"\\"), after]);
    }
    out
}
