//! `runbook status`.

mod fleet;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use runbook_diagnosis::advice::stopped_run;
use runbook_diagnosis::{Cause, Health};
use runbook_model::advice::command::EXEC;
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::units::age;
use runbook_monitor::{BACKUP_AGE_LIMIT_S, BackupStatus, LastAttempt, StatusSamples};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::advice::advise;
use runbook_operations::health::examination::{Depth, Examination, examine};
use runbook_operations::health::leftovers::{self, Leftover};
use runbook_operations::inputs::request::ClusterRequest;
use runbook_pki::layout::Layout;
use runbook_report::status::{members_for_bundle, table, to_json};
use runbook_report::text::escape;
use runbook_text::file::replace;

use super::CommandResult;
use crate::args::ClusterArgs;
use crate::args::fleet::FleetArgs;
use crate::args::stateful_set::StatefulSetArgs;
use crate::ui::notices::describe_unfinished;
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
        if self.deep || self.bundle.is_some() {
            Depth::Deep
        } else {
            Depth::Quick
        }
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
    if let Some(file) = args
        .bundle
        .as_ref()
        .filter(|file| file.symlink_metadata().is_ok())
    {
        return Err(Failure::input(
            format!("`{}` already exists", file.display()),
            "remove it, or name another file with --bundle".to_owned(),
        ));
    }
    let cluster = args.stateful_set.request(args.cluster.request(), context)?;
    let examination = examine(&cluster, args.depth(), context)?;
    let code = show(&examination, args.format, context)?;
    if let Some(file) = &args.bundle {
        save_bundle(file, &examination)?;
    }
    Ok(code)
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
    let Examination {
        view,
        findings,
        backups,
        cluster,
        ..
    } = examination;
    match format {
        StatusFormat::Json => print_json(&json(
            examination,
            &leftovers::find(examination, context)?,
            context,
        ))?,
        StatusFormat::Table => {
            let advice = advise(examination, context);
            print(&table(view, findings, &advice, stdout_style()))?;
            // A lock is one of the findings.
            match stopped_run(view) {
                Some(run) if findings.is_empty() => {
                    print(&describe_unfinished(run, stdout_style()))?
                }
                // Its commands are part of the advice.
                Some(run) => print(&(stdout_style().warn(escape(&run.describe())) + "\n"))?,
                None => {}
            }
            if let Some(status) = backups {
                let can_take_one = view.cluster.serving().next().is_some() && findings.is_empty();
                print(&backup_warning(
                    cluster,
                    status,
                    view.now,
                    can_take_one,
                    context,
                ))?;
            }
            print(&leftover_warning(&leftovers::find(examination, context)?))?;
            print(&advice.text(stdout_style()))?;
        }
        StatusFormat::Prometheus => print(&samples(examination, context).text())?,
    }
    Ok(exit::of_health(Health::new(view, findings)))
}

fn json(examination: &Examination, leftovers: &[Leftover], context: &Context) -> serde_json::Value {
    let (view, backups) = (&examination.view, examination.backups.as_ref());
    let mut json = to_json(view, &examination.findings);
    json["advice"] = serde_json::json!(advise(examination, context));
    json["unfinished_run"] = serde_json::json!(view.unfinished);
    json["backup_store_error"] = serde_json::json!(backups.and_then(|b| b.unreadable.as_ref()));
    json["leftover_snapshots"] = serde_json::json!(leftovers);
    json
}

const LEFTOVERS: &str = "earlier runs have left unencrypted snapshots";

fn leftover_warning(leftovers: &[Leftover]) -> String {
    if leftovers.is_empty() {
        return String::new();
    }
    let mut lines = vec![format!("{LEFTOVERS}, which no unfinished run needs:")];
    lines.extend(leftovers.iter().map(|file| {
        let host = file.host.as_ref().map_or("control node", HostName::as_str);
        escape(&format!("  {host}: {}", file.path))
    }));
    lines.join("\n") + "\n  delete them once the cluster has all of its data, and a newer backup\n"
}

fn samples(examination: &Examination, context: &Context) -> StatusSamples {
    let Examination { view, backups, .. } = examination;
    let certificates = client_certificates(&view.specs, context);
    let cluster = view.specs.values().next().map(|spec| spec.cluster.clone());
    let backups = cluster.zip(backups.clone()).into_iter().collect();
    StatusSamples::of(view, &certificates, &backups)
}

/// Empty if the newest backup is recent enough, and none has failed since.
fn backup_problems(status: &BackupStatus, now: i64) -> String {
    let mut what = match (&status.unreadable, status.newest_at) {
        (Some(why), _) => format!("the backups can't be read: {}\n", escape(why)),
        (_, Some(0)) => "there is no backup\n".to_owned(),
        (_, Some(at)) if now - at > BACKUP_AGE_LIMIT_S => {
            format!("the newest backup is {} old\n", age(now - at))
        }
        _ => String::new(),
    };
    if let LastAttempt::FailedAt(at) = status.last_attempt {
        what += &format!(
            "the last attempt to take a backup failed {} ago\n",
            age(now - at)
        );
    }
    what
}

fn backup_warning(
    cluster: &ClusterRequest,
    status: &BackupStatus,
    now: i64,
    can_take_one: bool,
    context: &Context,
) -> String {
    let what = backup_problems(status, now);
    if what.is_empty() || !can_take_one || status.unreadable.is_some() {
        return what;
    }
    let command = EXEC.on(cluster.flags(context)).operand("backup.etcdrb");
    format!("{what}  `{command}` takes one\n")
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
