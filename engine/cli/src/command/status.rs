//! `runbook status`.

mod backups;
mod fleet;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use runbook_diagnosis::{Cause, Health, earlier_slow_writes, warnings};
use runbook_model::advice::command::EXEC;
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::view::View;
use runbook_monitor::StatusSamples;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::advice::advise;
use runbook_operations::health::backup_jobs::{self, BackupJobs};
use runbook_operations::health::examination::{Depth, Examination, examine};
use runbook_operations::health::issued_certificates::{self, IssuedCertificate};
use runbook_operations::health::leftovers::{self, Leftover};
use runbook_operations::inputs::request::ClusterRequest;
use runbook_pki::layout::Layout;
use runbook_report::screen::{Diagnosed, Screen};
use runbook_report::status::{members_for_bundle, table, to_json};
use runbook_text::file::replace;

use self::backups::BackupLines;
use super::CommandResult;
use crate::args::ClusterArgs;
use crate::args::fleet::FleetArgs;
use crate::args::stateful_set::StatefulSetArgs;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
#[command(mut_arg("statefulset", |arg| arg.conflicts_with_all(["fleet", "fleet_groups"])))]
pub struct StatusArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub stateful_set: StatefulSetArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Also compare large databases, read all logs, and try the paths between members
    #[arg(long)]
    pub deep: bool,
    /// Also save what was found for a colleague, without secrets or values of keys; implies --deep
    #[arg(long, value_name = "FILE", conflicts_with_all = ["fleet", "fleet_groups"])]
    pub bundle: Option<PathBuf>,
    /// Use a client certificate from a member's host without asking
    #[arg(short, long)]
    pub yes: bool,
    /// Output format
    #[arg(short = 'w', long, value_enum, default_value_t = StatusFormat::Table)]
    pub format: StatusFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum StatusFormat {
    /// Human-readable table
    #[default]
    #[value(alias = "human")]
    Table,
    /// JSON for scripts
    Json,
    /// Metrics for node_exporter's textfile collector: certificate expiry, alarms, backups
    Prometheus,
}

impl StatusArgs {
    const fn depth(&self) -> Depth {
        if self.deep || self.bundle.is_some() { Depth::Deep } else { Depth::Quick }
    }
}

/// Exits with 0 if clients can rely on the cluster, 3 if not, and 4 if that is unknown.
pub fn run(args: &StatusArgs, context: &Context) -> CommandResult {
    if args.yes {
        context.allow_host_certificate();
    }
    if args.fleet.is_used()? {
        return fleet::run(args, context);
    }
    if let Some(file) = args.bundle.as_ref().filter(|file| file.symlink_metadata().is_ok()) {
        return Err(Failure::input(
            format!("`{}` already exists", file.display()),
            "remove it, or name another file with --bundle".to_owned(),
        ));
    }
    let cluster = args.stateful_set.request(args.cluster.request(), context)?;
    let examination = examine_with_timers(&cluster, args.depth(), context)?;
    let code = show(&examination, args.format, context)?;
    if let Some(file) = &args.bundle {
        save_bundle(file, &examination)?;
    }
    Ok(code)
}

fn examine_with_timers(
    cluster: &ClusterRequest,
    depth: Depth,
    context: &Context,
) -> Result<Examination, Failure> {
    let mut examination = examine(cluster, depth, context)?;
    if let Some(backups) = &mut examination.backups {
        super::schedule::results::add_to(backups, cluster, context);
    }
    Ok(examination)
}

/// It has no advice: advised commands repeat the command line, which may have secrets.
fn save_bundle(file: &Path, examination: &Examination) -> Result<(), Failure> {
    let view = &examination.view;
    let mut findings = examination.findings.clone();
    for found in findings.iter_mut().filter(|one| one.cause == Cause::Locked) {
        found.task = None;
    }
    let bundle = serde_json::json!({
        "tool": crate::version::TOOL,
        "at": runbook_model::units::time(view.now),
        "status": to_json(view, &findings),
        "members": members_for_bundle(view),
    });
    replace(file, format!("{bundle:#}\n").as_bytes(), 0o600).map_err(|error| {
        Failure::input(format!("cannot write `{}`: {error}", file.display()), None)
    })?;
    eprintln!("{}: written", file.display());
    Ok(())
}

/// Prints the status, and returns the exit code.
pub(super) fn show(
    examination: &Examination,
    format: StatusFormat,
    context: &Context,
) -> CommandResult {
    let Examination { view, findings, .. } = examination;
    match format {
        StatusFormat::Json => print_json(&json(
            examination,
            &leftovers::find(examination, context)?,
            &backup_jobs::find(examination, context)?,
            context,
        ))?,
        StatusFormat::Table => {
            // Planning the advice may take a while.
            print(&table(view, stdout_style()))?;
            print(&screen(examination, context)?.text())?;
        }
        StatusFormat::Prometheus => {
            let jobs = backup_jobs::find(examination, context)?;
            print(&samples(examination, &jobs, context).text())?;
        }
    }
    Ok(exit::of_health(Health::new(view, findings)))
}

fn screen(examination: &Examination, context: &Context) -> Result<Screen, Failure> {
    let Examination { view, findings, backups, cluster, .. } = examination;
    let diagnosed = Diagnosed {
        view,
        findings,
        warnings: &warnings(view, findings),
        advice: &advise(examination, context),
    };
    let mut screen = Screen::for_cluster(diagnosed, stdout_style(), context.is_verbose());
    screen.add_side_notes(view, findings);
    if examination.depth == Depth::Deep {
        for line in earlier_slow_writes(view) {
            screen.inform(line);
        }
    }

    let jobs = backup_jobs::find(examination, context)?;
    let lines = BackupLines::new(backups.as_ref(), &jobs, view.now);
    for line in lines.ages {
        screen.inform(line);
    }
    if let [others @ .., last] = &lines.problems[..] {
        let mut help = Vec::new();
        let is_readable = backups.as_ref().is_some_and(|b| b.unreadable.is_none());
        if findings.is_empty() && is_readable {
            let command = EXEC.on(cluster.flags(context)).operand("backup.etcdrb");
            help.push(format!("`{command}` takes one"));
        }
        for problem in others {
            screen.warn(problem, Vec::new());
        }
        screen.warn(last, help);
    }
    for (name, failure) in backups.iter().flat_map(|status| &status.schedules) {
        if let Some(why) = failure {
            screen.warn(format!("the schedule {name} has failed: {why}"), Vec::new());
        }
    }
    for problem in issued(view).iter().filter_map(|one| one.problem(view.now)) {
        screen.warn(problem, Vec::new());
    }
    // In an outage, such a snapshot may be all that is left.
    if context.is_verbose() || Health::new(view, findings) == Health::Works {
        warn_of_leftovers(&mut screen, &leftovers::find(examination, context)?);
    }
    Ok(screen)
}

fn json(
    examination: &Examination,
    leftovers: &[Leftover],
    jobs: &BackupJobs,
    context: &Context,
) -> serde_json::Value {
    let view = &examination.view;
    let backups = examination.backups.as_ref();
    let mut json = to_json(view, &examination.findings);
    json["advice"] = serde_json::json!(advise(examination, context));
    json["unfinished_run"] = serde_json::json!(view.unfinished);
    json["backup_store_error"] = serde_json::json!(backups.and_then(|b| b.unreadable.as_ref()));
    let newest_at = backups.and_then(|b| b.newest_at).filter(|at| *at > 0);
    json["latest_backup_at"] = serde_json::json!(newest_at);
    json["backup_jobs"] = serde_json::json!(jobs.elsewhere);
    json["leftover_snapshots"] = serde_json::json!(leftovers);
    json
}

const LEFTOVERS: &str = "earlier runs have left unencrypted snapshots";

fn warn_of_leftovers(screen: &mut Screen, leftovers: &[Leftover]) {
    if leftovers.is_empty() {
        return;
    }
    let place = |file: &Leftover| {
        let host = file.host.as_ref().map_or("control node", HostName::as_str);
        format!("{host}: {}", file.path)
    };
    let mut details: Vec<_> = leftovers.iter().map(place).collect();
    details.push("delete them once the cluster has all of its data, and a newer backup".to_owned());
    screen.warn(format!("{LEFTOVERS}, which no unfinished run needs:"), details);
}

fn issued(view: &View) -> Vec<IssuedCertificate> {
    let first = view.specs.values().next();
    first.map(issued_certificates::find).unwrap_or_default()
}

fn samples(examination: &Examination, jobs: &BackupJobs, context: &Context) -> StatusSamples {
    let view = &examination.view;
    let certificates = client_certificates(&view.specs, context);
    let store = examination.backups.as_ref();
    let backups = store.map(|store| backups::with_jobs(store, jobs));
    let cluster = view.specs.values().next().map(|spec| spec.cluster.clone());
    let backups = cluster.clone().zip(backups).into_iter().collect();
    let mut samples = StatusSamples::of(view, &certificates, &backups);
    for one in issued(view) {
        samples.add_client_certificate(
            cluster.as_deref().unwrap_or_default(),
            &one.client,
            one.not_after,
        );
    }
    samples
}

/// The client certificates, by cluster, if they are readable.
fn client_certificates(
    specs: &BTreeMap<HostName, MemberSpec>,
    context: &Context,
) -> BTreeMap<String, String> {
    let secure = specs.values().filter(|spec| spec.scheme == Scheme::Https);
    let certificate = |spec: &MemberSpec| {
        let own = || Layout::new(&spec.control_pki_dir).client().cert;
        let path = context.environment.access.cert.clone().unwrap_or_else(own);
        Some((spec.cluster.clone(), std::fs::read_to_string(path).ok()?))
    };
    secure.filter_map(certificate).collect()
}
