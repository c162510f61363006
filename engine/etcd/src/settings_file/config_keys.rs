//! The keys of etcd's configuration file, and their types.
//!
//! etcd ignores keys that it doesn't know, and stops at values of the wrong type. A test compares
//! both with real versions.

const CLIENT: &str = "client-transport-security";
const PEER: &str = "peer-transport-security";
const SOCKET: &str = "socket-options";

/// Flags whose keys are in a section: flag, section, key.
pub(super) const IN_SECTIONS: [(&str, &str, &str); 20] = [
    ("cert-file", CLIENT, "cert-file"),
    ("key-file", CLIENT, "key-file"),
    ("client-cert-file", CLIENT, "client-cert-file"),
    ("client-key-file", CLIENT, "client-key-file"),
    ("client-cert-auth", CLIENT, "client-cert-auth"),
    ("client-cert-allowed-hostname", CLIENT, "allowed-hostname"),
    ("trusted-ca-file", CLIENT, "trusted-ca-file"),
    ("auto-tls", CLIENT, "auto-tls"),
    ("peer-cert-file", PEER, "cert-file"),
    ("peer-key-file", PEER, "key-file"),
    ("peer-client-cert-file", PEER, "client-cert-file"),
    ("peer-client-key-file", PEER, "client-key-file"),
    ("peer-client-cert-auth", PEER, "client-cert-auth"),
    ("peer-cert-allowed-cn", PEER, "allowed-cn"),
    ("peer-cert-allowed-hostname", PEER, "allowed-hostname"),
    ("peer-trusted-ca-file", PEER, "trusted-ca-file"),
    ("peer-auto-tls", PEER, "auto-tls"),
    ("peer-skip-client-san-verification", PEER, "skip-client-san-verification"),
    ("socket-reuse-port", SOCKET, "reuse-port"),
    ("socket-reuse-address", SOCKET, "reuse-address"),
];

/// Flags without a key of the same name.
const WITHOUT_KEY: [&str; 26] = [
    "client-crl-file",
    "config-file",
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
    "discovery-request-timeout",
    "discovery-token",
    "discovery-user",
    // The key is `experimental-snapshot-catch-up-entries`, in a single version.
    "experimental-snapshot-catchup-entries",
    "peer-crl-file",
    "proxy",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
    "raft-read-timeout",
    "raft-write-timeout",
];

const LISTS: [&str; 6] = [
    "cipher-suites",
    "client-cert-allowed-hostname",
    "log-output",
    "log-outputs",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
];

/// With or without the prefix `experimental-`.
const BOOLEANS: [&str; 25] = [
    "auto-tls",
    "client-cert-auth",
    "compact-hash-check-enabled",
    "debug",
    "enable-distributed-tracing",
    "enable-grpc-gateway",
    "enable-lease-checkpoint",
    "enable-lease-checkpoint-persist",
    "enable-log-rotation",
    "enable-pprof",
    "enable-v2",
    "force-new-cluster",
    "initial-corrupt-check",
    "initial-election-tick-advance",
    "memory-mlock",
    "peer-auto-tls",
    "peer-client-cert-auth",
    "peer-skip-client-san-verification",
    "pre-vote",
    "socket-reuse-address",
    "socket-reuse-port",
    "stop-grpc-service-on-defrag",
    "strict-reconfig-check",
    "txn-mode-write-with-shared-buffer",
    "unsafe-no-fsync",
];

/// With or without the prefix `experimental-`. Durations are numbers, too.
const NUMBERS: [&str; 16] = [
    "auth-token-ttl",
    "backend-batch-limit",
    "bcrypt-cost",
    "bootstrap-defrag-threshold-megabytes",
    "compaction-batch-limit",
    "distributed-tracing-sampling-rate",
    "max-concurrent-streams",
    "max-learners",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "quota-backend-bytes",
    "self-signed-cert-validity",
    "snapshot-catchup-entries",
    "snapshot-count",
];

/// The type that etcd expects for the value of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyType {
    Text,
    List,
    Boolean,
    Number,
    /// A number of nanoseconds.
    Duration,
}

impl KeyType {
    pub(super) fn of(flag: &str) -> Self {
        let name = flag.strip_prefix("experimental-").unwrap_or(flag);
        let is_duration = |end: &&str| name.ends_with(*end);
        if LISTS.contains(&name) {
            Self::List
        } else if BOOLEANS.contains(&name) {
            Self::Boolean
        } else if NUMBERS.contains(&name)
            || matches!(name, "election-timeout" | "heartbeat-interval")
        {
            Self::Number
        } else if ["-duration", "-interval", "-time", "-timeout"].iter().any(is_duration) {
            Self::Duration
        } else {
            Self::Text
        }
    }

    /// Whether numbers and booleans need quotes.
    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Text | Self::List)
    }

    pub(super) fn check(self, flag: &str, value: &str) -> Result<(), String> {
        let is_number = value.parse::<i64>().is_ok();
        let expected = match self {
            Self::Boolean if !matches!(value, "true" | "false") => "`true` or `false`",
            Self::Number if !is_number => "a whole number",
            Self::Duration if !is_number => "nanoseconds, such as 5000000000 for 5s",
            _ => return Ok(()),
        };
        Err(format!("etcd expects {expected} for `{flag}` in this file, not `{value}`"))
    }
}

/// The section and the key that set a flag; `None` if the file can't set it.
pub(super) fn key_of(flag: &str) -> Option<(Option<&'static str>, &str)> {
    if WITHOUT_KEY.contains(&flag) {
        return None;
    }
    let mut in_sections = IN_SECTIONS.iter();
    let found = in_sections.find(|(known, ..)| *known == flag);
    Some(found.map_or((None, flag), |(_, section, key)| (Some(*section), *key)))
}
