//! Reads checksums of a database's users and roles, to compare them with another database's.

use std::collections::BTreeMap;
use std::io;

use crc32c::{crc32c, crc32c_append};

use crate::damage::Findings;
use crate::history::{KeyHistory, MAX_RECORD_SIZE};
use crate::inspect::ReadError;
use crate::protobuf::{Field, parse_message};
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accounts {
    pub is_enabled: bool,
    pub revision: u64,
    /// By user: a checksum of its roles.
    pub users: BTreeMap<Vec<u8>, u32>,
    /// By user: a checksum of its password's hash.
    pub passwords: BTreeMap<Vec<u8>, u32>,
    /// By role: a checksum of its permissions.
    pub roles: BTreeMap<Vec<u8>, u32>,
}

impl KeyHistory {
    /// Reads no page that has keys.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn accounts(&self) -> Result<Accounts, ReadError> {
        let mut accounts = Accounts::default();
        self.walk(&mut accounts)?;
        Ok(accounts)
    }
}

impl Accounts {
    fn add_user(&mut self, name: &[u8], record: &[u8]) {
        let mut password = 0;
        let mut roles = 0;
        let read = parse_message(record, |field| match field {
            Field::Chunk { number: 2, bytes } => password = crc32c_append(password, bytes),
            Field::Begin { number: 3 } => roles = crc32c_append(roles, b"\n"),
            Field::Chunk { number: 3, bytes } => roles = crc32c_append(roles, bytes),
            _ => {}
        });
        // A damaged record must not look like a sound one.
        let roles = read.map_or_else(|_| crc32c(record), |()| roles);
        self.users.insert(name.to_vec(), roles);
        self.passwords.insert(name.to_vec(), password);
    }
}

impl TreeVisitor for Accounts {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        matches!(name, b"auth" | b"authUsers" | b"authRoles")
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        let value = value.read_all(MAX_RECORD_SIZE)?.ok_or(io::ErrorKind::FileTooLarge)?;
        match (position.bucket.unwrap_or_default(), key) {
            (b"authUsers", _) => self.add_user(key, &value),
            (b"authRoles", _) => drop(self.roles.insert(key.to_vec(), crc32c(&value))),
            (_, b"authEnabled") => self.is_enabled = *value == [1],
            (_, b"authRevision") => {
                self.revision = value.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
            }
            _ => {}
        }
        Ok(())
    }
}
