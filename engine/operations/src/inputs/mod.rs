//! Finds and reads what is on this machine: inventories, runbooks, files, backups and journals.

mod address_store;
pub mod ansible;
pub(crate) mod backup_records;
pub mod backups;
mod cluster_name;
pub mod command_line;
mod destinations;
pub mod inventories;
pub mod library;
pub mod local_files;
pub mod node_job;
pub(crate) mod places;
pub mod plan_file;
pub mod rehearsals;
pub mod request;
pub mod runbooks;
pub mod secret_variables;
pub mod stored_runs;
