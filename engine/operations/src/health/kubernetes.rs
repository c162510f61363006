//! Asks the control plane nodes whether Kubernetes works, and gives it time to start.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use runbook_diagnosis::Remedy;
use runbook_diagnosis::control_plane::{Node, Nodes, Pending};
use runbook_diagnosis::kubernetes::{expired_certificates, serves_kubernetes};
use runbook_model::advice::command::REPAIR;
use runbook_model::advice::{Job, NextSteps, Suggestion};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::HostName;
use runbook_model::program::{Program, ProgramEnd};
use runbook_run::world::Observe as _;
use tokio::task::JoinSet;

use super::examination::Examination;
use super::next_step::{host_commands, is_unattended};
use crate::context::{Context, Failure};

/// A running API server connects to etcd and gets ready within this time.
const START: Duration = Duration::from_secs(60);
/// After that, a load balancer notices it within this time.
const ACCESS: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_secs(1);

pub struct KubernetesState {
    pub verdict: String,
    /// The run that would start pods of the control plane.
    pub start: Option<Remedy>,
    /// What a person has to do.
    pub steps: NextSteps,
    /// Whether etcd turns an API server away, so that the repair isn't complete.
    pub is_locked_out: bool,
}

/// None unless the members' hosts show that API servers use them. `earlier` has the runs of this
/// repair.
pub(crate) fn check(
    examination: &Examination,
    earlier: &[&Job],
    may_wait: bool,
    context: &Context,
) -> Result<Option<KubernetesState>, Failure> {
    let view = &examination.view;
    let mut nodes = Nodes { nodes: ask_hosts(examination, context)?, view, earlier };
    if nodes.nodes.is_empty() {
        return Ok(None);
    }

    let expired = expired_certificates(view);
    if !expired.is_empty() {
        let hosts: Vec<_> = expired.iter().filter_map(|found| found.host.as_ref()).collect();
        let names: Vec<_> = hosts.iter().map(|host| host.as_str()).collect();
        // On a host of an external etcd, the file may be a leftover.
        let is_in_use = hosts.iter().any(|host| nodes.has_api_server(host));
        let command = host_commands(&expired, examination, context);
        return Ok(Some(KubernetesState {
            verdict: format!(
                "{}; an API server can't connect to etcd with the expired client certificate on {}",
                nodes.verdict(),
                names.join(", ")
            ),
            start: None,
            steps: NextSteps {
                next: command.map(|line| Suggestion::shell(line, None)),
                ..NextSteps::default()
            },
            is_locked_out: is_in_use || !earlier.is_empty(),
        }));
    }

    if may_wait {
        wait(&mut nodes, examination, context)?;
    }
    let tasks = nodes.tasks();
    let mut steps = NextSteps::default();
    for task in tasks.iter().filter_map(|found| found.task.as_ref()) {
        steps.add_task(task);
    }
    let repair = REPAIR.on(examination.flags(context));
    steps.next = host_commands(&tasks, examination, context)
        .map(|line| Suggestion::shell(line, Some(repair)));
    if is_unattended(context) {
        steps.confirm();
    }
    Ok(Some(KubernetesState {
        verdict: nodes.verdict(),
        start: nodes.start(),
        steps,
        is_locked_out: false,
    }))
}

/// Asks again until nothing would come right by itself, or a run would help.
fn wait(
    nodes: &mut Nodes<'_>,
    examination: &Examination,
    context: &Context,
) -> Result<(), Failure> {
    let began = Instant::now();
    let mut last_unready = began;
    if nodes.start().is_none() && nodes.pending() == Pending::ApiServer {
        let limit = START.as_secs();
        context.inform(format!("an API server may still be starting: waiting up to {limit} s"));
    }
    while nodes.start().is_none() {
        match nodes.pending() {
            Pending::ApiServer if began.elapsed() < START => last_unready = Instant::now(),
            Pending::Access if last_unready.elapsed() < ACCESS => {}
            Pending::ApiServer | Pending::Access | Pending::Nothing => break,
        }
        context.check_not_interrupted()?;
        std::thread::sleep(POLL);
        nodes.nodes = ask_hosts(examination, context)?;
    }
    Ok(())
}

fn ask_hosts(
    examination: &Examination,
    context: &Context,
) -> Result<BTreeMap<HostName, Node>, Failure> {
    let view = &examination.view;
    context.block_on(async {
        let mut tasks = JoinSet::new();
        for spec in view.specs.values().filter(|spec| serves_kubernetes(spec, view)) {
            let world = examination.world.clone();
            let host = spec.host.clone();
            tasks.spawn(async move {
                let script = include_str!("control_plane.sh").to_owned();
                let programs = vec![Program { script, env: Vec::new() }];
                let request = ProbeRequest { programs, ..ProbeRequest::default() };
                let facts = world.probe(&host, &request).await;
                let node = match facts.map(|mut facts| facts.programs.pop()) {
                    Ok(Some((_, ProgramEnd::Succeeded { output }))) => {
                        Node::parse(&String::from_utf8_lossy(&output))
                    }
                    Ok(Some((_, failure))) => Node::unknown(format!("the check {failure}")),
                    Ok(None) => Node::unknown("the check didn't run".to_owned()),
                    Err(error) => Node::unknown(error.to_string()),
                };
                (host, node)
            });
        }
        Ok(tasks.join_all().await.into_iter().collect())
    })
}
