//! `runbook backups --fleet`, and the same for `verify` and `prune`.

use jiff::Timestamp;
use runbook_backups::Backup;
use runbook_model::key_coverage::Gap;
use runbook_model::units::{age, bytes};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::fleet::clusters::Fleet;
use runbook_operations::fleet::selection::FleetSelection;
use runbook_operations::health::stored_backups::{
    StoredBackups, list_backups, prune_backups, verify_backups,
};
use runbook_operations::inputs::rehearsals::last_in_store;
use runbook_operations::inputs::request::ClusterRequest;
use runbook_report::style::Style;

use super::{
    ListArgs, PruneArgs, StoreArgs, VerifyArgs, damaged_line, pruned_total, to_json, valid_lines,
};
use crate::args::Format;
use crate::command::CommandResult;
use crate::ui::outcomes::{ClusterRow, Outcomes};
use crate::ui::output::stdout_style;

/// Verifying needs a core, and room for a snapshot on this machine.
const VERIFY_PARALLEL: u16 = 10;

pub fn list(args: &ListArgs, context: &Context) -> CommandResult {
    let outcomes = each(&args.fleet.selection(), &args.cluster, context, |cluster, context| {
        let stored = list_backups(cluster, context)?;
        Ok(match args.format {
            Format::Json => ClusterRow {
                json: to_json(&stored.listing, &stored.proven),
                ..ClusterRow::default()
            },
            Format::Table => summary(&stored),
        })
    })?;
    match args.format {
        Format::Json => outcomes.print_json("listing"),
        Format::Table => outcomes.print_table(&["BACKUPS", "NEWEST", "STORED", "REHEARSED"]),
    }
}

pub fn verify(args: &VerifyArgs, context: &Context) -> CommandResult {
    let mut selection = args.fleet.selection();
    selection.parallel.get_or_insert(VERIFY_PARALLEL);
    let style = Style { color: false, ..stdout_style() };
    let outcomes = each(&selection, &args.cluster, context, |cluster, context| {
        let mut verdicts = Vec::new();
        let mut on_valid = |backup: &Backup, gaps: &[Gap]| {
            verdicts.push(valid_lines(backup, gaps, style));
            Ok(())
        };
        let damaged = verify_backups(cluster, args.name(), &mut on_valid, context)?;
        verdicts.extend(damaged.iter().map(|backup| damaged_line(backup, style)));
        let code = if damaged.is_empty() { exit::OK } else { exit::BAD_INPUT };
        Ok(ClusterRow {
            details: verdicts.join("\n") + "\n",
            ..ClusterRow::new(code, verdicts.last().map_or("there is no backup", String::as_str))
        })
    })?;
    outcomes.print_table(&[])
}

pub fn prune(args: &PruneArgs, context: &Context) -> CommandResult {
    let outcomes = each(&args.fleet.selection(), &args.cluster, context, |cluster, context| {
        let pruned = prune_backups(cluster, args.options(), context)?;
        Ok(ClusterRow::new(exit::OK, pruned_total(&pruned, args.verb())))
    })?;
    outcomes.print_table(&[])
}

fn each(
    selection: &FleetSelection,
    given: &StoreArgs,
    context: &Context,
    work: impl Fn(&ClusterRequest, &Context) -> Result<ClusterRow, Failure> + Sync,
) -> Result<Outcomes, Failure> {
    let mut fleet = Fleet::read(selection, &given.request(), context)?;
    // No host is contacted.
    fleet.workers.per_machine = usize::MAX;
    Ok(Outcomes::new(fleet.each(|cluster, context| work(&cluster.request, context)), |row| row))
}

fn summary(stored: &StoredBackups) -> ClusterRow {
    let listing = &stored.listing;
    let now = Timestamp::now().as_second();
    let ago = |at: Option<i64>| at.map_or_else(|| "never".to_owned(), |at| age(now - at) + " ago");
    let latest = listing.backups.first().map(|backup| &backup.manifest);
    let proof = last_in_store(&stored.proven, &stored.store);
    let note = match listing.unusable.len() {
        0 if latest.is_none() => "there is no backup".to_owned(),
        0 if latest.and_then(|latest| listing.fell_from(latest)).is_some() => {
            "the newest is suspect: it lacks writes of an earlier one".to_owned()
        }
        0 => String::new(),
        count => format!("{count} can't be restored"),
    };
    let cells = vec![
        listing.backups.len().to_string(),
        ago(latest.and_then(|manifest| manifest.taken_at()).map(Timestamp::as_second)),
        bytes(listing.backups.iter().map(|backup| backup.stored.size).sum()),
        ago(proof.map(|(_, proof)| proof.at)),
    ];
    ClusterRow { cells, ..ClusterRow::new(exit::OK, note) }
}
