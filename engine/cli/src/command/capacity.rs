//! `runbook capacity`.

use std::path::PathBuf;

use clap::Args;
use runbook_backups::{BackupKeys, PlainSnapshot};
use runbook_capacity::{
    Estimate, HardwareClass, KindEstimate, ObjectKind, SizeRange, Workload, WorkloadError,
    estimate, hardware_for,
};
use runbook_model::units::{bytes, duration as format_duration};
use runbook_operations::context::{Failure, exit};
use runbook_report::text::{escape, wrap};
use runbook_snapshot::census;
use runbook_text::literal::duration;
use serde_json::json;

use super::CommandResult;
use crate::args::Format;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
pub struct CapacityArgs {
    /// Number of pods (1 to 2 KB each)
    #[arg(long, value_name = "N", conflicts_with = "snapshot")]
    pub pods: Option<u64>,
    /// Number of Secrets (1 to 10 KB each)
    #[arg(long, value_name = "N", conflicts_with = "snapshot")]
    pub secrets: Option<u64>,
    /// Number of ConfigMaps (1 to 10 KB each)
    #[arg(long, value_name = "N", conflicts_with = "snapshot")]
    pub configmaps: Option<u64>,
    /// Number of events kept at a time (0.5 KB each, replaced within an hour)
    #[arg(long, value_name = "N", conflicts_with = "snapshot")]
    pub events: Option<u64>,
    /// Other objects: count, and size of each in bytes; repeatable
    #[arg(long, value_name = "NAME=N:BYTES", conflicts_with = "snapshot")]
    pub objects: Vec<String>,
    /// Read the objects and their sizes from this snapshot instead
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    /// Writes per second to this kind of object, or key prefix with --snapshot; repeatable
    #[arg(long, value_name = "NAME=RATE")]
    pub writes: Vec<String>,
    /// Age of the oldest revision kept; Kubernetes compacts every 5m and keeps the last 5m
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    pub retention: String,
    /// Number of Kubernetes nodes, to recommend hardware for the members
    #[arg(long, value_name = "N")]
    pub nodes: Option<u64>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// Rows shown in a table; JSON has all of them.
const MAX_ROWS: usize = 12;

/// A year: anything longer is a typo.
const MAX_RETENTION_MS: u64 = 366 * 86_400_000;

/// Exits with 3 if the database doesn't fit the largest recommended quota.
pub fn run(args: &CapacityArgs) -> CommandResult {
    let retention_ms = parse_retention(&args.retention)?;
    let mut workload = workload(args, retention_ms as f64 / 1000.0)?;
    for given in &args.writes {
        let (name, rate) = parse_rate(given)?;
        workload.set_write_rate(name, rate).map_err(workload_failure)?;
    }
    let estimate = estimate(&workload).map_err(workload_failure)?;
    let class = args.nodes.map(hardware_for);
    match args.format {
        Format::Json => print_json(&json!({
            "retentionMs": retention_ms,
            "estimate": estimate,
            "hardware": class,
        }))?,
        Format::Table => print(&table(args, &estimate, class, retention_ms))?,
    }
    Ok(if estimate.quota.fits { exit::OK } else { exit::REFUSED })
}

/// The objects, from the command line or a snapshot.
fn workload(args: &CapacityArgs, retention_s: f64) -> Result<Workload, Failure> {
    if let Some(file) = &args.snapshot {
        let plain = PlainSnapshot::open(file, &BackupKeys::default())?;
        plain.check_format()?;
        let counted = census(plain.path())?;
        return Ok(Workload::from_census(&counted, retention_s));
    }
    let counts = [
        ("pods", args.pods),
        ("secrets", args.secrets),
        ("configmaps", args.configmaps),
        ("events", args.events),
    ];
    let mut kinds: Vec<ObjectKind> = counts
        .into_iter()
        .filter_map(|(name, objects)| ObjectKind::kubernetes(name, objects?))
        .collect();
    for given in &args.objects {
        kinds.push(parse_objects(given)?);
    }
    Ok(Workload { kinds, retention_s, current_size: None })
}

fn parse_retention(text: &str) -> Result<u64, Failure> {
    duration(text).filter(|ms| *ms <= MAX_RETENTION_MS).ok_or_else(|| {
        Failure::usage(
            format!("`--retention {}` isn't a valid retention time", escape(text)),
            "use a duration such as `10m` or `1h`",
        )
    })
}

/// `NAME=RATE`. A name can contain `=`.
fn parse_rate(given: &str) -> Result<(&str, f64), Failure> {
    let parts = given.rsplit_once('=');
    parts.and_then(|(name, rate)| Some((name, rate.parse().ok()?))).ok_or_else(|| {
        Failure::usage(
            format!("`--writes {}` isn't NAME=RATE", escape(given)),
            "for 20 changes per second, write `--writes pods=20`",
        )
    })
}

/// `NAME=N:BYTES`.
fn parse_objects(given: &str) -> Result<ObjectKind, Failure> {
    let parts = || {
        let (name, rest) = given.split_once('=')?;
        let (count, size) = rest.split_once(':')?;
        (!name.is_empty()).then_some((name, count.parse().ok()?, size.parse().ok()?))
    };
    let (name, count, size) = parts().ok_or_else(|| {
        Failure::usage(
            format!("`--objects {}` isn't NAME=N:BYTES", escape(given)),
            "for 5000 objects of 400 bytes each, write `--objects leases=5000:400`",
        )
    })?;
    ObjectKind::with_size(name, count, size).map_err(workload_failure)
}

fn table(
    args: &CapacityArgs,
    estimate: &Estimate,
    class: Option<HardwareClass>,
    retention_ms: u64,
) -> String {
    let style = stdout_style();
    let mut out = rows(&estimate.rows);
    let retention = format_duration(retention_ms);
    let history = if args.snapshot.is_some() && args.writes.is_empty() {
        "history in the snapshot".to_owned()
    } else {
        format!("history, {retention} until compaction")
    };
    let lines = [
        ("current objects", size_range(estimate.live)),
        (history.as_str(), size_range(estimate.history)),
        ("half-empty and free pages", size_range(estimate.overhead)),
        ("peak database size", size_range(estimate.database)),
    ];
    out.push('\n');
    for (name, value) in lines {
        out += &format!("{name:<44}{value}\n");
    }
    if let Some(now) = estimate.now {
        out += &format!("{:<44}{}\n", "database in the snapshot", bytes(now));
    }
    if estimate.rows.iter().all(|row| row.history_records == 0) {
        let note = "no writes counted; add them with --writes";
        out += &format!("{}\n", style.dim(note));
    }
    let quota = estimate.quota;
    out += &format!("\netcd_quota_bytes={}    # {}\n", quota.bytes, bytes(quota.bytes));
    if !quota.fits {
        let note = "this exceeds etcd's largest recommended quota: compact more often, keep fewer objects, or move events to a separate cluster";
        out += &format!("{}\n", style.bad(wrap(note, style.width, "")));
    }
    if let Some(class) = class {
        out += &format!("{}\n", wrap(&hardware_line(class), style.width, "  "));
    }
    out
}

fn rows(all: &[KindEstimate]) -> String {
    let header = ["WHAT", "OBJECTS", "CHANGES/S", "HISTORY", "IN THE DATABASE"];
    let mut rows = vec![header.map(str::to_owned)];
    for row in all.iter().take(MAX_ROWS) {
        rows.push([
            name(row),
            format!("{:>7}", row.objects),
            format!("{:>9.1}", row.writes_per_s),
            format!("{:>7}", row.history_records),
            size_range(row.database),
        ]);
    }

    let mut out = runbook_text::table::text(&rows);
    if let Some(more) = all.len().checked_sub(MAX_ROWS).filter(|more| *more > 0) {
        out += &format!("and {more} more; see all with --format json\n");
    }
    out
}

fn name(row: &KindEstimate) -> String {
    if row.name.is_empty() { "(keys without `/`)".to_owned() } else { escape(&row.name) }
}

/// `1.2 MiB to 3.4 MiB`, or one size if both look the same.
fn size_range(span: SizeRange) -> String {
    let low = bytes(span.low as u64);
    let high = bytes(span.high as u64);
    if low == high { low } else { format!("{low} to {high}") }
}

fn hardware_line(class: HardwareClass) -> String {
    let bound = match class.nodes_below {
        Some(nodes) => format!("below {nodes} nodes"),
        None => "1000 nodes or more".to_owned(),
    };
    format!(
        "hardware per member, {} ({bound}): {} cores, {} GB of memory, {} GB of {}, {} Gbit/s",
        class.name, class.cores, class.memory_gb, class.disk_gb, class.disk, class.network_gbps
    )
}

fn workload_failure(error: WorkloadError) -> Failure {
    let help = match &error {
        WorkloadError::Empty => {
            "pass --pods, --secrets, --configmaps, --events, --objects or --snapshot".to_owned()
        }
        WorkloadError::UnknownKind { known, .. } if known.is_empty() => {
            "first give the count, as in `--pods 1000 --writes pods=5`".to_owned()
        }
        WorkloadError::UnknownKind { known, .. } => {
            let some: Vec<_> = known.iter().take(MAX_ROWS).map(|name| escape(name)).collect();
            format!("known kinds: {}", some.join(", "))
        }
        WorkloadError::DuplicateKind { .. } => "give each kind once, with the total".to_owned(),
        WorkloadError::TooManyObjects { .. } => "is this number in bytes?".to_owned(),
        WorkloadError::ValueTooLarge { .. } => "etcd limits a request to 1.5 MiB".to_owned(),
        WorkloadError::InvalidRate { .. } => {
            "a rate is writes per second, such as `20` or `0.5`".to_owned()
        }
    };
    Failure::input(escape(&error.to_string()), help)
}
