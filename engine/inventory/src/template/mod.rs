//! Evaluates a variable when it's needed: its Jinja templates, and what is encrypted in it.
//!
//! `scope` gives templates their names, `lookups` their lookups, and [`crate::jinja`] runs them. A
//! result is data: it is never evaluated again.

mod lookups;
mod scope;
mod spelling;

use std::cell::{OnceCell, RefCell, RefMut};
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::PoisonError;

use runbook_model::host::HostName;
use serde_json::Value as Json;

use crate::inventory::Inventory;
use crate::jinja::{self, Budget, Fault, Missing, Outcome, Value};
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::secret_flow::{item_name, last_key};
use crate::text::{nearest, printable};
use crate::value::{
    Secrecy, UNSAFE_KEY, VAULT_KEY, Var, is_secret_name, is_template, marked, typed_key,
};
use lookups::Template;
use scope::HostScope;

/// How many templates may wait for each other.
const MAX_DEPTH: usize = 32;
/// Steps for finding a variable or an item, and noting its use.
const READING: usize = 8;

/// A value in a variable of a host. `name` is as in `users.admin`.
#[derive(Clone, Debug)]
pub struct Place {
    host: HostName,
    pub name: String,
    pub location: Location,
}

impl Place {
    fn new(host: &HostName, name: &str, location: &Location) -> Self {
        Self { host: host.clone(), name: name.to_owned(), location: location.clone() }
    }

    fn problem(&self, reason: impl Into<String>, help: impl Into<String>) -> Problem {
        let kind = ProblemKind::Template {
            name: printable(&self.name),
            reason: reason.into(),
            help: help.into(),
        };
        Problem::new(kind, self.location.clone())
    }
}

/// A value that flows into another, and its text unless it's a template.
pub type Source = (Place, Option<String>);

/// The evaluation of one variable, with all others that it uses.
pub struct Evaluation {
    inventory: Inventory,
    budget: Budget,
    /// See [`jinja::Surroundings::is_tracing`].
    is_tracing: bool,
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    /// The templates that are being evaluated, the outermost first.
    open: Vec<Place>,
    /// By host, name, template, and `is_choosing`.
    results: HashMap<(HostName, String, String, bool), Value>,
    secrecy: Secrecy,
    /// Hosts whose facts were used, but aren't known.
    missing_facts: BTreeSet<HostName>,
    /// The names that templates have looked for, except for special variables.
    read: BTreeSet<(HostName, String)>,
    is_choosing: bool,
    sources: Vec<Source>,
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
        let mut found = Vec::new();
        let mut problems = Vec::new();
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
            hosts.extend(problems.iter().filter_map(|p| p.kind.missing_facts()).flatten().cloned());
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
        self.trace_secrets([host]);
        if var.unevaluated.is_none() {
            let mut var = var.clone();
            var.secrecy = var.secrecy.max(self.secrecy_by_use(name, &var.value));
            return Ok(Some(var));
        }
        let place = Place::new(host, name, &var.origin.location);
        let (value, state) =
            self.evaluate(&place, false, |evaluation| evaluation.variable(host, name));
        if !state.missing_facts.is_empty() {
            let name = place.name;
            let hosts = state.missing_facts;
            return Err(Problem::new(ProblemKind::NeedsFacts { name, hosts }, place.location));
        }
        Ok(value?.map(|value| var.evaluated(self.with_spelling(host, var, value), state.secrecy)))
    }

    /// A variable and all that it uses, also those that aren't set.
    pub(crate) fn variables_read(
        &self,
        host: &HostName,
        name: &str,
    ) -> BTreeSet<(HostName, String)> {
        let mut read = BTreeSet::from([(host.clone(), name.to_owned())]);
        if let Some(var) = self.var(host, name) {
            let place = Place::new(host, name, &var.origin.location);
            read.extend(
                self.evaluate(&place, false, |evaluation| evaluation.variable(host, name)).1.read,
            );
        }
        read
    }

    /// The text of a value, if it has one, and everything that could flow into it.
    pub(crate) fn trace(
        &self,
        host: &HostName,
        (name, value): (&str, &Json),
        location: &Location,
    ) -> (Option<String>, Vec<Source>) {
        let place = Place::new(host, name, location);
        let (value, state) =
            self.evaluate(&place, true, |evaluation| evaluation.data(value, &place));
        // An error is reported where the password is needed.
        (value.ok().flatten().as_ref().and_then(scalar_text), state.sources)
    }

    /// The value is None for `omit`.
    fn evaluate(
        &self,
        place: &Place,
        is_tracing: bool,
        start: impl FnOnce(&Rc<Evaluation>) -> Outcome,
    ) -> (Result<Option<Json>, Problem>, State) {
        let too_costly = || self.too_costly.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (place.name.clone(), place.location.clone(), is_tracing);
        if let Some((_, problem)) = too_costly().iter().find(|(known, _)| *known == key) {
            return (Err(problem.clone()), State::default());
        }
        let evaluation = Rc::new(Evaluation {
            inventory: self.clone(),
            budget: Budget::default(),
            is_tracing,
            state: RefCell::default(),
        });
        let value = start(&evaluation).and_then(|value| match value.finished()? {
            Value::Omit => Ok(None),
            value => value.to_json().map(Some),
        });
        let value = value.map_err(|fault| evaluation.explain(fault, place));
        if let (Err(problem), true) = (&value, evaluation.budget.is_used_up()) {
            too_costly().push((key, problem.clone()));
        }
        evaluation.budget.release();
        (value, evaluation.state.take())
    }
}

fn scalar_text(value: &Json) -> Option<String> {
    match value {
        Json::Number(number) => Some(number.to_string()),
        other => other.as_str().map(str::to_owned),
    }
}

fn is_collection(value: &Json) -> bool {
    value.is_array()
        || value.is_object() && marked(value, UNSAFE_KEY).or(marked(value, VAULT_KEY)).is_none()
}

impl Evaluation {
    fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    fn raise_secrecy(&self, secrecy: Secrecy) {
        let mut state = self.state();
        state.secrecy = state.secrecy.max(secrecy);
    }

    /// Notes that a value is used.
    fn note(&self, place: &Place, text: Option<&str>) {
        let is_choosing = self.state().is_choosing;
        if !self.is_tracing {
            let by_use = self.inventory.secret_flow().secrecy_at(&place.name, text);
            // `'a' if password else 'b'` doesn't give the password away.
            self.raise_secrecy(if is_choosing { by_use.min(Secrecy::Likely) } else { by_use });
        } else if !is_choosing {
            self.state().sources.push((place.clone(), text.map(str::to_owned)));
        }
        let is_inner = !self.state().open.is_empty() || last_key(&place.name) != place.name;
        if is_inner && place.name.split('.').any(is_secret_name) {
            self.raise_secrecy(Secrecy::Likely);
        }
    }

    fn variable(self: &Rc<Self>, host: &HostName, name: &str) -> Outcome {
        let Some(var) = self.inventory.var(host, name) else {
            return Ok(Value::undefined(name));
        };
        self.raise_secrecy(var.secrecy);
        self.data(&var.marked(), &Place::new(host, name, &var.origin.location))
    }

    fn data(self: &Rc<Self>, value: &Json, place: &Place) -> Outcome {
        self.budget.spend(READING)?;
        let text = match (value, marked(value, UNSAFE_KEY), marked(value, VAULT_KEY)) {
            (_, Some(text), _) => text.to_owned(),
            (.., Some(text)) => {
                self.decrypt(text, format!("`{}`", printable(&place.name)), place)?
            }
            (Json::String(text), ..) if is_template(text) => return self.template(text, place),
            (Json::String(text), ..) => text.clone(),
            (Json::Array(items), ..) => {
                let items = items.iter().enumerate();
                return items
                    .map(|(index, item)| self.item(item, &index.to_string(), place))
                    .collect();
            }
            (Json::Object(fields), ..) => {
                let entry = |(key, item): (&String, _)| {
                    Ok(((&typed_key(key)).into(), self.item(item, key, place)?))
                };
                return Value::map(fields.iter().map(entry).collect::<Outcome<Vec<_>>>()?);
            }
            (Json::Number(number), ..) => {
                self.note(place, Some(&number.to_string()));
                return Ok(value.into());
            }
            _ => return Ok(value.into()),
        };
        self.budget.spend_on_text(text.len())?;
        self.note(place, Some(&text));
        Ok(text.into())
    }

    /// An item of a list or a mapping is only evaluated when it's used.
    fn item(self: &Rc<Self>, item: &Json, key: &str, owner: &Place) -> Outcome {
        let place = Place::new(&owner.host, &item_name(&owner.name, key), &owner.location);
        let text = item.as_str().or(marked(item, UNSAFE_KEY)).or(marked(item, VAULT_KEY));
        self.budget.spend(READING + (key.len() + text.map_or(0, str::len)) / 16)?;
        if is_collection(item) {
            return self.data(item, &place);
        }
        // A template must find its changes to a list again.
        let evaluation = Rc::clone(self);
        let item = item.clone();
        let kept = OnceCell::new();
        Ok(Value::Lazy(Rc::new(move || {
            let value = match evaluation.data(&item, &place)? {
                value @ (Value::List(_) | Value::Map(_)) => kept.get_or_init(|| value).clone(),
                value => return Ok(value),
            };
            evaluation.budget.measure(&value).map(|()| value)
        })))
    }

    fn decrypt(&self, text: &str, what: String, place: &Place) -> Outcome<String> {
        self.raise_secrecy(Secrecy::Vault);
        let problem =
            |error| Problem::new(ProblemKind::Vault { what, error }, place.location.clone());
        self.inventory.decrypt(text).map_err(problem).map_err(Fault::Inner)
    }

    fn template(self: &Rc<Self>, text: &str, place: &Place) -> Outcome {
        self.budget.spend_on_text(text.len())?;
        self.note(place, None);
        let key =
            (place.host.clone(), place.name.clone(), text.to_owned(), self.state().is_choosing);
        let known = self.state().results.get(&key).cloned();
        let value = known.map_or_else(|| self.render(text, place), Ok)?;
        self.budget.measure(&value)?;
        self.state().results.insert(key, value.clone());
        Ok(value.copied())
    }

    fn render(self: &Rc<Self>, text: &str, place: &Place) -> Outcome {
        if let Some(problem) = endless(&self.state().open, place) {
            return Err(Fault::Inner(problem));
        }
        self.state().open.push(place.clone());
        let scope = HostScope { evaluation: Rc::clone(self), host: place.host.clone() };
        let result = jinja::render(text, &Template { scope, place }).and_then(|value| {
            self.budget.measure(value.defined()?)?;
            let is_outermost = self.state().open.len() == 1;
            if is_outermost { value.settled() } else { Ok(value) }
        });
        self.state().open.pop();
        match result {
            Ok(value) => Ok(value),
            Err(fault @ Fault::Undefined(_)) => {
                Ok(Value::Undefined(Rc::new(Missing::Inner(self.explain(fault, place)))))
            }
            Err(fault) => Err(Fault::Inner(self.explain(fault, place))),
        }
    }

    fn undefined(&self, missing: &Missing, place: &Place) -> Problem {
        let missing = match missing {
            Missing::Inner(problem) => return problem.clone(),
            Missing::Name(name) => (!place.location.is_decrypted()).then_some(name),
            Missing::Key(key) => (self.state().secrecy == Secrecy::Public).then_some(key),
            Missing::Item => None,
        };
        let defined = self.inventory.vars(&place.host);
        let others = defined.keys().copied().filter(|name| *name != place.name);
        let kind = ProblemKind::Undefined {
            name: printable(&place.name),
            suggestion: missing.and_then(|name| nearest(name, others)),
            missing: missing.map(|name| printable(name)),
            vault: self.inventory.closed_vault(&place.host),
        };
        Problem::new(kind, place.location.clone())
    }

    fn explain(&self, fault: Fault, place: &Place) -> Problem {
        let (reason, help) = match fault {
            Fault::Inner(problem) => return problem,
            Fault::Undefined(missing) | Fault::Mandatory(missing) => {
                return self.undefined(&missing, place);
            }
            Fault::Limit(reason) => return place.problem(reason, "make it smaller"),
            Fault::Invalid(reason) => (reason, "correct the template"),
            Fault::Unsupported(reason) => {
                (reason, "`runbook explain ansible-templates` lists what templates can use")
            }
        };
        // A reason may quote a word of the template.
        let reason = match place.location.is_decrypted() {
            true => "its template has an error".to_owned(),
            false => reason.chars().filter(|c| !c.is_control()).take(300).collect(),
        };
        place.problem(reason, format!("{help}; `-e NAME=VALUE` replaces a variable"))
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
    let others: Vec<_> = others.map(|p| format!("`{}`", printable(&p.name))).collect();
    let reason = match others.is_empty() {
        true => "it refers to itself".to_owned(),
        false => format!("it refers to itself, through {}", others.join(", ")),
    };
    Some(next.problem(reason, "use another name for the value that it's made from"))
}
