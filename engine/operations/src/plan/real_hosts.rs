//! Plans for the inventory's real hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use runbook_diagnosis::advice::Obstacle;
use runbook_inventory::Arguments;
use runbook_model::advice::Offer;
use runbook_model::history::UnfinishedRun;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::last_check::Initiator;

use runbook_model::plan::Plan;
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::units::time;
use runbook_model::view::{Needs, View};
use runbook_plan::{
    Files as _, Observer, PlanError, PlanErrorKind, PlannedCluster, PlanningError, PreparedRequest,
    plan_cluster,
};
use runbook_report::plan::host_list;
use runbook_report::review::LabeledValue;
use runbook_report::text::escape;
use runbook_run::{Observation, refusal, unfinished_run};

use super::forecast::add_figures;
use super::observation::{Probes, complete_request, members, observe_request};
use super::obstacles::{add_help_for_hosts, leave_out_hosts};
use super::planning::{DRY_RUN, Inputs, check_snapshots};
use super::unreachable::{offline_hint, unreachable_failure};
use crate::cluster::discovery::Discovery;
use crate::cluster::host_snapshots;
use crate::cluster::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::ansible::directory_in_use;
use crate::inputs::command_line::cluster_flags;
use crate::inputs::inventories;
use crate::inputs::request::{ConnectionOptions, RunbookRequest};
use crate::inputs::stored_runs::as_seen_here;

/// A plan, and the connections it was made with.
pub struct PlannedRun {
    pub plan: Plan,
    pub view: View,
    pub request: RunbookRequest,
    pub(crate) access: HostAccess,
    /// What may get the request through, besides the offers of its guards.
    pub(crate) offer: Option<Offer>,
    pub(crate) initiator: Initiator,
}

impl PlannedRun {
    /// Tells a reviewer which cluster this is. `saved` is who saved the plan, and when. Other plans
    /// don't say that, so that the same cluster always gives the same review.
    pub fn origin(&self, saved: Option<(&str, i64)>, context: &Context) -> Vec<LabeledValue> {
        let mut addresses: Vec<_> = self.plan.members.values().map(|m| &*m.address).collect();
        addresses.dedup();
        let id = self.view.cluster.main_cluster_id();
        let saved = saved.map(|(operator, at_s)| format!("by {operator} at {}", time(at_s)));
        let variables = self.access.extra.variables.iter();
        let variables = variables.map(|(name, value)| format!("{name}={value}"));
        let facts = [
            ("inventory", self.request.inventory.sources(context).join(", ")),
            ("variables", Vec::from_iter(variables).join(", ")),
            ("addresses", addresses.join(", ")),
            ("cluster id", id.map(|id| format!("{id:x}")).unwrap_or_default()),
            ("planned", saved.unwrap_or_default()),
        ];
        let known = facts.into_iter().filter(|(_, value)| !value.is_empty());
        known.map(|(label, value)| LabeledValue::new(label, value)).collect()
    }

    /// A run that is in this one's way, or has stopped halfway. Backups don't mind either.
    pub fn unfinished_run(&self, context: &Context) -> Result<Option<UnfinishedRun>, Failure> {
        if self.plan.is_backup() {
            return Ok(None);
        }
        let run = context
            .block_on(async { Ok(unfinished_run(&self.access.cluster.world, &self.view).await) })?;
        let cluster = self.request.cluster();
        let flags = cluster_flags(&cluster.inventory, &cluster.connection, &cluster.group);
        Ok(run.map(|run| as_seen_here(run, flags, context)))
    }

    /// Empty unless a guard refuses the plan.
    pub fn obstacles(&self) -> Vec<Obstacle> {
        if refusal(&self.plan, &self.view).is_none() {
            return Vec::new();
        }
        let mut all = Obstacle::from_plan(&self.plan, &self.view);
        if let Some(first) = all.iter_mut().find(|obstacle| obstacle.offers.is_empty()) {
            first.offers.extend(self.offer.clone());
        }
        if exit_code(self) == exit::UNREACHABLE {
            add_help_for_hosts(&mut all, &self.view);
        }
        all
    }

    /// Fails if no host responded. Such a plan has no steps, and all its guards are unknown.
    pub fn check_reached(&self) -> Result<(), Failure> {
        match exit_code(self) {
            code if code != exit::OK && self.view.is_out_of_reach() => {
                Err(Failure { code, ..unreachable_failure(&self.view) })
            }
            _ => Ok(()),
        }
    }
}

/// One attempt, on new connections. Commands call [`super::attempts::plan_request`].
pub(super) fn plan_once(
    request: &RunbookRequest,
    inputs: &Inputs,
    context: &Context,
) -> Result<PlannedRun, Failure> {
    let mut hosts = RealHosts::new(&request.connection, inputs, context);
    context.block_on(async {
        let planned = plan_cluster(&inputs.request(), &mut hosts).await;
        let PlannedCluster { mut plan, view } =
            planned.map_err(|error| with_way_around(error, inputs))?;
        let access = hosts.into_access()?;
        add_figures(&mut plan, &view, &access.cluster.world, context).await;
        Ok(PlannedRun {
            initiator: Initiator::Operator,
            offer: leave_out_hosts(inputs, &view),
            plan,
            view,
            request: request.clone(),
            access,
        })
    })
}

fn with_way_around(error: PlanningError<Failure>, inputs: &Inputs) -> Failure {
    let lacks_backup = |error: &PlanError| matches!(error.kind(), PlanErrorKind::Backup { .. });
    let mut offer = None;
    let mut hint = None;
    match &error {
        PlanningError::Plan(_, view) if view.is_out_of_reach() => {
            let unreachable = unreachable_failure(view);
            return Failure { code: Failure::from(error).code, ..unreachable };
        }
        PlanningError::Plan(_, view) => offer = leave_out_hosts(inputs, view),
        PlanningError::Request(errors)
            if inputs.run == DRY_RUN && errors.iter().any(lacks_backup) =>
        {
            hint = Some(offline_hint())
        }
        PlanningError::Request(_) | PlanningError::Observer(_) => {}
    }
    let mut failure = Failure::from(error);
    if let Some(first) = failure.obstacles.first_mut() {
        first.offers.extend(offer);
    }
    failure
        .reports
        .extend(hint.map(|text| miette::miette!(severity = miette::Severity::Advice, "{text}")));
    failure
}

/// 0, 3 if a guard refuses, 4 if a required host didn't answer.
pub fn exit_code(planned: &PlannedRun) -> u8 {
    refusal(&planned.plan, &planned.view).map_or(exit::OK, |end| end.exit_code())
}

/// The same for a plan that is only shown. It also counts a guard that would stop the run halfway.
pub fn dry_run_exit_code(planned: &PlannedRun) -> u8 {
    match exit_code(planned) {
        exit::OK if planned.plan.forecast.is_certain_to_stop => exit::REFUSED,
        code => code,
    }
}

pub(crate) struct HostAccess {
    pub cluster: Cluster,
    pub group: String,
    /// The inventory variables of `-e`.
    pub extra: Arguments,
    /// See [`directory_in_use`].
    pub directory: Option<PathBuf>,
    /// Where the inventory defines each host, such as `prod.inv:7`.
    pub host_lines: BTreeMap<HostName, String>,
}

pub(crate) struct RealHosts<'a> {
    options: &'a ConnectionOptions,
    inputs: &'a Inputs,
    context: &'a Context,
    discovery: Discovery,
    /// None until the request has named its hosts.
    access: Option<HostAccess>,
    /// The previous round of discovery, which often only lacks some files.
    last: Option<Observation>,
    probes: Probes,
}

impl<'a> RealHosts<'a> {
    pub fn new(options: &'a ConnectionOptions, inputs: &'a Inputs, context: &'a Context) -> Self {
        Self {
            options,
            inputs,
            context,
            discovery: Discovery::for_runbook(&inputs.checked),
            access: None,
            last: None,
            probes: Probes::default(),
        }
    }

    /// The connections that the hosts were observed with.
    pub fn into_access(self) -> Result<HostAccess, Failure> {
        let unobserved = || Failure::with_message(exit::INTERNAL, "no host was observed", None);
        self.access.ok_or_else(unobserved)
    }

    /// Prepares the connections. Only hosts that hold a snapshot of the run are contacted.
    pub async fn connect(&self, prepared: &PreparedRequest<'_>) -> Result<HostAccess, Failure> {
        let inventory = &self.inputs.inventory;
        let hosts: Vec<_> = prepared.hosts().cloned().collect();
        inventories::warn_about_hosts(inventory, &hosts, self.options, self.context);
        let target = Target {
            inventory,
            hosts: &hosts,
            members: members(prepared),
            needs_login: !prepared.only_watches_members(),
            backup_keys: self.inputs.files.backup_keys(),
        };
        let cluster = Cluster::open(target, self.options, self.context)?;
        cluster.world.hide(prepared.secrets());
        cluster.world.hide(inventory.inherited_secret_texts());
        let needs = prepared.needs();
        let keys = cluster.world.backup_keys();
        let of_keys =
            needs.keys.iter().filter_map(|query| query.snapshot.as_deref().map(SnapshotName::from));
        for path in needs.snapshots.keys().chain(&needs.wal_base).cloned().chain(of_keys) {
            let group = prepared.group();
            host_snapshots::fetch(&path, keys, inventory, group, self.options, self.context)
                .await?;
        }
        let host_lines = hosts.iter().filter_map(|host| {
            let place = inventory.location_of(host).filter(|at| at.has_text())?;
            Some((host.clone(), format!("{}:{}", place.file(), place.line())))
        });
        Ok(HostAccess {
            cluster,
            group: prepared.group().to_owned(),
            extra: self.inputs.extra.clone(),
            directory: directory_in_use(inventory),
            host_lines: host_lines.collect(),
        })
    }

    /// Observes everything that the request needs, and keeps the connections.
    pub async fn observe_with(
        &mut self,
        mut access: HostAccess,
        prepared: &PreparedRequest<'_>,
    ) -> View {
        access.cluster.members = members(prepared);
        let world = access.cluster.world.clone();
        self.access = Some(access);
        if let Some(last) = self.last.take()
            && let Some(completed) = complete_request(&world, prepared, last).await
        {
            return self.last.insert(completed).view.clone();
        }
        // Hash the files to upload in the meantime: that is the slowest part of planning.
        let files = Arc::clone(&self.inputs.files);
        let sources = prepared.upload_sources();
        let reading = tokio::task::spawn_blocking(move || {
            for source in sources {
                // The plan reports any error.
                let _ = files.digest(&source);
            }
        });
        let forks = self.options.forks;
        let observation = observe_request(&world, prepared, forks, &mut self.probes, |needs| {
            announce_programs(needs, self.context)
        })
        .await;
        let _ = reading.await;
        self.last.insert(observation).view.clone()
    }
}

impl Observer for RealHosts<'_> {
    type Error = Failure;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Failure> {
        // The first look may have shown that the run has to watch members, which need their own access.
        let has_members = !prepared.members().is_empty();
        let lacks_members =
            |access: &mut HostAccess| has_members && access.cluster.members.is_empty();
        if self.access.take_if(lacks_members).is_some() {
            (self.discovery, self.last) = (Discovery::for_runbook(&self.inputs.checked), None);
        }
        let access = match self.access.take() {
            Some(access) => access,
            None => {
                let access = self.connect(prepared).await?;
                check_snapshots(self.inputs, prepared, &access.cluster.world, self.context).await?;
                access
            }
        };
        self.probes.must_wait = has_members;
        let view = self.observe_with(access, prepared).await;
        // Such a member's variables have their defaults, and the plan would change the wrong thing.
        for host in view.specs.keys().filter(|host| view.facts(host).is_some()) {
            if let Some(other) = self.inputs.inventory.missing_facts(host, prepared.group()).first()
            {
                return Err(Failure::with_message(
                    exit::UNREACHABLE,
                    format!(
                        "the variables of `{host}` need the facts of `{other}`, which couldn't be read; nothing was changed"
                    ),
                    "try again, or set these variables with -e".to_owned(),
                ));
            }
        }
        Ok(view)
    }

    async fn run_probes(&mut self, prepared: &PreparedRequest<'_>, view: View) -> View {
        let has_probes = self.last.as_ref().is_some_and(|last| !last.needs.programs().is_empty());
        if self.probes.must_wait
            && has_probes
            && let Some(access) = self.access.take()
        {
            self.probes.must_wait = false;
            self.last = None;
            return self.observe_with(access, prepared).await;
        }
        view
    }

    async fn discover(&mut self, view: &View) -> Option<BTreeMap<HostName, MemberSpec>> {
        let world = &mut self.access.as_mut()?.cluster.world;
        self.discovery.learn(view, world, self.context).await
    }
}

/// Even a dry run starts these programs, so they are shown first.
fn announce_programs(needs: &Needs, context: &Context) {
    for (program, hosts) in needs.programs() {
        context.inform(format!(
            "running on {}: {}",
            host_list(&hosts),
            escape(&program.to_string())
        ));
    }
}
