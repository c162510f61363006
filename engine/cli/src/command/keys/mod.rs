//! `runbook keys`: one file for each subcommand. `source` opens what they read, and `value` decides
//! how a value is shown.

mod diff;
mod export;
mod get;
mod list;
mod log;
mod source;
mod top;
mod value;

use clap::{Args, Subcommand};
use runbook_keys::Selection;
use runbook_kubernetes::to_json;
use runbook_model::keys::KeyName;
use runbook_operations::context::{Context, Failure};
use runbook_snapshot::KeyVersion;
use serde_json::{Value, json};

use super::CommandResult;
use crate::args::Format;
use crate::ui::output::print;

#[derive(Clone, Debug, Subcommand)]
pub enum KeysCommand {
    /// List keys
    #[command(
        after_help = "Examples:\n  runbook keys list /registry/secrets/ -i prod.inv\n  runbook keys list --deleted --from live -i prod.inv"
    )]
    List(list::ListArgs),
    /// Print the value of a key; Kubernetes' objects as `kubectl` does
    #[command(
        after_help = "Examples:\n  runbook keys get /registry/deployments/shop/web --from backup.db\n  runbook keys get /app/logo --revision 48210 --format raw -i prod.inv > logo.png"
    )]
    Get(get::GetArgs),
    /// List the versions and deletions of a key
    #[command(
        after_help = "Examples:\n  runbook keys log /app/config --from live -i prod.inv\n  runbook keys log /app/ --prefix --from backup.db"
    )]
    Log(log::LogArgs),
    /// Compare the keys of two backups, revisions or clusters
    #[command(
        after_help = "Examples:\n  runbook keys diff --namespace shop -i prod.inv    # since the last backup\n  runbook keys diff /app/ --from a.db --to b.db --values"
    )]
    Diff(diff::DiffArgs),
    /// Show which keys take up the space, or are written most
    #[command(
        after_help = "Examples:\n  runbook keys top --from backup.db\n  runbook keys top /registry/leases/ --by key --sort writes -i prod.inv"
    )]
    Top(top::TopArgs),
    /// Write a namespace of Kubernetes as manifests for `kubectl create`
    #[command(
        after_help = "Examples:\n  runbook keys export --namespace shop --before-deletion --from live -i prod.inv -o shop\n  runbook keys export --namespace shop --from backup.db -o shop"
    )]
    Export(export::ExportArgs),
}

pub fn run(command: &KeysCommand, context: &Context) -> CommandResult {
    match command {
        KeysCommand::List(args) => list::run(args, context),
        KeysCommand::Get(args) => get::run(args, context),
        KeysCommand::Log(args) => log::run(args, context),
        KeysCommand::Diff(args) => diff::run(args, context),
        KeysCommand::Top(args) => top::run(args, context),
        KeysCommand::Export(args) => export::run(args, context),
    }
}

#[derive(Args, Clone, Debug)]
struct SelectionArgs {
    /// Only keys that start with this; write any byte as `\xNN`
    prefix: Option<KeyName>,
    /// Only this namespace of Kubernetes, and the objects in it
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
}

impl SelectionArgs {
    fn selection(&self) -> Selection {
        Selection {
            prefix: self.prefix.clone().unwrap_or_default().0,
            namespace: self.namespace.clone(),
        }
    }

    /// Completes "no key ...".
    fn describe(&self) -> String {
        let prefix = self.prefix.iter().map(|prefix| format!(" under `{prefix}`"));
        let namespace = self.namespace.iter();
        let namespace =
            namespace.map(|name| format!(" in the namespace `{}`", name.escape_debug()));
        prefix.chain(namespace).collect()
    }
}

fn name(key: &[u8]) -> String {
    KeyName(key.to_vec()).to_string()
}

/// With the names that `etcdctl` uses.
fn version_json(key: &[u8], version: &KeyVersion) -> Value {
    json!({
        "key": name(key),
        "create_revision": version.create_revision,
        "mod_revision": version.mod_revision,
        "version": version.version,
        "lease": (version.lease != 0).then(|| format!("{:x}", version.lease)),
        "size": version.size,
    })
}

/// Prints a table or a JSON array row by row, because there may be millions.
struct Rows {
    format: Format,
    header: &'static str,
    count: u64,
    pending: String,
}

impl Rows {
    fn new(format: Format, header: &'static str) -> Self {
        let count = 0;
        let pending = String::new();
        Self { format, header, count, pending }
    }

    fn add(
        &mut self,
        line: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> Result<(), Failure> {
        let (before, row) = match (self.format, self.count) {
            (Format::Table, 0) => (self.header, line() + "\n"),
            (Format::Table, _) => ("", line() + "\n"),
            (Format::Json, 0) => ("[\n  ", to_json(&json(), false)),
            (Format::Json, _) => (",\n  ", to_json(&json(), false)),
        };
        self.pending.extend([before, &row]);
        self.count += 1;
        if self.pending.len() > 64 << 10 {
            print(&std::mem::take(&mut self.pending))?;
        }
        Ok(())
    }

    /// Returns the number of rows.
    fn finish(self) -> Result<u64, Failure> {
        let end = match (self.format, self.count) {
            (Format::Table, _) => "",
            (Format::Json, 0) => "[]\n",
            (Format::Json, _) => "\n]\n",
        };
        print(&(self.pending + end)).map(|()| self.count)
    }
}
