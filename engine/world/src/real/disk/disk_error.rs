//! Why data couldn't be taken from a host's disk.

use std::io;
use std::sync::Arc;

use runbook_backups::BackupError;
use runbook_host::BadValue;
use runbook_model::advice::command::BACKUPS;
use runbook_model::data::ReplayBase;
use runbook_model::facts::{HostError, WRAPPER_HELP};
use runbook_model::host::HostName;
use runbook_snapshot::ids::IdError;
use runbook_snapshot::{MinorVersion, SalvageError};
use tokio::task::JoinError;

use crate::real::snapshots::snapshot::with_help;
use crate::transport::LinkError;

/// The messages follow the name of a member or a file.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DiskError {
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    BadValue(#[from] BadValue),
    #[error(transparent)]
    Id(#[from] IdError),
    /// The host's own words.
    #[error("{0}")]
    Refused(String),
    #[error("the connection failed while its files were read: {0}")]
    ConnectionLost(String),
    #[error("its files end early: the disk or the connection has failed")]
    EndsEarly,
    #[error("its host stopped sending its files")]
    Stalled,
    #[error("its host sent no {0}")]
    NotSent(&'static str),
    #[error("its host sent too much")]
    TooMuch,
    #[error("its database was removed while it was read")]
    Removed,
    #[error("`{0}` has no database")]
    NoDatabase(HostName),
    #[error("`{0}` has no etcd member")]
    NoMember(HostName),
    #[error("the database is corrupt: {0}")]
    Damaged(String),
    #[error("it can't be read or decrypted; {backups} says why", backups = BACKUPS.with("verify"))]
    UnreadableBackup,
    #[error("its log no longer continues {0}")]
    LogHasChanged(ReplayBase),
    #[error(
        "its WAL, replayed onto {base}, contradicts its corrupt database at revision {revision}, so that source lacks writes: move it away, or name another snapshot, and try again"
    )]
    ReplayContradicted { base: String, revision: i64 },
    #[error("{0}")]
    Salvage(Arc<SalvageError>),
    #[error("its salvage no longer gives what the plan showed: {0}")]
    SalvageLosesMore(String),
    #[error("its host no longer has `{0}`")]
    NoEtcd(String),
    #[error("{0}; {WRAPPER_HELP}")]
    BehindScript(String),
    #[error(
        "its data is from etcd {needed}, but its host has etcd {found}, which may replay the WAL wrongly: install etcd {needed} there"
    )]
    OtherEtcdOnHost { needed: MinorVersion, found: String },
    #[error("replaying the WAL needs {} in PATH", name_tools(*.0))]
    NoEtcdInPath(Option<MinorVersion>),
    #[error("its host has no `etcdutl`")]
    NoRestoreTool,
    #[error("etcd exited while it applied the log to a copy: {0}")]
    ReplayFailed(String),
    #[error("etcd applied only {reached} of {wanted} entries of its log")]
    ReplayIncomplete { reached: u64, wanted: usize },
    #[error("the replayed database arrived damaged")]
    ArrivedDamaged,
    /// A backup or a temporary file on this machine.
    #[error("{}", with_help(.0))]
    Stored(Arc<BackupError>),
    #[error("{0}")]
    Local(Arc<io::Error>),
}

fn name_tools(version: Option<MinorVersion>) -> String {
    match version {
        Some(version) if version < MinorVersion(3, 5) => {
            format!("`etcd` and `etcdctl` of version {version}")
        }
        Some(version) => format!("`etcd` and `etcdutl` of version {version}"),
        None => "the cluster's version of `etcd` and `etcdutl`".to_owned(),
    }
}

impl From<SalvageError> for DiskError {
    fn from(error: SalvageError) -> Self {
        Self::Salvage(Arc::new(error))
    }
}

impl From<LinkError> for DiskError {
    fn from(error: LinkError) -> Self {
        match error {
            LinkError::NotSent(error) => error.into(),
            LinkError::Lost(detail) => Self::ConnectionLost(detail),
        }
    }
}

impl From<BackupError> for DiskError {
    fn from(error: BackupError) -> Self {
        Self::Stored(error.into())
    }
}

impl From<io::Error> for DiskError {
    fn from(error: io::Error) -> Self {
        Self::Local(error.into())
    }
}

impl From<JoinError> for DiskError {
    fn from(error: JoinError) -> Self {
        io::Error::from(error).into()
    }
}
