//! Makes plans for real or simulated hosts, and saves them.

pub(crate) mod forecast;
pub mod observation;
pub mod obstacles;
mod other_clusters;
pub mod planning;
pub mod real_hosts;
pub mod save;
pub(crate) mod saved_login;
pub mod settling;
pub mod unreachable;
