//! Compares the keys of two snapshots, or of two revisions.

use std::cmp::Ordering;

use runbook_snapshot::{KeyVersion, ReadError};

use crate::keyspace::{Keyspace, Selection};

/// A key that is missing on one side, or has two values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub key: Box<[u8]>,
    pub before: Option<KeyVersion>,
    pub after: Option<KeyVersion>,
}

/// Passes the differences to `visit`, in the order of their keys. It compares values, because
/// revisions mean nothing across a restore or between clusters.
///
/// # Errors
/// If a file can't be read, or `visit` fails.
pub fn differences<E: From<ReadError>>(
    [before, after]: [Keyspace<'_>; 2],
    selection: &Selection,
    mut visit: impl FnMut(Difference) -> Result<(), E>,
) -> Result<(), E> {
    let mut old_keys = before.live_keys(selection);
    let mut new_keys = after.live_keys(selection);
    let mut old = old_keys.next().transpose()?;
    let mut new = new_keys.next().transpose()?;
    loop {
        let (order, key) = match (&old, &new) {
            (None, None) => return Ok(()),
            (Some((old, _)), Some((new, _))) => (old.cmp(new), old.min(new)),
            (Some((old, _)), None) => (Ordering::Less, old),
            (None, Some((new, _))) => (Ordering::Greater, new),
        };
        let found = Difference {
            key: key.clone(),
            before: old.as_ref().filter(|_| order.is_le()).map(|old| old.1),
            after: new.as_ref().filter(|_| order.is_ge()).map(|new| new.1),
        };
        if plain_value(before, &found.key, found.before, order)?
            .zip(plain_value(after, &found.key, found.after, order)?)
            .is_none_or(|(old, new)| old != new)
        {
            visit(found)?;
        }
        if order.is_le() {
            old = old_keys.next().transpose()?;
        }
        if order.is_ge() {
            new = new_keys.next().transpose()?;
        }
    }
}

/// None unless both sides have the key. Each encryption of a value gives other bytes, so it's
/// decrypted if possible.
fn plain_value(
    side: Keyspace<'_>,
    key: &[u8],
    version: Option<KeyVersion>,
    order: Ordering,
) -> Result<Option<Vec<u8>>, ReadError> {
    let Some(version) = version.filter(|_| order.is_eq()) else {
        return Ok(None);
    };
    let stored = side.history.value(&version)?;
    let plain = side.decoder.decrypt(key, &stored).ok().map(Vec::from);
    Ok(Some(plain.unwrap_or(stored)))
}
