//! The versions of everything that runbook stores, and what happens if one is newer.
//!
//! A release reads all earlier formats, and always writes the newest. It refuses what a later
//! release wrote, and never changes or removes it.
//!
//! Raise a format's `newest` when it changes. That matters most for manifests and Leases, whose
//! readers ignore unknown fields. Don't give a new field a version of its own.
//!
//! Plans and journals are read whole, so a release refuses one that has a name which it doesn't
//! know.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

/// A stored format, and the newest version of it that this release knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// As in "its format is 2".
    subject: &'static str,
    pub newest: u32,
}

impl Format {
    /// A plan, also in a journal or a plan file.
    pub const PLAN: Self = Self { subject: "its plan's format", newest: 10 };
    /// The document around a saved plan.
    pub const SAVED_PLAN: Self = Self::of_file(3);
    /// A plan for several clusters, which contains a saved plan for each.
    pub const FLEET_PLAN: Self = Self::of_file(1);
    /// The records of a run.
    pub const JOURNAL: Self = Self::of_file(5);
    /// A backup's manifest, and the record of pruned backups.
    pub const MANIFEST: Self = Self::of_file(2);
    /// The timeline in a manifest.
    pub const TIMELINE: Self = Self::of_file(1);
    /// The notes in a manifest.
    pub const BACKUP_NOTES: Self = Self::of_file(2);
    /// The checksum of the records in a manifest.
    pub const BACKUP_CONTENT: Self = Self::of_file(1);
    /// The range of revisions in a manifest.
    pub const BACKUP_REVISIONS: Self = Self::of_file(1);
    /// The kinds of secrets in a manifest, and the keys that its backup lacks.
    pub const BACKUP_SECRET_KINDS: Self = Self::of_file(2);
    /// The file of a CronJob on control plane nodes, and what that job adds to a manifest.
    pub const NODE_JOB: Self = Self::of_file(2);
    /// Locks, receipts and the other files that runs leave on a host.
    pub const HOST_RECORDS: Self = Self { subject: "their format", newest: 2 };

    /// The lock and the history in the Lease of a pod.
    pub const POD_RECORDS: Self = Self { subject: "their format", newest: 2 };

    const fn of_file(newest: u32) -> Self {
        let subject = "its format";
        Self { subject, newest }
    }

    /// # Errors
    /// If the version is newer than this release.
    pub fn check(self, found: u64) -> Result<(), Newer> {
        match found > u64::from(self.newest) {
            true => Err(Newer(format!(
                "{} is {found}, and this one reads up to {}",
                self.subject, self.newest
            ))),
            false => Ok(()),
        }
    }
}

/// Something that a later release wrote, and how that shows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("written by a newer runbook: {0}")]
pub struct Newer(String);

impl Newer {
    pub const HELP: &'static str =
        "upgrade runbook on the control node; `runbook -V` shows its version. Nothing was changed";
}

/// Why a document with a valid checksum can't be read.
#[derive(Debug)]
pub enum Unreadable {
    Newer(Newer),
    Invalid(serde_json::Error),
}

/// Reads a document whose checksum was verified. A name that this release doesn't know would change
/// what a run does if it were ignored, so it counts as newer.
///
/// # Errors
/// If any part of the document isn't understood.
pub fn read_whole<T: Serialize + DeserializeOwned>(text: &str) -> Result<T, Unreadable> {
    let unknown = |name: &str| {
        let name = name.escape_debug();
        Unreadable::Newer(Newer(format!("this one doesn't know `{name}`")))
    };
    let read: T = serde_json::from_str(text).map_err(|error| {
        let message = error.to_string();
        let starts = ["unknown variant `", "unknown field `"];
        let rest = starts.iter().find_map(|start| message.strip_prefix(start));
        match rest.and_then(|rest| rest.split_once('`')) {
            Some((name, _)) => unknown(name),
            None => Unreadable::Invalid(error),
        }
    })?;
    let understood = serde_json::to_string(&read).map_err(Unreadable::Invalid)?;
    if understood == text {
        return Ok(read);
    }
    let parse = |text| serde_json::from_str::<Json>(text).map_err(Unreadable::Invalid);
    match dropped_field(&parse(text)?, &parse(&understood)?) {
        Some(name) => Err(unknown(name)),
        None => Ok(read),
    }
}

/// A field of `stored` that `understood` lacks. Fields without a value aren't always written.
fn dropped_field<'a>(stored: &'a Json, understood: &Json) -> Option<&'a str> {
    match stored {
        Json::Object(fields) => {
            fields.iter().find_map(|(name, value)| match understood.get(name) {
                Some(understood) => dropped_field(value, understood),
                None => (!is_empty(value)).then_some(name.as_str()),
            })
        }
        Json::Array(items) => {
            let mut pairs = items.iter().zip(understood.as_array()?);
            pairs.find_map(|(stored, understood)| dropped_field(stored, understood))
        }
        _ => None,
    }
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::Array(items) => items.is_empty(),
        Json::Object(fields) => fields.is_empty(),
        _ => false,
    }
}
