//! Reads and writes the types that contain guards and actions.
//!
//! serde's code for these types is large. Each crate that calls `serde_json` on one of them compiles
//! it again, once for text and once for values. These functions aren't generic, so there is one copy.

use serde::{Deserialize, Serialize};

use crate::event::Event;
use crate::format::{Unreadable, read_whole};
use crate::guard::Guard;
use crate::saved_plan::SavedPlan;

/// A journal's record as it is stored, without its checksum.
#[derive(Serialize, Deserialize)]
pub struct JournalLine<E> {
    /// In the first line. The first two releases didn't write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<u32>,
    pub seq: u64,
    pub at_ms: i64,
    pub event: E,
}

impl JournalLine<Event> {
    /// See [`read_whole`].
    pub fn read_whole(text: &str) -> Result<Self, Unreadable> {
        read_whole(text)
    }
}

impl JournalLine<&Event> {
    pub fn to_json(&self) -> serde_json::Result<String> {
        serde_json::to_string(self)
    }
}

impl SavedPlan {
    /// See [`read_whole`].
    pub fn read_whole(text: &str) -> Result<Self, Unreadable> {
        read_whole(text)
    }

    pub fn from_json(text: &str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
    }

    pub fn to_json(&self) -> serde_json::Result<String> {
        serde_json::to_string(self)
    }
}

impl Guard {
    pub fn from_json(text: &str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
    }
}
