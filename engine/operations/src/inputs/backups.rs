//! The backups of the inventory's cluster.

use std::path::{Path, PathBuf};

use runbook_backups::{
    BackupError, BackupKeys, Backups, Cluster, RunBackup, Store, UnlockedKeys, Unread, is_url,
};
use runbook_inventory::{BackupSettings, Inventory};
use runbook_model::action::Action;
use runbook_model::plan::Plan;
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_run::RunState;

use super::backup_records::last_encrypted_store;
use super::inventories::{absolute_inventory, connections, group_hosts, overrides};
use super::places::Places;
use super::request::{ClusterRequest, ConnectionOptions};
use super::stored_runs::runs_dir;
use super::{address_store, inventories};
use crate::context::{Context, Failure, exit};

/// The backups of a group's members, and their settings; none if the group has no hosts. `sources`
/// are the values of `-i`.
pub fn of_group(
    sources: &[String],
    inventory: &Inventory,
    group: &str,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<Option<(Backups, BackupSettings)>, Failure> {
    let hosts = inventory.hosts_of(group).unwrap_or_default();
    let Some(first) = hosts.first() else {
        return Ok(None);
    };
    let bad_input =
        |errors: runbook_inventory::Errors| Failure::all(exit::BAD_INPUT, errors.into_problems());
    let settings = inventory.backup_settings(&hosts).map_err(bad_input)?;
    let spec = inventory.member_spec(first, group, &overrides(options));
    let spec = spec.map_err(bad_input)?;
    let connections = connections(inventory, &hosts, options)?;
    let addresses: Vec<_> = connections.into_values().map(|c| c.address).collect();
    let store = match &settings.store {
        Some(url) if is_url(url) => Store::new(url),
        Some(dir) => match directory_source(sources, dir) {
            Some(source) => return Err(inside_inventory(dir, &source)),
            None => Store::existing(dir),
        },
        None => {
            let root = Places::of(inventory, group).map(|places| places.backups);
            let root = root.unwrap_or_default();
            Store::new(match inventory_paths(inventory) {
                Some(_) => root.join(&spec.cluster),
                None => address_store::choose(&root, &spec.cluster, &addresses),
            })
        }
    };

    let mut keys = keys(&settings, context);
    if let Some(job) = super::node_job::read(&spec, context)? {
        keys.memory.set_machines(vec![job.machine.clone()]);
        keys.node_job = Some(job.into());
    }
    let cluster = Cluster {
        name: inventory.backup_name(&spec).to_owned(),
        hosts: addresses,
        inventory: recorded_inventory(inventory, &keys),
    };
    keys.last_encrypted_store = last_encrypted_store(&cluster, context);
    let backups = Backups::new(store, cluster, keys);
    Ok(Some((backups, settings)))
}

pub fn of_cluster(
    cluster: &ClusterRequest,
    context: &Context,
) -> Result<(Backups, BackupSettings), Failure> {
    let inventory = inventories::read(&cluster.inventory, context)?;
    let group = &cluster.group;
    group_hosts(&inventory, group)?;
    let found = of_group(
        &cluster.inventory.sources(context),
        &inventory,
        group,
        &cluster.connection,
        context,
    )?;
    found.ok_or_else(|| Failure::input(format!("the group `{group}` has no hosts"), None))
}

/// Like [`of_group`], for a run that may save a backup. If a closed vault could name another store,
/// only this machine's journals know where the last backup went.
pub fn for_run(
    sources: &[String],
    inventory: &Inventory,
    group: &str,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<Option<(Backups, BackupSettings)>, Failure> {
    let mut found = of_group(sources, inventory, group, options, context)?;
    if let Some((backups, settings)) = &mut found
        && let Some(vault) = &settings.unknown.store
    {
        let other = other_last_store(backups.store().place(), sources, group, context);
        backups.keys_mut().unread.store = other.map(|store| (vault.clone(), store));
    }
    Ok(found)
}

/// The store of the last run that was to save a backup of this cluster, unless it's `current`.
fn other_last_store(
    current: &Path,
    sources: &[String],
    group: &str,
    context: &Context,
) -> Option<PathBuf> {
    let sources = Vec::from_iter(sources.iter().map(|name| absolute_inventory(name)));
    let runs = runs_dir(context);
    let is_current = |store: &PathBuf| {
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        real(store) == real(current)
    };
    let last = runs.list().ok()?.iter().rev().find_map(|run| {
        let state = RunState::fold(&runs.read(run).ok()?);
        let recorded = state.connections.filter(|c| c.inventory == sources && c.group == group)?;
        let backup = state.plan?.actions().find_map(|planned| match &planned.action {
            Action::SaveSnapshot { dest, .. } => RunBackup::parse(Path::new(dest)),
            _ => None,
        })?;
        // A single backup that `-e` sent elsewhere says nothing about the vault.
        Some(backup.store.place().to_owned())
            .filter(|store| is_current(store) || !recorded.variables.contains_key("backup_store"))
    });
    last.filter(|store| !is_current(store))
}

/// The inventory that new backups record. A job on a node takes them for its control node.
pub(crate) fn recorded_inventory(inventory: &Inventory, keys: &BackupKeys) -> Option<String> {
    match &keys.node_job {
        Some(job) => job.file.inventory.clone(),
        None => inventory_paths(inventory),
    }
}

/// The inventory as manifests name it: the same from every working directory. None for a list of
/// hosts.
pub fn inventory_paths(inventory: &Inventory) -> Option<String> {
    let paths = inventory.sources().iter().filter_map(|path| path.canonicalize().ok());
    let paths: Vec<_> = paths.map(|path| path.display().to_string()).collect();
    (!paths.is_empty()).then(|| paths.join(", "))
}

pub fn keys(settings: &BackupSettings, context: &Context) -> BackupKeys {
    let unless_on = |is_on: bool, vault: &Option<String>| if is_on { None } else { vault.clone() };
    BackupKeys {
        recipients: settings.recipients.clone(),
        identity: settings.identity.clone(),
        signing_key: settings.signing_key.clone(),
        signers: settings.signers.clone(),
        passphrase_file: settings.passphrase_file.clone(),
        ask_passphrase: context.passphrases(),
        keep: settings.keep.clone(),
        without_conditions: settings.without_conditions,
        held_dir: Some(held_dir(context)),
        has_named_store: settings.store.is_some(),
        node_job: None,
        secrets: settings.secrets,
        unread: Unread {
            recipients: settings.unknown.recipients.clone(),
            signing_key: settings.unknown.signing_key.clone(),
            secrets: unless_on(settings.secrets.cluster.is_on(), &settings.unknown.secrets),
            kubernetes_keys: unless_on(
                settings.secrets.kubernetes_keys.is_on(),
                &settings.unknown.kubernetes_keys,
            ),
            store: None,
        },
        may_drop_encryption: settings.has_typed_recipients,
        may_drop_signature: settings.has_typed_signing_key,
        misspelled: settings.misspelled.clone(),
        misspelled_signers: settings.misspelled_signers.clone(),
        last_encrypted_store: None,
        memory: context.cluster.backups.clone(),
        unlocked: context.shared::<UnlockedKeys>(),
    }
}

/// Asks for the passphrases that a resumed run may need, before its progress is drawn. A key that
/// isn't at hand only fails the step that uses it, which may already be done.
pub fn unlock_keys(plan: &Plan, keys: &BackupKeys) -> Result<(), Failure> {
    let is_new = |path: &str| RunBackup::parse(Path::new(path)).is_some();
    let may_be_encrypted = |name: &SnapshotName| {
        *name.location() == Location::Pending || name.original().ends_with(".age")
    };
    let work = plan.steps().flat_map(|step| &step.work);
    for planned in work.flat_map(|work| &work.actions) {
        let unlocked = match &planned.action {
            Action::SaveSnapshot { dest, .. } if is_new(dest) => keys.unlock_signing_key(),
            Action::Upload { source, .. } if may_be_encrypted(source) => keys.unlock_identity(),
            Action::RestoreKeys { restore, .. }
                if may_be_encrypted(&restore.source.as_str().into()) || restore.needs_backup() =>
            {
                keys.unlock_identity()
            }
            _ => Ok(()),
        };
        if let Err(error @ BackupError::WrongPassphrase(_)) = unlocked {
            return Err(error.into());
        }
    }
    Ok(())
}

/// Writes to the bucket in which a run will save a backup after it has stopped a serving cluster.
/// Planning only reads, so it doesn't show whether the credentials may write.
pub fn try_bucket(plan: &Plan, keys: &BackupKeys) -> Result<(), Failure> {
    if !plan.quorum_before.holds() {
        return Ok(());
    }
    let later = plan.steps().skip_while(|step| step.quorum_after.holds());
    let mut actions = later.flat_map(|step| &step.work).flat_map(|work| &work.actions);
    let backup = actions.find_map(|planned| match &planned.action {
        Action::SaveSnapshot { dest, is_held: false, .. } => RunBackup::parse(Path::new(dest)),
        _ => None,
    });
    Ok(backup.map_or(Ok(()), |backup| backup.store.try_bucket(keys))?)
}

/// The inventory directory that contains this path. Every file in it is read as an inventory, so a
/// backup there would make the inventory unreadable.
fn directory_source(sources: &[String], path: &Path) -> Option<PathBuf> {
    let directories = sources.iter().filter(|source| Path::new(source).is_dir());
    let mut directories = directories.filter_map(|source| Path::new(source).canonicalize().ok());
    let existing = path.ancestors().find_map(|path| path.canonicalize().ok())?;
    directories.find(|directory| existing.starts_with(directory))
}

fn inside_inventory(store: &Path, source: &Path) -> Failure {
    Failure::input(
        format!(
            "`backup_store` can't be `{}`: every file in `{}` is read as an inventory",
            store.display(),
            source.display()
        ),
        "choose a directory outside of the inventory".to_owned(),
    )
}

/// Where a recovery's backup waits until its store can take it.
pub(crate) fn held_dir(context: &Context) -> std::path::PathBuf {
    context.environment.state_dir.join("held")
}
