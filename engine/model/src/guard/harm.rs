//! The harm that a plan is known to do, and that only an override accepts.
//!
//! `--yes` answers a prompt that nobody reads. So a harm that the operator didn't ask for refuses the
//! run, and isn't just a warning or a sentence in the prompt.

use serde::{Deserialize, Serialize};

use super::Verdict;
use super::check::{unknown_help, violated_help};
use crate::advice::command::BACKUPS;
use crate::data::DISCARD_DATA;
use crate::forecast::OpenAccess;
use crate::host::HostName;

/// The override for a run during which clients get no answer.
pub const BRIEF_OUTAGE: &str = "brief-outage";

/// The override for a restore that lets the revision go back.
pub const WITHOUT_BUMP: &str = "without-bump";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Harm {
    /// The run starts an empty cluster, although its backup store has data.
    EmptyCluster { latest_backup: String },
    /// The same, with a store that can't be read.
    UnreadBackups { why: String },
    /// Clients need no login after the run.
    OpenAccess { evidence: OpenAccess },
    /// The run gives up data directories with keys in the v2 store, which no snapshot holds.
    V2Keys { hosts: Vec<HostName> },
    /// The same for members that serve the v2 API, and whose files couldn't be searched.
    UnreadV2Keys { hosts: Vec<HostName> },
    /// The run removes every member that the API servers on these hosts use.
    StrandedApiServers { hosts: Vec<HostName> },
    /// The run moves every member that they use to another address or port.
    OutdatedApiServers { hosts: Vec<HostName> },
    /// They have no certificate, which the members then ask for.
    PlainApiServers { hosts: Vec<HostName> },
    /// They lack a key of the restored Secrets. The backup may have their encryption configuration.
    UnreadableSecrets { hosts: Vec<HostName>, can_replace: bool },
    /// The restore needs a bump, but neither this tool nor an upload makes it.
    NoBump { tool: String },
}

impl Harm {
    /// The guard that plans and refusals name.
    pub const fn guard_name(&self) -> &'static str {
        match self {
            Self::EmptyCluster { .. } | Self::UnreadBackups { .. } => "no-backups",
            Self::OpenAccess { .. } => "authentication-kept",
            Self::V2Keys { .. } | Self::UnreadV2Keys { .. } => "v2-keys-kept",
            Self::StrandedApiServers { .. }
            | Self::OutdatedApiServers { .. }
            | Self::PlainApiServers { .. } => "endpoints-kept",
            Self::UnreadableSecrets { .. } => "secrets-readable",
            Self::NoBump { .. } => "revision-raised",
        }
    }

    pub const fn override_name(&self) -> &'static str {
        match self {
            Self::EmptyCluster { .. }
            | Self::UnreadBackups { .. }
            | Self::OpenAccess { .. }
            | Self::V2Keys { .. }
            | Self::UnreadV2Keys { .. }
            | Self::UnreadableSecrets { can_replace: false, .. } => DISCARD_DATA,
            Self::UnreadableSecrets { can_replace: true, .. } => "replace-files",
            Self::StrandedApiServers { .. }
            | Self::OutdatedApiServers { .. }
            | Self::PlainApiServers { .. } => BRIEF_OUTAGE,
            Self::NoBump { .. } => WITHOUT_BUMP,
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        const EXPORT: &str = "export those keys through the v2 API, which needs `enable-v2`";
        match self {
            Self::EmptyCluster { latest_backup } => violated_help(
                format!(
                    "the new cluster would be empty, but the backup store has its data, as of {latest_backup}"
                ),
                "`restore.etcdrb` restores that data, and sets up blank hosts, too",
            ),
            Self::UnreadBackups { why } => unknown_help(
                format!("the new cluster would be empty, and may have backups: {why}"),
                Some(&format!("make the backup store readable, so that {BACKUPS} works")),
            ),
            Self::OpenAccess { evidence } => violated_help(
                format!("the run {evidence}, so every client could read and write all keys"),
                "use data that has authentication on; or keep clients away until `enable-auth.etcdrb` has run",
            ),
            Self::V2Keys { hosts } => violated_help(
                format!(
                    "keys were written to the v2 store on {}, and would be lost: no snapshot holds v2 keys",
                    names(hosts)
                ),
                EXPORT,
            ),
            Self::UnreadV2Keys { hosts } => unknown_help(
                format!(
                    "`enable-v2` is set on {}, and it is unknown whether the v2 store has keys, which no snapshot holds",
                    names(hosts)
                ),
                Some(EXPORT),
            ),
            Self::StrandedApiServers { hosts } => violated_help(
                format!(
                    "the API server on {} uses no member that stays, and would stop working",
                    names(hosts)
                ),
                "first add a member that stays to its `--etcd-servers`",
            ),
            Self::OutdatedApiServers { hosts } => violated_help(
                format!(
                    "the API server on {} only uses URLs that the run gives up, and would stop working",
                    names(hosts)
                ),
                "first add the members' new URLs to its `--etcd-servers`",
            ),
            Self::PlainApiServers { hosts } => violated_help(
                format!(
                    "the API server on {} would stop working until it uses https, with a client certificate",
                    names(hosts)
                ),
                "plan an outage for it: after the run, give it a certificate with `client-certificate`, and change its `--etcd-servers`",
            ),
            Self::UnreadableSecrets { hosts, can_replace } => violated_help(
                format!(
                    "the API server on {} lacks the key that the snapshot's Secrets are encrypted with, so it couldn't read them",
                    names(hosts)
                ),
                if *can_replace {
                    "add the old key to its encryption configuration, or let the override replace that file with the backup's"
                } else {
                    "add the old key to the file that its `--encryption-provider-config` names"
                },
            ),
            Self::NoBump { tool } => violated_help(
                format!("{tool} can't bump revisions, so clients that watch would miss events"),
                "`upload` the snapshot to a path with `{run.id}`, so that runbook bumps it; or install etcdutl 3.5.10 or later (3.4.27 or later for 3.4)",
            ),
        }
    }
}

fn names(hosts: &[HostName]) -> String {
    let names: Vec<_> = hosts.iter().map(HostName::as_str).collect();
    names.join(", ")
}
