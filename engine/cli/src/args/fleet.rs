//! The options that name a fleet.

use clap::Args;
use runbook_fleet::Waves;
use runbook_operations::context::{Failure, exit};
use runbook_operations::fleet::planning::WaveOptions;
use runbook_operations::fleet::selection::FleetSelection;
use runbook_text::literal::duration;

#[derive(Args, Clone, Debug)]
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
    pub fn selection(&self) -> FleetSelection {
        FleetSelection {
            inventories: self.fleet.clone(),
            groups: self.fleet_groups.clone(),
            clusters: self.clusters.clone(),
            parallel: self.parallel,
        }
    }

    pub const fn names_a_fleet(&self) -> bool {
        !self.fleet.is_empty() || !self.fleet_groups.is_empty()
    }

    /// Whether the command is for a fleet. Without one, the other options would be ignored, and the
    /// command would work on a cluster that they don't mean.
    pub fn is_used(&self) -> Result<bool, Failure> {
        let given =
            [("--cluster", !self.clusters.is_empty()), ("--parallel", self.parallel.is_some())];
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
}

#[derive(Args, Clone, Debug)]
pub struct SkipArgs {
    /// Leave these clusters out of a rollout; requires --reason
    #[arg(long, value_name = "NAMES", hide_short_help = true, requires = "reason")]
    pub skip: Vec<String>,
}

pub fn seconds(text: &str) -> Result<u64, &'static str> {
    let ms = if text == "0" { Some(0) } else { duration(text) };
    ms.map(|ms| ms / 1000).ok_or("use a duration such as `90s`, `30m` or `2h`")
}

/// How a fleet's plan is rolled out.
#[derive(Args, Clone, Debug)]
pub struct WaveArgs {
    /// Sizes of the waves, as numbers or percentages; the last is repeated [default: 1,10%,rest]
    #[arg(long, value_name = "SIZES", hide_short_help = true)]
    pub waves: Option<Waves>,
    /// How long the clusters of a wave must stay healthy before the next wave [default: 0s]
    #[arg(long, value_name = "DURATION", hide_short_help = true, value_parser = seconds)]
    pub bake: Option<u64>,
    /// Shell command that must succeed for each cluster once its wave has baked
    #[arg(long, value_name = "PROGRAM", hide_short_help = true)]
    pub bake_check: Option<String>,
    #[command(flatten)]
    pub skip: SkipArgs,
}

impl WaveArgs {
    pub fn options(&self) -> WaveOptions {
        WaveOptions {
            waves: self.waves.clone().unwrap_or_default(),
            bake_s: self.bake.unwrap_or(0),
            bake_check: self.bake_check.clone(),
            skip: self.skip.skip.clone(),
        }
    }

    pub fn given(&self) -> [(&str, bool); 4] {
        [
            ("--waves", self.waves.is_some()),
            ("--bake", self.bake.is_some()),
            ("--bake-check", self.bake_check.is_some()),
            ("--skip", !self.skip.skip.is_empty()),
        ]
    }
}

/// For a command line that names both a fleet's saved plan and inventories.
pub fn inventories_are_saved() -> Failure {
    Failure::usage(
        "a fleet's plan includes its own inventories: omit -i, --fleet and --fleet-groups",
        "in another checkout, run it from the top directory; `--cluster PATTERN` selects clusters",
    )
}
