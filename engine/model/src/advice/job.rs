//! The shipped runbooks that advice can name, with their parameters.

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use crate::data::salvage::WAL_BASE;
use crate::host::HostName;

/// A run of a shipped runbook. Parameters that are empty keep their defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    Start {
        only: Vec<HostName>,
        chown: bool,
        /// Whether the members are also to start at boot.
        enable: bool,
        patience_s: Option<i64>,
        control_plane: ControlPlane,
    },
    Replace {
        member: HostName,
        also: Vec<HostName>,
    },
    ScaleDown {
        members: Vec<HostName>,
    },
    ScaleUp {
        new: Vec<HostName>,
    },
    MemberUpdate {
        members: Vec<HostName>,
    },
    RecoverMajority {
        survivor: HostName,
        /// The pod that its StatefulSet starts first, if that isn't the survivor.
        first: Option<HostName>,
        /// A directory on the survivor, to use instead of the member's own.
        data_copy: Option<String>,
        /// The snapshot that the survivor's WAL is replayed onto.
        wal_base: Option<String>,
        without: Vec<HostName>,
    },
    Restore {
        /// None for the latest backup.
        snapshot: Option<String>,
        without: Vec<HostName>,
    },
    RecoverNospace {
        without: Vec<HostName>,
    },
    RecoverCorrupt,
    RotateCerts,
    /// The same for certificates that are still valid.
    RotateAllCerts,
    SetQuota,
    Maintain,
    /// `maintain`, which first drops all but this many revisions.
    Compact {
        keep: u64,
    },
    Convert,
    EnableTls,
    MoveData {
        to: String,
    },
    Upgrade {
        version: String,
    },
    /// Stops all pods, so that their PVCs can be read.
    ReadClaims,
    /// The same for the pods that have failed.
    ReadFailed {
        members: Vec<HostName>,
    },
}

/// The hosts on which each of Kubernetes' other static pods is started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlPlane {
    pub api_servers: Vec<HostName>,
    pub controller_managers: Vec<HostName>,
    pub schedulers: Vec<HostName>,
}

impl Job {
    /// Such as `replace.etcdrb`.
    pub const fn runbook(&self) -> &'static str {
        match self {
            Self::Start { .. } => "start.etcdrb",
            Self::Replace { .. } => "replace.etcdrb",
            Self::ScaleDown { .. } => "scale-down.etcdrb",
            Self::ScaleUp { .. } => "scale-up.etcdrb",
            Self::MemberUpdate { .. } => "member-update.etcdrb",
            Self::RecoverMajority { .. } => Self::RECOVER_MAJORITY,
            Self::Restore { .. } => Self::RESTORE,
            Self::RecoverNospace { .. } => "recover-nospace.etcdrb",
            Self::RecoverCorrupt => "recover-corrupt.etcdrb",
            Self::RotateCerts | Self::RotateAllCerts => "rotate-certs.etcdrb",
            Self::SetQuota => "set-quota.etcdrb",
            Self::Maintain | Self::Compact { .. } => "maintain.etcdrb",
            Self::Convert => "convert.etcdrb",
            Self::EnableTls => "enable-tls.etcdrb",
            Self::MoveData { .. } => "move-data.etcdrb",
            Self::Upgrade { .. } => "upgrade.etcdrb",
            Self::ReadClaims => "pods/read-claims.etcdrb",
            Self::ReadFailed { .. } => "pods/read-failed.etcdrb",
        }
    }

    pub const RECOVER_MAJORITY: &str = "recover-majority.etcdrb";
    pub const RESTORE: &str = "restore.etcdrb";

    /// Each as `NAME=VALUE`, such as `member=etcd2`.
    pub fn arguments(&self) -> Vec<String> {
        let list = |hosts: &[HostName]| {
            let names: Vec<_> = hosts.iter().map(HostName::as_str).collect();
            (!names.is_empty()).then(|| names.join(","))
        };
        let pairs = match self {
            Self::Start { only, chown, enable, patience_s, control_plane } => vec![
                ("start_api_servers", list(&control_plane.api_servers)),
                ("start_controller_managers", list(&control_plane.controller_managers)),
                ("start_schedulers", list(&control_plane.schedulers)),
                ("only", list(only)),
                ("chown", chown.then(|| "true".to_owned())),
                ("start_etcd_at_boot", enable.then(|| "true".to_owned())),
                ("patience", patience_s.map(|seconds| format!("{seconds}s"))),
            ],
            Self::Replace { member, also } => {
                vec![("member", Some(member.to_string())), ("also", list(also))]
            }
            Self::ScaleDown { members }
            | Self::MemberUpdate { members }
            | Self::ReadFailed { members } => vec![("member", list(members))],
            Self::ScaleUp { new } => vec![("new", list(new))],
            Self::RecoverMajority { survivor, first, data_copy, wal_base, without } => vec![
                ("survivor", Some(survivor.to_string())),
                ("first", first.as_ref().map(ToString::to_string)),
                ("etcd_data_copy", data_copy.clone()),
                (WAL_BASE, wal_base.clone()),
                ("without", list(without)),
            ],
            Self::Restore { snapshot, without } => {
                vec![("snapshot", snapshot.clone()), ("without", list(without))]
            }
            Self::RecoverNospace { without } => vec![("without", list(without))],
            Self::MoveData { to } => vec![("to", Some(to.clone()))],
            Self::Upgrade { version } => vec![("version", Some(version.clone()))],
            Self::RotateAllCerts => vec![("force", Some("true".to_owned()))],
            // By default, it skips a database that is small, however full its quota is.
            Self::Maintain => vec![("reclaim", Some("0B".to_owned()))],
            Self::Compact { keep } => vec![
                ("compact", Some("true".to_owned())),
                ("keep", Some(keep.to_string())),
                ("reclaim", Some("0B".to_owned())),
            ],
            Self::RecoverCorrupt
            | Self::RotateCerts
            | Self::SetQuota
            | Self::Convert
            | Self::EnableTls
            | Self::ReadClaims => Vec::new(),
        };
        pairs.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?))).collect()
    }

    /// Whether it builds the whole cluster again, from one copy of the data.
    pub const fn is_rebuild(&self) -> bool {
        matches!(self, Self::RecoverMajority { .. } | Self::Restore { .. })
    }

    /// Whether it only uses etcd's API, and so neither stops nor changes a member.
    pub const fn is_online(&self) -> bool {
        matches!(
            self,
            Self::Maintain
                | Self::Compact { .. }
                | Self::RecoverCorrupt
                | Self::RecoverNospace { .. }
        )
    }
}

/// The fields `runbook` and `arguments`, which scripts read.
impl Serialize for Job {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_map(Some(2))?;
        fields.serialize_entry("runbook", self.runbook())?;
        fields.serialize_entry("arguments", &self.arguments())?;
        fields.end()
    }
}
