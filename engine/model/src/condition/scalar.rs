//! Single values, and the operators of the language on them.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::units;
use crate::version::Version;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Scalar {
    /// A key that doesn't exist, or a setting or parameter that isn't set.
    Unset,
    Bool(bool),
    Int(i64),
    Bytes(u64),
    /// Milliseconds.
    Duration(u64),
    Text(String),
}

impl Scalar {
    /// How it appears inside a text. None if it is unset.
    pub fn text(&self) -> Option<String> {
        Some(match self {
            Self::Unset => return None,
            Self::Bool(value) => value.to_string(),
            Self::Int(n) => n.to_string(),
            Self::Bytes(n) => n.to_string(),
            Self::Duration(ms) => duration_text(*ms),
            Self::Text(text) => text.clone(),
        })
    }

    /// The function `number`. None if this is text, but no whole number.
    pub fn to_number(&self) -> Option<Self> {
        match self {
            Self::Text(text) => text.trim().parse().ok().map(Self::Int),
            other => Some(other.clone()),
        }
    }

    /// The function `with-unit`. None unless this is a size.
    pub fn with_unit(&self) -> Option<Self> {
        let bytes = match self {
            Self::Bytes(n) => *n,
            Self::Int(n) => u64::try_from(*n).ok()?,
            _ => return None,
        };
        Some(Self::Text(units::bytes(bytes)))
    }

    /// Its type, for messages.
    const fn kind(&self) -> &'static str {
        match self {
            Self::Unset => "unset",
            Self::Bool(_) => "a bool",
            Self::Int(_) => "a whole number",
            Self::Bytes(_) => "a size",
            Self::Duration(_) => "a duration",
            Self::Text(_) => "text",
        }
    }

    fn quantity(&self) -> Option<i128> {
        match self {
            Self::Int(n) => Some(i128::from(*n)),
            Self::Bytes(n) | Self::Duration(n) => Some(i128::from(*n)),
            _ => None,
        }
    }
}

/// For people: on one line, with units, and cut if it is long.
impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN_CHARS: usize = 60;
        match self {
            Self::Bytes(n) => f.write_str(&units::bytes(*n)),
            Self::Text(text) => match text.char_indices().nth(SHOWN_CHARS) {
                Some((end, _)) => write!(f, "{:?}...", &text[..end]),
                None => write!(f, "{text:?}"),
            },
            other => f.write_str(other.text().as_deref().unwrap_or("unset")),
        }
    }
}

/// A duration in the language's notation: `1m30s`.
pub fn duration_text(ms: u64) -> String {
    if ms == 0 {
        return "0s".to_owned();
    }
    let mut rest = ms;
    let mut out = String::new();
    for (unit, scale) in [("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)] {
        if rest >= scale {
            out.push_str(&format!("{}{unit}", rest / scale));
            rest %= scale;
        }
    }
    out
}

/// `left and right`, where None is unknown. One false side decides.
pub const fn and(left: Option<bool>, right: Option<bool>) -> Option<bool> {
    match (left, right) {
        (Some(false), _) | (_, Some(false)) => Some(false),
        (Some(true), Some(true)) => Some(true),
        _ => None,
    }
}

/// `left or right`, where None is unknown. One true side decides.
pub const fn or(left: Option<bool>, right: Option<bool>) -> Option<bool> {
    match (left, right) {
        (Some(true), _) | (_, Some(true)) => Some(true),
        (Some(false), Some(false)) => Some(false),
        _ => None,
    }
}

/// An operator that needs the values of both sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Operator {
    Add,
    Sub,
    Mul,
    Div,
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperatorError {
    #[error("{0} and {1} can't be combined here")]
    Mixed(&'static str, &'static str),
    #[error("this divides by zero")]
    DivisionByZero,
    #[error("the result is out of range")]
    OutOfRange,
}

impl Operator {
    /// Both sides must be of one kind, except that a whole number can be combined with a size or a
    /// duration. Texts are ordered as versions.
    ///
    /// # Errors
    /// If the result has no value.
    pub fn apply(self, left: &Scalar, right: &Scalar) -> Result<Scalar, OperatorError> {
        let mixed = OperatorError::Mixed(left.kind(), right.kind());
        let compare = |is_true: fn(Ordering) -> bool| {
            let order = order(left, right).ok_or(mixed)?;
            Ok(Scalar::Bool(is_true(order)))
        };
        let calculate: fn(i128, i128) -> Option<i128> = match self {
            Self::Eq => return Ok(Scalar::Bool(left == right)),
            Self::Ne => return Ok(Scalar::Bool(left != right)),
            Self::Lt => return compare(Ordering::is_lt),
            Self::Le => return compare(Ordering::is_le),
            Self::Gt => return compare(Ordering::is_gt),
            Self::Ge => return compare(Ordering::is_ge),
            Self::Add => i128::checked_add,
            Self::Sub => i128::checked_sub,
            Self::Mul => i128::checked_mul,
            Self::Div => i128::checked_div,
        };

        let (x, y) = left.quantity().zip(right.quantity()).ok_or(mixed)?;
        if self == Self::Div && y == 0 {
            return Err(OperatorError::DivisionByZero);
        }
        let result = calculate(x, y).ok_or(OperatorError::OutOfRange)?;
        let typed = match (left, right) {
            (_, Scalar::Bytes(_) | Scalar::Duration(_)) if self == Self::Div => {
                i64::try_from(result).map(Scalar::Int)
            }
            (Scalar::Bytes(_), _) | (_, Scalar::Bytes(_)) => {
                u64::try_from(result).map(Scalar::Bytes)
            }
            (Scalar::Duration(_), _) | (_, Scalar::Duration(_)) => {
                u64::try_from(result).map(Scalar::Duration)
            }
            _ => i64::try_from(result).map(Scalar::Int),
        };
        typed.map_err(|_| OperatorError::OutOfRange)
    }
}

/// The value that comes last in this direction: `Greater` for `max`, and `Less` for `min`. None if
/// there is no value, or if two can't be compared.
pub fn extreme<'a>(
    direction: Ordering,
    values: impl IntoIterator<Item = &'a Scalar>,
) -> Option<Scalar> {
    let mut values = values.into_iter();
    let mut best = values.next()?;
    for value in values {
        if order(value, best)? == direction {
            best = value;
        }
    }
    Some(best.clone())
}

fn order(left: &Scalar, right: &Scalar) -> Option<Ordering> {
    if let (Scalar::Text(left), Scalar::Text(right)) = (left, right) {
        if let (Some(left), Some(right)) = (Version::parse(left), Version::parse(right)) {
            return Some(left.cmp(&right));
        }
        // Next to `3.5`, only the minor version counts.
        let series = |text: &str| Version::parse(&format!("{text}.0")).map(Version::series);
        return Some(series(left)?.cmp(&series(right)?));
    }
    Some(left.quantity()?.cmp(&right.quantity()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_a_version_and_a_minor_version() {
        let text = |text: &str| Scalar::Text(text.to_owned());
        let against = |other| order(&text("3.5.36"), &text(other));
        assert_eq!(against("3.5.4"), Some(Ordering::Greater));
        assert_eq!(against("3.5"), Some(Ordering::Equal));
        assert_eq!(against("3.10"), Some(Ordering::Less));
        assert_eq!(against("three"), None);
    }
}
