//! Plans: their steps and actions, what those do to a host, and what a run will cost.

pub mod action;
pub mod asking;
pub mod change;
pub mod effects;
pub mod final_changes;
pub mod forecast;
pub mod later_run;
pub mod line;
pub(crate) mod member_checks;
mod new_ca;
pub mod patch;
pub mod plan;
pub mod precondition;
pub mod program_values;
mod repetition;
pub mod saved_plan;
pub mod secret;
pub(crate) mod service_change;
pub mod step_quorum;
pub mod step_role;
pub mod unstored_diffs;

#[cfg(test)]
mod tests {
    mod schema;
}
