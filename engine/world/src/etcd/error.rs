//! Errors of connections and calls.

use std::time::Duration;

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_run::is_transient;

/// Why a member can't be reached or used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct ConnectError {
    pub cause: SilentCause,
    pub detail: String,
}

impl ConnectError {
    /// For a member with authentication enabled.
    pub(crate) fn no_leader() -> Self {
        Self::new(
            SilentCause::NoLeader,
            "it has no leader, and without one no etcd user can log in",
        )
    }

    /// `detail` may contain untrusted text: names in a certificate, or a server's message.
    pub(crate) fn new(cause: SilentCause, detail: impl AsRef<str>) -> Self {
        Self { cause, detail: one_line(detail.as_ref()) }
    }
}

/// Untrusted text without terminal control characters.
pub(crate) fn one_line(text: &str) -> String {
    runbook_host::text::escape(text.as_bytes()).replace('\n', " ")
}

impl From<ConnectError> for MemberProbe {
    fn from(error: ConnectError) -> Self {
        MemberProbe::Silent { cause: error.cause, detail: error.detail }
    }
}

/// How members refuse a client that they have identified. Without a login, etcd takes the common name
/// of the client certificate for a user, who may not exist.
fn lacks_permission(message: &str) -> bool {
    ["permission denied", "user name not found", "user not found"]
        .iter()
        .any(|why| message.contains(why))
}

/// How members refuse a client without a valid login.
const NOT_LOGGED_IN: [&str; 3] =
    ["user name is empty", "invalid auth token", "revision of auth store is old"];

/// Why a call on a member failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The connection couldn't be opened, or it broke.
    #[error(transparent)]
    Connection(#[from] ConnectError),
    /// The member refused the call.
    #[error("{message}")]
    Refused {
        /// The gRPC status code, as `Unavailable`.
        code: String,
        /// etcd's message, as `etcdserver: unhealthy cluster`.
        message: String,
    },
    /// The call wasn't made, because it needs a login that failed.
    #[error("etcd user `{user}` can't log in: {source}")]
    Login { user: String, source: Box<CallError> },
    /// No answer in time. The call may have taken effect.
    #[error("no answer to {call} within {}", ShortDuration(*limit))]
    Timeout { call: &'static str, limit: Duration },
}

impl CallError {
    /// Whether etcd refuses only temporarily, so that a retry is worthwhile.
    pub fn is_transient(&self) -> bool {
        match self {
            CallError::Refused { message, .. } => is_transient(message),
            CallError::Login { source, .. } => source.is_transient(),
            CallError::Connection(_) | CallError::Timeout { .. } => false,
        }
    }

    /// Whether authentication is enabled and this client's user lacks the permission.
    pub fn is_denied(&self) -> bool {
        match self {
            CallError::Refused { message, .. } => {
                lacks_permission(message) || NOT_LOGGED_IN.iter().any(|why| message.contains(why))
            }
            CallError::Login { source, .. } => {
                matches!(**source, CallError::Refused { .. }) && !source.is_transient()
            }
            CallError::Connection(_) | CallError::Timeout { .. } => false,
        }
    }

    /// Whether the member says that it has no leader.
    pub(crate) fn reports_no_leader(&self) -> bool {
        match self {
            CallError::Refused { message, .. } => message.contains("no leader"),
            CallError::Login { source, .. } => source.reports_no_leader(),
            CallError::Connection(_) | CallError::Timeout { .. } => false,
        }
    }

    /// Whether the member may accept the call after a login. A user that is already logged in lacks
    /// the permission.
    pub(crate) fn asks_for_login(&self, has_token: bool) -> bool {
        match self {
            CallError::Refused { message, .. } if lacks_permission(message) => !has_token,
            refused => refused.is_denied(),
        }
    }

    /// The cause and text that a probe reports.
    pub fn into_connect_error(self) -> ConnectError {
        match self {
            CallError::Connection(error) => error,
            CallError::Login { .. } if self.reports_no_leader() => ConnectError::no_leader(),
            denied if denied.is_denied() => ConnectError::new(
                SilentCause::Denied,
                format!("authentication is enabled in etcd: {denied}"),
            ),
            CallError::Refused { message, .. } => ConnectError::new(SilentCause::Error, message),
            timeout @ (CallError::Timeout { .. } | CallError::Login { .. }) => {
                ConnectError::new(SilentCause::Timeout, timeout.to_string())
            }
        }
    }
}

/// Displays a duration as `5 s`, `1.5 s` or `800 ms`.
pub(crate) struct ShortDuration(pub(crate) Duration);

impl std::fmt::Display for ShortDuration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ms = self.0.as_millis();
        if ms.is_multiple_of(1000) {
            write!(f, "{} s", ms / 1000)
        } else if ms > 1000 {
            write!(f, "{:.1} s", self.0.as_secs_f64())
        } else {
            write!(f, "{ms} ms")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_untrusted_text() {
        let error = ConnectError::new(SilentCause::Error, "a\u{1b}[31m\nb\u{202e}c");
        assert_eq!(error.detail, "a\\x1b[31m b\\u{202e}c");
    }

    #[test]
    fn displays_short_durations() {
        let text = |ms| ShortDuration(Duration::from_millis(ms)).to_string();
        assert_eq!([text(5000), text(1500), text(700)], ["5 s", "1.5 s", "700 ms"]);
    }

    #[test]
    fn retries_only_temporary_refusals() {
        let refused = |message: &str| CallError::Refused {
            code: "Unavailable".to_owned(),
            message: message.to_owned(),
        };
        assert!(refused("etcdserver: unhealthy cluster").is_transient());
        assert!(refused("etcdserver: no leader").is_transient());
        assert!(!refused("etcdserver: mvcc: database space exceeded").is_transient());
        assert!(!refused("etcdserver: permission denied").is_transient());
        let limit = Duration::from_secs(1);
        assert!(!CallError::Timeout { call: "put", limit }.is_transient());
    }
}
