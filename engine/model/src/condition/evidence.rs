//! The values that decided a condition, in words.

use serde::{Deserialize, Serialize};

use crate::guard::list;
use crate::host::HostName;

/// A value as a verdict shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NamedValue {
    /// Set if each host has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostName>,
    /// Such as `member.quota`.
    pub name: String,
    /// Such as `2.0 GiB`.
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    Value(NamedValue),
    Sentence(String),
}

/// As in `etcd2 has member.db_size 1.8 GiB, member.quota 2.0 GiB; key("/freeze") is unset`.
pub(super) fn describe(all: &[Evidence]) -> String {
    let mut sentences: Vec<(Option<&HostName>, String)> = Vec::new();
    for (at, evidence) in all.iter().enumerate() {
        if all[..at].contains(evidence) {
            continue;
        }
        let NamedValue { host, name, value } = match evidence {
            Evidence::Value(named) => named,
            Evidence::Sentence(text) => {
                sentences.push((None, text.clone()));
                continue;
            }
        };
        let Some(host) = host else {
            sentences.push((None, format!("{name} is {value}")));
            continue;
        };
        match sentences.iter_mut().find(|(of, _)| *of == Some(host)) {
            Some((_, sentence)) => sentence.push_str(&format!(", {name} {value}")),
            None => sentences.push((Some(host), format!("{host} has {name} {value}"))),
        }
    }
    let sentences: Vec<_> = sentences.into_iter().map(|(_, text)| text).collect();
    list(&sentences)
}
