//! Starts runs, and continues, undoes or reads earlier ones, from any machine.

mod ca_key;
mod checkout;
pub mod consent;
mod default_timeouts;
mod drift;
mod event_queue;
mod files;
pub mod history;
pub(crate) mod host_runs;
mod last_run;
pub mod later_runs;
mod new_backups;
mod overtaken;
mod reconnect;
pub mod rehearsal;
pub mod repair;
mod results;
pub mod resume;
pub mod saved_plan;
pub mod sequence;
mod single_use;
pub mod start;
mod start_at;
pub mod supervise;
mod takeover;
#[cfg(test)]
mod tests;
pub mod unlock;
mod waiting;
pub mod way_back;
