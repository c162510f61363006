//! Implements the executor's traits [`runbook_run::world`] for real hosts.
//!
//! An order is cut into parts (see [`runbook_host::parts`]), and each part becomes one program:
//!
//! | module | does |
//! |---|---|
//! | `apply` | carries out an order, part by part |
//! | `delivery` | sends a program and collects its receipt, reconnecting if necessary |
//! | `upload`, `upload_stream`, `file_sender`, `packed_blocks` | send files to a program |
//! | `segments` | whether a large file travels compressed |
//! | `own_files` | what a host needs of a snapshot, if it has most of it |
//! | `sent_snapshots` | the copy of a snapshot that hosts get |
//! | `reboot` | reboots a host, and waits until it is back |
//! | `control_host` | actions that run on the control host |
//! | `receipt`, `receipt_collector` | what a host reports about a part |
//! | `receipt_lookup` | finds out the outcome of an earlier order |
//! | `lock` | the lock, and the journals and the history on a host |
//! | `client_certificate` | uses a client certificate from a member's host |
//! | `pod_member` | queries a member in a pod |
//! | `disk`, `disk_blocks`, `disk_files` | read a member's database and log |
//! | `votes`, `cluster_change` | read Raft's configuration, and change the cluster |
//! | `lost_keys` | counts the keys that a restore loses |
//! | `whole_databases` | fetches databases, and compares all of their keys |
//! | `host_tree` | searches a host's files for a snapshot |
//! | `salvage` | lets etcd apply a log to a database |
//! | `observe`, `snapshot`, `verified_files` | probes of hosts, members and snapshot files |

mod apply;
mod client_certificate;
mod cluster_change;
mod control_host;
mod copied_files;
mod cut_snapshots;
mod delivery;
mod disk;
mod disk_blocks;
mod disk_error;
mod disk_files;
mod download;
mod exchange;
mod fetched_databases;
mod file_sender;
mod forward;
mod found_copies;
mod here;
mod host_access;
mod host_cache;
mod host_tree;
mod keys;
mod lock;
mod lost_keys;
mod masking;
mod observe;
mod own_files;
mod packed_blocks;
mod pod_action;
mod pod_claim;
mod pod_join;
mod pod_member;
mod reboot;
mod receipt;
mod receipt_collector;
mod receipt_lookup;
mod remote_file;
mod replay;
mod replayer;
mod reports;
mod salvage;
mod salvage_steps;
mod save_backup;
mod secrets;
mod segments;
mod sent_snapshots;
mod snapshot;
mod source_cluster;
mod upload;
mod upload_stream;
mod verified_files;
mod votes;
mod whole_databases;
mod world;

pub use fetched_databases::FetchedDatabases;
pub use found_copies::FoundCopies;
pub use lock::{BrokenLock, LockTarget};
pub use salvage::SalvagedDirectory;
pub use salvage_steps::{SourceFile, salvage_files};
pub use world::RealWorld;
