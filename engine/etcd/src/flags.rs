//! etcd's flags: which versions have them, and what replaces those that are gone.
//!
//! Source: the newest patch of each minor version (3.4.23 for 3.4). A test compares them with this
//! table.

use crate::version::Version;

/// Flags that the same minor versions have.
struct FlagGroup {
    /// The first minor version that has them, counted from 3.4.
    first: u32,
    /// The last one; none: the newest still has them.
    last: Option<u32>,
    flags: &'static [&'static str],
}

const GROUPS: &[FlagGroup] = &[
    FlagGroup {
        first: 4,
        last: Some(4),
        flags: &[
            "debug",
            "experimental-backend-bbolt-freelist-type",
            "log-output",
            "log-package-levels",
        ],
    },
    FlagGroup {
        first: 4,
        last: Some(5),
        flags: &[
            "enable-v2",
            "experimental-enable-v2v3",
            "proxy",
            "proxy-dial-timeout",
            "proxy-failure-wait",
            "proxy-read-timeout",
            "proxy-refresh-interval",
            "proxy-write-timeout",
        ],
    },
    FlagGroup {
        first: 4,
        last: Some(6),
        flags: &[
            "discovery",
            "discovery-proxy",
            "experimental-compaction-batch-limit",
            "experimental-corrupt-check-time",
            "experimental-enable-lease-checkpoint",
            "experimental-enable-lease-checkpoint-persist",
            "experimental-initial-corrupt-check",
            "experimental-peer-skip-client-san-verification",
            "experimental-warning-apply-duration",
            "experimental-watch-progress-notify-interval",
        ],
    },
    FlagGroup {
        first: 4,
        last: None,
        flags: &[
            "advertise-client-urls",
            "auth-token",
            "auth-token-ttl",
            "auto-compaction-mode",
            "auto-compaction-retention",
            "auto-tls",
            "backend-batch-interval",
            "backend-batch-limit",
            "bcrypt-cost",
            "cert-file",
            "cipher-suites",
            "client-cert-allowed-hostname",
            "client-cert-auth",
            "client-crl-file",
            "cors",
            "data-dir",
            "discovery-fallback",
            "discovery-srv",
            "discovery-srv-name",
            "election-timeout",
            "enable-grpc-gateway",
            "enable-pprof",
            "force-new-cluster",
            "grpc-keepalive-interval",
            "grpc-keepalive-min-time",
            "grpc-keepalive-timeout",
            "heartbeat-interval",
            "host-whitelist",
            "initial-advertise-peer-urls",
            "initial-cluster",
            "initial-cluster-state",
            "initial-cluster-token",
            "initial-election-tick-advance",
            "key-file",
            "listen-client-urls",
            "listen-metrics-urls",
            "listen-peer-urls",
            "log-level",
            "log-outputs",
            "logger",
            "max-concurrent-streams",
            "max-request-bytes",
            "max-snapshots",
            "max-txn-ops",
            "max-wals",
            "metrics",
            "name",
            "peer-auto-tls",
            "peer-cert-allowed-cn",
            "peer-cert-allowed-hostname",
            "peer-cert-file",
            "peer-client-cert-auth",
            "peer-crl-file",
            "peer-key-file",
            "peer-trusted-ca-file",
            "pre-vote",
            "quota-backend-bytes",
            "snapshot-count",
            "strict-reconfig-check",
            "trusted-ca-file",
            "unsafe-no-fsync",
            "wal-dir",
        ],
    },
    FlagGroup {
        first: 5,
        last: Some(6),
        flags: &[
            "experimental-bootstrap-defrag-threshold-megabytes",
            "experimental-compact-hash-check-enabled",
            "experimental-compact-hash-check-time",
            "experimental-compaction-sleep-interval",
            "experimental-distributed-tracing-address",
            "experimental-distributed-tracing-instance-id",
            "experimental-distributed-tracing-sampling-rate",
            "experimental-distributed-tracing-service-name",
            "experimental-downgrade-check-time",
            "experimental-enable-distributed-tracing",
            "experimental-memory-mlock",
            "experimental-snapshot-catchup-entries",
            "experimental-stop-grpc-service-on-defrag",
            "experimental-txn-mode-write-with-shared-buffer",
        ],
    },
    FlagGroup {
        first: 5,
        last: None,
        flags: &[
            "backend-bbolt-freelist-type",
            "client-cert-file",
            "client-key-file",
            "enable-log-rotation",
            "listen-client-http-urls",
            "log-rotation-config-json",
            "peer-client-cert-file",
            "peer-client-key-file",
            "raft-read-timeout",
            "raft-write-timeout",
            "self-signed-cert-validity",
            "socket-reuse-address",
            "socket-reuse-port",
            "tls-max-version",
            "tls-min-version",
            "v2-deprecation",
        ],
    },
    FlagGroup { first: 6, last: Some(6), flags: &["experimental-warning-unary-request-duration"] },
    FlagGroup {
        first: 6,
        last: None,
        flags: &[
            "bootstrap-defrag-threshold-megabytes",
            "compact-hash-check-time",
            "compaction-batch-limit",
            "compaction-sleep-interval",
            "corrupt-check-time",
            "discovery-cacert",
            "discovery-cert",
            "discovery-dial-timeout",
            "discovery-endpoints",
            "discovery-insecure-skip-tls-verify",
            "discovery-insecure-transport",
            "discovery-keepalive-time",
            "discovery-keepalive-timeout",
            "discovery-key",
            "discovery-password",
            "discovery-request-timeout",
            "discovery-token",
            "discovery-user",
            "distributed-tracing-address",
            "distributed-tracing-instance-id",
            "distributed-tracing-sampling-rate",
            "distributed-tracing-service-name",
            "downgrade-check-time",
            "enable-distributed-tracing",
            "feature-gates",
            "log-format",
            "max-learners",
            "memory-mlock",
            "peer-skip-client-san-verification",
            "snapshot-catchup-entries",
            "warning-apply-duration",
            "warning-unary-request-duration",
            "watch-progress-notify-interval",
        ],
    },
];

/// Feature gates that replace experimental flags in 3.6.
pub(crate) const FEATURE_GATES: [(&str, &str); 6] = [
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    ("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    ("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    ("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
];

/// Defaults that all versions share.
const DEFAULTS: [(&str, &str); 4] = [
    ("initial-advertise-peer-urls", "http://localhost:2380"),
    ("listen-client-urls", "http://localhost:2379"),
    ("listen-peer-urls", "http://localhost:2380"),
    ("name", "default"),
];

/// The default of a flag, if something needs it.
pub fn default_of(flag: &str) -> Option<&'static str> {
    let default = DEFAULTS.iter().find(|(known, _)| *known == flag);
    default.map(|(_, value)| *value)
}

/// All flags that the newest patch of a version's minor version has.
pub fn of(version: Version) -> impl Iterator<Item = &'static str> {
    let (_, minor) = version.series();
    let is_in = move |group: &&FlagGroup| {
        group.first <= minor && group.last.is_none_or(|last| minor <= last)
    };
    let groups = GROUPS.iter().filter(is_in);
    groups.flat_map(|group| group.flags.iter().copied())
}

/// The flags of all versions.
pub fn all() -> impl Iterator<Item = &'static str> {
    GROUPS.iter().flat_map(|group| group.flags.iter().copied())
}

/// Whether any version has this flag.
pub fn is_known(flag: &str) -> bool {
    GROUPS.iter().any(|group| group.flags.contains(&flag))
}

pub fn has(version: Version, flag: &str) -> bool {
    of(version).any(|known| known == flag)
}

/// A setting that an upgrade removes.
#[derive(Debug, PartialEq, Eq)]
pub struct Removal {
    /// The setting that both versions have instead, such as `feature-gates=InitialCorruptCheck=true`.
    pub replacement: Option<String>,
}

/// Whether a setting works in version `from` but not in `to`.
pub fn removal(flag: &str, value: &str, from: Version, to: Version) -> Option<Removal> {
    // The only flag that lost a value instead of its name.
    let lost_value = flag == "v2-deprecation" && value == "not-yet" && to.series() >= (3, 6);
    if !has(from, flag) || (has(to, flag) && !lost_value) {
        return None;
    }
    let gate = FEATURE_GATES.iter().find(|(old, _)| *old == flag);
    let renamed = flag.strip_prefix("experimental-");
    Some(Removal {
        replacement: match (gate, renamed) {
            (Some((_, gate)), _) => Some(format!("feature-gates={gate}={value}")),
            (None, Some(new)) if has(from, new) && has(to, new) => Some(format!("{new}={value}")),
            _ => None,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const V3_4: Version = Version::new(3, 4, 23);
    const V3_5: Version = Version::new(3, 5, 36);
    const V3_6: Version = Version::new(3, 6, 17);
    const V3_7: Version = Version::new(3, 7, 4);

    fn replacement(flag: &str, value: &str) -> Option<String> {
        removal(flag, value, V3_6, V3_7).unwrap().replacement
    }

    #[test]
    fn experimental_flags_become_feature_gates_or_lose_their_prefix() {
        assert_eq!(
            replacement("experimental-initial-corrupt-check", "true").as_deref(),
            Some("feature-gates=InitialCorruptCheck=true")
        );
        assert_eq!(
            replacement("experimental-corrupt-check-time", "4h").as_deref(),
            Some("corrupt-check-time=4h")
        );
        assert_eq!(replacement("discovery", "https://x"), None);
    }

    #[test]
    fn every_experimental_flag_has_a_replacement_in_3_7() {
        let groups = GROUPS.iter().flat_map(|group| group.flags);
        for flag in groups.filter(|f| f.starts_with("experimental-") && has(V3_6, f)) {
            assert!(replacement(flag, "1").is_some(), "{flag}");
        }
    }

    #[test]
    fn only_settings_that_stop_working_are_removed() {
        let is_removed = |flag, value, from, to| removal(flag, value, from, to).is_some();
        assert!(is_removed("debug", "true", V3_4, V3_5));
        assert!(is_removed("enable-v2", "true", V3_5, V3_6));
        assert!(is_removed("v2-deprecation", "not-yet", V3_5, V3_6));
        assert!(!is_removed("v2-deprecation", "write-only", V3_5, V3_6));
        assert!(!is_removed("experimental-corrupt-check-time", "4h", V3_5, V3_6));
        // It was ignored before, too.
        assert!(!is_removed("enable-v2", "true", V3_6, V3_7));
        assert!(!is_removed("no-flag-of-etcd", "1", V3_6, V3_7));
    }
}
