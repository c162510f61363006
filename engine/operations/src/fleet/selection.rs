//! Which clusters a command works on.

use std::collections::BTreeSet;

use runbook_inventory::matches_glob;
use runbook_report::text::escape;

use crate::context::Failure;

#[derive(Clone, Debug, Default)]
pub struct FleetSelection {
    /// Patterns of paths. Each match is the inventory of a cluster.
    pub inventories: Vec<String>,
    /// Patterns of groups in one inventory. Each match is a cluster.
    pub groups: Vec<String>,
    /// Patterns of names. Empty selects all clusters.
    pub clusters: Vec<String>,
    /// The most clusters to work on at once.
    pub parallel: Option<u16>,
}

impl FleetSelection {
    /// Whether `--cluster` selects each of these names. Every pattern must match one.
    pub fn select(&self, names: &[&str]) -> Result<Vec<bool>, Failure> {
        let matching = matching("--cluster", &self.clusters, names)?;
        let is_selected = |at| self.clusters.is_empty() || matching.contains(&at);
        Ok((0..names.len()).map(is_selected).collect())
    }
}

/// The positions of the names that match any pattern in these lists.
pub fn matching(
    option: &str,
    lists: &[String],
    names: &[&str],
) -> Result<BTreeSet<usize>, Failure> {
    let mut all = BTreeSet::new();
    for pattern in lists.iter().flat_map(|list| list.split(',')) {
        let matches = |at: &usize| match pattern.contains(['*', '?', '[']) {
            true => matches_glob(pattern, names[*at]),
            false => pattern == names[*at],
        };
        let found: Vec<_> = (0..names.len()).filter(matches).collect();
        if found.is_empty() {
            return Err(no_cluster(option, pattern, names));
        }
        all.extend(found);
    }
    Ok(all)
}

fn no_cluster(option: &str, pattern: &str, names: &[&str]) -> Failure {
    Failure::input(
        format!("`{option} {}` matches no cluster", escape(pattern)),
        format!("the clusters are {}", escape(&runbook_report::fleet::name_list(names, 20))),
    )
}
