//! Lists, verifies and prunes the backups of a cluster.

use std::path::PathBuf;

use jiff::Timestamp;
use runbook_backups::{
    Backup, BackupError, Backups, Chosen, KeepRules, Listing, Pruned, Unusable, Wanted,
};
use runbook_inventory::BackupSettings;
use runbook_model::advice::command::BACKUPS;
use runbook_model::key_coverage::{Gap, Omission};
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_report::text::escape;

use crate::cluster::machines;
use crate::context::{Context, Failure, exit};
use crate::inputs::backups::of_cluster;
use crate::inputs::rehearsals::{ProvenRestores, proven_restores};
use crate::inputs::request::ClusterRequest;

pub struct StoredBackups {
    pub store: PathBuf,
    pub listing: Listing,
    pub proven: ProvenRestores,
}

/// Contacts no host, unless a clone's CronJob may have saved backups beside the cluster's own.
pub fn open_for_reading(cluster: &ClusterRequest, context: &Context) -> Result<Backups, Failure> {
    let (backups, _) = of_cluster(cluster, context)?;
    if backups.may_have_jobs_of_clones() {
        machines::identify(&backups, cluster, context);
    }
    Ok(backups)
}

pub fn list_backups(cluster: &ClusterRequest, context: &Context) -> Result<StoredBackups, Failure> {
    let backups = open_for_reading(cluster, context)?;
    Ok(StoredBackups {
        store: backups.store().place().to_owned(),
        listing: backups.list()?,
        proven: proven_restores(context),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BackupUse {
    Verifying,
    /// Someone will restore it, with runbook or by hand.
    Restoring,
}

/// The backup that the command line names, and the newer ones that can't be used.
pub fn choose(
    backups: &Backups,
    text: &str,
    revision: Option<i64>,
    purpose: BackupUse,
    context: &Context,
) -> Result<Chosen, Failure> {
    let wanted = match SnapshotName::from(text).location() {
        Location::Store(wanted) if *wanted != Wanted::New => wanted.clone(),
        _ => {
            return Err(Failure::with_message(
                exit::USAGE,
                format!("`{}` isn't a backup", escape(text)),
                format!(
                    "use a name from {BACKUPS}, `latest`, or a time such as `2026-12-17T10:00Z`"
                ),
            ));
        }
    };
    let chosen = backups.choose_for_revision(&wanted, revision, Timestamp::now())?;
    if purpose == BackupUse::Restoring {
        chosen.check(&wanted)?;
    }
    if let Some(why) = chosen.suspicion() {
        context.warn(why);
    }
    Ok(chosen)
}

/// Gets an intact backup, and the keys that it lacks.
pub type OnValid<'a> = &'a mut dyn FnMut(&Backup, &[Gap]) -> Result<(), Failure>;

/// Verifies the backup that `name` stands for, or else all. Returns the ones that can't be used.
/// Each may take minutes, so `on_valid` hears of the others at once, with the keys that they lack.
pub fn verify_backups(
    cluster: &ClusterRequest,
    name: Option<&str>,
    on_valid: OnValid<'_>,
    context: &Context,
) -> Result<Vec<Unusable>, Failure> {
    let backups = open_for_reading(cluster, context)?;
    let (chosen, mut damaged) = match name {
        Some(name) => choose(&backups, name, None, BackupUse::Verifying, context)
            .map(|chosen| (vec![chosen.backup], chosen.skipped))?,
        None => backups.list().map(|listing| (listing.backups, listing.unusable))?,
    };
    // Nothing was verified, so a script must not conclude that it could restore.
    if chosen.is_empty() && damaged.is_empty() {
        return Err(BackupError::NotFound {
            which: "backup".to_owned(),
            store: backups.store().place().to_owned(),
        }
        .into());
    }
    for backup in &chosen {
        match backup.verify_snapshot(backups.keys()) {
            Ok(places) => {
                let mut coverage = backup.manifest.key_coverage(backups.keys());
                coverage.add_needs(places, Omission::Unknown);
                on_valid(backup, &coverage.gaps())?;
            }
            Err(BackupError::Unusable(unusable)) => damaged.push(unusable),
            Err(error) => {
                // `latest` may only have led to this backup because newer ones are damaged.
                for Unusable { id, why, .. } in &damaged {
                    context.warn(format!("the backup {id} can't be used: {}", escape(why)));
                }
                return Err(error.into());
            }
        }
    }
    Ok(damaged)
}

#[derive(Clone, Copy)]
pub struct PruneOptions<'a> {
    /// Removes these timelines, and nothing else.
    pub timelines: &'a [String],
    pub is_dry_run: bool,
    /// Also removes backups with writes that the later ones lack.
    pub discards_data: bool,
}

/// Removes the backups that `backup_keep` doesn't keep.
pub fn prune_backups(
    cluster: &ClusterRequest,
    options: PruneOptions<'_>,
    context: &Context,
) -> Result<Pruned, Failure> {
    let (backups, settings) = of_cluster(cluster, context)?;
    machines::identify(&backups, cluster, context);
    if !options.timelines.is_empty() {
        return Ok(backups.remove_timelines(options.timelines, options.is_dry_run)?);
    }
    let mut rules = keep_rules(&settings)?;
    rules.discards_data = options.discards_data;
    Ok(backups.prune(&rules, Timestamp::now(), options.is_dry_run)?)
}

/// The retention policy. Fails if there is none, or if a closed vault could change it.
pub fn keep_rules(settings: &BackupSettings) -> Result<KeepRules, Failure> {
    if let Some(vault) = settings.unknown.keep.clone() {
        let risk = "no backup is removed while the rule is unknown".to_owned();
        return Err(BackupError::UnreadSetting { setting: "backup_keep", risk, vault }.into());
    }
    let Some(keep) = &settings.keep else {
        return Err(Failure::input(
            "`backup_keep` isn't set, so all backups are kept",
            "set it in the inventory, such as `backup_keep=all 24h, hourly 2d, daily 14d, weekly 8w, monthly 12m`"
                .to_owned(),
        ));
    };
    keep.parse().map_err(|error: runbook_backups::InvalidKeepRules| {
        Failure::input(
            format!("`backup_keep`: {}", escape(&error.to_string())),
            error.help().to_owned(),
        )
    })
}
