//! `runbook backups`.

mod fleet;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use jiff::Timestamp;
use runbook_backups::{
    Backup, BackupError, Backups, Chosen, Doubt, KeepRules, Listing, Unusable, Wanted,
};
use runbook_inventory::BackupSettings;
use runbook_model::data::DISCARD_DATA;
use runbook_model::units::{age, bytes, duration};
use runbook_report::text::escape;
use serde_json::json;

use super::CommandResult;
use crate::args::{ConnectionArgs, Format, InventoryArgs, VariableArgs};
use crate::backups::of_group;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::FleetArgs;
use crate::inventories::{group_hosts, read};
use crate::output::{print, print_json};
use crate::rehearsals::{ProvenRestore, ProvenRestores, last_in_store, proven_restores};

#[derive(Args, Clone, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true,
    after_help = "\
Examples:
  runbook backups -i prod.inv
  runbook backups get latest -i prod.inv -o backup.db
  runbook backups verify --all -i prod.inv
  runbook backups prune -C -i prod.inv       # what `backup_keep` would remove"
)]
pub struct BackupsArgs {
    #[command(subcommand)]
    pub command: Option<BackupsCommand>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// The cluster whose backups are meant.
#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    /// Inventory file (INI or YAML), directory, or script; repeat to merge several
    #[arg(
        short,
        long,
        value_name = "INV",
        env = "RUNBOOK_INVENTORY",
        value_delimiter = '\u{1f}'
    )]
    pub inventory: Vec<String>,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
    #[command(flatten)]
    pub variables: VariableArgs,
}

#[derive(Clone, Debug, Subcommand)]
pub enum BackupsCommand {
    /// List the backups; the same as `runbook backups`
    List(ListArgs),
    /// Write the snapshot of a backup to a file
    Get(GetArgs),
    /// Verify backups; exits with 0 if they are valid, 10 if not
    Verify(VerifyArgs),
    /// Remove the backups that `backup_keep` in the inventory doesn't keep
    Prune(PruneArgs),
    /// Stop reporting signed backups that are missing
    Forget(ForgetArgs),
}

#[derive(Args, Clone, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

impl From<ListArgs> for BackupsArgs {
    fn from(args: ListArgs) -> Self {
        Self {
            command: None,
            cluster: args.cluster,
            fleet: args.fleet,
            format: args.format,
        }
    }
}

#[derive(Args, Clone, Debug)]
pub struct ForgetArgs {
    /// Names from `runbook backups`
    #[arg(required = true, value_name = "BACKUP")]
    pub backups: Vec<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

#[derive(Args, Clone, Debug)]
pub struct GetArgs {
    /// Name from `runbook backups`, `latest`, or a time for the last one until then
    pub backup: String,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// File to write; it must not exist
    #[arg(short = 'o', long, value_name = "FILE")]
    pub out: PathBuf,
    /// Write the snapshot as it was at this earlier revision
    #[arg(long, value_name = "N")]
    pub revision: Option<i64>,
}

#[derive(Args, Clone, Debug)]
pub struct VerifyArgs {
    /// Name from `runbook backups`, `latest`, or a time for the last one until then
    #[arg(default_value = "latest", conflicts_with = "all")]
    pub backup: String,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Verify all backups
    #[arg(long)]
    pub all: bool,
}

#[derive(Args, Clone, Debug)]
pub struct PruneArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Show what would be removed, without removing it
    #[arg(short = 'C', long, visible_short_alias = 'n', visible_alias = "check")]
    pub dry_run: bool,
    /// Also remove backups with writes that the later ones lack; requires --reason
    #[arg(long = "override", value_name = "NAME", requires = "reason", value_parser = [DISCARD_DATA])]
    pub overrides: Vec<String>,
    /// Reason for the override
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
}

pub fn run(args: &BackupsArgs, environment: &Environment) -> CommandResult {
    if let Some(code) = fleet::run(args, environment)? {
        return Ok(code);
    }
    match &args.command {
        None => list(args, environment),
        Some(BackupsCommand::List(args)) => run(&args.clone().into(), environment),
        Some(BackupsCommand::Get(args)) => get(args),
        Some(BackupsCommand::Verify(args)) => verify(args, environment),
        Some(BackupsCommand::Prune(args)) => prune(args),
        Some(BackupsCommand::Forget(args)) => forget(args),
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        Self::input(escape(&error.to_string()), error.help().to_owned())
    }
}

fn open(args: &ClusterArgs) -> Result<(Backups, BackupSettings), Failure> {
    let given = InventoryArgs::new(args.inventory.clone(), &args.variables);
    let inventory = read(&given)?;
    group_hosts(&inventory, &args.group)?;
    let connection = ConnectionArgs::default();
    let found = of_group(&given.sources(), &inventory, &args.group, &connection)?;
    found.ok_or_else(|| Failure::input(format!("the group `{}` has no hosts", args.group), None))
}

fn list(args: &BackupsArgs, environment: &Environment) -> CommandResult {
    let (backups, _) = open(&args.cluster)?;
    let listing = backups.list()?;
    let proven = proven_restores(environment);
    if args.format == Format::Json {
        print_json(&to_json(&listing, &proven))?;
        return Ok(exit::OK);
    }
    if listing.backups.is_empty() {
        eprintln!(
            "there is no backup in `{}`",
            backups.store().place().display()
        );
    } else {
        print(&table(&listing.backups))?;
        print(&last_proof(backups.store().place(), &proven))?;
    }
    if let Some(latest) = listing.backups.first()
        && let Some(earlier) = listing.fell_from(&latest.manifest)
    {
        print(&format!(
            "{} is suspect: its revision is below that of {}\n",
            latest.id, earlier.id
        ))?;
    }
    for Unusable { id, why, .. } in &listing.unusable {
        print(&format!("{id} can't be restored: {}\n", escape(why)))?;
    }
    for Backup { id, manifest, .. } in &listing.others {
        print(&format!(
            "{id} is {}\n",
            escape(&manifest.as_other_cluster())
        ))?;
    }
    Ok(exit::OK)
}

fn table(backups: &[Backup]) -> String {
    let now = Timestamp::now().as_second();
    let has_signers = backups.iter().any(|backup| backup.signer.is_some());
    let mut header = vec![
        "BACKUP",
        "AGE",
        "SIZE",
        "STORED",
        "ENCRYPTED",
        "ETCD",
        "MEMBER",
    ];
    header.extend(has_signers.then_some("SIGNED BY"));
    let header: Vec<String> = header.into_iter().map(str::to_owned).collect();
    let rows = backups.iter().map(|backup| {
        let manifest = &backup.manifest;
        let taken = manifest.taken_at().map_or(now, Timestamp::as_second);
        let mut row = vec![
            backup.id.clone(),
            age(now - taken),
            bytes(manifest.size),
            bytes(backup.stored.size),
            if backup.stored.recipients.is_empty() {
                "no".to_owned()
            } else {
                "yes".to_owned()
            },
            escape(&manifest.version),
            escape(&manifest.member),
        ];
        row.extend(backup.signer.as_deref().map(escape));
        row
    });
    let columns = header.len();
    let rows: Vec<_> = std::iter::once(header).chain(rows).collect();
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths);
        let cells: Vec<String> = cells
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

fn last_proof(store: &Path, proven: &ProvenRestores) -> String {
    let Some((id, proof)) = last_in_store(proven, store) else {
        return "none of these was rehearsed from this machine: `runbook rehearse restore.etcdrb`\n"
            .to_owned();
    };
    let ago = age(Timestamp::now().as_second() - proof.at);
    let took = proof.estimate_ms.map(duration);
    let took = took.map_or_else(String::new, |took| {
        format!("; its rehearsed steps take {took}")
    });
    format!("last proven restore: {id}, {ago} ago{took}\n")
}

fn proof_of<'a>(backup: &Backup, proven: &'a ProvenRestores) -> Option<&'a ProvenRestore> {
    proven.get(backup.path.to_str()?)
}

fn to_json(listing: &Listing, proven: &ProvenRestores) -> serde_json::Value {
    let backups = listing.backups.iter().map(|b| {
        json!({
            "id": b.id, "file": b.path, "signer": b.signer, "manifest": b.manifest,
            "proven_restore": proof_of(b, proven),
        })
    });
    let unusable = listing.unusable.iter();
    let unusable = unusable.map(
        |b| json!({ "id": b.id, "reason": b.why, "archived": b.doubt == Some(Doubt::Archived) }),
    );
    json!({
        "backups": backups.collect::<Vec<_>>(),
        "unusable": unusable.collect::<Vec<_>>(),
        "of_other_clusters": listing.others.iter().map(|b| &b.id).collect::<Vec<_>>(),
    })
}

/// The backup that the command line names, and the newer ones that can't be used.
fn choose(backups: &Backups, text: &str) -> Result<Chosen, Failure> {
    let wanted = match Wanted::parse(text) {
        Ok(Some(wanted)) if wanted != Wanted::New => wanted,
        _ => {
            return Err(Failure::with_message(
                exit::USAGE,
                format!("`{}` isn't a backup", escape(text)),
                "use a name from `runbook backups`, `latest`, or a time such as `2026-12-17T10:00Z`"
                    .to_owned(),
            ));
        }
    };
    let chosen = backups.choose(&wanted, Timestamp::now())?;
    if let Some(why) = chosen.suspicion() {
        eprintln!("warning: {}", escape(&why));
    }
    Ok(chosen)
}

fn get(args: &GetArgs) -> CommandResult {
    if args.out.symlink_metadata().is_ok() {
        return Err(Failure::input(
            format!("`{}` already exists", args.out.display()),
            "remove it, or name another file with -o".to_owned(),
        ));
    }
    let (backups, _) = open(&args.cluster)?;
    let Chosen {
        backup, skipped, ..
    } = choose(&backups, &args.backup)?;
    for Unusable { id, why, .. } in &skipped {
        eprintln!("{id} is skipped: {}", escape(why));
    }
    if let Some(revision) = args.revision {
        return super::backup_cut::write(&backup, backups.keys(), revision, &args.out);
    }
    backup.save_as(&args.out, backups.keys())?;
    eprintln!("wrote {} to {}", backup.id, args.out.display());
    Ok(exit::OK)
}

fn verify(args: &VerifyArgs, environment: &Environment) -> CommandResult {
    let (backups, _) = open(&args.cluster)?;
    let (chosen, mut damaged) = if args.all {
        let listing = backups.list()?;
        (listing.backups, listing.unusable)
    } else {
        let Chosen {
            backup, skipped, ..
        } = choose(&backups, &args.backup)?;
        (vec![backup], skipped)
    };
    for backup in &chosen {
        match backup.verify_snapshot(backups.keys()) {
            Ok(()) => print(&format!(
                "{}: {}\n",
                backup.id,
                environment.stdout.good("valid")
            ))?,
            Err(BackupError::Unusable(unusable)) => damaged.push(unusable),
            Err(error) => return Err(error.into()),
        }
    }
    for Unusable { id, why, doubt } in &damaged {
        let verdict = if doubt.is_some() {
            "NOT VERIFIED"
        } else {
            "DAMAGED"
        };
        let verdict = environment.stdout.bad(verdict);
        print(&format!("{id}: {verdict}: {}\n", escape(why)))?;
    }
    Ok(if damaged.is_empty() {
        exit::OK
    } else {
        exit::BAD_INPUT
    })
}

fn forget(args: &ForgetArgs) -> CommandResult {
    let (backups, _) = open(&args.cluster)?;
    for id in &args.backups {
        backups.forget(id)?;
        print(&format!("forgot {id}\n"))?;
    }
    Ok(exit::OK)
}

fn prune(args: &PruneArgs) -> CommandResult {
    let (backups, settings) = open(&args.cluster)?;
    if let Some(vault) = settings.unknown.keep {
        let risk = "no backup is removed while the rule is unknown".to_owned();
        return Err(BackupError::UnreadSetting {
            setting: "backup_keep",
            risk,
            vault,
        }
        .into());
    }
    let Some(keep) = settings.keep else {
        return Err(Failure::input(
            "`backup_keep` isn't set, so all backups are kept",
            "set it in the inventory, such as `backup_keep=all 24h, hourly 2d, daily 14d, weekly 8w, monthly 12m`"
                .to_owned(),
        ));
    };
    let mut rules: KeepRules =
        keep.parse()
            .map_err(|error: runbook_backups::InvalidKeepRules| {
                Failure::input(
                    format!("`backup_keep`: {}", escape(&error.to_string())),
                    error.help().to_owned(),
                )
            })?;
    rules.discards_data = !args.overrides.is_empty();
    let pruned = backups.prune(&rules, Timestamp::now(), args.dry_run)?;
    let verb = if args.dry_run {
        "would remove"
    } else {
        "removed"
    };
    for backup in &pruned.removed {
        print(&format!("{verb} {}\n", backup.id))?;
    }
    for file in &pruned.leftovers {
        print(&format!("{verb} {}\n", escape(&file.display().to_string())))?;
    }
    for (id, why) in &pruned.spared {
        print(&format!(
            "kept {id}, although no rule keeps it: {why}\n  to remove it, add `--override {DISCARD_DATA} --reason TEXT`\n"
        ))?;
    }
    let freed = pruned.removed.iter().map(|backup| backup.stored.size).sum();
    print(&format!(
        "{} kept, {verb} {} ({})\n",
        pruned.kept.len(),
        pruned.removed.len(),
        bytes(freed)
    ))?;
    Ok(exit::OK)
}
