//! What a database stores: the input of an estimate.

use std::collections::HashSet;

use runbook_snapshot::{Census, PrefixUsage, SpaceUsage};

use crate::estimate::SizeRange;

/// Bytes of a Kubernetes key, such as `/registry/pods/namespace/web-5d8f7c9b4d-x2x4z`.
const KEY_BYTES: f64 = 80.0;
/// Kubernetes deletes events after an hour.
const EVENT_LIFETIME_S: f64 = 3600.0;
/// More objects than etcd can store.
const MAX_OBJECTS: u64 = 1_000_000_000_000;
/// etcd accepts no larger request.
const MAX_VALUE_BYTES: u64 = 1_572_864;

/// Objects of one kind.
#[derive(Debug, Clone, PartialEq)]
pub struct ObjectKind {
    /// Such as `pods`, or a key prefix.
    pub name: String,
    /// Number of live objects.
    pub objects: u64,
    /// Usual size of a value in bytes.
    pub value: SizeRange,
    /// Size of a key in bytes.
    pub key: f64,
    /// Changes per second, for all objects together.
    pub writes_per_s: f64,
    /// Whether each change creates a new object that replaces an expired one, as with events.
    pub expires: bool,
    /// In the snapshot, if one was given.
    pub old_records: OldRecords,
}

/// Old revisions and tombstones.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct OldRecords {
    pub count: u64,
    /// Mean size of a value in bytes.
    pub value: f64,
}

/// All kinds of objects, and how long old revisions are kept.
#[derive(Debug, Clone, PartialEq)]
pub struct Workload {
    pub kinds: Vec<ObjectKind>,
    /// Seconds before old revisions are compacted.
    pub retention_s: f64,
    /// Size of the database file in bytes, if a snapshot was given.
    pub current_size: Option<u64>,
}

/// Why a workload is invalid.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum WorkloadError {
    #[error("no objects were given")]
    Empty,
    #[error("`--writes` names `{name}`, but no such objects were given")]
    UnknownKind { name: String, known: Vec<String> },
    #[error("`{name}` is given twice")]
    DuplicateKind { name: String },
    #[error("`{name}`: {objects} objects are more than etcd can store")]
    TooManyObjects { name: String, objects: u64 },
    #[error("`{name}`: etcd doesn't accept values of {bytes} bytes")]
    ValueTooLarge { name: String, bytes: u64 },
    #[error("`{name}`: {rate} is not a valid number of changes per second")]
    InvalidRate { name: String, rate: f64 },
}

impl ObjectKind {
    /// Kubernetes objects with their usual sizes: `pods`, `secrets`, `configmaps` or `events`.
    /// `None` for other names.
    pub fn kubernetes(name: &str, objects: u64) -> Option<Self> {
        let (low, high) = match name {
            "pods" => (1_000.0, 2_000.0),
            "secrets" | "configmaps" => (1_000.0, 10_000.0),
            "events" => (500.0, 500.0),
            _ => return None,
        };
        let mut kind = Self::new(name, objects, SizeRange { low, high });
        if name == "events" {
            kind.expires = true;
            // As many new objects as expire.
            kind.writes_per_s = objects as f64 / EVENT_LIFETIME_S;
        }
        Some(kind)
    }

    /// Objects whose values have this size.
    ///
    /// # Errors
    /// If etcd would refuse the size.
    pub fn with_size(name: &str, objects: u64, bytes: u64) -> Result<Self, WorkloadError> {
        if bytes > MAX_VALUE_BYTES {
            let name = name.to_owned();
            return Err(WorkloadError::ValueTooLarge { name, bytes });
        }
        Ok(Self::new(name, objects, SizeRange::exact(bytes as f64)))
    }

    fn new(name: &str, objects: u64, value: SizeRange) -> Self {
        Self {
            name: name.to_owned(),
            objects,
            value,
            key: KEY_BYTES,
            writes_per_s: 0.0,
            expires: false,
            old_records: OldRecords::default(),
        }
    }
}

impl Workload {
    /// The objects in a snapshot, by key prefix, with their sizes and history.
    pub fn from_census(census: &Census, retention_s: f64) -> Self {
        Self {
            kinds: census.prefixes.iter().map(kind_of_prefix).collect(),
            retention_s,
            current_size: Some(census.total_size),
        }
    }

    /// Sets how often objects of a kind change.
    ///
    /// # Errors
    /// If there is no such kind, or the rate is invalid.
    pub fn set_write_rate(&mut self, name: &str, per_s: f64) -> Result<(), WorkloadError> {
        if !(0.0..=1e9).contains(&per_s) {
            let name = name.to_owned();
            return Err(WorkloadError::InvalidRate { name, rate: per_s });
        }
        match self.kinds.iter_mut().find(|kind| kind.name == name) {
            Some(kind) => {
                kind.writes_per_s = per_s;
                Ok(())
            }
            None => Err(WorkloadError::UnknownKind {
                name: name.to_owned(),
                known: self.kinds.iter().map(|kind| kind.name.clone()).collect(),
            }),
        }
    }

    pub(crate) fn check(&self) -> Result<(), WorkloadError> {
        let is_empty = |kind: &ObjectKind| kind.objects == 0 && kind.old_records.count == 0;
        if self.kinds.iter().all(is_empty) {
            return Err(WorkloadError::Empty);
        }
        let mut names = HashSet::new();
        for kind in &self.kinds {
            let name = kind.name.clone();
            if !names.insert(&kind.name) {
                return Err(WorkloadError::DuplicateKind { name });
            }
            if kind.objects > MAX_OBJECTS {
                let objects = kind.objects;
                return Err(WorkloadError::TooManyObjects { name, objects });
            }
        }
        Ok(())
    }
}

fn kind_of_prefix(prefix: &PrefixUsage) -> ObjectKind {
    let mean = |bytes: u64, usage: &SpaceUsage| bytes as f64 / (usage.records.max(1)) as f64;
    let live = &prefix.live;
    let history = &prefix.history;
    let with_keys = if live.records > 0 { live } else { history };
    ObjectKind {
        name: prefix.prefix.clone(),
        objects: live.records,
        value: SizeRange::exact(mean(live.value_bytes, live)),
        key: mean(with_keys.key_bytes, with_keys),
        writes_per_s: 0.0,
        expires: false,
        old_records: OldRecords {
            count: history.records,
            value: mean(history.value_bytes, history),
        },
    }
}
