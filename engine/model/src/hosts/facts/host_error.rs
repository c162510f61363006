//! Why a host couldn't be probed, and what to do about it.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::LockFacts;
use crate::format::Newer;
use crate::host::HostName;
use crate::pod::KubectlFault;

/// Why a host couldn't be probed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "why", rename_all = "kebab-case")]
pub enum HostError {
    /// No connection.
    #[error("`{host}` is unreachable: {detail}")]
    Unreachable {
        host: HostName,
        /// ssh's message, escaped.
        detail: String,
    },
    /// The host's key isn't the known one, or none is known.
    #[error("`{host}` isn't trusted: {detail}")]
    HostKey {
        host: HostName,
        /// ssh's message with both fingerprints.
        detail: String,
    },
    #[error("`{host}` refused the login of `{user}`: {detail}")]
    LoginRefused {
        host: HostName,
        /// The user tried.
        user: String,
        /// ssh's message.
        detail: String,
    },
    /// sudo needs a password.
    #[error("sudo needs a password on `{host}`")]
    SudoPassword { host: HostName },
    /// sudo refused or is missing.
    #[error("sudo failed on `{host}`: {detail}")]
    Sudo { host: HostName, detail: SudoFailure },
    /// Connected, but the answer was malformed: a broken shell, a cut connection.
    #[error("`{host}` returned no usable answer: {detail}")]
    Garbled {
        host: HostName,
        /// The answer, escaped and cut.
        detail: String,
    },
    /// The host is a pod, and kubectl couldn't do its work.
    #[error("`{host}`: {detail}")]
    Kubectl {
        host: HostName,
        fault: KubectlFault,
        /// Escaped.
        detail: String,
    },
    /// No answer in time.
    #[error("`{host}` didn't respond within {limit_s} s")]
    Timeout { host: HostName, limit_s: u64 },
    /// A later release keeps its locks and receipts there.
    #[error("the records of runs on `{host}` were {detail}")]
    NewerRecords { host: HostName, detail: String },
    /// This run doesn't hold the cluster's lock on the host: another run does, or no one.
    #[error("this run doesn't hold the cluster's lock on `{host}`: {}", held_by(.lock.as_ref()))]
    Fenced {
        host: HostName,
        /// Who holds it, if anyone.
        lock: Option<LockFacts>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SudoFailure {
    #[error("the password is wrong")]
    WrongPassword,
    #[error(
        "it wants a terminal (`requiretty`), which runbook gets with the program `script`; install util-linux, or add `Defaults !requiretty` to sudoers"
    )]
    NeedsTerminal,
    /// With sudo's message.
    #[error("{0}")]
    Other(String),
}

/// JSON has the sentence. Only the process that ran sudo decides by the variant.
impl Serialize for SudoFailure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SudoFailure {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::Other)
    }
}

impl HostError {
    pub fn not_in_inventory(host: &HostName) -> Self {
        let detail = "the host isn't in the inventory".to_owned();
        Self::Unreachable { host: host.clone(), detail }
    }

    /// Whether the host may be down. One that rejects a login, a key or sudo is running.
    pub const fn is_unreachable(&self) -> bool {
        matches!(self, HostError::Unreachable { .. } | HostError::Timeout { .. })
    }

    /// How to reach the host.
    pub const fn help(&self) -> &'static str {
        match self {
            HostError::Unreachable { .. } | HostError::Timeout { .. } => {
                "check the address, port and network; `ssh` with the same settings must work from the control node"
            }
            HostError::HostKey { .. } => {
                "log in once with `ssh`, and compare the fingerprint with that on the host's console; if the host was rebuilt, first remove its old key with `ssh-keygen -R`"
            }
            HostError::LoginRefused { .. } => {
                "check the user and key: ansible_user, ansible_ssh_private_key_file, -u, --private-key; -k asks for a password"
            }
            HostError::SudoPassword { .. } => {
                "pass -K to enter it, or allow passwordless sudo for this user"
            }
            HostError::Sudo { .. } => {
                "check that sudo is installed there and that this user can use it"
            }
            HostError::Kubectl { fault, .. } => fault.help(),
            HostError::NewerRecords { .. } => Newer::HELP,
            _ => "try `ssh -vvv` with the same settings for details",
        }
    }
}

fn held_by(lock: Option<&LockFacts>) -> String {
    match lock {
        None => "no one holds it".to_owned(),
        Some(lock) => {
            format!("run `{}` by `{}` has held it since {}", lock.run, lock.holder, lock.since)
        }
    }
}
