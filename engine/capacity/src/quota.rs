//! Recommends a quota for a database.

use serde::Serialize;

/// etcd's default: 2 GiB.
const DEFAULT_QUOTA: u64 = 2 << 30;
/// The maximum that etcd recommends: 8 GiB. Above it, starts, snapshots and defragmentation take
/// too long.
const MAX_QUOTA: u64 = 8 << 30;
/// A database may use this part of its quota. The rest leaves time to act before it is full.
const MAX_USAGE: f64 = 0.7;

/// The recommended quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Quota {
    /// `etcd_quota_bytes`.
    pub bytes: u64,
    /// Whether the estimate fits, with headroom.
    pub fits: bool,
}

/// The smallest of 2, 4 and 8 GiB that fits a database of `bytes` with headroom.
pub(crate) fn quota_for(bytes: u64) -> Quota {
    let mut quota = DEFAULT_QUOTA;
    let fits = |quota: u64| bytes as f64 <= quota as f64 * MAX_USAGE;
    while !fits(quota) && quota < MAX_QUOTA {
        quota *= 2;
    }
    Quota { bytes: quota, fits: fits(quota) }
}

#[cfg(test)]
mod tests {
    use super::{DEFAULT_QUOTA, MAX_QUOTA, quota_for};

    #[test]
    fn leaves_headroom_up_to_eight_gib() {
        let gib = |n: f64| (n * f64::from(1 << 30)) as u64;
        for (size, quota, fits) in [
            (0, DEFAULT_QUOTA, true),
            (gib(1.3), DEFAULT_QUOTA, true),
            (gib(1.5), 4 << 30, true),
            (gib(5.5), MAX_QUOTA, true),
            (gib(6.0), MAX_QUOTA, false),
            (u64::MAX, MAX_QUOTA, false),
        ] {
            let found = quota_for(size);
            assert_eq!((found.bytes, found.fits), (quota, fits), "{size}");
        }
    }
}
