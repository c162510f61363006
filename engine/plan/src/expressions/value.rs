//! Values of parameters and expressions, and how they are parsed.

use std::fmt;
use std::sync::Arc;

use indexmap::IndexMap;
use runbook_dsl::catalogue::Type;
use runbook_model::condition::{NoValue, Scalar, duration_text};
use runbook_model::host::HostName;
use runbook_model::secret::MASK;
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_text::literal;
use serde_json::Value as Json;

use crate::error::{PlanResult, refuse};
use crate::secret::Secret;

/// Follows the mask of a list or a map of secrets.
pub(crate) const SEVERAL_SECRETS: &str = ", ...";

/// A value. `Debug` and `Display` never show a secret.
#[derive(Clone, PartialEq)]
pub(crate) enum Value {
    /// An optional parameter that isn't set.
    Unset,
    Bool(bool),
    Int(i64),
    /// Permission bits.
    Mode(u32),
    Bytes(u64),
    /// Milliseconds.
    Duration(u64),
    /// Also for paths, URLs, versions, checksums and enums.
    Text(String),
    /// Only templates can read it.
    Secret(Secret),
    /// Shared: every step of a loop over it gets its own copy of all values.
    List(Arc<[Value]>),
    /// By name, in the order in which they are written.
    Map(Arc<IndexMap<String, Value>>),
    Hosts(Vec<HostName>),
    /// The result of `snapshot.inspect`: the file's path.
    Snapshot(String),
    /// Not known yet: why.
    Unknown(String),
}

impl From<Scalar> for Value {
    fn from(scalar: Scalar) -> Self {
        match scalar {
            Scalar::Unset => Value::Unset,
            Scalar::Bool(value) => Value::Bool(value),
            Scalar::Int(n) => Value::Int(n),
            Scalar::Bytes(n) => Value::Bytes(n),
            Scalar::Duration(ms) => Value::Duration(ms),
            Scalar::Text(text) => Value::Text(text),
        }
    }
}

impl Value {
    pub(crate) fn not_probed() -> Self {
        Value::Unknown("it depends on the state of the hosts".to_owned())
    }

    /// What was read from the cluster or a host.
    pub(crate) fn from_reading(read: Result<Scalar, NoValue>) -> PlanResult<Self> {
        match read {
            Ok(scalar) => Ok(scalar.into()),
            Err(NoValue::Unknown(why)) => Ok(Value::Unknown(why)),
            Err(NoValue::Unusable { why, help }) => refuse(why, help),
        }
    }

    /// None unless the operators for numbers and texts can take it.
    pub(crate) fn scalar(&self) -> Option<Scalar> {
        Some(match self {
            Value::Unset => Scalar::Unset,
            Value::Bool(value) => Scalar::Bool(*value),
            Value::Int(n) => Scalar::Int(*n),
            Value::Bytes(n) => Scalar::Bytes(*n),
            Value::Duration(ms) => Scalar::Duration(*ms),
            Value::Text(text) => Scalar::Text(text.clone()),
            Value::Mode(_)
            | Value::Secret(_)
            | Value::List(_)
            | Value::Map(_)
            | Value::Hosts(_)
            | Value::Snapshot(_)
            | Value::Unknown(_) => return None,
        })
    }

    /// Converts a field of `member`; none for tables.
    pub(crate) fn from_member_field(json: &Json) -> Option<Self> {
        Some(match json {
            Json::Null => Value::Unset,
            Json::Bool(b) => Value::Bool(*b),
            Json::Number(n) => n.as_i64().map_or_else(|| Value::Text(n.to_string()), Value::Int),
            Json::String(text) => Value::Text(text.clone()),
            Json::Array(items) => {
                let items = items.iter().map(Value::from_member_field);
                Value::List(items.collect::<Option<_>>()?)
            }
            Json::Object(_) => return None,
        })
    }

    /// How it appears inside a text; none if it has no text form.
    pub(crate) fn text(&self) -> Option<String> {
        Some(match self {
            Value::Bool(b) => b.to_string(),
            Value::Int(n) => n.to_string(),
            Value::Mode(bits) => literal::mode_text(*bits),
            Value::Bytes(n) => n.to_string(),
            Value::Duration(ms) => duration_text(*ms),
            Value::Text(text) => text.clone(),
            Value::List(items) => {
                items.iter().map(Value::text).collect::<Option<Vec<_>>>()?.join(",")
            }
            Value::Map(entries) => entries
                .iter()
                .map(|(name, value)| Some(format!("{name}={}", value.text()?)))
                .collect::<Option<Vec<_>>>()?
                .join(","),
            Value::Hosts(hosts) => hosts.iter().map(HostName::as_str).collect::<Vec<_>>().join(","),
            Value::Snapshot(path) => path.clone(),
            Value::Unset | Value::Secret(_) | Value::Unknown(_) => return None,
        })
    }

    /// The secret that it is, or those in it.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let values: Vec<_> = match self {
            Value::List(items) => items.iter().collect(),
            Value::Map(entries) => entries.values().collect(),
            one => vec![one],
        };
        values.into_iter().filter_map(|value| match value {
            Value::Secret(secret) => Some(secret),
            _ => None,
        })
    }

    /// Its type, for messages.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Value::Unset => "unset",
            Value::Bool(_) => "a bool",
            Value::Int(_) => "a whole number",
            Value::Mode(_) => "permission bits",
            Value::Bytes(_) => "a size",
            Value::Duration(_) => "a duration",
            Value::Text(_) => "text",
            Value::Secret(_) => "a secret",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
            Value::Hosts(_) => "hosts",
            Value::Snapshot(_) => "a snapshot",
            Value::Unknown(_) => "unknown",
        }
    }

    /// The value for templates; none if they can't or must not show it.
    pub(crate) fn to_json(&self) -> Option<Json> {
        Some(match self {
            Value::Unset => Json::Null,
            Value::Bool(b) => Json::from(*b),
            Value::Int(n) => Json::from(*n),
            Value::Bytes(n) => Json::from(*n),
            Value::List(items) => {
                Json::Array(items.iter().map(Value::to_json).collect::<Option<Vec<_>>>()?)
            }
            Value::Map(entries) => Json::Object(
                entries
                    .iter()
                    .map(|(name, value)| Some((name.clone(), value.to_json()?)))
                    .collect::<Option<_>>()?,
            ),
            Value::Hosts(hosts) => hosts.iter().map(HostName::as_str).collect(),
            Value::Secret(_) | Value::Unknown(_) => return None,
            other => Json::from(other.text()?),
        })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Unset => f.write_str("unset"),
            Value::Secret(_) => f.write_str(MASK),
            _ if self.secrets().next().is_some() => write!(f, "{MASK}{SEVERAL_SECRETS}"),
            Value::Unknown(_) => f.write_str("known during the run"),
            Value::Bytes(n) => f.write_str(&runbook_model::units::bytes(*n)),
            other => f.write_str(&other.text().unwrap_or_default()),
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Describes a type's values. Messages also use it after "which is not".
pub(crate) fn describe_type(ty: &Type) -> String {
    match ty {
        Type::Bool => "`true` or `false`".to_owned(),
        Type::Int => "a whole number".to_owned(),
        Type::RevisionOf(_) => "a revision: a whole number from 1".to_owned(),
        Type::Mode => "permission bits such as `0644` (octal, with the leading 0)".to_owned(),
        Type::Bytes => "a size such as `200MiB`".to_owned(),
        Type::Duration => "a duration such as `5m` or `1m30s`".to_owned(),
        Type::Text | Type::Secret => "text".to_owned(),
        Type::Path => "a path".to_owned(),
        Type::Backup => {
            "a snapshot file such as `./FILE`, `latest`, or a time such as `2026-12-17T10:00Z`"
                .to_owned()
        }
        Type::Url => "a URL such as `https://10.0.0.1:2380`".to_owned(),
        Type::Host => "a host of the inventory".to_owned(),
        Type::HostOf(group) => format!("a host of the group `{group}`"),
        Type::Version => "a version such as `3.5.16`".to_owned(),
        Type::Sha256 => "a SHA-256: 64 hex digits".to_owned(),
        Type::Enum(words) => format!("one of {}", words.join(", ")),
        Type::List(of) => match of.as_ref() {
            Type::HostOf(group) => format!("a list of hosts of the group `{group}`"),
            of => format!("a list, each {}", describe_type(of)),
        },
        Type::Map(of) => format!("a mapping, each of its values {}", describe_type(of)),
        Type::Optional(of) => describe_type(of),
        Type::Target => "hosts".to_owned(),
        Type::Snapshot => "a snapshot".to_owned(),
    }
}

/// A placeholder for a value in examples, such as `FILE`.
pub(crate) fn placeholder(ty: &Type) -> String {
    match ty {
        Type::Bool => "true".to_owned(),
        Type::Int | Type::RevisionOf(_) => "N".to_owned(),
        Type::Mode => "0640".to_owned(),
        Type::Bytes => "200MiB".to_owned(),
        Type::Duration => "5m".to_owned(),
        Type::Text => "TEXT".to_owned(),
        Type::Secret => "SECRET".to_owned(),
        Type::Path | Type::Backup | Type::Snapshot => "FILE".to_owned(),
        Type::Url => "URL".to_owned(),
        Type::Host | Type::HostOf(_) | Type::Target => "HOST".to_owned(),
        Type::Version => "VERSION".to_owned(),
        Type::Sha256 => "HEX".to_owned(),
        Type::Enum(words) => words.join("|"),
        Type::List(of) => format!("{0}[,{0}]", placeholder(of)),
        Type::Map(of) => format!("'{{NAME: {}}}'", placeholder(of)),
        Type::Optional(of) => placeholder(of),
    }
}

/// Reads a value of type `ty` from the command line, a file or an inventory; none if it isn't
/// valid. Scalars are text as written: only the type decides what they mean.
pub(crate) fn read_value(name: &str, raw: &Json, ty: &Type) -> Option<Value> {
    match (ty, raw) {
        (Type::Optional(_), Json::Null) => Some(Value::Unset),
        (Type::Optional(of), raw) => read_value(name, raw, of),
        (Type::Map(of), Json::Object(entries)) => entries
            .iter()
            .map(|(key, item)| Some((key.clone(), read_value(&item_name(name, key), item, of)?)))
            .collect::<Option<_>>()
            .map(|entries| Value::Map(Arc::new(entries))),
        (_, Json::Null | Json::Object(_)) => None,
        (Type::List(of), Json::Array(items)) => items
            .iter()
            .enumerate()
            .map(|(at, item)| read_value(&item_name(name, at + 1), item, of))
            .collect::<Option<Arc<_>>>()
            .filter(|items| is_allowed_list(of, items))
            .map(Value::List),
        (_, Json::Array(_)) => None,
        (ty, Json::String(text)) => parse(name, text, ty),
        (ty, written) => parse(name, &written.to_string(), ty),
    }
}

/// What plans call one of a parameter's secrets, as in `passwords[app]`.
fn item_name(parameter: &str, key: impl fmt::Display) -> String {
    format!("{parameter}[{key}]")
}

/// An empty list of hosts is refused: it comes from an empty variable, and would skip every step.
const fn is_allowed_list(of: &Type, items: &[Value]) -> bool {
    !matches!(of, Type::Host | Type::HostOf(_)) || !items.is_empty()
}

fn parse(name: &str, text: &str, ty: &Type) -> Option<Value> {
    let has_no_nul = !text.contains('\0');
    match ty {
        // Also the keywords of Ansible's files.
        Type::Bool => match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Some(Value::Bool(true)),
            "false" | "no" | "off" => Some(Value::Bool(false)),
            _ => None,
        },
        Type::Int => literal::int(text).map(Value::Int),
        Type::RevisionOf(_) => literal::int(text).filter(|n| *n >= 1).map(Value::Int),
        Type::Mode => literal::mode(text).map(Value::Mode),
        Type::Bytes => {
            literal::bytes(text).or_else(|| literal::int(text)?.try_into().ok()).map(Value::Bytes)
        }
        Type::Duration => literal::duration(text).map(Value::Duration),
        Type::Secret => Some(Value::Secret(Secret::new(name, text))),
        Type::Text => has_no_nul.then(|| Value::Text(text.to_owned())),
        Type::Path | Type::Backup => {
            let is_valid = !text.is_empty()
                && !text.chars().any(char::is_control)
                && (*ty == Type::Path
                    || *SnapshotName::from(text).location() != Location::InvalidTime);
            is_valid.then(|| Value::Text(text.to_owned()))
        }
        Type::Url => is_url(text).then(|| Value::Text(text.to_owned())),
        Type::Host | Type::HostOf(_) => (!text.is_empty()).then(|| Value::Text(text.to_owned())),
        Type::Version => literal::is_version(text).then(|| Value::Text(text.to_owned())),
        Type::Sha256 => literal::is_sha256(text).then(|| Value::Text(text.to_ascii_lowercase())),
        Type::Enum(words) => words.iter().any(|w| w == text).then(|| Value::Text(text.to_owned())),
        Type::List(of) => text
            .split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
            .enumerate()
            .map(|(at, part)| parse(&item_name(name, at + 1), part, of))
            .collect::<Option<Arc<_>>>()
            .filter(|items| is_allowed_list(of, items))
            .map(Value::List),
        Type::Map(_) => read_value(
            name,
            &runbook_inventory::parse_yaml_as_written(text).ok().filter(Json::is_object)?,
            ty,
        ),
        Type::Optional(of) => parse(name, text, of),
        Type::Target | Type::Snapshot => None,
    }
}

fn is_url(text: &str) -> bool {
    let Some(rest) = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://")) else {
        return false;
    };
    !rest.is_empty()
        && !rest.chars().any(|c| c.is_control() || c.is_whitespace() || "\"'<>\\^`{|}".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str, ty: &Type) -> Option<Value> {
        read_value("p", &Json::from(text), ty)
    }

    #[test]
    fn parses_text_by_type() {
        let cases: &[(&str, Type, Option<Value>)] = &[
            ("true", Type::Bool, Some(Value::Bool(true))),
            ("maybe", Type::Bool, None),
            ("1_000", Type::Int, Some(Value::Int(1000))),
            ("0700", Type::Int, None),
            ("0700", Type::Mode, Some(Value::Mode(0o700))),
            ("700", Type::Mode, None),
            ("1274", Type::Mode, None),
            ("200MiB", Type::Bytes, Some(Value::Bytes(200 << 20))),
            ("1048576", Type::Bytes, Some(Value::Bytes(1 << 20))),
            ("-1", Type::Bytes, None),
            ("1m30s", Type::Duration, Some(Value::Duration(90_000))),
            ("5", Type::Duration, None),
            ("", Type::Path, None),
            ("a\nb", Type::Path, None),
            ("2026-12-17T10:00Z", Type::Backup, Some(Value::Text("2026-12-17T10:00Z".into()))),
            // Without a time zone, it isn't a time.
            ("2026-12-17T10:00", Type::Backup, None),
            ("https://10.0.0.1:2380", Type::Url, Some(Value::Text("https://10.0.0.1:2380".into()))),
            ("ftp://x", Type::Url, None),
            ("3.5.16", Type::Version, Some(Value::Text("3.5.16".into()))),
            ("3.5.x", Type::Version, None),
            (&"AB".repeat(32), Type::Sha256, Some(Value::Text("ab".repeat(32)))),
            ("abc", Type::Sha256, None),
        ];
        for (text, ty, expected) in cases {
            assert_eq!(&parsed(text, ty), expected, "{text} as {ty:?}");
        }
        let hosts = Type::List(Box::new(Type::Host));
        assert_eq!(
            parsed("a, b", &hosts),
            Some(Value::List(Arc::new([Value::Text("a".into()), Value::Text("b".into())])))
        );
    }

    #[test]
    fn secrets_are_not_shown() {
        let secret = parsed("hunter2", &Type::Secret).unwrap();
        assert_eq!(format!("{secret:?} {secret}"), "******** ********");
        assert_eq!(secret.text(), None);
    }

    #[test]
    fn each_secret_of_a_parameter_has_its_own_name() {
        let of = || Box::new(Type::Secret);
        for (text, ty, names) in [
            ("x,y", Type::List(of()), ["p[1]", "p[2]"]),
            ("{b: x, a: y}", Type::Map(of()), ["p[b]", "p[a]"]),
        ] {
            let value = parsed(text, &ty).unwrap();
            assert!(value.secrets().map(|secret| &secret.name).eq(names));
            assert_eq!((value.to_string(), value.to_json()), ("********, ...".to_owned(), None));
        }
        assert_eq!(parsed("x", &Type::Map(of())), None);
    }

    #[test]
    fn durations_round_trip() {
        for ms in [0, 1, 90_000, 3_600_000, 3_661_001] {
            assert_eq!(literal::duration(&duration_text(ms)), Some(ms));
        }
    }
}
