//! `runbook snapshot salvage`.

use std::path::PathBuf;

use clap::Args;
use runbook_backups::BackupKeys;
use runbook_operations::cluster::salvage::{SalvageRequest, salvage};
use runbook_operations::context::{Context, exit};
use runbook_report::text::escape;
use runbook_snapshot::Salvage;
use serde_json::json;

use super::CommandResult;
use crate::args::Format;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
pub struct SalvageArgs {
    /// Corrupt database or snapshot, or a member's data directory; it is never changed
    #[arg(value_name = "FILE|DIR")]
    damaged: PathBuf,
    /// New snapshot to write
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// Older backup or other member's data that may have the lost records; repeatable
    #[arg(long, value_name = "FILE|DIR")]
    with: Vec<PathBuf>,
    /// File with the private key for an encrypted snapshot
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Turn authentication off in the new snapshot, for when the user `root` is lost
    #[arg(long)]
    disable_auth: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

pub fn run(args: &SalvageArgs, context: &Context) -> CommandResult {
    let keys = BackupKeys {
        identity: args.identity.clone(),
        ask_passphrase: context.passphrases(),
        ..BackupKeys::default()
    };
    let request = SalvageRequest {
        damaged: &args.damaged,
        others: &args.with,
        output: &args.output,
        keys,
        disables_auth: args.disable_auth,
    };
    let (report, warnings) = salvage(&request, context)?;
    match args.format {
        Format::Json => {
            let mut value = json!(report);
            value["complete"] = json!(report.is_complete());
            value["losses"] = json!(report.losses());
            value["warnings"] = json!(warnings);
            print_json(&value)?;
        }
        Format::Table => print(&human(args, &report, warnings))?,
    }
    if report.is_complete() { Ok(exit::OK) } else { Ok(exit::BAD_INPUT) }
}

fn human(args: &SalvageArgs, report: &Salvage, warnings: Vec<String>) -> String {
    let style = stdout_style();
    let verdict = if report.is_complete() {
        style.good("complete")
    } else {
        style.warn("NOT proven complete")
    };
    let mut rows = vec![("revision", report.revision.to_string()), ("saved", report.saved())];
    if report.from_other_copies > 0 {
        rows.push((
            "filled in",
            format!("records from other copies: {}", report.from_other_copies),
        ));
    }
    rows.extend(report.losses().into_iter().map(|loss| ("loses", loss)));
    rows.extend(warnings.into_iter().map(|text| ("warning", text)));
    let mut out = format!("{}: {verdict}\n", escape(&args.output.display().to_string()));
    for (name, value) in rows {
        out += &format!("  {name:<11}{}\n", escape(&value));
    }
    out
}
