//! Turns a checked runbook, an inventory and a view of the cluster into a plan.
//!
//! Commands call [`plan_cluster`], which joins the two halves of planning. [`prepare`] resolves
//! parameters, targets and members, and lists what must be observed. [`plan`] then works on the
//! observed view: it goes through the runbook step by step, and predicts the cluster's state after
//! each one. The same input gives the same bytes.
//!
//! The crate knows what each verb does on a host and how to undo it. It doesn't know connections,
//! processes or runs. It reads files on this machine only through [`Files`] and `runbook-pki`, and
//! never writes.
//!
//! Where to read on:
//!
//! - `prepare` and `build`: the two halves.
//! - `verbs`: what each verb does, one file per family.
//! - `predict`: what the cluster looks like after an action.
//! - `eval`, `value`, `program` and `template`: expressions, their values, a runbook's own programs,
//!   and templates. Verbs use them, and never the other way around.
//! - `guards` and `conditions`: what the plan fixes of a condition. `runbook-model` evaluates it.
//! - `rehearse`: turns a plan into its rehearsal.
//! - `plan_file`, `facts` and `drift`: saved plans, what they depend on, and what changed since.

mod build;
mod error;
mod expressions;
mod files;
mod inputs;
mod plan_cluster;
mod predict;
mod prepare;
mod rules;
mod saved;
mod verbs;

// The folders only sort the files. Code names a module without its folder.
use expressions::{
    aggregates, budget, conditions, conversions, etcd_packages, eval, freshness, guards,
    host_values, key_values, member, member_state, outdated, program, secret, select, template,
    template_hosts, template_limits, tree, value, version_path,
};
use files::{excerpts, host_files, patches, paths, shown_files};
use inputs::{
    archives, backup_purpose, data_needs, hosts, later_parameters, limits, loops, other_clusters,
    parameter_values, parameters, request, targets, walk,
};
use rules::{joining_names, pods, recovery_gaps, rehearse, restore_once};
use saved::{drift, facts, local_paths, local_scripts, plan_file, saved_arguments, stored_secrets};

pub use backup_purpose::saves_routine_backup;
pub use build::{evaluate_guards, plan};
pub use drift::{
    Drift, DriftLocation, detect_drift, detect_drift_across_versions, diff_connections, diff_facts,
    diff_inventory, diff_plans, diff_resources, diff_sources, source_text_diff,
};
pub use error::{HostSelection, PlanError, PlanErrorKind};
pub use facts::{collect_facts, connection_properties, control_facts, upload_digests};
pub use guards::WITHOUT_HASH_OVERRIDE;
pub use host_files::{diff as file_diff, source_file, unified_diff};
pub use local_paths::{local_paths, move_paths, snapshot_paths};
pub use local_scripts::{local_scripts, recorded_scripts};
pub use other_clusters::{OtherCluster, OtherClusterRequest};
pub use plan_cluster::{Observer, PlannedCluster, PlanningError, plan_cluster};
pub use plan_file::{PlanFile, PlanFileError, is_plan_file, read_plan_file, write_plan_file};
pub use prepare::{PreparedRequest, override_names, prepare};
pub use rehearse::{RehearseError, rehearsal_cluster, rehearse, without_restore_records};
pub use request::{BackupProblem, FileDigest, Files, Request};
pub use runbook_model::backup_name::Wanted;
pub use saved_arguments::{SavedArguments, saved_arguments};
pub use select::keep_earlier_choices;
pub use stored_secrets::{SecretError, secrets_at_hand, supply_secrets};
pub use verbs::{certificate_requests, has_other_certificates};
pub use walk::{
    adds_members, controls_members, converts_members, guards as guards_of, may_start_anew,
    moves_peers, recovers_from_disk, restores_keys, rotates_ca, sets_members_up,
};
