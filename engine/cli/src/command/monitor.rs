//! `runbook monitor`.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::host::MemberSpec;
use runbook_monitor::{MonitoringSpec, PROMETHEUS, TlsFiles, generate, generate_all, is_generated};
use runbook_operations::cluster::installed::use_running_urls;
use runbook_operations::context::{Context, Failure, exit, summary_of};
use runbook_operations::fleet::clusters::Fleet;
use runbook_operations::health::monitoring_files;
use runbook_operations::inputs::command_line::connection_flags;
use runbook_operations::inputs::inventories::{
    group_hosts, matching_hosts, read, warn_about_hosts,
};
use runbook_operations::inputs::request::{ClusterRequest, ConnectionOptions, InventoryRequest};
use runbook_report::text::{escape, escape_lines};
use runbook_text::file::replace;
use runbook_text::literal::duration;

use super::CommandResult;
use crate::args::fleet::FleetArgs;
use crate::args::{ConnectionArgs, InventoryArgs};
use crate::ui::outcomes::print_transcript;
use crate::ui::output::{print, stderr_style};

#[derive(Args, Clone, Debug)]
pub struct MonitorArgs {
    #[command(flatten)]
    pub inventory: InventoryArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Output directory; created if missing
    #[arg(short = 'o', long, value_name = "DIR")]
    pub out: PathBuf,
    /// Inventory group of the members; repeatable
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: Vec<String>,
    /// Path of the CA certificate on the Prometheus host [default: /etc/prometheus/JOB-ca.crt]
    #[arg(long, value_name = "FILE")]
    pub ca: Option<String>,
    /// Path of the client certificate on the Prometheus host [default:
    /// /etc/prometheus/JOB-client.crt]
    #[arg(long, value_name = "FILE")]
    pub cert: Option<String>,
    /// Path of the client key on the Prometheus host [default: /etc/prometheus/JOB-client.key]
    #[arg(long, value_name = "FILE")]
    pub key: Option<String>,
    /// Scrape interval, from 1s to 1m
    #[arg(long, value_name = "DURATION", default_value = "15s")]
    pub interval: String,
    /// Write only rules and a dashboard, for this existing scrape job (such as kube-etcd)
    #[arg(
        long,
        value_name = "NAME",
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        conflicts_with_all = ["ca", "cert", "key", "interval"]
    )]
    pub job: Option<String>,
    /// Show what would be written, without writing it
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Show diffs of changed files
    #[arg(short = 'D', long)]
    pub diff: bool,
    /// Overwrite files that weren't written by this command, and what was added to the others
    #[arg(long)]
    pub force: bool,
    /// Use only the inventory, without asking the hosts for their members' scheme and port
    #[arg(long)]
    pub offline: bool,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// Prometheus ends a scrape after one interval.
const MIN_INTERVAL_MS: u64 = 1000;
/// The shortest time over which an alert compares samples.
const MAX_INTERVAL_MS: u64 = 60_000;

/// A monitoring file, and what is there now.
struct OutputFile {
    path: PathBuf,
    new: String,
    current: Option<String>,
}

impl OutputFile {
    const fn verb(&self) -> &'static str {
        match &self.current {
            None => "new",
            Some(_) => "changed",
        }
    }

    fn is_changed(&self) -> bool {
        self.current.as_ref() != Some(&self.new)
    }
}

/// Writes all monitoring files, or none if one of them wasn't written by this command.
pub fn run(args: &MonitorArgs, context: &Context) -> CommandResult {
    parse_interval(&args.interval)?;
    if !args.fleet.is_used()? {
        return write_files(
            args,
            &[monitoring_spec(args, &args.inventory.request(), &args.group, context)?],
            context,
        );
    }
    let (specs, code) = specs_of_fleet(args, context)?;
    write_files(args, &specs, context)?;
    Ok(code)
}

fn monitoring_spec(
    args: &MonitorArgs,
    request: &InventoryRequest,
    names: &[String],
    context: &Context,
) -> Result<MonitoringSpec, Failure> {
    let inventory = read(request, context)?;
    let mut spec = MonitoringSpec {
        groups: groups(names, request.limit.as_deref(), &inventory, context)?,
        inventory_flags: connection_flags(
            &request.sources(context),
            &Default::default(),
            &ConnectionOptions::default(),
        ),
        tls: TlsFiles { ca: args.ca.clone(), cert: args.cert.clone(), key: args.key.clone() },
        interval_ms: parse_interval(&args.interval)?,
        job: args.job.clone(),
        current_config: current_config(args)?,
    };
    // A bad inventory is reported before any host is asked.
    generate(&spec)?;
    if !args.offline && args.job.is_none() {
        for (_, members) in &mut spec.groups {
            use_running_urls(members, &inventory, &args.connection.options(), context);
        }
    }
    Ok(spec)
}

/// Leaves out the clusters whose inventories are broken, and then also returns an exit code.
fn specs_of_fleet(
    args: &MonitorArgs,
    context: &Context,
) -> Result<(Vec<MonitoringSpec>, u8), Failure> {
    let [group] = args.group.as_slice() else {
        return Err(Failure::with_message(
            exit::USAGE,
            "a fleet has one group for each cluster, so `--group` can't be repeated",
            "for several groups of one inventory, use `--fleet-groups PATTERN`".to_owned(),
        ));
    };
    let given = ClusterRequest::offline(args.inventory.request(), group);
    let outcomes =
        Fleet::read(&args.fleet.selection(), &given, context)?.each(|cluster, context| {
            monitoring_spec(
                args,
                &cluster.request.inventory,
                std::slice::from_ref(&cluster.request.group),
                context,
            )
        });
    let mut specs = Vec::new();
    let mut code = exit::OK;
    for outcome in outcomes {
        print_transcript(&outcome);
        match outcome.result {
            Ok(spec) => specs.push(spec),
            Err(failure) => {
                let name = escape(&outcome.name);
                let why = escape(&summary_of(&failure));
                eprintln!("{} {name}: {why}", stderr_style().bad("NOT MONITORED:"));
                code = exit::BAD_INPUT;
            }
        }
    }
    Ok((specs, code))
}

fn write_files(args: &MonitorArgs, specs: &[MonitoringSpec], context: &Context) -> CommandResult {
    let (files, notes) = generate_all(specs)?;
    for note in notes {
        eprintln!("note: {}", escape(&note.to_string()));
    }
    let mut outputs = Vec::new();
    for file in files {
        outputs.push(output_file(args, file.name, file.text)?);
    }
    if !args.dry_run && outputs.iter().any(OutputFile::is_changed) {
        std::fs::create_dir_all(&args.out)
            .map_err(|error| io_failure("make", &args.out, &error))?;
    }
    for file in outputs {
        report(&file, args)?;
        if file.is_changed() && !args.dry_run {
            // Prometheus reads them as another user.
            let written = replace(&file.path, file.new.as_bytes(), 0o666);
            written.map_err(|error| io_failure("write", &file.path, &error))?;
        }
    }
    if !args.dry_run && args.job.is_none() {
        let groups = specs.iter().flat_map(|spec| &spec.groups);
        let members = groups.flat_map(|(_, members)| members);
        // Without the record, runs only don't remind of these files.
        let _ = monitoring_files::record(&args.out.join(PROMETHEUS), members, context);
    }
    Ok(exit::OK)
}

/// The configuration that an earlier run has written, with what was added since. Null if there is none.
fn current_config(args: &MonitorArgs) -> Result<serde_json::Value, Failure> {
    let path = args.out.join(PROMETHEUS);
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    if args.job.is_some() || args.force || !is_generated(&text) {
        return Ok(serde_json::Value::Null);
    }
    let as_written = runbook_inventory::parse_yaml_as_written(&text);
    as_written.map(with_plain_scalars).map_err(|error| {
        Failure::input(
            format!("`{}` isn't valid YAML: {}", path.display(), error.reason),
            "correct it, or replace it with --force; nothing was written".to_owned(),
        )
    })
}

/// Gives a number or a boolean its type back if that keeps its spelling. A label such as `3.10` stays text.
fn with_plain_scalars(value: serde_json::Value) -> serde_json::Value {
    use serde_json::Value::{Array, Bool, Number, Object, String};
    match value {
        Array(items) => items.into_iter().map(with_plain_scalars).collect(),
        Object(fields) => {
            let fields = fields.into_iter();
            fields.map(|(name, field)| (name, with_plain_scalars(field))).collect()
        }
        String(text) => match serde_json::from_str(&text) {
            Ok(Bool(plain)) if plain.to_string() == text => Bool(plain),
            Ok(Number(plain)) if plain.to_string() == text => Number(plain),
            _ => String(text),
        },
        other => other,
    }
}

/// The members of each group that match `--limit`.
fn groups(
    names: &[String],
    limit: Option<&str>,
    inventory: &Inventory,
    context: &Context,
) -> Result<Vec<(String, Vec<MemberSpec>)>, Failure> {
    let chosen = matching_hosts(inventory, limit)?;
    let mut groups = Vec::new();
    for group in names {
        group_hosts(inventory, group)?;
        let mut specs = inventory
            .members_of(group, &Overrides::default())
            .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?;
        specs.retain(|spec| chosen.contains(&spec.host));
        groups.push((group.clone(), specs));
    }
    let hosts: Vec<_> =
        groups.iter().flat_map(|(_, specs)| specs.iter().map(|s| s.host.clone())).collect();
    warn_about_hosts(inventory, &hosts, &ConnectionOptions::default(), context);
    Ok(groups)
}

fn parse_interval(text: &str) -> Result<u64, Failure> {
    let problem = match duration(text) {
        Some(ms @ MIN_INTERVAL_MS..=MAX_INTERVAL_MS) => return Ok(ms),
        Some(..MIN_INTERVAL_MS) => "is too short: scrapes would time out, and members seem down",
        Some(_) => "is too long: the alerts need two samples within one to five minutes",
        None => "isn't a valid scrape interval",
    };
    Err(Failure::with_message(
        exit::USAGE,
        format!("`--interval {text}` {problem}"),
        "use a duration from `1s` to `1m`, such as `15s`".to_owned(),
    ))
}

/// Reads the current content of a file. A file that this command didn't write is refused.
fn output_file(args: &MonitorArgs, name: &str, new: String) -> Result<OutputFile, Failure> {
    let path = args.out.join(name);
    let current = match std::fs::read(&path) {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(io_failure("read", &path, &error)),
    };
    if current.as_deref().is_some_and(|text| !is_generated(text)) && !args.force {
        return Err(Failure::input(
            format!("`{}` wasn't written by this command", path.display()),
            "choose another directory with --out, or overwrite it with --force; nothing was written"
                .to_owned(),
        ));
    }
    Ok(OutputFile { path, new, current })
}

fn report(file: &OutputFile, args: &MonitorArgs) -> Result<(), Failure> {
    let path = escape(&file.path.display().to_string());
    if !file.is_changed() {
        return print(&format!("unchanged  {path}\n"));
    }
    print(&format!("{:<9}  {path}\n", file.verb()))?;
    if args.diff {
        let diff =
            runbook_plan::file_diff(&path, file.current.as_deref().unwrap_or_default(), &file.new);
        print(&escape_lines(&diff))?;
    }
    Ok(())
}

fn io_failure(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::input(format!("cannot {what} `{}`: {error}", path.display()), None)
}
