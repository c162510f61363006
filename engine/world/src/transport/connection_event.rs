//! How a host is reached, for verbose output. Arguments that may contain secrets are masked.

use std::fmt;
use std::time::Duration;

use runbook_model::host::{Become, Connection};
use runbook_model::units::{age, bytes, duration};

const MASK: &str = "********";

/// ssh options whose values are programs or data, and may therefore contain passwords.
const SECRET_OPTIONS: [&str; 7] = [
    "knownhostscommand",
    "localcommand",
    "pkcs11provider",
    "proxycommand",
    "remotecommand",
    "securitykeyprovider",
    "setenv",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionEvent {
    /// Uses a shell on this machine.
    Local,
    /// Uses the connection of an earlier command.
    Reused { socket: String },
    /// Starts ssh.
    Starting {
        /// The command line, with secrets masked.
        words: Vec<String>,
        /// Counted from 1.
        attempt: u32,
    },
    /// ssh still hasn't connected.
    Slow,
    /// ssh connected and logged in.
    Connected { took_ms: u64 },
    /// Starts a shell through sudo.
    Become {
        user: String,
        /// sudo gets a password on its standard input.
        with_password: bool,
    },
    /// At its speed so far, a transfer takes over a minute.
    LongTransfer {
        what: &'static str,
        /// In bytes, before compression.
        size: u64,
        estimate: Duration,
    },
}

impl fmt::Display for ConnectionEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectionEvent::Local => f.write_str("a shell on the control node"),
            ConnectionEvent::Reused { socket } => {
                write!(f, "the connection of an earlier command, {socket}")
            }
            ConnectionEvent::Starting { words, attempt: 1 } => write!(f, "{}", words.join(" ")),
            ConnectionEvent::Starting { words, attempt } => {
                write!(f, "again, attempt {attempt}: {}", words.join(" "))
            }
            ConnectionEvent::Slow => f.write_str("still waiting for ssh to connect"),
            ConnectionEvent::Connected { took_ms } => {
                write!(f, "connected in {}", duration(*took_ms))
            }
            ConnectionEvent::Become { user, with_password: true } => {
                write!(f, "sudo to {user}, with a password")
            }
            ConnectionEvent::Become { user, with_password: false } => {
                write!(f, "sudo -n to {user}")
            }
            ConnectionEvent::LongTransfer { what, size, estimate } => write!(
                f,
                "{what} ({}) will take about {}. To avoid a slow link, run the command on a machine near the cluster, such as its bastion.",
                bytes(*size),
                age(i64::try_from(estimate.as_secs()).unwrap_or(i64::MAX))
            ),
        }
    }
}

impl ConnectionEvent {
    /// None if the connection doesn't use sudo.
    pub(super) fn of_become(connection: &Connection, with_password: bool) -> Option<Self> {
        let Become { user, .. } = connection.r#become.as_ref()?;
        Some(ConnectionEvent::Become { user: user.clone(), with_password })
    }
}

/// Masks the values of [`SECRET_OPTIONS`] in ssh's arguments, in all notations: `-oX=v`, `-o X=v`,
/// `-o "X v"`. Also masks the passwords of URLs.
pub(super) fn mask_secrets(words: impl IntoIterator<Item = String>) -> Vec<String> {
    let mask = |word: String| {
        let lowercase = word.to_ascii_lowercase();
        let mut ends = SECRET_OPTIONS.iter().filter_map(|name| {
            let end = lowercase.find(name)? + name.len();
            let has_value = lowercase[end..].starts_with(|c: char| c == '=' || c.is_whitespace());
            has_value.then_some(end)
        });
        match ends.next() {
            Some(end) => format!("{}={MASK}", &word[..end]),
            None => runbook_text::url::mask_passwords(&word),
        }
    };
    words.into_iter().map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::{ConnectionEvent, mask_secrets};

    #[test]
    fn masks_possible_passwords() {
        let words = [
            "ssh",
            "-o",
            "ProxyCommand=sshpass -p canary ssh jump",
            "-oproxycommand canary",
            "-o",
            " SetEnv =TOKEN=canary",
            "-o",
            "Port=22",
            "-J",
            "jump",
        ];
        let shown = mask_secrets(words.map(str::to_owned));
        assert_eq!(
            shown.join(" "),
            "ssh -o ProxyCommand=******** -oproxycommand=******** -o  SetEnv=******** -o Port=22 -J jump"
        );
    }

    #[test]
    fn displays_events() {
        let sudo = ConnectionEvent::Become { user: "root".to_owned(), with_password: true };
        assert_eq!(sudo.to_string(), "sudo to root, with a password");
        let connected = ConnectionEvent::Connected { took_ms: 320 };
        assert_eq!(connected.to_string(), "connected in 0.3 s");
    }
}
