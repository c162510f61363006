//! Decides whether data may be given up. Nothing else in runbook compares copies.
//!
//! - A [`DataCopy`] is whatever holds a cluster's data: a member, a disk, or a snapshot.
//! - [`compare()`] says what one copy lacks of another.
//! - A [`Stake`] follows from a plan's actions: which copies go, and which one stays.
//! - A [`Loss`] is what the operator has accepted with a plan. The executor allows no more.
//! - [`GivenUp`] is what a restore records of that, for later runs.

mod compare;
mod consent;
pub mod copies;
mod copy;
pub mod copy_list;
mod evidence;
pub mod found;
pub mod found_data;
pub mod kept;
pub mod loss;
pub mod moments;
pub mod reading;
pub mod salvage;
pub mod search;
mod stake;
mod users;

pub use compare::{Comparison, compare};
pub use consent::{GivenUp, NamedBackup, NamedMember, Restore};
pub use copy::{DataCopy, ReplayBase, Source};
pub use copy_list::{ListedCopy, UnreadCopy};
pub use evidence::{ComparedCopies, CopyId, KeyEvidence, KeyState};
pub use found::CopyState;
pub use loss::{Gap, Loss, Mark};
pub use salvage::{Donors, Salvaged};
pub use search::{
    CopyQuery, CopySearch, FileContent, FoundKind, FoundPath, PathOnHost, SearchResult,
};
pub use stake::{DataEffect, Kept, Stage, Stake};
pub use users::{Checksums, StoredUsers, UserLoss};

/// The override that accepts a loss which the operator didn't ask for.
pub const DISCARD_DATA: &str = "discard-data";
