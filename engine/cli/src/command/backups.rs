//! `runbook backups`.

mod fleet;
mod timelines;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use jiff::Timestamp;
use runbook_backups::{Backup, Chosen, Doubt, Listing, Manifest, Pruned, Unusable};
use runbook_model::advice::command::REHEARSE;
use runbook_model::data::DISCARD_DATA;
use runbook_model::key_coverage::Gap;
use runbook_model::kubernetes_keys::where_keys_belong;
use runbook_model::units::{age, bytes, duration};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::stored_backups::{
    BackupUse, PruneOptions, StoredBackups, choose, list_backups, open_for_reading, prune_backups,
    verify_backups,
};
use runbook_operations::inputs::backups::of_cluster;
use runbook_operations::inputs::rehearsals::{ProvenRestore, ProvenRestores, last_in_store};
use runbook_operations::inputs::request::{ClusterRequest, InventoryRequest};
use runbook_report::style::Style;
use runbook_report::text::{escape, wrap};
use serde_json::json;

use super::CommandResult;
use crate::args::fleet::FleetArgs;
use crate::args::{Format, VariableArgs};
use crate::ui::output::{print, print_json, stdout_style};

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
    pub list: ListArgs,
}

/// The cluster whose backups are meant.
#[derive(Args, Clone, Debug)]
pub struct StoreArgs {
    /// Inventory file (INI or YAML), directory, or script; repeat to merge several
    #[arg(short, long, value_name = "INV", env = "RUNBOOK_INVENTORY", value_delimiter = '\u{1f}')]
    pub inventory: Vec<String>,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
    #[command(flatten)]
    pub variables: VariableArgs,
}

impl StoreArgs {
    pub(super) fn request(&self) -> ClusterRequest {
        ClusterRequest::offline(
            InventoryRequest::new(self.inventory.clone(), &self.variables.options()),
            &self.group,
        )
    }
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
    pub cluster: StoreArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
    /// Say why each backup is or isn't this cluster's
    #[arg(short, long, conflicts_with_all = ["fleet", "fleet_groups"])]
    pub verbose: bool,
}

#[derive(Args, Clone, Debug)]
pub struct ForgetArgs {
    /// Names from `runbook backups`
    #[arg(required = true, value_name = "BACKUP")]
    pub backups: Vec<String>,
    #[command(flatten)]
    pub cluster: StoreArgs,
}

#[derive(Args, Clone, Debug)]
pub struct GetArgs {
    /// Name from `runbook backups`, `latest`, or a time for the last one until then
    pub backup: String,
    #[command(flatten)]
    pub cluster: StoreArgs,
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
    pub cluster: StoreArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Verify all backups
    #[arg(long)]
    pub all: bool,
}

impl VerifyArgs {
    /// None for all backups.
    fn name(&self) -> Option<&str> {
        (!self.all).then_some(&self.backup)
    }
}

#[derive(Args, Clone, Debug)]
pub struct PruneArgs {
    #[command(flatten)]
    pub cluster: StoreArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Show what would be removed, without removing it
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Remove all backups of this timeline instead; repeatable
    #[arg(long = "timeline", value_name = "ID", conflicts_with_all = ["fleet", "fleet_groups"])]
    pub timelines: Vec<String>,
    /// Also remove backups with writes that the later ones lack; requires --reason
    #[arg(long = "override", value_name = "NAME", requires = "reason", value_parser = [DISCARD_DATA])]
    pub overrides: Vec<String>,
    /// Reason for the override
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
}

impl PruneArgs {
    fn options(&self) -> PruneOptions<'_> {
        PruneOptions {
            timelines: &self.timelines,
            is_dry_run: self.dry_run,
            discards_data: !self.overrides.is_empty(),
        }
    }

    const fn verb(&self) -> &'static str {
        if self.dry_run { "would remove" } else { "removed" }
    }
}

pub fn run(args: &BackupsArgs, context: &Context) -> CommandResult {
    match &args.command {
        None => list(&args.list, context),
        Some(BackupsCommand::List(args)) => list(args, context),
        Some(BackupsCommand::Get(args)) => get(args, context),
        Some(BackupsCommand::Verify(args)) => verify(args, context),
        Some(BackupsCommand::Prune(args)) => prune(args, context),
        Some(BackupsCommand::Forget(args)) => forget(args, context),
    }
}

fn list(args: &ListArgs, context: &Context) -> CommandResult {
    if args.fleet.is_used()? {
        return fleet::list(args, context);
    }
    let StoredBackups { store, listing, proven } = list_backups(&args.cluster.request(), context)?;
    if args.verbose {
        listing.explain().for_each(|line| eprintln!("{}", escape(&line)));
    }
    if args.format == Format::Json {
        print_json(&to_json(&listing, &proven))?;
        return Ok(exit::OK);
    }
    if listing.backups.is_empty() && !listing.others.is_empty() {
        eprintln!("nothing shows which backups in `{}` are this cluster's", store.display());
    } else if listing.backups.is_empty() {
        eprintln!("there is no backup in `{}`", store.display());
    } else {
        print(&table(&listing.backups))?;
        let proof = last_proof(&store, &proven, &args.cluster.request().flags(context));
        print(&wrap(&proof, stdout_style().width, "  "))?;
    }
    if let Some(latest) = listing.backups.first()
        && let Some(earlier) = listing.fell_from(&latest.manifest)
    {
        print_sentence(&format!("{} is suspect: it lacks writes of {}", latest.id, earlier.id))?;
    }
    for Unusable { id, why, .. } in &listing.unusable {
        print_sentence(&format!("{id} can't be restored: {}", escape(why)))?;
    }
    for Backup { id, manifest, .. } in &listing.others {
        let whose = if listing.backups.is_empty() {
            format!("from {}", manifest.hosts.join(", "))
        } else {
            manifest.as_other_cluster()
        };
        print_sentence(&format!("{id} is {}", escape(&whose)))?;
    }
    print(&timelines::table(&listing))?;
    Ok(exit::OK)
}

fn table(backups: &[Backup]) -> String {
    let now = Timestamp::now().as_second();
    let has_signers = backups.iter().any(|backup| backup.signer.is_some());
    let mut header =
        vec!["BACKUP", "AGE", "SIZE", "STORED", "ENCRYPTED", "ETCD", "MEMBER", "REVISIONS"];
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
            if backup.stored.recipients.is_empty() { "no".to_owned() } else { "yes".to_owned() },
            escape(&manifest.version),
            escape(&manifest.member),
            revisions(manifest),
        ];
        row.extend(backup.signer.as_deref().map(escape));
        row
    });
    let rows = std::iter::once(header).chain(rows).collect();
    fitted_table(rows, &["MEMBER", "SIZE", "ETCD", "STORED"])
}

/// A terminal that is too narrow doesn't get the `optional` columns. A script gets every column.
fn fitted_table(mut rows: Vec<Vec<String>>, optional: &[&str]) -> String {
    if !std::io::stdout().is_terminal() {
        return runbook_text::table::text(&rows);
    }
    let width = stdout_style().width;
    runbook_text::table::fit(&mut rows, optional, width);
    runbook_text::table::wrapped_lines(&rows, width).join("\n") + "\n"
}

/// A script gets the sentence on one line.
fn print_sentence(text: &str) -> Result<(), Failure> {
    if std::io::stdout().is_terminal() {
        print(&(wrap(text, stdout_style().width, "  ") + "\n"))
    } else {
        print(&format!("{text}\n"))
    }
}

/// The manifests of some earlier releases don't say where the history begins.
fn revisions(manifest: &Manifest) -> String {
    let last = manifest.last_revision();
    match manifest.oldest_revision() {
        Some(oldest) => format!("{oldest}-{last}"),
        None => format!("?-{last}"),
    }
}

fn last_proof(store: &Path, proven: &ProvenRestores, flags: &str) -> String {
    let Some((id, proof)) = last_in_store(proven, store) else {
        return format!(
            "none of these was rehearsed from this control node: `{}`\n",
            REHEARSE.on(flags).operand("restore.etcdrb")
        );
    };
    let ago = age(Timestamp::now().as_second() - proof.at);
    let took = proof.estimate_ms.map(duration);
    let took = took.map_or_else(String::new, |took| format!("; its rehearsed steps take {took}"));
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
            "oldest_revision": b.manifest.oldest_revision(),
        })
    });
    let unusable = listing.unusable.iter();
    let unusable = unusable.map(
        |b| json!({ "id": b.id, "reason": b.why, "archived": b.doubt == Some(Doubt::Archived) }),
    );
    json!({
        "backups": backups.collect::<Vec<_>>(),
        "unusable": unusable.collect::<Vec<_>>(),
        "timelines": timelines::to_json(listing),
        "of_other_clusters": listing.others.iter().map(|b| &b.id).collect::<Vec<_>>(),
    })
}

fn get(args: &GetArgs, context: &Context) -> CommandResult {
    if args.out.symlink_metadata().is_ok() {
        return Err(Failure::input(
            format!("`{}` already exists", args.out.display()),
            "remove it, or name another file with -o".to_owned(),
        ));
    }
    let backups = open_for_reading(&args.cluster.request(), context)?;
    let Chosen { backup, skipped, .. } =
        choose(&backups, &args.backup, args.revision, BackupUse::Restoring, context)?;
    for Unusable { id, why, .. } in &skipped {
        eprintln!("{id} is skipped: {}", escape(why));
    }
    let token = PathBuf::from(format!("{}.token", args.out.display()));
    // The snapshot may be useful without its secrets, but a script has to learn that they're missing.
    let mut code = exit::OK;
    let mut report = |error: &dyn std::error::Error| {
        eprintln!("error: {}", escape(&error.to_string()));
        code = exit::BAD_INPUT;
    };
    match backup.save_token(&token, backups.keys()) {
        Ok(true) => eprintln!("wrote the server's token to {}", token.display()),
        Ok(false) => {}
        Err(error) => report(&error),
    }
    let keys_dir = format!("{}.keys", args.out.display());
    match backup.save_kubernetes_keys(keys_dir.as_ref(), backups.keys()) {
        Ok(names) => {
            if let Some(advice) = where_keys_belong(&keys_dir, &names) {
                eprintln!("wrote private keys to {keys_dir}: {}", escape(&advice));
            }
        }
        Err(error) => report(&error),
    }
    if let Some(revision) = args.revision {
        let written = super::backup_cut::write(&backup, backups.keys(), revision, &args.out)?;
        return Ok(code.max(written));
    }
    backup.save_as(&args.out, backups.keys())?;
    eprintln!("wrote {} to {}", backup.id, args.out.display());
    Ok(code)
}

fn verify(args: &VerifyArgs, context: &Context) -> CommandResult {
    if args.fleet.is_used()? {
        return fleet::verify(args, context);
    }
    let style = stdout_style();
    let mut on_valid =
        |backup: &Backup, gaps: &[Gap]| print(&(valid_lines(backup, gaps, style) + "\n"));
    let damaged = verify_backups(&args.cluster.request(), args.name(), &mut on_valid, context)?;
    for backup in &damaged {
        print(&(damaged_line(backup, style) + "\n"))?;
    }
    Ok(if damaged.is_empty() { exit::OK } else { exit::BAD_INPUT })
}

fn valid_lines(backup: &Backup, gaps: &[Gap], style: Style) -> String {
    let mut lines = vec![format!("{}: {}", backup.id, style.good("valid"))];
    lines.extend(
        gaps.iter()
            .map(|gap| format!("  {} {}", style.warn("warning:"), escape(&gap.describe("it")))),
    );
    lines.join("\n")
}

fn damaged_line(backup: &Unusable, style: Style) -> String {
    let verdict = match backup.doubt {
        Some(_) => "NOT VERIFIED",
        None => "DAMAGED",
    };
    format!("{}: {}: {}", backup.id, style.bad(verdict), escape(&backup.why))
}

fn forget(args: &ForgetArgs, context: &Context) -> CommandResult {
    let (backups, _) = of_cluster(&args.cluster.request(), context)?;
    for id in &args.backups {
        backups.forget(id)?;
        print(&format!("forgot {id}\n"))?;
    }
    Ok(exit::OK)
}

fn prune(args: &PruneArgs, context: &Context) -> CommandResult {
    if args.fleet.is_used()? {
        return fleet::prune(args, context);
    }
    let pruned = prune_backups(&args.cluster.request(), args.options(), context)?;
    let verb = args.verb();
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
    for backup in &pruned.unusable {
        let id = escape(&backup.id);
        let why = escape(&backup.why);
        print(&format!("kept {id}, which can't be used: {why}\n"))?;
    }
    for (id, hosts) in &pruned.untouched {
        let id = escape(id);
        let hosts = escape(&hosts.join(", "));
        print(&format!(
            "kept timeline {id}, which is of other machines ({hosts})\n  to remove it, add `--timeline {id}`\n"
        ))?;
    }
    print(&(pruned_total(&pruned, verb) + "\n"))?;
    Ok(exit::OK)
}

fn pruned_total(pruned: &Pruned, verb: &str) -> String {
    let freed = pruned.removed.iter().map(|backup| backup.stored.size).sum();
    format!("{} kept, {verb} {} ({})", pruned.kept.len(), pruned.removed.len(), bytes(freed))
}
