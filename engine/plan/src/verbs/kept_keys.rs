//! The keys that the list in `delete-keys ... keep` names. It is safer to keep too much, so a name
//! counts in each way that it can be read.

use std::collections::BTreeSet;

use runbook_model::keys::KeyName;

use super::{VerbCall, refuse};
use crate::error::PlanResult;
use crate::key_values;
use crate::value::Value;

pub(super) struct KeptKeys {
    prefix: Vec<u8>,
    names: BTreeSet<Vec<u8>>,
}

impl KeptKeys {
    pub(super) fn from_call(call: &VerbCall<'_>, prefix: &KeyName) -> PlanResult<Self> {
        let names: Option<Vec<String>> = match call.arguments.get("keep") {
            None => Some(Vec::new()),
            Some(Value::List(items)) => items.iter().map(Value::text).collect(),
            Some(Value::Map(entries)) => Some(entries.keys().cloned().collect()),
            Some(_) => None,
        };
        let Some(names) = names else {
            return refuse("the list after `keep` has no value", "set it; `[]` keeps no key");
        };
        let names = names.iter().map(|name| Ok(key_values::name(name)?.0));
        Ok(Self { prefix: prefix.0.clone(), names: names.collect::<PlanResult<_>>()? })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// A name that ends in `/` also keeps the keys below it.
    pub(super) fn contains(&self, key: &KeyName) -> bool {
        self.names_that_keep(key).next().is_some()
    }

    fn names_that_keep<'k>(&self, key: &'k KeyName) -> impl Iterator<Item = &'k [u8]> {
        let above = directories(&key.0).filter(|dir| dir.len() > self.prefix.len());
        let paths = std::iter::once(key.0.as_slice()).chain(above);
        paths.flat_map(|path| self.names_of(path))
    }

    /// Warns about names that keep none of these keys, as after a typo.
    pub(super) fn note_unused<'k>(&self, all: impl Iterator<Item = &'k KeyName>) -> Option<String> {
        let used: BTreeSet<_> = all.flat_map(|key| self.names_that_keep(key)).collect();
        let mut unused = self.names.iter().filter(|name| !used.contains(name.as_slice()));
        let first = KeyName(unused.next()?.clone());
        Some(match unused.count() {
            0 => format!("`{first}` in the `keep` list matches no key"),
            more => format!("`{first}` and {more} more in the `keep` list match no key"),
        })
    }

    /// Warns if one of the deleted keys is below a name in the list.
    pub(super) fn note<'k>(
        &self,
        mut deleted: impl Iterator<Item = &'k KeyName>,
    ) -> Option<String> {
        let (key, dir) = deleted.find_map(|key| {
            let mut above = directories(&key.0).filter(|dir| dir.len() > self.prefix.len());
            let dir = above.find(|dir| self.names_of(&dir[..dir.len() - 1]).next().is_some())?;
            Some((key, KeyName(dir.to_vec())))
        })?;
        Some(format!(
            "`keep` doesn't keep the keys below a name, such as `{key}`: add `{dir}` to the list to keep them"
        ))
    }

    /// The ways to write this key that are in the list.
    fn names_of<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = &'k [u8]> {
        let rest = key.strip_prefix(self.prefix.as_slice());
        // The separator may be part of the prefix, of the name, of both or of neither.
        let is_separator = u8::is_ascii_punctuation;
        let moved = rest.and_then(|rest| match (self.prefix.last(), rest.split_first()) {
            (Some(last), _) if is_separator(last) => Some(&key[self.prefix.len() - 1..]),
            (_, Some((first, name))) if is_separator(first) => Some(name),
            _ => None,
        });
        let spellings = [Some(key), key.strip_prefix(b"/"), rest, moved];
        spellings.into_iter().flatten().filter(|name| self.names.contains(*name))
    }
}

/// The starts of a key that end in `/`.
fn directories(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (0..key.len()).filter(|at| key[*at] == b'/');
    ends.map(|end| &key[..=end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(prefix: &str, name: &str) -> KeptKeys {
        KeptKeys { prefix: prefix.into(), names: [name.into()].into() }
    }

    #[test]
    fn a_name_counts_wherever_its_separator_is() {
        for (prefix, name, key, is_kept) in [
            ("/app", "orders", "/app/orders", true),
            ("/app/", "orders", "/app/orders", true),
            ("/app", "/orders", "/app/orders", true),
            ("/app/", "/orders", "/app/orders", true),
            ("/app/", "/app/orders", "/app/orders", true),
            ("/app/", "app/orders", "/app/orders", true),
            ("app", "orders", "app:orders", true),
            ("/app/key_", "1", "/app/key_1", true),
            ("/app", "orders/", "/app/orders/1/a", true),
            ("/app", "orders", "/app/orders/1", false),
            ("/app", "orders", "/app/orders2", false),
            ("/app", "orders", "/app/old/orders", false),
            ("/app", "orders", "/app2/orders", false),
            ("/app/", "orders", "/app/_orders", false),
            ("/app/", "/app/", "/app/orders", false),
        ] {
            let found = kept(prefix, name).contains(&KeyName(key.into()));
            assert_eq!(found, is_kept, "{prefix} keep {name}: {key}");
        }
    }

    #[test]
    fn warns_about_a_name_without_keys() {
        let keys = [KeyName("/app/dir/a".into())];
        assert_eq!(kept("/app/", "dir/").note_unused(keys.iter()), None);
        let note = kept("/app/", "dir/*").note_unused(keys.iter());
        assert_eq!(note.unwrap(), "`dir/*` in the `keep` list matches no key");
    }

    #[test]
    fn warns_about_keys_below_a_name() {
        let note = |key: &str| kept("/app", "orders").note([KeyName(key.into())].iter());
        assert!(note("/app/orders/1").unwrap().contains("add `/app/orders/` to the list"));
        assert_eq!(note("/app/stale/1"), None);
    }
}
