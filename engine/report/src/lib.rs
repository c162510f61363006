//! Renders plans, runs and cluster status for terminals, logs, Markdown, HTML and JSON.
//!
//! - [`plan`] renders a plan in every format. [`plan::PlanSummary`] counts its changes.
//! - [`impact`] sums up a plan, a run or a fleet in four lines.
//! - [`run`] shows a run: live with [`run::LiveView`], line by line, and as a summary. All of them
//!   read a [`run::Tracker`], which collects the run's events. Start reading there.
//! - [`review`] creates the Markdown and HTML pages for plans and finished runs.
//! - [`status`] has the table of members, the JSON of `status`, and the advice for a cluster.
//! - [`screen`] lays out a diagnosis, a refusal and a stopped run, all in the same way.
//! - [`fleet`] shows many clusters at once.
//! - [`rehearsal`] shows the times that a rehearsal measured.
//! - [`text`] and [`style`] are shared by all: escaping, wrapping and colors.
//!
//! This crate does no I/O, except that [`run::LiveView`] draws on the terminal. It reads no clock.
//! It escapes all text that comes from hosts.

pub mod diagnostic;
pub mod fleet;
pub mod impact;
pub mod plan;
pub mod rehearsal;
pub mod review;
pub mod run;
pub mod screen;
pub mod status;
pub mod style;
pub mod text;
