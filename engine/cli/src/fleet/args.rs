//! The options that name a fleet.

use std::collections::BTreeSet;

use clap::Args;
use runbook_inventory::matches_glob;
use runbook_report::text::escape;
use runbook_text::literal::duration;

use crate::exit;
use crate::failure::Failure;

#[derive(Args, Clone, Debug, Default)]
pub struct FleetArgs {
    /// Each matching inventory is a cluster; see `explain fleet-options`
    #[arg(long, value_name = "PATTERN")]
    pub fleet: Vec<String>,
    /// Each matching group of the inventory is a cluster
    #[arg(long, value_name = "PATTERN", hide_short_help = true)]
    pub fleet_groups: Vec<String>,
    /// Only the clusters of the fleet whose names match
    #[arg(
        id = "cluster_patterns",
        long = "cluster",
        value_name = "PATTERN",
        hide_short_help = true
    )]
    pub clusters: Vec<String>,
    /// Maximum number of clusters to work on at once
    #[arg(long, value_name = "N", hide_short_help = true, value_parser = clap::value_parser!(u16).range(1..))]
    pub parallel: Option<u16>,
}

impl FleetArgs {
    pub const fn names_a_fleet(&self) -> bool {
        !self.fleet.is_empty() || !self.fleet_groups.is_empty()
    }

    /// Whether the command is for a fleet. Without one, the other options would be ignored, and the
    /// command would work on a cluster that they don't mean.
    pub fn is_used(&self) -> Result<bool, Failure> {
        let given = [
            ("--cluster", !self.clusters.is_empty()),
            ("--parallel", self.parallel.is_some()),
        ];
        self.is_used_with(&given)
    }

    /// The same for a command's own options, each with whether it was given.
    pub fn is_used_with(&self, given: &[(&str, bool)]) -> Result<bool, Failure> {
        match given.iter().find(|(_, is_given)| *is_given) {
            Some((option, _)) if !self.names_a_fleet() => Err(Failure::with_message(
                exit::USAGE,
                format!("`{option}` is for a fleet, but this command names no fleet"),
                "add `--fleet 'inventory/*'`; `runbook explain fleet-options` has more".to_owned(),
            )),
            _ => Ok(self.names_a_fleet()),
        }
    }

    /// Whether `--cluster` selects each of these names. Every pattern must match one.
    pub fn select(&self, names: &[&str]) -> Result<Vec<bool>, Failure> {
        let matching = matching("--cluster", &self.clusters, names)?;
        let is_selected = |at| self.clusters.is_empty() || matching.contains(&at);
        Ok((0..names.len()).map(is_selected).collect())
    }
}

#[derive(Args, Clone, Debug, Default)]
pub struct SkipArgs {
    /// Leave these clusters out of a rollout; requires --reason
    #[arg(
        long,
        value_name = "NAMES",
        hide_short_help = true,
        requires = "reason"
    )]
    pub skip: Vec<String>,
}

impl SkipArgs {
    pub fn positions(&self, names: &[&str]) -> Result<BTreeSet<usize>, Failure> {
        matching("--skip", &self.skip, names)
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

pub fn seconds(text: &str) -> Result<u64, &'static str> {
    let ms = if text == "0" { Some(0) } else { duration(text) };
    ms.map(|ms| ms / 1000)
        .ok_or("use a duration such as `90s`, `30m` or `2h`")
}

fn no_cluster(option: &str, pattern: &str, names: &[&str]) -> Failure {
    Failure::input(
        format!("`{option} {}` matches no cluster", escape(pattern)),
        format!(
            "the clusters are {}",
            escape(&runbook_report::fleet::name_list(names, 20))
        ),
    )
}
