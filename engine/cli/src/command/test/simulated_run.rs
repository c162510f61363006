//! Plans and runs a runbook in the simulated cluster of a test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use miette::Diagnostic as _;
use runbook_dsl::checked::{CheckedRunbook, GuardUse};
use runbook_dsl::span::Node;
use runbook_dsl::test_spec::{EventTime, Expectation, RunOutcome, StepPhase, Test, TestEvent};
use runbook_inventory::{Inventory, Overrides};
use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::guard::Verdict;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::later_run::LaterRun;
use runbook_model::plan::{Plan, PlannedGuard};
use runbook_model::view::{Needs, View};
use runbook_operations::context::{Failure, exit, summary_of};
use runbook_operations::plan::observation::plan_simulated;
use runbook_operations::run::later_runs;
use runbook_plan::{PlanError, PlannedCluster, PreparedRequest, Request, evaluate_guards, prepare};
use runbook_report::plan::summarize;
use runbook_report::run::replay;
use runbook_run::{observe_guards, refusal};
use runbook_sim::scenario::{ScenarioEnd, ScenarioEvent, StepTrigger, Timing, differences, play};
use runbook_sim::{Fault, Model, SimWorld};
use serde_json::Value as Json;

use super::cluster::initial_state;
use super::files::{NOW, SimulatedFiles, is_simulated, parameter_path};
use super::inventory::inventory;
use crate::command::simulated::given::{host_event, literal_json};
use crate::command::simulated::sequence::{FORKS, Line, SimulatedSequence};

/// Fixed ID of simulated runs.
const RUN: &str = "simulated";

/// The result of a test's run.
#[derive(Debug)]
pub(super) struct SimulatedRun {
    pub(super) end: RunOutcome,
    /// How the run ended, in words.
    pub(super) description: String,
    /// Guards that stopped it.
    pub(super) refusals: Vec<GuardRefusal>,
    /// Whether each `when` line happened.
    pub(super) happened: Vec<bool>,
    /// What changed.
    pub(super) changes: Vec<String>,
    /// The hosts at the end.
    pub(super) model: Model,
    /// Verdicts of the expected guards, in the order of the test, or why there was no run.
    pub(super) guards: Result<Vec<(String, Verdict)>, String>,
    /// The run's journal in words.
    pub(super) log: Vec<String>,
    records: Vec<Record>,
}

/// A guard that doesn't hold.
#[derive(Debug)]
pub(super) struct GuardRefusal {
    pub(super) name: String,
    /// The guard with its arguments.
    text: String,
    observed: String,
    /// Whether the condition is just one guard.
    is_single: bool,
}

impl GuardRefusal {
    fn new(text: &str, verdict: &Verdict) -> Self {
        let bare = text.strip_prefix("not ").unwrap_or(text);
        let name = bare.split('(').next().unwrap_or_default();
        Self {
            name: name.to_owned(),
            text: text.to_owned(),
            is_single: is_one_call(bare),
            observed: verdict.headline().to_owned(),
        }
    }

    /// Whether the guard with this name is the whole condition, or one of those that decided it. A
    /// verdict begins the reasons of each of those with the guard.
    pub(super) fn is_by(&self, guard: &str) -> bool {
        let starts =
            |text: &str| text.strip_prefix(guard).is_some_and(|rest| rest.starts_with('('));
        let mut reasons = self.observed.split("; ").flat_map(|reason| reason.split(": "));
        (self.name == guard && self.is_single) || reasons.any(starts)
    }
}

/// Whether the first parenthesis of a text is closed at its end. Those in quoted text don't count.
fn is_one_call(text: &str) -> bool {
    let mut depth = 0;
    let mut is_quoted = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if is_quoted => {
                characters.next();
            }
            '"' => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted && depth == 1 => return characters.next().is_none(),
            ')' if !is_quoted => depth -= 1,
            _ => {}
        }
    }
    true
}

impl SimulatedRun {
    /// A run that never started because of bad input.
    fn bad_input(test: &Test, errors: &[PlanError]) -> Self {
        let messages = errors.iter().map(|error| {
            let help = error.help().map(|h| format!(" ({h})")).unwrap_or_default();
            format!("{error}{help}")
        });
        let messages: Vec<String> = messages.collect();
        let end = if errors.iter().any(|error| error.kind().is_refusal()) {
            RunOutcome::Refused
        } else {
            RunOutcome::BadInput
        };
        Self {
            end,
            description: format!("{}: {}", end.as_str(), messages.join("; ")),
            refusals: Vec::new(),
            happened: vec![false; test.when.len()],
            changes: Vec::new(),
            model: Model::default(),
            guards: Err("the run never started".to_owned()),
            log: Vec::new(),
            records: Vec::new(),
        }
    }

    /// Adds the run of a later runbook.
    fn continue_with(&mut self, runbook: &str, later: Self) {
        self.end = later.end;
        self.description = format!("{} (in `{runbook}`)", later.description);
        self.refusals = later.refusals;
        self.model = later.model;
        self.log.extend(later.log);
    }

    /// A later run couldn't be requested.
    fn stop(&mut self, failure: &Failure) {
        self.end =
            if failure.code == exit::REFUSED { RunOutcome::Refused } else { RunOutcome::Failed };
        self.description = format!("{}: {}", self.end.as_str(), summary_of(failure));
    }
}

/// Runs a test's runbook, and those that follow it.
///
/// # Errors
/// The test's `given` lines don't make a valid inventory.
pub(super) fn run(runbook: &CheckedRunbook, test: &Test) -> Result<SimulatedRun, Failure> {
    let files = SimulatedFiles::new(runbook, &test.given)?;
    let inventory = inventory(runbook, &test.given, &files.pki_dir(), &BTreeMap::new())?;
    let arguments = TestArguments::new(runbook, test);
    let request = arguments.request(runbook, &inventory, &files);
    let prepared = match prepare(&request) {
        Ok(prepared) => prepared,
        Err(errors) => return Ok(SimulatedRun::bad_input(test, &errors)),
    };
    let model = initial_state(&test.given, &inventory, &files, &prepared)?;
    let first = runbook_sim::run(async {
        let world = SimWorld::new(model);
        let planned = plan_simulated(&request, &world, |_, _| {}).await?;
        let (run, before) = simulate(&world, &planned, &test.when).await;
        Ok::<_, Vec<PlanError>>((planned, run, before))
    });
    let (PlannedCluster { plan, view }, mut run, before) = match first {
        Ok(first) => first,
        Err(errors) => return Ok(SimulatedRun::bad_input(test, &errors)),
    };

    // After `resume`, the later runs are only printed.
    let mut events = test.when.iter().map(|line| &line.value);
    if run.end == RunOutcome::Done && !events.any(|e| matches!(e, TestEvent::OperatorResumes)) {
        let mut sequence = SimulatedSequence::default();
        sequence.add(runbook, &plan, &run.records);
        run_later_runbooks(sequence, runbook, test, &files, &mut run)?;
    }

    run.changes = differences(&before, &run.model, &faulty_hosts(test));
    // A later run may work on members that the first one doesn't name.
    let mut members = plan.members.clone();
    if !runbook.then().is_empty() {
        let all = inventory.members_of("etcd", request.connection).unwrap_or_default();
        for spec in all {
            members.entry(spec.host.clone()).or_insert(spec);
        }
    }
    run.guards = runbook_sim::run(async {
        let world = Arc::new(SimWorld::after(run.model.clone(), Model::default()));
        check_guards(&world, &prepared, &view, &members, test).await
    });
    Ok(run)
}

/// The test's outcome becomes that of the last run.
fn run_later_runbooks(
    mut sequence: SimulatedSequence,
    first: &CheckedRunbook,
    test: &Test,
    files: &SimulatedFiles,
    whole: &mut SimulatedRun,
) -> Result<(), Failure> {
    for number in 2.. {
        let next = sequence.next_line(&whole.model).and_then(|line| {
            let values = line.as_ref().map(|line| later_runs::arguments(&line.later));
            Ok(line.zip(values.transpose()?))
        });
        let (Line { later, runbook, .. }, values) = match next {
            Ok(Some(next)) => next,
            Ok(None) => break,
            Err(failure) => {
                whole.stop(&failure);
                break;
            }
        };
        let (arguments, variables) = TestArguments::for_later(&runbook, &later, values, test);
        let inventory = inventory(first, &test.given, &files.pki_dir(), &variables)?;
        let id = format!("{RUN}-{number}");
        let request = Request { run: &id, ..arguments.request(&runbook, &inventory, files) };

        let simulated = match prepare(&request) {
            Ok(prepared) => {
                let setup = initial_state(&test.given, &inventory, files, &prepared)?;
                runbook_sim::run(async {
                    let world = SimWorld::after(whole.model.clone(), setup);
                    let planned = plan_simulated(&request, &world, |_, _| {}).await?;
                    let (run, _) = simulate(&world, &planned, &[]).await;
                    sequence.add(&runbook, &planned.plan, &run.records);
                    Ok(run)
                })
            }
            Err(errors) => Err(errors),
        };
        let run = simulated.unwrap_or_else(|errors| SimulatedRun {
            model: whole.model.clone(),
            ..SimulatedRun::bad_input(test, &errors)
        });
        whole.continue_with(runbook.name(), run);
        if whole.end != RunOutcome::Done {
            break;
        }
    }
    Ok(())
}

/// What an operator would pass on the command line.
struct TestArguments {
    arguments: BTreeMap<String, Json>,
    overrides: BTreeMap<String, String>,
    connection: Overrides,
}

impl TestArguments {
    fn new(runbook: &CheckedRunbook, test: &Test) -> Self {
        let given = test.given.parameters.iter();
        let mut arguments: BTreeMap<String, Json> =
            given.map(|(name, value)| (name.clone(), literal_json(value))).collect();
        for parameter in runbook.settable_parameters() {
            if is_simulated(parameter, &test.given) {
                let path = parameter_path(parameter, &test.given);
                arguments.insert(parameter.name.value.clone(), Json::from(path));
            }
        }
        let overrides = test.given.overrides.iter();
        Self {
            arguments,
            overrides: overrides.map(|name| (name.clone(), "a test".to_owned())).collect(),
            connection: Overrides::default(),
        }
    }

    /// Also returns those of the `values` that are inventory variables.
    fn for_later(
        runbook: &CheckedRunbook,
        later: &LaterRun,
        mut values: BTreeMap<String, Json>,
        test: &Test,
    ) -> (Self, BTreeMap<String, Json>) {
        let mut arguments = Self::new(runbook, test).arguments;
        arguments.retain(|name, _| later.secrets.contains(name));
        for parameter in runbook.settable_parameters() {
            let name = &parameter.name.value;
            arguments.extend(values.remove(name).map(|value| (name.clone(), value)));
        }
        let own = Self {
            arguments,
            overrides: later.overrides.clone(),
            connection: Overrides::default(),
        };
        (own, values)
    }

    fn request<'a>(
        &'a self,
        checked: &'a CheckedRunbook,
        inventory: &'a Inventory,
        files: &'a SimulatedFiles,
    ) -> Request<'a> {
        Request {
            checked,
            inventory,
            connection: &self.connection,
            arguments: &self.arguments,
            limit: None,
            overrides: &self.overrides,
            run: RUN,
            tool: crate::version::TOOL,
            files,
            now: NOW,
        }
    }
}

/// Also returns the hosts before the run, with the keys that `events` have written: those are no
/// changes of the run.
async fn simulate(
    world: &SimWorld,
    planned: &PlannedCluster,
    events: &[Node<TestEvent>],
) -> (SimulatedRun, Model) {
    let PlannedCluster { plan, view } = planned;
    world.edit(|model| model.declare_undos(plan));
    let mut before = world.model();
    let mut run = match refused_at_start(plan, view) {
        Some(run) => SimulatedRun { happened: vec![false; events.len()], ..run },
        None => run_plan(world, plan, events).await,
    };
    let lines = events.iter().zip(&run.happened);
    for (line, _) in lines.filter(|(_, happened)| **happened) {
        if let TestEvent::KeyChanges { key, value, .. } = &line.value {
            before.put_through_any(key, value);
        }
    }
    run.model = world.model();
    (run, before)
}

/// A plan that a real run would refuse to start.
fn refused_at_start(plan: &Plan, view: &View) -> Option<SimulatedRun> {
    let unreachable = matches!(refusal(plan, view)?, RunEnd::Unreachable { .. });
    let texts = summarize(plan).refusing;
    let guards = plan.requires.iter().filter(|g| texts.contains(&g.text));
    let refusals: Vec<_> = guards.map(|g| GuardRefusal::new(&g.text, &g.verdict)).collect();
    let first = refusals
        .first()
        .map(|guard| format!("{}: {}", guard.text, guard.observed))
        .unwrap_or_default();
    Some(SimulatedRun {
        end: if unreachable { RunOutcome::Unreachable } else { RunOutcome::Refused },
        description: if unreachable {
            format!("unreachable: a host doesn't respond, and {first}")
        } else {
            format!("refused by {first}")
        },
        log: refusals
            .iter()
            .map(|guard| format!("the plan is refused by {}: {}", guard.text, guard.observed))
            .collect(),
        refusals,
        happened: Vec::new(),
        changes: Vec::new(),
        model: Model::default(),
        guards: Ok(Vec::new()),
        records: Vec::new(),
    })
}

async fn run_plan(world: &SimWorld, plan: &Plan, when: &[Node<TestEvent>]) -> SimulatedRun {
    let lines = when.iter().map(|w| scenario_events(&w.value, plan));
    let lines: Vec<Option<Vec<ScenarioEvent>>> = lines.collect();
    let events: Vec<ScenarioEvent> = lines.iter().flatten().flatten().cloned().collect();
    let result = play(world, plan, &events).await;
    let (end, description) = outcome_of(&result.end);
    let mut happened = result.happened.iter();
    let happened = lines.iter().map(|line| match line {
        Some(events) => happened.by_ref().take(events.len()).all(|h| *h),
        None => false,
    });
    SimulatedRun {
        end,
        description,
        refusals: if end == RunOutcome::Refused {
            find_refusals(&result.records, plan)
        } else {
            Vec::new()
        },
        happened: happened.collect(),
        changes: Vec::new(),
        model: Model::default(),
        guards: Ok(Vec::new()),
        log: replay(&result.records).lines().map(str::to_owned).collect(),
        records: result.records,
    }
}

/// The events of a `when` line; none if the plan has no such step.
fn scenario_events(event: &TestEvent, plan: &Plan) -> Option<Vec<ScenarioEvent>> {
    let trigger = |time: &EventTime| {
        let timing = match time.phase {
            StepPhase::Before => Timing::Before,
            StepPhase::In => Timing::During,
            StepPhase::After => Timing::After,
        };
        let step = step_number(time.step, None, plan)?;
        Some(StepTrigger { timing, step })
    };
    let moment = |at: &Option<EventTime>| match at {
        Some(time) => trigger(time).map(Some),
        None => Some(None),
    };
    let order_fault = |host: &String, step, fault| {
        let host = HostName::new(host.clone());
        let step = step_number(step, Some(&host), plan)?;
        Some(vec![ScenarioEvent::OrderFault { host, step, fault }])
    };
    match event {
        TestEvent::HostsChange { hosts, state, at } => {
            let event = host_event(*state)?;
            let at = moment(at)?;
            let change = |host: &String| ScenarioEvent::HostsChange {
                hosts: vec![HostName::new(host.clone())],
                event,
                at,
            };
            Some(hosts.iter().map(change).collect())
        }
        TestEvent::KeyChanges { key, value, at } => Some(vec![ScenarioEvent::Put {
            key: key.clone(),
            value: value.clone(),
            at: moment(at)?,
        }]),
        TestEvent::ConnectionDrops { host, step } => order_fault(host, *step, Fault::LostDuring),
        TestEvent::ActionFails { host, step } => {
            order_fault(host, *step, Fault::Fails { action: 0 })
        }
        TestEvent::RunbookKilled(time) => Some(vec![ScenarioEvent::Kill(trigger(time)?)]),
        TestEvent::OperatorResumes => Some(vec![ScenarioEvent::Resume]),
        TestEvent::OperatorRollsBack => Some(vec![ScenarioEvent::RollBack]),
    }
}

/// The number of the step at this place in the runbook. In a loop, it is the first one for `host`.
fn step_number(
    step: runbook_dsl::span::Span,
    host: Option<&HostName>,
    plan: &Plan,
) -> Option<usize> {
    let at = |s: &&runbook_model::plan::PlanStep| {
        (s.place.source, s.place.start) == (step.source, step.start)
    };
    let for_host =
        plan.steps().filter(at).find(|s| s.work.iter().any(|work| Some(&work.host) == host));
    for_host.or_else(|| plan.steps().find(at)).map(|s| s.number)
}

/// Guards that stopped the run: those required that didn't hold when last checked.
fn find_refusals(records: &[Record], plan: &Plan) -> Vec<GuardRefusal> {
    let refuses = |record: &Record| match &record.event {
        Event::GuardChecked { step, text, verdict, overridden: None, .. }
            if !verdict.holds() && requires(plan, *step, text) =>
        {
            Some(GuardRefusal::new(text, verdict))
        }
        _ => None,
    };
    let Some(last) = records.iter().rposition(|record| refuses(record).is_some()) else {
        return Vec::new();
    };
    // Guards that are checked together are adjacent in the journal.
    let checked = records[..=last].iter().rev();
    let checked = checked.take_while(|r| matches!(r.event, Event::GuardChecked { .. }));
    checked.filter_map(refuses).collect()
}

/// Whether a step, or the run itself, requires this guard.
fn requires(plan: &Plan, step: Option<usize>, text: &str) -> bool {
    let of_step = plan.steps().find(|s| Some(s.number) == step);
    let guards = of_step.map_or(&plan.requires, |s| &s.requires);
    guards.iter().any(|g| g.text == text && !g.warn_only)
}

fn outcome_of(end: &ScenarioEnd) -> (RunOutcome, String) {
    let end = match end {
        ScenarioEnd::Run(end) => end,
        ScenarioEnd::Killed => {
            return (RunOutcome::Interrupted, "interrupted: the process was killed".to_owned());
        }
        ScenarioEnd::Refused(why) => return (RunOutcome::Refused, format!("refused: {why}")),
    };
    match end {
        RunEnd::Done { changed: true } => (RunOutcome::Done, "done".to_owned()),
        RunEnd::Done { changed: false } => (RunOutcome::Done, "done, no changes needed".to_owned()),
        RunEnd::Refused { reason } => (RunOutcome::Refused, format!("refused: {reason}")),
        RunEnd::Failed { reason } => (RunOutcome::Failed, format!("failed: {reason}")),
        RunEnd::Unreachable { reason } => {
            (RunOutcome::Unreachable, format!("unreachable: {reason}"))
        }
        RunEnd::RolledBack { reason, .. } => {
            (RunOutcome::RolledBack, format!("rolled back: {reason}"))
        }
        RunEnd::Unknown { reason } => (RunOutcome::Unknown, format!("unknown: {reason}")),
        RunEnd::Stuck { reason } => (RunOutcome::Stuck, format!("stuck: {reason}")),
        // There are no other runs in a simulation.
        RunEnd::Locked { holder } => (RunOutcome::Stuck, format!("locked by {holder}")),
        RunEnd::LockLost { reason } => (RunOutcome::Stuck, reason.clone()),
        RunEnd::Interrupted => (RunOutcome::Interrupted, "interrupted".to_owned()),
    }
}

/// Hosts that the test injects faults into.
fn faulty_hosts(test: &Test) -> BTreeSet<HostName> {
    let hosts = test.when.iter().flat_map(|line| match &line.value {
        TestEvent::HostsChange { hosts, .. } => hosts.clone(),
        _ => Vec::new(),
    });
    hosts.map(HostName::new).collect()
}

/// Checks the expected guards on a fresh view.
async fn check_guards(
    world: &Arc<SimWorld>,
    prepared: &PreparedRequest<'_>,
    view: &View,
    members: &BTreeMap<HostName, MemberSpec>,
    test: &Test,
) -> Result<Vec<(String, Verdict)>, String> {
    let expected: Vec<GuardUse> = test
        .expect
        .iter()
        .filter_map(|e| match &e.value {
            Expectation::Guard(guard) => Some(guard.as_ref().clone()),
            _ => None,
        })
        .collect();
    let guards = evaluate_guards(prepared, view, &expected)
        .map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;
    let guard_refs: Vec<&PlannedGuard> = guards.iter().collect();
    let now = observe_guards(world, &guard_refs, Needs::default(), members, FORKS).await;
    Ok(guards.iter().map(|g| (g.text.clone(), g.evaluate(&now))).collect())
}
