//! Builds the simulated hosts for a state, and plans for them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::checked::CheckedRunbook;
use runbook_dsl::test_spec::{FileCondition, MemberAlarm, TestSetup};
use runbook_etcd::releases;
use runbook_model::cluster::MemberProbe;
use runbook_model::guard::Guard;
use runbook_model::host::{HostName, Install, MemberSpec};
use runbook_model::patch::SIZE_LIMIT;
use runbook_model::plan::{EMBEDDED, Plan, PlannedGuard};
use runbook_model::program::ProgramEnd;
use runbook_model::version::Version;
use runbook_model::view::View;
use runbook_operations::context::{Context, Failure};
use runbook_operations::inputs::runbooks;
use runbook_operations::plan::observation::plan_simulated;
use runbook_pki::layout::Layout;
use runbook_plan::{
    PlanError, PlanErrorKind, PlannedCluster, PreparedRequest, Request, evaluate_guards, prepare,
};
use runbook_sim::scenario::{ScenarioResult, play};
use runbook_sim::{ControlFile, Model, SimWorld};
use serde_json::Value as Json;

use super::files::{AssumedFiles, placeholder};
use super::given::{add_snapshots, described_model, described_state};
use super::inputs::{SimulationInputs, check_size, member_group};
use super::installation::as_it_runs;
use super::states::{Figures, Flaw, State, wanted_versions};

const DAY_S: i64 = 86_400;

pub struct Simulator<'a> {
    pub inputs: &'a SimulationInputs,
    /// Set if the hosts are those that earlier runs have left.
    pub earlier: Option<&'a Earlier>,
    /// For all hosts of the members' group, in the inventory's order.
    pub specs: Vec<MemberSpec>,
    targets: Vec<Vec<HostName>>,
    /// The files on the control node that a plan has lacked so far.
    pub missing_files: RefCell<BTreeSet<String>>,
    /// Snapshots that were read on this machine, by path. All others are simulated.
    pub real_snapshots: BTreeMap<String, ControlFile>,
    pub deploy: CheckedRunbook,
    /// By version: the plan of `deploy` for blank hosts, which has the members' files. None if it has
    /// an error.
    pub deployments: RefCell<BTreeMap<Version, Option<Plan>>>,
}

/// What the earlier runs have left.
pub struct Earlier {
    pub state: State,
    pub usual: Model,
    /// The same with [`Figures::OTHER`].
    pub other: Model,
}

impl Earlier {
    pub fn model(&self, figures: Figures) -> &Model {
        if figures == Figures::OTHER { &self.other } else { &self.usual }
    }
}

/// A plan that was carried out on simulated hosts.
pub struct FinishedRun {
    pub plan: Plan,
    pub result: ScenarioResult,
    pub model: Model,
}

impl<'a> Simulator<'a> {
    pub fn new(
        inputs: &'a SimulationInputs,
        earlier: Option<&'a Earlier>,
        context: &Context,
    ) -> Result<Self, Failure> {
        let files = AssumedFiles::default();
        let prepared = prepare(&inputs.request(&files))?;
        let inventory = &inputs.inventory;
        let spec = |host: &HostName| {
            let mut own = prepared.members().iter();
            let own = own.find(|spec| spec.host == *host).cloned();
            let group = inventory.resolve_group("etcd");
            own.or_else(|| inventory.member_spec(host, group, &inputs.connection).ok())
        };
        let mut hosts = member_group(inventory);
        let of_runbook = prepared.members().iter().map(|spec| spec.host.clone());
        if of_runbook.clone().any(|host| !hosts.contains(&host)) {
            hosts = of_runbook.collect();
        }
        // The runbook's members may be in another group than `etcd`.
        check_size(hosts.len())?;
        Ok(Self {
            inputs,
            earlier,
            specs: hosts.iter().filter_map(spec).collect(),
            targets: prepared.targets().into_values().collect(),
            missing_files: RefCell::default(),
            real_snapshots: BTreeMap::new(),
            deploy: runbooks::read(&format!("{EMBEDDED}deploy.etcdrb"), context)?,
            deployments: RefCell::default(),
        })
    }

    pub fn hosts(&self) -> Vec<HostName> {
        self.specs.iter().map(|spec| spec.host.clone()).collect()
    }

    /// The hosts of each parameter, and of each target that doesn't depend on their state.
    pub fn named_hosts(&self) -> Vec<Vec<HostName>> {
        let hosts = |value: &Json| {
            let items = value.as_array().map_or(std::slice::from_ref(value), |all| all);
            let names = items.iter().filter_map(Json::as_str);
            names.flat_map(|text| text.split(',')).map(HostName::new).collect()
        };
        let of_parameters = self.inputs.arguments.values().map(hosts);
        of_parameters.chain(self.targets.clone()).collect()
    }

    /// `uses_given` adds what `--given` says about files, commands and keys.
    pub fn plan(&self, state: &State, uses_given: bool) -> Result<PlannedCluster, Vec<PlanError>> {
        self.plan_and(state, uses_given, &async |_, planned| planned)
    }

    /// Makes the plan, and carries it out.
    pub fn run(&self, state: &State) -> Result<FinishedRun, Vec<PlanError>> {
        self.plan_and(state, true, &async |world, PlannedCluster { plan, .. }| {
            world.edit(|model| model.declare_undos(&plan));
            let result = play(world, &plan, &[]).await;
            let model = world.model();
            FinishedRun { plan, result, model }
        })
    }

    /// The hosts in a state, and the plan for them.
    pub fn start_in(&self, state: &State) -> Result<(Model, Plan), Vec<PlanError>> {
        self.plan_and(state, true, &async |world, planned| (world.model(), planned.plan))
    }

    /// Like [`Self::start_in`], for hosts that were built elsewhere. They get the control node's files.
    pub fn start_from(&self, hosts: &Model) -> Result<(Model, Plan), Vec<PlanError>> {
        let mut state = State::healthy(self);
        let has_data = |name: &HostName| {
            let host = hosts.hosts.get(name);
            host.is_some_and(|host| host.data.values().any(|dir| dir.member.is_some()))
        };
        state.blank = self.hosts();
        state.blank.retain(|name| !has_data(name));
        let services = hosts.hosts.values().flat_map(|host| host.services.values());
        let running =
            services.filter_map(|service| Version::parse(&service.etcd.as_ref()?.version));
        state.version = running.min().unwrap_or(state.version);

        self.with_files(&state, |files| {
            let request = self.inputs.request(files);
            let mut model = hosts.clone();
            model.control.extend(self.control_files(&request, &prepare(&request)?));
            model.control.extend(self.real_snapshots.clone());
            let planned = runbook_sim::run(async {
                let world = SimWorld::new(model.clone());
                self.plan_on(&world, &request, &state, false).await
            });
            Ok((model, planned?.plan))
        })
    }

    /// `finish` gets the hosts, and the plan for them.
    fn plan_and<T>(
        &self,
        state: &State,
        uses_given: bool,
        finish: &impl AsyncFn(&SimWorld, PlannedCluster) -> T,
    ) -> Result<T, Vec<PlanError>> {
        self.with_files(state, |files| {
            let request = self.inputs.request(files);
            let model = self.build_hosts(state, uses_given, files, &request)?;
            runbook_sim::run(async {
                let world = match self.earlier {
                    Some(earlier) => SimWorld::after(earlier.model(state.figures).clone(), model),
                    None => SimWorld::new(model),
                };
                let planned = self.plan_on(&world, &request, state, uses_given).await?;
                Ok(finish(&world, planned).await)
            })
        })
    }

    /// Repeats `plan` until the control node has every file that it needs. Only the planner knows which
    /// files the run creates itself.
    fn with_files<T>(
        &self,
        state: &State,
        plan: impl Fn(&AssumedFiles) -> Result<T, Vec<PlanError>>,
    ) -> Result<T, Vec<PlanError>> {
        let (fresh, members) = self.fresh_and_members(state);
        let mut files = AssumedFiles::new(&members, &fresh, &self.archive_versions(state));
        files.file_size = state.figures.file_size;
        loop {
            for path in self.missing_files.borrow().iter() {
                files.add(path);
            }
            let planned = plan(&files);
            let mut missing = self.missing_files.borrow_mut();
            let known = missing.len();
            for error in planned.as_ref().err().into_iter().flatten() {
                if let PlanErrorKind::LocalFile { path, .. } = error.kind()
                    && !std::path::Path::new(path).exists()
                {
                    missing.insert(path.clone());
                }
            }
            if missing.len() == known {
                return planned;
            }
        }
    }

    fn fresh_and_members(&self, state: &State) -> (Vec<MemberSpec>, Vec<MemberSpec>) {
        let specs = self.specs.iter().cloned();
        specs.partition(|spec| state.blank.contains(&spec.host))
    }

    fn build_hosts(
        &self,
        state: &State,
        uses_given: bool,
        files: &AssumedFiles,
        request: &Request<'_>,
    ) -> Result<Model, Vec<PlanError>> {
        let (fresh, members) = self.fresh_and_members(state);
        let prepared = prepare(request)?;
        let figures = state.figures;

        let mut setup = if uses_given { self.inputs.given.clone() } else { TestSetup::default() };
        setup.hosts.clone_from(&state.conditions);
        setup.version = Some(state.version.to_string());
        setup.full = state.flaw == Some(Flaw::NoSpace);
        if let (Some(Flaw::CorruptAlarm), Some(first)) = (state.flaw, members.first()) {
            setup.alarms.insert(first.host.to_string(), MemberAlarm::Corrupt);
        }
        setup.revision.get_or_insert(figures.revision);
        for spec in &members {
            setup.db_sizes.entry(spec.host.to_string()).or_insert(figures.size);
        }

        let running = members.iter().map(|spec| as_it_runs(spec, state.flaw));
        let mut initial = described_state(&setup, running.collect(), fresh, &prepared);
        add_snapshots(&mut initial, &prepared, |path| self.given_condition(&setup, path));
        initial.control.extend(self.control_files(request, &prepared));
        let mut model = described_model(&initial, &setup);
        for spec in &members {
            self.install_like_deploy(&mut model, spec, state, files);
        }
        self.install_programs(&mut model, state);
        describe_snapshots(&mut model, &prepared, figures);
        model.control.extend(self.real_snapshots.clone());
        add_keys(&mut model, &prepared);
        Ok(model)
    }

    /// Plans with what the simulated hosts can't show themselves.
    async fn plan_on(
        &self,
        world: &SimWorld,
        request: &Request<'_>,
        state: &State,
        uses_given: bool,
    ) -> Result<PlannedCluster, Vec<PlanError>> {
        let assume = |prepared: &PreparedRequest<'_>, view: &mut View| {
            view.now = request.now;
            if state.flaw == Some(Flaw::ExpiringCertificates) {
                expire_certificates(view);
            }
            let offered = self.archive_versions(state);
            for facts in view.hosts.values_mut().flatten() {
                let versions = offered.iter().map(Version::to_string).collect();
                facts.offered_packages.insert("etcd-server".to_owned(), versions);
            }
            if !uses_given || self.inputs.given.programs.is_empty() {
                fail_programs(request, prepared, view);
            }
        };
        plan_simulated(request, world, assume).await
    }

    /// The version of the members, the wanted ones, and those on the way to them.
    fn archive_versions(&self, state: &State) -> Vec<Version> {
        let mut all = vec![state.version];
        let declared = self.specs.iter().find_map(|spec| spec.install.version());
        all.extend(declared.filter(|version| *version != state.version));
        for wanted in wanted_versions(self) {
            let own = state.version.minor;
            let other = wanted.minor;
            let between = own.min(other) + 1..own.max(other);
            let between =
                between.map(|minor| releases::newest(Version::new(wanted.major, minor, 0)));
            all.extend(between.chain([wanted]));
        }
        all
    }

    /// What `--given` says about the snapshot at this path.
    fn given_condition<'s>(&self, setup: &'s TestSetup, path: &str) -> Option<&'s FileCondition> {
        let is_its_value = |name: &&String| match self.inputs.arguments.get(*name) {
            Some(value) => value.as_str().is_some_and(|own| path.ends_with(own)),
            None => path.starts_with(&placeholder("")),
        };
        setup.files.get(setup.files.keys().find(is_its_value)?)
    }

    /// The files that the run uploads, and the CA.
    fn control_files(
        &self,
        request: &Request<'_>,
        prepared: &PreparedRequest<'_>,
    ) -> BTreeMap<String, ControlFile> {
        let files = request.files;
        let cas = self.specs.iter().map(|spec| Layout::new(&spec.control_pki_dir).ca().cert);
        let cas = cas.map(|path| path.display().to_string());
        let archives = self.specs.iter().flat_map(|spec| match &spec.install {
            Install::Archive { path, .. } => files.matching(path),
            _ => Vec::new(),
        });
        let read = |path: String| {
            let digest = files.digest(&path).ok()?;
            // It may have a member's settings.
            let text = (digest.size <= SIZE_LIMIT).then(|| files.text(&path));
            let file = ControlFile {
                sha256: digest.sha256,
                size: digest.size,
                text: text.flatten(),
                ..ControlFile::default()
            };
            Some((path, file))
        };
        let paths = prepared.upload_sources().into_iter().chain(cas).chain(archives);
        paths.filter_map(read).collect()
    }

    /// The assumptions about the control node and the runbook's own commands, in words.
    pub fn describe_control_node(&self, has_run_commands: bool) -> Vec<String> {
        let mut all = vec![
            "the control node has the backups, certificates and archives that the run needs"
                .to_owned(),
        ];
        all.extend(self.missing_files.borrow().iter().map(|path| format!("{path} exists")));
        if has_run_commands {
            all.push("the shell commands that planning runs print `simulated`, and succeed except in `done when`; `--given 'program \"TEXT\" prints \"OUTPUT\"'` changes that".to_owned());
        }
        all
    }
}

/// A snapshot has the checksum that the operator expects, and the simulation's figures.
fn describe_snapshots(model: &mut Model, prepared: &PreparedRequest<'_>, figures: Figures) {
    for (path, sha256) in &prepared.needs().snapshots {
        if let Some(file) = model.control.get_mut(path.as_str()) {
            file.size = figures.size;
            if let Some(store) = &mut file.snapshot
                && store.keys.keys().all(|key| !key.starts_with("registry/"))
            {
                // It is from another cluster.
                store.revision = figures.revision.cast_signed() / 2;
            }
            if let Some(expected) = sha256 {
                file.sha256.clone_from(expected);
            }
        }
    }
}

/// A run that restores or deletes keys finds one to work on.
fn add_keys(model: &mut Model, prepared: &PreparedRequest<'_>) {
    for query in prepared.needs().keys.iter().filter(|query| !query.is_exact) {
        let key = format!("{}...", String::from_utf8_lossy(&query.prefix.0));
        let file = query.snapshot.as_ref().and_then(|path| model.control.get_mut(path));
        match file.and_then(|file| file.snapshot.as_mut()) {
            Some(store) => {
                store.put(&key, "simulated");
            }
            None => model.set_key(&key, "simulated"),
        }
    }
}

/// The simulator has no certificates, so the members only report their dates.
fn expire_certificates(view: &mut View) {
    for probe in view.cluster.members.values_mut() {
        if let MemberProbe::Serving(status) = probe {
            status.certificate_not_after = Some(view.now + DAY_S);
        }
    }
}

/// Simulated programs succeed. Those in `done when` must not, or there would be nothing to do.
fn fail_programs(request: &Request<'_>, prepared: &PreparedRequest<'_>, view: &mut View) {
    let done_when =
        evaluate_guards(prepared, view, request.checked.done_when()).unwrap_or_default();
    for guard in done_when.iter().flat_map(PlannedGuard::demanded) {
        let Guard::Succeeds { programs } = guard else {
            continue;
        };
        for (host, program) in programs {
            if let Some(Ok(facts)) = view.hosts.get_mut(host) {
                let failed = ProgramEnd::Failed { status: 1, error: String::new() };
                facts.programs.retain(|(known, _)| known != program);
                facts.programs.push((program.clone(), failed));
            }
        }
    }
}
