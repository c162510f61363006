//! Runs shells on hosts, over the user's own `ssh` or on this machine.
//!
//! A [`Link`] is the connection to one host. It starts [`Channel`]s, each of which is one shell
//! that runs programs.
//!
//! Each host has one `ssh` master connection, which stays open for a minute after the command. One
//! shell on it runs all scripts in sequence, so login and sudo happen only once, and each function
//! travels only once. That shell also sends the WAL, and single blocks of a database. File transfers
//! use a separate shell. `order/` in `engine/host` says what the scripts look like.
//!
//! To ask for a password, ssh starts a second `runbook` process, which forwards the prompt through
//! a socket (`askpass.rs`). Eight logins per processor run at once, also in a fleet, and one that
//! takes over five seconds makes room for the next (`login_queue.rs`). `cipher.rs` prefers AES-GCM
//! to ssh's slower default.

mod askpass;
mod channel;
mod cipher;
mod command;
mod connection_event;
mod distance;
mod idle_shells;
mod known_logins;
mod link;
mod login;
mod login_queue;
mod master;
mod pipe;
mod silent_hosts;
mod ssh_failure;
mod sudo;

pub use askpass::{ASKPASS_VARIABLE, relay_question};
pub use channel::{Channel, ChannelInput, enlarge_pipe};
pub use cipher::preferred_cipher;
pub use command::BadConnection;
pub use connection_event::ConnectionEvent;
pub use known_logins::KnownLogins;
pub use link::{Launcher, Link, LinkError, PodShell};
pub use master::{MAX_SOCKET_DIR_BYTES, prepare_socket_dir};
pub use pipe::PipeError;
pub use silent_hosts::SilentHosts;
