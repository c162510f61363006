//! `runbook keys list`.

use clap::Args;
use runbook_model::units::bytes;
use runbook_operations::context::Context;
use serde_json::json;

use super::source::SourceArgs;
use super::{Rows, SelectionArgs, name, version_json};
use crate::args::Format;
use crate::command::CommandResult;

#[derive(Args, Clone, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    keys: SelectionArgs,
    /// List the keys that were deleted since the last compaction instead
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    source: SourceArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

pub fn run(args: &ListArgs, context: &Context) -> CommandResult {
    args.source.read(context, |source, keyspace| {
        let header = match args.deleted {
            true => "   DELETED        SIZE  KEY\n",
            false => "  REVISION        SIZE  KEY\n",
        };
        let mut rows = Rows::new(args.format, header);
        let mut others = 0;
        for summary in keyspace.keys(&args.keys.selection()) {
            let summary = summary?;
            if summary.deleted_at.is_some() != args.deleted {
                others += 1;
                continue;
            }
            let key = &summary.key;
            let put = summary.last_put;
            let line = || {
                let revision = summary.deleted_at.or(put.map(|put| put.mod_revision));
                let size = put.map(|put| bytes(put.size.into())).unwrap_or_default();
                format!("{:>10}  {size:>10}  {}", revision.unwrap_or(0), name(key))
            };
            rows.add(line, || {
                let mut json = put.map_or_else(|| json!({"key": name(key)}), |put| version_json(key, &put));
                summary.deleted_at.inspect(|at| json["deleted_revision"] = json!(at));
                json
            })?;
        }
        if rows.finish()? == 0 {
            let source = &source.name;
            let keys = args.keys.describe();
            let last = keyspace.revision;
            let oldest = keyspace.history.oldest_revision();
            match (args.deleted, others) {
                (true, _) => eprintln!("{source} shows no deleted key{keys} between the revisions {oldest} and {last}"),
                (false, 0) => eprintln!("{source} has no key{keys} at revision {last}"),
                (false, _) => eprintln!("{source} has no key{keys} at revision {last}; --deleted lists the {others} that it had"),
            }
        }
        Ok(())
    })
}
