//! Reads Ansible-compatible inventories: INI, YAML, scripts, `group_vars` and `host_vars`.
//!
//! [`load`] merges all sources into an [`Inventory`], which answers three kinds of questions:
//!
//! - which hosts and groups there are, and which of them match a pattern
//!   ([`Inventory::hosts_matching`]);
//! - how to reach a host ([`Inventory::connection`], from `ansible_*` variables);
//! - which etcd member runs on it ([`Inventory::members_of`], from `etcd_*` variables).
//!
//! Errors and warnings are [`Problem`]s: a [`ProblemKind`] and its [`Location`] in the text.
//! [`Inventory::value`] evaluates a variable's templates and opens its vaults, once it's needed.
//! [`Context`] has what else decides: `ansible.cfg`, the environment, vault passwords.
//!
//! To read the code, start with `load/source.rs`, then `load/builder.rs` and `inventory.rs`. The
//! parsers of each format are in `syntax/`. Only [`StdFiles`] touches the machine.

mod closed_vaults;
mod config;
mod connection;
mod context;
mod extra;
mod facts;
mod files;
mod hooks;
mod inventory;
mod jinja;
mod kubectl;
mod load;
mod member;
mod pattern;
mod problem;
mod problem_kind;
mod render;
mod secret_flow;
mod std_files;
mod syntax;
mod template;
mod text;
mod value;
mod var_reader;
mod vault;

pub use config::AnsibleConfig;
pub use connection::Overrides;
pub use context::{Context, Process};
pub use extra::{Arguments, Parameters, inline_pairs};
pub use facts::{FACTS_PROGRAM, Facts};
pub use files::{FileError, InventoryFiles, PathKind, ScriptOutput};
pub use hooks::HookFile;
pub use inventory::{Defaults, Disagreement, Inventory};
pub use jinja::{NOT_A_BOOLEAN, add_ansible_to};
pub use load::{InventorySpec, load, load_in};
pub use member::{BackupSettings, Misspelling, VARIABLES};
pub use pattern::{PatternError, matches_glob};
pub use problem::{Errors, InputText, Location, Problem};
pub use problem_kind::{ProblemKind, RangeError};
pub use render::{Secrets, VarLine, graph, list_json, vars};
pub use std_files::StdFiles;
pub use syntax::yaml::{YamlError, parse_yaml, parse_yaml_as_written};
pub use value::{Layer, Origin, Secrecy, Var, has_url_password, is_secret_name, mark_unsafe};
pub use vault::{VaultError, VaultId, Vaults};
