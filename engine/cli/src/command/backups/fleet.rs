//! `runbook backups --fleet`, and the same for `verify` and `prune`.

use jiff::Timestamp;
use runbook_model::units::{age, bytes};

use super::{
    BackupsArgs, BackupsCommand, ClusterArgs, PruneArgs, VerifyArgs, list, open, prune, verify,
};
use crate::args::{ConnectionArgs, Format, InventoryArgs};
use crate::capture;
use crate::command::CommandResult;
use crate::environment::Environment;
use crate::examination::ExaminedCluster;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{Fleet, FleetArgs, Outcomes};
use crate::rehearsals::{last_in_store, proven_restores};

/// Verifying needs a core, and room for a snapshot on this machine.
const VERIFY_PARALLEL: u16 = 10;

/// None if the command isn't for a fleet.
pub fn run(args: &BackupsArgs, environment: &Environment) -> Result<Option<u8>, Failure> {
    let code = match &args.command {
        None if args.fleet.is_used()? => list_all(args, environment)?,
        Some(BackupsCommand::Verify(args)) if args.fleet.is_used()? => {
            let mut fleet = args.fleet.clone();
            fleet.parallel.get_or_insert(VERIFY_PARALLEL);
            let outcomes = each(
                &fleet,
                &args.cluster,
                environment,
                |cluster, environment| {
                    with_last_line(verify(
                        &VerifyArgs {
                            cluster,
                            ..args.clone()
                        },
                        environment,
                    ))
                },
            );
            outcomes?.print_table(&["NOTE"], environment)?
        }
        Some(BackupsCommand::Prune(args)) if args.fleet.is_used()? => {
            let outcomes = each(&args.fleet, &args.cluster, environment, |cluster, _| {
                with_last_line(prune(&PruneArgs {
                    cluster,
                    ..args.clone()
                }))
            });
            outcomes?.print_table(&["NOTE"], environment)?
        }
        _ => return Ok(None),
    };
    Ok(Some(code))
}

fn each(
    fleet: &FleetArgs,
    given: &ClusterArgs,
    environment: &Environment,
    work: impl Fn(ClusterArgs, &Environment) -> Result<(u8, String), Failure> + Sync,
) -> Result<Outcomes, Failure> {
    let common = ExaminedCluster {
        inventory: InventoryArgs::new(given.inventory.clone(), &given.variables),
        connection: ConnectionArgs::default(),
        group: given.group.clone(),
    };
    let mut fleet = Fleet::read(fleet, &common, environment)?;
    // No host is contacted.
    fleet.workers.per_machine = usize::MAX;
    Ok(Outcomes(fleet.each(|cluster, environment| {
        let own = ClusterArgs {
            inventory: cluster.args.inventory.inventory.clone(),
            group: cluster.args.group.clone(),
            variables: given.variables.clone(),
        };
        work(own, environment)
    })))
}

/// These commands end with their result.
fn with_last_line(result: CommandResult) -> Result<(u8, String), Failure> {
    let printed = capture::current().map(|capture| capture.state().stdout.clone());
    let printed = printed.unwrap_or_default();
    let last = console::strip_ansi_codes(printed.lines().last().unwrap_or("there is no backup"));
    Ok((result?, last.into_owned()))
}

fn list_all(args: &BackupsArgs, environment: &Environment) -> CommandResult {
    let outcomes = each(
        &args.fleet,
        &args.cluster,
        environment,
        |cluster, environment| match args.format {
            Format::Json => Ok((
                list(
                    &BackupsArgs {
                        cluster,
                        ..args.clone()
                    },
                    environment,
                )?,
                String::new(),
            )),
            Format::Table => Ok((exit::OK, summary(&cluster, environment)?)),
        },
    )?;
    match args.format {
        Format::Json => outcomes.print_json("listing"),
        Format::Table => outcomes.print_table(
            &["BACKUPS", "NEWEST", "STORED", "REHEARSED", "NOTE"],
            environment,
        ),
    }
}

/// The cells of a cluster's row, separated by tabs.
fn summary(cluster: &ClusterArgs, environment: &Environment) -> Result<String, Failure> {
    let (backups, _) = open(cluster)?;
    let (listing, now) = (backups.list()?, Timestamp::now().as_second());
    let ago = |at: Option<i64>| at.map_or_else(|| "never".to_owned(), |at| age(now - at) + " ago");
    let latest = listing.backups.first().map(|backup| &backup.manifest);
    let proven = proven_restores(environment);
    let proof = last_in_store(&proven, backups.store().place());
    let note = match listing.unusable.len() {
        0 if latest.is_none() => "there is no backup".to_owned(),
        0 if latest
            .and_then(|latest| listing.fell_from(latest))
            .is_some() =>
        {
            "the newest is suspect: its revision is below that of an earlier one".to_owned()
        }
        0 => String::new(),
        count => format!("{count} can't be restored"),
    };
    let cells = [
        listing.backups.len().to_string(),
        ago(latest
            .and_then(|manifest| manifest.taken_at())
            .map(Timestamp::as_second)),
        bytes(
            listing
                .backups
                .iter()
                .map(|backup| backup.stored.size)
                .sum(),
        ),
        ago(proof.map(|(_, proof)| proof.at)),
        note,
    ];
    Ok(cells.join("\t"))
}
