//! Carries out the tasks of a rollout, each with the operation for a single cluster.

use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use runbook_fleet::{Effects, FleetPlan, Report, Standing, Task, TaskKind};
use runbook_model::event::{Event, RunEnd};
use runbook_plan::PlanFile;
use runbook_report::fleet::describe_end;

use super::standing::ClusterRun;
use super::workers::Workers;
use crate::cluster::passwords::etcd_user;
use crate::context::{ClusterUi, Context, Failure, Outcome, exit, summary_of};
use crate::inputs::plan_file::parse;
use crate::inputs::request::{ClusterRequest, RunHosts, RunRequest, RunbookRequest};
use crate::inputs::stored_runs::runs_dir;
use crate::run::later_runs::leave_again;
use crate::run::resume::{ResumeOptions, resume_run};
use crate::run::saved_plan::{PlanOrigin, SavedRun};
use crate::run::start::StartOptions;

const CHECK_LIMIT: Duration = Duration::from_secs(600);
/// Time for a process that was faster to leave its first record on the hosts.
const WINNER_DELAY: Duration = Duration::from_secs(2);

/// The clusters of a plan, as this machine reaches them.
pub struct Tasks<'a> {
    pub plan: &'a FleetPlan,
    saved_plans: &'a [String],
    /// What the command line says for all clusters.
    request: &'a RunbookRequest,
    origin: PlanOrigin,
    pub workers: Workers,
    /// With whether its plan uses a client certificate on a host.
    runs: Vec<OnceLock<(ClusterRun, bool)>>,
    /// Whether this process has finished the cluster's run.
    has_finished: Vec<AtomicBool>,
}

/// The outcome has the task's transcript.
pub type Ended = (Report, Outcome<()>);

impl<'a> Tasks<'a> {
    pub fn new(
        plan: &'a FleetPlan,
        saved_plans: &'a [String],
        request: &'a RunbookRequest,
        origin: PlanOrigin,
        context: &Context,
    ) -> Result<Self, Failure> {
        let is_machine = |name: &&String| !name.starts_with("lock ");
        let hosts = plan.clusters.iter().map(|c| c.occupies.iter().filter(is_machine).count());
        Ok(Self {
            plan,
            saved_plans,
            request,
            origin,
            workers: Workers::new(None, hosts.max().unwrap_or(0), context)?,
            runs: plan.clusters.iter().map(|_| OnceLock::new()).collect(),
            has_finished: plan.clusters.iter().map(|_| AtomicBool::new(false)).collect(),
        })
    }

    /// Fails for what is wrong with the command line, and so would be wrong for every cluster.
    pub fn check(&self, at: usize, context: &Context) -> Result<(), Failure> {
        self.localize(at, context)?.check_request(context)
    }

    /// Asks for the password of the cluster's etcd user, if it needs one. No host is contacted.
    pub fn ask_for_password(&self, at: usize) {
        // The cluster's first task reports any failure.
        self.workers.run(&self.plan.clusters[at].name, |context| {
            etcd_user(&self.file(at)?.saved.plan.members, true, context)
        });
    }

    /// Leaves the later runs of a finished cluster to the operator, unless its run here has done so.
    pub fn leave_later_runs(&self, at: usize) -> Result<(), Failure> {
        if self.has_finished[at].load(Ordering::Relaxed)
            || self.file(at)?.saved.plan.then.is_empty()
        {
            return Ok(());
        }
        let outcome = self.workers.run(&self.plan.clusters[at].name, |context| {
            let saved = self.localize(at, context)?;
            leave_again(&saved.file.saved.plan, &saved.request, context)
        });
        outcome.result
    }

    fn file(&self, at: usize) -> Result<PlanFile, Failure> {
        parse(&self.plan.clusters[at].name, &self.saved_plans[at])
    }

    fn localize(&self, at: usize, context: &Context) -> Result<SavedRun, Failure> {
        SavedRun::localize(self.request, self.file(at)?, self.origin, context)
    }

    /// The cluster's own saved plan.
    pub fn open(&self, at: usize, context: &Context) -> Result<SavedRun, Failure> {
        SavedRun::open(self.request, self.file(at)?, self.origin, context)
    }

    fn cluster_run(&self, at: usize, context: &Context) -> Result<&ClusterRun, Failure> {
        let (run, uses_host_certificate) = match self.runs[at].get() {
            Some(known) => known,
            None => {
                let saved = self.localize(at, context)?;
                let plan = &saved.file.saved.plan;
                let run = ClusterRun {
                    cluster: saved.request.cluster(),
                    run: plan.run.clone(),
                    lock_name: plan.cluster.clone(),
                    keepers: runbook_run::keepers(plan),
                    effects: Effects::of(plan),
                };
                let has_certificate = plan.members.values().any(|m| m.client_cert.is_some());
                self.runs[at].get_or_init(|| (run, has_certificate))
            }
        };
        if *uses_host_certificate {
            context.allow_host_certificate();
        }
        Ok(run)
    }

    pub fn carry_out(&self, task: Task, ui: &Arc<dyn ClusterUi>) -> Ended {
        let at = task.cluster;
        let mut standing = None;
        let mut has_locked = false;
        let entry = &self.plan.clusters[at];
        // Runs on a common machine never overlap, but looks would.
        let _turn = (task.kind == TaskKind::Look).then(|| self.workers.wait_for(&entry.occupies));
        let outcome = self.workers.run_with(ui, &entry.name, |context| {
            let run = self.cluster_run(at, context)?;
            let end = match task.kind {
                TaskKind::Look => {
                    standing = Some(context.block_on(run.standing(context))?);
                    return Ok(());
                }
                TaskKind::Check => {
                    return context.block_on(self.run_check(&entry.name, &run.cluster, context));
                }
                TaskKind::Start => self.start(at, run, context),
                TaskKind::Resume => continue_run(run, context),
            };
            has_locked = context.cluster.has_locked.load(Ordering::Relaxed);
            match end? {
                RunEnd::Done { .. } => {
                    self.has_finished[at].store(true, Ordering::Relaxed);
                    Ok(())
                }
                end => Err(Failure::with_message(end.exit_code(), describe_end(&end), None)),
            }
        });
        let failure = outcome.result.as_ref().err().map(|failure| runbook_fleet::Failure {
            exit_code: failure.code,
            why: summary_of(failure),
        });

        let report = match (task.kind, failure) {
            (TaskKind::Look, Some(failure)) => Report::Seen(Standing::Unknown(failure.why)),
            (_, None) => standing.map_or(Report::Succeeded, Report::Seen),
            (TaskKind::Check, Some(failure)) => Report::Failed(failure),
            (_, Some(failure)) => match failure.exit_code {
                exit::LOCKED | exit::INTERRUPTED => Report::Lost(failure),
                _ if has_locked => Report::Failed(failure),
                _ => Report::Lost(failure),
            },
        };
        if matches!(report, Report::Lost(_)) {
            std::thread::sleep(WINNER_DELAY);
        }
        (report, outcome)
    }

    fn start(&self, at: usize, run: &ClusterRun, context: &Context) -> Result<RunEnd, Failure> {
        context.check_not_interrupted()?;
        forget_attempt(&run.run, context)?;
        self.open(at, context)?.start(StartOptions::UNATTENDED, context)
    }

    async fn run_check(
        &self,
        name: &str,
        cluster: &ClusterRequest,
        context: &Context,
    ) -> Result<(), Failure> {
        let program = self.plan.check.as_deref().unwrap_or("true");
        let mut command = tokio::process::Command::new("sh");
        command
            .args(["-c", program])
            .env("RUNBOOK_CLUSTER", name)
            .env("RUNBOOK_GROUP", &cluster.group)
            .env("RUNBOOK_INVENTORY", cluster.inventory.sources(context).join("\u{1f}"))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let why = match tokio::time::timeout(CHECK_LIMIT, command.output()).await {
            Ok(Ok(output)) if output.status.success() => return Ok(()),
            Ok(Ok(output)) => {
                let text =
                    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
                let last = runbook_report::text::one_line(
                    text.trim().lines().last().unwrap_or("no output"),
                    200,
                );
                format!("the check failed ({}): {last}", output.status)
            }
            Ok(Err(error)) => format!("the check can't be started: {error}"),
            Err(_) => format!("the check took more than {} s", CHECK_LIMIT.as_secs()),
        };
        Err(Failure::with_message(exit::FAILED, why, None))
    }
}

fn continue_run(run: &ClusterRun, context: &Context) -> Result<RunEnd, Failure> {
    forget_attempt(&run.run, context)?;
    let ClusterRequest { inventory, connection, group } = run.cluster.clone();
    let hosts = RunHosts {
        inventory: inventory.inventory,
        group: Some(group),
        connection,
        variables: inventory.variables,
    };
    Ok(resume_run(&RunRequest::confirmed(&run.run, hosts), ResumeOptions::default(), context)?.end)
}

/// Removes the journal of a start that never got a lock, because another process or run had it.
/// It would block the next start, and contradict the journal on the hosts.
fn forget_attempt(run: &str, context: &Context) -> Result<(), Failure> {
    let runs = runs_dir(context);
    // Fails while a process on this machine has the journal.
    let Ok((_held, records)) = runs.open(run) else {
        return Ok(());
    };
    if !records.iter().any(|r| matches!(r.event, Event::Locked { .. })) {
        let journal = runs.path(run).map_err(|error| Failure::journal(&error))?;
        std::fs::remove_dir_all(runbook_text::file::dir_of(&journal))
            .map_err(Failure::unwritable_state)?;
    }
    Ok(())
}
