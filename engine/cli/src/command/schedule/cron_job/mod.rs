//! `runbook schedule --cron`: Kubernetes' objects for a job that takes or prunes backups.
//!
//! `store.rs` has what every job needs for its backups. `stateful_set.rs` and `kubeadm.rs` add its way to
//! etcd.

mod kubeadm;
mod pod;
mod stateful_set;
mod store;

use clap::Args;
use runbook_model::host::MemberSpec;
use runbook_operations::cluster::stateful_set::{
    BACKUP_JOB_NAME, LONGEST_JOB_NAME, PRUNE_JOB_NAME, has_pods,
};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::request::ClusterRequest;
use serde_json::{Value, json};

use super::{ScheduleArgs, cron_time};
use crate::args::stateful_set::object_name;
use crate::command::backups::{BackupsArgs, BackupsCommand};
use crate::command::{Command, CommandResult};
use crate::ui::output::{print, stderr_style};
use store::JobStore;

/// Without a deadline, a Job whose pod can't start never fails, and blocks all later Jobs.
const DEADLINE_S: u32 = 3_600;

#[derive(Args, Clone, Debug)]
pub struct CronJobArgs {
    /// Print a Kubernetes CronJob that takes or prunes backups at these times, for kubeadm or a StatefulSet
    #[arg(long, value_name = "TIME", requires_all = ["command", "image"], conflicts_with = "on_calendar", value_parser = cron_time::parse)]
    pub cron: Option<String>,
    /// Time zone of those times, such as Europe/Berlin [default: that of kube-controller-manager]
    #[arg(long, value_name = "ZONE", requires = "cron", value_parser = cron_time::parse_zone)]
    time_zone: Option<String>,
    /// Image of the CronJob, with runbook and kubectl
    #[arg(long, value_name = "IMAGE", requires = "cron", value_parser = image_name)]
    image: Option<String>,
    /// PersistentVolumeClaim for its backups, instead of the bucket in `backup_store`
    #[arg(long, value_name = "NAME", requires = "cron", value_parser = object_name)]
    claim: Option<String>,
    /// Secret with its variables, such as the bucket's keys and etcd's password
    #[arg(long, value_name = "NAME", requires = "cron", value_parser = object_name)]
    secret: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Backup,
    Prune,
}

/// The job that the command line asks for.
struct Job<'a> {
    args: &'a CronJobArgs,
    task: Task,
    name: String,
    cluster: ClusterRequest,
    store: JobStore,
}

/// A job, fitted to its cluster.
struct Manifests {
    name: String,
    namespace: String,
    /// The objects that give its pod permissions.
    permissions: Vec<Value>,
    /// The `data` of its ConfigMap.
    files: Value,
    /// The template of its pods.
    pod: Value,
    warnings: Vec<String>,
}

pub fn run(args: &ScheduleArgs, command: &Command, context: &Context) -> CommandResult {
    let (task, cluster) = task_of(command, context)?;
    let name = match (&args.name, task) {
        (Some(name), _) => job_name(name)?,
        (None, Task::Backup) => BACKUP_JOB_NAME.to_owned(),
        (None, Task::Prune) => PRUNE_JOB_NAME.to_owned(),
    };
    let job = Job {
        args: &args.cron_job,
        task,
        name,
        store: JobStore::read(&args.cron_job, task, &cluster, context)?,
        cluster,
    };
    let manifests = if has_pods(&job.cluster, context)? {
        stateful_set::manifests(&job, context)?
    } else {
        kubeadm::manifests(&job, context)?
    };

    let Manifests { name, namespace, .. } = &manifests;
    let own = [
        json!({"apiVersion": "v1", "kind": "ConfigMap", "data": manifests.files}),
        cron_job(job.args, &manifests.pod),
    ];
    for mut object in manifests.permissions.iter().cloned().chain(own) {
        object["metadata"] = json!({"name": name, "namespace": namespace});
        print(&format!("---\n{}", yaml(&object)?))?;
    }

    // These are comments, so that the manifests stay valid YAML if both outputs go to one file.
    for warning in &manifests.warnings {
        warn(warning);
    }
    if task == Task::Backup {
        eprintln!("# {}", job.store.describe_protection());
    }
    for line in job.store.prerequisites(job.args, namespace) {
        eprintln!("# {line}");
    }
    eprintln!(
        "# The namespace {namespace} must allow the Pod Security level `{}`.",
        pod::security_level(&manifests.pod["spec"])
    );
    eprintln!("# Only a Job can try the image and the store. After you have applied this, run:");
    eprintln!("#   kubectl -n {namespace} create job {name}-first --from=cronjob/{name}");
    Ok(exit::OK)
}

fn job_name(given: &str) -> Result<String, Failure> {
    const PREFIX: &str = "runbook-";
    let name = format!("{PREFIX}{given}");
    if name.len() > LONGEST_JOB_NAME {
        return Err(Failure::usage(
            format!(
                "a CronJob's name has at most {LONGEST_JOB_NAME} characters, and this one starts with `{PREFIX}`"
            ),
            &format!("choose a --name of up to {} characters", LONGEST_JOB_NAME - PREFIX.len()),
        ));
    }
    object_name(&name).map_err(|why| Failure::usage(why, "choose another --name"))
}

/// Kubernetes would accept the CronJob, but none of its pods.
fn image_name(name: &str) -> Result<String, &'static str> {
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err("write an image's name without spaces, such as registry.example.com/runbook:1");
    }
    Ok(name.to_owned())
}

fn warn(text: &str) {
    let text = text.replace('\n', "\n# ");
    eprintln!("# {} {text}", stderr_style().warn("warning:"));
}

fn yaml(value: &Value) -> Result<String, Failure> {
    serde_saphyr::to_string(value).map_err(|error| Failure::input(error, None))
}

fn task_of(command: &Command, context: &Context) -> Result<(Task, ClusterRequest), Failure> {
    if let Command::Exec(exec) = command
        && exec.common.runbook.trim_end_matches(".etcdrb") == "backup"
        && exec.common.request().inventory.variables.extra.is_empty()
        && !exec.fleet.clusters.names_a_fleet()
    {
        if exec.dry_run
            || exec.list_hosts
            || exec.syntax_check
            || exec.step
            || exec.common.request().inventory.limit.is_some()
        {
            warn("the job ignores options such as --dry-run and --limit, and takes real backups");
        }
        return Ok((Task::Backup, exec.request(context)?.cluster()));
    }
    if let Command::Backups(backups) = command
        && let Some(cluster) = cluster_to_prune(backups)
    {
        return Ok((Task::Prune, cluster));
    }
    Err(Failure::usage(
        "a CronJob can only take or prune the backups of one cluster, without further options",
        "end the command with `exec backup.etcdrb -i INV` or `backups prune -i INV`, and put any variables into that inventory",
    ))
}

/// The job gets no options, so one that limits or widens the removal mustn't be dropped silently.
fn cluster_to_prune(args: &BackupsArgs) -> Option<ClusterRequest> {
    let Some(BackupsCommand::Prune(prune)) = &args.command else {
        return None;
    };
    let cluster = prune.cluster.request();
    let has_options = prune.dry_run
        || prune.fleet.names_a_fleet()
        || !prune.timelines.is_empty()
        || !prune.overrides.is_empty()
        || !cluster.inventory.variables.extra.is_empty();
    (!has_options).then_some(cluster)
}

impl Job<'_> {
    /// Whether the job has to log in to etcd. Fails if it couldn't.
    fn needs_password(&self, spec: &MemberSpec) -> Result<bool, Failure> {
        let has_login = spec.username.is_some() || spec.password_file.is_some();
        let is_needed = has_login && self.task == Task::Backup;
        if is_needed && self.args.secret.is_none() {
            return Err(Failure::usage(
                "the CronJob needs etcd's password",
                "put ETCDCTL_USER and ETCDCTL_PASSWORD into a Secret, and pass `--secret NAME`",
            ));
        }
        Ok(is_needed)
    }
}

fn cron_job(job: &CronJobArgs, pod: &Value) -> Value {
    let mut object = json!({"apiVersion": "batch/v1", "kind": "CronJob", "spec": {
        "schedule": job.cron,
        "concurrencyPolicy": "Forbid",
        "jobTemplate": {"spec": {
            "backoffLimit": 2,
            // Only the backup that finds a loss fails, so a second attempt would complete the Job.
            "podFailurePolicy": {"rules": [
                {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [exit::FAILED]}},
            ]},
            "activeDeadlineSeconds": DEADLINE_S,
            "template": pod,
        }},
    }});
    if let Some(zone) = &job.time_zone {
        object["spec"]["timeZone"] = zone.as_str().into();
    }
    object
}
