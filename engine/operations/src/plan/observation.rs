//! Observes what a plan needs, on real or simulated hosts.

use runbook_model::host::HostName;
use runbook_model::host::MemberSpec;
use runbook_model::program::{Program, ProgramEnd};
use runbook_model::view::Needs;
use runbook_model::view::View;
use runbook_plan::Observer;
use runbook_plan::PlanError;
use runbook_plan::PlannedCluster;
use runbook_plan::PlanningError;
use runbook_plan::PreparedRequest;
use runbook_plan::Request;
use runbook_plan::plan_cluster;
use runbook_run::Observation;
use runbook_run::observe;
use runbook_run::world::Observe;
use runbook_sim::Model;
use runbook_sim::SimWorld;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

const SIMULATED_FORKS: usize = 200;

pub fn members(prepared: &PreparedRequest<'_>) -> BTreeMap<HostName, MemberSpec> {
    let members = prepared.members().iter();
    members.map(|m| (m.host.clone(), m.clone())).collect()
}

/// The runbook's own commands that planning runs: those of `output` and `succeeds`.
#[derive(Default)]
pub struct Probes {
    /// Until discovery has ended, a command would get the inventory's default paths.
    pub must_wait: bool,
    ended: BTreeMap<HostName, Vec<(Program, ProgramEnd)>>,
}

/// Observes again as long as values from the hosts lead to new paths or programs. No program runs
/// twice. `announce` is called before each round.
pub async fn observe_request<W: Observe>(
    world: &Arc<W>,
    prepared: &PreparedRequest<'_>,
    forks: usize,
    probes: &mut Probes,
    announce: impl Fn(&Needs),
) -> Observation {
    let members = members(prepared);
    let mut needs = prepared.needs().clone();
    loop {
        let mut round = needs.clone();
        for (host, request) in &mut round.hosts {
            let ended = probes.ended.entry(host.clone()).or_default();
            request.programs.retain(|program| {
                !probes.must_wait && ended.iter().all(|(known, _)| known != program)
            });
        }
        announce(&round);
        let mut view = observe(world, &round, &members, forks).await;
        for (host, ended) in &mut probes.ended {
            if let Some(Ok(facts)) = view.hosts.get_mut(host) {
                ended.append(&mut facts.programs);
                facts.programs.clone_from(ended);
            }
        }
        let before = needs.clone();
        needs.merge(prepared.needs_after(&view));
        if needs == before {
            return Observation { needs, view };
        }
    }
}

/// An earlier observation, with the files that discovery has found. `None` if the request needs more.
pub async fn complete_request<W: Observe>(
    world: &Arc<W>,
    prepared: &PreparedRequest<'_>,
    earlier: Observation,
) -> Option<Observation> {
    let members = members(prepared);
    let completed = earlier.complete(world, &members, prepared.needs().clone());
    let completed = completed.await?;
    let more = prepared.needs_after(&completed.view);
    completed.needs.covers(more).then_some(completed)
}

/// Plans for simulated hosts. `assume` may change what was observed.
pub async fn plan_simulated(
    request: &Request<'_>,
    world: &SimWorld,
    assume: impl Fn(&PreparedRequest<'_>, &mut View),
) -> Result<PlannedCluster, Vec<PlanError>> {
    let planned = plan_cluster(request, &mut SimulatedHosts { world, assume }).await;
    planned.map_err(|error| match error {
        PlanningError::Request(errors) | PlanningError::Plan(errors, _) => errors,
        PlanningError::Observer(never) => match never {},
    })
}

struct SimulatedHosts<'a, F> {
    world: &'a SimWorld,
    assume: F,
}

impl<F: Fn(&PreparedRequest<'_>, &mut View)> Observer for SimulatedHosts<'_, F> {
    type Error = Infallible;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Infallible> {
        let mut view = observe_simulated(self.world, prepared).await;
        (self.assume)(prepared, &mut view);
        Ok(view)
    }
}

async fn observe_simulated(world: &SimWorld, prepared: &PreparedRequest<'_>) -> View {
    let world = Arc::new(world.clone());
    observe_request(&world, prepared, SIMULATED_FORKS, &mut Probes::default(), |_| {}).await.view
}

/// The units other than etcd that the runbook names on each host. Their names may depend on what
/// the programs of a host in `model` print.
pub fn other_units(
    prepared: &PreparedRequest<'_>,
    mut model: Model,
) -> BTreeMap<HostName, Vec<String>> {
    for host in prepared.hosts() {
        model.hosts.entry(host.clone()).or_default();
    }
    let view = runbook_sim::run(async { observe_simulated(&SimWorld::new(model), prepared).await });
    let hosts = prepared.needs_after(&view).hosts.into_iter();
    hosts
        .map(|(host, request)| {
            let own = view.specs.get(&host).map(|member| &member.unit);
            let units = request.services.into_iter().map(|service| service.unit);
            (host, units.filter(|unit| Some(unit) != own).collect())
        })
        .collect()
}
