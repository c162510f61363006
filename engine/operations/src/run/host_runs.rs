//! The runs that the inventory's hosts know of, whichever machine started them.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::advice::command::{RUNS, UNLOCK};
use runbook_model::facts::HostError;
use runbook_model::format::Newer;
use runbook_model::host::{HostName, MemberSpec};
use runbook_report::text::escape;
use runbook_run::world::KeptRun;
use runbook_run::{CopyError, History, Survey};

use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, Observed, observe_all};
use crate::cluster::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::inventories;
use crate::inputs::inventories::{group_hosts, overrides};
use crate::inputs::request::{ClusterRequest, RunHosts};

/// The members' hosts, or all hosts if the inventory has no members.
pub struct InventoryHosts {
    pub world: Arc<RealWorld>,
    pub hosts: Vec<HostName>,
    pub cluster: String,
}

impl InventoryHosts {
    /// No host is contacted yet.
    fn new(request: &RunHosts, context: &Context) -> Result<Self, Failure> {
        let ClusterRequest { inventory: sources, connection, group } = request.cluster();
        let inventory = inventories::read(&sources, context)?;
        let (hosts, specs) = match (&request.group, inventory.hosts_of(&group)) {
            (None, None) => (inventory.hosts().to_vec(), Vec::new()),
            _ => (
                group_hosts(&inventory, &group)?,
                inventory
                    .members_of(&group, &overrides(&connection))
                    .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))?,
            ),
        };
        let cluster = specs.first().map_or(group, |spec| spec.cluster.clone());
        // No member is asked, so no one has to enter its password.
        let without_login = |spec: MemberSpec| {
            let username = None;
            (spec.host.clone(), MemberSpec { username, ..spec })
        };
        let target = Target {
            members: specs.into_iter().map(without_login).collect(),
            needs_login: false,
            ..Target::hosts(&inventory, &hosts)
        };
        let world = Cluster::open(target, &connection, context)?.world;
        Ok(Self { world, hosts, cluster })
    }

    /// The hosts that may know a run, and what they know. A runbook can also work on hosts that
    /// aren't members, so those are asked if no member that responds has heard of the run.
    pub async fn of_run(
        run: &str,
        request: &RunHosts,
        context: &Context,
    ) -> Result<(Self, Survey), Failure> {
        let members = Self::new(request, context)?;
        let survey = members.survey(run).await;
        let knows = |kept: &KeptRun| kept.lock.is_some() || !kept.journals.is_empty();
        if survey.answers().any(|(_, kept)| knows(kept)) {
            return Ok((members, survey));
        }
        let inventory = inventories::read(&request.inventory_or_default(), context)?;
        let connection = &request.connection;
        let overrides = overrides(&request.connection);
        let others = inventory.hosts().iter().filter(|host| !members.hosts.contains(host));
        let reachable = others.filter(|host| inventory.connection(host, &overrides).is_ok());
        let hosts: Vec<_> = reachable.cloned().collect();
        let mut others = Self {
            world: Cluster::open(Target::hosts(&inventory, &hosts), connection, context)?.world,
            hosts,
            cluster: members.cluster.clone(),
        };
        let mut found = others.survey(run).await;
        found.hosts.retain(|_, kept| kept.as_ref().is_ok_and(knows));
        others.hosts = found.hosts.keys().cloned().collect();
        Ok(if others.hosts.is_empty() { (members, survey) } else { (others, found) })
    }

    pub async fn survey(&self, run: &str) -> Survey {
        Survey::take(&self.world, self.hosts.clone(), &self.cluster, run).await
    }
}

/// The histories of the members' hosts.
pub struct ClusterHistory {
    pub history: History,
    /// The run that holds the lock on one of them.
    pub lock_holder: Option<String>,
    pub members: BTreeMap<HostName, MemberSpec>,
    pub world: Arc<RealWorld>,
}

impl ClusterHistory {
    /// Warns about what is missing.
    pub async fn read(request: &RunHosts, context: &Context) -> Result<Self, Failure> {
        // The hosts say where their members' data is, and that finds runs under other names.
        let Observed { view, world, .. } =
            observe_all(&request.cluster(), Inquiry::default(), None, context).await?;
        let mut answers = view.hosts.values().flatten();
        let lock_holder = answers.find_map(|facts| Some(facts.lock.as_ref()?.run.clone()));
        let members = view.specs;
        let hosts = members.values().map(|m| (m.host.clone(), m.cluster.clone()));
        let history = History::read(&world, hosts.collect()).await;
        if let Some(error) = history.total_failure() {
            return Err(host_failure(error));
        }
        for (host, answer) in &history.hosts {
            let text = match answer.as_ref().map(|kept| kept.unreadable) {
                Ok(0) => continue,
                Ok(count) => {
                    format!("lines in the history on `{host}` that can't be read: {count}")
                }
                Err(error) => format!("runs that only one host knows of may be missing: {error}"),
            };
            context.warn(text);
        }
        Ok(Self { history, lock_holder, members, world })
    }
}

pub fn host_failure(error: &HostError) -> Failure {
    let code = match error {
        HostError::NewerRecords { .. } => exit::BAD_INPUT,
        _ => exit::UNREACHABLE,
    };
    Failure::with_message(code, error, error.help().to_owned())
}

/// Why no host has sent the run's journal.
pub fn no_journal(survey: &Survey, request: &RunHosts) -> Failure {
    let run = &survey.run;
    let flags = request.flags();
    if survey.answers().any(|(_, kept)| kept.lock.is_some()) {
        return Failure::input(
            format!("run `{run}` holds a lock, but the hosts have no journal of it"),
            format!(
                "a run of an earlier release, or a run on pods without a maintenance pod, can only be continued on the machine that started it; `{unlock}` gives the run up",
                unlock = UNLOCK.on(&flags).operand(run)
            ),
        );
    }
    match survey.errors().next() {
        Some(error) => host_failure(error),
        None => Failure::input(
            format!("there is no journal of run `{run}`, neither here nor on the hosts"),
            format!(
                "`{runs}` lists the hosts' runs. Hosts keep the last 20 journals, for the user that the run worked as. Once a run on pods has no maintenance pod, its journal is only on the machine that started it",
                runs = RUNS.on(&flags)
            ),
        ),
    }
}

pub fn copy_failure(error: &CopyError) -> Failure {
    let help = match error {
        CopyError::Newer(..) => Newer::HELP,
        CopyError::Damaged { .. } | CopyError::Contradiction(..) => {
            "nothing was changed. Find out who or what has changed the file, and move the wrong one out of its directory: the other hosts have copies"
        }
    };
    Failure::input(escape(&error.to_string()), help.to_owned())
}
