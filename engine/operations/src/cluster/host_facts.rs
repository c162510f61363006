//! Gathers Ansible's facts for the inventory's templates, from the hosts that they are about.

use std::collections::BTreeSet;

use runbook_inventory::{FACTS_PROGRAM, Facts, Inventory};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::HostName;
use runbook_model::program::{Program, ProgramEnd};
use runbook_run::world::Observe as _;
use tokio::task::JoinSet;

use super::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::request::ConnectionOptions;

/// Adds the facts that the members of a group need. A host that doesn't answer is left out.
pub fn gather_for_members(
    inventory: &mut Inventory,
    group: &str,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<(), Failure> {
    let members = inventory.hosts_of(group).unwrap_or_default();
    let mut asked = BTreeSet::new();
    // One host's facts can decide whose are needed next.
    loop {
        let missing = members.iter().flat_map(|host| inventory.missing_facts(host, group));
        let hosts: BTreeSet<_> = missing.filter(|host| asked.insert(host.clone())).collect();
        if !gather(inventory, &hosts, options, context)? {
            return Ok(());
        }
    }
}

/// Returns whether any host has answered.
pub fn gather(
    inventory: &mut Inventory,
    hosts: &BTreeSet<HostName>,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<bool, Failure> {
    if hosts.is_empty() {
        return Ok(false);
    }
    let hosts = Vec::from_iter(hosts.iter().cloned());
    let world = Cluster::open(Target::hosts(inventory, &hosts), options, context)?.world;
    let ask = async move {
        let mut tasks = JoinSet::new();
        for host in hosts {
            let world = world.clone();
            tasks.spawn(async move {
                let request = ProbeRequest {
                    programs: vec![Program { script: FACTS_PROGRAM.to_owned(), env: Vec::new() }],
                    ..ProbeRequest::default()
                };
                match world.probe(&host, &request).await.ok()?.programs.pop()? {
                    (_, ProgramEnd::Succeeded { output }) => {
                        Some((host, Facts::parse(&String::from_utf8_lossy(&output))))
                    }
                    _ => None,
                }
            });
        }
        Ok(Vec::from_iter(tasks.join_all().await.into_iter().flatten()))
    };
    // Inventories are read both inside and outside of a runtime, so this has a thread of its own.
    let answers = std::thread::scope(|scope| scope.spawn(|| context.block_on(ask)).join());
    let answers = answers
        .map_err(|_| Failure::with_message(exit::INTERNAL, "gathering facts failed", None))??;
    let has_any = !answers.is_empty();
    for (host, facts) in answers {
        inventory.set_facts(host, facts);
    }
    Ok(has_any)
}
