//! Plans for the inventory's real hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use runbook_inventory::Arguments;
use runbook_model::history::UnfinishedRun;
use runbook_model::host::{Connection, HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::units::time;
use runbook_model::view::{Needs, View};
use runbook_plan::{Files as _, Observer, PlannedCluster, PreparedRequest, plan_cluster};
use runbook_report::plan::host_list;
use runbook_report::review::LabeledValue;
use runbook_report::text::escape;
use runbook_run::{Observation, refusal, unfinished_run};
use runbook_world::RealWorld;

use crate::ansible::directory_in_use;
use crate::args::{ConnectionArgs, InventoryArgs, MEMBER_GROUP, RunbookArgs};
use crate::command_line::cluster_flags;
use crate::discovery::Discovery;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::{self, connections};
use crate::observation::{complete_request, members, observe_request};
use crate::planning::{Inputs, check_snapshots};
use crate::runner;

/// A plan, and the connections it was made with.
pub struct PlannedRun {
    pub plan: Plan,
    pub view: View,
    pub access: HostAccess,
}

impl PlannedRun {
    /// Tells a reviewer which cluster this is. `saved` is who saved the plan, and when. Other plans
    /// don't say that, so that the same cluster always gives the same review.
    pub fn origin(
        &self,
        inventory: &InventoryArgs,
        saved: Option<(&str, i64)>,
    ) -> Vec<LabeledValue> {
        let mut addresses: Vec<_> = self.plan.members.values().map(|m| &*m.address).collect();
        addresses.dedup();
        let id = self.view.cluster.main_cluster_id();
        let saved = saved.map(|(operator, at_s)| format!("by {operator} at {}", time(at_s)));
        let variables = self.access.extra.variables.iter();
        let variables = variables.map(|(name, value)| format!("{name}={value}"));
        let facts = [
            ("inventory", inventory.sources().join(", ")),
            ("variables", Vec::from_iter(variables).join(", ")),
            ("addresses", addresses.join(", ")),
            (
                "cluster id",
                id.map(|id| format!("{id:x}")).unwrap_or_default(),
            ),
            ("planned", saved.unwrap_or_default()),
        ];
        let known = facts.into_iter().filter(|(_, value)| !value.is_empty());
        known
            .map(|(label, value)| LabeledValue::new(label, value))
            .collect()
    }

    /// A run that is in this one's way, or has stopped halfway. Backups don't mind either.
    pub async fn unfinished_run(&self, args: &RunbookArgs) -> Option<UnfinishedRun> {
        if self.plan.is_backup() {
            return None;
        }
        let run = unfinished_run(&self.access.world, &self.view).await?;
        let group = args.group.as_deref().unwrap_or(MEMBER_GROUP);
        Some(UnfinishedRun {
            flags: cluster_flags(&args.inventory, &args.connection, group),
            ..run
        })
    }
}

/// Plans for the inventory's hosts.
pub async fn make_plan(
    connection: &ConnectionArgs,
    inputs: &Inputs,
    environment: &Environment,
) -> Result<PlannedRun, Failure> {
    let mut hosts = RealHosts::new(connection, inputs, environment);
    let PlannedCluster { plan, view } = plan_cluster(&inputs.request(), &mut hosts).await?;
    let access = hosts.into_access()?;
    Ok(PlannedRun { plan, view, access })
}

/// 0, 3 if a guard refuses, 4 if a required host didn't answer.
pub fn exit_code(planned: &PlannedRun) -> u8 {
    refusal(&planned.plan, &planned.view).map_or(exit::OK, |end| end.exit_code())
}

pub struct HostAccess {
    pub connections: BTreeMap<HostName, Connection>,
    pub members: BTreeMap<HostName, MemberSpec>,
    pub world: Arc<RealWorld>,
    pub group: String,
    /// The inventory variables of `-e`.
    pub extra: Arguments,
    /// See [`directory_in_use`].
    pub directory: Option<PathBuf>,
}

pub struct RealHosts<'a> {
    args: &'a ConnectionArgs,
    inputs: &'a Inputs,
    environment: &'a Environment,
    discovery: Discovery,
    /// None until the request has named its hosts.
    access: Option<HostAccess>,
    /// The previous round of discovery, which often only lacks some files.
    last: Option<Observation>,
}

impl<'a> RealHosts<'a> {
    pub fn new(args: &'a ConnectionArgs, inputs: &'a Inputs, environment: &'a Environment) -> Self {
        Self {
            args,
            inputs,
            environment,
            discovery: Discovery::for_runbook(&inputs.checked),
            access: None,
            last: None,
        }
    }

    /// The connections that the hosts were observed with.
    pub fn into_access(self) -> Result<HostAccess, Failure> {
        let unobserved = || Failure::with_message(exit::INTERNAL, "no host was observed", None);
        self.access.ok_or_else(unobserved)
    }

    /// Prepares the connections. Nothing is contacted yet.
    pub fn connect(&self, prepared: &PreparedRequest<'_>) -> Result<HostAccess, Failure> {
        let inventory = &self.inputs.inventory;
        let hosts: Vec<_> = prepared.hosts().cloned().collect();
        inventories::print_advice(inventory, &hosts, self.args, self.environment);
        let connections = connections(inventory, &hosts, self.args)?;
        let members = members(prepared);
        let world = runner::real_world(
            connections.clone(),
            members.clone(),
            self.args,
            inventory,
            self.inputs.files.backup_keys(),
            self.environment,
        )?;
        Ok(HostAccess {
            connections,
            members,
            world,
            group: prepared.group().to_owned(),
            extra: self.inputs.extra.clone(),
            directory: directory_in_use(inventory),
        })
    }

    /// Observes everything that the request needs, and keeps the connections.
    pub async fn observe_with(
        &mut self,
        mut access: HostAccess,
        prepared: &PreparedRequest<'_>,
    ) -> View {
        access.members = members(prepared);
        let world = access.world.clone();
        self.access = Some(access);
        if let Some(last) = self.last.take()
            && let Some(completed) = complete_request(&world, prepared, last).await
        {
            return self.last.insert(completed).view.clone();
        }
        // Hash the files to upload in the meantime: that is the slowest part of planning.
        let (files, sources) = (Arc::clone(&self.inputs.files), prepared.upload_sources());
        let reading = tokio::task::spawn_blocking(move || {
            for source in sources {
                // The plan reports any error.
                let _ = files.digest(&source);
            }
        });
        let forks = self.args.forks;
        let observation = observe_request(&world, prepared, forks, announce_programs).await;
        let _ = reading.await;
        self.last.insert(observation).view.clone()
    }
}

impl Observer for RealHosts<'_> {
    type Error = Failure;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Failure> {
        let access = match self.access.take() {
            Some(access) => access,
            None => {
                let access = self.connect(prepared)?;
                check_snapshots(self.inputs, prepared, &access.world).await?;
                access
            }
        };
        let view = self.observe_with(access, prepared).await;
        // Such a member's variables have their defaults, and the plan would change the wrong thing.
        for host in view.specs.keys().filter(|host| view.facts(host).is_some()) {
            if let Some(other) = self
                .inputs
                .inventory
                .missing_facts(host, prepared.group())
                .first()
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

    async fn discover(&mut self, view: &View) -> Option<BTreeMap<HostName, MemberSpec>> {
        let world = &mut self.access.as_mut()?.world;
        self.discovery.learn(view, world, self.environment).await
    }
}

/// Even a dry run starts these programs, so they are shown first.
fn announce_programs(needs: &Needs) {
    for (program, hosts) in needs.programs() {
        eprintln!(
            "running on {}: {}",
            host_list(&hosts),
            escape(&program.to_string())
        );
    }
}
