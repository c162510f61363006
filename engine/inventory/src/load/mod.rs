//! Merges all sources into one inventory.
//!
//! `walk` finds the files of each `-i`. `source` reads them, with one module per format, and
//! collects groups and hosts in `builder`. `groups` completes the group hierarchy. `vars_files` reads
//! `group_vars` and `host_vars`.

mod builder;
mod groups;
mod ini_inventory;
mod plugins;
mod script;
mod source;
mod text;
mod vars_files;
mod walk;
mod yaml_inventory;

pub(crate) use builder::{Group, Host, InventoryBuilder};
pub use source::{InventorySpec, load, load_in};
pub(crate) use text::read_text;
pub(crate) use vars_files::{VarsFile, parse_vars};
