//! Tests with real shells, sshd and etcd on this machine. `lab_world.rs` has those that need a host.

mod data_dirs;
mod etcd_certificate_kinds;
mod etcd_certificates;
mod etcd_cluster_change;
mod etcd_login;
mod etcd_probe;
mod etcd_routes;
mod etcd_snapshot;
mod local;
mod preflight;
mod rehearse;
mod short_wal;
mod simulator_conformance;
mod slow_link;
mod ssh;
mod start_tests;

#[path = "../../../../tests/support/binary.rs"]
mod binary;
#[path = "../../../../tests/support/etcd.rs"]
mod etcd;
#[path = "../../../../tests/support/hosts.rs"]
mod hosts;
#[path = "../../../../tests/support/sshd.rs"]
mod sshd;
#[path = "../../../../tests/support/time_limit.rs"]
mod time_limit;
