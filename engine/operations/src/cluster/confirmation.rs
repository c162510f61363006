//! Decides which of the hosts that were found from one address a command may work on.
//!
//! A removed member or a cloned VM still has the cluster's member list on its disk. So the other
//! hosts only count if they confirm that the given host is a member. If they don't, the command
//! works on that host alone, whatever the overrides, and prints the command for the cluster that it
//! discovered. An operator whose hosts have new addresses, or who wants a removed member to rejoin,
//! lists all of them in `-i`.

use std::net::IpAddr;

use runbook_model::cluster::Member;
use runbook_model::confirmation::{self, Denial, OtherCluster};
use runbook_model::facts::{HostFacts, ProbeRequest};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::program::{Program, ProgramEnd};
use runbook_report::text::escape;
use runbook_run::world::Observe as _;

use super::observe::Observed;
use super::open::{Cluster, Target};
use crate::context::Context;
use crate::inputs::inventories;

/// The `found` hosts that are in a cluster with one of the other hosts.
pub(super) async fn confirmed_hosts(
    observed: &Observed,
    found: &[HostName],
    context: &Context,
) -> Result<Vec<HostName>, OtherCluster> {
    let mut result = Ok(Vec::new());
    let specs = observed.view.specs.values();
    for given in specs.filter(|spec| !found.contains(&spec.host)) {
        match confirm(given, observed, found, context).await {
            Ok(hosts) => return Ok(hosts),
            Err(other) => result = Err(other),
        }
    }
    result
}

async fn confirm(
    given: &MemberSpec,
    observed: &Observed,
    found: &[HostName],
    context: &Context,
) -> Result<Vec<HostName>, OtherCluster> {
    let view = &observed.view;
    if observed.cluster.connection.is_logged {
        context.inform(escape(&confirmation::explain(view, given, found)));
    }
    let confirmation = confirmation::confirm(view, given, found)?;
    let listed: Vec<_> = confirmation.entry.iter().flat_map(Member::addresses).collect();
    let witness = found.iter().find(|host| view.facts(host).is_some());
    let is_own = match witness {
        _ if listed.iter().any(|address| address == given.host.as_str()) => true,
        Some(witness) => leads_to(&listed, &given.host, witness, observed, context).await,
        // No other host answers, so none can be asked or changed.
        None => given.former_addresses.is_empty(),
    };
    match listed.into_iter().next().filter(|_| !is_own) {
        None => Ok(confirmation.hosts),
        Some(address) => Err(OtherCluster {
            outsider: given.host.clone(),
            addresses: confirmation.addresses,
            denial: Denial::OtherAddress(address),
        }),
    }
}

/// Whether one of a member's addresses is this host's. A login there decides: a translated address
/// is on no interface, and a clone in a network of its own may have the original's address.
async fn leads_to(
    listed: &[String],
    host: &HostName,
    witness: &HostName,
    observed: &Observed,
    context: &Context,
) -> bool {
    let Some(own) = observed.view.facts(host) else {
        return false;
    };
    let mut addresses = Vec::new();
    for name in listed {
        addresses.extend(resolve(name, witness, observed).await);
    }
    addresses.dedup();
    if addresses.iter().any(|address| address.to_string() == host.as_str()) {
        return true;
    }
    for address in &addresses {
        context.inform(escape(&format!(
            "the cluster knows {host} as {address}; connecting there to compare"
        )));
        if let Some(there) = facts_at(*address, observed, context).await {
            return there.is_same_machine(own);
        }
    }
    addresses.iter().any(|address| own.addresses.contains(address))
}

/// Another member's host has to resolve the name: on a clone, the original's name may mean the clone.
async fn resolve(name: &str, witness: &HostName, observed: &Observed) -> Vec<IpAddr> {
    if let Ok(address) = name.parse() {
        return vec![address];
    }
    let request = ProbeRequest {
        programs: vec![Program {
            script: "getent ahosts \"$NAME\"".to_owned(),
            env: vec![("NAME".to_owned(), name.to_owned())],
        }],
        ..ProbeRequest::default()
    };
    let answer = observed.world.probe(witness, &request).await;
    let Ok(Some((_, ProgramEnd::Succeeded { output }))) =
        answer.map(|mut facts| facts.programs.pop())
    else {
        return Vec::new();
    };
    String::from_utf8_lossy(&output)
        .split_whitespace()
        .filter_map(|word| word.parse().ok())
        .filter(|address: &IpAddr| !address.is_loopback())
        .collect()
}

/// None if there is no login at that address.
async fn facts_at(address: IpAddr, observed: &Observed, context: &Context) -> Option<HostFacts> {
    let request = observed.cluster.with_hosts([address]);
    let inventory = inventories::read(&request.inventory, context).ok()?;
    let hosts = inventory.hosts();
    let cluster =
        Cluster::open(Target::hosts(&inventory, hosts), &request.connection, context).ok()?;
    cluster.world.probe(hosts.first()?, &ProbeRequest::default()).await.ok()
}
