//! The size of records in bbolt's pages. The factors were measured with etcd 3.4.23 and 3.5.16;
//! `tests/capacity` repeats the measurement.

/// Bytes per page: the memory page size of nearly all hosts.
const PAGE_BYTES: f64 = 4096.0;
/// etcd fills the pages of bucket `key` to 90 %: its keys are revisions, which only grow.
const FILL_RATIO: f64 = 0.9;
const PAGE_HEADER_BYTES: f64 = 16.0;
/// When bbolt splits a page, it leaves at least this many entries on it.
const MIN_ENTRIES: f64 = 2.0;
/// Bytes of the pages that a commit or a compaction step rewrites before it frees the old ones.
/// They don't depend on the size of the database.
pub(crate) const REWRITTEN_BYTES: f64 = 1_048_576.0;
/// Factor for the branch pages above the leaves: 33 bytes per leaf.
const BRANCH_FACTOR: f64 = 1.01;

/// Bytes of a record in a leaf page: its element (16), its revision (17), and the message with the
/// key, the value and four integers.
pub(crate) fn record_bytes(key: f64, value: f64) -> f64 {
    // Two tags with lengths, create and mod revision of up to 28 bits with tags, version.
    16.0 + 17.0 + (2.0 + key) + (3.0 + value) + 5.0 + 5.0 + 2.0
}

/// Bytes of a tombstone, which contains only its key.
pub(crate) fn tombstone_bytes(key: f64) -> f64 {
    16.0 + 18.0 + 2.0 + key
}

/// How entries of one size are packed into pages.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Packing {
    /// Entries per leaf.
    entries: f64,
    /// Pages per leaf: more than one if two entries don't fit into one page.
    pages: f64,
}

impl Packing {
    pub(crate) fn new(entry_bytes: f64) -> Packing {
        let entries =
            ((PAGE_BYTES * FILL_RATIO - PAGE_HEADER_BYTES) / entry_bytes).floor().max(MIN_ENTRIES);
        let pages = ((PAGE_HEADER_BYTES + entries * entry_bytes) / PAGE_BYTES).ceil();
        Packing { entries, pages }
    }

    /// Bytes of the file per entry, if all pages are as full as etcd makes them.
    pub(crate) fn bytes_per_entry(self) -> f64 {
        self.pages * PAGE_BYTES / self.entries * BRANCH_FACTOR
    }

    /// How much more space live keys need after compactions removed entries around them: bbolt
    /// merges a leaf only if less than a quarter of it is used. Measured after many rounds of
    /// random changes and compactions: 1.14 with two entries per page, 1.19 with three, 1.55 with
    /// five, 1.80 with ten or more. Entries that fill whole pages leave no gaps.
    pub(crate) fn fragmentation_factor(self) -> f64 {
        if self.pages > 1.0 { 1.05 } else { (1.15 + 0.13 * (self.entries - MIN_ENTRIES)).min(1.8) }
    }

    /// Ratio of the maximum file size to the bytes in use: pages that a compaction rewrites are
    /// free only after it, and a leaf of several pages needs adjacent ones. Measured: up to 1.12,
    /// or up to 1.33 with several pages per leaf.
    pub(crate) fn free_page_factor(self) -> f64 {
        if self.pages > 1.0 { 1.35 } else { 1.1 }
    }
}

#[cfg(test)]
mod tests {
    use super::{Packing, record_bytes};

    #[test]
    fn packs_at_least_two_entries_per_leaf() {
        for (value, entries, pages) in [
            (64.0, 20.0, 1.0),
            (512.0, 5.0, 1.0),
            (900.0, 3.0, 1.0),
            (1500.0, 2.0, 1.0),
            (3000.0, 2.0, 2.0),
            (8000.0, 2.0, 4.0),
        ] {
            let packing = Packing::new(record_bytes(63.0, value));
            assert_eq!((packing.entries, packing.pages), (entries, pages), "{value}");
        }
    }
}
