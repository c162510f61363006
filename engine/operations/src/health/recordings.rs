//! Diagnoses recorded clusters, and plans every shipped runbook on them. The recordings and the
//! expected reports are in `recordings/`. `tests/lab/record` records them again.

mod disguises;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use runbook_diagnosis::{Cause, diagnose, remedies};
use runbook_model::facts::Speaker;
use runbook_model::plan::{Change, HostWork, Plan, PlanItem, PlanStep};
use runbook_model::secret::SecretText;
use runbook_model::version::Version;
use runbook_model::view::View;
use runbook_report::screen::{Diagnosed, Screen};
use runbook_report::status::table;
use runbook_report::style::Style;
use sha2::{Digest as _, Sha256};

use super::advice::advise;
use super::examination::{Depth, Examination, examine};
use crate::cluster::recorded::{Answers, Recording};
use crate::context::{
    ClusterUi, Context, Environment, Failure, Notice, RolloutUi, RunStart, RunUi, Ui,
};
use crate::inputs::library::{EMBEDDED, RUNBOOKS};
use crate::inputs::request::{ClusterRequest, InventoryRequest, MEMBER_GROUP, VariableOptions};
use crate::plan::attempts::plan_dry_run;

/// `tests/lab/record` sets it to the operator's directory while the real cluster is up.
const LIVE_DIR: &str = "RUNBOOK_TEST_RECORD";
/// Stands for the operator's directory in recordings and reports.
const DIR: &str = "$DIR";
/// Line breaks would depend on the length of that directory's path.
const UNWRAPPED: Style = Style { color: false, width: 10_000 };

macro_rules! layouts {
    ($($layout:ident: $($state:ident),*;)*) => {$(
        mod $layout {$(
            #[test]
            fn $state() {
                super::check(stringify!($layout), stringify!($state));
            }
        )*}
    )*};
}

layouts! {
    own: healthy, broken;
    kubespray: healthy, broken;
    debian: healthy, broken;
    kubeadm: healthy, broken;
    k3s: healthy, broken;
    containers: healthy, broken;
    pods: healthy, unscheduled, broken, emptied, held;
}

fn check(layout: &'static str, state: &str) {
    if let Some(dir) = std::env::var_os(LIVE_DIR) {
        return record(layout, state, dir.into());
    }
    let saved = saved_dir(layout);
    let report = replay(layout, state, |_| {}, Operator::report);
    insta::with_settings!({
        snapshot_path => saved,
        prepend_module_to_snapshot => false,
        omit_expression => true,
    }, {
        insta::assert_snapshot!(state, report);
    });
}

#[test]
#[should_panic(expected = "run `tests/lab/record debian`")]
fn a_new_question_names_the_command_that_records_it() {
    replay(
        "debian",
        "healthy",
        |inventory| {
            *inventory += "etcd_data_dir=/srv/elsewhere\n";
        },
        Operator::report,
    );
}

fn saved_dir(layout: &str) -> PathBuf {
    let recordings = Path::new(env!("CARGO_MANIFEST_DIR")).join("recordings");
    recordings.join(layout)
}

fn record(layout: &'static str, state: &str, dir: PathBuf) {
    let mut answers = Answers::default();
    answers.time_s = jiff::Timestamp::now().as_second();
    let operator = Operator::new(layout, true, answers, dir);
    let report = operator.report();
    let answers = operator.recording.answers.lock().unwrap().to_json();
    fs::write(operator.dir.join(format!("{state}.json")), answers).unwrap();
    fs::write(operator.dir.join(format!("{state}.txt")), report).unwrap();
}

fn replay<T>(
    layout: &'static str,
    state: &str,
    edit_inventory: impl Fn(&mut String),
    work: fn(&Operator) -> T,
) -> T {
    let saved = saved_dir(layout);
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().canonicalize().unwrap();
    unpack(&saved.join("operator"), &dir, Path::new(""));
    let mut inventory = fs::read_to_string(dir.join("lab.inv")).unwrap();
    edit_inventory(&mut inventory);
    fs::write(dir.join("lab.inv"), inventory).unwrap();
    let json = fs::read_to_string(saved.join(format!("{state}.json"))).unwrap();
    let answers = serde_json::from_str(&json.replace(DIR, dir.to_str().unwrap())).unwrap();
    work(&Operator::new(layout, false, answers, dir))
}

/// Copies the inventory, the backup and the certificates, and adds each certificate's key.
fn unpack(from: &Path, to: &Path, below: &Path) {
    fs::create_dir_all(to.join(below)).unwrap();
    for entry in fs::read_dir(from.join(below)).unwrap() {
        let name = below.join(entry.unwrap().file_name());
        if from.join(&name).is_dir() {
            unpack(from, to, &name);
            continue;
        }
        let content = match String::from_utf8(fs::read(from.join(&name)).unwrap()) {
            Ok(text) => text.replace(DIR, to.to_str().unwrap()).into_bytes(),
            Err(binary) => binary.into_bytes(),
        };
        fs::write(to.join(&name), content).unwrap();
        if name.extension().is_some_and(|extension| extension == "crt") {
            let key = name.with_extension("key");
            fs::write(to.join(&key), key_from_name(&key)).unwrap();
        }
    }
}

/// The same Ed25519 key as `key_from_name` in `tests/lab/record`, so that no key is stored.
fn key_from_name(name: &Path) -> String {
    let mut der = hex::decode("302e020100300506032b657004220420").unwrap();
    der.extend(Sha256::digest(name.to_str().unwrap()));
    let label = "PRIVATE KEY";
    let text = BASE64_STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

/// Runs commands in a directory with the inventory `lab.inv`.
struct Operator {
    dir: PathBuf,
    recording: Arc<Recording>,
}

impl Operator {
    fn new(layout: &'static str, is_live: bool, answers: Answers, dir: PathBuf) -> Self {
        let recording = Arc::new(Recording { layout, is_live, answers: Mutex::new(answers) });
        Self { dir, recording }
    }

    /// Each command has its own, as in the product.
    fn context(&self) -> Context {
        let environment = Environment {
            dry_run_time_s: Some(self.recording.answers.lock().unwrap().time_s),
            ..Environment::in_directory(&self.dir)
        };
        let context = Context::new(environment, Arc::new(Unattended));
        context.allow_host_certificate();
        self.recording.attach(&context);
        context
    }

    fn cluster(&self) -> ClusterRequest {
        let file = self.dir.join("lab.inv").display().to_string();
        let inventory = InventoryRequest::new(vec![file], &VariableOptions::default());
        let mut cluster = ClusterRequest::offline(inventory, MEMBER_GROUP);
        cluster.connection.forks = 5;
        cluster
    }

    /// The variables that install a release on hosts with units. A plan doesn't unpack the archive.
    fn offer_archive(&self, version: &str) -> Option<String> {
        let file = self.dir.join(format!("etcd-v{version}-linux-amd64.tar.gz"));
        fs::write(&file, "").unwrap();
        let file = file.display();
        let sum = hex::encode(Sha256::digest(""));
        let has_units = ["own", "kubespray", "debian"].contains(&self.recording.layout);
        has_units
            .then(|| format!("etcd_install=archive etcd_archive={file} etcd_archive_sha256={sum}"))
    }

    fn plan(&self, runbook: String, argument: Option<&str>) -> Result<Plan, Failure> {
        let mut request = self.cluster().with_runbook(runbook);
        let extra = &mut request.inventory.variables.extra;
        extra.extend(argument.map(str::to_owned));
        let version = argument.and_then(|text| text.strip_prefix("version="));
        extra.extend(version.and_then(|version| self.offer_archive(version)));
        Ok(plan_dry_run(&request, &self.context())?.plan)
    }

    fn report(&self) -> String {
        let context = self.context();
        let examination = examine(&self.cluster(), Depth::Quick, &context).unwrap();
        check_way_forward(examination.view.clone());
        check_kind_without_processes(&examination.view);
        let advice = advise(&examination, &context);
        let Examination { view, findings, .. } = &examination;
        let diagnosed = Diagnosed {
            view,
            findings,
            warnings: &runbook_diagnosis::warnings(view, findings),
            advice: &advice,
        };
        let mut screen = Screen::for_cluster(diagnosed, UNWRAPPED, false);
        screen.add_side_notes(view, findings);
        let mut report = format!("== status\n{}{}", table(view, UNWRAPPED), screen.text());
        for runbook in RUNBOOKS {
            let name = runbook.name.trim_end_matches(".etcdrb");
            let argument = argument_for(name, &examination.view);
            let lines = match self.plan(format!("{EMBEDDED}{}", runbook.name), argument.as_deref())
            {
                Ok(plan) => plan_lines(&plan),
                Err(failure) => failure_lines(&failure),
            };
            let flag = argument.map_or_else(String::new, |text| format!(" -e {text}"));
            report += &format!("\n== {name}{flag}\n{}\n", lines.join("\n"));
        }
        report.replace(self.dir.to_str().unwrap(), DIR)
    }
}

/// There is a run or a specific task, also if nothing that etcd has printed is understood.
fn check_way_forward(mut view: View) {
    for _ in 0..2 {
        let findings = diagnose(&view);
        let found = remedies(&view, &findings, &[]);
        let has_task = findings.iter().any(|one| one.task.is_some() && one.cause != Cause::Crashes);
        assert!(
            findings.is_empty()
                || has_task
                || !found.candidates.is_empty()
                || !found.choices.is_empty(),
            "{findings:?}"
        );
        for log in view.hosts.values_mut().flatten().map(|facts| &mut facts.log) {
            let own = log.lines.iter_mut().filter(|line| line.speaker == Speaker::Etcd);
            for line in own.map(|line| &mut line.text).chain(&mut log.notable).chain(&mut log.tail)
            {
                *line = "the moon is full".to_owned();
            }
        }
    }
}

/// A member is recognized as the same kind of installation, whether its processes run or not.
fn check_kind_without_processes(view: &View) {
    let mut stopped = view.clone();
    for facts in stopped.hosts.values_mut().flatten() {
        facts.etcd_processes.clear();
        for service in facts.services.values_mut() {
            service.pid = 0;
            service.active = "inactive".to_owned();
        }
    }
    for host in view.specs.keys() {
        let kind = |view: &View| {
            let found = view.installation_on_host(host)?;
            let runtime = std::mem::discriminant(&found.runtime);
            Some((format!("{runtime:?}"), found.distribution(), found.tool(), found.is_blank()))
        };
        assert_eq!(kind(&stopped), kind(view), "{host}");
    }
}

/// What a runbook requires, or what gives it something to do.
fn argument_for(runbook: &str, view: &View) -> Option<String> {
    let serving = view.cluster.serving().next();
    let version = serving.map_or("3.5.16", |(_, status)| &status.version);
    let mut version = Version::parse(version).unwrap();
    Some(match runbook {
        "configure" => "set=snapshot-count=5000".to_owned(),
        "downgrade" => format!("version={}.{}.30", version.major, version.minor - 1),
        "enable-auth" => "root_password=never-shown".to_owned(),
        "move-data" => "to=/srv/moved".to_owned(),
        "replace" | "scale-down" => format!("member={}", view.specs.keys().last().unwrap()),
        "restore-keys" => "prefix=/app/".to_owned(),
        "rotate-certs" => "force=true".to_owned(),
        "set-quota" => "etcd_quota_bytes=4GiB".to_owned(),
        "upgrade" => {
            version.patch += 1;
            format!("version={version}")
        }
        _ => return None,
    })
}

fn failure_lines(failure: &Failure) -> Vec<String> {
    let mut lines = Vec::new();
    for report in &failure.reports {
        lines.push(format!("error (exit code {}): {report}", failure.code));
        lines.extend(report.help().map(|help| format!("  help: {help}")));
    }
    lines
}

/// Has the steps if the plan would run, or if overrides would let it.
fn plan_lines(plan: &Plan) -> Vec<String> {
    if let Some(reason) = &plan.converged {
        return vec![format!("nothing to do: {reason}")];
    }
    let mut lines = Vec::new();
    for guard in plan.requires.iter().filter(|guard| !guard.verdict.holds()) {
        let kind = match &guard.override_name {
            _ if !guard.refuses() => "warning".to_owned(),
            Some(name) => format!("refused without --override {name}"),
            None => "refused".to_owned(),
        };
        let text = &guard.text;
        let why = guard.verdict.headline();
        lines.push(format!("{kind}: {text}: {why}"));
    }
    let mut refusing = plan.requires.iter().filter(|guard| guard.refuses());
    if refusing.any(|guard| guard.override_name.is_none()) {
        return lines;
    }
    lines.extend(plan.warnings.iter().map(|text| format!("warning: {text}")));
    lines.extend(plan.details.iter().map(|text| format!("detail: {text}")));
    for item in &plan.items {
        match item {
            PlanItem::Step(step) => lines.extend(step_lines(step)),
            PlanItem::OutageBegins { .. } => lines.push("-- the outage begins".to_owned()),
            PlanItem::OutageEnds => lines.push("-- the outage ends".to_owned()),
            PlanItem::Irreversible { .. } => lines.push("-- no rollback from here".to_owned()),
            PlanItem::Confirm { .. } | PlanItem::Ensure(_) => {}
        }
    }
    if lines.is_empty() {
        lines.push("no changes".to_owned());
    }
    lines
}

/// Hosts with the same changes share their lines, with `HOST` for their names. A step without
/// changes has no line.
fn step_lines(step: &PlanStep) -> Vec<String> {
    let mut groups: Vec<(Vec<&str>, String)> = Vec::new();
    for work in step.work.iter().filter(|_| step.skipped.is_none()) {
        let host = work.host.as_str();
        let own = changes(work).join("\n  ").replace(host, "HOST");
        match groups.iter_mut().find(|(_, known)| *known == own) {
            Some((hosts, _)) => hosts.push(host),
            None => groups.push((vec![host], own)),
        }
    }
    groups.retain(|(_, changes)| !changes.is_empty());
    let text = |(hosts, changes): (Vec<&str>, String)| match hosts[..] {
        [host] => format!("{}: {host}\n  {}", step.title, changes.replace("HOST", host)),
        _ => format!("{}: {}\n  {changes}", step.title, hosts.join(", ")),
    };
    groups.into_iter().map(text).collect()
}

fn changes(work: &HostWork) -> Vec<String> {
    let all = work.actions.iter().filter_map(|planned| {
        let action = &planned.summary;
        match &planned.change {
            Change::Changes { summary, .. } => Some(format!("{action}: {summary}")),
            Change::Unknown { .. } => Some(format!("{action}: unknown until the run")),
            Change::Opaque | Change::Reads => Some(action.clone()),
            Change::None { .. } => None,
        }
    });
    all.collect()
}

struct Unattended;

impl Ui for Unattended {
    fn notify(&self, _: Notice<'_>) {}

    fn can_confirm(&self) -> bool {
        false
    }

    fn confirm(&self, _: &str) -> bool {
        false
    }

    fn can_ask_secret(&self) -> bool {
        false
    }

    fn secret(&self, _: &str) -> Option<SecretText> {
        None
    }

    fn follow_run(&self, _: RunStart<'_>) -> Arc<dyn RunUi> {
        unreachable!("no run starts")
    }

    fn follow_rollout(&self) -> Box<dyn RolloutUi> {
        unreachable!("there is no fleet")
    }

    fn for_cluster(&self) -> Arc<dyn ClusterUi> {
        unreachable!("there is no fleet")
    }
}
