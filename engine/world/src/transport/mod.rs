//! Runs shells on hosts, over the user's own `ssh` or on this machine.
//!
//! A [`Link`] is the connection to one host. It starts [`Channel`]s, each of which is one shell
//! that runs programs.

mod askpass;
mod channel;
mod cipher;
mod command;
mod connection_event;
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
