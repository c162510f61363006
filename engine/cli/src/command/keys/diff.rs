//! `runbook keys diff`.

use clap::Args;
use runbook_keys::{Difference, Keyspace, differences};
use runbook_model::backup_name::Wanted;
use runbook_model::keys::LIVE;
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_operations::context::{Context, Failure, exit};
use runbook_report::text::indent;
use runbook_snapshot::KeyVersion;
use runbook_text::diff::LineDiff;
use serde_json::json;

use super::source::SourceArgs;
use super::value::{Shown, ValueArgs};
use super::{Rows, SelectionArgs, name, version_json};
use crate::args::Format;
use crate::command::CommandResult;

#[derive(Args, Clone, Debug)]
pub struct DiffArgs {
    #[command(flatten)]
    keys: SelectionArgs,
    /// What to compare --from with
    #[arg(long, value_name = "SOURCE", default_value = LIVE)]
    to: String,
    /// Read --to as it was at this revision
    #[arg(long, value_name = "N")]
    to_revision: Option<i64>,
    #[command(flatten)]
    source: SourceArgs,
    /// Also show how the values differ
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    shown: ValueArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

pub fn run(args: &DiffArgs, context: &Context) -> CommandResult {
    let from = args.source.open(&args.source.from, args.source.revision, context)?;
    let before = from.at(args.source.revision)?;
    // With `latest`, each side's revision chooses its own backup.
    let is_chosen_again = *SnapshotName::from(args.to.as_str()).location()
        == Location::Store(Wanted::Latest)
        && match args.to_revision {
            Some(revision) => from.history.find_revision(Some(revision)).is_err(),
            None => args.source.revision.is_some(),
        };
    let is_other = args.to != args.source.from || is_chosen_again;
    let other = is_other.then(|| args.source.open(&args.to, args.to_revision, context));
    let other = other.transpose()?;
    let to = other.as_ref().unwrap_or(&from);
    let mut sides = [before, to.at(args.to_revision)?];
    // If only one side could decrypt, equal values would differ.
    if let Some(decoder) =
        sides.iter().map(|side| side.decoder).find(|own| own.encryption.is_some())
    {
        for side in sides.iter_mut().filter(|side| side.decoder.encryption.is_none()) {
            side.decoder = decoder;
        }
    }
    let [removed, changed, added] = from.checking(|| match &other {
        Some(other) => other.checking(|| print_all(args, sides)),
        None => print_all(args, sides),
    })?;
    eprintln!(
        "{removed} removed, {changed} changed, {added} added{}, from {} at revision {} to {} at revision {}",
        args.keys.describe(),
        from.name,
        sides[0].revision,
        to.name,
        sides[1].revision
    );
    Ok(exit::worst([from.exit_code(), to.exit_code()]))
}

/// Returns how many keys were removed, changed and added.
fn print_all(args: &DiffArgs, sides: [Keyspace<'_>; 2]) -> Result<[u64; 3], Failure> {
    let mut rows = Rows::new(args.format, "");
    let mut counts = [0; 3];
    differences(sides, &args.keys.selection(), |found| {
        let Difference { key, before, after } = &found;
        let (index, sign, what) = match (before, after) {
            (_, None) => (0, '-', "removed"),
            (Some(_), Some(_)) => (1, '~', "changed"),
            (None, Some(_)) => (2, '+', "added"),
        };
        counts[index] += 1;
        let show = |side: usize, version: &Option<KeyVersion>| {
            let version = version.as_ref().filter(|_| args.values);
            version.map(|version| args.shown.show(sides[side], key, version)).transpose()
        };
        let old = show(0, before)?;
        let new = show(1, after)?;
        let line = || match args.values {
            true => format!("{sign} {}\n{}", name(key), changed_lines(old.as_ref(), new.as_ref())),
            false => format!("{sign} {}", name(key)),
        };
        let side = |version: &Option<KeyVersion>, shown: &Option<Shown>| {
            let mut json = version_json(key, version.as_ref()?);
            shown.iter().for_each(|shown| shown.add_to(&mut json));
            Some(json)
        };
        rows.add(line, || {
            json!({"key": name(key), "change": what, "from": side(before, &old), "to": side(after, &new)})
        })
    })?;
    rows.finish().map(|_| counts)
}

fn changed_lines(old: Option<&Shown>, new: Option<&Shown>) -> String {
    let [old, new] = [old, new].map(|shown| shown.map(Shown::text).unwrap_or_default());
    let lines = match old == new {
        true => old,
        false => LineDiff::new(&old, &new).hunks(),
    };
    indent(&lines, "    ")
}
