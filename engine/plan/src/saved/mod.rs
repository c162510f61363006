//! Saved plans: their file, everything that they depend on, and what has changed since.

pub(crate) mod drift;
pub(crate) mod facts;
pub(crate) mod local_paths;
pub(crate) mod local_scripts;
pub(crate) mod plan_file;
pub(crate) mod saved_arguments;
pub(crate) mod stored_secrets;
