//! Talks to members over etcd's API: one connection per member, without load balancing.
//!
//! Every wait has a limit, since a peer that accepts a connection but never answers blocks
//! etcd-client beyond its own timeouts. We also find out why a member doesn't answer: etcd's own
//! clients always say `context deadline exceeded`.
//!
//! | module | does |
//! |---|---|
//! | `members` | entry point: finds the credentials and the route for each call |
//! | `route`, `connection`, `tls` | open a connection, directly or through SSH |
//! | `kept` | keeps connections for the next call |
//! | `login` | logs in if etcd's authentication is enabled |
//! | `probe` | reads one member's state |
//! | `vitals` | times a read through Raft, and reads the metrics |
//! | `cluster_api` | makes the calls of planned changes |
//! | `key_api` | reads and writes keys |
//! | `search` | looks for the writes of another copy |
//! | `snapshot` | saves and verifies a snapshot |
//! | `write_probe` | checks that the cluster accepts writes |

mod auth;
mod cluster_api;
mod connection;
mod credentials;
mod endpoint;
mod error;
mod kept;
mod key_api;
mod login;
mod members;
mod peer_port;
mod probe;
mod route;
mod search;
mod snapshot;
mod stream_record;
mod tls;
mod vitals;
mod write_probe;

pub use crate::transport::PipeError;
pub use connection::{MemberConnection, Stream};
pub use credentials::{ClientPem, CredentialFiles, Credentials, CredentialsError};
pub use error::{CallError, ConnectError};
pub(crate) use key_api::{MemberKeys, RangeError};
pub use login::{EtcdUser, Login};
pub use members::Members;
pub use probe::member_probe;
pub use route::{ContainerPlace, Forward, KnownRoutes, NoForward, PodConnection, Routes, Sharing};
pub use snapshot::{
    CollectedKeys, DatabaseFile, Destination, DiskSnapshot, SaveError, SavedSnapshot, Shortcuts,
    SourceCluster, TransferProgress, save_from_disk, save_snapshot,
};
pub use write_probe::{WriteProbeError, write_probe};
