//! Evaluates what a runbook computes: expressions, functions, templates and conditions. Verbs use this
//! folder, and never the other way around.

pub(crate) mod aggregates;
pub(crate) mod budget;
pub(crate) mod conditions;
pub(crate) mod conversions;
pub(crate) mod etcd_packages;
mod etcdctl;
pub(crate) mod eval;
pub(crate) mod freshness;
pub(crate) mod guards;
pub(crate) mod host_values;
pub(crate) mod key_values;
pub(crate) mod member;
pub(crate) mod member_state;
pub(crate) mod outdated;
pub(crate) mod program;
pub(crate) mod secret;
pub(crate) mod select;
pub(crate) mod template;
pub(crate) mod template_hosts;
pub(crate) mod template_limits;
pub(crate) mod tree;
pub(crate) mod value;
pub(crate) mod version_path;
