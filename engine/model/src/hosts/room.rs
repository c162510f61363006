//! The free space on a host's file systems. The host also says how much of it has to stay free for
//! etcd: see `room.sh` in `engine/world`.

use std::collections::BTreeMap;
use std::path::Path;

/// Free space is checked for files of at least this size, in bytes.
pub const LARGE_FILE: u64 = 1 << 20;

/// One file system. Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Room {
    pub mount: String,
    pub available: u64,
    pub reserved: u64,
    /// Whether a running etcd has its database or WAL here.
    pub has_etcd: bool,
}

impl Room {
    pub const fn fits(&self, bytes: u64) -> bool {
        self.available >= self.reserved.saturating_add(bytes)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rooms {
    pub for_undo_copies: Room,
    /// By [`directory_of`] each requested path.
    pub by_directory: BTreeMap<String, Room>,
}

impl Rooms {
    pub fn around(&self, path: &str) -> Option<&Room> {
        self.by_directory.get(directory_of(path))
    }

    /// Predicts a write.
    pub fn take(&mut self, mount: &str, bytes: u64) {
        for room in self.on_mount(mount) {
            room.available = room.available.saturating_sub(bytes);
        }
    }

    /// Predicts a deletion.
    pub fn free(&mut self, mount: &str, bytes: u64) {
        for room in self.on_mount(mount) {
            room.available = room.available.saturating_add(bytes);
        }
    }

    fn on_mount(&mut self, mount: &str) -> impl Iterator<Item = &mut Room> {
        let all = self.by_directory.values_mut().chain([&mut self.for_undo_copies]);
        all.filter(move |room| room.mount == mount)
    }
}

pub fn directory_of(path: &str) -> &str {
    Path::new(path).parent().and_then(Path::to_str).unwrap_or("/")
}
