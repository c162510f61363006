//! Carries out the tasks of a rollout, each with the code of the ordinary command.

use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;

use runbook_fleet::{Effects, FleetPlan, Report, Standing, Task, TaskKind};
use runbook_model::event::Event;

use super::standing::ClusterRun;
use crate::args::{MEMBER_GROUP, ProgressFormat, RunArgs, RunHostsArgs};
use crate::capture::Capture;
use crate::command::CommandResult;
use crate::command::exec::{ExecArgs, saved_plan};
use crate::command::resume::{self, ResumeArgs};
use crate::discovery::allow_host_certificate;
use crate::environment::Environment;
use crate::examination::ExaminedCluster;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{Interrupt, Outcome, Workers, summary_of};
use crate::plan_file::parse;
use crate::runner;
use crate::stored_runs::runs_dir;

const CHECK_LIMIT: Duration = Duration::from_secs(600);
/// Time for a process that was faster to leave its first record on the hosts.
const WINNER_DELAY: Duration = Duration::from_secs(2);

/// The clusters of a plan, as this machine reaches them.
pub struct Tasks<'a> {
    pub plan: &'a FleetPlan,
    saved_plans: &'a [String],
    /// What the command line says for all clusters.
    args: &'a ExecArgs,
    pub workers: Workers,
    /// With whether its plan uses a client certificate on a host.
    runs: Vec<OnceLock<(ClusterRun, bool)>>,
}

/// The outcome has what the task printed.
pub type Ended = (Report, Outcome<()>);

impl<'a> Tasks<'a> {
    pub fn new(
        plan: &'a FleetPlan,
        saved_plans: &'a [String],
        args: &'a ExecArgs,
        environment: &Environment,
    ) -> Result<Self, Failure> {
        let is_machine = |name: &&String| !name.starts_with("lock ");
        let hosts = plan
            .clusters
            .iter()
            .map(|c| c.occupies.iter().filter(is_machine).count());
        Ok(Self {
            plan,
            saved_plans,
            args,
            workers: Workers::new(None, hosts.max().unwrap_or(0), environment)?,
            runs: plan.clusters.iter().map(|_| OnceLock::new()).collect(),
        })
    }

    /// Fails for what is wrong with the command line, and so would be wrong for every cluster.
    pub fn check(&self, at: usize, environment: &Environment) -> Result<(), Failure> {
        let file = parse(&self.plan.clusters[at].name, &self.saved_plans[at])?;
        saved_plan::check_command_line(self.args, &file, environment)
    }

    fn cluster_run(&self, at: usize, environment: &Environment) -> Result<&ClusterRun, Failure> {
        let (run, uses_host_certificate) = match self.runs[at].get() {
            Some(known) => known,
            None => {
                let file = parse(&self.plan.clusters[at].name, &self.saved_plans[at])?;
                let (args, _, _) = saved_plan::localized(self.args, &file)?;
                let (plan, mut common) = (&file.saved.plan, args.common);
                common.inventory.variables.has_parameters = true;
                let run = ClusterRun {
                    cluster: ExaminedCluster {
                        inventory: common.inventory,
                        connection: common.connection,
                        group: common.group.unwrap_or_else(|| MEMBER_GROUP.to_owned()),
                    },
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
            allow_host_certificate(environment);
        }
        Ok(run)
    }

    pub fn carry_out(&self, task: Task, capture: &Capture) -> Ended {
        let (at, mut standing) = (task.cluster, None);
        let entry = &self.plan.clusters[at];
        // Runs on a common machine never overlap, but looks would.
        let _turn = (task.kind == TaskKind::Look).then(|| self.workers.wait_for(&entry.occupies));
        let outcome = self.workers.run_with(capture, &entry.name, |environment| {
            let run = self.cluster_run(at, environment)?;
            let code = match task.kind {
                TaskKind::Look => {
                    standing = Some(runner::block_on(Box::pin(run.standing(environment)))?);
                    exit::OK
                }
                TaskKind::Start => self.start(at, run, environment)?,
                TaskKind::Resume => continue_run(run, environment)?,
                TaskKind::Check => runner::block_on(self.run_check(&entry.name, &run.cluster))?,
            };
            match code {
                exit::OK => Ok(()),
                code => Err(Failure::with_message(
                    code,
                    capture.state().why_it_ended.clone(),
                    None,
                )),
            }
        });
        let failure = outcome
            .result
            .as_ref()
            .err()
            .map(|failure| runbook_fleet::Failure {
                exit_code: failure.code,
                why: summary_of(failure),
            });
        let has_locked = capture.state().has_locked;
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

    fn start(&self, at: usize, run: &ClusterRun, environment: &Environment) -> CommandResult {
        Interrupt::check()?;
        forget_attempt(&run.run, environment)?;
        self.exec(at, environment)
    }

    /// `runbook exec` of the cluster's own saved plan.
    pub fn exec(&self, at: usize, environment: &Environment) -> CommandResult {
        let file = parse(&self.plan.clusters[at].name, &self.saved_plans[at])?;
        let args = ExecArgs {
            yes: true,
            quiet: true,
            digest: None,
            ..self.args.clone()
        };
        saved_plan::run(&args, &file, environment)
    }

    async fn run_check(&self, name: &str, cluster: &ExaminedCluster) -> CommandResult {
        let program = self.plan.check.as_deref().unwrap_or("true");
        let mut command = tokio::process::Command::new("sh");
        command
            .args(["-c", program])
            .env("RUNBOOK_CLUSTER", name)
            .env("RUNBOOK_GROUP", &cluster.group)
            .env(
                "RUNBOOK_INVENTORY",
                cluster.inventory.sources().join("\u{1f}"),
            )
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let why = match tokio::time::timeout(CHECK_LIMIT, command.output()).await {
            Ok(Ok(output)) if output.status.success() => return Ok(exit::OK),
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

fn continue_run(run: &ClusterRun, environment: &Environment) -> CommandResult {
    forget_attempt(&run.run, environment)?;
    let ExaminedCluster {
        inventory,
        connection,
        group,
    } = run.cluster.clone();
    let run = RunArgs {
        run: run.run.clone(),
        hosts: RunHostsArgs {
            inventory: inventory.inventory,
            group: Some(group),
            connection,
            variables: inventory.variables,
        },
        yes: true,
        overrides: Vec::new(),
        reason: None,
        format: ProgressFormat::Quiet,
        quiet: true,
    };
    let args = ResumeArgs {
        run,
        repeat_unknown: false,
        step: false,
    };
    resume::run(&args, environment)
}

/// Removes the journal of a start that never got a lock, because another process or run had it.
/// It would block the next start, and contradict the journal on the hosts.
fn forget_attempt(run: &str, environment: &Environment) -> Result<(), Failure> {
    let runs = runs_dir(environment);
    // Fails while a process on this machine has the journal.
    let Ok((_held, records)) = runs.open(run) else {
        return Ok(());
    };
    if !records
        .iter()
        .any(|r| matches!(r.event, Event::Locked { .. }))
    {
        let journal = runs.path(run).map_err(|error| Failure::journal(&error))?;
        std::fs::remove_dir_all(runbook_text::file::dir_of(&journal))
            .map_err(Failure::unwritable_state)?;
    }
    Ok(())
}
