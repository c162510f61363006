//! Tests of the `runbook` command: exit codes, messages, and the files that it writes.

#![allow(clippy::unwrap_used, reason = "a test whose setup fails should fail")]

mod advice;
mod ansible;
mod archives;
mod backups;
mod bad_input;
mod capacity;
mod cloud_backups;
mod composition;
mod data;
mod dependencies;
mod disasters;
mod documents;
mod dry_run;
mod editors;
#[path = "../support/environment.rs"]
mod environment;
mod etcd_verbs;
mod everyday_work;
mod evidence;
mod failure_steps;
mod first_hour;
mod fleet;
mod guides;
mod harm;
mod help;
mod hooks;
mod host_values;
mod host_verbs;
mod imports;
mod incidents;
mod keys;
mod kubernetes_objects;
mod limits;
mod local_cluster;
mod monitor;
mod opaque_programs;
mod options;
mod other_repositories;
mod overtaken;
mod pods;
#[path = "../support/ports.rs"]
mod ports;
mod preflight;
mod program_values;
mod programs_on_members;
mod protected_backups;
mod read_only;
mod reference;
mod rehearse;
mod restore_keys;
mod restore_once;
mod restores;
mod resume;
mod review;
#[path = "../support/s3.rs"]
mod s3;
mod s3_backups;
mod saved_plans;
mod scale;
mod second_incidents;
mod secret_markers;
mod secrets;
mod show;
mod simulate;
mod stalling_proxy;
mod step;
mod support;
mod symptoms;
mod teams;
mod test_command;
mod transcripts;
mod unreadable;
mod verbose;
mod versions;
