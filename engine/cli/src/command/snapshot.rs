//! `runbook snapshot`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use runbook_backups::{BackupError, BackupKeys, PlainSnapshot};
use runbook_model::units::bytes;
use runbook_operations::context::{Context, Failure, exit};
use runbook_report::text::{escape, escape_lines};
use runbook_snapshot::{
    Allow, InspectOptions, LocatedDamage, SnapshotReport, SnapshotVerdict, VerifyError, inspect,
    parse_sha256, to_json,
};
use serde_json::json;

use super::CommandResult;
use super::salvage::{self, SalvageArgs};
use crate::args::Format;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Show the contents of a snapshot
    Inspect(SnapshotArgs),
    /// Verify a snapshot; exits with 0 if it's valid, 10 if not
    Verify(SnapshotArgs),
    /// Make a snapshot of what a corrupt database or snapshot still has
    Salvage(SalvageArgs),
}

#[derive(Args, Clone, Debug)]
pub struct SnapshotArgs {
    /// Snapshot file or URL, or a directory or archive with one
    pub file: PathBuf,
    /// File with the private key for an encrypted snapshot
    #[arg(long, value_name = "FILE")]
    pub identity: Option<PathBuf>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
    /// Expected SHA-256 of the uncompressed file
    #[arg(long, value_name = "HEX")]
    pub sha256: Option<String>,
    /// Accept a file without a trailing hash, such as a copied database file
    #[arg(long)]
    pub allow_missing_hash: bool,
}

impl SnapshotArgs {
    fn open(&self, context: &Context) -> Result<PlainSnapshot, BackupError> {
        let keys = BackupKeys {
            identity: self.identity.clone(),
            ask_passphrase: context.passphrases(),
            ..BackupKeys::default()
        };
        PlainSnapshot::open(&self.file, &keys)
    }
}

pub fn run(command: &SnapshotCommand, context: &Context) -> CommandResult {
    match command {
        SnapshotCommand::Inspect(args) => run_inspect(args, context),
        SnapshotCommand::Verify(args) => run_verify(args, context),
        SnapshotCommand::Salvage(args) => salvage::run(args, context),
    }
}

/// Also works for files that can't be restored.
fn run_inspect(args: &SnapshotArgs, context: &Context) -> CommandResult {
    let plain = args.open(context)?;
    let report = inspect(plain.path(), &InspectOptions::default())
        .map_err(|error| Failure::input(&error, error.help().to_owned()))?;
    match args.format {
        Format::Json => print_json(&to_json(&report))?,
        Format::Table => print(&human(&plain, &report))?,
    }
    Ok(exit::OK)
}

fn run_verify(args: &SnapshotArgs, context: &Context) -> CommandResult {
    let expected = args.sha256.as_deref().map(parse_sha256).transpose().map_err(|error| {
        Failure::input(error, "use the 64 hex digits that `sha256sum` prints".to_owned())
    })?;
    let allow = Allow { missing_hash: args.allow_missing_hash };
    let plain = match (args.open(context), args.format) {
        (Err(BackupError::Search(error)), Format::Json) => {
            print_json(&json!({ "verdict": "unreadable", "reason": error.to_string() }))?;
            return Ok(exit::BAD_INPUT);
        }
        (opened, _) => opened?,
    };
    match runbook_backups::verify_snapshot(plain.path(), expected.as_ref(), allow) {
        Ok(verified) => {
            match args.format {
                Format::Json => print_json(&to_json(verified.report()))?,
                Format::Table => print(&human(&plain, verified.report()))?,
            }
            Ok(exit::OK)
        }
        Err(refused) => {
            match (args.format, refused.report()) {
                (Format::Json, Some(report)) => {
                    print_json(&refused_json(report, refused.reasons()))?
                }
                (Format::Json, None) => {
                    print_json(&json!({ "verdict": "unreadable", "reason": refused.to_string() }))?
                }
                (Format::Table, _) => {
                    plain.check_format()?;
                    return Err(refusal(args, &plain, &refused));
                }
            }
            Ok(exit::BAD_INPUT)
        }
    }
}

fn refusal(args: &SnapshotArgs, plain: &PlainSnapshot, refused: &VerifyError) -> Failure {
    let file = plain.origin().display();
    let text = match refused.reasons() {
        // The error of a file that can't be read names the file.
        [] => refused.to_string(),
        [reason] => format!("`{file}` is refused: {reason}"),
        reasons => {
            let lines: String = reasons.iter().map(|r| format!("\n- {r}")).collect();
            format!("`{file}` is refused:{lines}")
        }
    };
    let mut help = refused.help().to_owned();
    let verdict = refused.report().map(|report| &report.verdict);
    if matches!(verdict, Some(SnapshotVerdict::NoTrailingHash { .. })) && !args.allow_missing_hash {
        help += " (--allow-missing-hash)";
    }
    Failure::input(escape_lines(&text), help)
}

/// An intact file can still be refused (wrong SHA-256), so the first reason is added.
fn refused_json(report: &SnapshotReport, reasons: &[LocatedDamage]) -> serde_json::Value {
    let mut value = to_json(report);
    if let (Some(object), Some(first)) = (value.as_object_mut(), reasons.first()) {
        object.insert("refused".into(), true.into());
        object.insert("reason".into(), first.damage.to_string().into());
        object.insert("where".into(), first.place.to_string().into());
    }
    value
}

fn human(plain: &PlainSnapshot, report: &SnapshotReport) -> String {
    let style = stdout_style();
    let verdict = match &report.verdict {
        SnapshotVerdict::Valid => style.good("valid"),
        SnapshotVerdict::Suspect { .. } => style.warn("valid, with warnings"),
        SnapshotVerdict::NoTrailingHash { .. } => style.warn("no trailing hash"),
        SnapshotVerdict::Invalid { .. } => style.bad("INVALID"),
    };
    let mut out = format!("{}: {verdict}\n", escape(&plain.origin().display().to_string()));
    if let Some(what) = plain.other_format() {
        out += &format!("  it is {what}\n");
    }
    for reason in report.verdict.reasons() {
        out += &format!("  {}\n", escape(&reason.to_string()));
    }
    let mut rows = vec![
        ("size", format!("{} ({} bytes)", bytes(report.size), report.size)),
        ("sha256", report.sha256.clone()),
    ];
    if let Some(db) = &report.database {
        rows.extend([
            ("hash", format!("{:08x}", db.hash)),
            ("revision", db.revision.to_string()),
            ("keys", format!("{} entries, {} alive", db.total_key, db.readable_keys())),
            (
                "compacted",
                if db.compact_revision < 0 {
                    "never".into()
                } else {
                    db.compact_revision.to_string()
                },
            ),
            ("members", db.members.iter().map(|m| m.name.as_str()).collect::<Vec<_>>().join(", ")),
            ("cluster version", db.cluster_version.clone().unwrap_or_else(|| "not stored".into())),
            (
                "needs etcd",
                db.server_fit.least.map_or_else(|| "unknown".into(), |v| format!("{v} or later")),
            ),
            ("authentication", auth(&db.auth)),
        ]);
    }
    for (name, value) in rows {
        out += &format!("  {name:<16}{}\n", escape(&value));
    }
    out
}

fn auth(auth: &runbook_snapshot::Auth) -> String {
    if auth.enabled {
        format!(
            "ON: a restore also restores {} users and {} roles",
            auth.user_count, auth.role_count
        )
    } else {
        "off".to_owned()
    }
}
