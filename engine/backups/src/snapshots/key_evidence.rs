//! Compares all live keys of two databases.

use runbook_model::data::{KeyEvidence, KeyState};
use runbook_model::stored::PROBE_PREFIX;
use runbook_snapshot::{KeyHistory, KeysAt, LiveKey, pair_keys};

/// What `later` shows of `earlier`, whose last write is at `revision`.
///
/// # Errors
/// Why they can't be compared.
pub fn compare_histories(
    later: &KeyHistory,
    earlier: &KeyHistory,
    revision: i64,
) -> Result<KeyEvidence, String> {
    if later.revision().min(earlier.revision()) < revision {
        return Err(format!("a database file doesn't have revision {revision} yet"));
    }
    let revision = revision.max(earlier.oldest_revision());
    let read_at = revision.max(later.oldest_revision());
    let sides = [(earlier, revision), (later, read_at)]
        .map(|(history, revision)| KeysAt { history, revision });
    let mut evidence = KeyEvidence::new(revision, read_at);
    pair_keys(sides, PROBE_PREFIX.as_bytes(), |[old, new]| {
        evidence.add(old.map(state), new.map(state));
    })
    .map_err(|error| error.to_string())?;
    match earlier.damage().or(later.damage()) {
        Some(damage) => Err(format!("a database is corrupt: {damage}")),
        None => Ok(evidence),
    }
}

const fn state(key: LiveKey) -> KeyState {
    KeyState {
        create_revision: key.create_revision,
        mod_revision: key.mod_revision,
        version: key.version,
        digest: key.digest,
    }
}
