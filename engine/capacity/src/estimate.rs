//! Estimates the size of a database from its workload.

use serde::Serialize;

use crate::pages::{Packing, REWRITTEN_BYTES, record_bytes, tombstone_bytes};
use crate::quota::{Quota, quota_for};
use crate::workload::{ObjectKind, Workload, WorkloadError};

/// The expected range of a size in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct SizeRange {
    #[serde(serialize_with = "serialize_rounded")]
    pub low: f64,
    #[serde(serialize_with = "serialize_rounded")]
    pub high: f64,
}

fn serialize_rounded<S: serde::Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(value.round() as u64)
}

impl SizeRange {
    pub(crate) fn exact(bytes: f64) -> SizeRange {
        SizeRange { low: bytes, high: bytes }
    }

    fn map(self, f: impl Fn(f64) -> f64) -> SizeRange {
        // Pages fill up in steps, so larger values may pack better.
        let a = f(self.low);
        let b = f(self.high);
        SizeRange { low: a.min(b), high: a.max(b) }
    }

    fn plus(self, other: SizeRange) -> SizeRange {
        SizeRange { low: self.low + other.low, high: self.high + other.high }
    }
}

/// The estimate for one kind of objects.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KindEstimate {
    pub name: String,
    /// Live objects.
    pub objects: u64,
    /// Size of a value.
    pub value: SizeRange,
    /// Changes per second.
    pub writes_per_s: f64,
    /// Number of old records and tombstones that wait for compaction.
    pub history_records: u64,
    /// Live objects, packed.
    pub live: SizeRange,
    /// Old records and tombstones, packed.
    pub history: SizeRange,
    /// Maximum share of the file, including half-empty and free pages.
    pub database: SizeRange,
}

/// The estimate for a database.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Estimate {
    /// One per kind, in the order given.
    pub rows: Vec<KindEstimate>,
    /// Live objects, packed: the size after compaction and defragmentation.
    pub live: SizeRange,
    /// History until it is compacted, packed.
    pub history: SizeRange,
    /// Half-empty and free pages.
    pub overhead: SizeRange,
    /// Maximum size of the file.
    pub database: SizeRange,
    /// Current size of the file, if a snapshot was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub now: Option<u64>,
    /// The quota for the highest expected size.
    pub quota: Quota,
}

/// Estimates a database.
///
/// # Errors
/// If no objects were given, or a number is out of etcd's range.
pub fn estimate(workload: &Workload) -> Result<Estimate, WorkloadError> {
    workload.check()?;
    let rows: Vec<KindEstimate> =
        workload.kinds.iter().map(|kind| estimate_kind(kind, workload.retention_s)).collect();
    let sum = |size: fn(&KindEstimate) -> SizeRange| {
        rows.iter().map(size).fold(SizeRange::default(), SizeRange::plus)
    };
    let live = sum(|r| r.live);
    let history = sum(|r| r.history);
    let changes = rows.iter().any(|row| row.history_records > 0);
    let rewritten = if changes { REWRITTEN_BYTES } else { 0.0 };
    let database = sum(|r| r.database).plus(SizeRange::exact(rewritten));
    let overhead = SizeRange {
        low: (database.low - live.low - history.low).max(0.0),
        high: (database.high - live.high - history.high).max(0.0),
    };
    // A file never shrinks by itself, so it stays at least as large as it is now.
    let max_size = (database.high as u64).max(workload.current_size.unwrap_or(0));
    Ok(Estimate {
        live,
        history,
        overhead,
        database,
        now: workload.current_size,
        quota: quota_for(max_size),
        rows,
    })
}

fn estimate_kind(kind: &ObjectKind, retention_s: f64) -> KindEstimate {
    let written = kind.writes_per_s * retention_s;
    // Use the given rate of changes if there is one, otherwise the history in the snapshot.
    let (old_records, old_value) = if kind.writes_per_s > 0.0 {
        (written, None)
    } else {
        (kind.old_records.count as f64, Some(kind.old_records.value))
    };
    let tombstones = if kind.expires { written } else { 0.0 };
    let packing = |value| Packing::new(record_bytes(kind.key, value));
    let tombstone_packing = Packing::new(tombstone_bytes(kind.key));
    let live = |value| kind.objects as f64 * packing(value).bytes_per_entry();
    let history = |value| {
        old_records * packing(old_value.unwrap_or(value)).bytes_per_entry()
            + tombstones * tombstone_packing.bytes_per_entry()
    };
    let database = |value| {
        if old_records > 0.0 {
            let packing = packing(value);
            (live(value) * packing.fragmentation_factor() + history(value))
                * packing.free_page_factor()
        } else {
            live(value)
        }
    };
    KindEstimate {
        name: kind.name.clone(),
        objects: kind.objects,
        value: kind.value,
        writes_per_s: kind.writes_per_s,
        history_records: (old_records + tombstones) as u64,
        live: kind.value.map(live),
        history: kind.value.map(history),
        database: kind.value.map(database),
    }
}

#[cfg(test)]
mod tests {
    use super::estimate;
    use crate::workload::{ObjectKind, Workload, WorkloadError};

    fn workload(kinds: Vec<ObjectKind>) -> Workload {
        Workload { kinds, retention_s: 600.0, current_size: None }
    }

    fn kubernetes(name: &str, objects: u64) -> ObjectKind {
        ObjectKind::kubernetes(name, objects).unwrap()
    }

    #[test]
    fn refuses_invalid_workloads() {
        let error = |kinds| estimate(&workload(kinds)).unwrap_err();
        assert_eq!(error(Vec::new()), WorkloadError::Empty);
        assert_eq!(error(vec![kubernetes("pods", 0)]), WorkloadError::Empty);
        let pods = kubernetes("pods", 10);
        assert!(matches!(
            error(vec![pods.clone(), pods.clone()]),
            WorkloadError::DuplicateKind { .. }
        ));
        assert!(matches!(
            error(vec![kubernetes("pods", u64::MAX)]),
            WorkloadError::TooManyObjects { .. }
        ));
        assert!(ObjectKind::kubernetes("widgets", 1).is_none());
        assert!(matches!(
            ObjectKind::with_size("a", 1, 2 << 20),
            Err(WorkloadError::ValueTooLarge { .. })
        ));
        let mut workload = workload(vec![pods]);
        for rate in [f64::NAN, -1.0, f64::INFINITY] {
            assert!(
                matches!(
                    workload.set_write_rate("pods", rate),
                    Err(WorkloadError::InvalidRate { .. })
                ),
                "{rate}"
            );
        }
        assert!(matches!(
            workload.set_write_rate("nodes", 1.0),
            Err(WorkloadError::UnknownKind { .. })
        ));
    }

    #[test]
    fn changes_need_space_until_they_are_compacted() {
        let mut workload = workload(vec![kubernetes("pods", 10_000)]);
        let idle = estimate(&workload).unwrap();
        assert_eq!(idle.history.high, 0.0);
        workload.set_write_rate("pods", 20.0).unwrap();
        let busy = estimate(&workload).unwrap();
        assert_eq!(busy.rows[0].history_records, 12_000);
        assert_eq!(busy.live, idle.live);
        assert!(busy.database.high > idle.database.high + busy.history.high);
        assert!(busy.database.low <= busy.database.high);
    }

    #[test]
    fn expired_events_leave_tombstones() {
        let events = estimate(&workload(vec![kubernetes("events", 36_000)])).unwrap();
        // Ten per second for ten minutes, each with the tombstone of another.
        assert_eq!(events.rows[0].history_records, 12_000);
    }
}
