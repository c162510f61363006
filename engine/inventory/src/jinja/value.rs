//! Python's values.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value as Json;

use super::budget::check_depth;
use super::{Fault, Missing, Outcome, formatting, invalid, unsupported};

/// Each key and its value, by [`Value::hash_key`].
pub type Entries = IndexMap<String, (Value, Value)>;

#[derive(Clone)]
pub enum Value {
    None,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(Rc<str>),
    List(Rc<RefCell<Vec<Value>>>),
    Tuple(Fixed),
    Range(Fixed),
    Map(Rc<RefCell<Entries>>),
    /// `loop`, or the result of `namespace()`.
    Namespace(Rc<RefCell<Entries>>),
    Names(Rc<dyn Names>),
    /// An index into the closures of a template. The pointer tells which template.
    Macro(Rc<usize>),
    /// A global function, such as `range`.
    Function(Rc<str>),
    Omit,
    /// The result of `a if false`, without `else`. It's empty, but can't be a variable's value.
    Blank,
    Undefined(Rc<Missing>),
    /// An item of a list or a mapping that is only evaluated when it's used.
    Lazy(Rc<dyn Fn() -> Outcome>),
}

/// Items that can't be changed.
#[derive(Clone)]
pub struct Fixed {
    items: Rc<[Value]>,
    /// It's a pair from `groupby`, whose items also have names.
    pub is_group: bool,
}

impl<T: Into<Rc<[Value]>>> From<T> for Fixed {
    fn from(items: T) -> Self {
        Self { items: items.into(), is_group: false }
    }
}

impl std::ops::Deref for Fixed {
    type Target = [Value];

    fn deref(&self) -> &[Value] {
        &self.items
    }
}

/// A mapping that is too large to be built, such as `hostvars`.
pub trait Names {
    fn names(&self) -> Outcome<Vec<String>>;
    /// The value may be lazy.
    fn get(&self, name: &str) -> Outcome<Option<Value>>;
    /// The value without a copy of it, if it's a list of different texts that no template has changed.
    fn shared_list(&self, _name: &str) -> Option<Arc<IndexSet<String>>> {
        None
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<usize> for Value {
    fn from(count: usize) -> Self {
        Self::Int(count as i128)
    }
}

impl From<&Json> for Value {
    fn from(json: &Json) -> Self {
        match json {
            Json::Null => Self::None,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => match number.as_i128() {
                Some(whole) => Self::Int(whole),
                None => Self::Float(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => text.as_str().into(),
            Json::Array(items) => items.iter().collect(),
            Json::Object(fields) => Self::record(fields.iter().map(|(k, v)| (&**k, v.into()))),
        }
    }
}

impl<T: Into<Value>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::List(Rc::new(RefCell::new(items.into_iter().map(Into::into).collect())))
    }
}

impl Value {
    pub fn undefined(name: &str) -> Self {
        Self::Undefined(Rc::new(Missing::Name(name.to_owned())))
    }

    pub fn no_key(key: String) -> Self {
        Self::Undefined(Rc::new(Missing::Key(key)))
    }

    pub fn no_item() -> Self {
        Self::Undefined(Rc::new(Missing::Item))
    }

    pub fn pair((first, second): (Self, Self)) -> Self {
        Self::Tuple([first, second].into())
    }

    pub fn group(name: Self, items: Self) -> Self {
        Self::Tuple(Fixed { items: [name, items].into(), is_group: true })
    }

    pub fn record<'a>(fields: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        let entry = |(name, value): (&str, Self)| (format!("'{name}"), (name.into(), value));
        Self::Map(Rc::new(RefCell::new(fields.into_iter().map(entry).collect())))
    }

    pub fn map(pairs: impl IntoIterator<Item = (Self, Self)>) -> Outcome {
        let map = Self::Map(Rc::default());
        for (key, value) in pairs {
            map.insert(key, value)?;
        }
        Ok(map)
    }

    pub fn into_namespace(self) -> Self {
        match self {
            Self::Map(entries) => Self::Namespace(entries),
            other => other,
        }
    }

    pub fn insert(&self, key: Self, value: Self) -> Outcome<()> {
        let (Self::Map(entries) | Self::Namespace(entries)) = self else {
            return self.mismatch("a mapping that can be changed");
        };
        let hash = key.hash_key()?;
        entries.borrow_mut().entry(hash).or_insert((key, Self::None)).1 = value;
        Ok(())
    }

    /// The same text for keys that Python takes as equal, such as `1`, `1.0` and `true`.
    pub fn hash_key(&self) -> Outcome<String> {
        Ok(match self {
            Self::Text(text) => format!("'{text}"),
            Self::None => "None".to_owned(),
            Self::Bool(_) | Self::Int(_) => self.int()?.to_string(),
            Self::Float(number) => (number + 0.0).to_string(),
            Self::Tuple(_) => {
                let part = |item: &Self| item.hash_key().map(|key| format!("{}:{key}", key.len()));
                format!("({}", self.items()?.iter().map(part).collect::<Outcome<String>>()?)
            }
            _ => return self.mismatch("a key"),
        })
    }

    pub const fn kind(&self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Bool(_) => "a boolean",
            Self::Int(_) => "a whole number",
            Self::Float(_) => "a fraction",
            Self::Text(_) => "text",
            Self::List(_) => "a list",
            Self::Tuple(_) => "a tuple",
            Self::Range(_) => "a range",
            Self::Map(_) | Self::Names(_) => "a mapping",
            Self::Namespace(_) => "a namespace",
            Self::Macro(_) => "a macro",
            Self::Function(_) => "a function",
            Self::Omit => "`omit`",
            Self::Blank => "an `if` without `else`",
            Self::Undefined(_) | Self::Lazy(_) => "an undefined value",
        }
    }

    pub fn mismatch<T>(&self, expected: &str) -> Outcome<T> {
        invalid(format!("it has {} where it needs {expected}", self.defined()?.kind()))
    }

    pub fn defined(&self) -> Outcome<&Self> {
        match self {
            Self::Undefined(missing) => Err(Fault::Undefined(Rc::clone(missing))),
            other => Ok(other),
        }
    }

    pub fn forced(self) -> Outcome {
        match self {
            Self::Lazy(evaluate) => evaluate(),
            other => Ok(other),
        }
    }

    pub const fn is_mapping(&self) -> bool {
        matches!(self, Self::Map(_) | Self::Names(_))
    }

    pub const fn is_sequence(&self) -> bool {
        matches!(self, Self::List(_) | Self::Tuple(_) | Self::Range(_))
    }

    pub const fn is_number(&self) -> bool {
        matches!(self, Self::Bool(_) | Self::Int(_) | Self::Float(_))
    }

    pub fn is_true(&self) -> Outcome<bool> {
        Ok(match self {
            Self::None | Self::Blank => false,
            Self::Omit | Self::Namespace(_) | Self::Macro(_) | Self::Function(_) => true,
            Self::Text(text) => !text.is_empty(),
            _ if self.is_number() => self.float()? != 0.0,
            _ => self.length()? > 0,
        })
    }

    pub fn text(&self) -> Outcome<&str> {
        match self {
            Self::Text(text) => Ok(text),
            other => other.mismatch("text"),
        }
    }

    pub fn int(&self) -> Outcome<i128> {
        match self {
            Self::Int(number) => Ok(*number),
            Self::Bool(value) => Ok((*value).into()),
            other => other.mismatch("a whole number"),
        }
    }

    /// A whole number as a width or a number of repetitions: a negative one counts as 0.
    pub fn count(&self) -> Outcome<usize> {
        Ok(usize::try_from(self.int()?.max(0)).unwrap_or(usize::MAX))
    }

    pub fn float(&self) -> Outcome<f64> {
        match self {
            Self::Float(number) => Ok(*number),
            Self::Int(_) | Self::Bool(_) => Ok(self.int()? as f64),
            other => other.mismatch("a number"),
        }
    }

    /// Python's `str`.
    pub fn printed(&self) -> Outcome<String> {
        match self {
            Self::Text(text) => Ok(text.to_string()),
            Self::Blank => Ok(String::new()),
            other => formatting::repr(&other.settled()?),
        }
    }

    pub fn length(&self) -> Outcome<usize> {
        Ok(match self {
            Self::Text(text) => text.chars().count(),
            Self::List(items) => items.borrow().len(),
            Self::Tuple(items) | Self::Range(items) => items.len(),
            Self::Map(entries) => entries.borrow().len(),
            other => other.lazy_items()?.len(),
        })
    }

    /// What a loop goes through. The items may be lazy or undefined.
    pub fn lazy_items(&self) -> Outcome<Vec<Self>> {
        Ok(match self {
            Self::Text(text) => text.chars().map(|c| c.to_string().into()).collect(),
            Self::List(items) => items.borrow().clone(),
            Self::Tuple(items) | Self::Range(items) => items.to_vec(),
            Self::Map(entries) => entries.borrow().values().map(|e| e.0.clone()).collect(),
            Self::Names(names) => names.names()?.into_iter().map(Self::from).collect(),
            Self::Blank => Vec::new(),
            other => return other.mismatch("a list"),
        })
    }

    pub fn items(&self) -> Outcome<Vec<Self>> {
        let items = self.lazy_items()?.into_iter();
        items.map(|item| item.forced()?.defined().cloned()).collect()
    }

    pub fn entries(&self) -> Outcome<Vec<(Self, Self)>> {
        if !self.is_mapping() {
            return self.mismatch("a mapping");
        }
        let entry = |key: Self| {
            let value = self.get(&key)?.unwrap_or_else(Self::no_item);
            Ok((key, value.forced()?.defined()?.clone()))
        };
        self.lazy_items()?.into_iter().map(entry).collect()
    }

    /// The value of a mapping's key. It may be lazy.
    pub fn get(&self, key: &Self) -> Outcome<Option<Self>> {
        let hash = key.hash_key()?;
        match (self, key) {
            (Self::Names(names), Self::Text(name)) => names.get(name),
            (Self::Map(entries) | Self::Namespace(entries), _) => {
                Ok(entries.borrow().get(&hash).map(|entry| entry.1.clone()))
            }
            _ => Ok(None),
        }
    }

    /// A copy that shares no list or mapping with this value, which must have been measured.
    pub fn copied(&self) -> Self {
        match self {
            Self::List(items) => items.borrow().iter().map(Self::copied).collect(),
            Self::Map(entries) => {
                let mut entries = entries.borrow().clone();
                entries.values_mut().for_each(|entry| entry.1 = entry.1.copied());
                Self::Map(Rc::new(RefCell::new(entries)))
            }
            other => other.clone(),
        }
    }

    /// A copy in which everything is evaluated and defined.
    pub fn settled(&self) -> Outcome {
        self.settle(0, false)
    }

    /// The value as it leaves a template: settled, with lists for tuples, and without `omit` in it.
    pub fn finished(&self) -> Outcome {
        self.settle(0, true)
    }

    fn settle(&self, depth: usize, is_final: bool) -> Outcome {
        check_depth(depth)?;
        let stays = |item: &Self| !(is_final && matches!(item, Self::Omit));
        let inner = |item: Self| item.settle(depth + 1, is_final);
        match self {
            Self::Tuple(tuple) if !is_final || tuple.is_group => {
                let items = self.items()?.into_iter().map(inner);
                Ok(Self::Tuple(Fixed { items: items.collect::<Outcome<_>>()?, ..*tuple }))
            }
            Self::List(_) | Self::Tuple(_) => {
                self.items()?.into_iter().filter(stays).map(inner).collect()
            }
            Self::Map(_) | Self::Names(_) => {
                let entries = self.entries()?.into_iter().filter(|entry| stays(&entry.1));
                let entries = entries.map(|(key, value)| Ok((key, inner(value)?)));
                Self::map(entries.collect::<Outcome<Vec<_>>>()?)
            }
            other => other.defined().cloned(),
        }
    }

    /// The value must be settled.
    pub fn to_json(&self) -> Outcome<Json> {
        let number = |number: Option<serde_json::Number>| {
            number.map_or_else(|| unsupported("a number of this size"), |n| Ok(Json::Number(n)))
        };
        match self {
            Self::None => Ok(Json::Null),
            Self::Bool(value) => Ok((*value).into()),
            Self::Int(whole) => number(serde_json::Number::from_i128(*whole)),
            Self::Float(fraction) => number(serde_json::Number::from_f64(*fraction)),
            Self::Text(text) => Ok((**text).into()),
            Self::List(_) | Self::Tuple(_) => self.items()?.iter().map(Self::to_json).collect(),
            Self::Map(_) => {
                let entries = self.entries()?.into_iter();
                entries.map(|(k, v)| Ok((formatting::json_key(&k)?, v.to_json()?))).collect()
            }
            other => other.mismatch("text, a number, a list or a mapping"),
        }
    }
}
