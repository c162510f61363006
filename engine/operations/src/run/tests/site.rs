//! Simulated hosts, a control node with real files, and the commands that an operator types there.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use runbook_inventory::Overrides;
use runbook_model::advice::NextSteps;
use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_report::screen::{Diagnosed, Screen};
use runbook_report::style::Style;
use runbook_run::world::Observe as _;
use runbook_sim::{Model, SimHost, SimWorld, Store};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::draw::{Change, MEMBERS, OTHERS, SPARE, Stop, Work};
use super::terminal::Terminal;
use crate::cluster::tests::process::Process;
use crate::context::{Context, Environment, Failure};
use crate::health::advice::{Allowed, advise};
use crate::health::examination::{Depth, examine};
use crate::inputs::inventories;
use crate::inputs::request::{
    ClusterRequest, InventoryRequest, MEMBER_GROUP, RunHosts, RunRequest, VariableOptions,
};
use crate::run::repair::Repair;
use crate::run::resume::{ResumeOptions, resume_run, roll_back};
use crate::run::sequence::run_sequence;
use crate::run::start::StartOptions;
use crate::run::supervise::Questions;
use crate::run::unlock::unlock;

/// A command for a run, `status`, or an `exec` on all hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Typed {
    pub subcommand: String,
    pub run: String,
    pub with_inventory: bool,
    pub overrides: Vec<String>,
    pub repeats_unknown: bool,
}

/// What a command leaves on the terminal.
pub struct Shown {
    pub run: Option<String>,
    pub end: Option<RunEnd>,
    /// Empty after a kill.
    pub result: Result<NextSteps, Failure>,
}

pub struct Site {
    runtime: Arc<Runtime>,
    world: SimWorld,
    dir: TempDir,
    inventory: PathBuf,
    /// The name of the control node.
    machine: &'static str,
    pub is_disk_full: Arc<AtomicBool>,
    /// The hosts that the operator can't turn on.
    pub dead: BTreeSet<HostName>,
}

fn inventory_text(has_spare: bool) -> String {
    let members = MEMBERS.iter().chain(has_spare.then_some(&SPARE));
    let lines = |(at, host)| format!("{host} ansible_host=127.77.0.{}\n", at + 1);
    let members: String = members.enumerate().map(lines).collect();
    let others: String = (10..).zip(&OTHERS).map(lines).collect();
    format!(
        "[etcd]\n{members}[web]\n{others}[all:vars]\netcd_cluster=prod\netcd_scheme=http\n\
         etcd_install=present\nansible_user=root\n"
    )
}

fn one_step(name: &str, hosts: &str, line: &str) -> Work {
    let step = format!("step \"Other\" on {hosts} {{ {line} }}");
    Work::Own(format!("runbook {name} {{\nabout \"Other.\"\nedition 1\n{step}\n}}\n"))
}

impl Site {
    pub fn new(work: &Work) -> Self {
        let runtime =
            Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let has_spare = matches!(work, Work::Shipped(_, values) if values.contains(&"with=etcd4"));
        let inventory = dir.path().join("prod.inv");
        fs::write(&inventory, inventory_text(has_spare)).unwrap();
        let mut site = Self {
            world: runtime.block_on(async { SimWorld::new(Model::default()) }),
            runtime: Arc::new(runtime),
            dir,
            inventory,
            machine: "laptop",
            is_disk_full: Arc::default(),
            dead: BTreeSet::new(),
        };

        let inventory = inventories::read(&site.cluster().inventory, &site.start(Vec::new()).0);
        let specs = inventory.unwrap().members_of(MEMBER_GROUP, &Overrides::default()).unwrap();
        let specs = specs.into_iter().map(|spec| (spec.host.clone(), spec));
        let (spare, members) = specs.partition(|(host, _)| host.as_str() == SPARE);
        let mut store = Store::default();
        store.put("order", "1");
        let mut model = Model::formed(&members, &store);
        model.hosts.extend(Model::bare(&spare).hosts);
        model.hosts.extend(OTHERS.map(|name| (HostName::new(name), SimHost::default())));
        model.hosts.values_mut().for_each(|host| host.put_file("/etc/app.conf", ""));
        site.world = site.runtime.block_on(async { SimWorld::new(model) });
        site
    }

    pub fn edit<T>(&self, change: impl FnOnce(&mut Model) -> T) -> T {
        let _clock = self.runtime.enter();
        self.world.edit(change)
    }

    pub fn wait(&self, seconds: u64) {
        self.runtime.block_on(self.world.sleep(seconds * 1_000));
    }

    fn state_dir(&self) -> PathBuf {
        self.dir.path().join(self.machine)
    }

    fn cluster(&self) -> ClusterRequest {
        let sources = vec![self.inventory.display().to_string()];
        let inventory = InventoryRequest::new(sources, &VariableOptions::default());
        let mut cluster = ClusterRequest::offline(inventory, MEMBER_GROUP);
        cluster.connection.forks = 5;
        cluster
    }

    fn start(&self, stops: Vec<(usize, Stop)>) -> (Context, Terminal, Arc<Process>) {
        let environment = Environment {
            operator: format!("operator@{}", self.machine),
            state_dir: self.state_dir(),
            ..Environment::in_directory(self.dir.path())
        };
        let process =
            Process::new(self.runtime.clone(), self.world.clone(), self.is_disk_full.clone());
        let terminal = Terminal::new(process.clone(), stops);
        let context = Context::new(environment, Arc::new(terminal.clone()));
        process.attach(&context);
        (context, terminal, process)
    }

    fn command(
        &self,
        stops: Vec<(usize, Stop)>,
        work: impl FnOnce(&Context) -> Result<Option<RunEnd>, Failure>,
    ) -> Shown {
        let _clock = self.runtime.enter();
        let (context, terminal, process) = self.start(stops);
        let result = work(&context);
        let run = terminal.run_id();
        match result {
            _ if process.is_killed() => Shown { run, end: None, result: Ok(NextSteps::default()) },
            Ok(end) => Shown { run, end, result: Ok(terminal.last_lines().unwrap_or_default()) },
            Err(failure) => Shown { run, end: None, result: Err(failure) },
        }
    }

    pub fn exec(&self, work: &Work, stops: &[(usize, Stop)]) -> Shown {
        let (runbook, values) = match work {
            Work::Shipped(name, values) => (format!("embedded:{name}.etcdrb"), *values),
            Work::Own(text) => {
                let name = text.split("runbook ").nth(1).unwrap().split(' ').next().unwrap();
                let file = self.dir.path().join(format!("{name}.etcdrb"));
                fs::write(&file, text).unwrap();
                (file.display().to_string(), &[][..])
            }
        };
        let mut request = self.cluster().with_runbook(runbook);
        let in_dir = |value: &&str| value.replace("DIR", self.dir.path().to_str().unwrap());
        request.inventory.variables.extra.extend(values.iter().map(in_dir));
        let before_each_step = stops.iter().any(|(_, stop)| *stop == Stop::Interrupted);
        let questions = Questions { before_each_step, ..Questions::NONE };
        let options = StartOptions { questions, first_step: None };
        self.command(stops.to_vec(), |context| {
            run_sequence(&request, options, context)?.result.map(Some)
        })
    }

    pub fn run(&self, typed: &Typed) -> Shown {
        if typed.subcommand == "exec" {
            let exec = |name, hosts, line| {
                self.exec(&one_step(name, &format!("{hosts} on unreachable skip"), line), &[])
            };
            let shown = exec("other", "group(etcd) union group(web)", "directory \"/srv/y\"");
            // A runbook without members locks under its own name, so only that runbook meets the lock.
            let is_done = matches!(shown.end, Some(RunEnd::Done { .. }));
            return if is_done { exec("own", "group(web)", "directory \"/srv/z\"") } else { shown };
        }
        if typed.subcommand == "status" {
            return Shown { run: None, end: None, result: self.status() };
        }
        let ClusterRequest { inventory, connection, .. } = self.cluster();
        let hosts = RunHosts {
            inventory: if typed.with_inventory { inventory.inventory } else { Vec::new() },
            group: None,
            connection,
            variables: VariableOptions::default(),
        };
        let mut request = RunRequest::confirmed(&typed.run, hosts);
        request.overrides.extend(typed.overrides.iter().map(|name| (name.clone(), "x".into())));
        let options =
            ResumeOptions { repeat_unknown: typed.repeats_unknown, asks_before_each_step: false };
        self.command(Vec::new(), |context| match typed.subcommand.as_str() {
            "resume" => resume_run(&request, options, context).map(|resumed| Some(resumed.end)),
            "rollback" => roll_back(&request, context).map(Some),
            _ => unlock(&request, context).map(|()| None),
        })
    }

    fn status(&self) -> Result<NextSteps, Failure> {
        let _clock = self.runtime.enter();
        let (context, ..) = self.start(Vec::new());
        let examination = examine(&self.cluster(), Depth::Quick, &context)?;
        let view = &examination.view;
        let findings = &examination.findings;
        let advice = advise(&examination, &context);
        let diagnosed = Diagnosed { view, findings, warnings: &[], advice: &advice };
        let mut screen = Screen::for_cluster(diagnosed, Style { color: false, width: 100 }, false);
        screen.add_side_notes(view, findings);
        Ok(screen.steps_mut().clone())
    }

    /// Whether `repair --yes` ends with a healthy cluster.
    pub fn repair(&self) -> bool {
        let _clock = self.runtime.enter();
        let (context, ..) = self.start(Vec::new());
        let mut repair = Repair::new(self.cluster(), Allowed::default(), &context);
        loop {
            let examination = repair.examine().unwrap();
            if examination.findings.is_empty() {
                return true;
            }
            let Ok(next) = repair.advise(&examination).1 else { return false };
            if !matches!(repair.start(next, true), Ok(None)) {
                return false;
            }
        }
    }

    /// Turns on the hosts that can be. Returns whether any was off.
    pub fn turn_on_hosts(&self) -> bool {
        self.edit(|model| {
            let off = model
                .hosts
                .iter()
                .filter(|(name, host)| !host.powered && !self.dead.contains(name));
            let off: Vec<_> = off.map(|(name, _)| name.clone()).collect();
            off.iter().for_each(|name| model.power_on(name));
            !off.is_empty()
        })
    }

    /// The hosts that are on, and locked.
    pub fn locked_hosts(&self) -> Vec<HostName> {
        self.edit(|model| {
            let locked =
                model.hosts.iter().filter(|(_, host)| host.powered && !host.locks.is_empty());
            locked.map(|(name, _)| name.clone()).collect()
        })
    }

    /// Returns what another run has shown, if the change is one.
    pub fn change(&mut self, change: Change, run: &str) -> Option<Shown> {
        let journal = self.state_dir().join("runs").join(run).join("journal.jsonl");
        let edit_journal = |edit: &dyn Fn(&mut Vec<u8>)| {
            if let Ok(mut bytes) = fs::read(&journal) {
                edit(&mut bytes);
                fs::write(&journal, bytes).unwrap();
            }
        };
        let inventory = fs::read_to_string(&self.inventory).unwrap();
        let other_run = |line| one_step("other", "first(group(etcd))", line);
        match change {
            Change::HostIsOff(host) => self.edit(|model| model.power_off(&HostName::new(host))),
            Change::HostDies(host) => {
                self.change(Change::HostIsOff(host), run);
                self.dead.insert(HostName::new(host));
            }
            Change::HostLeavesInventory(host) => {
                self.change(Change::HostDies(host), run);
                self.edit(|model| model.hosts.get_mut(&HostName::new(host)).unwrap().locks.clear());
                let kept = inventory.split_inclusive('\n').filter(|line| !line.starts_with(host));
                fs::write(&self.inventory, kept.collect::<String>()).unwrap();
            }
            Change::InventoryMoves => {
                fs::remove_file(&self.inventory).unwrap();
                self.inventory = self.dir.path().join("moved.inv");
                fs::write(&self.inventory, inventory).unwrap();
            }
            Change::LoginChanges => {
                fs::write(&self.inventory, inventory + "ansible_port=2222\n").unwrap();
            }
            Change::OtherControlNode => {
                self.machine = "bastion";
                self.is_disk_full.store(false, Ordering::Relaxed);
            }
            Change::JournalIsZeroed(percent) => edit_journal(&|bytes| {
                let start = bytes.len() * percent / 100;
                bytes.iter_mut().skip(start).take(512).for_each(|byte| *byte = 0);
            }),
            Change::JournalIsCutOff(percent) => {
                edit_journal(&|bytes| bytes.truncate(bytes.len() * percent / 100));
            }
            Change::JournalIsDeleted => _ = fs::remove_file(&journal),
            Change::DiskFills => self.is_disk_full.store(true, Ordering::Relaxed),
            Change::MinutePasses => self.wait(60),
            Change::Backup => {
                return Some(self.exec(&Work::Shipped("backup", &["to=DIR/b.db"]), &[]));
            }
            Change::ReadingRun => {
                return Some(self.exec(&other_run("print \"Hello\""), &[]));
            }
            Change::ChangingRun => {
                return Some(self.exec(&other_run("directory \"/srv/x\""), &[]));
            }
        }
        None
    }
}
