//! What each of etcd's flags means for a run. A test fails if a supported version has a flag that
//! isn't listed here.

/// How runs treat a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagClass {
    /// The same on all members: it is kept, and new members get it.
    Shared,
    /// Each member has its own: it is taken from the host, and derived for new members.
    PerMember,
    /// Limits what a run may create: it is obeyed, or the run is refused.
    Constraint,
    /// Does harm at the next start: every restart is refused.
    Dangerous,
    /// Decides whether there is data that no snapshot has. New members get it.
    Contents,
    /// No supported version has it: it is kept, and plans name it.
    Unknown,
}

impl FlagClass {
    pub fn of(flag: &str) -> Self {
        let classes = [
            (Self::Shared, SHARED),
            (Self::PerMember, PER_MEMBER),
            (Self::Constraint, CONSTRAINTS),
            (Self::Dangerous, DANGEROUS),
            (Self::Contents, CONTENTS),
        ];
        let found = classes.iter().find(|(_, flags)| flags.contains(&flag));
        found.map_or(Self::Unknown, |(class, _)| *class)
    }
}

/// Each of these says how a member without data finds the others. etcd doesn't start with two of
/// them.
pub const BOOTSTRAP_FLAGS: [&str; 4] =
    ["initial-cluster", "discovery", "discovery-srv", "discovery-endpoints"];

const DANGEROUS: &[&str] = &["force-new-cluster"];

const CONTENTS: &[&str] = &["enable-v2", "experimental-enable-v2v3", "v2-deprecation"];

const CONSTRAINTS: &[&str] = &[
    "auto-tls",
    "client-cert-allowed-hostname",
    "client-crl-file",
    "discovery",
    "discovery-cacert",
    "discovery-cert",
    "discovery-dial-timeout",
    "discovery-endpoints",
    "discovery-fallback",
    "discovery-insecure-skip-tls-verify",
    "discovery-insecure-transport",
    "discovery-keepalive-time",
    "discovery-keepalive-timeout",
    "discovery-key",
    "discovery-password",
    "discovery-proxy",
    "discovery-request-timeout",
    "discovery-srv",
    "discovery-srv-name",
    "discovery-token",
    "discovery-user",
    "peer-auto-tls",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "peer-crl-file",
    "proxy",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
];

/// `unsafe-no-fsync` is here so that it never spreads to new members. `unsupported-arch` only exists
/// as a variable.
const PER_MEMBER: &[&str] = &[
    "advertise-client-urls",
    "cert-file",
    "client-cert-auth",
    "client-cert-file",
    "client-key-file",
    "config-file",
    "data-dir",
    "distributed-tracing-instance-id",
    "experimental-distributed-tracing-instance-id",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "key-file",
    "listen-client-http-urls",
    "listen-client-urls",
    "listen-metrics-urls",
    "listen-peer-urls",
    "name",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "trusted-ca-file",
    "unsafe-no-fsync",
    "unsupported-arch",
    "wal-dir",
];

const SHARED: &[&str] = &[
    "auth-token",
    "auth-token-ttl",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bcrypt-cost",
    "bootstrap-defrag-threshold-megabytes",
    "cipher-suites",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "cors",
    "debug",
    "distributed-tracing-address",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "election-timeout",
    "enable-distributed-tracing",
    "enable-grpc-gateway",
    "enable-log-rotation",
    "enable-pprof",
    "experimental-backend-bbolt-freelist-type",
    "experimental-bootstrap-defrag-threshold-megabytes",
    "experimental-compact-hash-check-enabled",
    "experimental-compact-hash-check-time",
    "experimental-compaction-batch-limit",
    "experimental-compaction-sleep-interval",
    "experimental-corrupt-check-time",
    "experimental-distributed-tracing-address",
    "experimental-distributed-tracing-sampling-rate",
    "experimental-distributed-tracing-service-name",
    "experimental-downgrade-check-time",
    "experimental-enable-distributed-tracing",
    "experimental-enable-lease-checkpoint",
    "experimental-enable-lease-checkpoint-persist",
    "experimental-initial-corrupt-check",
    "experimental-memory-mlock",
    "experimental-peer-skip-client-san-verification",
    "experimental-snapshot-catchup-entries",
    "experimental-stop-grpc-service-on-defrag",
    "experimental-txn-mode-write-with-shared-buffer",
    "experimental-warning-apply-duration",
    "experimental-warning-unary-request-duration",
    "experimental-watch-progress-notify-interval",
    "feature-gates",
    "grpc-keepalive-interval",
    "grpc-keepalive-min-time",
    "grpc-keepalive-timeout",
    "heartbeat-interval",
    "host-whitelist",
    "initial-election-tick-advance",
    "log-format",
    "log-level",
    "log-output",
    "log-outputs",
    "log-package-levels",
    "log-rotation-config-json",
    "logger",
    "max-concurrent-streams",
    "max-learners",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "memory-mlock",
    "metrics",
    "peer-skip-client-san-verification",
    "pre-vote",
    "quota-backend-bytes",
    "raft-read-timeout",
    "raft-write-timeout",
    "self-signed-cert-validity",
    "snapshot-catchup-entries",
    "snapshot-count",
    "socket-reuse-address",
    "socket-reuse-port",
    "strict-reconfig-check",
    "tls-max-version",
    "tls-min-version",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];
