//! What `exec`, `status` and `repair` do, on simulated hosts.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use miette::Diagnostic as _;
use runbook_diagnosis::advice::{
    Diagnosis, NotChosen, Obstacle, Outcome, Trials, select, stopped_run, with_stopped_run,
};
use runbook_diagnosis::{Finding, QUESTIONS, Remedy, Unfit, diagnose, remedies, warnings};
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::advice::Job;
use runbook_model::advice::command::{Command, EXEC, REPAIR};
use runbook_model::event::RunEnd;
use runbook_model::final_changes::objection_to_plan;
use runbook_model::guard::{MEMBER_TIMEOUT_MS, member_probe};
use runbook_model::history::{RunSummary, UnfinishedRun};
use runbook_model::last_check::Initiator;
use runbook_model::plan::{EMBEDDED, Plan};
use runbook_model::snapshot::KnownBackup;
use runbook_model::view::{Needs, View};
use runbook_plan::{PlanError, PlannedCluster};
use runbook_report::screen::{Diagnosed, Screen, cost};
use runbook_report::status::{Advice, AdvisedRun, KeyOutcome};
use runbook_report::style::Style;
use runbook_run::world::Observe as _;
use runbook_run::{gather_evidence, observe, refusal};
use runbook_sim::SimWorld;
use tokio::runtime::{Builder, Runtime};

use crate::blindfold::world::{Blindfold, Blindfolded};
use crate::commands;
use crate::composition::{SHIPPED, Start};
use crate::refusals::cluster_states::inventory_of;
use crate::refusals::exec::{check_shipped, execute_plan};

const BACKUP: &str = "/home/ops/backup.db";

static RUNBOOKS: LazyLock<BTreeMap<String, CheckedRunbook>> = LazyLock::new(|| {
    let checked = |name| (format!("{name}.etcdrb"), check_shipped(name));
    SHIPPED.iter().map(|shipped| checked(shipped.name)).collect()
});

pub struct Site {
    pub runtime: Runtime,
    pub world: Arc<SimWorld>,
    /// A real systemd shows the scheme of a stopped member, but a simulated one doesn't.
    inventory: Inventory,
    /// For the runbook that changes the scheme.
    without_scheme: Inventory,
    start: Start,
    blindfold: Blindfold,
    plans: Cell<usize>,
    /// The run that has stopped halfway. Simulated hosts keep no history.
    pub stopped: RefCell<Option<RunSummary>>,
}

pub struct Status {
    pub view: View,
    pub findings: Vec<Finding>,
    pub advice: Advice,
}

impl Status {
    /// What `status` prints below its table.
    pub fn screen(&self, style: Style) -> String {
        let diagnosed = Diagnosed {
            view: &self.view,
            findings: &self.findings,
            warnings: &warnings(&self.view, &self.findings),
            advice: &self.advice,
        };
        let mut screen = Screen::for_cluster(diagnosed, style, false);
        screen.add_side_notes(&self.view, &self.findings);
        screen.text()
    }
}

fn command_for(job: &Job) -> Command {
    EXEC.on("").operand(job.runbook()).variables(job.arguments())
}

impl Site {
    pub fn new(start: Start) -> Self {
        let (without_scheme, model) = start.build();
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        Self {
            world: runtime.block_on(async { Arc::new(SimWorld::new(model)) }),
            runtime,
            inventory: start.installed(),
            without_scheme,
            start,
            blindfold: Blindfold::None,
            plans: Cell::new(0),
            stopped: RefCell::default(),
        }
    }

    /// From now on, commands see less of a cluster with so many `members`.
    pub fn wear(&mut self, blindfold: Blindfold, members: usize) {
        self.blindfold = blindfold;
        let hosts = blindfold.hosts(members);
        self.without_scheme = inventory_of(&hosts, &Start::variables());
        self.inventory = inventory_of(&hosts, &(Start::variables() + self.start.scheme()));
    }

    fn eyes(&self) -> Arc<Blindfolded> {
        Arc::new(Blindfolded { world: (*self.world).clone(), blindfold: self.blindfold })
    }

    pub fn wait(&self, ms: u64) {
        self.runtime.block_on(self.world.sleep(ms));
    }

    fn planned(&self, command: &Command) -> Result<PlannedCluster, Vec<PlanError>> {
        let argument = |pair: &String| {
            let (name, value) = pair.split_once('=').unwrap();
            let json = serde_json::from_str(value).unwrap_or_else(|_| value.into());
            (name.to_owned(), json)
        };
        let with_reason = |name: &String| (name.clone(), "accepted".to_owned());
        let run = format!("run-{}", self.plans.replace(self.plans.get() + 1));
        let runbook = &command.operands[0];
        let inventory = if runbook == Job::EnableTls.runbook() {
            &self.without_scheme
        } else {
            &self.inventory
        };
        let request = commands::Command {
            arguments: command.variables.iter().map(argument).collect(),
            overrides: command.overrides.iter().map(with_reason).collect(),
            run: &run,
            ..commands::Command::new(&RUNBOOKS[runbook], inventory)
        };
        let planned = request.planned_through(&self.world, self.eyes());
        self.runtime.block_on(planned)
    }

    /// The plan of an `exec`, or what refuses it.
    pub fn plan(&self, command: &Command) -> Result<Plan, Vec<Obstacle>> {
        let obstacle = |error: &PlanError| Obstacle {
            is_question: false,
            reason: error.to_string(),
            guard: None,
            may_be_fault: error.kind().may_be_fault(),
            has_help: error.help().is_some(),
            offers: error.offer().cloned().into_iter().collect(),
        };
        match self.planned(command) {
            Err(errors) => Err(errors.iter().map(obstacle).collect()),
            Ok(PlannedCluster { mut plan, view }) if refusal(&plan, &view).is_some() => {
                // The binary has these files built in.
                for source in &mut plan.sources {
                    source.name.insert_str(0, EMBEDDED);
                }
                Err(Obstacle::from_plan(&plan, &view))
            }
            Ok(PlannedCluster { plan, .. }) => {
                self.world.edit(|model| model.declare_undos(&plan));
                Ok(plan)
            }
        }
    }

    pub fn exec(&self, command: &Command) -> Result<RunEnd, Vec<Obstacle>> {
        let plan = self.plan(command)?;
        if plan.converged.is_some() {
            return Ok(RunEnd::Done { changed: false });
        }
        // This run overtakes it.
        self.stopped.take();
        Ok(self.runtime.block_on(execute_plan(&self.world, plan)))
    }

    async fn examine(&self) -> View {
        let members = self.inventory.members_of("etcd", &Overrides::default());
        let members = members.unwrap().into_iter();
        let declared: BTreeMap<_, _> = members.map(|one| (one.host.clone(), one)).collect();
        let look = async |specs: &BTreeMap<_, _>| {
            let mut needs = Needs { members: specs.clone(), ..Needs::default() };
            let probes = needs.members.iter();
            needs.hosts = (probes.map(|(host, spec)| (host.clone(), member_probe(spec)))).collect();
            needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
            needs.query.hash_at = Some(0);
            observe(&self.eyes(), &needs, specs, 50).await
        };
        let installed = look(&declared).await.installed_members(&declared);
        let mut view = look(&installed).await;
        view.unfinished = self.stopped.borrow().clone().map(|summary| UnfinishedRun {
            run: summary.run.clone(),
            summary: Some(summary),
            ..UnfinishedRun::default()
        });
        // Blank hosts have never been backed up.
        if self.start != Start::Fresh {
            view.backups.push(KnownBackup {
                id: BACKUP.to_owned(),
                path: BACKUP.to_owned(),
                revision: self.world.model().control[BACKUP].facts().revision,
                ..KnownBackup::default()
            });
        }
        gather_evidence(&self.eyes(), &mut view, QUESTIONS, true).await;
        view
    }

    /// `allowed` has the operator's overrides, and `tried` the runs that this repair has made in vain.
    pub fn status(&self, allowed: &[String], tried: &[Remedy]) -> Status {
        let view = self.runtime.block_on(self.examine());
        let findings = diagnose(&view);
        let selection = select(remedies(&view, &findings, tried), allowed, |remedy| {
            let refused = |why: Unfit| NotChosen::new(remedy.job.runbook(), why);
            let names = remedy.may_override.iter().map(|(name, _)| *name);
            let given = names.filter(|name| allowed.iter().any(|own| own == name));
            let planned = self.planned(&command_for(&remedy.job).overrides(given));
            let planned = planned.map_err(|errors| refused(errors[0].to_string().into()))?;
            let needed = remedy.overrides_for(&planned.plan).map_err(refused)?;
            if let Some(why) = objection_to_plan(&planned.plan, Initiator::Repair, &planned.view) {
                return Err(refused(why.to_string().into()));
            }
            let overrides: Vec<_> = needed.iter().map(|(name, _)| (*name).to_owned()).collect();
            Ok(AdvisedRun {
                gives_up: needed.iter().map(|(_, loss)| (*loss).to_owned()).collect(),
                repair_command: REPAIR.on("").overrides(&overrides).to_string(),
                exec_command: command_for(&remedy.job).overrides(&overrides),
                overrides,
                keys: KeyOutcome::new(&remedy, &planned.plan, &planned.view, &view),
                remedy,
            })
        });
        let has_rival = selection.rival.is_some();
        let mut advice = Advice { has_rival, ..Advice::new(selection, &view, &findings, "") };
        if let Some(run) = stopped_run(&view) {
            advice.steps = with_stopped_run(run, &findings, advice.steps);
        }
        Status { view, findings, advice }
    }
}

/// A request on a site.
pub struct Refused<'a>(pub &'a Site, pub &'a Command);

impl Refused<'_> {
    fn outcome(&self, command: &Command) -> Outcome {
        match self.0.plan(command) {
            Ok(plan) if plan.converged.is_some() => Outcome::DoesNothing,
            Ok(plan) => Outcome::Runs(cost(&plan)),
            Err(obstacles) => Outcome::Refused(obstacles),
        }
    }
}

impl Trials for Refused<'_> {
    fn request(&self) -> Command {
        self.1.clone()
    }

    fn plan_again(&mut self, variables: &[String], overrides: &[String]) -> Outcome {
        let command = self.request().variables(variables.to_vec());
        self.outcome(&command.overrides(overrides))
    }

    fn plan_job(&mut self, job: &Job) -> (Command, Outcome) {
        (command_for(job), self.outcome(&command_for(job)))
    }

    fn diagnose(&mut self) -> Option<Diagnosis> {
        let status = self.0.status(&[], &[]);
        Some(Diagnosis {
            needs_own_screen: status.advice.lists_commands(),
            doubt: status.advice.doubt,
            missing_flags: Vec::new(),
            view: status.view,
            findings: status.findings,
            steps: status.advice.steps,
            repair: REPAIR.on(""),
        })
    }
}
