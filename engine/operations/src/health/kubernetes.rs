//! Whether Kubernetes works, once its etcd is healthy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use runbook_diagnosis::kubernetes::{end_back_off, expired_certificates, serves_kubernetes};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::HostName;
use runbook_model::program::{Program, ProgramEnd};
use runbook_run::world::Observe as _;

use super::examination::Examination;
use super::next_step::host_commands;
use crate::context::{Context, Failure};

/// A running API server reconnects within this time.
const RECONNECT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_secs(2);

pub struct KubernetesState {
    pub verdict: String,
    /// What to type on the control node if Kubernetes doesn't work.
    pub command: Option<String>,
    /// Whether etcd turns an API server away, so that the repair isn't complete.
    pub is_locked_out: bool,
}

#[derive(Clone, PartialEq, Eq)]
enum ApiServer {
    Ready,
    Unready,
    Absent,
    Unknown(String),
}

/// None unless the members' hosts show that API servers use them.
pub fn check(
    examination: &Examination,
    was_repaired: bool,
    context: &Context,
) -> Result<Option<KubernetesState>, Failure> {
    let expired = expired_certificates(&examination.view);
    let deadline = Instant::now() + RECONNECT;
    let mut servers = ask_hosts(examination, context)?;
    if servers.is_empty() {
        return Ok(None);
    }
    let may_reconnect = was_repaired && expired.is_empty();
    while may_reconnect
        && Instant::now() < deadline
        && !hosts_in(&servers, &ApiServer::Unready).is_empty()
    {
        std::thread::sleep(POLL);
        servers = ask_hosts(examination, context)?;
    }
    if expired.is_empty() {
        let unready = hosts_in(&servers, &ApiServer::Unready);
        let restarts: Vec<_> = unready.into_iter().map(end_back_off).collect();
        return Ok(Some(KubernetesState {
            verdict: verdict(&servers),
            command: host_commands(&restarts, examination, context),
            is_locked_out: false,
        }));
    }
    let hosts: Vec<_> = expired.iter().filter_map(|found| found.host.as_ref()).collect();
    // On a host of an external etcd, the file may be a leftover.
    let is_in_use = hosts.iter().any(|host| servers[*host] != ApiServer::Absent);
    Ok(Some(KubernetesState {
        verdict: format!(
            "{}; an API server can't connect to etcd with the expired client certificate on {}",
            verdict(&servers),
            names(&hosts)
        ),
        command: host_commands(&expired, examination, context),
        is_locked_out: is_in_use || was_repaired,
    }))
}

fn verdict(servers: &BTreeMap<HostName, ApiServer>) -> String {
    let ready = names(&hosts_in(servers, &ApiServer::Ready));
    let unready = names(&hosts_in(servers, &ApiServer::Unready));
    let unknown = servers.iter().find_map(|(host, server)| match server {
        ApiServer::Unknown(why) => Some(format!("{host}: {why}")),
        ApiServer::Ready | ApiServer::Unready | ApiServer::Absent => None,
    });
    if !ready.is_empty() && unready.is_empty() {
        format!("Kubernetes works: the API server is ready on {ready}")
    } else if !ready.is_empty() {
        format!("Kubernetes works only in part: the API server isn't ready on {unready}")
    } else if let Some(why) = unknown {
        format!("unknown whether Kubernetes works: {why}")
    } else if unready.is_empty() {
        "unknown whether Kubernetes works: these hosts have no API server".to_owned()
    } else {
        format!(
            "Kubernetes doesn't work: the API server isn't ready on {unready} (its log is in /var/log/pods)"
        )
    }
}

fn hosts_in<'a>(
    servers: &'a BTreeMap<HostName, ApiServer>,
    state: &ApiServer,
) -> Vec<&'a HostName> {
    servers.keys().filter(|host| servers[*host] == *state).collect()
}

fn names(hosts: &[&HostName]) -> String {
    let names: Vec<_> = hosts.iter().map(|host| host.as_str()).collect();
    names.join(", ")
}

fn ask_hosts(
    examination: &Examination,
    context: &Context,
) -> Result<BTreeMap<HostName, ApiServer>, Failure> {
    let view = &examination.view;
    let request = ProbeRequest {
        programs: vec![Program {
            script: include_str!("api_server_ready.sh").to_owned(),
            env: Vec::new(),
        }],
        ..ProbeRequest::default()
    };
    context.block_on(async {
        let mut servers = BTreeMap::new();
        for (host, spec) in &view.specs {
            if !serves_kubernetes(spec, view) {
                continue;
            }
            let server = match examination.world.probe(host, &request).await {
                Ok(mut facts) => ApiServer::from_end(facts.programs.pop().map(|(_, end)| end)),
                Err(error) => ApiServer::Unknown(error.to_string()),
            };
            servers.insert(host.clone(), server);
        }
        Ok(servers)
    })
}

impl ApiServer {
    fn from_end(end: Option<ProgramEnd>) -> Self {
        match end {
            Some(ProgramEnd::Succeeded { output }) => match String::from_utf8_lossy(&output).trim()
            {
                "ready" => Self::Ready,
                "unready" => Self::Unready,
                "absent" => Self::Absent,
                why => Self::Unknown(why.to_owned()),
            },
            Some(failure) => Self::Unknown(format!("the check {failure}")),
            None => Self::Unknown("the check didn't run".to_owned()),
        }
    }
}
