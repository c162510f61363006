//! `runbook keys log`.

use clap::Args;
use runbook_model::keys::KeyName;
use runbook_model::units::bytes;
use runbook_operations::context::{Context, Failure};
use runbook_snapshot::KeyEvent;
use serde_json::json;

use super::source::SourceArgs;
use super::{Rows, name, version_json};
use crate::args::Format;
use crate::command::CommandResult;

#[derive(Args, Clone, Debug)]
pub struct LogArgs {
    /// The whole key, as `runbook keys list` prints it
    key: KeyName,
    /// All keys that start with KEY
    #[arg(long)]
    prefix: bool,
    #[command(flatten)]
    source: SourceArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

pub fn run(args: &LogArgs, context: &Context) -> CommandResult {
    args.source.read(context, |source, keyspace| {
        let mut rows = Rows::new(args.format, "  REVISION  EVENT          SIZE  KEY\n");
        let wanted = &args.key.0;
        let mut printed = Ok(());
        let mut has_longer = false;
        keyspace.history.for_each(keyspace.revision, |event| {
            let has_prefix = event.key.starts_with(wanted);
            has_longer |= has_prefix;
            if has_prefix && (args.prefix || event.key == wanted) && printed.is_ok() {
                printed = add(&mut rows, &event);
            }
        })?;
        printed?;
        let oldest = keyspace.history.oldest_revision();
        let last = keyspace.revision;
        if rows.finish()? == 0 {
            let tip =
                if has_longer { "; add --prefix for the keys that start with it" } else { "" };
            eprintln!(
                "{} has no trace of `{}` between the revisions {oldest} and {last}{tip}",
                source.name, args.key
            );
        } else if oldest > 1 {
            eprintln!("the history before revision {oldest} was compacted");
        }
        Ok(())
    })
}

fn add(rows: &mut Rows, event: &KeyEvent<'_>) -> Result<(), Failure> {
    let KeyEvent { key, revision, put, .. } = *event;
    let what = match put {
        Some(put) if put.version == 1 => "created",
        Some(_) => "changed",
        None => "deleted",
    };
    let line = || {
        let size = put.map(|put| bytes(put.size.into())).unwrap_or_default();
        format!("{revision:>10}  {what}  {size:>10}  {}", name(key))
    };
    rows.add(line, || {
        let deletion = || json!({"key": name(key), "mod_revision": revision});
        let mut json = put.map_or_else(deletion, |put| version_json(key, &put));
        json["event"] = what.into();
        json
    })
}
