//! Tells whether a host is so far away that compressing always pays.
//!
//! OpenSSH lets a session have 2 MiB in flight. With a round trip of 40 ms, that is about 50 MB/s,
//! however wide the link is, and gzip is faster. Opening a session takes one round trip, and sshd
//! confirms it before it starts a program, so the host's speed hardly counts.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const FAR: Duration = Duration::from_millis(40);

/// The quickest round trip so far.
#[derive(Debug, Default)]
pub(crate) struct Distance(Mutex<Option<Duration>>);

impl Distance {
    pub fn note_round_trip(&self, took: Duration) {
        let mut quickest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *quickest = Some(quickest.map_or(took, |known| known.min(took)));
    }

    pub fn is_far(&self) -> bool {
        let quickest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        quickest.is_some_and(|took| took >= FAR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_quick_round_trip_shows_that_a_host_is_near() {
        let distance = Distance::default();
        assert!(!distance.is_far());
        for (ms, is_far) in [(700, true), (85, true), (9, false), (700, false)] {
            distance.note_round_trip(Duration::from_millis(ms));
            assert_eq!(distance.is_far(), is_far, "{ms}");
        }
    }
}
