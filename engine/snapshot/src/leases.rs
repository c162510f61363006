//! Reads the leases of a snapshot, with the keys that are attached to them.

use std::collections::BTreeMap;
use std::io;

use crate::damage::Findings;
use crate::history::KeyHistory;
use crate::inspect::ReadError;
use crate::protobuf::{Field, parse_message};
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};

/// A `leasepb.Lease` has three numbers.
const MAX_LEASE_SIZE: u64 = 1 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The seconds that a restored cluster gives it: what was left at its last checkpoint, or else its
    /// whole time to live.
    pub seconds: u64,
    /// Sorted.
    pub keys: Vec<Vec<u8>>,
}

/// The leases that a copy of a snapshot lacks, and the keys that it deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocation {
    pub leases: Vec<i64>,
    /// At least all keys of these leases.
    pub keys: Vec<Vec<u8>>,
}

impl KeyHistory {
    /// The leases by their ids.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn leases(&self) -> Result<BTreeMap<i64, Lease>, ReadError> {
        let mut bucket = LeaseBucket::default();
        self.walk(&mut bucket)?;
        let mut leased = BTreeMap::new();
        self.for_each(self.revision(), |event| {
            match event.put.filter(|put| put.lease != 0) {
                Some(put) => leased.insert(event.key.to_vec(), put.lease),
                None => leased.remove(event.key),
            };
        })?;
        for (key, id) in leased {
            bucket.0.entry(id).and_modify(|lease| lease.keys.push(key));
        }
        Ok(bucket.0)
    }
}

#[derive(Default)]
struct LeaseBucket(BTreeMap<i64, Lease>);

impl TreeVisitor for LeaseBucket {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        name == b"lease"
    }

    fn visit_entry(
        &mut self,
        _: &[u8],
        value: &ByteRange<'_>,
        _: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        let invalid = || io::Error::other("a lease is corrupt");
        let mut id = 0;
        let mut ttl = 0;
        let mut remaining = 0;
        let record = value.read_all(MAX_LEASE_SIZE)?.ok_or_else(invalid)?;
        parse_message(&record, |field| match field {
            Field::Varint { number: 1, value } => id = value.cast_signed(),
            Field::Varint { number: 2, value } => ttl = value,
            Field::Varint { number: 3, value } => remaining = value,
            _ => {}
        })
        .map_err(|_| invalid())?;
        self.0.entry(id).or_default().seconds = if remaining > 0 { remaining } else { ttl };
        Ok(())
    }
}
