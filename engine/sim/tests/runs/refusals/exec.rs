//! Runs a shipped runbook on a simulated cluster, like `runbook exec`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use miette::Diagnostic as _;
use runbook_diagnosis::advice::{Obstacle, WayForward};
use runbook_dsl::checked::{CheckedRunbook, SourceText};
use runbook_dsl::{Loader, LoaderError};
use runbook_inventory::Overrides;
use runbook_model::event::RunEnd;
use runbook_model::last_check::Initiator;
use runbook_model::plan::Plan;
use runbook_plan::{FileDigest, Files, PlanError, Request, plan, prepare};
use runbook_report::plan::{Detail, human};
use runbook_report::screen::Screen;
use runbook_report::style::Style;
use runbook_run::{RunOptions, execute, observe, stop_channel};
use runbook_sim::{MemoryJournal, SimWorld};
use serde_json::Value as Json;

use super::cluster_states::ClusterCase;

/// What the command printed and did.
pub struct ExecOutput {
    /// The exit code.
    pub code: u8,
    /// The printed text, on one line.
    pub text: String,
    pub unchanged: bool,
    /// How the run ends if it is started in any case; none: there is no plan.
    pub end: Option<RunEnd>,
}

impl ExecOutput {
    pub fn is_done(&self) -> bool {
        matches!(self.end, Some(RunEnd::Done { .. }))
    }
}

pub struct Playbooks;

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(name: &str) -> Result<SourceText, LoaderError> {
    let text = std::fs::read_to_string(root().join("playbooks").join(name));
    let text =
        text.map_err(|e| LoaderError::Unreadable { path: name.to_owned(), reason: e.to_string() })?;
    Ok(SourceText { name: name.to_owned(), text })
}

impl Loader for Playbooks {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        read(&format!("templates/{name}"))
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        read(path)
    }
}

pub fn check_shipped(name: &str) -> CheckedRunbook {
    let source = read(&format!("{name}.etcdrb")).unwrap();
    runbook_dsl::check(source, &Playbooks).unwrap().0
}

/// The control host has no files, except for the snapshot in the simulated world.
pub struct NoFiles;

impl Files for NoFiles {
    fn digest(&self, _: &str) -> Result<FileDigest, String> {
        Err("No such file".to_owned())
    }
    fn exists(&self, _: &str) -> bool {
        false
    }
    fn text(&self, _: &str) -> Option<String> {
        None
    }
    fn matching(&self, _: &str) -> Vec<String> {
        Vec::new()
    }
    fn absolute(&self, path: &str) -> String {
        Path::new("/home/ops").join(path).display().to_string()
    }
}

/// `runbook exec NAME --yes -e ...`, with the real planner and executor.
pub fn exec_shipped(
    runbook: &str,
    arguments: &[(&str, &str)],
    cluster: &ClusterCase,
) -> ExecOutput {
    let checked = check_shipped(runbook);
    let to_json = |(k, v): &(&str, &str)| ((*k).to_owned(), Json::from(*v));
    let request = Request {
        checked: &checked,
        inventory: &cluster.inventory,
        connection: &Overrides::default(),
        arguments: &arguments.iter().map(to_json).collect(),
        limit: None,
        overrides: &BTreeMap::new(),
        run: "r1",
        tool: "0.0.0",
        files: &NoFiles,
        now: 1_767_225_600,
    };
    runbook_sim::run(async {
        let world = Arc::new(SimWorld::new(cluster.model.clone()));
        world.edit(cluster.damage);
        let before = world.model().image();
        let prepared = match prepare(&request) {
            Ok(prepared) => prepared,
            Err(errors) => return bad_input(&errors, world.member_queries() == 0),
        };
        let view = observe(&world, prepared.needs(), &cluster.specs, 50).await;
        let plan = match plan(&prepared, &view) {
            Ok(plan) => plan,
            Err(errors) => return bad_input(&errors, world.model().image() == before),
        };
        let refusal = runbook_run::refusal(&plan, &view);
        let text = match &refusal {
            // The command goes on to plan these offers, which `advice` tests.
            Some(_) => {
                let obstacles = Obstacle::from_plan(&plan, &view);
                let way = WayForward::default();
                let mut screen = Screen::for_refusal(&obstacles, &way, Style::PLAIN, false).text();
                let offers = obstacles.into_iter().flat_map(|obstacle| obstacle.offers);
                // The command adds the help for the hosts that it can't use.
                let errors = view.hosts.values().filter_map(|facts| facts.as_ref().err());
                screen.extend(errors.map(|error| format!("{}\n", error.help())));
                offers.fold(screen, |text, offer| format!("{text}{offer}\n"))
            }
            None => human(&plan, Style::PLAIN, Detail::BRIEF),
        };
        // The executor must refuse the plan, too: it checks the guards on a fresh view.
        let end = execute_plan(&world, plan).await;
        ExecOutput {
            code: refusal.map_or(0, |end| end.exit_code()),
            text: join_lines(&text),
            unchanged: world.model().image() == before && world.model().log.is_empty(),
            end: Some(end),
        }
    })
}

/// For an operator who confirms everything.
pub fn run_options() -> RunOptions {
    let (_stop, stop) = stop_channel();
    let (events, _receiver) = tokio::sync::mpsc::unbounded_channel();
    RunOptions {
        operator: "root@ops1".to_owned(),
        initiator: Initiator::Operator,
        ask_to_continue: None,
        forks: 10,
        confirm: Arc::new(|_| true),
        events,
        stop,
        local_lock: None,
        repeat_unknown: false,
        plan_digest: None,
        connections: None,
        ask_step: None,
        pause_at: None,
        overrides: [].into(),
    }
}

pub async fn execute_plan(world: &Arc<SimWorld>, plan: Plan) -> RunEnd {
    let journal = Box::new(MemoryJournal::new());
    execute(world.clone(), journal, plan, run_options()).await.unwrap().end
}

fn bad_input(errors: &[PlanError], unchanged: bool) -> ExecOutput {
    let messages = errors.iter().map(|error| {
        let help = error.help().map(|h| format!("help: {h}\n"));
        format!("{error}\n{}", help.unwrap_or_default())
    });
    ExecOutput { code: 10, text: join_lines(&messages.collect::<String>()), unchanged, end: None }
}

fn join_lines(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
