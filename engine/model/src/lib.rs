//! The shared types: what operators talk about, as plain data that can be printed, compared and
//! stored.
//!
//! In the order of a run:
//!
//! 1. [`host`]: hosts and etcd members as the inventory declares them ([`MemberSpec`]).
//! 2. [`view`]: what has to be observed ([`Needs`]), and the result ([`View`]). It consists of
//!    [`facts`] about hosts and the answers of the members ([`cluster`]). [`installation`] says
//!    how etcd is installed on a host.
//! 3. [`guard`]: conditions on a view. [`evaluate()`] returns a [`Verdict`]. [`data`] says what a
//!    run would lose.
//! 4. [`plan`]: the steps of a run, each a list of [`action`]s; [`saved_plan`] is the file format.
//!    [`effects`] says what an action does to its host. [`step_quorum`] and [`forecast`] say what
//!    the run will cost.
//! 5. [`event`]: what happens in a run, and its exit code. [`history`] is what hosts remember of
//!    it. [`format`] has the versions of what is stored.
//! 6. [`advice`]: what the operator can do after a refusal, a failure or a diagnosis.
//!
//! The rest is arithmetic and text: [`quorum`], [`sizing`], [`units`], [`version`], [`shell`].
//!
//! This crate does no I/O and doesn't read the clock.
//!
//! [`MemberSpec`]: host::MemberSpec
//! [`Needs`]: view::Needs
//! [`View`]: view::View
//! [`evaluate()`]: guard::evaluate()
//! [`Verdict`]: guard::Verdict

pub mod action;
pub mod advice;
pub mod agreement;
pub mod auth;
pub mod backup_name;
pub mod change;
pub mod cluster;
pub mod condition;
pub mod confirmation;
pub mod container;
pub mod data;
pub mod effects;
pub mod endpoint_url;
pub mod etcd_log;
pub mod event;
pub mod facts;
pub mod forecast;
pub mod format;
pub mod guard;
pub mod history;
pub mod host;
pub mod inspection;
pub mod installation;
pub mod json;
pub mod key_restore;
pub mod keys;
pub mod leases;
pub mod line;
mod member_checks;
pub mod member_list;
pub mod package;
pub mod patch;
pub mod peer_tls;
pub mod plan;
pub mod pod;
pub mod program;
pub mod program_values;
pub mod quorum;
pub mod restored_alone;
pub mod room;
pub mod saved_plan;
pub mod secret;
mod service_change;
pub mod settling;
pub mod shell;
pub mod silence;
pub mod sizing;
pub mod skipped_writes;
pub mod snapshot;
pub mod snapshot_name;
pub mod step_quorum;
pub mod step_role;
pub mod stored;
pub mod system_dirs;
pub mod systemd;
pub mod thresholds;
pub mod tree;
pub mod units;
pub mod unstored_diffs;
pub mod view;
pub mod vitals;
pub mod votes;

pub use runbook_etcd::version;
